//! Stores an archive's objects in a directory or an object store. An object appears under its name only when it is complete and durable.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fmt;
use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use paddock_objects::{Limits, Objects};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::commands::backup::directory::time_in_name;
use crate::commands::backup::remote::{self, COMMAND_LIMITS, OBJECT_BYTES_MAX};
use crate::commands::outcome::{BackupError, Result};
use crate::console::guarded;
use crate::console::new_file::{self, NewFile};
use crate::storage::{FileSystem, RealFileSystem};

/// The name prefix of files that are still being written.
const TEMPORARY: &str = ".partial";
/// The age at which a temporary file is assumed to be left over from a killed process.
const ABANDONED_AGE: Duration = Duration::from_secs(3600);
/// How many times a write may create its directory, which another archiver may remove while it is empty.
const DIR_ATTEMPTS: u32 = 100;
/// How long the archiver retries a request. This is short, because its main loop also retries, and must read the feed and count failures.
const ARCHIVER_RETRY_TIME: Duration = Duration::from_secs(2);

/// The sorted file names of each timeline that has been listed.
type Listings = Mutex<BTreeMap<String, Vec<String>>>;

pub(super) enum ObjectStore {
    /// A directory, and its listings if they are reused.
    Directory(PathBuf, Option<Listings>),
    Bucket(String, Box<Objects>),
}

/// The names that start with `prefix`, and sort between `after` and `before`. The prefix includes a timeline's directory.
pub(super) struct NameRange<'a> {
    pub(super) prefix: &'a str,
    pub(super) after: &'a str,
    pub(super) before: &'a str,
}

impl fmt::Display for ObjectStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path, _) => path.display().fmt(f),
            Self::Bucket(location, _) => f.write_str(location),
        }
    }
}

impl ObjectStore {
    /// Creates the store for a read-only command, without accessing the location.
    pub(super) fn new(location: &Path) -> Result<Self> {
        Self::with(location, COMMAND_LIMITS)
    }

    pub(super) fn for_archiver(location: &Path) -> Result<Self> {
        Self::with(location, Limits { patience: ARCHIVER_RETRY_TIME, bytes_max: OBJECT_BYTES_MAX, notice: |_| {} })
    }

    fn with(location: &Path, limits: Limits) -> Result<Self> {
        Ok(match remote::client(location, limits)? {
            Some(objects) => Self::Bucket(location.to_string_lossy().trim_end_matches('/').to_owned(), Box::new(objects)),
            None => Self::Directory(location.to_path_buf(), None),
        })
    }

    /// Makes a directory store list each timeline only once. Unlike a bucket, a directory must be read entirely for any range of names.
    pub(super) fn reusing_listings(self) -> Self {
        match self {
            Self::Directory(root, _) => Self::Directory(root, Some(Listings::default())),
            bucket @ Self::Bucket(..) => bucket,
        }
    }

    /// Makes the next listing of a timeline's directory include the objects that were written since the last one.
    pub(super) fn forget_listing(&self, dir: &str) {
        if let Self::Directory(_, Some(listings)) = self {
            listings.lock().remove(dir);
        }
    }

    /// Whether the store lacks an atomic create-if-absent. For a bucket, this is known only after the first `create`.
    pub(super) fn lacks_conditions(&self) -> bool {
        match self {
            Self::Bucket(_, objects) => objects.lacks_conditions(),
            Self::Directory(root, _) => temporary_file(root).is_ok_and(|file| {
                let path = file.path().with_added_extension("probe");
                new_file::rename_exclusively(file.path(), &path).map(|()| guarded::remove_file(&path)).is_err()
            }),
        }
    }

