//! Reads a large JSON document one value at a time, in bounded memory.
//!
//! The cursor steps through the outer objects and lists itself, and lets `serde_json` parse each value from a slice. Parsing from a
//! reader would copy one byte at a time.

use std::io::{self, BufRead, Read};

use serde::de::DeserializeOwned;

/// Bytes read from the input at a time.
const CHUNK_BYTES: usize = 256 << 10;

/// Why a document cannot be read.
pub(super) enum JsonError {
    /// A message that says where the problem is.
    Invalid(String),
    /// An item that begins on this line exceeds the limit.
    TooLarge { line: usize },
}

/// A position in a text. The first line is 1, and the column is the number of bytes since the start of the line.
#[derive(Clone, Copy)]
struct TextPosition {
    line: usize,
    column: usize,
}

impl TextPosition {
    fn after(mut self, mut text: &[u8]) -> Self {
        let ends_line = text.ends_with(b"\n");
        // `skip_until` is the standard library's fast search for a byte.
        while let Ok(length @ 1..) = text.skip_until(b'\n') {
            self.column += length;
            if ends_line || !text.is_empty() {
                self = Self { line: self.line + 1, column: 0 };
            }
        }
        self
    }
}

pub(super) struct JsonCursor<R> {
    input: R,
    /// The text is in `buffer[..filled]`.
    buffer: Vec<u8>,
    filled: usize,
    /// The position of the buffer's first byte.
    origin: TextPosition,
    /// Where the current item begins in the buffer.
    item: usize,
    /// The next byte to parse.
    at: usize,
    item_bytes_max: usize,
}

impl<R: Read> JsonCursor<R> {
    /// The cursor fails if it must hold more than `item_bytes_max` bytes between two calls of [`Self::end_item`].
    pub(super) fn new(input: R, item_bytes_max: usize) -> Self {
        Self { input, buffer: Vec::new(), filled: 0, origin: TextPosition { line: 1, column: 0 }, item: 0, at: 0, item_bytes_max }
    }

    /// Releases the text that has been parsed.
    pub(super) fn end_item(&mut self) {
        self.item = self.at;
    }

    /// The text that has been read but not parsed.
    pub(super) fn rest(&self) -> &[u8] {
        &self.buffer[self.at..self.filled]
    }

    fn position(&self) -> TextPosition {
        self.origin.after(&self.buffer[..self.at])
    }

    /// An error at the last byte that was parsed.
    pub(super) fn error(&self, why: &str) -> JsonError {
        let TextPosition { line, column } = self.position();
        JsonError::Invalid(format!("{why} at line {line} column {column}"))
    }

    /// Reads more text, or returns false at the end. It doubles an incomplete item, so that all attempts to parse it take linear time.
    fn read_more(&mut self) -> Result<bool, JsonError> {
        let kept = self.filled - self.item;
        if kept > self.item_bytes_max {
            return Err(JsonError::TooLarge { line: self.position().line });
        }
        self.origin = self.origin.after(&self.buffer[..self.item]);
        self.buffer.copy_within(self.item..self.filled, 0);
        self.at -= std::mem::take(&mut self.item);
        self.filled = kept;
        let wanted = (2 * kept).min(self.item_bytes_max) + 1;
        self.buffer.resize(self.buffer.len().max(wanted + CHUNK_BYTES), 0);
        while self.filled < wanted {
            match self.input.read(&mut self.buffer[self.filled..wanted + CHUNK_BYTES]) {
                Ok(0) => break,
                Ok(count) => self.filled += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(JsonError::Invalid(error.to_string())),
            }
        }
        Ok(self.filled > kept)
    }

    /// Skips white space, and returns the next byte.
    fn peek(&mut self) -> Result<Option<u8>, JsonError> {
        loop {
            match self.rest().first().copied() {
                Some(b' ' | b'\t' | b'\r' | b'\n') => self.at += 1,
                None if self.read_more()? => {}
                next => return Ok(next),
            }
        }
    }

    /// Takes the next byte if it is `byte`.
    fn takes(&mut self, byte: u8) -> Result<bool, JsonError> {
        let is_next = self.peek()?.ok_or_else(|| self.error("EOF while parsing a value"))? == byte;
        self.at += usize::from(is_next);
        Ok(is_next)
    }

    /// Takes `byte`, or fails with a message that `what` is expected.
    fn expect(&mut self, byte: u8, what: &str) -> Result<(), JsonError> {
        if self.takes(byte)? {
            return Ok(());
        }
        self.at += 1;
        Err(self.error(&format!("expected {what}")))
    }

    pub(super) fn value<T: DeserializeOwned>(&mut self) -> Result<T, JsonError> {
        self.peek()?.ok_or_else(|| self.error("EOF while parsing a value"))?;
        loop {
            let mut values = serde_json::Deserializer::from_slice(self.rest()).into_iter();
            let outcome = values.next().expect("a byte other than white space follows");
            let length = values.byte_offset();
            // A number at the end of the buffer may have more digits.
            let is_cut = outcome.as_ref().map_or_else(serde_json::Error::is_eof, |_| length == self.rest().len());
            if !(is_cut && self.read_more()?) {
                return outcome.inspect(|_| self.at += length).map_err(|error| self.relocated(&error));
            }
        }
    }

    /// Converts an error whose position is relative to the start of a value.
    fn relocated(&self, error: &serde_json::Error) -> JsonError {
        let start = self.position();
        let text = error.to_string();
        let why = text.strip_suffix(&format!(" at line {} column {}", error.line(), error.column())).unwrap_or(&text);
        let line = start.line + error.line().saturating_sub(1);
        let column = error.column() + if line == start.line { start.column } else { 0 };
        JsonError::Invalid(format!("{why} at line {line} column {column}"))
    }

    /// Calls `element` at the start of each element between `open` and `close`. `what` describes the whole for an error message.
    pub(super) fn elements(
        &mut self,
        [open, close]: [u8; 2],
        what: &str,
        element: &mut dyn FnMut(&mut Self) -> Result<(), JsonError>,
    ) -> Result<(), JsonError> {
        self.expect(open, what)?;
        let separator = format!("`,` or `{}`", char::from(close));
        let mut is_last = self.takes(close)?;
        while !is_last {
            element(self)?;
            is_last = self.takes(close)?;
            if !is_last {
                self.expect(b',', &separator)?;
                if self.takes(close)? {
                    return Err(self.error("trailing comma"));
                }
            }
        }
        Ok(())
    }

    /// Reads the key of an object's member, and the colon.
    pub(super) fn key(&mut self) -> Result<String, JsonError> {
        let key = self.value()?;
        self.expect(b':', "`:`").map(|()| key)
    }

    /// Fails unless only white space remains.
    pub(super) fn end(&mut self) -> Result<(), JsonError> {
        if self.peek()?.is_none() {
            return Ok(());
        }
        self.at += 1;
        Err(self.error("trailing characters"))
    }
}
