//! The file system traits through which `storage` accesses the disk.
//!
//! [`RealFileSystem`] calls the operating system. Tests substitute a simulator that injects faults and power failures, so code that affects
//! durability must use these traits rather than `std::fs`.
//!
//! Callers may assume only that file data is durable after [`File::sync_data`], and that a directory entry is durable after
//! [`FileSystem::sync_dir`]. Of the unsynced 512-byte sectors and directory entries, any subset may survive a power failure.

use std::cell::Cell;
use std::fs::{self, OpenOptions};
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::fs::{
    Advice, AtFlags, CWD, FallocateFlags, FlockOperation, SeekFrom, Statx, StatxFlags, fadvise, fallocate, flock, fstatfs, fstatvfs, seek,
    statx,
};
use rustix::io::{Errno, pwritev, retry_on_intr};

use crate::console::guarded;

/// The `statfs(2)` `f_type` of a FUSE file system.
const FUSE_MAGIC: u64 = 0x6573_5546;
/// `f_type` of a directory that is shared over 9P.
const V9FS_MAGIC: u64 = 0x0102_1997;
/// `f_type` of ext4 and XFS, which overwrite blocks in place. On a copy-on-write, log-structured or network file system, an overwrite is
/// no cheaper than a first write.
const IN_PLACE_MAGICS: [u64; 2] = [0xef53, 0x5846_5342];
/// Preallocation reserves disk blocks only if this many times as much space is free.
const FREE_BYTES_PER_RESERVED_BYTE: u64 = 8;
/// The usual size of both a file system block and a page.
const BLOCK_BYTES: usize = 4096;

