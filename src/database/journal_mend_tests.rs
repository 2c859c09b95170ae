//! Tests journal repair with injected file system failures: a crash at each step, and a full disk.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{DatabaseSettings, Journal, SnapshotJob};
use crate::config::Config;
use crate::ids::{Epoch, Zxid};
use crate::proto::records::data::StatPersisted;
use crate::replica::Shared;
use crate::storage::epoch_file::Epochs;
use crate::storage::{
    Directories, File, FileSystem, RealFileSystem, RecoveryOptions, Restore, Sections, SnapshotAclEntry, SnapshotVisitor, StorageError,
    recover,
};

type Rule = Box<dyn FnMut(&'static str) -> io::Result<()> + Send>;

/// A file system that consults a rule before each change, to decide whether the change fails.
#[derive(Clone)]
struct Failing(Arc<Mutex<Rule>>);

struct FailingFile(Box<dyn File>, Failing);

impl Failing {
    fn step(&self, name: &'static str) -> io::Result<()> {
        self.0.lock()(name)
    }

    fn wrap(&self, file: Box<dyn File>) -> Box<dyn File> {
        Box::new(FailingFile(file, self.clone()))
    }
}

impl FileSystem for Failing {
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        RealFileSystem.open(path)
    }
    fn open_write(&self, path: &Path) -> io::Result<Box<dyn File>> {
        Ok(self.wrap(RealFileSystem.open_write(path)?))
    }
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        self.step("create").and_then(|()| Ok(self.wrap(RealFileSystem.create(path)?)))
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealFileSystem.list(dir)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.step("rename").and_then(|()| RealFileSystem.rename(from, to))
    }
    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealFileSystem.link(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        self.step("remove").and_then(|()| RealFileSystem.remove(path))
    }
    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        self.step("sync")
    }
    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.step("create").and_then(|()| RealFileSystem.create_dir_all(dir))
    }
    fn exists(&self, path: &Path) -> io::Result<bool> {
        RealFileSystem.exists(path)
    }
    fn len(&self, path: &Path) -> io::Result<u64> {
        RealFileSystem.len(path)
    }
    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn File>>> {
        self.step("create").and_then(|()| RealFileSystem.lock(path))
    }
}

impl File for FailingFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buf, offset)
    }
    fn write_all_at(&mut self, buf: &[u8], offset: u64) -> io::Result<()> {
        self.1.step("write").and_then(|()| self.0.write_all_at(buf, offset))
    }
    fn allocate(&mut self, _: u64) -> io::Result<()> {
        self.1.step("allocate")
    }
    fn sync_data(&mut self) -> io::Result<()> {
        self.1.step("sync")
    }
    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.1.step("cut").and_then(|()| self.0.set_len(len))
    }
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
    fn is_at(&self, path: &Path) -> bool {
        self.0.is_at(path)
    }
}

struct AnyContent;

impl SnapshotVisitor for AnyContent {
    fn session(&mut self, _: i64, _: i32) {}
    fn acl(&mut self, _: i64, _: Vec<SnapshotAclEntry>) -> Result<(), String> {
        Ok(())
    }
    fn znode(&mut self, _: &str, _: Option<&[u8]>, _: i64, _: StatPersisted) -> Result<(), String> {
        Ok(())
    }
}

impl Restore for AnyContent {
    fn reset(&mut self, _: bool) {}
    fn snapshot_loaded(&mut self, _: Zxid, _: Sections) {}
    fn txn(&mut self, _: Zxid, _: &[u8]) -> Result<(), String> {
        Ok(())
    }
}

fn zxid(counter: i64) -> Zxid {
    Zxid((1 << 32) + counter)
}

fn txns(counters: std::ops::RangeInclusive<i64>) -> Vec<(Zxid, Bytes)> {
    counters.map(zxid).map(|zxid| (zxid, [&[0; 12][..], &zxid.0.to_be_bytes(), &[7; 30]].concat().into())).collect()
}

/// A member in epoch 1 with an initial snapshot and a separate log directory.
struct Member {
    dir: tempfile::TempDir,
    failing: Failing,
    directories: Directories,
    settings: DatabaseSettings,
    journal: Journal,
}

impl Member {
    fn new() -> Self {
        let (dir, failing) = (tempfile::tempdir().expect("a directory"), Failing(Arc::new(Mutex::new(Box::new(|_| Ok(()))))));
        let (fs, mut settings) = (Arc::new(failing.clone()) as Arc<dyn FileSystem>, Config::embedded_default(dir.path()));
        (settings.ensemble.is_member, settings.storage.prealloc_size_bytes) = (true, 4096);
        let settings = crate::server::database_settings(&settings);
        let directories = Directories::open(&fs, &dir.path().join("data"), &dir.path().join("log"), true).expect("free");
        let mut journal = Journal::new(Arc::clone(&fs), &directories, &settings, Zxid::ZERO, 1);
        journal.store_accepted_epoch(Epoch(1)).and_then(|()| journal.store_current_epoch(Epoch(1))).expect("writable");
        let mut member = Self { dir, failing, directories, settings, journal };
        member.mend(Zxid::ZERO, &[]).expect("writable");
        member
    }

