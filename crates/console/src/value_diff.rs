//! Formats the difference between two znode values as a few readable lines.

use std::collections::BTreeMap;

use crate::notation::printable;

/// The maximum number of lines shown for each value.
const LINES_MAX: usize = 10;
/// The maximum number of characters shown per line.
const CHARS_MAX: usize = 120;
/// Characters before the first difference, in a line that is too long.
const CONTEXT_CHARS: usize = 30;

fn split(data: Option<&[u8]>) -> Vec<String> {
    match data {
        None => Vec::new(),
        Some([]) => vec!["(empty)".to_owned()],
        Some(data) => printable(data).split('\n').map(str::to_owned).collect(),
    }
}

/// The lines of `own` that `other` lacks, or has less often.
fn only_in<'a>(own: &'a [String], other: &[String]) -> Vec<&'a String> {
    let mut counts = BTreeMap::<_, i64>::new();
    other.iter().for_each(|line| *counts.entry(line).or_default() += 1);
    own.iter().filter(|line| counts.get_mut(line).is_none_or(|count| std::mem::replace(count, *count - 1) <= 0)).collect()
}

/// Returns the removed lines prefixed with `-`, and the added lines prefixed with `+`. `None` stands for an absent value.
#[must_use]
pub fn lines(old: Option<&[u8]>, new: Option<&[u8]>) -> Vec<String> {
    let old = split(old);
    let new = split(new);
    let mut gone = only_in(&old, &new);
    let mut come = only_in(&new, &old);
    if gone.is_empty() && come.is_empty() {
        // Only the order differs.
        (gone, come) = old.iter().zip(&new).filter(|(old, new)| old != new).unzip();
    }
    let skipped_at = |index: usize| match (gone.get(index), come.get(index)) {
        (Some(gone), Some(come)) if gone.len().max(come.len()) > CHARS_MAX => {
            gone.chars().zip(come.chars()).take_while(|(gone, come)| gone == come).count().saturating_sub(CONTEXT_CHARS)
        }
        _ => 0,
    };
    let side = |sign: char, lines: &[&String]| {
        let show = |(index, line): (usize, &&String)| {
            let skipped = skipped_at(index);
            let mut chars = line.chars().skip(skipped);
            let shown: String = chars.by_ref().take(CHARS_MAX).collect();
            format!("{sign} {}{shown}{}", if skipped > 0 { "…" } else { "" }, if chars.next().is_some() { "…" } else { "" })
        };
        let more = (lines.len() > LINES_MAX).then(|| format!("{sign} ({} more lines)", lines.len() - LINES_MAX));
        lines.iter().take(LINES_MAX).enumerate().map(show).chain(more).collect::<Vec<_>>()
    };
    [side('-', &gone), side('+', &come)].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(old: &str, new: &str) -> Vec<String> {
        lines(Some(old.as_bytes()), Some(new.as_bytes()))
    }

    #[test]
    fn only_what_differs_is_shown() {
        assert_eq!(of("a=1\nb=2\nc=3", "a=0\nb=2\nc=3\nc=3"), ["- a=1", "+ a=0", "+ c=3"]);
        assert_eq!(of("a\nb\nc", "b\na\nc"), ["- a", "- b", "+ b", "+ a"]);
        assert!(of("a", "a").is_empty());
        assert_eq!(lines(None, Some(b"")), ["+ (empty)"]);
        assert_eq!(lines(Some(b"\x1b\xff"), None), ["- \\x1b\\xff"]);
    }

    #[test]
    fn long_values_are_cut_around_the_difference() {
        let (same, shown) = ("é".repeat(500), "é".repeat(CONTEXT_CHARS));
        assert_eq!(of(&format!("{same}1"), &format!("{same}2")), [format!("- …{shown}1"), format!("+ …{shown}2")]);
        assert_eq!(of(&format!("a\n{same}1"), &format!("b\n{same}2"))[3], format!("+ …{shown}2"));
        assert_eq!(of("", &"x\n".repeat(50)).last().map(String::as_str), Some("+ (41 more lines)"));
    }
}
