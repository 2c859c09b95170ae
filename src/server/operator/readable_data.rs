//! Reports data files that every user of the host can read, which defeats the ACLs in them.
//!
//! Paddock creates private directories, but keeps the mode of those that ZooKeeper, an older release or the operator has created.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::config::StorageSettings;
use crate::console::quoting::quoted;
use crate::findings::{self, Code};
use crate::server::disk::listing_cache::ListingCache;
use crate::storage::inventory::{GENERATION, REPLACED_STORE, Treatment, VERSION};

const OTHERS_READ: u32 = 0o004;
const OTHERS_SEARCH: u32 = 0o001;
/// The deepest data files are those of a store in a repair's directory.
const DEPTH_MAX: usize = 3;

/// For each directory, whether others can read a data file in it, and its subdirectories. A directory of private files is costly to check.
#[derive(Default)]
pub(super) struct ReadableData(HashMap<PathBuf, ListingCache<(bool, Vec<PathBuf>)>>);

impl ReadableData {
    /// Updates the finding. `is_protected` says whether the tree has protected znodes.
    pub(super) fn report(&mut self, storage: &StorageSettings, is_protected: bool) {
        self.0.retain(|dir, _| dir.exists());
        let remedy = if is_protected { self.remedy(storage) } else { None };
        let text = remedy
            .map(|remedy| format!("some znodes have ACLs, but every user of this host can read their values in the data files. {remedy}"));
        findings::set(Code::DataReadable, "", text);
    }

    /// Returns `None` if others can read no data file.
    fn remedy(&mut self, storage: &StorageSettings) -> Option<String> {
        let words = Vec::from_iter(self.readable_dirs(storage).iter().map(|dir| quoted(&dir.to_string_lossy())));
        (!words.is_empty()).then(|| format!("Run `chmod o-rwx {}`", words.join(" ")))
    }

    /// The directories to close. `dataDir` itself is never among them, because `paddock status` reads the findings there.
    fn readable_dirs(&mut self, storage: &StorageSettings) -> Vec<PathBuf> {
        let holds_data = |name: &str| {
            [VERSION, REPLACED_STORE].contains(&name) || name.starts_with(GENERATION) || Treatment::HoldsOldData.applies_to(name)
        };
        let parents = [storage.data_dir.clone(), storage.data_log_dir.clone(), storage.store_dir()];
        let mut dirs: Vec<_> = parents
            .iter()
            .filter_map(|parent| parent.canonicalize().ok())
            .flat_map(|parent| entries(&parent))
            .filter(|dir| holds_data(name_of(dir)) && is_reachable(dir) && self.has_readable_data(dir, DEPTH_MAX))
            .collect();
        dirs.sort();
        dirs.dedup();
        dirs
    }

    /// The names of data files can be guessed, so others need no permission to list the directory.
    fn has_readable_data(&mut self, dir: &Path, depth: usize) -> bool {
        let list = || {
            let (data, others): (Vec<_>, Vec<_>) = entries(dir).partition(|path| is_data_file(path));
            Some((data.iter().any(|file| grants(file, OTHERS_READ)), others.into_iter().filter(|path| path.is_dir()).collect()))
        };
        let (is_readable, below) = self.0.entry(dir.to_owned()).or_default().get(&[dir], SystemTime::now(), list).unwrap_or_default();
        is_readable || (depth > 1 && below.iter().any(|dir| grants(dir, OTHERS_SEARCH) && self.has_readable_data(dir, depth - 1)))
    }
}

/// Announces the finding for a check that has not loaded the tree.
pub(crate) fn readable_data_note(storage: &StorageSettings) -> Option<String> {
    let remedy = ReadableData::default().remedy(storage)?;
    Some(format!("every user of this host can read the data files, which raises a finding once an ACL protects any znode. {remedy}"))
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

fn grants(path: &Path, bit: u32) -> bool {
    path.metadata().is_ok_and(|found| found.mode() & bit != 0)
}

fn is_reachable(dir: &Path) -> bool {
    dir.canonicalize().is_ok_and(|dir| dir.ancestors().all(|dir| grants(dir, OTHERS_SEARCH)))
}

fn is_data_file(path: &Path) -> bool {
    let name = name_of(path);
    name.starts_with("log.") || name.starts_with("snapshot.") || path.extension().is_some_and(|kind| kind == "sst" || kind == "blob")
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_file_counts_only_if_others_can_reach_and_read_it() {
        // TMPDIR may be private.
        let root = tempfile::tempdir_in("/tmp").expect("a directory");
        let data_dir = root.path().canonicalize().expect("it exists").join("data");
        let storage = crate::config::Config::embedded_default(&data_dir).storage;
        let readable_dirs = |storage| ReadableData::default().readable_dirs(storage);
        let chmod = |path: &Path, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("it exists");
        for (dir, file) in [("version-2", "log.1"), ("version-2.kept.1", "version-2/snapshot.1"), ("paddock-store/generation.1", "7.sst")] {
            let dir = data_dir.join(dir);
            let file = dir.join(file);
            fs::create_dir_all(file.with_file_name("")).and_then(|()| fs::write(&file, "")).expect("writable");
            let path = Vec::from_iter(file.ancestors().take_while(|path| *path != data_dir).chain([data_dir.as_path(), root.path()]));
            path.iter().for_each(|part| chmod(part, 0o755));
            assert_eq!(readable_dirs(&storage), std::slice::from_ref(&dir));
            assert!(readable_data_note(&storage).is_some_and(|note| note.contains(&format!("chmod o-rwx {}", dir.display()))));
            for part in path {
                chmod(part, 0o750);
                assert!(readable_dirs(&storage).is_empty(), "{}", part.display());
                chmod(part, 0o755);
            }
            chmod(&dir, 0o750);
            assert_eq!(readable_data_note(&storage), None);
        }
    }
}
