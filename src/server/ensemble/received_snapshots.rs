//! Stores a snapshot that arrives from the leader (SNAP synchronization) in a temporary file, until the log thread installs it.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::ids::Zxid;
use crate::net::peers::{SnapshotFactory, SnapshotSink};
use crate::replica::Replica;
use crate::server::disk::background_drop::BackgroundDrop;
use crate::server::node::Node;
use crate::storage::{
    Compression, Directories, FileSystem, Purpose, ReceiveError, Received, ReceivedSnapshot, ReclaimSpace, SnapshotReceiver,
    WatchedFileSystem,
};

/// Wraps the file system of the received snapshots, so that each read during their installation counts as progress for the leader.
pub(in crate::server) fn reporting_progress(fs: &Arc<dyn FileSystem>, node: &Arc<Node>) -> Arc<dyn FileSystem> {
    let node = Arc::downgrade(node);
    let report = move |_: &Path, _, _| node.upgrade().iter().for_each(|node| node.with_replica(Replica::note_load_progress));
    Arc::new(WatchedFileSystem(Arc::clone(fs), Purpose::Progress(Arc::new(report))))
}

/// Holds the last snapshot that was received completely. Older snapshots are dropped, because only the current leader's is needed.
pub(crate) struct ReceivedSnapshots {
    fs: Arc<dyn FileSystem>,
    directories: Arc<Directories>,
    compression: Compression,
    field_bytes_max: u32,
    /// Called when a snapshot does not fit.
    pub(crate) on_full_disk: ReclaimSpace,
    slot: Arc<Mutex<Installable>>,
}

#[derive(Default)]
struct Installable {
    /// The number of transfers started. Only the latest may set `complete`, because earlier transfers belong to closed connections.
    begun: u64,
    complete: Option<ReceivedSnapshot>,
}

impl ReceivedSnapshots {
    /// A snapshot with a field of more than `field_bytes_max` bytes is refused.
    pub(crate) fn new(fs: Arc<dyn FileSystem>, directories: Arc<Directories>, compression: Compression, field_bytes_max: u32) -> Self {
        Self { fs, directories, compression, field_bytes_max, on_full_disk: Arc::new(|_| ()), slot: Arc::default() }
    }

    /// Removes the stored snapshot, and returns it if its zxid matches.
    pub(crate) fn take(&self, zxid: Zxid) -> Option<ReceivedSnapshot> {
        self.slot.lock().complete.take().filter(|received| received.zxid() == zxid)
    }
}

impl SnapshotFactory for ReceivedSnapshots {
    fn receive(&self, zxid: Zxid) -> io::Result<Box<dyn SnapshotSink>> {
        let number = {
            let mut slot = self.slot.lock();
            slot.begun += 1;
            // A snapshot that was not installed yet is obsolete.
            slot.complete = None;
            slot.begun
        };
        let fs = Arc::clone(&self.fs);
        let dir = self.directories.snap_dir();
        let receiver = SnapshotReceiver::new(fs, dir, zxid, self.compression, self.field_bytes_max);
        let on_full_disk = Arc::clone(&self.on_full_disk);
        let receiver = receiver.map_err(|error| as_io_error(ReceiveError::Storage(error), &on_full_disk))?;
        Ok(Box::new(Sink { number, receiver: Some(BackgroundDrop::new(receiver)), slot: Arc::clone(&self.slot), on_full_disk }))
    }
}

struct Sink {
    number: u64,
    /// Dropping the receiver deletes the partial file. That can block, so it must not happen on the async task that reads from the leader.
    receiver: Option<BackgroundDrop<SnapshotReceiver>>,
    slot: Arc<Mutex<Installable>>,
    on_full_disk: ReclaimSpace,
}

impl SnapshotSink for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<Received> {
        let Some(receiver) = &mut self.receiver else { return Ok(Received { consumed: 0, is_complete: true }) };
        let received = receiver.get_mut().write(bytes).map_err(|error| as_io_error(error, &self.on_full_disk))?;
        if received.is_complete {
            let complete = self.receiver.take().and_then(|receiver| receiver.into_inner().finish());
            let mut slot = self.slot.lock();
            if slot.begun == self.number {
                slot.complete = complete;
            }
        }
        Ok(received)
    }
}

