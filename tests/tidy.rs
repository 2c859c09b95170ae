//! Rules of the code that the compiler does not check: direction of imports, sizes, banned calls.
//!
//! `make tidy` compiles this file without cargo, so it may use only the standard library.

#[path = "tidy/agent_layers.rs"]
mod agent_layers;
#[path = "tidy/reading.rs"]
mod reading;
#[path = "tidy/vocabulary.rs"]
mod vocabulary;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The modules of the library, and the crates that it exports as modules, from top to bottom: imports point down this list only.
const MODULES: &[&str] = &[
    "main",
    "commands::command_line",
    "commands::manage",
    "commands::ensemble",
    "commands::offline",
    "commands::restore",
    "commands::history",
    "commands::archive",
    "commands::backup",
    "commands::outcome",
    "commands::server_files",
    "commands::locate",
    "shell",
    "bench",
    "client",
    "server",
    "history",
    "net",
    "admin",
    "database",
    "storage",
    "replica",
    "zab",
    "request",
    "session",
    "tree",
    "findings",
    "proto",
    "config",
];

/// Modules without async, clock, random source, file or socket.
const PURE_MODULES: [&str; 5] = ["replica", "zab", "request", "session", "tree"];

/// Names banned in pure modules, each with its replacement.
const BANNED_IN_PURE_MODULES: [(&str, &str); 11] = [
    ("tokio", "inputs and effects"),
    ("async fn", "inputs and effects"),
    (".await", "inputs and effects"),
    ("std::fs", "the module storage"),
    ("std::net::Tcp", "the module net"),
    ("std::net::Udp", "the module net"),
    ("Instant::now", "a time given as an argument"),
    ("SystemTime", "a time given as an argument"),
    ("thread_rng", "a seed given as an argument"),
    ("std::collections::HashMap", "BTreeMap, or hashbrown with a seed and without iteration"),
    ("rocksdb", "the module storage"),
];

const FILE_LINES_MAX: usize = 1_000;
const FUNCTION_LINES_MAX: usize = 70;
const DIR_FILES_MAX: usize = 20;

/// The parts that are divided into directories by their design.
const DIVIDED: [&str; 8] =
    ["src/commands/backup", "src/database", "src/net/clients", "src/net/peers", "src/replica", "src/server", "src/storage", "src/zab"];

/// Crates that must work with any ZooKeeper-compatible server, and so know neither this server nor its configuration.
const CLIENT_CRATES: [&str; 3] = ["bench", "client", "shell"];

/// Each command has an `Arguments`, and each state machine an `Input`.
const QUALIFIED_BY_MODULE: [&str; 2] = ["Arguments", "Input"];

struct Source {
    path: PathBuf,
    text: String,
}

impl Source {
    /// The module of a file below `src`; `None` for the crate root.
    fn module(&self) -> Option<String> {
        let below = self.path.strip_prefix("src").ok()?;
        let (parent, below) = below.strip_prefix("commands").map_or(("", below), |below| ("commands::", below));
        let first = below.components().next()?.as_os_str().to_str()?;
        let name = format!("{parent}{}", first.strip_suffix(".rs").unwrap_or(first));
        MODULES.contains(&name.as_str()).then_some(name)
    }

    /// The paths that the text names outside its tests.
    fn paths(&self) -> Vec<String> {
        let file = self.path.with_extension("");
        let module: Vec<_> = file.iter().skip(1).filter_map(|name| name.to_str()).filter(|&name| name != "mod").collect();
        reading::paths(&reading::product(&self.text), &module)
    }

    fn is_test(&self) -> bool {
        self.path.ends_with("tests.rs")
            || self.path.to_string_lossy().ends_with("_tests.rs")
            || self.path.ends_with("fake.rs")
            || self.path.ends_with("testing.rs")
    }
}

fn sources(dir: &Path, found: &mut Vec<Source>) {
    for entry in fs::read_dir(dir).expect("the folder is there") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).expect("source is UTF-8");
            found.push(Source { path, text });
        }
    }
}

fn all_sources(dirs: &[&str]) -> Vec<Source> {
    let mut found = Vec::new();
    for dir in dirs.iter().map(Path::new).filter(|dir| dir.exists()) {
        sources(dir, &mut found);
    }
    assert!(found.len() > 10, "the check sees the sources");
    found
}

