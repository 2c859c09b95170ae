//! Standard output and standard error of every command. `println!` panics when the reader of a pipe has gone (`paddock bench … | head -1`);
//! these functions do not, and the linter refuses the macros in this crate.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

pub mod bounded;
pub mod characters;
pub mod consent;
pub mod duration;
pub mod foreign_text;
pub mod guarded;
pub mod identity;
pub mod named_files;
pub mod new_file;
pub mod notation;
pub mod processes;
pub mod quoting;
pub mod size;
pub mod switch;
pub mod systemd;
pub mod times;
pub mod trust;
mod typed_time;
pub mod value_diff;

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

/// Receives a diagnostic message, and whether it is an error.
pub type MessageSink = fn(&str, bool);

static SINK: OnceLock<MessageSink> = OnceLock::new();
static IS_JSON: AtomicBool = AtomicBool::new(false);

/// Passes all later messages to `sink` instead of standard error, for a daemon whose log has a fixed format.
pub fn redirect_messages(sink: MessageSink) {
    SINK.get_or_init(|| sink);
}

/// Makes each later error a line `{"error": TEXT}`, and each other message a line `{"message": TEXT}`.
pub fn use_json() {
    IS_JSON.store(true, Ordering::Relaxed);
}

/// Whether [`use_json`] was called.
#[must_use]
pub fn is_json() -> bool {
    IS_JSON.load(Ordering::Relaxed)
}

/// Writes to standard output. Returns `false` if the reader has closed the pipe, so that the command can stop.
///
/// # Errors
/// When the text cannot be written for another reason, e.g. to a full disk.
pub fn print(text: impl Display) -> io::Result<bool> {
    print_bytes(text.to_string().as_bytes())
}

/// Like `print`, for arbitrary bytes.
///
/// # Errors
/// As for `print`.
pub fn print_bytes(bytes: &[u8]) -> io::Result<bool> {
    write(&mut io::stdout().lock(), bytes)
}

/// Writes a command's result to standard output. Returns `code`, even if the reader has closed the pipe, or 1 after any other write error.
pub fn finish(result: impl Display, code: ExitCode) -> ExitCode {
    match print(result) {
        Ok(_) => code,
        Err(error) => fail(format_args!("cannot write the result to standard output: {error}"), ExitCode::FAILURE),
    }
}

/// Returns buffered standard output, for commands with a lot of output. The caller must flush it.
#[must_use]
pub fn buffered() -> io::BufWriter<io::StdoutLock<'static>> {
    io::BufWriter::with_capacity(1 << 16, io::stdout().lock())
}

/// Replaces the current terminal line on standard error with a progress message. An empty text clears the line.
pub fn progress(text: impl Display) {
    let _ = io::stderr().write_all(format!("\r\x1b[K{text}").as_bytes());
}

/// Writes a line to standard error. Write errors are ignored, so that a diagnostic message cannot make the command fail.
pub fn message(text: impl Display) {
    emit(&text.to_string(), false);
}

/// Prints an error to standard error.
pub fn error(why: impl Display) {
    emit(&if is_json() { why.to_string() } else { format!("paddock: {why}") }, true);
}

/// Prints a command's error to standard error, and returns `code` as its exit status.
pub fn fail(why: impl Display, code: impl Into<ExitCode>) -> ExitCode {
    error(why);
    code.into()
}

/// Like [`message`], for a line that the caller has already formatted as text or JSON.
pub fn formatted_message(line: &str) {
    // One write call, so that lines of two processes on one terminal do not mix.
    let _ = io::stderr().write_all(format!("{line}\n").as_bytes());
}

fn emit(text: &str, is_error: bool) {
    match SINK.get() {
        Some(sink) => sink(text, is_error),
        None if is_json() => {
            let key = if is_error { "error" } else { "message" };
            formatted_message(&characters::json_escaped(&serde_json::json!({ key: text }).to_string(), false));
        }
        None => formatted_message(text),
    }
}

/// Shows a status line on standard error, which the next call replaces. An empty text clears the line. Does nothing if standard error is
/// not a terminal.
pub fn status(text: impl Display) {
    let mut output = io::stderr().lock();
    if output.is_terminal() {
        let text: String = text.to_string().chars().filter(|c| !characters::is_unsafe(*c)).collect();
        let _ = output.write_all(format!("\r\x1b[K{text}").as_bytes());
    }
}

fn write(output: &mut impl Write, bytes: &[u8]) -> io::Result<bool> {
    match output.write_all(bytes).and_then(|()| output.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Failing(io::ErrorKind);

    impl Write for Failing {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(self.0.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_full_disk_is_an_error_but_a_closed_pipe_is_not() {
        assert!(write(&mut Vec::new(), b"text").expect("memory takes it"));
        assert!(!write(&mut Failing(io::ErrorKind::BrokenPipe), b"text").expect("the reader has gone"));
        assert!(write(&mut Failing(io::ErrorKind::StorageFull), b"text").is_err());
    }
}
