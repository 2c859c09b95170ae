//! Identifies and escapes characters that are unsafe on a terminal or in a log line. Outputs differ in their escape notation, but all must
//! use [`is_unsafe`] to decide what to escape.

use std::borrow::Cow;
use std::fmt;

/// Whether a character could break a line, control a terminal, reorder the surrounding text, or be invisible.
#[inline]
#[must_use]
pub fn is_unsafe(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            // Bidirectional marks, embeddings and isolates, and line and paragraph separators.
            '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{206f}'
            // Characters without width: soft hyphen, joiners, byte order mark, annotations, tags.
            | '\u{ad}' | '\u{200b}'..='\u{200d}' | '\u{2060}'..='\u{2065}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e0fff}'
        )
}

/// Displays a character as JSON escapes it: `\u001b`, or two such escapes for a character beyond U+FFFF.
pub struct JsonEscape(pub char);

impl fmt::Display for JsonEscape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.encode_utf16(&mut [0; 2]).iter().try_for_each(|unit| write!(f, "\\u{unit:04x}"))
    }
}

/// Writes unsafe characters as JSON escapes. Line feeds are kept if `keeps_lines` is set.
#[must_use]
pub fn json_escaped(text: &str, keeps_lines: bool) -> String {
    rewrite(text, keeps_lines, |out, c| out.push_str(&JsonEscape(c).to_string())).into_owned()
}

/// Writes unsafe characters as Rust escapes, such as `\n` and `\u{1b}`. Line feeds are kept if `keeps_lines` is set.
#[must_use]
pub fn escaped(text: &str, keeps_lines: bool) -> Cow<'_, str> {
    rewrite(text, keeps_lines, |out, c| out.extend(c.escape_default()))
}

/// Replaces unsafe characters with U+FFFD. Line feeds are kept if `keeps_lines` is set.
#[must_use]
pub fn replaced(text: &str, keeps_lines: bool) -> Cow<'_, str> {
    rewrite(text, keeps_lines, |out, _| out.push(char::REPLACEMENT_CHARACTER))
}

fn rewrite(text: &str, keeps_lines: bool, substitute: fn(&mut String, char)) -> Cow<'_, str> {
    let is_kept = |c: char| (keeps_lines && c == '\n') || !is_unsafe(c);
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) || text.chars().all(is_kept) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if is_kept(c) { out.push(c) } else { substitute(&mut out, c) }
    }
    Cow::Owned(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_are_safe_and_controls_of_any_kind_are_not() {
        assert!(!"a Z~ü\u{a0}ж中ع–“😀".contains(is_unsafe));
        assert!("\0\n\x1b\x7f\u{9b}\u{ad}\u{61c}\u{200b}\u{2028}\u{202e}\u{2066}\u{feff}\u{e0041}".chars().all(is_unsafe));
    }

    #[test]
    fn every_notation_removes_direction_marks() {
        let text = "ü\u{202e}\n";
        assert_eq!([false, true].map(|keeps_lines| escaped(text, keeps_lines)), ["ü\\u{202e}\\n", "ü\\u{202e}\n"]);
        assert_eq!([false, true].map(|keeps_lines| json_escaped(text, keeps_lines)), ["ü\\u202e\\u000a", "ü\\u202e\n"]);
        assert_eq!([false, true].map(|keeps_lines| replaced(text, keeps_lines)), ["ü\u{fffd}\u{fffd}", "ü\u{fffd}\n"]);
    }

    #[test]
    fn json_reads_each_escape_back() {
        for character in ['\x1b', '\u{202e}', '\u{e0041}'] {
            let text: String = serde_json::from_str(&format!("\"{}\"", JsonEscape(character))).expect("a JSON string");
            assert_eq!(text, character.to_string());
        }
    }
}
