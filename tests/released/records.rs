//! Reads the archives in which `make` has recorded the releases.
//!
//! A path here starts with a version, and continues inside that version's archive, as in `0.9.0/standalone/listing.json`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Cursor, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, OnceLock};

use flate2::read::GzDecoder;
use serde_json::Value;
use tar::{Archive, Entry};
use tempfile::TempDir;

const DIR: &str = "tests/released";
/// Where `paddock.synced` records the inode numbers and birth times of the original files.
const FILE_IDENTITIES_OFFSET: u64 = 512;

/// Each version's decompressed archive, once a test has needed it. The logs' preallocated zeros are stored as holes.
static ARCHIVES: LazyLock<BTreeMap<String, OnceLock<Vec<u8>>>> = LazyLock::new(|| {
    let names = fs::read_dir(DIR).expect("the folder exists").map(|entry| entry.expect("readable").file_name());
    names.filter_map(|name| Some((name.to_str()?.strip_suffix(".tar.gz")?.to_owned(), OnceLock::new()))).collect()
});

/// Calls `visit` for each entry at or below `path`, with the entry's path relative to it.
fn visit_below(path: &Path, mut visit: impl FnMut(&Path, &mut Entry<'_, Cursor<&Vec<u8>>>)) {
    let version = path.iter().next().and_then(|version| version.to_str()).expect("a version");
    let bytes = ARCHIVES[version].get_or_init(|| {
        let file = File::open(format!("{DIR}/{version}.tar.gz")).expect("readable");
        let mut bytes = Vec::new();
        GzDecoder::new(file).read_to_end(&mut bytes).expect("a gzip file");
        bytes
    });
    for entry in Archive::new(Cursor::new(bytes)).entries_with_seek().expect("a tar file") {
        let mut entry = entry.expect("a tar file");
        if let Ok(relative) = Path::new(version).join(entry.path().expect("a path")).strip_prefix(path) {
            visit(relative, &mut entry);
        }
    }
}

/// The top directory of each release.
pub(crate) fn releases() -> Vec<PathBuf> {
    assert!(!ARCHIVES.is_empty(), "at least one release is recorded");
    ARCHIVES.keys().map(PathBuf::from).collect()
}

/// The file with this name, of each release whose interface is promised. Version 0.9.0 still has all interfaces of its predecessors.
pub(crate) fn interfaces(name: &str) -> Vec<Value> {
    let is_promised = |version: &&String| version.split('.').map(|number| number.parse::<u32>().expect("a number")).ge([0, 9]);
    let files: Vec<Value> = ARCHIVES.keys().filter(is_promised).map(|version| read_json(Path::new(version).join(name))).collect();
    assert!(!files.is_empty(), "at least one release has recorded {name}");
    files
}

/// The file or directory with this name, of each release that has it.
pub(crate) fn recorded(name: &str) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = releases().into_iter().map(|release| release.join(name)).collect();
    paths.retain(|path| {
        let mut exists = false;
        visit_below(path, |_, _| exists = true);
        exists
    });
    assert!(!paths.is_empty(), "at least one release has recorded {name}");
    paths
}

pub(crate) fn read_json(file: PathBuf) -> Value {
    let mut text = String::new();
    visit_below(&file, |_, entry| _ = entry.read_to_string(&mut text).expect("text"));
    serde_json::from_str(&text).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

/// Unpacks the content of a recorded directory into a new directory. The files get the present time.
pub(crate) fn extract(recorded: &Path) -> TempDir {
    extract_as(recorded, "")
}

/// Unpacks a recorded data directory into the directory `data` of a new directory.
pub(crate) fn unpack_copy(recorded: &Path) -> TempDir {
    extract_as(&recorded.join("data"), "data")
}

/// Like [`unpack_copy`], but erases the evidence of the copy. The recorded servers were killed, so their copies would have no vote.
pub(crate) fn unpack(recorded: &Path) -> TempDir {
    let dir = unpack_copy(recorded);
    if let Ok(mark) = fs::OpenOptions::new().write(true).open(dir.path().join("data/version-2/paddock.synced")) {
        mark.write_all_at(&[0; 8], FILE_IDENTITIES_OFFSET).expect("the file can be written");
    }
    dir
}

fn extract_as(recorded: &Path, name: &str) -> TempDir {
    let dir = TempDir::new().expect("a temporary folder");
    visit_below(recorded, |relative, entry| {
        entry.set_preserve_mtime(false);
        entry.unpack(dir.path().join(name).join(relative)).expect("the folder can be written");
    });
    assert!(dir.path().read_dir().expect("readable").next().is_some(), "{} was not recorded", recorded.display());
    dir
}
