//! Rejects names that use a word which the vocabulary in CONTRIBUTING.md replaces, so that the code and the manual use the same terms.

use super::{all_sources, assert_none};

/// Words that no name may contain, each with its replacement.
const REPLACED_WORDS: [(&[&str], &str); 14] = [
    (&["ailing", "ailment", "ailments"], "degraded or health fault"),
    (&["best_copy"], "most recent replica"),
    (&["brake", "braked", "brakes"], "throttled"),
    (&["ceiling", "ceilings"], "tree memory limit"),
    (&["damage", "damaged"], "corruption or corrupt"),
    (&["doubt", "doubts"], "recovery cause"),
    (&["folder", "folders"], "directory"),
    (&["give_up", "given_up", "gives_up"], "accept loss, abort or disconnect"),
    (&["objection"], "digest rejection"),
    (&["other_history"], "diverged"),
    (&["pulse", "pulses", "vitals"], "health report or local health"),
    (&["room"], "capacity or free space"),
    (&["sound"], "intact or eligible"),
    (&["stake"], "loss estimate"),
];

/// Words that are ordinary English inside a name, but too vague as the name of a type or variant.
const REPLACED_NAMES: [(&str, &str); 2] = [("Differs", "digest mismatch"), ("Holding", "recovery claim")];

const DEFINING_KEYWORDS: [&str; 8] = ["const", "enum", "fn", "mod", "static", "struct", "trait", "type"];

/// The names of the items, variants and fields that a formatted source file defines.
fn defined_names(text: &str) -> Vec<&str> {
    let mut names = Vec::new();
    // The line that ends the current struct or enum.
    let mut closing: Option<String> = None;
    for line in text.lines() {
        let code = line.split("//").next().unwrap_or_default().trim();
        let code = code.strip_prefix("pub(").and_then(|rest| rest.split_once(") ")).map_or(code, |(_, rest)| rest);
        let words = code.split(|c: char| !c.is_alphanumeric() && c != '_');
        let mut words = words.skip_while(|word| ["pub", "async"].contains(word));
        let first = words.next().unwrap_or_default();
        closing.take_if(|closing| closing == line);
        if closing.is_some() && !first.is_empty() {
            names.push(first);
            // A variant may have its fields on the same line.
            names.extend(code.split(' ').skip(1).filter_map(|word| word.strip_suffix(':')).filter(|&field| field != first));
        } else if DEFINING_KEYWORDS.contains(&first) {
            names.extend(words.find(|word| !DEFINING_KEYWORDS.contains(word)));
            if ["struct", "enum"].contains(&first) && code.ends_with('{') {
                closing = Some(format!("{}}}", " ".repeat(line.len() - line.trim_start().len())));
            }
        }
    }
    names
}

/// Returns the term to use instead, if the name has a replaced word.
fn replacement(name: &str) -> Option<&'static str> {
    let mut snake_case = String::from("_");
    let mut previous = '_';
    for character in name.chars().chain(['_']) {
        if character.is_uppercase() && previous.is_lowercase() {
            snake_case.push('_');
        }
        snake_case.push(character.to_ascii_lowercase());
        previous = character;
    }
    let by_word = REPLACED_WORDS.iter().find(|(words, _)| words.iter().any(|word| snake_case.contains(&format!("_{word}_"))));
    let by_name = REPLACED_NAMES.iter().find(|(replaced, _)| *replaced == name);
    by_word.map(|(_, instead)| *instead).or(by_name.map(|(_, instead)| *instead))
}

fn rejected_names(text: &str) -> Vec<(&str, &'static str)> {
    defined_names(text).into_iter().filter_map(|name| Some((name, replacement(name)?))).collect()
}

#[test]
fn names_use_the_words_of_the_manual() {
    let mut complaints = Vec::new();
    for source in all_sources(&["src", "crates", "jute/src", "fuzz/src", "tests", "benches"]) {
        for (name, instead) in rejected_names(&source.text) {
            complaints.push(format!("{}: rename {name}; write {instead}", source.path.display()));
        }
    }
    assert_none(&complaints);
}

#[test]
fn the_check_of_names_can_fail() {
    for (text, expected) in [
        ("pub struct DataFolders(u8);", "DataFolders"),
        ("pub(in crate::zab) const fn give_up_at() {}", "give_up_at"),
        ("const DAMAGED: u8 = 1;", "DAMAGED"),
        ("enum Cause {\n    Empty,\n    OtherHistory(u8),\n}", "OtherHistory"),
        ("enum Cause {\n    Differs,\n}", "Differs"),
        ("enum Cause {\n    Full { bytes: u8, room: u8 },\n}", "room"),
        ("struct Timing {\n    pub(super) pulse_ms: i64,\n}", "pulse_ms"),
    ] {
        assert_eq!(rejected_names(text).iter().map(|(name, _)| *name).collect::<Vec<_>>(), [expected], "{text}");
    }
    for allowed in [
        "fn mistake_is_failing() {}",
        "fn only_what_differs_is_shown() {}",
        "const SUFFIX: &str = \".damaged\";",
        "struct Arguments {\n    /// The folder: any.\n    #[arg(long = \"folder\")]\n    dir: u8,\n}\nwarn!(\n    folder = dir,\n);",
    ] {
        assert_eq!(rejected_names(allowed), [], "{allowed}");
    }
}