    /// Passes the name and size of each object in `range` to `visit`, in any order.
    pub(super) fn list(&self, range: &NameRange<'_>, visit: &mut dyn FnMut(&str, u64)) -> Result<()> {
        let (root, listings) = match self {
            Self::Directory(root, listings) => (root, listings),
            Self::Bucket(_, objects) => {
                let mut visit = |name: &str, bytes| (name < range.before).then(|| visit(name, bytes)).is_some();
                return Ok(objects.visit(range.prefix, range.after, &mut visit)?);
            }
        };
        let (directory, prefix) = range.prefix.split_once('/').expect("a range lies within a timeline");
        let is_wanted = |file: &str| {
            let is_in_range = |name: String| range.after < name.as_str() && name.as_str() < range.before;
            file.starts_with(prefix) && is_in_range(format!("{directory}/{file}"))
        };
        let dir = root.join(directory);
        let mut visit = |file: String, data: fs::Metadata| visit(&format!("{directory}/{file}"), data.len());
        let Some(listings) = listings else { return visit_entries(&dir, &is_wanted, &mut visit) };
        let mut listings = listings.lock();
        if !listings.contains_key(directory) {
            let mut files = Vec::new();
            visit_names(&dir, &mut |file| {
                files.extend(file.into_string().ok());
                Ok(())
            })?;
            files.sort_unstable();
            listings.insert(directory.to_owned(), files);
        }
        let files = &listings[directory];
        let up_to = |limit: &str| files.partition_point(|file| format!("{directory}/{file}").as_str() <= limit);
        let candidates = files[..up_to(range.before)].iter().skip(up_to(range.after));
        candidates.filter(|file| is_wanted(file)).try_for_each(|file| visit_entry(&dir, OsStr::new(file), &mut visit))
    }

    /// The names of the timelines' directories, which may be empty.
    pub(super) fn line_dirs(&self) -> Result<Vec<String>> {
        let prefix = super::catalog::LINE_PREFIX;
        match self {
            Self::Directory(root, _) => Ok(entries(root)?
                .into_iter()
                .filter(|(name, data)| name.starts_with(prefix) && data.is_dir())
                .map(|(name, _)| name)
                .collect()),
            Self::Bucket(_, objects) => Ok(objects.dirs(prefix)?),
        }
    }

    /// The name of some entry in `dir`, which ends with a slash, or is empty for the whole store. Backups do not count.
    pub(super) fn any_name(&self, dir: &str) -> Result<Option<String>> {
        let mut found = None;
        let is_backup = |name: &str| name.split('/').next().is_some_and(|first| time_in_name(Path::new(first)).is_some());
        match self {
            Self::Directory(root, _) => {
                visit_entries(&root.join(dir), &|name| !is_ignored(name) && !is_backup(name), &mut |name, _| found = Some(name))?;
            }
            Self::Bucket(_, objects) => objects.visit(dir, "", &mut |name, _| {
                found = (!is_backup(name)).then(|| name.to_owned());
                found.is_none()
            })?,
        }
        Ok(found)
    }

    /// `None` if there is no such object.
    pub(super) fn get(&self, name: &str) -> Result<Option<Vec<u8>>> {
        let path = match self {
            Self::Directory(root, _) => root.join(name),
            Self::Bucket(_, objects) => return Ok(objects.get(name)?),
        };
        let mut content = Vec::new();
        match guarded::open(&path).and_then(|file| file.take(OBJECT_BYTES_MAX as u64).read_to_end(&mut content)) {
            Ok(_) => Ok(Some(content)),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => Ok(None),
            Err(error) => Err(BackupError::io("read", &path, &error)),
        }
    }

    /// `Null` if the object is missing or is no JSON.
    pub(super) fn get_json(&self, name: &str) -> Result<Value> {
        Ok(self.get(name)?.and_then(|content| serde_json::from_slice(&content).ok()).unwrap_or_default())
    }

    /// Reads one of the types in `objects`. A missing or corrupt object gives the default.
    pub(super) fn get_object<T: DeserializeOwned + Default>(&self, name: &str) -> Result<T> {
        self.get_json(name).map(|document| super::objects::decode(&document))
    }

