//! Streams an export as JSON, with one znode per line.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use paddock_console::characters::{JsonEscape, is_unsafe};

use super::acl_text;
use super::counters::CounterMap;
use super::record::{ZnodeKind, ZnodeRecord, open_acl};
use super::walk::SharedAcl;

/// Version of the format.
pub(super) const VERSION: u64 = 1;

pub(super) struct JsonWriter<W> {
    output: W,
    line: String,
    open_acl: SharedAcl,
    is_empty: bool,
}

impl<W: Write> JsonWriter<W> {
    /// Writes the file header. `source` is the path of the exported subtree.
    pub(super) fn new(mut output: W, source: &str) -> io::Result<Self> {
        let mut line = String::new();
        let _ = write!(line, "{{\"version\": {VERSION}, \"source\": ");
        push_text(&mut line, source);
        line.push_str(", \"znodes\": [");
        output.write_all(line.as_bytes())?;
        Ok(Self { output, line, open_acl: open_acl(), is_empty: true })
    }

    pub(super) fn add(&mut self, record: &ZnodeRecord) -> io::Result<()> {
        let line = &mut self.line;
        line.clear();
        line.push_str(if self.is_empty { "\n{\"path\": " } else { ",\n{\"path\": " });
        self.is_empty = false;
        push_text(line, &record.path);
        match &record.data {
            None => {}
            Some(data) => match text(data) {
                Some(text) => {
                    line.push_str(", \"data\": ");
                    push_text(line, text);
                }
                None => {
                    line.push_str(", \"base64\": \"");
                    STANDARD.encode_string(data, line);
                    line.push('"');
                }
            },
        }
        if record.acl != self.open_acl {
            for (index, entry) in record.acl.iter().enumerate() {
                line.push_str(if index == 0 { ", \"acl\": [" } else { ", " });
                push_text(line, &acl_text::entry(entry));
            }
            line.push_str(if record.acl.is_empty() { ", \"acl\": []" } else { "]" });
        }
        let _ = match record.kind {
            ZnodeKind::Persistent => Ok(()),
            ZnodeKind::Container => write!(line, ", \"container\": true"),
            ZnodeKind::Ttl(ms) => write!(line, ", \"ttl\": {ms}"),
        };
        line.push('}');
        self.output.write_all(line.as_bytes())
    }

    /// Writes the end of the file and gives the output back.
    pub(super) fn finish(mut self, counters: &CounterMap) -> io::Result<W> {
        self.output.write_all(end_of_export(counters).as_bytes())?;
        self.output.flush()?;
        Ok(self.output)
    }
}

/// The text after the last znode. The counters come last, because only a parent's children show whether its counter must be recorded.
#[must_use]
pub fn end_of_export(counters: &BTreeMap<String, u32>) -> String {
    let mut text = "\n]".to_owned();
    for (index, (path, counter)) in counters.iter().enumerate() {
        text.push_str(if index == 0 { ", \"counters\": {\n" } else { ",\n" });
        push_text(&mut text, path);
        let _ = write!(text, ": {counter}");
    }
    text + if counters.is_empty() { "}\n" } else { "\n}}\n" }
}

/// The data as text, if a person can read it: UTF-8 without control characters other than tabs and line ends.
pub(super) fn text(data: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(data).ok()?;
    find_special(text, |c| c.is_control() && !matches!(c, '\t' | '\n' | '\r')).is_none().then_some(text)
}

/// Finds the first character for which `is_special` holds. It must not hold for printable ASCII other than a quote or a backslash.
fn find_special(text: &str, is_special: fn(char) -> bool) -> Option<(usize, char)> {
    let bytes = text.as_bytes();
    let mut at = 0;
    loop {
        // This crate is optimized for size, so an iterator would cost a function call for each byte.
        while at < bytes.len() && matches!(bytes[at], b' '..=b'!' | b'#'..=b'[' | b']'..=b'~') {
            at += 1;
        }
        let c = text[at..].chars().next()?;
        if is_special(c) {
            return Some((at, c));
        }
        at += c.len_utf8();
    }
}

/// Appends a JSON string. Also escapes characters that are unsafe on a terminal, because the file may be printed.
fn push_text(out: &mut String, text: &str) {
    out.push('"');
    let mut rest = text;
    while let Some((at, c)) = find_special(rest, |c| matches!(c, '"' | '\\') || is_unsafe(c)) {
        out.push_str(&rest[..at]);
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c => out.push_str(&JsonEscape(c).to_string()),
        }
        rest = &rest[at + c.len_utf8()..];
    }
    out.push_str(rest);
    out.push('"');
}
