//! Parses boolean values, such as `yes` and `off`, in options, environment variables and configuration files.

const ON: [&str; 6] = ["true", "yes", "on", "1", "y", "t"];
const OFF: [&str; 6] = ["false", "no", "off", "0", "n", "f"];

/// Parses `true`, `yes`, `on` or `1`, or their opposites. Case does not matter.
///
/// # Errors
/// A message with the text and the expected words.
pub fn parse(text: &str) -> Result<bool, String> {
    let is_among = |words: [&str; 6]| words.iter().any(|word| word.eq_ignore_ascii_case(text.trim()));
    if is_among(ON) || is_among(OFF) { Ok(is_among(ON)) } else { Err(format!("{text:?} is neither true nor false")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_boolean_words_are_accepted() {
        assert_eq!(["TRUE", "yes", "On", "1"].map(|word| parse(word).ok()), [Some(true); 4]);
        assert_eq!(["False", "no", "OFF", "0"].map(|word| parse(word).ok()), [Some(false); 4]);
        assert_eq!(["", "2", "ture", "true # why"].map(|word| parse(word).ok()), [None; 4]);
    }
}
