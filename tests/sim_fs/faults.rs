//! Faults of the simulated file system.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A kind of operation.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Kind {
    /// Opening a file, or locking one.
    Open,
    /// Reading a file, or its length, or a directory.
    Read,
    /// Creating a file or a directory.
    Create,
    /// Writing bytes.
    Write,
    /// Preallocating bytes.
    Allocate,
    /// Changing the length.
    SetLen,
    /// Syncing a file.
    Sync,
    /// Renaming a file.
    Rename,
    /// Making a hard link.
    Link,
    /// Removing a name.
    Remove,
    /// Syncing a directory.
    SyncDir,
}

/// Operations that need free space.
const NEED_SPACE: [Kind; 4] = [Kind::Create, Kind::Write, Kind::Allocate, Kind::Link];

/// A way for a change to fail.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fault {
    /// The operation fails without changing anything.
    Error,
    /// A write fails after this number of bytes.
    Short(u64),
    /// The disk is full from now on, after this number of bytes of a write.
    Full(u64),
}

/// The faults of a file system.
#[derive(Clone, Default, Debug)]
pub(crate) struct Faults {
    /// The number of the change that fails, counted from 0, and how it fails.
    pub at_change: Option<(u64, Fault)>,
    /// An unreadable sector, given as a file and any file offset within that sector.
    pub unreadable: Option<(PathBuf, u64)>,
    /// A file or directory to which access is denied.
    pub forbidden: Option<PathBuf>,
    /// Hard links are not supported.
    pub no_links: bool,
    /// A file that can be read and synced but not written, as if another user owned it.
    pub read_only: Option<PathBuf>,
    /// How long each operation of a kind takes.
    pub delays: Vec<(Kind, Duration)>,
}

impl Faults {
    /// Decides whether the change `number` fails. An error includes how many bytes are written before the failure.
    pub(crate) fn change(&self, number: u64, kind: Kind, path: &Path) -> Result<(), (u64, io::Error)> {
        if self.forbids(path) {
            return Err((0, ErrorKind::PermissionDenied.into()));
        }
        let error = || io::Error::other("simulated fault");
        match self.at_change {
            Some((at, Fault::Error)) if at == number => Err((0, error())),
            Some((at, Fault::Short(bytes))) if at == number => Err((bytes, error())),
            Some((at, Fault::Full(bytes))) if at == number && NEED_SPACE.contains(&kind) => Err((bytes, ErrorKind::StorageFull.into())),
            Some((at, Fault::Full(_))) if at <= number && NEED_SPACE.contains(&kind) => Err((0, ErrorKind::StorageFull.into())),
            _ => Ok(()),
        }
    }

    /// Whether a path may not be used.
    pub(crate) fn forbids(&self, path: &Path) -> bool {
        self.forbidden.as_deref() == Some(path)
    }

    /// Returns how many of the `n` bytes at `offset` are readable, or an error if the first byte is not.
    pub(crate) fn readable(&self, path: &Path, offset: u64, n: u64) -> io::Result<u64> {
        let Some((_, bad)) = self.unreadable.as_ref().filter(|(file, _)| file == path) else { return Ok(n) };
        let sector = bad / super::disk::SECTOR_BYTES * super::disk::SECTOR_BYTES;
        if offset >= sector + super::disk::SECTOR_BYTES || offset + n <= sector {
            return Ok(n);
        }
        if offset >= sector { Err(io::Error::other("simulated read error")) } else { Ok(sector - offset) }
    }

    /// How long an operation takes.
    pub(crate) fn delay(&self, kind: Kind) -> Duration {
        self.delays.iter().filter(|(of, _)| *of == kind).map(|(_, delay)| *delay).sum()
    }
}
