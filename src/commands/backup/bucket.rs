//! Stores backups under a prefix of an object store, and downloads their files when a command needs to read them.
//!
//! A backup exists exactly as long as its manifest does: the manifest is written last, and removed first. Each upload has a random name, so
//! concurrent commands need no lock. Nothing outside `backup-TIME…/` is ever changed, so an archive may share the prefix.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use paddock_objects::Objects;
use parking_lot::Mutex;

use super::directory::{PREFIX, time_in_name};
use super::lost_writes::KEEP_NAME;
use super::manifest::{self, FileEntry, Manifest};
use super::remote::{self, COMMAND_LIMITS, PART_BYTES, compress, decompress};
use super::replay::scratch::ScratchDirectory;
use super::repository::ListedBackup;
use super::stored::{BackupFiles, FileSelection, StoredBackup};
use crate::commands::outcome::{BackupError, Result};
use crate::console::{self, guarded};
use crate::storage::directory::VERSION_DIR;

/// The directory of a backup's file contents. It is not `version-2`, so that no server starts from a copy of the objects.
const PARTS: &str = "parts/";
/// How many backups keep their downloaded files. A comparison reads two.
const DOWNLOADS_MAX: usize = 2;
const SPACE_ADVICE: &str = "Set TMPDIR to a directory with enough free space for one backup";

pub(super) struct BackupBucket {
    pub(super) location: PathBuf,
    objects: Objects,
    /// The command's own directory, which is preferred to the system's temporary directories.
    near: Option<PathBuf>,
    /// The backups whose files were last needed, the latest at the back.
    downloads: Mutex<VecDeque<(PathBuf, Arc<ScratchDirectory>)>>,
}

/// The object that holds a part of `file`, relative to its backup.
fn part_name(file: &str, index: u64) -> String {
    format!("{PARTS}{file}.{index:06}.gz")
}

impl BackupBucket {
    /// Returns `None` if `location` is a local path.
    pub(super) fn new(location: &Path, near: Option<&Path>) -> Result<Option<Arc<Self>>> {
        let Some(objects) = remote::client(location, COMMAND_LIMITS)? else { return Ok(None) };
        let location = location.to_string_lossy().trim_end_matches('/').into();
        Ok(Some(Arc::new(Self { location, objects, near: near.map(Path::to_owned), downloads: Mutex::default() })))
    }

    /// The name of an object of `backup`, which may be the location itself.
    fn name(&self, backup: &Path, object: &str) -> String {
        match backup.file_name().filter(|_| backup != self.location) {
            Some(dir) => format!("{}/{object}", dir.to_string_lossy()),
            None => object.to_owned(),
        }
    }

    /// Returns `None` if `backup` has no manifest.
    pub(super) fn read(self: &Arc<Self>, backup: &Path) -> Result<Option<StoredBackup>> {
        let Some(text) = self.objects.get(&self.name(backup, manifest::NAME))? else { return Ok(None) };
        let manifest = Manifest::parse(backup, &String::from_utf8_lossy(&text))?;
        let is_marked = self.objects.get(&self.name(backup, KEEP_NAME))?.is_some();
        Ok(Some(StoredBackup { path: backup.to_owned(), manifest, is_marked, bucket: Some(Arc::clone(self)) }))
    }

    /// Returns the backups in any order, and the paths of uploads that have no manifest.
    pub(super) fn list(self: &Arc<Self>) -> Result<(Vec<ListedBackup>, Vec<PathBuf>)> {
        let mut backups = Vec::new();
        let mut unfinished = Vec::new();
        for path in self.objects.dirs(PREFIX)?.iter().map(|dir| self.location.join(dir)) {
            match self.read(&path).transpose() {
                Some(Err(outage @ BackupError::Unavailable(_))) => return Err(outage),
                Some(read) => backups.push(ListedBackup::new(path, read)),
                None if time_in_name(&path).is_some() && !self.sizes(&path, PARTS)?.is_empty() => unfinished.push(path),
                None => {}
            }
        }
        Ok((backups, unfinished))
    }

    /// The names and sizes of the objects of `backup` that start with `start`.
    fn sizes(&self, backup: &Path, start: &str) -> Result<BTreeMap<String, u64>> {
        let mut sizes = BTreeMap::new();
        self.objects.visit(&self.name(backup, start), "", &mut |name, bytes| {
            sizes.insert(name.to_owned(), bytes);
            true
        })?;
        Ok(sizes)
    }

    /// Uploads a finished local backup, and returns its new path.
    pub(super) fn upload(&self, local: &StoredBackup) -> Result<PathBuf> {
        let name = local.path.file_name().unwrap_or_default().to_string_lossy();
        let path = self.location.join(format!("{name}-{:08x}", fastrand::u32(..)));
        match self.upload_parts(local, &path) {
            Ok(()) => {}
            Err(outage @ BackupError::Unavailable(_)) => return Err(outage),
            Err(error) => {
                // If this fails too, a later `--keep` removes the parts.
                let _ = self.remove_unfinished(&path);
                return Err(error);
            }
        }
        self.objects.replace(&self.name(&path, manifest::NAME), local.manifest.to_text().as_bytes())?;
        Ok(path)
    }

