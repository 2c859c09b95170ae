//! Checks that the imports between the top-level modules of `crates/agent` point in one direction, so that they form no cycle.

use std::path::Path;

use super::{Source, all_sources, assert_none, reading};

const ROOT: &str = "crates/agent/src";

/// The agent's modules from top to bottom. Each may import only those after it. `docs/internals/agent.md` describes them.
const LAYERS: [&str; 14] = [
    "commands", "tools", "daemon", "output", "agent", "role", "service", "session", "config", "template", "failure", "ensemble", "records",
    "system",
];

/// The module path of a file below [`ROOT`].
fn module_of(file: &Path) -> Vec<&str> {
    let names = file.strip_prefix(ROOT).expect("a file of the agent").iter().filter_map(|name| name.to_str());
    names.map(|name| name.strip_suffix(".rs").unwrap_or(name)).filter(|name| *name != "mod").collect()
}

fn upward_imports(source: &Source) -> Vec<String> {
    let module = module_of(&source.path);
    if source.is_test() || module == ["lib"] {
        return Vec::new();
    }
    let file = source.path.display();
    let rank = |name: &str| LAYERS.iter().position(|layer| *layer == name);
    let Some(own) = rank(module[0]) else { return vec![format!("{file}: add {} to the agent's layers", module[0])] };
    let paths = reading::paths(&reading::product(&source.text), &module);
    // An item that the crate root re-exports has no rank, and could come from any layer.
    let is_forbidden = |path: &&String| {
        let first = path.strip_prefix("crate::").and_then(|rest| rest.split("::").next());
        first.is_some_and(|name| rank(name).is_none_or(|other| other < own))
    };
    paths.iter().filter(is_forbidden).map(|path| format!("{file}: {} may not import {path}", module[0])).collect()
}

#[test]
fn the_agents_imports_point_down() {
    let sources = all_sources(&[ROOT]);
    assert_none(&sources.iter().flat_map(upward_imports).collect::<Vec<_>>());
    for layer in LAYERS {
        assert!(sources.iter().any(|source| module_of(&source.path)[0] == layer), "the agent has no module {layer}");
    }
}

#[test]
fn the_check_of_the_agents_layers_can_fail() {
    let complaints = |file: &str, text: &str| upward_imports(&Source { path: Path::new(ROOT).join(file), text: text.to_owned() }).len();
    for allowed in ["use crate::{records::Term, system::clock};", "use super::state::State;", "// crate::agent::Agent"] {
        assert_eq!(complaints("role/worker.rs", allowed), 0, "{allowed}");
    }
    for upward in [
        "use crate::agent::Agent;",
        "use crate::{records::Term, daemon};",
        "use super::super::output::http;",
        "fn f() { crate::commands::run() }",
        "use crate::Tool;",
    ] {
        assert_eq!(complaints("role/worker.rs", upward), 1, "{upward}");
    }
    assert_eq!(complaints("role/mod.rs", "use super::agent::Agent;"), 1);
    assert_eq!(complaints("ensemble.rs", "use crate::config::Config;"), 1);
    assert_eq!(complaints("unlisted.rs", ""), 1);
    assert_eq!(complaints("role/worker_tests.rs", "use crate::agent::Agent;"), 0);
}
