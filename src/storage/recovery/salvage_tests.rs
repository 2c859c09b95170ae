//! Tests for salvaging a member's corrupt data directory, and for the directories that preserve the removed files.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use super::salvage::{CorruptFiles, Survey};
use crate::ids::Zxid;
use crate::storage::replacement::kept_files::{CORRUPT_DIR, mark_superseded, vacate};
use crate::storage::replacement::tests::files;
use crate::storage::tests::{Seen, fs, options, write_log, write_snapshot};
use crate::storage::*;

/// The data directory of a member that was killed: snapshot 0, and the logs 1 to 3, 4 to 6 and 7 to 9.
struct Member {
    root: tempfile::TempDir,
    options: RecoveryOptions,
}

impl Member {
    fn empty() -> Self {
        let root = tempfile::tempdir().expect("a directory");
        let dir = root.path().join("version-2");
        std::fs::create_dir(&dir).expect("writable");
        Self { options: RecoveryOptions { is_member: true, ..options(&dir) }, root }
    }

    fn new() -> Self {
        let member = Self::empty();
        write_snapshot(member.dir(), 0, Compression::None);
        [1, 4, 7].into_iter().for_each(|first| write_log(member.dir(), first, first + 2));
        member
    }

    fn copy(&self) -> Self {
        let copy = Self::empty();
        files(self.dir()).iter().for_each(|(name, bytes)| std::fs::write(copy.dir().join(name), bytes).expect("writable"));
        copy
    }

    fn dir(&self) -> &Path {
        &self.options.snap_dir
    }

    /// Modifies the log file that contains `zxid` in place. `change` receives the file's bytes and the offset of that txn's record.
    fn edit(&self, zxid: i64, change: impl FnOnce(&mut Vec<u8>, usize)) {
        let path = self.dir().join(log_name(Zxid((zxid - 1) / 3 * 3 + 1)));
        let mut log = LogReader::open(&RealFileSystem, &path).expect("readable");
        let offset = loop {
            match log.read_next().expect("readable") {
                LogEntry::Record { offset, zxid: found, .. } if found.0 == zxid => break offset,
                entry => assert!(matches!(entry, LogEntry::Record { .. }), "{zxid} is there"),
            }
        };
        let mut bytes = std::fs::read(&path).expect("readable");
        change(&mut bytes, offset as usize);
        std::fs::write(path, bytes).expect("writable");
    }

    fn files<'a>(&'a self, fs: &'a dyn FileSystem, is_synced: bool) -> CorruptFiles<'a> {
        CorruptFiles { fs, options: &self.options, is_synced }
    }

    /// Returns the [`Survey`] fields `last`, `hidden` and `expected`.
    fn survey(&self, is_synced: bool) -> (i64, i64, i64) {
        let before = files(self.dir());
        let Survey { last, hidden, expected } =
            self.files(&RealFileSystem, is_synced).survey(None, &mut Seen::default()).expect("readable");
        assert_eq!(files(self.dir()), before, "a survey changes nothing");
        (last.0, hidden.0, expected.0)
    }

    fn start(&self) -> Result<i64, StorageError> {
        recover(&fs(), &self.options, &mut Seen::default()).map(|report| report.last_zxid.0)
    }

    /// Truncates the history to `last`. Asserts that the log can continue from there, and that every log file of `before` is preserved
    /// unchanged.
    fn assert_cut(&self, last: i64, before: &Self) {
        self.files(&RealFileSystem, true).cut(Zxid(last)).expect("writable");
        let dirs = std::fs::read_dir(self.root.path()).expect("there").map(|entry| files(&entry.expect("readable").path()));
        let all: Vec<_> = dirs.flatten().collect();
        for log in files(before.dir()).into_iter().filter(|(name, _)| name.starts_with("log.")) {
            assert!(all.contains(&log), "{} is kept", log.0);
        }
        assert_eq!(self.start().expect("sound"), last);
        write_log(self.dir(), last + 1, last + 2);
        assert_eq!(self.start().expect("sound"), last + 2);
    }

    fn assert_salvaged(&self, expected: (i64, i64, i64)) {
        assert!(self.start().is_err_and(|error| error.is_corruption()));
        assert_eq!(self.survey(true), expected);
        self.assert_cut(expected.0, &self.copy());
    }
}

fn flip(bytes: &mut [u8], record: usize) {
    bytes[record + 40] ^= 1;
}