    fn write(&mut self, txns: &[(Zxid, Bytes)]) -> Result<(), StorageError> {
        self.journal.write(txns.iter().map(|(zxid, payload)| (*zxid, payload)), || 0).map(drop)
    }

    fn mend(&mut self, applied: Zxid, newest: &[(Zxid, Bytes)]) -> Result<(), StorageError> {
        let (fs, (mut tree, _)) = (Arc::new(self.failing.clone()) as Arc<dyn FileSystem>, self.journal.empty_state());
        tree.set_last_zxid(applied);
        let shared = Arc::new(Shared::new(tree, 1));
        self.journal.mend_small_files(&self.directories, false)?;
        self.journal.mend_history(newest, &|| {
            let mut head = Vec::new();
            let start = shared.tree.write().begin_snapshot(&[], &mut head);
            SnapshotJob::new(&fs, &self.directories, &self.settings, Arc::clone(&shared), start, head)
        })
    }

    /// Returns the last zxid and the accepted epoch after a restart, or `None` if the database is corrupt or missing.
    fn next_start(self) -> Option<(Zxid, Option<Epoch>)> {
        let Self { dir, directories, journal, .. } = self;
        drop((directories, journal));
        let (fs, data, log) = (Arc::new(RealFileSystem) as Arc<dyn FileSystem>, dir.path().join("data"), dir.path().join("log"));
        let options = RecoveryOptions { is_member: true, ..RecoveryOptions::new(&data, &log, false) };
        let report = match Directories::open(&fs, &data, &log, true).and_then(|_locked| recover(&fs, &options, &mut AnyContent)) {
            Err(error) if error.is_corruption() => return None,
            report => report.expect("readable"),
        };
        let epochs = Epochs::read(fs.as_ref(), &options.snap_dir, report.last_zxid).ok()?;
        report.snapshot.map(|_| (report.last_zxid, epochs.accepted))
    }
}

#[test]
fn a_crash_during_a_repair_never_lets_the_server_vote_with_missing_txns() {
    let harms: [&[&str]; 6] = [
        &[],
        &["data"],
        &["log"],
        &["data", "log"],
        &["log/version-2/log.100000001", "log/version-2/paddock.synced"],
        &["data/version-2/snapshot.0"],
    ];
    for removed in harms {
        for steps in 0.. {
            let mut member = Member::new();
            member.write(&txns(1..=6)).expect("writable");
            for path in removed.iter().map(|name| member.dir.path().join(name)) {
                std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(&path)).expect("there");
            }
            let mut left = 0..steps;
            *member.failing.0.lock() = Box::new(move |_| left.next().map(drop).ok_or(ErrorKind::Other.into()));
            let (is_whole, vote) = (member.mend(zxid(4), &txns(3..=6)).is_ok(), member.next_start());
            let may_abstain = !is_whole && !removed.is_empty();
            assert!(vote == Some((zxid(6), Some(Epoch(1)))) || (vote.is_none() && may_abstain), "{vote:?}: {removed:?}, {steps} steps");
            if is_whole {
                break;
            }
        }
    }
}

#[test]
fn operations_other_than_fsync_are_retried_on_a_full_disk() {
    for step in 0.. {
        let (mut member, failed, purges) = (Member::new(), Arc::new(Mutex::new(None)), Arc::new(AtomicUsize::new(0)));
        let (noted, counted, mut numbers) = (Arc::clone(&failed), Arc::clone(&purges), 0..);
        member.journal.on_full_disk(Arc::new(move |_| _ = counted.fetch_add(1, Relaxed)));
        *member.failing.0.lock() = Box::new(move |name| {
            if numbers.next() != Some(step) {
                return Ok(());
            }
            *noted.lock() = Some(name);
            Err(ErrorKind::StorageFull.into())
        });
        let is_written = member.write(&txns(1..=2)).is_ok();
        let Some(name) = *failed.lock() else { break };
        assert_eq!((is_written, purges.load(Relaxed)), if name == "sync" { (false, 0) } else { (true, 1) }, "{name}, step {step}");
        assert!(!is_written || member.next_start().is_some_and(|(last, _)| last == zxid(2)), "{name}, step {step}");
    }
}

#[test]
fn a_log_file_that_is_removed_or_replaced_while_it_is_open_is_noticed() {
    for is_replaced in [false, true] {
        let mut member = Member::new();
        member.write(&txns(1..=2)).expect("writable");
        assert!(member.journal.lost_log().is_none());
        let path = member.dir.path().join("log/version-2/log.100000001");
        let bytes = std::fs::read(&path).expect("there");
        std::fs::remove_file(&path).expect("there");
        if is_replaced {
            std::fs::write(&path, bytes).expect("writable");
        }
        assert!(member.journal.lost_log().is_some(), "replaced: {is_replaced}");
    }
}
