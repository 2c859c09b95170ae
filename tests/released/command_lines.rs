//! The command lines of each release still parse. These are unit tests of the binary, so that they reach its parser without running anything.

#[path = "records.rs"]
#[expect(dead_code, reason = "only the JSON files are needed here")]
mod records;

use std::ffi::OsString;

use super::{command_line, shell};

fn parse<'a>(arguments: impl Iterator<Item = &'a str>) -> Result<clap::ArgMatches, clap::Error> {
    let words = shell::with_two_dashes(std::iter::once("paddock").chain(arguments).map(OsString::from));
    command_line::parse(&mut command_line::definition(), &words)
}

#[test]
fn the_command_lines_of_each_manual_parse() {
    let mut failures = Vec::new();
    for inputs in records::interfaces("inputs.json") {
        for line in inputs["commands"].as_array().unwrap() {
            let error = parse(line.as_array().unwrap().iter().map(|word| word.as_str().unwrap())).err();
            failures.extend(error.map(|error| format!("{line}: {error}")));
        }
    }
    assert!(failures.is_empty(), "{}", failures.concat());
}

#[test]
fn minutes_are_accepted_unless_they_could_erase_months_of_an_archive() {
    let minutes = |option: &str, text| {
        let matches = parse(["archive", "target", &format!("--{option}"), text].into_iter()).ok()?;
        Some(matches.subcommand()?.1.get_one::<std::time::Duration>(&option.replace('-', "_"))?.as_secs() / 60)
    };
    assert_eq!(minutes("base-interval", "30M"), Some(30));
    assert_eq!(["90m", "90 m", "90min", "1.5H"].map(|text| minutes("keep", text)), [Some(90); 4]);
    assert_eq!(["1M", "90M", "1m", "6m", "24m", "0m"].map(|text| minutes("keep", text)), [None; 6]);
}
