//! `paddock cli`: a shell for any ZooKeeper-compatible server.
//!
//! ```text
//!   args ─► mod ──one command, or lines of standard input──► words ─► command (table) ─► options ─► its function ─► output
//!            └──a terminal──► lines from an editor ────────────┘                                       │
//!                                                                                           context ◄──┘ session, history, events
//! ```
//!
//! * A command consists of a `command::Command` entry and a function, which receives the `Context` and the parsed words, and prints to an
//!   `Output`. `commands/` implements zkCli's commands. Other modules add their commands to `commands::lists`.
//! * An input loop calls `Shell::attend` once, and then `Shell::run_line` for each line until it returns `Flow::Quit`. `Shell::prompt`
//!   returns the prompt. `Context::print_with` replaces the function that prints watch events between commands. Ctrl-C sets
//!   `Context::interrupted` while a command runs.
//! * Completion and hints read `command::all`, `options::COMMON` and `words::locate`, and list znodes with `Context::session`.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod args;
mod command;
mod commands;
mod context;
mod failure;
mod interrupt;
mod keep_alive;
mod options;
mod output;
mod properties;
pub mod subtree;
mod terminal;
pub mod text;
mod words;

use std::io::{self, BufRead, IsTerminal};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub use args::{Arguments, with_two_dashes};
use context::{Context, State};
use failure::Failure;
use options::Call;
use output::{Format, Output};

use paddock_console as console;

/// The exit status for invalid arguments.
const INVALID_INVOCATION: u8 = 2;
/// Maximum length of a line of standard input: a znode's data has a megabyte at most, unless servers are configured otherwise.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// What happens after a line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Flow {
    /// The next line is read.
    Continue,
    /// The shell exits, because of `quit` or because standard output was closed.
    Quit,
}

/// A running shell.
struct Shell {
    /// Its state.
    pub context: Arc<Context>,
    /// The exit status of the last command before `quit`.
    code: u8,
}

/// Runs the shell, and returns the exit status of its last command: 0 for success, 1 for a failure, or 127 for an unknown command. Status 2
/// means that the shell's own arguments are invalid.
pub fn run(arguments: &Arguments) -> ExitCode {
    let context = match Context::new(arguments) {
        Ok(context) => context,
        Err(why) => return console::fail(why, INVALID_INVOCATION),
    };
    let is_interactive = arguments.command.is_empty() && io::stdin().is_terminal() && io::stdout().is_terminal() && terminal::is_capable();
    if let Err(error) = interrupt::watch(Arc::clone(&context.interrupted), is_interactive) {
        console::message(format_args!("paddock: cannot install the signal handler, so Ctrl-C will exit the shell: {error}"));
    }
    let mut shell = Shell { context: Arc::new(context), code: 0 };
    if arguments.waitforconnection
        && let Err(why) = shell.context.wait_for_connection()
    {
        shell.refuse(&why.to_string());
        return ExitCode::FAILURE;
    }
    if arguments.command.is_empty() {
        shell.read_lines(is_interactive)
    } else {
        shell.run_words(&arguments.command);
    }
    ExitCode::from(shell.finish())
}

impl Shell {
    /// Runs one line. A line without words does nothing.
    pub(crate) fn run_line(&mut self, line: &str) -> Flow {
        let words = match words::split(line) {
            Ok(words) if words.is_empty() => return Flow::Continue,
            Ok(words) => words,
            Err(error) => {
                self.code = 1;
                let mut output = Output::new(self.context.format, self.context.interrupted.clone());
                let _ = output.finish(&Err(Failure::Message(error.to_string())));
                return if line.split_whitespace().next().is_some_and(ends_input) { Flow::Quit } else { Flow::Continue };
            }
        };
        self.context.remember(line);
        self.run_words(&words)
    }

    /// Returns a zkCli-style prompt with the servers, the connection state and the line number.
    #[must_use]
    pub(crate) fn prompt(&self) -> String {
        let state = self.context.state().unwrap_or(State::Connecting);
        format!("[zk: {}({state}) {}] ", self.context.server(), self.context.next_number())
    }

