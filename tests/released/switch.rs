//! A ZooKeeper installation that a release has switched to Paddock keeps working after an upgrade, and can be switched back.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::program::{PADDOCK, run_in};
use super::records::{recorded, unpack};

fn entries(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).expect("the folder exists").map(|entry| entry.expect("readable").path()).collect()
}

/// The text of each file of the installation, by its path relative to `root`.
fn files(root: &Path) -> BTreeMap<PathBuf, String> {
    let paths = entries(&root.join("data")).into_iter().flat_map(|dir| entries(&dir));
    paths.map(|path| (path.strip_prefix(root).expect("below the root").to_owned(), fs::read_to_string(&path).expect("text"))).collect()
}

/// Unpacks the switched installation, and points its absolute paths at the new directory.
fn unpack_switched(switch: &Path) -> TempDir {
    let root = unpack(&switch.join("after"));
    for (path, text) in files(root.path()) {
        fs::write(root.path().join(path), text.replace("@ROOT@", &root.path().to_string_lossy())).expect("the folder can be written");
    }
    root
}

#[test]
fn switching_back_restores_the_original_files() {
    for switch in recorded("switch") {
        let root = unpack_switched(&switch);
        let output = run_in(root.path(), &["switch", "data", "--to", "java", "--yes"]);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(files(root.path()), files(unpack(&switch.join("before")).path()));
    }
}

#[test]
fn a_recorded_script_runs_the_upgraded_program() {
    for switch in recorded("switch") {
        let root = unpack_switched(&switch);
        let installed = root.path().join("paddock");
        fs::create_dir(&installed).expect("the folder can be written");
        for file in entries(&fs::canonicalize("bin").expect("the scripts exist")).into_iter().chain([PADDOCK.into()]) {
            symlink(&file, installed.join(file.file_name().expect("a name"))).expect("the folder can be written");
        }
        let output = Command::new("sh").arg(root.path().join("data/bin/zkServer.sh")).arg("version").output().expect("the shell runs");
        assert!(String::from_utf8_lossy(&output.stdout).contains(env!("CARGO_PKG_VERSION")), "{output:?}");
    }
}
