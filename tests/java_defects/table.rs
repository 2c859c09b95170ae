//! Check of `docs/internals/java-defects.md`: each known defect has one row, and each row has tests that exist.
//! `tests.txt` lists the tests.

use std::collections::BTreeMap;
use std::fs;

const PAGE: &str = "docs/internals/java-defects.md";

/// Has one line per row or heading of the page, followed by an indented line for each of its tests.
const TESTS: &str = include_str!("tests.txt");

/// A row whose last column starts with this text concerns a feature that Paddock lacks, and needs no test.
const NOT_AVAILABLE: &str = "not available";

/// The expected entries: ZOOKEEPER-NNNN issue numbers, and the defects found by this project, which start with U.
const ENTRIES: &str = "335 1081 1082 1154 1156 1549 2832 4837 U1 5094 2355 2678 3911 4646 3023 4643 4685 4785 4394 4925 3642 3104 3306 4689 \
     4846 U11 5010 2418 2846 U4 4352 3526 U8 2845 4712 4502 4541 4409 3701 4882 4203 1277 4883 2789 U6 2623 4026 U7 3127 3144 3145 3249 3125 \
     4743 4306 1653 2307 2354 4269 U3 1732 1805 1818 2164 3769 3756 3320 3188 3720 3829 2959 4787 4886 2836 3240 261 U2 U5 U9 U10 U12 U13 U14 U15 \
     U16 U17 U18 U19 U20 U21 U22 U23 U24 U25 U26";

/// The columns of each row.
fn rows(page: &str) -> Vec<Vec<&str>> {
    let lines = page.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| entry"));
    lines.map(|line| line.trim_end()[1..].strip_suffix('|').unwrap_or_default().split('|').map(str::trim).collect()).collect()
}

/// The tests by the row or heading that they belong to.
fn tests() -> BTreeMap<&'static str, Vec<&'static str>> {
    let mut tests: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut owner = "";
    for line in TESTS.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.strip_prefix("    ") {
            Some(test) => tests.entry(owner).or_default().push(test),
            None => owner = line,
        }
    }
    tests
}

fn exists(test: &str) -> bool {
    let (file, name) = test.split_once("::").unwrap_or((test, ""));
    let Ok(text) = fs::read_to_string(file) else { return false };
    name.is_empty() || text.contains(&format!("fn {name}(")) || text.contains(&format!("def {name}("))
}

#[test]
fn every_entry_has_a_row_and_every_row_has_tests_that_exist() {
    let page = fs::read_to_string(PAGE).expect("the page is there");
    let (rows, tests) = (rows(&page), tests());
    let mut complaints = Vec::new();
    for entry in ENTRIES.split_whitespace() {
        let has_entry = |row: &&Vec<&str>| row[0].split(|c: char| !c.is_ascii_alphanumeric()).any(|word| word == entry);
        if rows.iter().filter(has_entry).count() != 1 {
            complaints.push(format!("{entry}: there is not one row for it"));
        }
    }
    for row in &rows {
        assert_eq!(row.len(), 3, "{row:?}");
        if !tests.contains_key(row[0]) && !row[2].starts_with(NOT_AVAILABLE) {
            complaints.push(format!("{}: no test in tests.txt", row[0]));
        }
    }
    for (owner, tests) in &tests {
        if !rows.iter().any(|row| row[0] == *owner) && !page.contains(&format!("\n## {owner}\n")) {
            complaints.push(format!("{owner}: in tests.txt, but neither a row nor a heading of the page"));
        }
        complaints.extend(tests.iter().filter(|test| !exists(test)).map(|test| format!("{owner}: there is no {test}")));
    }
    assert!(complaints.is_empty(), "\n{}", complaints.join("\n"));
}
