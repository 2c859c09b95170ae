//! A small file through which the agent shares one JSON value with other local processes. The value is valid only until a reboot.
//!
//! The file is overwritten in place without an fsync, so that updates work on a full or slow disk. A checksum lets readers detect torn
//! reads.

use std::fs::{File, OpenOptions};
use std::io::{Read, Seek};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use paddock_console::guarded;
use paddock_console::identity::User;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The kernel's boot id. It is stored with each value, because deadlines on the boot clock are meaningless after a reboot.
pub(crate) static BOOT: LazyLock<String> = LazyLock::new(|| procfs::sys::kernel::random::boot_id().unwrap_or_default());

pub(crate) struct SharedFile {
    pub file: File,
    path: PathBuf,
}

fn trailer(json: &str) -> String {
    format!("{} {:08x}", *BOOT, crc32fast::hash(json.as_bytes()))
}

impl SharedFile {
    pub(crate) fn open(path: &Path, mode: u32) -> Result<Self, String> {
        let file = guarded::open_with(path, OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(mode));
        Ok(Self { file: file.map_err(|error| format!("cannot open {}: {error}", path.display()))?, path: path.to_owned() })
    }

    pub(crate) fn write(&self, value: &impl Serialize) -> Result<(), String> {
        let json = serde_json::json!(value).to_string();
        let written = self.file.write_all_at(format!("{json}\n{}\n", trailer(&json)).as_bytes(), 0);
        written.map_err(|error| format!("cannot write {}: {error}", self.path.display()))
    }

    /// Reads the value. Returns `None` if the file is missing, corrupt, from an earlier boot, or holds another type.
    pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> Option<T> {
        (0..3).find_map(|_| Self::decode(&guarded::read(path).ok()?))
    }

    /// Like [`Self::read`], for a file that is already open. It shows the writer's last value even after the file has been deleted.
    pub(crate) fn read_opened<T: DeserializeOwned>(mut file: &File) -> Option<T> {
        let mut bytes = Vec::new();
        file.rewind().ok()?;
        file.read_to_end(&mut bytes).ok()?;
        Self::decode(&bytes)
    }

    /// Like [`Self::read`], for a value that contains commands. Also returns the untrusted user who can write the file.
    pub(crate) fn read_with_author<T: DeserializeOwned>(path: &Path) -> Option<(T, Option<User>)> {
        (0..3).find_map(|_| super::trust::read(path).ok().and_then(|(bytes, author)| Some((Self::decode(&bytes)?, author))))
    }

    fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
        let text = String::from_utf8_lossy(bytes);
        let mut lines = text.lines();
        let json = lines.next()?;
        (lines.next()? == trailer(json)).then(|| serde_json::from_str(json).ok())?
    }
}
