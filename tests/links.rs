//! Each link of a Markdown page leads to a file that exists, and to a heading of it if it names one. `tidy.rs` checks the pages that code cites.
//!
//! `make tidy` compiles this file without cargo, so it may use only the standard library.

use std::fs;
use std::path::{Path, PathBuf};

/// Directories without pages of the repository: output of builds and runs, and downloads.
const SKIPPED_DIRS: [&str; 4] = ["target", ".deps", ".work", ".git"];

fn collect_pages(dir: &Path, pages: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(dir).expect("the folder is there") {
        let entry = entry.expect("readable");
        let path = entry.path();
        if entry.file_type().expect("readable").is_dir() && !SKIPPED_DIRS.iter().any(|name| entry.file_name() == *name) {
            collect_pages(&path, pages);
        } else if path.extension().is_some_and(|extension| extension == "md") {
            pages.push(path);
        }
    }
}

/// The lines outside of code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    page.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_fence && !is_code
    })
}

/// The targets of links and images, without those on other hosts.
fn targets(page: &str) -> Vec<&str> {
    let outside_backquotes = prose(page).flat_map(|line| line.split('`').step_by(2));
    let links = outside_backquotes.flat_map(|text| text.split("](").skip(1));
    links.filter_map(|rest| rest.split(')').next()).filter(|target| !target.contains("://")).collect()
}

/// The anchors of the headings, as GitHub makes them: a repeated heading gets a number.
fn anchors(page: &str) -> Vec<String> {
    let mut anchors = Vec::new();
    for heading in prose(page).filter(|line| line.starts_with('#')) {
        let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        let plain = title.replace(|c: char| !c.is_alphanumeric() && c != '-' && c != '_', "");
        let numbered = (1..).map(|number| format!("{plain}-{number}"));
        let unused = std::iter::once(plain.clone()).chain(numbered).find(|anchor| !anchors.contains(anchor));
        anchors.extend(unused);
    }
    anchors
}

/// What is wrong with a link of this page, if anything.
fn fault(page: &Path, target: &str) -> Option<&'static str> {
    let (name, anchor) = target.split_once('#').unwrap_or((target, ""));
    let file = if name.is_empty() { page.to_owned() } else { page.with_file_name(name) };
    if !file.exists() {
        return Some("no such file");
    }
    let has_anchor = anchor.is_empty() || anchors(&fs::read_to_string(file).unwrap_or_default()).iter().any(|known| known == anchor);
    (!has_anchor).then_some("no such heading")
}

#[test]
fn all_link_targets_exist() {
    let mut pages = Vec::new();
    collect_pages(Path::new("."), &mut pages);
    let mut complaints = Vec::new();
    let mut link_count = 0;
    for page in &pages {
        for target in targets(&fs::read_to_string(page).expect("a page is UTF-8")) {
            link_count += 1;
            complaints.extend(fault(page, target).map(|fault| format!("{}: {target}: {fault}", page.display())));
        }
    }
    assert!(link_count > 200, "the check sees the links");
    assert!(complaints.is_empty(), "\n{}", complaints.join("\n"));
}

#[test]
fn every_alert_has_a_runbook() {
    for file in ["packaging/prometheus/alerts.yml", "packaging/prometheus/agent-alerts.yml"] {
        let rules = fs::read_to_string(file).expect("the rules exist");
        assert!(rules.contains("- alert: "), "{file} has no alerts");
        for rule in rules.split("- alert: ").skip(1) {
            let name = rule.lines().next().unwrap_or_default();
            let runbook = rule.lines().find_map(|line| line.trim().strip_prefix("runbook: ")).unwrap_or_default();
            let has_anchor = runbook.split_once(".md#").is_some_and(|(_, anchor)| !anchor.is_empty());
            assert!(has_anchor, "{file}: {name} needs `runbook: PAGE#ANCHOR`");
            // A runbook's path is relative to the repository's root, like a link in the README.
            assert_eq!(fault(Path::new("README.md"), runbook), None, "{file}: {name}: {runbook}");
        }
    }
}

#[test]
fn broken_links_are_noticed() {
    let page = Path::new("CONTRIBUTING.md");
    assert_eq!(fault(page, "#contributing"), None);
    assert_eq!(fault(page, "docs/internals/testing.md#testing"), None);
    assert_eq!(fault(page, "#second-steps"), Some("no such heading"));
    assert_eq!(fault(page, "docs/internals/testing.md#contributing"), Some("no such heading"));
    assert_eq!(fault(Path::new("docs/start.md"), "Cargo.toml"), Some("no such file"));
}

#[test]
fn links_and_headings_are_read_outside_of_code_only() {
    let page = "# ZooKeeper's `a.b`\n[`a`](a#x), ![b](b) `[c](c)` [d](https://d)\n```sh\n# comment [e](e)\n```\n## Two\n## Two\n";
    assert_eq!(targets(page), ["a#x", "b"]);
    assert_eq!(anchors(page), ["zookeepers-ab", "two", "two-1"]);
}
