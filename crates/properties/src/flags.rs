//! System properties (`-D`) among the flags of a JVM.

use std::collections::BTreeMap;

/// The properties that ZooKeeper's scripts would give to a client in the environment of this process.
pub fn client_properties() -> BTreeMap<String, String> {
    let values = ["CLIENT_JVMFLAGS", "JVMFLAGS"].into_iter().filter_map(std::env::var_os);
    values.flat_map(|flags| properties(&flags.to_string_lossy(), true)).collect()
}

/// The properties of one variable's value, as (name, value). Other flags of a JVM mean nothing here.
pub fn properties(flags: &str, has_escapes: bool) -> Vec<(String, String)> {
    let words = split(flags, has_escapes);
    let defined = words.iter().filter_map(|word| word.strip_prefix("-D"));
    defined.map(|word| word.split_once('=').unwrap_or((word, ""))).map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Words between blanks. Quotes of both kinds hold together; with escapes a backslash takes the next character as it is.
fn split(text: &str, has_escapes: bool) -> Vec<String> {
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
            (c, None) if c.is_ascii_whitespace() => words.extend(word.take()),
            (c, None) => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_split_as_a_shell_does() {
        let flags = r#"-Xmx1g -Dzookeeper.snapCount=7 '-Dzookeeper.superUser=a b' -Da.b="c d" -Dflag"#;
        let expected = [("zookeeper.snapCount", "7"), ("zookeeper.superUser", "a b"), ("a.b", "c d"), ("flag", "")];
        assert_eq!(properties(flags, true), expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(
            (split("\\", true), split(r"a\ b", true), split(r"a\ b", false)),
            (vec![String::new()], vec!["a b".to_owned()], vec!["a\\".to_owned(), "b".to_owned()])
        );
    }
}