fn assert_none(complaints: &[String]) {
    assert!(complaints.is_empty(), "\n{}", complaints.join("\n"));
}

fn upward_imports(source: &Source) -> Vec<String> {
    let Some(module) = source.module().filter(|_| !source.is_test()) else { return Vec::new() };
    let own = MODULES.iter().position(|&other| other == module).expect("a module is on the list");
    let paths = source.paths();
    let is_named = |above: &str| {
        let prefixes = [format!("crate::{above}"), format!("paddock_{above}")];
        paths.iter().any(|path| prefixes.iter().any(|prefix| reading::is_within(path, prefix)))
    };
    let named = MODULES[..own].iter().filter(|above| is_named(above));
    named.map(|above| format!("{}: {module} may not import {above}", source.path.display())).collect()
}

fn forbidden_imports(source: &Source) -> Vec<String> {
    let forbidden: &[&str] = match source.module().as_deref() {
        // Zab may use only the records that servers exchange with each other.
        Some("zab") => {
            &["crate::tree", "crate::request", "crate::session", "proto::txn", "proto::op_code", "records::client", "records::txn"]
        }
        Some("tree") => &["crate::session", "crate::config", "paddock_config"],
        _ => &[],
    };
    let paths = source.paths();
    let named = forbidden.iter().filter(|name| paths.iter().any(|path| path.contains(**name)));
    named.map(|name| format!("{}: may not name {name}", source.path.display())).collect()
}

fn impurities(source: &Source) -> Vec<String> {
    if !source.module().is_some_and(|module| PURE_MODULES.contains(&module.as_str())) {
        return Vec::new();
    }
    let text = reading::product(&source.text) + &source.paths().join("\n");
    let named = BANNED_IN_PURE_MODULES.iter().filter(|(banned, _)| text.contains(banned));
    named.map(|(banned, instead)| format!("{}: {banned} is banned in a pure module; use {instead}", source.path.display())).collect()
}

#[test]
fn imports_point_down() {
    assert_none(&all_sources(&["src"]).iter().flat_map(upward_imports).collect::<Vec<_>>());
}

#[test]
fn modules_do_not_import_forbidden_ones() {
    assert_none(&all_sources(&["src"]).iter().flat_map(forbidden_imports).collect::<Vec<_>>());
}

#[test]
fn the_wire_format_of_zab_imports_nothing_else_of_zab() {
    let sources = all_sources(&["src/zab"]);
    let wire = sources.iter().filter(|source| source.path.starts_with("src/zab/wire") && !source.is_test());
    let is_outside = |path: &String| reading::is_within(path, "crate::zab") && !reading::is_within(path, "crate::zab::wire");
    let named =
        |source: &Source| Vec::from_iter(source.paths().into_iter().filter(is_outside).map(|path| format!("{:?}: {path}", source.path)));
    let complaints: Vec<_> = wire.flat_map(named).filter(|complaint| !complaint.ends_with("crate::zab")).collect();
    assert_none(&complaints);
    assert_eq!(named(&Source { path: "src/zab/wire/message.rs".into(), text: "use crate::zab::leader::Leader;".into() }).len(), 1);
}

#[test]
fn the_methods_of_a_role_are_in_its_directory() {
    let mut complaints = Vec::new();
    for (role, directory) in [("Leader", "leader"), ("Learner", "learner"), ("Election", "election"), ("Zab", "zab")] {
        let implements =
            |source: &Source| source.text.lines().any(|line| line.starts_with("impl") && line.ends_with(&format!(" {role} {{")));
        let found: Vec<_> = all_sources(&["src/zab"]).into_iter().filter(|source| !source.is_test() && implements(source)).collect();
        assert!(!found.is_empty(), "the check sees the methods of {role}");
        let outside = found.iter().filter(|source| !source.path.starts_with(Path::new("src/zab").join(directory)));
        complaints.extend(outside.map(|source| format!("{}: move the methods of {role} to {directory}/", source.path.display())));
    }
    assert_none(&complaints);
}

