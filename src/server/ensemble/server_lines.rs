//! Decides whether the `server.N` lines in the configuration file take precedence over logged reconfigurations.
//!
//! With `reconfigEnabled`, the server writes a version into its file. Lines without a version are either a manual edit, which must apply,
//! or come from a read-only or generated file, which must not undo a reconfiguration. A stored checksum tells the two cases apart.

pub(crate) mod recorded;

use std::path::Path;

use crate::ids::Zxid;
use crate::storage::inventory;
use crate::storage::{FileSystem, remove_if_there, whole_file};
use crate::zab::Configuration;

/// This file in the snapshot directory holds the CRC-32 of the `server.N` lines and the last zxid when they were first seen, in hex.
const NAME: &str = inventory::LINES;
const BYTES_MAX: usize = 64;

/// The zxid up to which `lines` override logged reconfigurations. `end` is the last zxid of the history.
pub(crate) fn overridden(fs: &dyn FileSystem, snap_dir: &Path, lines: &Configuration, end: Zxid) -> Zxid {
    let path = snap_dir.join(NAME);
    if lines.version > 0 {
        let _ = remove_if_there(fs, snap_dir, NAME);
        return Zxid::ZERO;
    }
    let prefix = format!("{:08x} ", crc32fast::hash(&lines.text));
    let noted = whole_file::read(fs, &path, BYTES_MAX).unwrap_or_default();
    let since = String::from_utf8_lossy(&noted).strip_prefix(&prefix).and_then(|since| i64::from_str_radix(since.trim(), 16).ok());
    let since = since.map_or(end, Zxid).min(end);
    let text = format!("{prefix}{:x}\n", since.0);
    if noted != text.as_bytes()
        && let Err(error) = whole_file::write(fs, &path, text.as_bytes())
    {
        tracing::warn!(%error, "cannot save the checksum of the server.N lines: the next start treats them as manually edited");
    }
    since
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Members;
    use crate::storage::RealFileSystem;

    #[test]
    fn only_changed_lines_override_the_history() {
        let dir = tempfile::tempdir().expect("a directory");
        let start = |address: &str, version: i64, end: i64| {
            let lines = crate::replica::configuration(&Members::of_lines(&[("server.1", address), ("server.2", "b:1:2")]), version);
            overridden(&RealFileSystem, dir.path(), &lines, Zxid(end)).0
        };
        assert_eq!([start("a:1:2", 0, 0), start("a:1:2", 0, 10)], [0, 0]);
        assert_eq!([start("c:1:2", 0, 20), start("c:1:2", 0, 30)], [20, 20]);
        assert_eq!([start("c:1:2", 35, 40), start("c:1:2", 0, 50)], [0, 50]);
    }
}
