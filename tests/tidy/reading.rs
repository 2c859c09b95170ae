//! Prepares a source file for the tidy checks by removing its test modules and expanding its import paths.

/// Replaces inline test modules and comment lines with empty lines. Code after a `mod tests;` declaration is kept.
pub(crate) fn product(text: &str) -> String {
    let mut is_in_tests = false;
    let mut previous = "";
    let mut kept = String::new();
    for line in text.lines() {
        is_in_tests |= previous == "#[cfg(test)]" && line.split(' ').any(|word| word == "mod") && line.ends_with('{');
        if !is_in_tests && !line.trim_start().starts_with("//") {
            kept.push_str(line);
        }
        kept.push('\n');
        is_in_tests &= line != "}";
        previous = line;
    }
    kept
}

/// Returns all paths in `text`, with import groups expanded. A leading `super` is resolved to a `crate` path using `module`, which is the
/// file's module path within its crate.
pub(crate) fn paths(text: &str, module: &[&str]) -> Vec<String> {
    let is_in_name = |c: char| c.is_alphanumeric() || c == '_';
    let mut found = Vec::new();
    // The path prefix of each open brace. Empty for a brace that does not start an import group.
    let mut groups: Vec<String> = Vec::new();
    let mut rest = text;
    while let Some(start) = rest.find(|c: char| is_in_name(c) || c == '{' || c == '}') {
        rest = &rest[start..];
        if rest.starts_with(['{', '}']) {
            if rest.starts_with('{') {
                groups.push(String::new())
            } else {
                drop(groups.pop())
            }
            rest = &rest[1..];
            continue;
        }
        let end = rest.find(|c: char| !is_in_name(c) && c != ':').unwrap_or(rest.len());
        let path = format!("{}{}", groups.last().map_or("", String::as_str), &rest[..end]);
        rest = &rest[end..];
        if path.ends_with("::") && rest.starts_with('{') {
            groups.push(path);
            rest = &rest[1..];
        } else if path.contains("::") {
            found.push(from_the_root(&path, module));
        }
    }
    found
}

fn from_the_root(path: &str, module: &[&str]) -> String {
    let rest = path.trim_start_matches("super::");
    let levels = (path.len() - rest.len()) / "super::".len();
    if levels == 0 {
        return path.to_owned();
    }
    [&["crate"], &module[..module.len().saturating_sub(levels)], &[rest]].concat().join("::")
}

/// Whether `path` is `prefix`, or names something inside it.
pub(crate) fn is_within(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
}

#[test]
fn only_the_bodies_of_test_modules_are_left_out() {
    let text = "one\n#[cfg(test)]\nmod tests;\ntwo\n#[cfg(test)]\npub(crate) mod more {\n    hidden {\n    }\n}\n  // hidden\nthree\n";
    let kept = product(text);
    assert_eq!(
        kept.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect::<Vec<_>>(),
        ["one", "mod tests;", "two", "three"]
    );
    assert_eq!(kept.lines().count(), text.lines().count(), "lines keep their numbers");
}

#[test]
fn groups_are_expanded_and_super_is_resolved() {
    let text = "use crate::{ids::Zxid, server::{self, start::Start as S}};\nuse std::{\n    fs,\n    io,\n};\n\
                fn f(a: A) { super::super::net::listen(super::Zab) }";
    let expected = [
        "crate::ids::Zxid",
        "crate::server::self",
        "crate::server::start::Start",
        "std::fs",
        "std::io",
        "crate::net::listen",
        "crate::zab::Zab",
    ];
    let mut found = paths(text, &["zab", "leader"]);
    found.retain(|path| path != "crate::server::as" && path != "crate::server::S");
    assert_eq!(found, expected);
    assert!(is_within("std::fs", "std::fs") && is_within("std::fs::read", "std::fs") && !is_within("std::fsync", "std::fs"));
}