/// A file is where its module path says. Only tests may be attached from elsewhere, and not even those in `zab`.
#[test]
fn no_module_has_a_path_attribute() {
    let has_attribute = |source: &Source| {
        let lines: Vec<_> = source.text.lines().map(str::trim).collect();
        let is_allowed = |before: &str| before.starts_with("#[cfg(test)]") && !source.path.starts_with("src/zab");
        !source.is_test() && lines.windows(2).any(|pair| pair[1].starts_with("#[path") && !is_allowed(pair[0]))
    };
    let sources = all_sources(&["src", "crates"]);
    assert_none(&sources.iter().filter(|source| has_attribute(source)).map(|source| source.path.display().to_string()).collect::<Vec<_>>());
}

#[test]
fn pure_modules_are_pure() {
    assert_none(&all_sources(&["src"]).iter().flat_map(impurities).collect::<Vec<_>>());
}

#[test]
fn the_checks_of_imports_can_fail() {
    let complaints = |line: &str| {
        let source = Source { path: "src/zab/mod.rs".into(), text: format!("#[cfg(test)]\nmod tests;\n{line}\n") };
        [upward_imports(&source).len(), forbidden_imports(&source).len(), impurities(&source).len()]
    };
    assert_eq!(complaints("use crate::{ids::Zxid, proto::limits};"), [0, 0, 0]);
    for upward in
        ["use crate::{ids::Zxid, server::StartError};", "use crate::server;", "use super::net::Connection;", "use paddock_shell::X;"]
    {
        assert_eq!(complaints(upward), [1, 0, 0], "{upward}");
    }
    let in_backup = |line: &str| upward_imports(&Source { path: "src/commands/backup/mod.rs".into(), text: line.to_owned() }).len();
    assert_eq!(in_backup("use crate::history::Moment;"), 0);
    assert_eq!(in_backup("use crate::commands::history::past::Past;"), 1);
    assert_eq!(complaints("use crate::proto::{limits, records::{quorum, txn}};"), [0, 1, 0]);
    assert_eq!(complaints("use std::{fs, io};"), [0, 0, 1]);
    assert_eq!(complaints("use std::collections::{BTreeMap, HashMap};"), [0, 0, 1]);
}

/// Cargo rejects a dependency on the server as a cycle, but allows a dev-dependency.
#[test]
fn crates_know_nothing_of_the_server() {
    for entry in fs::read_dir("crates").expect("the folder is there") {
        let dir = entry.expect("readable").path();
        let manifest = fs::read_to_string(dir.join("Cargo.toml")).expect("a crate has a manifest");
        let depends_on = |name: &str| manifest.lines().any(|line| line.split([' ', '.']).next() == Some(name));
        assert!(!depends_on("paddock"), "{} depends on the server", dir.display());
        let is_client = CLIENT_CRATES.iter().any(|name| dir.ends_with(name));
        assert!(!(is_client && depends_on("paddock-config")), "{} depends on the configuration", dir.display());
    }
}

/// Searching for a type name should find a single definition.
#[test]
fn a_type_name_has_one_meaning_in_its_crate() {
    let (mut seen, mut complaints) = (BTreeMap::new(), Vec::new());
    let sources = all_sources(&["src", "crates"]);
    for source in sources.iter().filter(|source| !source.is_test() && !source.path.ends_with("main.rs")) {
        let Some(root) = source.path.ancestors().find(|dir| dir.ends_with("src")) else { continue };
        for line in source.text.lines().filter(|line| !line.starts_with([' ', '/'])) {
            let mut words = line.split([' ', '<', '(', ':', ';']).skip_while(|word| !["struct", "enum", "trait"].contains(word));
            let Some(name) = words.nth(1).filter(|name| !QUALIFIED_BY_MODULE.contains(name)) else { continue };
            if let Some(other) = seen.insert((root, name), &source.path) {
                complaints.push(format!("{name} is defined in {} and in {}", other.display(), source.path.display()));
            }
        }
    }
    assert!(seen.len() > 500, "the check sees the types");
    assert_none(&complaints);
}

#[test]
fn files_are_short() {
    let long = all_sources(&["src", "crates", "jute/src", "tests", "benches"])
        .into_iter()
        .filter(|source| source.text.lines().count() > FILE_LINES_MAX);
    assert_none(&long.map(|source| format!("{} has over {FILE_LINES_MAX} lines", source.path.display())).collect::<Vec<_>>());
}

