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
//! * A script is input that does not come from a terminal. Nobody watches it, so it ends at Ctrl-C and at `Failure::ends_script`.
//! * Completion and hints read `command::all`, `options::COMMON` and `words::locate`, and list znodes with `Context::session`.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod args;
mod command;
mod commands;
mod context;
mod encoding;
mod failure;
mod input;
mod interrupt;
mod keep_alive;
mod options;
mod output;
mod properties;
pub mod subtree;
mod terminal;
pub mod text;
mod words;

use std::io::{self, IsTerminal};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub use args::{Arguments, with_two_dashes};
use command::CommandClass;
use context::{Context, State};
use failure::Failure;
use input::InputLines;
use options::Call;
use output::{Format, Output};

use paddock_console as console;

/// The exit status for invalid arguments.
const INVALID_INVOCATION: u8 = 2;

/// What happens after a line.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Flow {
    /// The next line is read.
    Continue,
    /// The shell exits because of `quit`.
    Quit,
    /// The shell exits because of a failure or a signal.
    Abort,
}

/// A running shell.
struct Shell {
    /// Its state.
    pub context: Arc<Context>,
    /// The exit status of the last command before `quit`.
    code: u8,
    /// Whether a user types the lines on a terminal, and can therefore react to a failure.
    is_typed: bool,
    /// Whether every failure ends the shell.
    stops_on_error: bool,
}

/// Runs the shell, and returns the exit status of its last command: 0 for success, 1 for a failure, or 127 for an unknown command. Status 2
/// means that the shell's own arguments are invalid, and status 3 that a copy is incomplete.
pub fn run(arguments: &Arguments) -> ExitCode {
    let context = match Context::new(arguments) {
        Ok(context) => context,
        Err(why) => return console::fail(why, INVALID_INVOCATION),
    };
    let is_typed = arguments.command.is_empty() && io::stdin().is_terminal();
    if let Err(error) = interrupt::watch(Arc::clone(&context.interrupted), !is_typed) {
        console::message(format_args!("paddock: cannot install the signal handler, so Ctrl-C will exit the shell: {error}"));
    }
    let mut shell = Shell { context: Arc::new(context), code: 0, is_typed, stops_on_error: arguments.stop_on_error };
    if arguments.waitforconnection
        && let Err(why) = shell.context.wait_for_connection()
    {
        shell.refuse(&why.to_string());
        return ExitCode::FAILURE;
    }
    if arguments.command.is_empty() {
        shell.read_lines();
    } else {
        shell.run_words(&arguments.command);
    }
    ExitCode::from(shell.finish())
}

impl Shell {
    /// Runs one line. A comment or a line without words does nothing.
    pub(crate) fn run_line(&mut self, line: &[u8]) -> Flow {
        if line.trim_ascii_start().starts_with(b"#") {
            return Flow::Continue;
        }
        let Ok(line) = str::from_utf8(line) else {
            return self.reject("a line of standard input is not valid UTF-8; use `set --file` for binary data".to_owned());
        };
        match words::split(line) {
            Ok(words) if words.is_empty() => Flow::Continue,
            Ok(words) => {
                self.context.remember(line);
                self.run_words(&words)
            }
            Err(error) => self.reject(error.to_string()),
        }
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
    fn finish(mut self) -> u8 {
        let _ = self.context.close(None);
        if let Some(failure) = self.context.take_print_failure() {
            self.reject(failure.to_string());
        }
        if !self.is_typed {
            interrupt::deliver(&self.context.interrupted);
        }
        self.code
    }

    fn output(&self) -> Output {
        Output::new(self.context.format, Arc::clone(&self.context.interrupted))
    }

    /// Reports a failure that no command has caused.
    fn reject(&mut self, why: String) -> Flow {
        let outcome = self.output().finish(Err(Failure::Message(why)));
        self.conclude(&outcome)
    }

    fn run_words(&mut self, words: &[String]) -> Flow {
        if self.is_typed {
            self.context.interrupted.store(false, Ordering::Relaxed);
        }
        let mut output = self.output();
        let outcome = run_command(&self.context, words, &mut output);
        let outcome = output.finish(outcome);
        self.context.print_events();
        if let Some(failure) = self.context.take_print_failure() {
            return self.reject(failure.to_string());
        }
        let is_quit = ends_input(&words[0]);
        if is_quit && outcome.is_ok() {
            return Flow::Quit;
        }
        let flow = self.conclude(&outcome);
        if is_quit { Flow::Quit } else { flow }
    }

    /// Sets the exit status, and decides whether the next line may run.
    fn conclude(&mut self, outcome: &Result<(), Failure>) -> Flow {
        self.code = outcome.as_ref().err().map_or(0, Failure::exit_code);
        let ends_script = self.context.interrupted.load(Ordering::Relaxed) || outcome.as_ref().is_err_and(Failure::ends_script);
        if (ends_script && !self.is_typed) || (self.stops_on_error && self.code != 0) { Flow::Abort } else { Flow::Continue }
    }

    /// Runs commands from standard input, with the line editor if the terminal supports it.
    fn read_lines(&mut self) {
        if let Err(error) = self.attend() {
            self.refuse(&error.to_string());
        }
        if self.is_typed && io::stdout().is_terminal() && terminal::is_capable() {
            if let Err(error) = terminal::run(self) {
                self.refuse(&format!("cannot use the terminal: {error}"));
            }
        } else if let Err(error) = self.read_plain_lines() {
            self.refuse(&format!("cannot read standard input: {error}"));
        }
    }

    fn read_plain_lines(&mut self) -> io::Result<()> {
        let mut lines = InputLines::open(!self.is_typed)?;
        for number in 1_u64.. {
            if self.is_typed && !console::print(self.prompt()).unwrap_or(false) {
                break;
            }
            let Some(line) = lines.read()? else { break };
            // As in zkCli, a carriage return also ends a line. Otherwise a comment could hide the rest of the script.
            let mut flows = line.split(|byte| *byte == b'\r').map(|part| self.run_line(part));
            match flows.find(|flow| *flow != Flow::Continue).unwrap_or(Flow::Continue) {
                Flow::Continue => {}
                Flow::Quit => break,
                Flow::Abort => {
                    self.code = self.code.max(1);
                    self.output().note(format!("paddock: the script stopped at line {number}; later lines were not run"));
                    break;
                }
            }
        }
        Ok(())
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
    if !call.ignored.is_empty() {
        output.warn(&format!("{name} ignores the surplus words {:?}", call.ignored.join(" ")));
    }
    (command.run)(context, &call, output).map_err(|failure| match failure {
        // Suppress a session error caused by Ctrl-C, but keep any message with which the command itself reports the interruption.
        Failure::Session(_) if context.interrupted.load(Ordering::Relaxed) => Failure::Stopped,
        failure if command.class == CommandClass::Prerequisite => Failure::Prerequisite(Box::new(failure)),
        failure => failure,
    })
}
