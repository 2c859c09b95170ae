//! Splitting of a typed line into words, as zkCli does it (`ZooKeeperMain.MyCommandOptions.parseCommand`).
//!
//! Whitespace separates words, except within single or double quotes. A quoted word may contain the other kind of quote, and there is no
//! escape character. A quote inside a word (`it's`) is an ordinary character.

/// An unterminated quote. zkCli would drop the quote and split the text after it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the quote {quote} at character {at} is not closed")]
pub(crate) struct OpenQuote {
    /// The quote.
    pub quote: char,
    /// The quote's character position in the line, starting at 1.
    pub at: usize,
}

/// A word and its position in the line, including quotes, for completion and hints.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Word {
    /// The word without its quotes.
    pub text: String,
    /// Offset in bytes of its first character or quote.
    pub start: usize,
    /// The byte offset just after the last character or closing quote.
    pub end: usize,
}

/// The words of a line.
///
/// # Errors
/// When a quote is not closed.
pub(crate) fn split(line: &str) -> Result<Vec<String>, OpenQuote> {
    Ok(locate(line)?.into_iter().map(|word| word.text).collect())
}

/// Splits a line into words, with their positions.
///
/// # Errors
/// When a quote is not closed.
pub(crate) fn locate(line: &str) -> Result<Vec<Word>, OpenQuote> {
    let mut words = Vec::new();
    let mut start = 0;
    while let Some(offset) = line[start..].find(|c| !is_blank(c)) {
        start += offset;
        let rest = &line[start..];
        let (text, length) = match rest.chars().next() {
            Some(quote @ ('"' | '\'')) => {
                let inside = rest[1..].find(quote).ok_or_else(|| OpenQuote { quote, at: line[..start].chars().count() + 1 })?;
                (&rest[1..=inside], inside + 2)
            }
            _ => {
                let length = rest.find(is_blank).unwrap_or(rest.len());
                (&rest[..length], length)
            }
        };
        words.push(Word { text: text.to_owned(), start, end: start + length });
        start += length;
    }
    Ok(words)
}

/// White space of Java's regular expressions: ASCII only, so a no-break space belongs to a word.
fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\x0b' | '\x0c' | '\r')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blanks_and_quotes_separate_words() {
        for (line, expected) in [
            ("  create  /a\t1 ", vec!["create", "/a", "1"]),
            ("set /a \"two words\" 'a \"b\"'", vec!["set", "/a", "two words", "a \"b\""]),
            ("set /a \"\"", vec!["set", "/a", ""]),
            ("set /a it's", vec!["set", "/a", "it's"]),
            ("'a''b'c", vec!["a", "b", "c"]),
            ("a\u{a0}b ü", vec!["a\u{a0}b", "ü"]),
            (" ", vec![]),
        ] {
            assert_eq!(split(line).expect(line), expected, "{line}");
        }
    }

    #[test]
    fn an_unterminated_quote_is_reported_with_its_position() {
        assert_eq!(split("set /ü 'a b"), Err(OpenQuote { quote: '\'', at: 8 }));
    }

    #[test]
    fn word_positions_include_the_quotes() {
        let words = locate("get 'a b' c").expect("closed quotes");
        assert_eq!((words[1].start, words[1].end, &*words[1].text), (4, 9, "a b"));
    }
}
