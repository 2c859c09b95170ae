//! Parser of Java's properties files: bytes in, entries with their line numbers out.
//!
//! ISO-8859-1 with `\uXXXX`; `#` and `!` comments; `=`, `:` or a blank between key and value; a backslash at the end of a line joins the next
//! one to it without its leading blanks. Rules and corner cases are those of the JDK's `Properties.load(InputStream)`.

/// One `key=value` entry of a file. The same key may occur in several entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The line on which the entry begins, counted from 1.
    pub line: usize,
    /// The key, unescaped, not trimmed.
    pub key: String,
    /// The value, unescaped, not trimmed.
    pub value: String,
    /// The value as written, including escapes. Each line continuation appears as a backslash and a line feed.
    pub raw_value: String,
}

/// A `\u` that is not followed by four hexadecimal digits; Java refuses the whole file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: \\u must be followed by four hexadecimal digits")]
pub struct BadUnicodeEscape {
    /// The line on which the entry begins, counted from 1.
    pub line: usize,
}

/// Reads all entries.
///
/// # Errors
/// The first malformed `\u` escape.
pub fn parse(text: &[u8]) -> Result<Vec<Entry>, BadUnicodeEscape> {
    logical_lines(text).into_iter().map(|line| entry(&line).ok_or(BadUnicodeEscape { line: line.number })).collect()
}

/// A line joined with its continuation lines. Escapes are not yet resolved.
#[derive(Default)]
struct LogicalLine {
    /// Its first line, counted from 1.
    number: usize,
    content: Vec<u8>,
    /// The offsets in `content` at which continuation lines start.
    joints: Vec<usize>,
}

/// Escapes all non-ASCII characters, so that the text reads back unchanged regardless of the file's encoding.
pub fn escape(text: &str) -> String {
    text.encode_utf16().map(|unit| if unit < 128 { char::from(unit as u8).to_string() } else { format!("\\u{unit:04x}") }).collect()
}

/// Escapes a value so that it reads back unchanged, even with backslashes and line ends.
pub fn escape_value(text: &str) -> String {
    escape(&text.replace('\\', r"\\").replace('\n', r"\n").replace('\r', r"\r"))
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | 0x0c)
}

fn is_line_end(byte: u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

/// Lines with continuations joined, without comments, empty lines and leading blanks.
fn logical_lines(text: &[u8]) -> Vec<LogicalLine> {
    let mut lines = Vec::new();
    let mut current = LogicalLine::default();
    for (index, natural) in natural_lines(text).enumerate() {
        let content = &natural[natural.iter().take_while(|byte| is_blank(**byte)).count()..];
        if current.content.is_empty() {
            // A line that was only a backslash leaves nothing behind, so what follows may be a comment again, as in the JDK.
            if content.first().is_none_or(|first| matches!(first, b'#' | b'!')) {
                continue;
            }
            current.number = index + 1;
        } else {
            current.joints.push(current.content.len());
        }
        let backslashes = content.iter().rev().take_while(|byte| **byte == b'\\').count();
        let continued = backslashes % 2 == 1;
        current.content.extend_from_slice(&content[..content.len() - usize::from(continued)]);
        if !continued && !current.content.is_empty() {
            lines.push(std::mem::take(&mut current));
        }
    }
    if !current.content.is_empty() {
        lines.push(current);
    }
    lines
}

/// Lines as the file has them, without their ends: `\n`, `\r` or both.
fn natural_lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = text;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let length = rest.iter().position(|byte| is_line_end(*byte)).unwrap_or(rest.len());
        let line = &rest[..length];
        let end = if rest[length..].starts_with(b"\r\n") { 2 } else { 1 };
        rest = rest.get(length + end..).unwrap_or_default();
        Some(line)
    })
}

/// Splits one logical line. `None` if an escape is malformed.
fn entry(line: &LogicalLine) -> Option<Entry> {
    let content = &line.content[..];
    let mut escaped = false;
    let key_length = content
        .iter()
        .position(|byte| {
            let ends = !escaped && (is_blank(*byte) || matches!(byte, b'=' | b':'));
            escaped = *byte == b'\\' && !escaped;
            ends
        })
        .unwrap_or(content.len());
    let (key, rest) = content.split_at(key_length);
    let mut rest = skip_blanks(rest);
    if matches!(rest.first(), Some(b'=' | b':')) {
        rest = skip_blanks(&rest[1..]);
    }
    Some(Entry { line: line.number, key: unescape(key)?, value: unescape(rest)?, raw_value: raw_value(line, rest) })
}

/// Restores the line continuations in `value`, which must be a suffix of `line`.
fn raw_value(line: &LogicalLine, value: &[u8]) -> String {
    let begin = line.content.len() - value.len();
    let mut joints = line.joints.iter().filter(|joint| **joint >= begin).peekable();
    let mut raw = String::with_capacity(value.len());
    for (at, byte) in (begin..).zip(value) {
        if joints.next_if_eq(&&at).is_some() {
            raw.push_str("\\\n");
            while joints.next_if_eq(&&at).is_some() {}
        }
        raw.push(char::from(*byte));
    }
    raw
}

fn skip_blanks(text: &[u8]) -> &[u8] {
    &text[text.iter().take_while(|byte| is_blank(**byte)).count()..]
}

/// Resolves backslashes. Collected as UTF-16, since a character beyond U+FFFF is written as two `\u` escapes.
fn unescape(text: &[u8]) -> Option<String> {
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut bytes = text.iter().copied();
    while let Some(byte) = bytes.next() {
        if byte != b'\\' {
            units.push(byte.into());
            continue;
        }
        match bytes.next() {
            Some(b'u') => units.push(hex_unit(&mut bytes)?),
            Some(b't') => units.push(b'\t'.into()),
            Some(b'r') => units.push(b'\r'.into()),
            Some(b'n') => units.push(b'\n'.into()),
            Some(b'f') => units.push(0x0c),
            Some(other) => units.push(other.into()),
            None => {}
        }
    }
    Some(String::from_utf16_lossy(&units))
}

fn hex_unit(bytes: &mut impl Iterator<Item = u8>) -> Option<u16> {
    let mut unit = 0;
    for _ in 0..4 {
        let digit = char::from(bytes.next()?).to_digit(16)?;
        unit = unit << 4 | u16::try_from(digit).ok()?;
    }
    Some(unit)
}
