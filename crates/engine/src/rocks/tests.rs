//! Tests with the real library.

use std::collections::BTreeMap;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::contract::{self, all};
use crate::{Access, Batch, Budget, Engine, EngineError, NeedsDisk};

fn open(dir: &Path, access: Access) -> Result<Arc<dyn Engine>, EngineError> {
    crate::open(dir, access, Budget::split(0), Arc::new(|error| resume_unwind(Box::new(error.clone()))))
}

fn open_beside(dir: &Path) -> Result<Arc<dyn Engine>, EngineError> {
    crate::open_beside_writer(dir, Budget::split(0), Arc::new(|error| resume_unwind(Box::new(error.clone()))))
}

/// Runs `work`, and returns any error that was passed to the failure handler.
fn caught<T>(work: impl FnOnce() -> T) -> Result<T, EngineError> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|error| *error.downcast().expect("a failure of the engine"))
}

fn batch(keys: impl IntoIterator<Item = u32>, value: &[u8]) -> Batch {
    let mut batch = Batch::default();
    keys.into_iter().for_each(|key| batch.put(&key.to_be_bytes(), value));
    batch
}

/// A store with one table file for each flush.
fn store(flushes: u8) -> (tempfile::TempDir, Arc<dyn Engine>) {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path(), Access::Create).unwrap();
    for round in 0..flushes {
        engine.write(&batch([0, round.into(), 9], &[round]));
        engine.flush();
    }
    (dir, engine)
}

fn paths(dir: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(dir).unwrap().map(|file| file.unwrap().path())
}

/// Only for a closed store: an open one removes its obsolete files in the background.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    paths(dir).map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}

/// The newest file with `part` in its name, which is not obsolete.
fn file(dir: &Path, part: &str) -> (PathBuf, Vec<u8>) {
    let path = paths(dir).filter(|path| path.file_name().unwrap().to_string_lossy().contains(part)).max().unwrap();
    (path.clone(), fs::read(path).unwrap())
}

#[test]
fn rocksdb_keeps_the_contract() {
    let (dir, _) = store(0);
    contract::check(&mut || open(dir.path(), Access::Write).unwrap());
}

#[test]
fn each_access_mode_allows_only_its_own_operations() {
    let (dir, engine) = store(2);
    let flushed = all(&*engine.view());
    engine.write(&batch([5], b"not flushed"));
    assert_eq!(open(dir.path(), Access::Write).err(), Some(EngineError::Locked));
    assert_eq!(all(&*open_beside(dir.path()).unwrap().view()), flushed);
    drop(engine);
    let before = files(dir.path());
    assert_eq!(all(&*open_beside(dir.path()).unwrap().view()), flushed);
    assert_eq!(all(&*open(dir.path(), Access::Read).unwrap().view()), flushed);
    assert!(open(dir.path(), Access::Create).is_err());
    for access in [Access::Read, Access::Write] {
        assert_eq!(open(&dir.path().join("other"), access).err(), Some(EngineError::Missing));
    }
    assert!(files(dir.path()) == before);
    for part in [".sst", "MANIFEST", "CURRENT"] {
        fs::remove_file(file(dir.path(), part).0).unwrap();
        assert!(matches!(open(dir.path(), Access::Write), Err(EngineError::Corrupt(_))), "{part}");
    }
}

#[test]
fn a_reader_beside_the_writer_keeps_its_state_through_a_compaction() {
    let (dir, engine) = store(3);
    let flushed = all(&*engine.view());
    let reader = open_beside(dir.path()).unwrap();
    engine.write(&batch(0..10, b"later"));
    engine.compact();
    assert_eq!(all(&*reader.view()), flushed);
    assert_eq!(reader.get_many(&[&[0; 4], &[0, 0, 0, 5]]), [Some(vec![2]), None]);
    assert_eq!(all(&*open_beside(dir.path()).unwrap().view()), all(&*engine.view()));
}

/// RocksDB alone would open the state before the newest table.
#[test]
fn a_reader_beside_the_writer_notices_every_corrupt_table() {
    let (dir, engine) = store(3);
    drop(engine);
    assert_eq!(crate::read_through(dir.path()), Ok(()));
    let (path, bytes) = file(dir.path(), ".sst");
    for offset in [5, bytes.len() - 1] {
        let mut flipped = bytes.clone();
        flipped[offset] ^= 1;
        fs::write(&path, flipped).unwrap();
        assert!(matches!(crate::read_through(dir.path()), Err(EngineError::Corrupt(_))), "{offset}");
    }
    fs::remove_file(path).unwrap();
    assert!(matches!(open_beside(dir.path()), Err(EngineError::Corrupt(reason)) if reason.contains(".sst is missing")));
}

#[test]
fn a_compaction_frees_the_space_of_a_few_large_deleted_values() {
    let (_dir, engine) = store(0);
    engine.write(&batch(0..100, &std::iter::repeat_with(|| fastrand::u8(..)).take(10_000).collect::<Vec<_>>()));
    engine.flush();
    assert!(engine.compaction_bytes() > 1_000_000);
    let mut deletes = Batch::default();
    (0..100_u32).for_each(|key| deletes.delete(&key.to_be_bytes()));
    engine.write(&deletes);
    engine.compact();
    assert_eq!(engine.figures().disk_bytes, 0);
}

#[test]
fn a_discarded_store_is_deleted_when_its_last_view_is_dropped() {
    let (dir, engine) = store(1);
    let view = engine.view();
    engine.discard();
    drop(engine);
    assert!(all(&*view).len() == 2 && dir.path().exists());
    drop(view);
    assert!(!dir.path().exists());
}

