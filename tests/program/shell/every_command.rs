//! Gives every command of the shell the same slips. The commands and their arguments come from `help`, so a new command needs no new test.

use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;

use rustix::process::Signal;
use serde_json::Value;

use super::relay::{press_ctrl_c, run_with_pause};
use super::{cli, exists, prepare, run, shell, start};
use crate::launcher::Server;

/// The only commands that may ignore a surplus word.
const ZKCLI_READS: &str = "addWatch config get getAcl getAllChildrenNumber getEphemerals history listquota ls ls2 stat sync version whoami";

/// A valid line for one command, which works on a znode of its own.
#[derive(Default)]
struct SampleLine {
    name: String,
    flags: Vec<String>,
    /// The names of the arguments, each with its word.
    arguments: Vec<(String, String)>,
    /// The command's first optional flag.
    option: Option<String>,
}

impl SampleLine {
    fn new(usage: &str) -> Self {
        let mut parts = usage.split(' ');
        let name = parts.next().expect("a name");
        let mut sample = Self { name: name.to_owned(), ..Self::default() };
        sample.flags.extend(
            match name {
                "create" => Some("-s"),
                "export" => Some("--force"),
                "reconfig" => Some("--remove=9"),
                "watch" => Some("-n0"),
                _ => None,
            }
            .map(str::to_owned),
        );
        while let Some(part) = parts.next() {
            let word = part.trim_matches(['[', ']']).split('|').next().expect("a word");
            if part.starts_with("[-") {
                let has_value = !part.contains(']') && parts.any(|part| part.contains(']'));
                sample.option.get_or_insert(format!("{word}{}", if has_value && !part.contains('|') { "=1" } else { "" }));
            } else if part.starts_with('-') {
                sample.flags.push(format!("{word}=1"));
                parts.find(|part| !part.contains('|'));
            } else {
                sample.arguments.push((word.to_owned(), value(name, word)));
            }
        }
        sample
    }

    fn words(&self) -> Vec<&str> {
        let arguments = self.arguments.iter().map(|(_, word)| word);
        std::iter::once(&self.name).chain(&self.flags).chain(arguments).map(String::as_str).collect()
    }

    fn with<'a>(&'a self, more: &[&'a str]) -> Vec<&'a str> {
        [&self.words()[..], more].concat()
    }

    /// The line for a script on `address`, after a line for `redo` that prints nothing.
    fn script(&self, address: &str) -> String {
        format!("printwatches on\n{}", self.words().join(" ").replace("host:port", address))
    }
}

fn value(command: &str, argument: &str) -> String {
    match argument {
        "path" | "from" | "first" | "second" => return format!("/{command}"),
        "to" => "/copy",
        "acl" => "world:anyone:cdrwa",
        "scheme" => "digest",
        "command" => "ls",
        "cmdno" => "0",
        "word" => "srvr",
        other => other,
    }
    .to_owned()
}

/// Starts a server with a znode for each command.
fn samples() -> (Server, Vec<SampleLine>) {
    let server = start();
    let help: Vec<Value> = serde_json::from_str(&cli(&server, 0, &["--json", "help"])).expect("JSON");
    let samples: Vec<_> = help.iter().map(|command| SampleLine::new(command["usage"].as_str().expect("text"))).collect();
    assert!(samples.len() > 40);
    prepare(&server, &samples.iter().map(|sample| format!("create /{}\n", sample.name)).collect::<String>());
    fs::write(server.path("file"), r#"{"znodes": [{"path": "/imported"}]}"#).expect("writable");
    (server, samples)
}

/// Calls `check` for each command, and then checks that no znode or file has changed.
fn check_without_changes(check: impl Fn(&Server, &mut SampleLine)) {
    let (server, samples) = samples();
    let state = || (cli(&server, 0, &["--json", "find", "/"]), fs::read(server.path("file")).expect("readable"));
    let before = state();
    samples.into_iter().for_each(|mut sample| check(&server, &mut sample));
    assert_eq!(state(), before);
}

#[test]
fn a_surplus_word_is_rejected_unless_zkcli_ignores_it_in_a_read() {
    check_without_changes(|server, sample| {
        let words = sample.with(&["surplus"]);
        if ZKCLI_READS.split(' ').any(|name| name == sample.name) {
            assert!(cli(server, 0, &[&words[..], &["more"]].concat()).contains("ignores the surplus words"), "{words:?}");
        } else {
            assert!(cli(server, 1, &words).starts_with("Too many arguments"), "{words:?}");
        }
    });
}

#[test]
fn a_repeated_option_is_rejected() {
    check_without_changes(|server, sample| {
        let option = sample.option.as_deref().unwrap_or("--json");
        assert!(cli(server, 1, &sample.with(&[option, option])).contains("only once"), "{}", sample.name);
    });
}

#[test]
fn only_data_may_be_empty() {
    check_without_changes(|server, sample| {
        for index in 0..sample.arguments.len() {
            let word = std::mem::take(&mut sample.arguments[index].1);
            if sample.arguments[index].0 != "data" {
                let why = cli(server, 1, &sample.words());
                assert!(why.contains("must not be empty") || why.contains("length must be > 0"), "{:?}: {why}", sample.words());
            }
            sample.arguments[index].1 = word;
        }
    });
}

#[test]
fn a_dry_run_is_rejected_or_changes_nothing() {
    check_without_changes(|server, sample| {
        let (status, text) = run(shell(server, &server.address(), "").args(sample.with(&["--dry-run"])));
        let expected = if status == Some(0) { "nothing was changed" } else { "Unrecognized option: --dry-run" };
        assert!(text.contains(expected), "{}: {text}", sample.name);
    });
}

#[test]
fn ctrl_c_ends_the_script() {
    check_without_changes(|server, sample| {
        if ["quit", "exit"].contains(&sample.name.as_str()) {
            return;
        }
        // The signal comes during the command, or during `connect` if the command needs no server.
        let script = |address: &str| shell(server, address, format!("{}\nconnect\ncreate /after\n", sample.script(address)));
        let output = run_with_pause(server, "", script, press_ctrl_c);
        assert_eq!(output.status.signal(), Some(Signal::INT.as_raw()), "{}: {output:?}", sample.name);
    });
}

#[test]
fn lost_output_ends_the_script() {
    let (server, samples) = samples();
    // The server refuses these, so they have no result.
    for sample in samples.iter().filter(|sample| !["reconfig", "removewatches"].contains(&sample.name.as_str())) {
        let script = format!("{} --json\ncreate /after\n", sample.script(&server.address()));
        let full = File::options().write(true).open("/dev/full").expect("Linux has it");
        let (status, text) = run(shell(&server, &server.address(), script).stdout(full));
        assert!(status == Some(1) && text.contains("No space left on device"), "{}: {status:?} {text}", sample.name);
    }
    assert!(!exists(&server, "/after"));
}