#[test]
fn directories_are_small() {
    let mut counts = BTreeMap::new();
    for source in all_sources(&DIVIDED) {
        *counts.entry(source.path.with_file_name("")).or_insert(0) += 1;
    }
    let large = counts.iter().filter(|(_, count)| **count > DIR_FILES_MAX);
    assert_none(&large.map(|(dir, count)| format!("{} has {count} files", dir.display())).collect::<Vec<_>>());
}

/// The lines of async functions and blocks that call the file system directly. Calls through `storage` have a debug assertion instead.
fn file_calls_in_async_code(text: &str) -> Vec<String> {
    const FILE_CALLS: [&str; 8] = ["fs::", "File::", "OpenOptions", "tempfile::", ".exists()", ".metadata()", ".is_file()", ".is_dir()"];
    let mut found = Vec::new();
    let mut closing: Option<String> = None;
    for line in reading::product(text).lines() {
        let begins_async = line.contains("async ") && line.ends_with(['{', '(']);
        if closing.is_none() && begins_async {
            closing = Some(format!("{}}}", " ".repeat(line.len() - line.trim_start().len())));
        }
        if closing.is_some() && !line.contains("blocking(") && FILE_CALLS.iter().any(|call| line.contains(call)) {
            found.push(line.trim().to_owned());
        }
        closing.take_if(|closing| line.starts_with(closing.as_str()));
    }
    found
}

/// A frozen file system would block the worker, and with it the timers that expire sessions.
#[test]
fn async_code_makes_no_file_call() {
    let example = "async fn a() {\n    fs::read(a);\n    blocking(|| fs::read(b)).await;\n}\nfn c() {\n    fs::read(c);\n}\n";
    assert_eq!(file_calls_in_async_code(example), ["fs::read(a);"]);
    for source in all_sources(&["src/server", "src/net"]).iter().filter(|source| !source.is_test()) {
        let calls = file_calls_in_async_code(&source.text);
        assert!(calls.is_empty(), "{}: move these calls to spawn_blocking: {calls:?}", source.path.display());
    }
}

#[test]
fn functions_are_short() {
    let mut complaints = Vec::new();
    for source in all_sources(&["src", "crates", "jute/src", "tests", "benches"]) {
        let lines: Vec<&str> = source.text.lines().collect();
        for (start, line) in lines.iter().enumerate() {
            let indent = line.len() - line.trim_start().len();
            let head = line.trim_start().trim_start_matches("pub ");
            let head = head.strip_prefix("pub(").and_then(|rest| rest.split_once(") ")).map_or(head, |(_, rest)| rest);
            if !head.starts_with("fn ") && !head.starts_with("async fn ") {
                continue;
            }
            // A method without a body, or with an empty one, ends with its signature.
            let signature = lines[start..].iter().find(|line| line.ends_with(['{', ';']) || line.ends_with("{}"));
            if signature.is_none_or(|line| !line.ends_with('{')) {
                continue;
            }
            let closing = format!("{}}}", " ".repeat(indent));
            let length = lines[start..].iter().position(|line| *line == closing).unwrap_or(0) + 1;
            if length > FUNCTION_LINES_MAX {
                complaints.push(format!("{}:{}: a function of {length} lines", source.path.display(), start + 1));
            }
        }
    }
    assert_none(&complaints);
}

/// Whether the first line of an expression starts a tuple, and not a parenthesized operand as in `(0..n).find(f)`.
fn starts_with_tuple(line: &str) -> bool {
    let Some(inside) = line.trim_start().strip_prefix('(') else { return false };
    let mut depth = 0;
    for character in inside.chars() {
        match character {
            ',' if depth == 0 => return true,
            ')' if depth == 0 => return false,
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth -= 1,
            _ => {}
        }
    }
    true
}

/// Returns the left sides of statements such as `let (a, b) = (1, 2);`. Destructuring the result of a call does not count.
fn tuple_assignments(text: &str) -> Vec<String> {
    let text = text.replace(" =\n", " = ");
    let sides = text.lines().filter_map(|line| line.trim_start().trim_start_matches("let ").split_once(" = "));
    let tuples = sides.filter(|(left, right)| left.starts_with('(') && left.contains(',') && starts_with_tuple(right));
    tuples.map(|(left, _)| left.to_owned()).collect()
}

