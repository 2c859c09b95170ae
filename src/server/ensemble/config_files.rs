//! Writes the dynamic configuration files next to `zoo.cfg`: one per committed version, and `dynamic.next` for a proposed configuration.
//! Paddock or ZooKeeper reads the committed file at the next startup. A write failure is logged but is not fatal, because the txn log also
//! contains every reconfiguration.
//!
//! `dynamic.next` is written only in case ZooKeeper later replaces this server, because ZooKeeper does not search its log for a proposed
//! configuration. Paddock never reads that file: every proposal that it has acknowledged is in its txn log.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::config::{Members, with_dynamic_file};
use crate::ids::ServerId;
use crate::storage::{FileSystem, StorageError, whole_file};
use crate::zab::Configuration;

/// Maximum size in bytes of the static configuration file, usually `zoo.cfg`.
const FILE_BYTES_MAX: usize = 1 << 20;

pub(crate) struct ConfigFiles {
    fs: Arc<dyn FileSystem>,
    /// The absolute path of the static configuration file, usually `zoo.cfg`.
    file: PathBuf,
    server_id: ServerId,
}

impl ConfigFiles {
    /// `file` is the static configuration file, usually `zoo.cfg`.
    #[must_use]
    pub(crate) fn new(fs: Arc<dyn FileSystem>, file: &Path, server_id: ServerId) -> Self {
        Self { fs, file: std::path::absolute(file).unwrap_or_else(|_| file.to_path_buf()), server_id }
    }

    /// Removes `dynamic.next`, which ZooKeeper would apply even if it is stale. This is safe at startup too, because a pending
    /// reconfiguration is recovered from the txn log.
    pub(crate) fn forget_proposed(&self) {
        let next = self.beside("dynamic.next");
        if self.fs.exists(&next).unwrap_or(false) {
            let _ = self.fs.remove(&next).and_then(|()| self.fs.sync_dir(next.parent().unwrap_or(&next)));
        }
    }

    /// Writes the file of a proposed configuration.
    pub(crate) fn propose(&self, next: &Configuration) {
        let written = whole_file::write(self.fs.as_ref(), &self.beside("dynamic.next"), lines(next, true).as_bytes());
        self.report(written);
    }

    /// Writes the files of a committed configuration.
    pub(crate) fn activate(&self, committed: &Configuration) {
        self.report(self.try_activate(committed));
    }

    fn try_activate(&self, committed: &Configuration) -> Result<(), StorageError> {
        let dynamic = self.beside(&format!("dynamic.{:x}", committed.version));
        whole_file::write(self.fs.as_ref(), &dynamic, lines(committed, false).as_bytes())?;
        let text = whole_file::read(self.fs.as_ref(), &self.file, FILE_BYTES_MAX)?;
        let backup = self.beside("bak");
        if !self.fs.exists(&backup).unwrap_or(true) {
            whole_file::write_like(self.fs.as_ref(), &backup, &text, &self.file)?;
        }
        let members = Members::parse(&committed.text).map(|(members, _)| members).unwrap_or_default();
        // Replace the target of a symbolic link, not the link itself.
        let file = std::fs::canonicalize(&self.file).unwrap_or_else(|_| self.file.clone());
        let text = with_dynamic_file(&text, &dynamic.display().to_string(), members.servers.get(&self.server_id));
        whole_file::write_like(self.fs.as_ref(), &file, &text, &file)?;
        // The proposal in `dynamic.next` is now either committed or obsolete.
        self.forget_proposed();
        tracing::info!(file = %dynamic.display(), "wrote the dynamic configuration file");
        Ok(())
    }

    fn beside(&self, extension: &str) -> PathBuf {
        self.file.with_added_extension(extension)
    }

    fn report(&self, written: Result<(), StorageError>) {
        if let Err(error) = written {
            tracing::error!(%error, "cannot write the configuration files: this server recovers the new membership at its next start");
        }
    }
}

/// The lines of a dynamic file, sorted, the last one without a line feed (`QuorumPeerConfig.writeDynamicConfig`).
fn lines(configuration: &Configuration, keeps_version: bool) -> String {
    let text = String::from_utf8_lossy(&configuration.text);
    let mut lines: Vec<&str> = text.lines().filter(|line| keeps_version || !line.starts_with("version=")).collect();
    lines.sort_unstable();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replica::READER;
    use crate::storage::RealFileSystem;

    fn configuration(text: &str) -> Configuration {
        (READER.parse)(text.as_bytes()).expect("a configuration")
    }

    #[test]
    fn configuration_files_match_zookeepers_format() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("zoo.cfg");
        std::fs::write(&file, "# mine\ndataDir=/d\nclientPort=2181\nserver.1=a:1:2\n").expect("writable");
        let files = ConfigFiles::new(Arc::new(RealFileSystem), &file, ServerId(1));
        let next = configuration("server.2=b:1:2:participant;0.0.0.0:3\nserver.1=a:1:2:participant;0.0.0.0:2182\nversion=100000007");
        let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).ok();
        files.propose(&next);
        let lines = "server.1=a:1:2:participant;0.0.0.0:2182\nserver.2=b:1:2:participant;0.0.0.0:3";
        assert_eq!(read("zoo.cfg.dynamic.next"), Some(format!("{lines}\nversion=100000007")));
        files.activate(&next);
        let dynamic = dir.path().join("zoo.cfg.dynamic.100000007");
        assert_eq!(read("zoo.cfg.dynamic.100000007").as_deref(), Some(lines));
        assert_eq!(read("zoo.cfg"), Some(format!("# mine\ndataDir=/d\ndynamicConfigFile={}\n", dynamic.display())));
        assert_eq!(read("zoo.cfg.bak").as_deref(), Some("# mine\ndataDir=/d\nclientPort=2181\nserver.1=a:1:2\n"));
        assert_eq!(read("zoo.cfg.dynamic.next"), None);
        files.propose(&next);
        files.forget_proposed();
        assert_eq!(read("zoo.cfg.dynamic.next"), None);
        files.activate(&configuration("server.1=a:1:2:participant\nversion=200000001"));
        assert!(read("zoo.cfg.bak").is_some_and(|text| text.contains("server.1")), "the backup is of the operator's own file");
        std::fs::remove_dir_all(dir.path()).expect("removable");
        files.activate(&next);
    }

    #[test]
    fn a_rewritten_file_keeps_its_mode_and_its_link() {
        use std::os::unix::fs::{PermissionsExt, symlink};
        let dir = tempfile::tempdir().expect("a directory");
        let (file, link) = (dir.path().join("real.cfg"), dir.path().join("zoo.cfg"));
        std::fs::write(&file, "dataDir=/d\nserver.1=a:1:2\n").expect("writable");
        std::fs::set_permissions(&file, PermissionsExt::from_mode(0o640)).expect("own file");
        symlink("real.cfg", &link).expect("writable");
        let files = ConfigFiles::new(Arc::new(RealFileSystem), &link, ServerId(1));
        files.activate(&configuration("server.1=a:1:2:participant;0.0.0.0:2182\nversion=100000007"));
        let mode = |name: &str| std::fs::metadata(dir.path().join(name)).expect("there").permissions().mode() & 0o777;
        assert_eq!((mode("real.cfg"), mode("zoo.cfg.bak")), (0o640, 0o640), "it may hold a secret");
        assert!(link.is_symlink() && std::fs::read_to_string(&file).expect("readable").contains("zoo.cfg.dynamic.100000007"));
    }
}