fn as_io_error(error: ReceiveError, on_full_disk: &ReclaimSpace) -> io::Error {
    match &error {
        ReceiveError::Storage(cause) if cause.is_full() => {
            on_full_disk(cause);
            io::Error::new(io::ErrorKind::StorageFull, error)
        }
        ReceiveError::Malformed { .. } => io::Error::new(io::ErrorKind::InvalidData, error),
        ReceiveError::Storage(_) => io::Error::other(error),
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::config::Config;
    use crate::database::Journal;
    use crate::ids::Epoch;
    use crate::storage::epoch_file::{self, CURRENT_EPOCH};
    use crate::storage::{ForbidFileCalls, RealFileSystem, put_signature};

    fn stream() -> Vec<u8> {
        let mut bytes = vec![0; 8];
        bytes.extend_from_slice(b"\0\0\0\x01/");
        put_signature(&mut bytes);
        bytes
    }

    fn names(dir: &std::path::Path) -> usize {
        let is_received = |name: &str| name.starts_with("paddock-snapshot");
        RealFileSystem.list(&dir.join("version-2")).expect("there").iter().filter(|name| is_received(name)).count()
    }

    #[test]
    fn the_newest_complete_snapshot_is_kept_until_it_is_taken() {
        let dir = tempfile::tempdir().expect("a directory");
        let fs: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
        let directories = Arc::new(Directories::open(&fs, dir.path(), dir.path(), true).expect("free"));
        let snapshots = ReceivedSnapshots::new(fs, directories, Compression::None, 1000);
        let mut half = snapshots.receive(Zxid(5)).expect("writable");
        assert!(!half.write(&stream()[..9]).expect("sound so far").is_complete);
        assert!(snapshots.take(Zxid(5)).is_none());
        let mut whole = snapshots.receive(Zxid(5)).expect("writable");
        let mut bytes = stream();
        bytes.push(7);
        assert_eq!(whole.write(&bytes).expect("a snapshot"), Received { consumed: bytes.len() - 1, is_complete: true });
        assert_eq!(names(dir.path()), 2);
        let forbidden = ForbidFileCalls::new();
        drop((half, whole));
        drop(forbidden);
        let deadline = Instant::now() + Duration::from_secs(30);
        while names(dir.path()) > 1 && Instant::now() < deadline {
            std::thread::yield_now();
        }
        assert_eq!(names(dir.path()), 1, "what is complete stays");
        assert!(snapshots.take(Zxid(6)).is_none(), "another was asked for");
        assert_eq!(names(dir.path()), 0);
        let mut late = snapshots.receive(Zxid(6)).expect("writable");
        let mut again = snapshots.receive(Zxid(7)).expect("writable");
        again.write(&stream()).expect("a snapshot");
        assert!(late.write(&stream()).expect("a snapshot").is_complete, "of a connection that is gone");
        assert!(snapshots.take(Zxid(7)).is_some());
        let mut hostile = snapshots.receive(Zxid(8)).expect("writable");
        assert_eq!(hostile.write(&[0, 0, 0, 0, 0, 0, 0, 0, 0xff]).expect("so far").consumed, 9);
        assert_eq!(hostile.write(&[0xff; 9]).expect_err("no path").kind(), io::ErrorKind::InvalidData);
    }

    /// If SIGTERM arrives during the installation, Zab stops before it updates `currentEpoch`, so the installation must update that file
    /// itself. ZooKeeper would refuse to start on data whose last zxid is in a later epoch than `currentEpoch`.
    #[test]
    fn installing_a_snapshot_updates_the_current_epoch() {
        let (dir, fs): (_, Arc<dyn FileSystem>) = (tempfile::tempdir().expect("a directory"), Arc::new(RealFileSystem));
        let directories = Arc::new(Directories::open(&fs, dir.path(), dir.path(), true).expect("free"));
        let settings = crate::server::settings::database(&Config::embedded_default(dir.path()));
        let mut journal = Journal::new(Arc::clone(&fs), &directories, &settings, Zxid::ZERO, 1);
        journal.store_accepted_epoch(Epoch(2)).and_then(|()| journal.store_current_epoch(Epoch(1))).expect("writable");
        let snapshots = ReceivedSnapshots::new(Arc::clone(&fs), Arc::clone(&directories), Compression::None, 1000);
        let mut bytes = [&[0; 12][..], &[0xff; 12], &[0; 60], b"\0\0\0\x01/"].concat();
        put_signature(&mut bytes);
        let zxid = Zxid::new(Epoch(2), 5);
        assert!(snapshots.receive(zxid).expect("writable").write(&bytes).expect("a snapshot").is_complete);
        assert!(journal.install(snapshots.take(zxid).expect("complete"), Zxid::ZERO).expect("a sound disk").is_ok(), "it loads");
        assert_eq!(epoch_file::read(fs.as_ref(), directories.snap_dir(), CURRENT_EPOCH).expect("whole"), Some(2));
    }
}
