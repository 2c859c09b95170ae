//! Tests that a command without a source names the local zoo.cfg.

use std::fs;
use std::process::Command;

use crate::launcher::PADDOCK;

#[test]
fn the_file_of_a_read_only_container_is_named() {
    // The commands would use the server of an installed package.
    if std::path::Path::new("/etc/paddock/zoo.cfg").exists() {
        return;
    }
    let data = tempfile::tempdir().expect("a directory");
    let file = data.path().join("conf/zoo.cfg");
    fs::create_dir(data.path().join("conf")).and_then(|()| fs::write(&file, "")).expect("writable");
    for words in [["history", "/app"], ["backup", "backups"]] {
        let mut command = Command::new(PADDOCK);
        command.args(words).current_dir(&data).env_clear().env("ZOOCFGDIR", data.path()).env("ZOO_DATA_DIR", data.path());
        // tests/mistakes/run selects its mistake with this variable.
        command.envs(std::env::var_os("MISTAKE").map(|number| ("MISTAKE", number)));
        let output = command.output().expect("the binary runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && said.contains(&format!("add --config {}", file.display())), "{said}");
    }
}
