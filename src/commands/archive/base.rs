//! Writes an archive's base snapshots. Each is stored in parts, so that memory use does not grow with the tree. The manifest is written
//! last and marks the base as complete.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::catalog::{Base, LineId, SnapshotId};
use super::objects::BaseManifest;
use super::store::{ObjectStore, with_retries};
use crate::client::admin_server::Address;
use crate::commands::backup::remote::{PART_BYTES, compress, decompress};
use crate::commands::backup::replay::scratch;
use crate::commands::backup::sources::admin_server::{DownloadError, download};
use crate::commands::backup::state::StateSummary;
use crate::commands::outcome::{BackupError, Result};
use crate::ids::Zxid;
use crate::storage::{RealFileSystem, Restore, compression_of, read_snapshot, read_snapshot_from};
use crate::times::now_ms;

/// Uploads are retried, so that a short outage of the target does not require a new snapshot.
const PART_ATTEMPTS: u32 = 30;
const PART_PAUSE: Duration = Duration::from_secs(1);

/// An anonymous temporary file, which disappears even if the process is killed.
pub(super) struct Scratch {
    file: File,
    dir: PathBuf,
}

impl Scratch {
    pub(super) fn new() -> Result<Self> {
        let create = |dir: &Path| Ok(Self { file: tempfile::tempfile_in(dir)?, dir: dir.to_owned() });
        let last_resort = std::env::temp_dir();
        scratch::on_disk(None, create).map_or_else(|| create(&last_resort), Ok).map_err(|error| Self::failure(&last_resort, &error))
    }

    pub(super) fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.file.as_raw_fd()).into()
    }

    fn failure(dir: &Path, error: &dyn std::fmt::Display) -> BackupError {
        BackupError::new(format!(
            "cannot store a temporary snapshot in {}: {error}. Set TMPDIR to a directory with enough free space",
            dir.display()
        ))
    }
}

/// A downloaded and verified snapshot.
pub(super) struct LocalSnapshot {
    pub(super) id: SnapshotId,
    file: Scratch,
    summary: StateSummary,
}

/// A snapshot whose parts are stored.
pub(super) struct StoredSnapshot {
    pub(super) line: LineId,
    pub(super) id: SnapshotId,
    pub(super) bytes: u64,
    pub(super) manifest: BaseManifest,
}

impl LocalSnapshot {
    pub(super) fn fetch(member: &Address) -> Result<Self> {
        let file = Scratch::new()?;
        let zxid = download(member, &file.path()).map_err(|error| match error {
            DownloadError::File(error) => Scratch::failure(&file.dir, &error),
            DownloadError::TooSoon(_) | DownloadError::Server(_) => BackupError::Unavailable(error.to_string()),
        })?;
        Self::check(file, zxid).map_err(|error| BackupError::Unavailable(format!("{member} sent an unusable snapshot: {error}")))
    }

    pub(super) fn check(file: Scratch, zxid: Zxid) -> Result<Self> {
        // Start at 1 to match a server's znode count, which includes the root twice.
        let mut summary = StateSummary { last: zxid, znodes: 1, sessions: 0, digest: 0 };
        let sections = read_snapshot(&RealFileSystem, &file.path(), compression_of(&RealFileSystem, &file.path())?, &mut summary)?;
        if sections.last_zxid.is_some_and(|last| last != zxid) {
            return Err(BackupError::new("the snapshot contains parts of later transactions"));
        }
        if sections.digest.is_some_and(|(at, _, digest)| at == zxid && digest != 0 && digest as u64 != summary.digest) {
            return Err(BackupError::new("the snapshot's digest does not match its znodes"));
        }
        Ok(Self { id: SnapshotId { zxid, taken_ms: now_ms() }, file, summary })
    }

