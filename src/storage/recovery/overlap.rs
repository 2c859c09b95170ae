//! Pipelines recovery over two threads. A reader thread reads, verifies and parses the files, and passes batches of [`Restore`] calls to
//! the calling thread, which builds the tree.

use std::hint::black_box;
use std::ops::Range;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

use super::Restore;
use crate::ids::Zxid;
use crate::proto::records::data::StatPersisted;
use crate::storage::snapshot::{Sections, SnapshotAclEntry, SnapshotVisitor};
use crate::tree::store::CACHE_LINE_BYTES;

/// The thread that reads the files passes its batch to the thread that builds the tree at this size, or at [`BATCH_CALLS`] entries.
const BATCH_BYTES: usize = 128 << 10;
const BATCH_CALLS: usize = 512;
/// Maximum number of batches queued between the thread that reads the files and the thread that builds the tree.
const BATCHES_AHEAD: usize = 4;
/// Number of calls prefetched with one [`Restore::announce`]. The data that they touch must fit in the CPU cache.
const ANNOUNCED_CALLS: usize = 128;

/// A recorded [`Restore`] call. The ranges index into [`CallBatch::paths`] and [`CallBatch::bytes`].
enum Call {
    Reset { for_snapshot: bool },
    Session { id: i64, timeout_ms: i32 },
    Acl { id: i64, entries: Vec<SnapshotAclEntry> },
    Znode { path: Range<usize>, data: Option<Range<usize>>, acl: i64, stat: StatPersisted },
    SnapshotLoaded(Zxid, Sections),
    Txn(Zxid, Range<usize>),
}

#[derive(Default)]
struct CallBatch {
    calls: Vec<Call>,
    paths: String,
    bytes: Vec<u8>,
}

impl CallBatch {
    fn keep(&mut self, bytes: &[u8]) -> Range<usize> {
        self.bytes.extend_from_slice(bytes);
        self.bytes.len() - bytes.len()..self.bytes.len()
    }

    /// Replays the recorded calls on `target`, and clears the batch.
    fn make_calls(&mut self, target: &mut impl Restore) -> Result<(), String> {
        let Self { calls, paths, bytes } = self;
        // The batch is in the reader's CPU cache. One sequential pass moves it to this core much faster than the calls below would.
        black_box([paths.as_bytes(), bytes].map(|part| part.iter().step_by(CACHE_LINE_BYTES).fold(0, |sum, byte| sum ^ byte)));
        for group in calls.chunks_mut(ANNOUNCED_CALLS) {
            let znodes = group.iter().filter_map(|call| if let Call::Znode { path, .. } = call { paths.get(path.clone()) } else { None });
            let txns = group.iter().filter_map(|call| if let Call::Txn(_, payload) = call { bytes.get(payload.clone()) } else { None });
            target.announce(&mut { znodes }, &mut { txns });
            for call in group {
                match call {
                    Call::Reset { for_snapshot } => target.reset(*for_snapshot),
                    Call::Session { id, timeout_ms } => target.session(*id, *timeout_ms),
                    Call::Acl { id, entries } => target.acl(*id, std::mem::take(entries))?,
                    Call::Znode { path, data, acl, stat } => {
                        target.znode(&paths[path.clone()], data.clone().map(|data| &bytes[data]), *acl, *stat)?;
                    }
                    Call::SnapshotLoaded(zxid, sections) => target.snapshot_loaded(*zxid, *sections),
                    Call::Txn(zxid, payload) => target.txn(*zxid, &bytes[payload.clone()])?,
                }
            }
        }
        calls.clear();
        paths.clear();
        bytes.clear();
        Ok(())
    }
}

/// The reader thread's [`Restore`] implementation, which records calls in batches.
pub(super) struct Batcher {
    batch: CallBatch,
    full: SyncSender<CallBatch>,
    emptied: Receiver<CallBatch>,
}

impl Batcher {
    fn push(&mut self, call: Call) {
        self.batch.calls.push(call);
        if self.batch.calls.len() >= BATCH_CALLS || self.batch.paths.len() + self.batch.bytes.len() >= BATCH_BYTES {
            self.hand_over();
        }
    }

    fn hand_over(&mut self) {
        // Ignore a closed channel. If this returned an error, the reader would report intact files as corrupt.
        let _ = self.full.send(std::mem::replace(&mut self.batch, self.emptied.try_recv().unwrap_or_default()));
    }
}

