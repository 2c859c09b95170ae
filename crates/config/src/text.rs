//! Text handling for configuration files: encodings, Java's definition of whitespace, and the display of values.

use std::borrow::Cow;
use std::fmt::{self, Write};

pub(super) use paddock_properties::encoding::decode;

/// Trims characters up to U+0020, as Java's `String.trim` does. Rust's `trim` would also remove U+0085 and U+00A0, which occur as the last
/// byte of UTF-8 characters such as `à` when a file is read as ISO-8859-1.
pub(super) fn trim(text: &str) -> &str {
    text.trim_matches(|c| c <= ' ')
}

/// Recovers the text that the author typed, by decoding as UTF-8 a string that was read as ISO-8859-1. Other text is returned unchanged.
pub fn as_typed(text: &str) -> Cow<'_, str> {
    if text.is_ascii() {
        return Cow::Borrowed(text);
    }
    let bytes: Option<Vec<u8>> = text.chars().map(|c| u8::try_from(u32::from(c)).ok()).collect();
    bytes.and_then(|bytes| String::from_utf8(bytes).ok()).map_or(Cow::Borrowed(text), Cow::Owned)
}

/// Whether `c` looks like a space or is invisible in an editor, although Java treats it as an ordinary character.
pub(super) fn is_invisible(c: char) -> bool {
    matches!(c, '\u{a0}' | '\u{ad}' | '\u{2000}'..='\u{200f}' | '\u{2028}'..='\u{202f}' | '\u{2060}' | '\u{3000}' | '\u{feff}')
}

/// Displays text with invisible characters escaped. Quotes and backslashes are left unchanged.
pub(super) struct Visible<'a>(pub(super) &'a str);

impl fmt::Display for Visible<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.chars().try_for_each(|c| if matches!(c, '"' | '\'' | '\\') { f.write_char(c) } else { write!(f, "{}", c.escape_debug()) })
    }
}

/// The trimmed entries of a comma-separated list. A comma within double quotes separates nothing, and the entries keep their quotes.
pub(crate) fn split_list(value: &str) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    let is_separator = move |letter| {
        is_quoted ^= letter == '"';
        letter == ',' && !is_quoted
    };
    value.split(is_separator).map(trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_java_trims_is_trimmed() {
        for (text, expected) in
            [(" \t\0a b\u{1f}\r\n", "a b"), ("l\u{c3}\u{a0}", "l\u{c3}\u{a0}"), ("\u{85}a\u{2003}", "\u{85}a\u{2003}"), ("", "")]
        {
            assert_eq!(trim(text), expected, "{text:?}");
        }
    }

    #[test]
    fn a_text_is_the_same_in_every_encoding() {
        let text = "clientPort=2181\r\ndataDir=/données\n";
        let units: Vec<u16> = text.encode_utf16().collect();
        let little: Vec<u8> = units.iter().flat_map(|unit| unit.to_le_bytes()).collect();
        let big: Vec<u8> = units.iter().flat_map(|unit| unit.to_be_bytes()).collect();
        let marked = |mark: &[u8], text: &[u8]| decode(&[mark, text].concat());
        for decoded in [
            decode(text.as_bytes()),
            marked("\u{feff}".as_bytes(), text.as_bytes()),
            marked(b"\xff\xfe", &little),
            marked(b"\xfe\xff", &big),
        ] {
            assert_eq!(decoded, text.as_bytes());
        }
        assert_eq!(decode(b"a\n\xef\xbb\xbf\xef\xbb\xbfb\xef\xbb\xbf\0\0"), b"a\nb\xef\xbb\xbf");
        assert_eq!(decode(b"1\0\r\0\n\0"), b"1\r\n");
    }

    #[test]
    fn a_message_shows_what_the_editor_shows() {
        let as_java_reads_it = |text: &str| text.bytes().map(char::from).collect::<String>();
        assert_eq!(as_typed(&as_java_reads_it("/данные")), "/данные");
        assert_eq!(as_typed("/\u{e0}"), "/\u{e0}", "it was ISO-8859-1");
        assert_eq!(as_typed("/д"), "/д", "it was an escape");
        assert_eq!(Visible("\"C:\\zk\" д\u{a0}\n").to_string(), "\"C:\\zk\" д\\u{a0}\\n");
    }
}
