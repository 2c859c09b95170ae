//! The interactive side of the shell: a line editor with history, completion, hints and colours.
//!
//! ```text
//!   editor ──line──► Shell::run_line        Ctrl-C ─► super::interrupt ─► Context::interrupted
//!    │  ▲
//!    │  └─ candidates
//!    └──► background: makes the first connection, lists children
//! ```
//!
//! Pasted lines run as if they were typed. Echo therefore stays off while a command runs, and the kernel buffers the remaining input until
//! the next prompt.

mod background;
mod complete;
mod helper;
mod hint;
mod history;
pub(crate) mod mode;

use std::env;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use paddock_console as console;
use rustyline::error::ReadlineError;
use rustyline::history::MemHistory;
use rustyline::{ColorMode, CompletionType, Config, Editor, ExternalPrinter};

use self::helper::LineHelper;
use self::history::HistoryFile;
use super::output::{Stream, printable};
use super::{Flow, Shell};

/// The editor asks for confirmation before it lists more candidates than this.
const LISTED_MAX: usize = 200;
/// The number of lines in the editor's history.
const HISTORY_MAX: usize = 10_000;
/// Time for which the first prompt waits for a server.
const FIRST_PROMPT_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether the terminal supports cursor movement. The excluded names are those that rustyline treats as unsupported.
#[must_use]
pub(crate) fn is_capable() -> bool {
    env::var("TERM").is_ok_and(|name| !matches!(name.as_str(), "" | "dumb" | "cons25" | "emacs"))
}

/// Reads lines from the terminal and runs them until `quit` or Ctrl-D.
///
/// # Errors
/// When the terminal or the line editor cannot be set up.
pub(crate) fn run(shell: &mut Shell) -> Result<(), ReadlineError> {
    let _mode = mode::QuietMode::enter()?;
    let (asked, questions) = mpsc::channel();
    let (answers, answered) = mpsc::channel();
    let mut file = HistoryFile::open();
    let helper = LineHelper::new(complete::Znodes::new(asked, answered), has_colours());
    let is_editing = Arc::new(AtomicBool::new(false));
    let mut editor = new_editor(shell, MemHistory::with_config(&config()?), &helper, &is_editing)?;
    for line in file.lines() {
        editor.add_history_entry(line)?;
    }
    let (has_tried, tried) = mpsc::channel();
    let context = Arc::clone(&shell.context);
    thread::Builder::new().name("background".to_owned()).spawn(move || background::run(&context, questions, &answers, &has_tried))?;
    let _ = tried.recv_timeout(FIRST_PROMPT_TIMEOUT);
    while let Some(line) = next_line(&mut editor, shell, &is_editing) {
        if editor.add_history_entry(&line)? {
            file.add(&line);
        }
        let flow = shell.run_line(line.as_bytes());
        if shell.context.interrupted.swap(false, Ordering::Relaxed) {
            // Replace the editor, to discard any input that was pasted after the interrupted line.
            let history = std::mem::replace(editor.history_mut(), MemHistory::new());
            drop(editor);
            editor = new_editor(shell, history, &helper, &is_editing)?;
        }
        if flow != Flow::Continue {
            break;
        }
    }
    Ok(())
}

/// The next line; `None` at the end.
fn next_line(editor: &mut Editor<LineHelper, MemHistory>, shell: &Shell, is_editing: &AtomicBool) -> Option<String> {
    loop {
        let prompt = shell.prompt();
        is_editing.store(true, Ordering::Relaxed);
        let line = editor.readline(&prompt);
        is_editing.store(false, Ordering::Relaxed);
        match line {
            Ok(line) => return Some(line),
            // Ctrl-C drops the line.
            Err(ReadlineError::Interrupted) => {}
            Err(ReadlineError::Signal(_)) => {}
            Err(ReadlineError::Eof) => return None,
            Err(error) => {
                console::message(format_args!("paddock: cannot read from the terminal: {error}"));
                return None;
            }
        }
    }
}

fn config() -> Result<Config, ReadlineError> {
    let colours = if has_colours() { ColorMode::Enabled } else { ColorMode::Disabled };
    let builder = Config::builder().completion_type(CompletionType::List).completion_prompt_limit(LISTED_MAX).color_mode(colours);
    Ok(builder.bracketed_paste(false).history_ignore_space(true).max_history_size(HISTORY_MAX)?.build())
}

/// Creates an editor, and redirects asynchronous output so that it appears above the line being typed.
fn new_editor(
    shell: &Shell,
    history: MemHistory,
    helper: &LineHelper,
    is_editing: &Arc<AtomicBool>,
) -> Result<Editor<LineHelper, MemHistory>, ReadlineError> {
    let mut editor = Editor::with_history(config()?, history)?;
    editor.set_helper(Some(helper.clone()));
    // Printing can block until the editor waits for a key. Use a separate thread, because the callers hold the session lock.
    let mut printer = editor.create_external_printer()?;
    let (sender, texts) = mpsc::channel::<String>();
    thread::Builder::new().name("printer".to_owned()).spawn(move || {
        // Ignore errors here, because the editor detects a closed terminal.
        texts.into_iter().for_each(|text| drop(printer.print(text)));
    })?;
    let is_editing = Arc::clone(is_editing);
    shell.context.print_with(Arc::new(move |_: Stream, text: &str| {
        let text = format!("{}\n", printable(text.as_bytes()));
        if is_editing.load(Ordering::Relaxed) { drop(sender.send(text)) } else { drop(console::print(text)) }
    }));
    Ok(editor)
}

/// Colors are enabled unless NO_COLOR is set to a non-empty value.
fn has_colours() -> bool {
    env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}