#[test]
fn salvaging_a_live_copy_reports_no_unreachable_txns() {
    // Simulate a copying tool that read one log file before its end was written, and the later files afterwards.
    for unwritten in [5, 9] {
        let copy = Member::new().copy();
        copy.edit(unwritten, |bytes, at| bytes[at..].fill(0));
        assert!(copy.files(&RealFileSystem, true).is_live_copy().expect("readable"));
        copy.assert_salvaged((unwritten - 1, 0, 9));
    }
}

#[test]
fn a_flipped_bit_makes_later_txns_unreachable_even_in_a_live_copy() {
    for member in [Member::new(), Member::new().copy()] {
        member.edit(5, |bytes, at| flip(bytes, at));
        assert_eq!(member.survey(false), (4, 9, 9));
        member.assert_salvaged((4, 9, 9));
    }
}

#[test]
fn a_flipped_bit_in_the_last_record_makes_its_txn_unreachable() {
    let member = Member::new();
    member.edit(9, |bytes, at| flip(bytes, at));
    member.assert_salvaged((8, 9, 9));
}

#[test]
fn a_missing_log_tail_leaves_no_unreachable_txns() {
    for into_record in [0, 20] {
        let member = Member::new();
        member.edit(8, |bytes, at| bytes.truncate(at + into_record));
        member.assert_salvaged((7, 0, 9));
    }
    let member = Member::new();
    std::fs::remove_file(member.dir().join("log.7")).expect("there");
    member.assert_salvaged((6, 0, 9));
}

#[test]
fn a_missing_log_file_makes_later_files_unreachable() {
    let member = Member::new();
    std::fs::remove_file(member.dir().join("log.4")).expect("there");
    member.assert_salvaged((3, 9, 9));
}

#[test]
fn txns_after_zeros_count_as_unreachable_only_if_they_were_synced() {
    let member = Member::new();
    member.edit(5, |bytes, at| bytes[at..].fill(0));
    assert_eq!(member.survey(false), (4, 0, 9));
    member.assert_salvaged((4, 9, 9));
}

/// Simulates a crash: a file system on which every modification fails after the first `changes_left`.
struct Crashing {
    changes_left: AtomicUsize,
}

impl Crashing {
    fn change(&self) -> io::Result<RealFileSystem> {
        let left = self.changes_left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        left.map(|_| RealFileSystem).map_err(|_| io::Error::other("a crash"))
    }
}

impl FileSystem for Crashing {
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        RealFileSystem.open(path)
    }
    fn open_write(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.change()?.open_write(path)
    }
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.change()?.create(path)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealFileSystem.list(dir)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change()?.rename(from, to)
    }
    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change()?.link(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.change()?.remove(path)
    }
    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        self.change().map(drop)
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.change()?.create_dir_all(dir)
    }
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFileSystem.exists(path)
    }
    fn len(&self, path: &Path) -> io::Result<u64> {
        RealFileSystem.len(path)
    }
    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn File>>> {
        RealFileSystem.lock(path)
    }
}

#[test]
fn a_crash_during_truncation_leaves_the_same_readable_prefix() {
    for changes in 0.. {
        let member = Member::new();
        member.edit(5, |bytes, at| flip(bytes, at));
        let (before, crashing) = (member.copy(), Crashing { changes_left: changes.into() });
        if member.files(&crashing, true).cut(Zxid(4)).is_ok() {
            return assert!(changes > 5);
        }
        assert_eq!(member.survey(true).0, 4, "after {changes} changes");
        member.assert_cut(4, &before);
    }
}

#[test]
fn only_superseded_files_are_removed_for_the_next_repair() {
    let root = tempfile::tempdir().expect("a directory");
    let dir = root.path().join(CORRUPT_DIR);
    vacate(&dir).expect("there is nothing to do");
    for (text, is_superseded) in [("first", false), ("second", true), ("third", false)] {
        std::fs::create_dir(&dir).expect("it was vacated");
        std::fs::write(dir.join("log.1"), text).expect("writable");
        if is_superseded {
            mark_superseded(&RealFileSystem, &dir).expect("writable");
        }
        vacate(&dir).expect("writable");
    }
    let mut left: Vec<PathBuf> = std::fs::read_dir(root.path()).expect("there").map(|entry| entry.expect("readable").path()).collect();
    left.sort();
    assert_eq!(left, ["version-2.kept.1", "version-2.kept.2"].map(|name| root.path().join(name)));
    assert_eq!(left.iter().map(|kept| files(kept)["log.1"].clone()).collect::<Vec<_>>(), [b"first", b"third"]);
}