    /// Writes an object unless it exists, and returns whether it was written. Concurrent archivers rely on this to detect each other.
    pub(super) fn create(&self, name: &str, content: &[u8]) -> Result<bool> {
        match self {
            Self::Directory(root, _) => write(root, name, content, false),
            Self::Bucket(_, objects) => Ok(objects.create(name, content)?),
        }
    }

    pub(super) fn replace(&self, name: &str, content: &[u8]) -> Result<()> {
        match self {
            Self::Directory(root, _) => write(root, name, content, true).map(drop),
            Self::Bucket(_, objects) => Ok(objects.replace(name, content)?),
        }
    }

    pub(super) fn remove(&self, name: &str) -> Result<()> {
        let path = match self {
            Self::Directory(root, _) => root.join(name),
            Self::Bucket(_, objects) => return Ok(objects.remove(name)?),
        };
        match guarded::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(BackupError::io("remove", &path, &error)),
            _ => Ok(()),
        }
    }

    /// Removes temporary files left by killed processes, and the directories of empty timelines.
    pub(super) fn tidy(&self) -> Result<()> {
        let Self::Directory(root, _) = self else { return Ok(()) };
        let found = entries(root)?;
        let is_timeline = |name: &&String| name.starts_with(super::catalog::LINE_PREFIX);
        // Another archiver may have just created the newest directory, and be about to write its first object.
        let newest = found.iter().map(|(name, _)| name).filter(is_timeline).max();
        for (name, data) in &found {
            let is_old = data.modified().is_ok_and(|time| time.elapsed().is_ok_and(|age| age > ABANDONED_AGE));
            // A directory with such a name is a backup that is being written.
            if is_old && name.starts_with(TEMPORARY) && data.is_file() {
                self.remove(name)?;
            } else if is_timeline(&name) && Some(name) != newest {
                // Ignore the error: `remove_dir` is expected to fail for a directory that still has objects.
                let _ = guarded::remove_dir(root.join(name));
            }
        }
        Ok(())
    }

    pub(super) fn corrupt(&self, name: &str, why: impl fmt::Display) -> BackupError {
        BackupError::Corrupt(format!("{self}/{name} is corrupt: {why}"))
    }
}

/// Repeats a request while the target is unavailable.
pub(super) fn with_retries<T>(attempts: u32, pause: Duration, request: impl Fn() -> Result<T>) -> Result<T> {
    for _ in 1..attempts {
        match request() {
            Err(BackupError::Unavailable(_)) => thread::sleep(pause),
            done => return done,
        }
    }
    request()
}

fn entries(dir: &Path) -> Result<Vec<(String, fs::Metadata)>> {
    let mut found = Vec::new();
    visit_entries(dir, &|_| true, &mut |name, data| found.push((name, data))).map(|()| found)
}

fn visit_entries(dir: &Path, is_wanted: &dyn Fn(&str) -> bool, visit: &mut dyn FnMut(String, fs::Metadata)) -> Result<()> {
    visit_names(dir, &mut |name| if is_wanted(&name.to_string_lossy()) { visit_entry(dir, &name, visit) } else { Ok(()) })
}

/// Lists a directory, which counts as empty if it is missing.
fn visit_names(dir: &Path, visit: &mut dyn FnMut(OsString) -> Result<()>) -> Result<()> {
    let failed = |error| BackupError::io("list", dir, &error);
    let listing = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        listing => listing.map_err(failed)?,
    };
    for entry in listing {
        let entry = match entry {
            Err(error) if error.kind() == io::ErrorKind::NotFound => break,
            entry => entry.map_err(failed)?,
        };
        visit(entry.file_name())?;
    }
    Ok(())
}

/// Skips an entry that was removed concurrently. Skipping an unreadable entry could hide the newest timeline.
fn visit_entry(dir: &Path, name: &OsStr, visit: &mut dyn FnMut(String, fs::Metadata)) -> Result<()> {
    let path = dir.join(name);
    let name = name.to_string_lossy().into_owned();
    match fs::metadata(&path) {
        Ok(data) => visit(name, data),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::StaleNetworkFileHandle) => {}
        Err(_) if is_ignored(&name) => {}
        Err(error) => return Err(BackupError::io("read", &path, &error)),
    }
    Ok(())
}

