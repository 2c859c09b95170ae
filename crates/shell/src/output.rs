//! Output of one command: text for standard output and standard error, or one JSON value for `--output json`.
//!
//! A command always produces both forms: `line`, `value` and `note` print only in text mode, and `json` and `item` only in JSON mode.
//! Output is streamed, so a long listing uses constant memory and can be interrupted. After Ctrl-C, writes fail with `Failure::Stopped`,
//! which the command propagates with `?`. Once the pipe is closed, output is discarded, so that no command stops halfway through a change.
//!
//! On a terminal, control characters and invalid UTF-8 bytes are escaped, as in `\x1b`. Files and pipes receive values unchanged.
//! JSON always has such characters escaped.

use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use paddock_console as console;
pub(crate) use paddock_console::notation::printable;
use serde_json::{Value, json};

use super::failure::Failure;

/// Bytes collected before they are written.
const BUFFER_BYTES: usize = 16 << 10;

/// Format of results.
#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Format {
    /// As zkCli prints them.
    Text,
    /// One JSON value for each command, on a line of its own.
    Json,
}

/// An output stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stream {
    /// Standard output.
    Out,
    /// Standard error.
    Err,
}

/// The output of one command.
#[derive(Debug)]
pub(crate) struct Output {
    format: Format,
    is_terminal: bool,
    has_terminal_for_messages: bool,
    interrupted: Arc<AtomicBool>,
    buffer: Vec<u8>,
    json: Json,
    /// See `end_with_reader`.
    ends_with_reader: bool,
    /// Collects both streams instead of printing them, for tests.
    captured: Option<(Vec<u8>, Vec<u8>)>,
}

/// How much of the JSON result has been written.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Json {
    Nothing,
    List { is_empty: bool },
    Complete,
}

impl Output {
    /// The output of a command that ends when `interrupted` is set.
    #[must_use]
    pub(crate) fn new(format: Format, interrupted: Arc<AtomicBool>) -> Self {
        let is_terminal = io::stdout().is_terminal();
        let has_terminal_for_messages = io::stderr().is_terminal();
        Self {
            format,
            is_terminal,
            has_terminal_for_messages,
            interrupted,
            buffer: Vec::new(),
            json: Json::Nothing,
            ends_with_reader: false,
            captured: None,
        }
    }