#[test]
fn a_flipped_bit_is_refused_or_harmless() {
    let (dir, engine) = store(2);
    let expected = all(&*engine.view());
    drop(engine);
    let mut refused = 0;
    for (path, bytes) in files(dir.path()) {
        // Flip every bit of a small file, and a sample of the bits of a larger one.
        for bit in (0..8 * bytes.len()).step_by(if bytes.len() < 800 { 1 } else { (bytes.len() / 64) | 1 }) {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            std::io::Write::write_all(&mut fs::File::options().write(true).open(&path).unwrap(), &flipped).unwrap();
            match open(dir.path(), Access::Read).and_then(|engine| caught(|| all(&*engine.view()))) {
                Err(EngineError::Corrupt(_)) => refused += 1,
                found => assert_eq!(found.as_ref(), Ok(&expected), "bit {bit} of {}", path.display()),
            }
        }
        fs::write(path, bytes).unwrap();
    }
    assert!(refused > 1000);
}

#[test]
fn a_torn_manifest_opens_at_the_previous_flush() {
    let (dir, engine) = store(2);
    let (path, bytes) = file(dir.path(), "MANIFEST");
    drop(engine);
    // Truncate far enough to tear the record that adds the newest table file, which is followed by one short record.
    fs::write(path, &bytes[..bytes.len() - 50]).unwrap();
    assert_eq!(open(dir.path(), Access::Write).unwrap().get(&[0; 4]), Some(vec![0]));
}

#[test]
fn corruption_found_by_a_compaction_stops_an_idle_engine() {
    let (dir, engine) = store(5);
    let (path, mut bytes) = file(dir.path(), ".sst");
    bytes[5] ^= 1;
    fs::write(path, bytes).unwrap();
    // Verifying a new table leaves its blocks in the cache. Evict them with this write, so that the compaction reads from disk.
    engine.write(&batch(0..100, &[0; 100_000]));
    // The flush that starts the compaction may learn of its failure too.
    let _ = caught(|| engine.flush());
    let failure = (0..6000).find_map(|_| {
        std::thread::sleep(Duration::from_millis(10));
        caught(|| engine.check()).err()
    });
    assert!(matches!(&failure, Some(EngineError::Corrupt(reason)) if reason.contains("checksum mismatch")), "{failure:?}");
}

#[test]
fn a_full_disk_stops_a_writer() {
    let (dir, engine) = store(0);
    for number in 0..100 {
        std::os::unix::fs::symlink("/dev/full", dir.path().join(format!("{number:06}.sst"))).unwrap();
    }
    let failure = caught(|| (0..100).for_each(|_| engine.write(&batch(0..1000, &[0; 1000]))));
    assert!(failure.as_ref().is_err_and(|error| error.is_full() && !error.is_device_error()), "{failure:?}");
}

/// Each batch is larger than all write buffers, and the filters outgrow their part of the cache.
#[test]
fn a_store_far_larger_than_its_memory_budget_finds_every_key() {
    let (dir, engine) = store(0);
    for round in 0..5 {
        engine.write(&batch((0..200_000).map(|key| key * 6 + round), &[1; 16]));
    }
    engine.flush();
    assert!(engine.figures().disk_bytes > 1_000_000);
    drop(engine);
    assert!(String::from_utf8_lossy(&file(dir.path(), "OPTIONS").1).contains("partition_filters=true"));
    let engine = open(dir.path(), Access::Write).unwrap();
    let mut from_disk = 0;
    for key in (0..1_200_000_u32).step_by(499) {
        let found = engine.get_cached(&key.to_be_bytes()).unwrap_or_else(|NeedsDisk| {
            from_disk += 1;
            engine.get(&key.to_be_bytes())
        });
        assert_eq!(found.is_some(), key % 6 < 5);
    }
    assert!(from_disk > 100);
}

/// The table files in `dir` that this process has open, once per descriptor. Linux appends " (deleted)" to the name of a deleted file.
fn open_tables(dir: &Path) -> Vec<PathBuf> {
    let targets = fs::read_dir("/proc/self/fd").unwrap().filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    targets.filter(|target| target.starts_with(dir) && target.to_string_lossy().contains(".sst")).collect()
}

#[test]
fn removed_tables_are_kept_open_and_then_freed() {
    let (dir, engine) = store(5);
    let wait_for = |what: &str, holds: &dyn Fn(&[PathBuf]) -> bool| {
        let pause = || std::thread::sleep(Duration::from_millis(10));
        assert!((0..6000).inspect(|_| pause()).any(|_| holds(&open_tables(dir.path()))), "{what}: {:?}", open_tables(dir.path()));
    };
    wait_for("each is open for RocksDB and for the reclaimer", &|open| open.len() == 10);
    engine.write(&batch([0, 9], b""));
    engine.flush();
    wait_for("only the result of the compaction is open", &|open| open.len() == 2 && open[0] == open[1] && open[0].exists());
    drop(engine);
    wait_for("none is open", &<[_]>::is_empty);
}

#[test]
fn new_tables_and_write_buffers_are_checked() {
    let (dir, _engine) = store(0);
    let in_force = String::from_utf8(file(dir.path(), "OPTIONS").1).unwrap();
    assert!(in_force.contains("paranoid_file_checks=true") && in_force.contains("memtable_protection_bytes_per_key=2"), "{in_force}");
}
