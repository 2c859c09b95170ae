//! Shows the flags and arguments that may follow as a hint after the line being typed.

use crate::command::{self, Argument};
use crate::words;

/// What may follow `line`; `None` for nothing.
#[must_use]
pub(crate) fn hint(line: &str) -> Option<String> {
    let words = words::split(line).ok()?;
    let (name, rest) = words.split_first()?;
    let command = command::find(name)?;
    let blank = if line.ends_with(char::is_whitespace) { "" } else { " " };
    if rest.is_empty() {
        return Some(format!("{blank}{}", command.usage().trim_start())).filter(|hint| !hint.trim().is_empty());
    }
    let mut given = 0;
    let mut open = None;
    for word in rest {
        let flag = word.strip_prefix('-').and_then(|name| command.flags.iter().find(|flag| flag.name == name.trim_start_matches('-')));
        match (open.take(), flag) {
            (_, Some(flag)) => open = flag.value,
            (None, None) if !word.starts_with('-') || word.len() == 1 => given += 1,
            _ => {}
        }
    }
    let names: Vec<String> = match open {
        Some(value) => vec![value.name.to_owned()],
        None => command.arguments.iter().skip(given).filter_map(Argument::usage).collect(),
    };
    (!names.is_empty()).then(|| format!("{blank}{}", names.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_arguments_that_are_missing_are_shown() {
        assert_eq!(hint("get -s").as_deref(), Some(" path"));
        assert_eq!(hint("get -s ").as_deref(), Some("path"));
        assert_eq!(hint("get /a"), None);
        assert!(hint("get").is_some_and(|hint| hint.starts_with(" [-s]") && hint.ends_with("path")));
        assert_eq!((hint(""), hint("nonsense"), hint("get 'a")), (None, None, None));
    }
}