/// File and directory operations. Errors from the operating system are returned as `io::Error`.
pub trait FileSystem: Send + Sync {
    /// Opens an existing file for reading.
    ///
    /// # Errors
    /// `NotFound` if the path does not exist, or any other I/O error.
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Opens an existing file for reading and writing, without truncating it.
    ///
    /// # Errors
    /// `NotFound` if the path does not exist, or any other I/O error.
    fn open_write(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// Creates a file for reading and writing; an existing one is emptied.
    ///
    /// # Errors
    /// Any I/O error.
    fn create(&self, path: &Path) -> io::Result<Box<dyn File>>;

    /// The names of the files (not directories) in `dir`, sorted.
    ///
    /// # Errors
    /// `NotFound` if the path does not exist, or any other I/O error.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Renames a file, atomically replacing any existing target.
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Creates `to` as a hard link to `from`.
    ///
    /// # Errors
    /// `AlreadyExists` if `to` exists, or any other I/O error. Some file systems do not support hard links.
    fn link(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// `NotFound` if the path does not exist, or any other I/O error.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes a directory's entries durable, where the file system supports it. Required after each create, rename and remove.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Creates a directory for znode data, without permissions for others. Its missing parents get the usual permissions.
    ///
    /// # Errors
    /// Any I/O error.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Whether a file or a directory of this name exists.
    ///
    /// # Errors
    /// Any I/O error other than `NotFound`.
    fn exists(&self, path: &Path) -> io::Result<bool>;

    /// The length of a file in bytes.
    ///
    /// # Errors
    /// `NotFound` if the path does not exist, or any other I/O error.
    fn len(&self, path: &Path) -> io::Result<u64>;

    /// Copies the permissions of `from` to `to`, and also the owner if this process is allowed to. A directory gets no permissions for
    /// others. The default implementation does nothing.
    ///
    /// # Errors
    /// Any I/O error.
    fn copy_access(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Ok(())
    }

    /// Takes the exclusive lock of a lock file, creating the file if need be. `None`: another process holds it.
    /// The lock ends when the returned file is dropped, or with the process.
    ///
    /// # Errors
    /// Any I/O error.
    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn File>>>;

    /// Waits for an exclusive advisory lock on a directory. Returns `None` if the file system does not support directory locks.
    ///
    /// # Errors
    /// `WouldBlock` when another process keeps the lock for too long; else when the directory cannot be opened.
    fn lock_dir(&self, _: &Path) -> io::Result<Option<DirectoryLock>> {
        Ok(None)
    }

    /// Takes an exclusive or shared advisory lock on a directory, without waiting. Returns `None` if the file system has no such locks.
    ///
    /// # Errors
    /// `WouldBlock` when another process holds a conflicting lock; else when the directory cannot be opened.
    fn try_lock_dir(&self, _: &Path, _is_exclusive: bool) -> io::Result<Option<Box<dyn File>>> {
        Ok(None)
    }

    /// Returns the target of a symbolic link, or `None` if the path is not a symbolic link.
    ///
    /// # Errors
    /// Any I/O error.
    fn link_target(&self, _: &Path) -> io::Result<Option<PathBuf>> {
        Ok(None)
    }
}

/// An open file. All reads and writes take absolute offsets, so there is no shared file position.
#[allow(clippy::len_without_is_empty)]
pub trait File: Send + Sync {
    /// Reads into `buf` from `offset`; returns how many bytes, 0 only at the end of the file (or for an empty `buf`).
    ///
    /// # Errors
    /// Any I/O error. Interrupted calls are retried.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes all of `buf` at `offset`.
    ///
    /// # Errors
    /// Any I/O error. Some of the bytes may have been written.
    fn write_all_at(&mut self, buf: &[u8], offset: u64) -> io::Result<()>;

    /// Writes all of `slices`, one after the other, at `offset`. May modify `slices` to track its progress.
    ///
    /// # Errors
    /// Any I/O error. Some of the bytes may have been written.
    fn write_all_vectored_at(&mut self, slices: &mut [IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.write_all_at(&slices.iter().map(|slice| &**slice).collect::<Vec<_>>().concat(), offset)
    }

    /// Grows the file to `len` bytes that read as zeros, with blocks reserved if the file system can. Never shrinks.
    ///
    /// # Errors
    /// Any I/O error.
    fn allocate(&mut self, len: u64) -> io::Result<()>;

    /// Returns the block size if [`Self::write_zeros`] makes later writes cheaper, and needs no more disk space than the file has reserved.
    fn zeroing_block_bytes(&self) -> Option<u64> {
        None
    }

    /// Writes zeros to a range of the file, which must not be empty.
    ///
    /// # Errors
    /// Any I/O error. Some of the bytes may have been written.
    fn write_zeros(&mut self, range: Range<u64>) -> io::Result<()> {
        self.write_all_at(&vec![0; (range.end - range.start) as usize], range.start)
    }

    /// Makes the file's data and length durable (`fdatasync`).
    ///
    /// # Errors
    /// Any I/O error. After an error, it is unknown which data is durable.
    fn sync_data(&mut self) -> io::Result<()>;

    /// Truncates or extends the file to `len` bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn set_len(&mut self, len: u64) -> io::Result<()>;

    /// The length in bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn len(&self) -> io::Result<u64>;

    /// Skips a hole in a sparse file (`SEEK_DATA`). Returns the first offset at or after `offset` that may hold data, or `None` if there is
    /// none.
    ///
    /// # Errors
    /// Any I/O error.
    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        Ok(Some(offset))
    }

    /// Returns metadata that distinguishes this file from a copy of it. Fields that the file system does not provide are zero.
    ///
    /// # Errors
    /// Any I/O error.
    fn facts(&self) -> io::Result<FileFacts> {
        Ok(FileFacts::default())
    }

    /// Returns false if `path` is known to no longer refer to this file, because the file was removed, renamed or replaced.
    fn is_at(&self, _path: &Path) -> bool {
        true
    }

    /// Whether the file is known to have no other hard link, so that modifying it cannot alter a backup made by linking.
    fn has_one_name(&self) -> bool {
        false
    }

    /// Asks the kernel to evict the first `len` bytes from the page cache.
    fn drop_cached(&self, _len: u64) {}
}

/// Attributes that copying a file does not preserve. Zero means unknown.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct FileIdentity {
    /// The inode number.
    pub inode: u64,
    /// The file's creation time, in nanoseconds since the Unix epoch.
    pub born_ns: u64,
}

impl FileIdentity {
    /// Whether this is certainly a copy of the file `original`, and not that file after a reboot.
    ///
    /// One changed value proves nothing. Network and overlay file systems may renumber inodes when they are mounted, and the replay of a
    /// journal may lose a creation time. A copy can reuse the inode number of its deleted original, but was then created later.
    pub(in crate::storage) fn is_copy_of(self, original: Self, now_ns: u64) -> bool {
        let is_known = ![self.inode, self.born_ns, original.inode, original.born_ns].contains(&0);
        let is_later = (original.born_ns..=now_ns).contains(&self.born_ns);
        is_known && self.born_ns != original.born_ns && (self.inode != original.inode || is_later)
    }
}

/// A file's identity and modification time.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct FileFacts {
    /// The inode number and creation time.
    pub identity: FileIdentity,
    /// The modification time in nanoseconds since the Unix epoch, or 0 if unknown.
    pub modified_ns: u64,
}