    /// Creates an output that captures both streams in memory, for tests.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn captured(format: Format, is_terminal: bool) -> Self {
        Self {
            is_terminal,
            has_terminal_for_messages: is_terminal,
            captured: Some(Default::default()),
            ..Self::new(format, Arc::default())
        }
    }

    /// Returns the captured standard output and standard error.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn into_captured(self) -> (String, String) {
        let (out, err) = self.captured.unwrap_or_default();
        (String::from_utf8_lossy(&out).into_owned(), String::from_utf8_lossy(&err).into_owned())
    }

    /// Changes the format, for a command with `--output`.
    pub(crate) fn set_format(&mut self, format: Format) {
        self.format = format;
    }

    /// Makes writes fail with `Failure::Unread` once the pipe is closed. This is for long commands that do nothing but print.
    pub(crate) fn end_with_reader(&mut self) {
        self.ends_with_reader = true;
    }

    /// Whether the format is JSON. Commands need this only to skip work for the format that is not in use.
    #[must_use]
    pub(crate) fn is_json(&self) -> bool {
        self.format == Format::Json
    }

    /// Whether a person reads the messages. Otherwise a script may match them, and they keep the wording of zkCli.
    #[must_use]
    pub(crate) fn is_for_person(&self) -> bool {
        self.has_terminal_for_messages && !self.is_json()
    }

    /// Text mode: a line for standard output.
    ///
    /// # Errors
    /// `Stopped` after Ctrl-C, `Unread` as described for `end_with_reader`, or else the write error.
    pub(crate) fn line(&mut self, text: impl AsRef<str>) -> Result<(), Failure> {
        self.value(text.as_ref().as_bytes())
    }

    /// Text mode: writes znode data and a newline to standard output.
    ///
    /// # Errors
    /// As for `line`.
    pub(crate) fn value(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        if self.is_json() {
            return self.check();
        }
        if self.is_terminal {
            self.buffer.extend_from_slice(printable(bytes).as_bytes())
        } else {
            self.buffer.extend_from_slice(bytes)
        }
        self.buffer.push(b'\n');
        self.write_if_full()
    }

    /// Text mode: bytes for standard output without a line end.
    ///
    /// # Errors
    /// As for `line`.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        if self.is_json() || self.is_terminal {
            return self.value(bytes);
        }
        self.buffer.extend_from_slice(bytes);
        self.write_if_full()
    }

    /// Text mode: a line for standard error.
    pub(crate) fn note(&mut self, text: impl AsRef<str>) {
        if !self.is_json() {
            self.message(text.as_ref());
        }
    }

    /// Both modes: a line for standard error, for a warning that the JSON result does not contain.
    pub(crate) fn warn(&mut self, text: &str) {
        let line = if self.is_json() { json_text(&json!({ "warning": text })) } else { format!("warning: {text}") };
        self.message(&line);
    }

    /// JSON mode: writes the command's result. Must not be combined with `item`.
    ///
    /// # Errors
    /// As for `line`.
    pub(crate) fn json(&mut self, value: impl FnOnce() -> Value) -> Result<(), Failure> {
        if self.is_json() {
            debug_assert_eq!(self.json, Json::Nothing, "one result for each command");
            self.json = Json::Complete;
            self.buffer.extend_from_slice(format!("{}\n", json_text(&value())).as_bytes());
        }
        self.write_if_full()
    }

    /// Both modes: writes part of a JSON document that the command serializes itself, and that is its only result.
    ///
    /// # Errors
    /// As for `line`.
    pub(crate) fn document(&mut self, part: &[u8]) -> Result<(), Failure> {
        self.json = Json::Complete;
        self.buffer.extend_from_slice(part);
        self.write_if_full()
    }

    /// JSON mode: the result is a list, which is empty if no `item` follows.
    pub(crate) fn list(&mut self) {
        if self.is_json() && self.json == Json::Nothing {
            self.json = Json::List { is_empty: true };
            self.buffer.push(b'[');
        }
    }

    /// JSON mode: the next item of the list that is the result.
    ///
    /// # Errors
    /// As for `line`.
    pub(crate) fn item(&mut self, value: impl FnOnce() -> Value) -> Result<(), Failure> {
        if self.is_json() {
            self.list();
            let comma = if self.json == (Json::List { is_empty: true }) { "" } else { "," };
            self.buffer.extend_from_slice(format!("{comma}{}", json_text(&value())).as_bytes());
            self.json = Json::List { is_empty: false };
        }
        self.write_if_full()
    }

    /// Ends the output. A command that succeeded without a result gives `{}` in JSON mode; a failure is a line on standard error.
    ///
    /// # Errors
    /// The write error if the rest of the output is lost, and otherwise the command's own failure.
    pub(crate) fn finish(&mut self, outcome: Result<(), Failure>) -> Result<(), Failure> {
        match self.json {
            Json::List { .. } => self.buffer.extend_from_slice(b"]\n"),
            Json::Nothing if self.is_json() && outcome.is_ok() => self.buffer.extend_from_slice(b"{}\n"),
            _ => {}
        }
        self.json = Json::Nothing;
        let unwritten = self.flush().err().filter(|failure| !failure.is_silent());
        for failure in outcome.as_ref().err().into_iter().chain(&unwritten).filter(|failure| !failure.is_silent()) {
            let text = if self.is_json() { json_text(&failure.to_json()) } else { failure.to_string() };
            self.message(&text);
        }
        unwritten.map_or(outcome, Err)
    }

    /// Writes the buffered output. Long-running commands call this periodically.
    ///
    /// # Errors
    /// As for `line`.
    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        let bytes = std::mem::take(&mut self.buffer);
        let is_read = match &mut self.captured {
            Some((out, _)) => out.write_all(&bytes).map(|()| true),
            None if bytes.is_empty() => Ok(true),
            None => console::print_bytes(&bytes),
        };
        match is_read {
            Ok(false) if self.ends_with_reader => Err(Failure::Unread),
            Ok(_) => self.check(),
            Err(error) => Err(unwritten(&error)),
        }
    }

    fn write_if_full(&mut self) -> Result<(), Failure> {
        if self.buffer.len() >= BUFFER_BYTES { self.flush() } else { self.check() }
    }

    fn check(&self) -> Result<(), Failure> {
        if self.interrupted.load(Ordering::Relaxed) { Err(Failure::Stopped) } else { Ok(()) }
    }

    fn message(&mut self, text: &str) {
        // Always escape messages, because standard error is usually a terminal even when standard output is not.
        let text = printable(text.as_bytes());
        match &mut self.captured {
            Some((_, err)) => err.extend_from_slice(format!("{text}\n").as_bytes()),
            None => console::formatted_message(&text),
        }
    }
}

/// The failure for output that was lost.
#[must_use]
pub(crate) fn unwritten(error: &io::Error) -> Failure {
    Failure::Message(format!("cannot write to standard output: {error}"))
}

/// Serializes a value as one line that is safe to print on a terminal.
#[must_use]
pub(crate) fn json_text(value: &Value) -> String {
    console::characters::json_escaped(&value.to_string(), false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_gets_no_control_character() {
        assert_eq!(printable(b"a\x1b[31m\tb\n\xff\xc3\xbc\r\xc2\x9b"), "a\\x1b[31m\tb\n\\xffü\\x0d\\u{9b}");
        assert_eq!(printable("\u{61c}\u{2028}".as_bytes()), "\\u{61c}\\u{2028}");
        for (is_terminal, expected) in [(true, "\\x07\n"), (false, "\x07\n")] {
            let mut output = Output::captured(Format::Text, is_terminal);
            output.value(b"\x07").expect("is taken");
            output.finish(Ok(())).expect("is taken");
            assert_eq!(output.into_captured().0, expected);
        }
    }

    #[test]
    fn json_is_one_value() {
        let run = |command: fn(&mut Output) -> Result<(), Failure>| {
            let mut output = Output::captured(Format::Json, false);
            let outcome = command(&mut output);
            drop(output.finish(outcome));
            output.into_captured()
        };
        let out = |command| run(command).0;
        assert_eq!(out(|output| output.line("text")), "{}\n");
        assert_eq!(out(|output| output.json(|| json!(1))), "1\n");
        assert_eq!(out(|output| (output.list(), Ok(())).1), "[]\n");
        assert_eq!(out(|output| output.item(|| json!(1)).and_then(|()| output.item(|| json!(2)))), "[1,2]\n");
        assert_eq!(out(|output| output.json(|| json!("\u{9b}\u{202e}"))), "\"\\u009b\\u202e\"\n");
        assert_eq!(out(|output| output.item(|| json!("\u{9b}"))), "[\"\\u009b\"]\n");
        assert_eq!(run(|_| Err(Failure::Message("why\u{9b}".to_owned()))), (String::new(), "{\"error\":\"why\\u009b\"}\n".to_owned()));
    }
}
