//! Detects misconfigured data directories: paths that resolve to an unintended location, and data files where the server will not look.

use std::fs;
use std::path::{Path, PathBuf};

use super::notice::Level;
use super::settings::StorageSettings;
use super::text::{as_typed, is_invisible};

/// The maximum number of entries examined per directory.
const NAMES_MAX: usize = 10_000;

/// Returns the reason why `path` is probably not what its author intended, if any. `raw` is the value before escapes were processed.
pub(super) fn oddity(path: &str, raw: &str) -> Option<&'static str> {
    let has_drive = matches!(raw.as_bytes(), [letter, b':', ..] if letter.is_ascii_alphabetic());
    // A Unicode escape is the only way to write most non-ASCII characters, so it is intended.
    let has_other_escape = raw.split('\\').skip(1).any(|escape| !escape.starts_with('u'));
    Some(if raw.contains('"') || raw.starts_with('\'') {
        "the quotes are part of the name"
    } else if raw.contains(" #") || raw.contains("\t#") || raw.contains(" //") {
        "a comment after a value is part of it; give it a line of its own"
    } else if raw.contains('$') || raw.starts_with('%') {
        "variables are not expanded"
    } else if raw.starts_with('~') {
        "~ is not expanded"
    } else if has_drive {
        "this is a Windows path"
    } else if has_other_escape && path != raw {
        "a backslash begins an escape; use / as the path separator"
    } else if path.ends_with([';', ',']) {
        "the trailing character is part of the name"
    } else if as_typed(path).contains(|c: char| c.is_control() || is_invisible(c)) {
        "invisible characters are part of the name"
    } else if as_typed(path) != path {
        "ZooKeeper reads the file as ISO-8859-1 and uses the same directory"
    } else if Path::new(path).is_relative() {
        "the path is relative to the server's working directory"
    } else {
        return None;
    })
}

/// Returns notices about misplaced or missing files in the data directories, each with its level and key.
pub(super) fn contents(storage: &StorageSettings) -> Vec<(Level, &'static str, String)> {
    let mut found = Vec::new();
    let snapshots = &storage.data_dir;
    let log = if storage.data_log_dir == PathBuf::new() { &storage.data_dir } else { &storage.data_log_dir };
    let is_closed = fs::read_dir(snapshots.join("version-2")).is_err_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied);
    let is_empty = !is_closed
        && ["snapshot.", "log."]
            .iter()
            .all(|kind| !has_data(&snapshots.join("version-2"), kind) && !has_data(&log.join("version-2"), kind));
    for (key, dir, kind) in [("dataDir", snapshots, "snapshot."), ("dataLogDir", log, "log.")] {
        let key = if dir == snapshots { "dataDir" } else { key };
        if has_data(dir, kind) {
            let text = format!("files {kind}* in {} are not read: they belong in the version-2 subdirectory", absolute(dir).display());
            found.push((Level::Warn, key, text));
        }
        if let Some(deeper) = deeper(dir, kind).filter(|_| is_empty) {
            let text = format!("files {kind}* in {} are not read: they are one directory too deep", absolute(&deeper).display());
            found.push((Level::Warn, key, text));
        }
    }
    if is_empty {
        let text = format!("{} holds no data yet: this server begins with an empty tree", absolute(snapshots).display());
        found.push((Level::Info, "dataDir", text));
    }
    found
}

/// Finds a directory with data files one level below where the server expects them.
fn deeper(dir: &Path, kind: &str) -> Option<PathBuf> {
    let version = dir.join("version-2");
    let below = dirs(&version).into_iter();
    below
        .chain(dirs(dir).into_iter().filter(|directory| *directory != version).map(|directory| directory.join("version-2")))
        .find(|directory| has_data(directory, kind))
}

fn dirs(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten().take(NAMES_MAX);
    entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()).collect()
}

/// Whether `dir` contains a file whose name is the prefix `kind` followed by a hexadecimal zxid.
pub(super) fn has_data(dir: &Path, kind: &str) -> bool {
    let names = fs::read_dir(dir).into_iter().flatten().flatten().take(NAMES_MAX).map(|entry| entry.file_name());
    names.into_iter().any(|name| {
        let zxid = name.to_str().and_then(|name| name.strip_prefix(kind)).and_then(|rest| rest.split('.').next());
        zxid.is_some_and(|zxid| i64::from_str_radix(zxid, 16).is_ok())
    })
}

/// Makes `path` absolute for use in a notice, or returns it unchanged if that fails.
pub(super) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    #[test]
    fn suspicious_paths_are_reported() {
        for (raw, word) in [
            ("\"/var/lib/zookeeper\"", "quotes"),
            ("/data # the disk", "comment"),
            ("$HOME/data", "variables"),
            ("~/data", "~"),
            (r"C:\zookeeper\data", "Windows"),
            (r"\\server\data", "backslash"),
            ("/data;", "trailing"),
            ("data", "relative"),
        ] {
            let path = raw.replace('\\', "");
            assert!(oddity(&path, raw).is_some_and(|text| text.contains(word)), "{raw}");
        }
        let as_java_reads_it = |text: &str| text.bytes().map(char::from).collect::<String>();
        let letters = as_java_reads_it("/данные");
        assert!(oddity(&letters, &letters).is_some_and(|text| text.contains("ISO-8859-1")));
        assert!(oddity("/data\u{a0}", "/data\u{a0}").is_some_and(|text| text.contains("invisible characters")));
        assert_eq!(oddity("/Données", r"/Donn\u00e9es"), None);
        assert_eq!(oddity("/var/lib/zookeeper", "/var/lib/zookeeper"), None);
    }

    #[test]
    fn misplaced_and_missing_files_are_reported() {
        let dir = tempfile::tempdir().expect("a directory");
        let told = |data_dir: &Path| {
            let found = contents(&Config::new(data_dir, 1).storage);
            found.into_iter().map(|(level, _, text)| (level, text)).collect::<Vec<_>>()
        };
        let put = |name: &str| {
            let path = dir.path().join(name);
            fs::create_dir_all(path.parent().expect("a folder")).expect("writable");
            fs::write(path, "").expect("writable");
        };
        assert!(matches!(&told(dir.path())[..], [(Level::Info, text)] if text.contains("holds no data yet")));
        put("backup/version-2/snapshot.0");
        assert!(matches!(&told(dir.path())[..], [(Level::Warn, text), _] if text.contains("backup/version-2 are not read: they are one")));
        put("log.1f");
        put("version-2/snapshot.0.gz");
        put("snapshot.txt");
        assert!(matches!(&told(dir.path())[..], [(Level::Warn, text)] if text.contains("files log.* in")), "{:?}", told(dir.path()));
        assert!(
            matches!(&told(&dir.path().join("version-2"))[..], [(Level::Warn, text), _] if text.contains("they belong in the version-2"))
        );
    }
}
