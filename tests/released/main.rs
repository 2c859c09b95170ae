//! Tests backward compatibility with each release's interfaces and stored data. The `make` script in this directory records a release.

mod agent;
mod api;
mod archive;
mod data;
mod inputs;
mod loss;
mod program;
mod repaired;
mod restore;
mod state_files;
mod surface;
mod switch;

use std::fs;
use std::path::PathBuf;

use serde_json::Value;

/// The folder of each release.
fn releases() -> Vec<PathBuf> {
    let entries = fs::read_dir("tests/released").expect("the folder is there").map(|entry| entry.expect("readable").path());
    let releases: Vec<PathBuf> = entries.filter(|path| path.is_dir()).collect();
    assert!(!releases.is_empty(), "at least one release is recorded");
    releases
}

/// The folder with this name, of each release that has it.
fn recorded(name: &str) -> Vec<PathBuf> {
    let folders: Vec<PathBuf> = releases().into_iter().map(|release| release.join(name)).filter(|folder| folder.exists()).collect();
    assert!(!folders.is_empty(), "at least one release has recorded {name}");
    folders
}

/// Asserts that `today` contains every recorded value. Additional keys are allowed.
fn assert_includes(today: &Value, recorded: &Value, path: &str) {
    match (today, recorded) {
        (Value::Object(today), Value::Object(recorded)) => {
            for (key, below) in recorded {
                assert_includes(today.get(key).unwrap_or_else(|| panic!("{path} has no {key}")), below, &format!("{path}/{key}"));
            }
        }
        (Value::Array(today), Value::Array(recorded)) if today.len() == recorded.len() => {
            today.iter().zip(recorded).for_each(|(today, recorded)| assert_includes(today, recorded, &format!("{path}/[]")));
        }
        _ => assert_eq!(today, recorded, "{path}"),
    }
}

fn read_json(file: PathBuf) -> Value {
    let text = fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}
