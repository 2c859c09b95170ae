//! Configurations and values that a release accepted keep their meaning. `command_lines.rs` does the same for command lines.

use std::fs;
use std::time::Duration;

use paddock::config::{self, Examined, Level, Reason};
use tempfile::TempDir;

use super::records::interfaces;

/// Required settings that the manual's examples omit.
const CONTEXT: &str = "clientPort=2181\nsecureClientPort=2281\ninitLimit=5\nsyncLimit=5\njava.security.auth.login.config=jaas.conf\n\
                       ssl.keyStore.location=a.pem\nssl.trustStore.location=a.pem\n\
                       ssl.quorum.keyStore.location=a.pem\nssl.quorum.trustStore.location=a.pem\n";

fn accepted(lines: &str) -> Examined {
    let dir = TempDir::new().expect("a temporary directory");
    let file = dir.path().join("zoo.cfg");
    let ensemble = if lines.contains("server.1=") { "standaloneEnabled=false\n" } else { "" };
    fs::write(&file, format!("{CONTEXT}{ensemble}{lines}\ndataDir={}\n", dir.path().display())).expect("the directory is writable");
    let examined = config::examine(&file, &[]).expect("the file is readable");
    assert!(
        examined.problems.iter().all(|problem| matches!(problem.reason, Reason::MyIdUnreadable { .. })),
        "{lines}: {:?}",
        examined.problems
    );
    examined
}

#[test]
fn the_configurations_of_each_manual_are_accepted() {
    for inputs in interfaces("inputs.json") {
        for lines in inputs["configurations"].as_array().expect("a list") {
            let lines: Vec<String> = serde_json::from_value(lines.clone()).expect("a list of lines");
            for notice in accepted(&lines.join("\n").replace("HASH", "D/InIHSb7yEEbrWz8b9l71RjZJU=")).notices {
                assert!(!notice.text.contains("unknown key") && !notice.text.contains("the default is used"), "{notice}");
            }
        }
    }
}

#[test]
fn intervals_keep_every_released_spelling() {
    for text in
        ["5400000ms", "5400000MS", "5400s", "5400S", "90m", "90M", "90 M", "90min", "90MIN", "1.5h", "1.5H", ".0625d", ".0625D", "1h30m"]
    {
        let Examined { config: settings, notices, .. } =
            accepted(&format!("paddock.store=disk\nautopurge.purgeInterval={text}\npaddock.storeSnapshotInterval={text}"));
        assert_eq!(settings.storage.purge_interval(), Some(Duration::from_secs(5400)), "{text}");
        assert_eq!(settings.storage.store.snapshot_interval_ms, Some(5_400_000), "{text}");
        let warnings = notices.iter().filter(|notice| notice.level == Level::Warn && notice.key.ends_with("Interval")).count();
        assert_eq!(warnings, if text.ends_with('M') { 2 } else { 0 }, "{text}");
    }
}