impl FileFacts {
    /// Whether this may be the file identified by `other`. Compares creation times if both are known, because inode numbers are reused.
    #[must_use]
    pub(crate) fn may_be(&self, other: FileIdentity) -> bool {
        let pairs = [(self.identity.born_ns, other.born_ns), (self.identity.inode, other.inode)];
        pairs.iter().find(|(one, other)| *one != 0 && *other != 0).is_none_or(|(one, other)| one == other)
    }
}

/// How long to wait for a directory lock. The wait is limited because any user with read access could hold the lock forever.
const DIRECTORY_LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two attempts to lock a directory.
const DIRECTORY_LOCK_PAUSE: Duration = Duration::from_millis(20);

/// Lock of a directory, held until it is dropped.
pub struct DirectoryLock(#[expect(dead_code, reason = "closing it releases the lock")] fs::File);

thread_local! {
    static MAY_BLOCK: Cell<bool> = const { Cell::new(true) };
    static IS_ASYNC_WORKER: Cell<bool> = const { Cell::new(false) };
}

static IS_SHUTTING_DOWN: AtomicBool = AtomicBool::new(false);

/// In debug builds, makes [`RealFileSystem`] panic on this thread until the guard is dropped. A frozen file system blocks its callers
/// indefinitely, so the server forbids file calls on threads and under locks that unrelated work depends on.
pub(crate) struct ForbidFileCalls {
    were_allowed: bool,
}

impl ForbidFileCalls {
    pub(crate) fn new() -> Self {
        Self { were_allowed: MAY_BLOCK.replace(false) }
    }

    /// Forbids file calls on this thread, which runs async tasks, until [`Self::begin_shutdown`].
    pub(crate) fn until_shutdown() {
        IS_ASYNC_WORKER.set(true);
    }

    /// Allows file calls on former async workers. While tokio shuts down, those threads run the `spawn_blocking` tasks that are queued.
    pub(crate) fn begin_shutdown() {
        IS_SHUTTING_DOWN.store(true, Ordering::SeqCst);
    }

    /// Allows file calls again on a thread that is about to end the process.
    pub(crate) fn lift() {
        MAY_BLOCK.set(true);
        IS_ASYNC_WORKER.set(false);
    }
}

impl Drop for ForbidFileCalls {
    fn drop(&mut self) {
        MAY_BLOCK.set(self.were_allowed);
    }
}

fn assert_may_block() {
    debug_assert!(MAY_BLOCK.get(), "file call under the replica lock");
    debug_assert!(!IS_ASYNC_WORKER.get() || IS_SHUTTING_DOWN.load(Ordering::SeqCst), "file call on an async worker");
}

/// The file system of the operating system.
#[derive(Clone, Copy, Default, Debug)]
pub struct RealFileSystem;

struct RealFile(fs::File);

impl Drop for RealFile {
    /// Unlocks explicitly. A child process that another thread is spawning briefly shares the descriptor, and would keep the lock after the
    /// close.
    fn drop(&mut self) {
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

impl FileSystem for RealFileSystem {
    fn open(&self, path: &Path) -> io::Result<Box<dyn File>> {
        assert_may_block();
        Ok(Box::new(RealFile(guarded::open(path)?)))
    }

    fn open_write(&self, path: &Path) -> io::Result<Box<dyn File>> {
        assert_may_block();
        Ok(Box::new(RealFile(guarded::open_with(path, OpenOptions::new().read(true).write(true))?)))
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn File>> {
        assert_may_block();
        let file = guarded::create(path, 0o666)?;
        Ok(Box::new(RealFile(file)))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        assert_may_block();
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            // Neither Paddock nor ZooKeeper creates file names that are not UTF-8.
            if let (false, Ok(name)) = (entry.file_type()?.is_dir(), entry.file_name().into_string()) {
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        assert_may_block();
        guarded::rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        assert_may_block();
        // `rclone mount` returns EIO because it lacks hard links. A real disk failure will show up again at the next sync.
        let is_lacking = |error: &io::Error| rustix::io::Errno::from_io_error(error) == Some(rustix::io::Errno::IO);
        guarded::hard_link(from, to)
            .map_err(|error| if is_lacking(&error) { io::Error::new(io::ErrorKind::Unsupported, error) } else { error })
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        assert_may_block();
        guarded::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        assert_may_block();
        match guarded::open(dir)?.sync_all() {
            // Some directories do not support fsync, such as automount points and directories shared with a virtual machine.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(()),
            synced => synced,
        }
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        assert_may_block();
        guarded::create_private_dir(dir)
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        assert_may_block();
        fs::exists(path)
    }

    fn len(&self, path: &Path) -> io::Result<u64> {
        assert_may_block();
        Ok(fs::metadata(path)?.len())
    }

    fn copy_access(&self, from: &Path, to: &Path) -> io::Result<()> {
        let wanted = guarded::metadata(from)?;
        let file = guarded::open_with(to, OpenOptions::new().read(true))?;
        guarded::copy_owner(&wanted, &file);
        let denied = if wanted.is_dir() { 0o777 & !guarded::PRIVATE_DIR_MODE } else { 0 };
        file.set_permissions(fs::Permissions::from_mode(wanted.mode() & !denied))
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Box<dyn File>>> {
        assert_may_block();
        let file = guarded::open_with(path, OpenOptions::new().read(true).write(true).create(true).truncate(false))?;
        let is_held = is_lock_held(path, flock(&file, FlockOperation::NonBlockingLockExclusive))?;
        Ok(is_held.then(|| Box::new(RealFile(file)) as _))
    }

    fn lock_dir(&self, dir: &Path) -> io::Result<Option<DirectoryLock>> {
        assert_may_block();
        let opened = guarded::open(dir)?;
        let until = Instant::now() + DIRECTORY_LOCK_TIMEOUT;
        loop {
            match flock(&opened, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => return Ok(Some(DirectoryLock(opened))),
                Err(Errno::WOULDBLOCK | Errno::INTR) if Instant::now() < until => thread::sleep(DIRECTORY_LOCK_PAUSE),
                Err(Errno::WOULDBLOCK | Errno::INTR) => return Err(io::ErrorKind::WouldBlock.into()),
                // The file system does not support locks, or, like NFS, not on a read-only descriptor.
                Err(_) => return Ok(None),
            }
        }
    }

    fn try_lock_dir(&self, dir: &Path, is_exclusive: bool) -> io::Result<Option<Box<dyn File>>> {
        assert_may_block();
        let opened = guarded::open(dir)?;
        let operation = if is_exclusive { FlockOperation::NonBlockingLockExclusive } else { FlockOperation::NonBlockingLockShared };
        match flock(&opened, operation) {
            Ok(()) => Ok(Some(Box::new(RealFile(opened)))),
            Err(Errno::WOULDBLOCK) => Err(io::ErrorKind::WouldBlock.into()),
            Err(_) => Ok(None),
        }
    }

    fn link_target(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        match fs::read_link(path) {
            Ok(target) => Ok(Some(target)),
            Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

/// Interprets the result of `flock`. Returns true if the lock was acquired or the file system has no locks, like NFS without a lock
/// service.
fn is_lock_held(path: &Path, locked: Result<(), Errno>) -> io::Result<bool> {
    match locked {
        Ok(()) => Ok(true),
        Err(Errno::WOULDBLOCK) => Ok(false),
        Err(errno @ (Errno::NOLCK | Errno::OPNOTSUPP | Errno::NOSYS)) => {
            let path = path.display();
            let error = io::Error::from(errno);
            tracing::warn!(%path, %error, "this file system has no locks: make sure that no second server uses this directory");
            Ok(true)
        }
        Err(errno) => Err(errno.into()),
    }
}

/// The permission bits that a copy of the file `source` must not have. The copy is private unless every user can read the source.
pub(crate) fn umask_for_copy(source: &Path) -> u32 {
    let grants = |path: &Path, bits: u32| path.metadata().is_ok_and(|found| found.mode() & bits == bits);
    let is_public = source.canonicalize().is_ok_and(|file| grants(&file, 0o044) && file.ancestors().skip(1).all(|dir| grants(dir, 0o011)));
    if is_public { 0 } else { 0o077 }
}

impl File for RealFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        assert_may_block();
        loop {
            match self.0.read_at(buf, offset) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                result => return result,
            }
        }
    }

    fn write_all_at(&mut self, buf: &[u8], offset: u64) -> io::Result<()> {
        assert_may_block();
        self.0.write_all_at(buf, offset)
    }

    fn write_all_vectored_at(&mut self, mut slices: &mut [IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        assert_may_block();
        // Skip empty slices, so that a result of zero can only mean a failure.
        IoSlice::advance_slices(&mut slices, 0);
        while !slices.is_empty() {
            let written = retry_on_intr(|| pwritev(&self.0, slices, offset))?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            IoSlice::advance_slices(&mut slices, written);
            offset += written as u64;
        }
        Ok(())
    }

    fn allocate(&mut self, len: u64) -> io::Result<()> {
        let old_len = self.0.metadata()?.len();
        if len <= old_len {
            return Ok(());
        }
        // Reserved blocks count as used, so on a small volume they would cause rejected writes while the log is nearly empty.
        if fstatvfs(&self.0).is_ok_and(|space| space.f_bavail.saturating_mul(space.f_frsize) / FREE_BYTES_PER_RESERVED_BYTE < len - old_len)
        {
            return self.0.set_len(len);
        }
        match retry_on_intr(|| fallocate(&self.0, FallocateFlags::empty(), old_len, len - old_len)) {
            Ok(()) => Ok(()),
            // Preallocation is only an optimization, so fall back to a sparse file. If the disk really fills up, a later write reports it.
            // Release any partly reserved blocks first, because snapshots and epoch files need the space.
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::NOSPC | Errno::DQUOT | Errno::INVAL) => {
                self.0.set_len(old_len)?;
                self.0.set_len(len)
            }
            Err(errno) => Err(errno.into()),
        }
    }

    fn zeroing_block_bytes(&self) -> Option<u64> {
        let overwrites_in_place = fstatfs(&self.0).is_ok_and(|info| IN_PLACE_MAGICS.contains(&(info.f_type as u64)));
        // The file is sparse if `allocate` found the disk nearly full.
        let is_reserved = self.0.metadata().is_ok_and(|own| own.blocks() * 512 >= own.len());
        (overwrites_in_place && is_reserved).then_some(BLOCK_BYTES as u64)
    }

    fn write_zeros(&mut self, range: Range<u64>) -> io::Result<()> {
        // One large write would create large folios in the page cache, and every later append would make a whole folio dirty.
        for offset in range.clone().step_by(BLOCK_BYTES) {
            self.write_all_at(&[0; BLOCK_BYTES][..BLOCK_BYTES.min((range.end - offset) as usize)], offset)?;
        }
        Ok(())
    }

    fn sync_data(&mut self) -> io::Result<()> {
        assert_may_block();
        self.0.sync_data()
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        assert_may_block();
        Ok(self.0.metadata()?.len())
    }

    fn next_data(&self, offset: u64) -> io::Result<Option<u64>> {
        match seek(&self.0, SeekFrom::Data(offset)) {
            Ok(found) => Ok(Some(found)),
            Err(Errno::NXIO) => Ok(None),
            // SEEK_DATA is not supported here, so assume that there is no hole.
            Err(_) => Ok(Some(offset)),
        }
    }

    fn facts(&self) -> io::Result<FileFacts> {
        let metadata = self.0.metadata()?;
        let since_1970 = |time: io::Result<SystemTime>| {
            time.ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok()).map_or(0, |since| since.as_nanos() as u64)
        };
        // FUSE and 9P file systems may assign different inode numbers on each mount.
        let has_lasting_inodes = fstatfs(&self.0).is_ok_and(|info| ![FUSE_MAGIC, V9FS_MAGIC].contains(&(info.f_type as u64)));
        let inode = if has_lasting_inodes { metadata.ino() } else { 0 };
        let identity = FileIdentity { inode, born_ns: since_1970(metadata.created()) };
        Ok(FileFacts { identity, modified_ns: since_1970(metadata.modified()) })
    }

    fn is_at(&self, path: &Path) -> bool {
        // Request only the inode number. If timestamps were queried, Linux would give the next write a fine-grained timestamp, so that
        // every log batch would also dirty the inode.
        let inode = |found: Statx| (found.stx_dev_major, found.stx_dev_minor, found.stx_ino);
        match (statx(CWD, path, AtFlags::empty(), StatxFlags::INO), statx(&self.0, "", AtFlags::EMPTY_PATH, StatxFlags::INO)) {
            (Ok(named), Ok(own)) => inode(named) == inode(own),
            (Err(Errno::NOENT | Errno::NOTDIR), _) => false,
            _ => !self.0.metadata().is_ok_and(|own| own.nlink() == 0),
        }
    }

    fn has_one_name(&self) -> bool {
        self.0.metadata().is_ok_and(|own| own.nlink() == 1)
    }

    fn drop_cached(&self, len: u64) {
        // Ignore errors. Reads then come from the page cache, as they would after a process restart.
        let _ = fadvise(&self.0, 0, len.try_into().ok(), Advice::DontNeed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(debug_assertions)]
    fn an_async_worker_may_use_files_only_during_shutdown() {
        let is_allowed = || std::panic::catch_unwind(assert_may_block).is_ok();
        ForbidFileCalls::until_shutdown();
        assert!(!is_allowed());
        ForbidFileCalls::begin_shutdown();
        assert!(is_allowed());
        let _replica_lock = ForbidFileCalls::new();
        assert!(!is_allowed());
    }

    #[test]
    fn only_a_new_file_counts_as_a_copy() {
        for (inode, born_ns, is_copy, cause) in [
            (7, 500, false, "a reboot, or a volume snapshot"),
            (8, 500, false, "a mount that renumbers inodes"),
            (8, 0, false, "the same, without creation times"),
            (0, 600, false, "a FUSE or 9P mount"),
            (7, 400, false, "a rounded creation time"),
            (7, 5000, false, "a creation time that a journal has lost"),
            (8, 600, true, "a copy"),
            (7, 600, true, "a copy with the inode of its deleted original"),
            (8, 400, true, "a copy on a host with a slow clock"),
        ] {
            assert_eq!(FileIdentity { inode, born_ns }.is_copy_of(FileIdentity { inode: 7, born_ns: 500 }, 1000), is_copy, "{cause}");
        }
    }

    /// The kernel accepts at most 1,024 slices per call, so this write has to be continued.
    #[test]
    fn a_partial_vectored_write_is_continued() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("log");
        let bytes: Vec<u8> = (0..10_000).map(|index| (index % 251) as u8).collect();
        let mut slices: Vec<_> = bytes.chunks(3).map(IoSlice::new).collect();
        RealFileSystem.create(&path).and_then(|mut file| file.write_all_vectored_at(&mut slices, 5)).expect("writable");
        assert_eq!(fs::read(&path).expect("readable")[5..], bytes);
    }

    #[test]
    fn a_file_system_without_locks_does_not_prevent_startup() {
        let held = |locked| is_lock_held(Path::new("/data/paddock.lock"), locked);
        assert!(held(Ok(())).expect("locked"));
        assert!(!held(Err(Errno::WOULDBLOCK)).expect("another process has it"));
        for errno in [Errno::NOLCK, Errno::OPNOTSUPP, Errno::NOSYS] {
            assert!(held(Err(errno)).expect("only a warning"));
        }
        assert!(held(Err(Errno::IO)).is_err());
    }

    #[test]
    fn a_lock_ends_although_its_descriptor_is_shared() {
        let (file, path) = tempfile::NamedTempFile::new().expect("a file").into_parts();
        let _of_a_child = file.try_clone().expect("a descriptor");
        file.lock().expect("free");
        assert!(RealFileSystem.lock(&path).expect("there").is_none());
        drop(RealFile(file));
        assert!(RealFileSystem.lock(&path).expect("there").is_some());
    }
}
