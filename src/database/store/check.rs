//! Integrity checks for an open disk store: its directory, the link file that ties it to the log, and its table files.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use paddock_engine::{Engine, EngineError};

use super::DiskStore;
use crate::database::generation_number;
use crate::ids::Zxid;
use crate::storage::scrub::as_finding;
use crate::storage::space::DiskSpace;
use crate::storage::{FileSystem, Pace, STORE_LINK_NAME, StorageError, StoreIdentity, StoreLink, whole_file};
use crate::tree::disk::Head;

/// The maximum lifetime of one engine view. An open view prevents the deletion of tables that compactions have replaced.
const VIEW_TIME: Duration = Duration::from_secs(60);
/// The interval at which the check looks whether its tables hold space that is needed, which is never the case with this much free.
const SPACE_INTERVAL: Duration = Duration::from_millis(50);
const AMPLE_BYTES: u64 = 4 << 30;
/// The number of file descriptors that must remain free after opening a second engine instance.
const SPARE_DESCRIPTORS: u64 = 64;
const LINK_BYTES_MAX: usize = 64 << 10;
/// Greater than every key.
const KEYS_END: &[u8] = &[0xff];

impl DiskStore {
    pub(crate) fn dir(&self) -> PathBuf {
        let number = self.generation.lock().number;
        let dir = self.dir.settings.dir.join(format!("generation.{number}"));
        debug_assert_eq!(generation_number(&dir), Some(number));
        dir
    }

    /// Returns the engine's directory if it was removed or emptied.
    pub(crate) fn lost(&self) -> Option<PathBuf> {
        Some(self.dir()).filter(|dir| matches!(self.dir.fs.exists(&dir.join("CURRENT")), Ok(false)))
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

    /// Reads every table block to verify its checksum. A fault is reported through [`Engine::fail_with`].
    pub(crate) fn check_tables(&self, pace: &Pace) {
        self.evict_unless_read_directly();
        let mut from = Some(Vec::new());
        while let Some(key) = from.take() {
            let table_bytes = self.engine().figures().disk_bytes;
            let reader = self.second_engine().unwrap_or_else(|| self.engine());
            let started = Instant::now();
            let mut looked = started;
            reader.view().scan(&key, KEYS_END, &mut |key, value| {
                pace(key.len() + value.len());
                let mut must_release = started.elapsed() > VIEW_TIME;
                if looked.elapsed() > SPACE_INTERVAL {
                    looked = Instant::now();
                    must_release |= self.needs_space_of_old_tables(table_bytes);
                }
                from = must_release.then(|| [key, &[0]].concat());
                from.is_none()
            });
        }
    }

    /// Whether the tables have changed since they took `table_bytes`, and the next compaction may need the space of those that the check
    /// still holds open.
    fn needs_space_of_old_tables(&self, table_bytes: u64) -> bool {
        self.engine().figures().disk_bytes != table_bytes && DiskSpace::of(&self.dir()).free_bytes < AMPLE_BYTES.min(3 * table_bytes)
    }

    /// Evicts the files that the check would otherwise read from the page cache instead of the device. Clients depend on the cached
    /// tables, so those are evicted only if they cannot be read with direct I/O.
    fn evict_unless_read_directly(&self) {
        let fs = self.dir.fs.as_ref();
        let dir = self.dir();
        let names = fs.list(&dir).unwrap_or_default();
        let is_direct = has_descriptors_for(names.len() as u64) && paddock_engine::has_direct_reads(&dir);
        let is_evicted = |path: &PathBuf| !is_direct || path.extension().is_none_or(|extension| extension != "sst");
        // Closing the file `LOCK` would release the engine's lock.
        let paths = names.iter().filter(|name| *name != "LOCK").map(|name| dir.join(name)).filter(is_evicted);
        for file in paths.filter_map(|path| fs.open(&path).ok()) {
            file.drop_cached(file.len().unwrap_or(0));
        }
    }

    /// Opens a second engine instance, which reads the files as a restart would, bypassing cached blocks. Returns `None` if there are too
    /// few file descriptors to keep all tables open, because a compaction could then delete one during the check.
    fn second_engine(&self) -> Option<Arc<dyn Engine>> {
        let dir = self.dir();
        let engine = self.engine();
        if !has_descriptors_for(self.dir.fs.list(&dir).ok()?.len() as u64) {
            return None;
        }
        let failing = Arc::clone(&engine);
        match paddock_engine::open_to_scrub(&dir, Arc::new(move |error| failing.fail_with(error))) {
            Err(error) if dir == self.dir() && (error.is_device_error() || matches!(error, EngineError::Corrupt(_))) => {
                engine.fail_with(&error)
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