    fn upload_parts(&self, local: &StoredBackup, backup: &Path) -> Result<()> {
        let mut written = BTreeMap::new();
        let mut part = Vec::new();
        for entry in &local.manifest.files {
            let path = local.path.join(&entry.name);
            let failed = |error: io::Error| BackupError::io("read", &path, &error);
            let file = guarded::open(&path).map_err(failed)?;
            let file_name = entry.file_name(&local.path)?;
            let count = entry.bytes.div_ceil(PART_BYTES);
            for index in 0..count {
                console::status(format_args!("uploading {file_name}, part {} of {count}", index + 1));
                part.clear();
                (&file).take(PART_BYTES).read_to_end(&mut part).map_err(failed)?;
                let name = self.name(backup, &part_name(file_name, index));
                let object = compress(&[&part]);
                self.objects.replace(&name, &object)?;
                written.insert(name, object.len() as u64);
            }
        }
        if self.sizes(backup, PARTS)? == written {
            return Ok(());
        }
        Err(BackupError::new(format!(
            "the store does not list the objects that were uploaded to {}, so no backup was made. Check the bucket's lifecycle rules, and \
             the log of the server",
            backup.display()
        )))
    }

    /// Downloads the selected files of `backup` into a temporary directory, and compares them with the manifest.
    pub(super) fn download(&self, backup: &StoredBackup, selection: FileSelection) -> Result<BackupFiles> {
        let scratch = self.scratch_for(&backup.path)?;
        let files = BackupFiles::temporary(scratch);
        let dir = files.dir().join(VERSION_DIR);
        guarded::create_dir_all(&dir).map_err(|error| no_space(&dir, &error))?;
        for entry in &backup.manifest.files {
            let file_name = entry.file_name(&backup.path)?;
            let path = dir.join(file_name);
            if selection.includes(file_name, &backup.manifest) && !path.exists() {
                console::status(format_args!("downloading {file_name} of {}", backup.path.display()));
                let fetched = self.fetch(&backup.path, entry, &path).and_then(|()| entry.check(&backup.path, &path));
                fetched.inspect_err(|_| _ = guarded::remove_file(&path))?;
            }
        }
        Ok(files)
    }

    fn scratch_for(&self, backup: &Path) -> Result<Arc<ScratchDirectory>> {
        let mut downloads = self.downloads.lock();
        let known = downloads.iter().position(|(path, _)| path == backup).and_then(|index| downloads.remove(index));
        if downloads.len() == DOWNLOADS_MAX {
            downloads.pop_front();
        }
        let scratch = match known {
            Some((_, scratch)) => scratch,
            None => Arc::new(self.scratch()?),
        };
        downloads.push_back((backup.to_owned(), Arc::clone(&scratch)));
        Ok(scratch)
    }

    /// Removes the downloaded files that nothing reads any more.
    pub(super) fn forget_downloads(&self) {
        self.downloads.lock().clear();
    }

    pub(super) fn scratch(&self) -> Result<ScratchDirectory> {
        ScratchDirectory::anywhere(self.near.as_deref()).map_err(|error| no_space(&std::env::temp_dir(), &error))
    }

    fn fetch(&self, backup: &Path, entry: &FileEntry, path: &Path) -> Result<()> {
        let mut file = guarded::create_new(path, 0o600).map_err(|error| no_space(path, &error))?;
        for index in 0..entry.bytes.div_ceil(PART_BYTES) {
            let name = part_name(entry.file_name(backup)?, index);
            let corrupt = |what: &str| BackupError::Corrupt(format!("{} {what}. Restore another backup", backup.join(&name).display()));
            let Some(object) = self.objects.get(&self.name(backup, &name))? else {
                // Another tool may have copied a local backup into the bucket.
                let whole = if index == 0 { self.objects.get(&self.name(backup, &entry.name))? } else { None };
                return file.write_all(&whole.ok_or_else(|| corrupt("is missing"))?).map_err(|error| no_space(path, &error));
            };
            let part = decompress(&object).map_err(|why| corrupt(&format!("is corrupt: {why}")))?;
            file.write_all(&part).map_err(|error| no_space(path, &error))?;
        }
        Ok(())
    }

    pub(super) fn mark(&self, backup: &Path) -> Result<()> {
        Ok(self.objects.replace(&self.name(backup, KEEP_NAME), b"\n")?)
    }

    pub(super) fn remove(&self, backup: &Path) -> Result<()> {
        self.objects.remove(&self.name(backup, manifest::NAME))?;
        self.remove_below(backup, "")
    }

    pub(super) fn remove_unfinished(&self, upload: &Path) -> Result<()> {
        self.remove_below(upload, PARTS)
    }

    fn remove_below(&self, backup: &Path, start: &str) -> Result<()> {
        assert!(backup != self.location, "the location may hold an archive");
        Ok(self.sizes(backup, start)?.keys().try_for_each(|name| self.objects.remove(name))?)
    }
}

fn no_space(path: &Path, error: &io::Error) -> BackupError {
    BackupError::Unavailable(format!("cannot write the temporary files in {}: {error}. {SPACE_ADVICE}", path.display()))
}
