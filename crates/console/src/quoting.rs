//! Quotes the words of the commands that Paddock prints for an operator to paste.
//!
//! A quoted word has only visible characters and plain spaces, so the filters of `characters` leave it unchanged.

use std::fmt::Write as _;

use crate::characters::is_unsafe;

/// Quotes `word` as one argument for a shell. A word with invisible characters gets the `$'…'` form of bash, zsh and POSIX.1-2024.
#[must_use]
pub fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-+:,@".contains(c);
    // A browser copies other kinds of whitespace as plain spaces.
    let is_invisible = |c: char| is_unsafe(c) || (c.is_whitespace() && c != ' ');
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    if !word.contains(is_invisible) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    let mut escaped = String::new();
    for character in word.chars() {
        // A shell without this form reads an ordinary quoted word, so the text must contain no quote that would end that word.
        if is_invisible(character) || matches!(character, '\'' | '\\') {
            // Unlike `\u`, octal bytes do not depend on the locale.
            character.encode_utf8(&mut [0; 4]).bytes().for_each(|byte| _ = write!(escaped, "\\{byte:03o}"));
        } else {
            escaped.push(character);
        }
    }
    format!("$'{escaped}'")
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn arguments_in(shell: &str, word: &str) -> String {
        let output = Command::new(shell).arg("-c").arg(format!("printf '[%s]' {}", quoted(word))).output().expect("the shell runs");
        String::from_utf8(output.stdout).expect("UTF-8")
    }

    #[test]
    fn any_shell_reads_a_visible_word_back() {
        assert_eq!(quoted("/etc/zoo.cfg"), "/etc/zoo.cfg");
        for word in ["", "/a  b ", "/a'; echo \"$HOME\" `id` \\", "~", "*", "{a,b}", "[::1]:2181", "#", "/ü/نامه"] {
            assert_eq!(arguments_in("/bin/sh", word), format!("[{word}]"));
        }
    }

    #[test]
    fn invisible_characters_are_escaped() {
        assert_eq!(quoted("/نامه\u{200c}1  '\\\u{a0}\n"), r"$'/نامه\342\200\2141  \047\134\302\240\012'");
    }

    #[test]
    fn an_escaped_word_stays_one_argument_in_any_shell() {
        assert_eq!(arguments_in("/bin/sh", "\u{202e}'; echo x y; '").matches('[').count(), 1);
    }
}