#[test]
fn no_tuple_is_assigned_to_a_tuple() {
    for rejected in ["let (a, b) = (f(), 2);", "    (self.a, b) = (\n1, 2);", "let (a, b): (u8, u8) =\n    (1, 2);"] {
        assert_eq!(tuple_assignments(rejected).len(), 1, "{rejected}");
    }
    for allowed in ["let (a, b) = pair();", "let pair = (1, 2);", "if let (Some(a), 1) = (a, b) {", "let (a, b) = (0..f(1, 2)).g();"] {
        assert!(tuple_assignments(allowed).is_empty(), "{allowed}");
    }
    let sources = all_sources(&["src", "crates"]);
    let mut complaints = Vec::new();
    for source in sources.iter().filter(|source| !source.is_test() && !source.path.iter().any(|dir| dir == "tests")) {
        for left in tuple_assignments(&reading::product(&source.text)) {
            complaints.push(format!("{}: assign each of {left} in its own statement", source.path.display()));
        }
    }
    assert_none(&complaints);
}

#[test]
fn every_file_has_a_head_comment() {
    let silent =
        all_sources(&["src", "crates", "jute/src", "tests", "benches"]).into_iter().filter(|source| !source.text.starts_with("//!"));
    assert_none(&silent.map(|source| format!("{}: no //! at the top", source.path.display())).collect::<Vec<_>>());
}

#[test]
fn nothing_is_left_undone() {
    let reminders =
        [concat!("TO", "DO"), concat!("FIX", "ME"), concat!("todo", "!("), concat!("unimplemented", "!("), concat!("#[ign", "ore")];
    let mut complaints = Vec::new();
    for source in all_sources(&["src", "crates", "jute/src", "tests", "benches"]) {
        for reminder in reminders.iter().filter(|reminder| source.text.contains(**reminder)) {
            complaints.push(format!("{}: {reminder}", source.path.display()));
        }
    }
    assert_none(&complaints);
}

/// Otherwise a mistake that no longer applies would be noticed only by the long run that applies them all.
#[test]
fn every_deliberate_mistake_applies() {
    let list = fs::read_to_string("tests/mistakes/mistakes.toml").expect("the list of mistakes");
    let field = |mistake: &str, begin: &str, end: &str| {
        let (_, rest) = mistake.split_once(begin).unwrap_or_else(|| panic!("no {begin} in {mistake}"));
        rest.split_once(end).expect("a field ends").0.to_owned()
    };
    let mut complaints = Vec::new();
    for mistake in list.split("[[mistake]]").skip(1) {
        let (name, file) = (field(mistake, "name = \"", "\"\n"), field(mistake, "file = \"", "\"\n"));
        let text = fs::read_to_string(&file).unwrap_or_default();
        let count = text.matches(&field(mistake, "old = '''", "'''\n")).count();
        if count != 1 {
            complaints.push(format!("{name}: its old text stands {count} times in {file}"));
        }
    }
    assert!(list.contains("[[mistake]]"), "the check sees the mistakes");
    assert_none(&complaints);
}

/// Directories without sources: output of builds and runs, downloads, and inputs of the fuzzer.
const NO_SOURCES: [&str; 9] = ["target", "data", "data-ensemble", "artifacts", "corpus", ".deps", ".work", ".git", "__pycache__"];

/// The text files of a directory and of those below it.
fn text_files(dir: &Path, found: &mut Vec<(PathBuf, String)>) {
    for entry in fs::read_dir(dir).expect("the folder is there") {
        let entry = entry.expect("readable");
        let (name, path) = (entry.file_name(), entry.path());
        if entry.file_type().expect("readable").is_file() {
            found.extend(fs::read_to_string(&path).ok().map(|text| (path, text)));
        } else if path.is_dir() && !NO_SOURCES.iter().any(|other| name == *other) {
            text_files(&path, found);
        }
    }
}

/// The text with its lines joined and without comment markers.
fn without_line_ends(text: &str) -> String {
    let lines = text.lines().map(|line| line.trim().trim_start_matches(['/', '!', '#']).trim_start());
    lines.collect::<Vec<_>>().join(" ")
}

/// Splits a text that starts with `§` into the section number and the rest.
fn section(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('§')?;
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let number = text[..end].trim_end_matches('.');
    (!number.is_empty()).then(|| (number, &text[number.len()..]))
}

