//! Checks that every new public struct and enum can gain a field or variant after it has been released.

use std::collections::BTreeSet;

use super::{Source, all_sources, assert_none, reading};

/// Returns the names of the `pub` structs and enums in `text` that have neither `#[non_exhaustive]` nor a private field. A
/// `#[doc(hidden)]` type exists for the binary, and is not part of the released interface.
fn exhaustive_types(text: &str) -> Vec<String> {
    let text = reading::product(text);
    let mut found = Vec::new();
    let mut is_marked = false;
    let mut offset = 0;
    for line in text.split_inclusive('\n') {
        let head = line.trim_start();
        let is_enum = head.starts_with("pub enum ");
        if is_enum || head.starts_with("pub struct ") {
            let name = head.split([' ', '<', '(', ':', ';', '\n']).nth(2).expect("a type has a name");
            if !is_marked && (is_enum || !has_private_field(&text[offset..])) {
                found.push(name.to_owned());
            }
        }
        // No line of an attribute ends in this way, so the item that the attribute belongs to has begun.
        is_marked &= !head.trim_end().ends_with(['{', '}', ';']);
        is_marked |= head.starts_with("#[non_exhaustive]") || head.starts_with("#[doc(hidden)]");
        offset += line.len();
    }
    found
}

/// Whether the struct with which `text` starts has a field that other crates cannot access.
fn has_private_field(text: &str) -> bool {
    let mut fields = vec![String::new()];
    let mut brackets = 0;
    let mut angles = 0;
    let mut is_in_body = false;
    let mut is_in_where_clause = false;
    for (at, character) in text.char_indices() {
        is_in_where_clause |= text[at..].starts_with("\nwhere");
        // Deeper down, `<` may be an operator, as in `#[default(1 << 20)]`.
        let is_outermost = brackets == usize::from(is_in_body);
        match character {
            '{' | '(' if !is_in_body && brackets + angles == 0 && (character == '{' || !is_in_where_clause) => {
                is_in_body = true;
                brackets = 1;
            }
            ';' | ')' | '}' if is_outermost => break,
            '(' | '[' | '{' => {
                // Keep `pub(crate)` distinct from `pub`.
                fields.last_mut().filter(|_| is_in_body && is_outermost && character == '(').into_iter().for_each(|field| field.push('('));
                brackets += 1;
            }
            ')' | ']' | '}' => brackets -= 1,
            '<' if is_outermost => angles += 1,
            '>' if is_outermost && !text[..at].ends_with('-') => angles -= 1,
            ',' if is_in_body && is_outermost && angles == 0 => fields.push(String::new()),
            '#' => {}
            _ if is_in_body && is_outermost => fields.last_mut().expect("there is one").push(character),
            _ => {}
        }
    }
    fields.iter().any(|field| field.split_whitespace().next().is_some_and(|word| word != "pub"))
}

/// Names a type by its crate, so that it can move between files. A name that a crate may use twice also gets its module.
fn key(source: &Source, name: &str) -> Option<String> {
    let root = source.path.ancestors().find(|folder| folder.ends_with("src"))?;
    let is_qualified = super::QUALIFIED_BY_MODULE.contains(&name);
    let place = if is_qualified { source.path.with_extension("") } else { root.to_owned() };
    Some(format!("{} {name}", place.display()))
}

fn complaints(sources: &[Source], released: &str) -> Vec<String> {
    let lines = released.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(": "));
    let released = BTreeSet::from_iter(lines.flat_map(|(place, names)| names.split(' ').map(move |name| format!("{place} {name}"))));
    let mut complaints = Vec::new();
    for source in sources.iter().filter(|source| !source.is_test() && !source.path.iter().any(|folder| folder == "tests")) {
        for name in exhaustive_types(&source.text).iter().filter(|name| key(source, name).is_some_and(|key| !released.contains(&key))) {
            let file = source.path.display();
            complaints.push(format!("{file}: {name} could never grow after a release; make it pub(crate), or add #[non_exhaustive]"));
        }
    }
    complaints
}

#[test]
fn new_public_types_can_grow() {
    let sources = all_sources(&["src", "crates", "jute/src"]);
    assert!(complaints(&sources, "").len() > 300, "the check sees the released types");
    assert_none(&complaints(&sources, include_str!("../released/exhaustive-types.txt")));
}

#[test]
fn the_check_of_public_types_can_fail() {
    let count = |path: &str, text: &str| complaints(&[Source { path: path.into(), text: text.to_owned() }], "src: Old\nsrc/a: Input").len();
    for rejected in [
        "pub enum New {\n    A,\n}",
        "pub struct New;\nstruct Next {\n    a: u8,\n}",
        "pub struct New {}",
        "pub struct New(pub u8, pub [u8; 2]);",
        "mod inner {\n    pub struct New<T: Fn(u8) -> u8>(pub T);\n}",
        "pub struct New {\n    /// A, b.\n    #[default(1 << 2, 3)]\n    pub a: BTreeMap<u8, fn(u8, u8) -> u8>,\n}",
        "pub struct New<T>\nwhere\n    T: Fn(u8),\n{\n    pub a: T,\n}",
        "#[non_exhaustive]\npub struct Marked;\npub enum New {}",
        "pub enum Old {\n    #[non_exhaustive]\n    A,\n}\npub enum New {}",
        "pub enum Input {}",
    ] {
        assert_eq!(count("src/b.rs", rejected), 1, "{rejected}");
    }
    for allowed in [
        "#[non_exhaustive]\n#[derive(\n    Debug,\n)]\npub enum New {\n    A,\n}",
        "pub struct New {\n    pub a: u8,\n    b: u8,\n}",
        "pub struct New {\n    pub(crate) a: u8,\n}",
        "pub struct New(pub u8, (u8, u8));",
        "pub(crate) enum New {}",
        "pub enum Old {}",
        "pub enum Input {}",
    ] {
        assert_eq!(count("src/a.rs", allowed), 0, "{allowed}");
    }
    assert_eq!(count("crates/other/src/a.rs", "pub enum Old {}"), 1);
}