    pub(super) fn upload(self, store: &ObjectStore, line: LineId) -> Result<StoredSnapshot> {
        let mut parts = 0;
        let mut bytes = 0;
        let mut part = Vec::new();
        loop {
            part.clear();
            (&self.file.file).take(PART_BYTES).read_to_end(&mut part).map_err(|error| Scratch::failure(&self.file.dir, &error))?;
            if part.is_empty() {
                break;
            }
            let object = compress(&[&part]);
            if let Err(error) = with_retries(PART_ATTEMPTS, PART_PAUSE, || store.create(&line.part(self.id, parts), &object)) {
                // Free the space for the log. Retention later removes any parts that remain.
                let _ = (0..parts).try_for_each(|index| store.remove(&line.part(self.id, index)));
                return Err(error);
            }
            parts += 1;
            bytes += object.len() as u64;
        }
        let StateSummary { znodes, sessions, digest, .. } = self.summary;
        let manifest =
            BaseManifest { parts, znodes: Some(znodes), sessions: Some(sessions), digest: Some(format!("{digest:#x}")), steady_ms: None };
        Ok(StoredSnapshot { line, id: self.id, bytes, manifest })
    }
}

/// The content of a base snapshot. Its parts are fetched one at a time.
struct PartReader<'a> {
    store: &'a ObjectStore,
    names: &'a mut (dyn Iterator<Item = String> + Send),
    part: io::Cursor<Vec<u8>>,
    /// Why a part could not be read. The snapshot's parser would report every such cause as corruption.
    failure: Option<BackupError>,
}

impl PartReader<'_> {
    fn fetch(&self, name: &str) -> Result<Vec<u8>> {
        let store = self.store;
        let object = store.get(name)?.ok_or_else(|| BackupError::Corrupt(format!("{store}/{name} is missing")))?;
        decompress(&object).map_err(|why| store.corrupt(name, why))
    }
}

impl BufRead for PartReader<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.failure.is_none()
            && self.part.fill_buf()?.is_empty()
            && let Some(name) = self.names.next()
        {
            self.part = io::Cursor::default();
            match self.fetch(&name) {
                Ok(part) => self.part = io::Cursor::new(part),
                Err(failure) => self.failure = Some(failure),
            }
        }
        self.part.fill_buf()
    }

    fn consume(&mut self, bytes: usize) {
        self.part.consume(bytes);
    }
}

impl Read for PartReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.part.read(buffer)
    }
}

/// Whether retention has removed a base since it was listed. The manifest disappears before the parts and the log.
pub(super) fn has_expired(store: &ObjectStore, line: LineId, base: &Base) -> Result<bool> {
    Ok(store.get(&line.manifest(base))?.is_none())
}

/// Replaces the state of `target` with the content of a base snapshot.
pub(super) fn load(store: &ObjectStore, line: LineId, base: &Base, target: &mut impl Restore) -> Result<()> {
    let manifest = line.manifest(base);
    let parts = Some(store.get_object::<BaseManifest>(&manifest)?.parts).filter(|parts| *parts > 0);
    if parts.is_none() && has_expired(store, line, base)? {
        return Err(BackupError::Corrupt(format!("{store}/{manifest} was just removed, probably because its retention period has ended")));
    }
    let parts = parts.ok_or_else(|| store.corrupt(&manifest, "the manifest lists no snapshot parts"))?;
    let names = &mut (0..parts).map(|index| line.part(base.snapshot, index));
    let same_names = &mut names.clone();
    let mut reader = PartReader { store, names, part: io::Cursor::default(), failure: None };
    let mut again = PartReader { store, names: same_names, part: io::Cursor::default(), failure: None };
    let corrupt =
        |why: &dyn std::fmt::Display| store.corrupt(&manifest, format_args!("its parts do not form the expected snapshot: {why}"));
    target.reset(true);
    let read = read_snapshot_from(&mut reader, &mut again, target);
    // The manifest may list parts beyond the snapshot's end.
    let read = read.and_then(|sections| io::copy(&mut reader, &mut io::sink()).map(|_| sections).map_err(|error| error.to_string()));
    let sections = reader.failure.or(again.failure).map_or_else(|| read.map_err(|why| corrupt(&why)), Err)?;
    if let Some(other) = sections.last_zxid.filter(|last| *last != base.snapshot.zxid) {
        return Err(corrupt(&format_args!("they belong to a snapshot at transaction {other}")));
    }
    target.snapshot_loaded(base.snapshot.zxid, sections);
    Ok(())
}