/// Finds the cited pages, each with the section numbers that follow it. Sections cited without a page get an empty page name.
fn citations(text: &str) -> Vec<(&str, Vec<&str>)> {
    let mut found = Vec::new();
    let mut rest = text;
    while let Some(at) = [rest.find(".md"), rest.find('§')].into_iter().flatten().min() {
        let is_page = rest[at..].starts_with('.');
        let start = rest[..at].rfind(|c: char| !c.is_ascii_alphanumeric() && !"/._-".contains(c)).map_or(0, |before| before + 1);
        let start = rest.ceil_char_boundary(start);
        let page = if is_page { &rest[start..at + 3] } else { "" };
        let mut behind = if is_page { &rest[at + 3..] } else { &rest[at..] };
        // In a Markdown link, check the target and skip the link text.
        let is_no_page = || start == at || page.starts_with("//") || behind.starts_with("](") || behind.starts_with(char::is_alphanumeric);
        if is_page && is_no_page() {
            rest = behind;
            continue;
        }
        let mut sections = Vec::new();
        let mut next = if is_page { behind.trim_start_matches(['`', ')', ' ']) } else { behind };
        while let Some((number, more)) = section(next) {
            sections.push(number);
            behind = more;
            next = [", ", " and ", " or ", " to "].into_iter().find_map(|link| more.strip_prefix(link)).unwrap_or_default();
        }
        if is_page || !sections.is_empty() {
            found.push((page, sections));
        }
        rest = behind.strip_prefix('§').unwrap_or(behind);
    }
    found
}

/// Whether a page has a heading with this number.
fn has_section(page: &str, number: &str) -> bool {
    let headings = page.lines().filter(|line| line.starts_with('#')).filter_map(|line| line.split(' ').nth(1));
    headings.map(|heading| heading.trim_end_matches('.')).any(|heading| heading == number)
}

/// The file of a cited page, relative to the root of the repository, the directory of the citing file, or `docs`.
fn cited_page(name: &str, citing: &Path) -> Option<PathBuf> {
    let places = [PathBuf::from(name), citing.with_file_name(name), Path::new("docs").join(name)];
    places.into_iter().find(|place| place.is_file())
}

/// In code a section is cited with the path of its page, as in `docs/protocol/client.md §3.2`; within the page its number is enough.
#[test]
fn cited_pages_and_sections_exist() {
    let mut files = Vec::new();
    text_files(Path::new("."), &mut files);
    let (mut complaints, mut section_count) = (Vec::new(), 0);
    for (citing, text) in &files {
        let is_page = citing.extension().is_some_and(|extension| extension == "md");
        for (name, sections) in citations(&without_line_ends(text)) {
            let page = if name.is_empty() { is_page.then(|| citing.clone()) } else { cited_page(name, citing) };
            let Some(page) = page else {
                complaints.push(format!("{}: no page {name:?} for the sections {sections:?}", citing.display()));
                continue;
            };
            let content = fs::read_to_string(&page).expect("a page is text");
            section_count += sections.len();
            for number in sections.iter().filter(|number| !has_section(&content, number)) {
                complaints.push(format!("{}: {} has no section {number}", citing.display(), page.display()));
            }
        }
    }
    assert!(section_count > 100, "the check sees the citations");
    assert_none(&complaints);
}

#[test]
fn citations_are_found_in_all_their_forms() {
    let page = "docs/reference/limits.md";
    for (text, expected) in [
        ("as in (docs/reference/limits.md $1.2, $3).", vec![(page, vec!["1.2", "3"])]),
        ("[limits.md](docs/reference/limits.md) $1. $2", vec![(page, vec!["1"]), ("", vec!["2"])]),
        ("`docs/reference/limits.md`, then $10.4 to $10.6", vec![(page, vec![]), ("", vec!["10.4", "10.6"])]),
        ("https://example.org/docs/reference/limits.md and $ alone", vec![]),
    ] {
        assert_eq!(citations(&text.replace('$', "§")), expected, "{text}");
    }
    assert_eq!(without_line_ends("  //! one\n  //! two\n/// three"), "one two three");
    assert!(has_section("## 3. Name\n### 3.1 Name", "3") && has_section("### 3.1 Name", "3.1") && !has_section("## 31. Name", "3"));
}
