//! Prints the offline tools' output, escaping characters that could control a terminal.

use std::borrow::Cow;
use std::io::{self, Write};

use paddock_console::characters::escaped;

/// Writes the output of an offline tool.
pub(crate) struct Printer<'a> {
    output: &'a mut dyn Write,
    is_terminal: bool,
    stops_without_reader: bool,
    has_reader: bool,
}

impl<'a> Printer<'a> {
    /// Creates a printer. `is_terminal` says whether `output` is a terminal.
    pub(crate) fn new(output: &'a mut dyn Write, is_terminal: bool) -> Self {
        Self { output, is_terminal, stops_without_reader: false, has_reader: true }
    }

    /// Makes printing fail when the reader closes the pipe, for a tool whose only result is its output. Other tools must finish, because
    /// their exit status reports a check or a change.
    pub(super) fn stop_without_reader(&mut self) -> &mut Self {
        self.stops_without_reader = true;
        self
    }

    /// Whether a closed pipe is a normal end for the tool.
    pub(super) fn stops_without_reader(&self) -> bool {
        self.stops_without_reader
    }

    /// Writes `text` unescaped, so it must contain no control characters other than newlines.
    ///
    /// # Errors
    /// When it cannot be written.
    pub(crate) fn print(&mut self, text: &str) -> io::Result<()> {
        if self.has_reader {
            match self.output.write_all(text.as_bytes()) {
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe && !self.stops_without_reader => self.has_reader = false,
                written => return written,
            }
        }
        Ok(())
    }

    /// Flushes the output before a prompt. A closed pipe is an error here, because nobody could read the question.
    ///
    /// # Errors
    /// When it cannot be written.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        if self.has_reader { self.output.flush() } else { Err(io::ErrorKind::BrokenPipe.into()) }
    }

    /// Writes output that must match one of ZooKeeper's tools. Control characters are escaped only if the output is a terminal.
    ///
    /// # Errors
    /// When it cannot be written.
    pub(crate) fn print_as_java(&mut self, text: &str) -> io::Result<()> {
        if self.is_terminal { self.print(&escaped(text, true)) } else { self.print(text) }
    }
}

/// Formats a JSON value as one line, escaping unprintable characters.
#[must_use]
pub(crate) fn json_line(value: &serde_json::Value) -> String {
    // Unprintable characters can occur only inside JSON strings, where escapes are valid.
    crate::console::characters::json_escaped(&value.to_string(), false) + "\n"
}

/// Formats `text` as one line, escaping unprintable characters as Rust and JavaScript do: `\n`, `\u{1b}`.
#[must_use]
pub(crate) fn one_line(text: &str) -> Cow<'_, str> {
    escaped(text, false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_control_characters_are_escaped() {
        let text = "a\x1b[31m\u{202e}b\r\n\u{9b}1m";
        assert_eq!(one_line(text), "a\\u{1b}[31m\\u{202e}b\\r\\n\\u{9b}1m");
        assert_eq!(json_line(&serde_json::json!({ "a": "\u{9b}\u{1b}\u{202e}" })), "{\"a\":\"\\u009b\\u001b\\u202e\"}\n");
        for (is_terminal, expected) in [(true, "a\\u{1b}[31m\\u{202e}b\\r\n\\u{9b}1m"), (false, text)] {
            let mut output = Vec::new();
            Printer::new(&mut output, is_terminal).print_as_java(text).expect("memory takes it");
            assert_eq!(String::from_utf8_lossy(&output), expected);
        }
    }
}
