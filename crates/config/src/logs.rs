//! Settings of the server's log and of the audit log.

use std::path::{Path, PathBuf};

use smart_default::SmartDefault;

use super::error::Reason;
use super::text::as_typed;
use super::units::size_bytes;
use super::values::{not_empty, strict};

/// The name that ZooKeeper's `logback.xml` gives the audit log.
const AUDIT_FILE_NAME: &str = "zookeeper_audit.log";
/// The minimum `paddock.audit.maxFileBytes`. A smaller value probably lacks its unit.
const FILE_BYTES_MIN: u64 = 4096;
/// Limits the number of backups, because each rotation renames all of them.
const BACKUPS_MAX: i32 = 1000;

/// The server's log and the audit log.
#[derive(Clone, Debug, PartialEq, Eq, SmartDefault)]
pub struct LogSettings {
    /// `paddock.logLevel`, in the form of `RUST_LOG`, which it overrides.
    pub level: Option<String>,
    /// `audit.enable`, default false.
    pub audit_enabled: bool,
    /// `paddock.audit.file`: see [`Self::audit_path`].
    pub audit_file: Option<PathBuf>,
    /// Whether `paddock.audit.format` is `json`; the default is `text`.
    pub audit_is_json: bool,
    /// `paddock.audit.maxFileBytes`, default 10 MiB; `None` (0) is no rotation.
    #[default(Some(10 << 20))]
    pub audit_file_bytes_max: Option<u64>,
    /// `paddock.audit.maxBackups`, default 10: rotated files that are kept.
    #[default(10)]
    pub audit_backups: u32,
    /// `paddock.writersBytes`, default 32 MiB: the disk space for recording which client made each write. 0 disables recording.
    #[default(32 << 20)]
    pub writers_bytes_max: u64,
}

impl LogSettings {
    /// The audit log's path, or `None` for standard output (`-`). It defaults to a file in `dataDir`, the only directory that every server
    /// can write to.
    #[must_use]
    pub fn audit_path(&self, data_dir: &Path) -> Option<PathBuf> {
        Some(self.audit_file.clone().unwrap_or_else(|| data_dir.join(AUDIT_FILE_NAME))).filter(|path| path != Path::new("-"))
    }
}

pub(super) fn text(value: &str) -> Result<String, Reason> {
    not_empty(value).map(|text| as_typed(text).into_owned())
}

pub(super) fn writers_bytes(value: &str) -> Result<u64, Reason> {
    file_bytes(value)
        .map(Option::unwrap_or_default)
        .map_err(|_| Reason::NotOneOf { expected: "a size from 4KiB, such as 32MiB, or 0 to disable recording" })
}

pub(super) fn backup_count(value: &str) -> Result<u32, Reason> {
    strict(value, 1, BACKUPS_MAX).map(i32::unsigned_abs)
}

pub(super) fn is_json(format: &str) -> Result<bool, Reason> {
    match format.to_ascii_lowercase().as_str() {
        "json" => Ok(true),
        "text" => Ok(false),
        _ => Err(Reason::NotOneOf { expected: "text or json" }),
    }
}

pub(super) fn file_bytes(value: &str) -> Result<Option<u64>, Reason> {
    match size_bytes(value) {
        Ok(0) => Ok(None),
        Ok(bytes) if bytes >= FILE_BYTES_MIN => Ok(Some(bytes)),
        _ => Err(Reason::NotOneOf { expected: "a size from 4KiB, such as 10MiB, or 0 for no rotation" }),
    }
}
