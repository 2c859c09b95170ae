//! The ways in which a text with JVM flags is split into words.

/// The words of a text, and whether each of its quotes was closed.
pub(super) struct Words {
    pub(super) words: Vec<String>,
    pub(super) is_complete: bool,
}

/// Splits at whitespace outside quotes, and removes the quotes, as a JVM does with its variables. With `has_escapes`, a backslash escapes
/// the next character, as in a shell.
pub(super) fn quoted(text: &str, has_escapes: bool) -> Words {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut characters = text.chars();
    while let Some(c) = characters.next() {
        match (c, quote) {
            (c, Some(open)) if c == open => quote = None,
            ('\\', None | Some('"')) if has_escapes => word.get_or_insert_default().extend(characters.next()),
            (c, Some(_)) => word.get_or_insert_default().push(c),
            ('"' | '\'', None) => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (c, None) if c.is_ascii_whitespace() || c == '\x0b' => words.extend(word.take()),
            (c, None) => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    Words { words, is_complete: quote.is_none() }
}

/// Splits an argument file of the `java` command. `#` begins a comment, a backslash is an escape inside of quotes only, and the end of a
/// line closes a quote.
///
/// `None` if a comment begins inside of a word: Java then drops a part of that word, and joins the rest with the next one.
pub(super) fn of_argument_file(text: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut characters = text.chars().peekable();
    while let Some(c) = characters.next() {
        match (c, quote) {
            ('\n' | '\r', _) | (' ' | '\t' | '\x0c', None) => {
                quote = None;
                words.extend(word.take());
            }
            (c, Some(open)) if c == open => quote = None,
            ('\\', Some(_)) => match characters.next() {
                Some('\n' | '\r') => while characters.next_if(char::is_ascii_whitespace).is_some() {},
                escaped => word.get_or_insert_default().extend(escaped.map(unescape)),
            },
            ('#', None) if word.is_some() => return None,
            ('#', None) => while characters.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {},
            ('"' | '\'', None) => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (c, _) => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    Some(words)
}

fn unescape(c: char) -> char {
    match c {
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'f' => '\x0c',
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backslash_is_an_escape_only_where_asked_for() {
        assert_eq!(quoted("\\", true).words, [""]);
        assert_eq!(quoted(r"a\ b", true).words, ["a b"]);
        assert_eq!(quoted(r"a\ b", false).words, ["a\\", "b"]);
        assert!(!quoted("a'b", false).is_complete);
    }

    #[test]
    fn an_argument_file_has_comments_escapes_and_continued_lines() {
        let text = "# note\r\n-Da=x\\y # note\n\"-Db=1 \\\n   2\\t\\\\\" -Dc='#\n-Dd=e";
        assert_eq!(of_argument_file(text).expect("valid"), ["-Da=x\\y", "-Db=1 2\t\\", "-Dc=#", "-Dd=e"]);
        assert_eq!(of_argument_file("-Da=b#c"), None);
    }
}
