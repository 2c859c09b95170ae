//! Integrity checks for an open disk store: its directory, the link file that ties it to the log, and its table files.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use paddock_engine::{Access, Budget, Engine, EngineError};

use super::DiskStore;
use crate::database::generation_number;
use crate::ids::Zxid;
use crate::storage::scrub::as_finding;
use crate::storage::{FileSystem, Pace, STORE_LINK_NAME, StorageError, StoreIdentity, StoreLink, whole_file};
use crate::tree::disk::Head;

/// The maximum lifetime of one engine view. An open view prevents the deletion of tables that compactions have replaced.
const VIEW_TIME: Duration = Duration::from_secs(60);
/// Pause before a second attempt to open the files, which a compaction may have changed during the first.
const REOPEN_PAUSE: Duration = Duration::from_millis(500);
/// The number of file descriptors that must remain free after opening a second engine instance.
const SPARE_DESCRIPTORS: u64 = 64;
const LINK_BYTES_MAX: usize = 64 << 10;
/// Greater than every key.
const KEYS_END: &[u8] = &[0xff];

impl DiskStore {
    fn folder(&self) -> PathBuf {
        let number = self.generation.lock().number;
        let folder = self.dir.settings.dir.join(format!("generation.{number}"));
        debug_assert_eq!(generation_number(&folder), Some(number));
        folder
    }

    /// Returns the engine's directory if it was removed or emptied.
    pub(crate) fn lost(&self) -> Option<PathBuf> {
        Some(self.folder()).filter(|folder| matches!(self.dir.fs.exists(&folder.join("CURRENT")), Ok(false)))
    }

    /// Flushes the engine without updating the link file, and returns the engine's last zxid.
    pub(in crate::database) fn make_durable(&self) -> Result<Zxid, StorageError> {
        let engine = self.engine();
        engine.flush();
        Head::read_durable(engine.as_ref()).map(|head| head.zxid).map_err(|error| self.dir.head_error(error))
    }

    /// Flushes the store and rewrites its link and identity files, even if they are believed to be current.
    pub(in crate::database) fn link_again(&self) -> Result<(), StorageError> {
        self.flush()?;
        self.dir.write_link(&self.link.lock(), &mut self.generation.lock())
    }

    /// Verifies the link and identity files through `fs`, and rewrites them if either is corrupt or missing. Returns the problem, if any.
    pub(crate) fn mend_link(&self, fs: &dyn FileSystem) -> Result<Option<String>, StorageError> {
        let link = self.link.lock();
        let snap_dir = &self.dir.options.snap_dir;
        let dir = &self.dir.settings.dir;
        let check = || {
            let path = snap_dir.join(STORE_LINK_NAME);
            let bytes = whole_file::read(fs, &path, LINK_BYTES_MAX)?;
            let (first, second) = bytes.split_at(bytes.len() / 2);
            let identity = StoreIdentity::read(fs, dir)?.map(|identity| (identity.database, identity.generation));
            Ok(if first != second || StoreLink::read(fs, snap_dir)?.as_ref() != Some(&link) {
                Some(format!("{} is damaged", path.display()))
            } else {
                (identity != Some((link.database, link.generation)))
                    .then(|| format!("the identity file of {} is missing or damaged", dir.display()))
            })
        };
        let is_linked = self.generation.lock().number == link.generation;
        let finding = if is_linked { as_finding(check())? } else { None };
        if finding.is_some() {
            self.dir.write_link(&link, &mut self.generation.lock())?;
        }
        Ok(finding)
    }

    /// Reads every table block to verify its checksum. Corruption is reported through [`Engine::fail`].
    pub(crate) fn check_tables(&self, pace: &Pace) {
        let mut from = Some(Vec::new());
        while let Some(key) = from.take() {
            let reader = self.second_engine().unwrap_or_else(|| self.engine());
            let started = Instant::now();
            reader.view().scan(&key, KEYS_END, &mut |key, value| {
                pace(key.len() + value.len());
                from = (started.elapsed() > VIEW_TIME).then(|| [key, &[0]].concat());
                from.is_none()
            });
        }
    }

    /// Opens a second engine instance, which reads the files as a restart would, bypassing cached blocks. Returns `None` if there are too
    /// few file descriptors to keep all tables open, because a compaction could then delete one during the check.
    fn second_engine(&self) -> Option<Arc<dyn Engine>> {
        let fs = self.dir.fs.as_ref();
        let folder = self.folder();
        let engine = self.engine();
        let names = fs.list(&folder).ok()?;
        for file in names.iter().filter_map(|name| fs.open(&folder.join(name)).ok()) {
            file.drop_cached(file.len().unwrap_or(0));
        }
        if !has_descriptors_for(names.len() as u64) {
            return None;
        }
        let open = || {
            let engine = Arc::clone(&engine);
            paddock_engine::open(&folder, Access::Read, Budget::split(0), Arc::new(move |error| engine.fail(&error.to_string())))
        };
        let opened = open().or_else(|_| {
            thread::sleep(REOPEN_PAUSE);
            open()
        });
        match opened {
            Err(EngineError::Damaged(reason)) if folder == self.folder() && fs.list(&folder).is_ok_and(|now| now == names) => {
                engine.fail(&reason)
            }
            opened => opened.ok(),
        }
    }
}

fn has_descriptors_for(files: u64) -> bool {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX);
    let open = Path::new("/proc/self/fd").read_dir().map_or(limit / 2, |entries| entries.count() as u64);
    open + 2 * files + SPARE_DESCRIPTORS <= limit
}