    /// Starts the thread that sends pings, prints watch events and reconnects between commands. Every input loop must call this.
    ///
    /// # Errors
    /// When the thread cannot be started.
    pub(crate) fn attend(&self) -> io::Result<()> {
        self.context.takes_lines();
        keep_alive::start(&self.context)
    }

    /// Closes the session, and returns the exit status.
    fn finish(self) -> u8 {
        let _ = self.context.close(None);
        self.code
    }

    fn run_words(&mut self, words: &[String]) -> Flow {
        self.context.interrupted.store(false, Ordering::Relaxed);
        let mut output = Output::new(self.context.format, self.context.interrupted.clone());
        let mut outcome = run_command(&self.context, words, &mut output);
        // Suppress a session error caused by Ctrl-C, but keep any message with which the command itself reports the interruption.
        if matches!(outcome, Err(Failure::Session(_))) && self.context.interrupted.load(Ordering::Relaxed) {
            outcome = Err(Failure::Stopped);
        }
        let written = output.finish(&outcome);
        self.context.print_events();
        let is_quit = ends_input(&words[0]);
        if !is_quit || outcome.is_err() {
            self.code = outcome.as_ref().err().map_or(0, Failure::exit_code);
        }
        let has_reader = written.is_ok() || self.context.interrupted.load(Ordering::Relaxed);
        if is_quit || !has_reader { Flow::Quit } else { Flow::Continue }
    }

    /// Runs commands from standard input. Uses the line editor if `is_interactive`, and otherwise prints a plain prompt on a terminal.
    fn read_lines(&mut self, is_interactive: bool) {
        if let Err(error) = self.attend() {
            self.refuse(&error.to_string());
        }
        if is_interactive {
            if let Err(error) = terminal::run(self) {
                self.refuse(&format!("cannot use the terminal: {error}"));
            }
            return;
        }
        let is_terminal = io::stdin().is_terminal();
        loop {
            if is_terminal && !console::print(self.prompt()).unwrap_or(false) {
                break;
            }
            let mut line = Vec::new();
            match io::Read::take(io::stdin().lock(), LINE_BYTES_MAX).read_until(b'\n', &mut line) {
                Ok(0) => break,
                Ok(_) if line.len() as u64 == LINE_BYTES_MAX => {
                    self.refuse(&format!("a line of standard input has more than {LINE_BYTES_MAX} bytes"));
                    break;
                }
                Ok(_) => {}
                Err(error) => {
                    self.refuse(&format!("cannot read standard input: {error}"));
                    break;
                }
            }
            let flow = match std::str::from_utf8(&line) {
                Ok(line) => self.run_line(line.trim_start_matches('\u{feff}').trim_end_matches(['\n', '\r'])),
                Err(_) => {
                    self.refuse("a line of standard input is not valid UTF-8; use `set --file` for binary data");
                    Flow::Continue
                }
            };
            if flow == Flow::Quit {
                break;
            }
        }
    }

    fn refuse(&mut self, why: &str) {
        self.code = 1;
        console::message(why);
    }
}

/// Whether a command ends the shell. It does so even if its arguments are invalid, because the following lines were not meant to run.
fn ends_input(name: &str) -> bool {
    ["quit", "exit"].contains(&name)
}

/// Finds the command in the table and runs it.
///
/// # Errors
/// When the command fails or does not exist.
fn run_command(context: &Context, words: &[String], output: &mut Output) -> Result<(), Failure> {
    let (name, words) = words.split_first().ok_or_else(|| Failure::Message("no command".to_owned()))?;
    let Some(command) = command::find(name) else {
        if !output.is_for_person() {
            output.note(commands::usage());
        }
        return Err(commands::unknown(name, output));
    };
    let call = Call::parse(command, words)?;
    match call.value("output") {
        None => {}
        Some("text") => output.set_format(Format::Text),
        Some("json") => output.set_format(Format::Json),
        Some(other) => return Err(Failure::Message(format!("--output {other:?}: takes text or json"))),
    }
    if call.has("json") {
        output.set_format(Format::Json);
    }
    if call.has("help") {
        return commands::describe(command, output);
    }
    (command.run)(context, &call, output)
}