/// Whether a directory entry is a temporary file or belongs to the file system, and so is not an object.
fn is_ignored(name: &str) -> bool {
    name == "lost+found" || name.starts_with('.')
}

fn temporary_file(root: &Path) -> io::Result<NewFile> {
    NewFile::at(root.join(format!("{TEMPORARY}{:016x}", fastrand::u64(..))), 0o600)
}

fn write(root: &Path, name: &str, content: &[u8], replaces: bool) -> Result<bool> {
    let path = root.join(name);
    let dir = path.parent().unwrap_or(root);
    let write = || {
        if !root.exists() {
            guarded::create_dir_all(root)?;
            RealFileSystem.sync_dir(&root.join(".."))?;
        }
        let mut file = temporary_file(root)?;
        file.write_all(content)?;
        let mut made_count = 0;
        let is_written = loop {
            let Err(error) = (if replaces { file.replace(&path) } else { file.add(&path) }) else { break true };
            match error.kind() {
                io::ErrorKind::AlreadyExists => break false,
                io::ErrorKind::NotFound if made_count < DIR_ATTEMPTS => made_count += 1,
                _ => return Err(error),
            }
            match guarded::create_dir(dir, 0o777) {
                Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
                _ => {}
            }
        };
        if made_count > 0 {
            RealFileSystem.sync_dir(root)?;
        }
        // Sync even if another archiver created the file, because this archiver's next writes depend on it.
        if is_written { Ok(true) } else { RealFileSystem.sync_dir(dir).map(|()| false) }
    };
    write().map_err(|error: io::Error| match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => BackupError::Unavailable(format!(
            "cannot write {}: {error}. Free up disk space, or shorten --keep (which deletes older history)",
            path.display()
        )),
        _ => BackupError::io("write", &path, &error),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cleaning_up_removes_empty_timelines_except_the_newest() {
        let dir = tempfile::tempdir().expect("a directory");
        let timelines = ["line-000001", "line-000002"].map(|name| dir.path().join(name));
        timelines.iter().try_for_each(fs::create_dir).expect("writable");
        ObjectStore::Directory(dir.path().to_owned(), None).tidy().expect("it can be listed");
        assert_eq!(timelines.map(|path| path.exists()), [false, true]);
    }

    #[test]
    fn backups_are_neither_foreign_entries_nor_temporary_files() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = ObjectStore::Directory(dir.path().to_owned(), None);
        for path in ["backup-2026-01-01T00-00-00Z", ".partial"].map(|name| dir.path().join(name)) {
            fs::create_dir(&path).and_then(|()| fs::File::open(&path)?.set_modified(std::time::UNIX_EPOCH)).expect("writable");
        }
        store.tidy().expect("nothing is removed");
        assert_eq!(store.any_name("").expect("it can be listed"), None);
        fs::create_dir(dir.path().join("backup-notes")).expect("writable");
        assert_eq!(store.any_name("").expect("it can be listed").as_deref(), Some("backup-notes"));
    }

    #[test]
    fn a_new_timeline_is_written_while_another_archiver_cleans_up() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = ObjectStore::Directory(dir.path().join("archive"), None);
        let name = |line: u32| format!("{}{line:06}/start.json", super::super::catalog::LINE_PREFIX);
        thread::scope(|scope| {
            let writer = scope.spawn(|| (0..50).map(|line| store.create(&name(line), b"{}").map_err(|error| error.to_string())).collect());
            while !writer.is_finished() {
                store.tidy().expect("it can be listed");
            }
            let written: Vec<_> = writer.join().expect("no panic");
            assert_eq!(written, vec![Ok(true); 50]);
        });
    }
}