impl SnapshotVisitor for Batcher {
    fn session(&mut self, id: i64, timeout_ms: i32) {
        self.push(Call::Session { id, timeout_ms });
    }

    fn acl(&mut self, id: i64, entries: Vec<SnapshotAclEntry>) -> Result<(), String> {
        self.push(Call::Acl { id, entries });
        Ok(())
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: StatPersisted) -> Result<(), String> {
        let start = self.batch.paths.len();
        self.batch.paths.push_str(path);
        let data = data.map(|data| self.batch.keep(data));
        self.push(Call::Znode { path: start..start + path.len(), data, acl, stat });
        Ok(())
    }
}

impl Restore for Batcher {
    fn reset(&mut self, for_snapshot: bool) {
        self.push(Call::Reset { for_snapshot });
    }

    fn snapshot_loaded(&mut self, zxid: Zxid, sections: Sections) {
        self.push(Call::SnapshotLoaded(zxid, sections));
    }

    fn txn(&mut self, zxid: Zxid, payload: &[u8]) -> Result<(), String> {
        let payload = self.batch.keep(payload);
        self.push(Call::Txn(zxid, payload));
        Ok(())
    }
}

/// Runs `read` on another thread and replays its [`Restore`] calls on `target`. `read` must not modify any file.
///
/// Returns `None` if `target` rejects a call or the thread cannot be spawned. The caller must then repeat the recovery on one thread: the
/// reader runs ahead, so it cannot tell which record was rejected.
pub(super) fn overlapped<T: Send>(target: &mut impl Restore, read: impl FnOnce(&mut Batcher) -> T + Send) -> Option<T> {
    let (full, batches) = sync_channel(BATCHES_AHEAD);
    let (recycle, emptied) = sync_channel(BATCHES_AHEAD);
    let reading = move || {
        let mut batcher = Batcher { batch: CallBatch::default(), full, emptied };
        let result = read(&mut batcher);
        batcher.hand_over();
        result
    };
    thread::scope(|scope| {
        let reader = thread::Builder::new().name("recovery".to_owned()).spawn_scoped(scope, reading).ok()?;
        for mut batch in batches {
            batch.make_calls(target).ok()?;
            let _ = recycle.try_send(batch);
        }
        Some(reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::storage::tests::{Seen, fs, options, payload, recovered, write_snapshot};
    use crate::storage::{Compression, StorageError, inspect, log_header, put_record, recover};

    const TXNS: i64 = 30_000;

    /// Writes a log that is large enough to trigger two-threaded recovery with many batches.
    fn large(dir: &Path) {
        write_snapshot(dir, 0, Compression::None);
        let mut log = log_header().to_vec();
        (1..=TXNS).for_each(|zxid| put_record(&mut log, &payload(zxid)));
        std::fs::write(dir.join("log.1"), log).expect("writable");
    }

    #[test]
    fn two_threads_recover_the_same_state_as_one_even_with_a_corrupt_snapshot() {
        let dir = tempfile::tempdir().expect("a directory");
        large(dir.path());
        let corrupt = write_snapshot(dir.path(), 7, Compression::None);
        let bytes = std::fs::read(&corrupt).expect("readable");
        std::fs::write(&corrupt, &bytes[..bytes.len() - 1]).expect("writable");
        let mut by_one = Seen::default();
        let report = inspect(fs().as_ref(), &options(dir.path()), &mut by_one).expect("the older snapshot is sound");
        assert_eq!((report.txn_count, report.corrupt_snapshots.len()), (TXNS as u64, 1));
        assert!(recovered(dir.path()).expect("the same") == (report, by_one));
    }

    #[test]
    fn a_rejected_znode_gives_the_same_error_as_on_one_thread() {
        let dir = tempfile::tempdir().expect("a directory");
        large(dir.path());
        let refusing = || Seen { refuses: true, ..Seen::default() };
        let error = recover(&fs(), &options(dir.path()), &mut refusing()).expect_err("it is refused");
        assert!(matches!(error, StorageError::NoValidSnapshot { .. }), "{error}");
        assert_eq!(error.to_string(), inspect(fs().as_ref(), &options(dir.path()), &mut refusing()).expect_err("the same").to_string());
    }
}
