//! Tests backward compatibility with each release's interfaces and stored data. The `make` script in this directory records a release.

mod agent;
mod archive;
mod clocks;
mod copies;
mod data;
mod inputs;
mod loss;
mod program;
#[expect(dead_code, reason = "the tests of the offline tools need `extract`")]
mod records;
mod repaired;
mod restore;
mod sites;
mod state_files;
mod surface;
mod switch;

use serde_json::Value;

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
