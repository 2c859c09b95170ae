//! Finds a disk for temporary data, and manages the private directory of a temporary store or of a backup in transit.
//!
//! The directory holds a copy of every znode, so it must not outlive the command. A child process removes it if the command is killed. If
//! that process dies too, as in a power failure, the next command that needs a temporary store in the same place removes it.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::fs::{OFlags, statfs};
use rustix::process::geteuid;

use crate::commands::outcome::print_notes;
use crate::console::guarded;
use crate::console::identity::{as_caller, assumed_user};
use crate::storage::inventory;
use crate::storage::space::DiskSpace;

/// The first part of the name of a temporary store's directory.
pub(crate) const PREFIX: &str = inventory::REPLAY;
/// The subdirectory with the data.
const STORE: &str = "store";
/// The magic numbers of tmpfs and ramfs. Their files would count against the command's memory limit.
const MEMORY_FILE_SYSTEMS: [u32; 2] = [0x0102_1994, 0x8584_58f6];
/// The space that stays free for a server on the same disk. On a small disk, it is a twentieth of the disk instead.
const RESERVE_BYTES: u64 = 256 << 20;
const SHELL: &str = "/bin/sh";
/// Waits until the command closes the pipe or ends. The paths are relative, because another user may be able to rename the directory.
const REMOVAL: &str = "trap '' HUP INT TERM; read -r line; rm -rf ./store && rmdir \"../$1\"";

/// Calls `create` for the first suitable directory among `TMPDIR`, `near`, `/var/tmp` and `/tmp`. Returns `None` if each of them is in
/// memory or unusable.
pub(crate) fn on_disk<T>(near: Option<&Path>, create: impl Fn(&Path) -> io::Result<T>) -> Option<T> {
    let is_on_disk = |dir: &Path| !statfs(dir).is_ok_and(|found| MEMORY_FILE_SYSTEMS.contains(&(found.f_type as u32)));
    if let Some(dir) = std::env::var_os("TMPDIR").filter(|dir| !dir.is_empty()).map(PathBuf::from).filter(|dir| is_on_disk(dir)) {
        match create(&dir) {
            Ok(created) => return Some(created),
            // Root's own directory is closed to the user as whom root acts.
            Err(error) if error.kind() == ErrorKind::PermissionDenied && assumed_user().is_some() => {}
            Err(error) => print_notes(&[format!("TMPDIR is not used, because no files can be created in {}: {error}", dir.display())]),
        }
    }
    let others = near.into_iter().chain(["/var/tmp", "/tmp"].map(Path::new));
    others.filter(|dir| is_on_disk(dir) && has_space(dir)).find_map(|dir| create(dir).ok())
}

fn has_space(dir: &Path) -> bool {
    let disk = DiskSpace::of(dir);
    disk.free_bytes >= RESERVE_BYTES.min(disk.bytes / 20)
}

/// An open directory.
struct OpenDirectory {
    file: File,
    /// A path that other users cannot redirect, and that needs no permission for the directories above.
    path: PathBuf,
}

impl OpenDirectory {
    fn open(path: &Path) -> io::Result<Self> {
        let flags = (OFlags::NOFOLLOW | OFlags::DIRECTORY).bits().cast_signed();
        let file = File::options().read(true).custom_flags(flags).open(guarded::pin(path)?)?;
        // A rescue chroot may have no /proc.
        let path = Some(guarded::path_of(&file)).filter(|pinned| pinned.exists()).unwrap_or_else(|| path.to_owned());
        Ok(Self { file, path })
    }

    /// Opens a directory that only the current user can enter.
    fn open_private(path: &Path) -> io::Result<Self> {
        let dir = Self::open(path)?;
        let found = dir.file.metadata()?;
        if found.uid() != geteuid().as_raw() || found.mode() & 0o077 != 0 {
            return Err(io::Error::other("its file system does not keep a directory private"));
        }
        Ok(dir)
    }

    /// Removes this directory, whose name is `path`. The store is created after the lock is taken, so a directory without it stays.
    fn remove_with_store(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(self.path.join(STORE))?;
        guarded::remove_dir(path)
    }
}

/// The directory of a temporary store. It is locked, and is removed when this value is dropped.
pub(crate) struct ScratchDirectory {
    path: PathBuf,
    private: OpenDirectory,
    store: OpenDirectory,
    /// `None` on a system without a shell.
    remover: Option<Child>,
}

impl ScratchDirectory {
    pub(super) fn create(parent: &Path) -> io::Result<Self> {
        remove_abandoned(parent);
        let name = format!("{PREFIX}{:016x}", fastrand::u64(..));
        let path = parent.join(&name);
        guarded::create_dir(&path, 0o700)?;
        let prepare = || {
            let private = OpenDirectory::open_private(&path)?;
            // On a file system without such locks, `remove_abandoned` cannot get the lock either.
            let _ = private.file.lock();
            fs::create_dir(private.path.join(STORE))?;
            let store = OpenDirectory::open(&private.path.join(STORE))?;
            // In root's commands, RocksDB's threads can act as another user than this thread. The outer directory keeps all others out.
            store.file.set_permissions(Permissions::from_mode(0o777))?;
            let remover = start_remover(&private.path, &name).ok();
            Ok(Self { path: path.clone(), private, store, remover })
        };
        prepare().inspect_err(|_| _ = guarded::remove_dir(&path))
    }

    /// Creates the directory on a disk if possible, and otherwise in memory, as in a container with a read-only root.
    pub(crate) fn anywhere(near: Option<&Path>) -> io::Result<Self> {
        on_disk(near, Self::create).map_or_else(|| Self::create(&std::env::temp_dir()), Ok)
    }

    /// The directory for files that are accessed through `guarded`.
    pub(crate) fn content(&self) -> PathBuf {
        self.path.join(STORE)
    }

    /// The empty directory for the engine.
    pub(super) fn store(&self) -> &Path {
        &self.store.path
    }

    /// The directory's name for messages.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn has_space(&self) -> bool {
        has_space(self.store())
    }
}

impl Drop for ScratchDirectory {
    fn drop(&mut self) {
        // If this fails, the remover tries again. Waiting closes its input.
        let _ = as_caller(|| self.private.remove_with_store(&self.path));
        self.remover.iter_mut().for_each(|remover| _ = remover.wait());
    }
}

fn start_remover(dir: &Path, name: &str) -> io::Result<Child> {
    let mut command = assumed_user().map_or_else(|| Command::new(SHELL), |user| user.command(SHELL));
    command.args(["-c", REMOVAL, "paddock-cleanup", name]).env_clear().env("PATH", "/usr/bin:/bin").current_dir(dir);
    // In its own process group, it survives a signal to the command's group.
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
    as_caller(|| command.spawn())
}

/// Removes the current user's temporary stores that no running command has locked.
fn remove_abandoned(parent: &Path) {
    let entries = parent.read_dir().into_iter().flatten().flatten();
    for path in entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX)).map(|entry| entry.path()) {
        if let Some(dir) = OpenDirectory::open_private(&path).ok().filter(|dir| dir.file.try_lock().is_ok()) {
            let _ = dir.remove_with_store(&path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(parent: &Path) -> ScratchDirectory {
        let dir = ScratchDirectory::create(parent).expect("writable");
        fs::write(dir.store().join("1.sst"), "secret").expect("writable");
        dir
    }

    #[test]
    fn a_temporary_store_is_private_and_is_removed_even_if_it_is_never_dropped() {
        let parent = tempfile::tempdir().expect("a directory");
        let dir = filled(parent.path());
        assert_eq!(dir.path().metadata().expect("there").mode() & 0o777, 0o700);
        drop(dir);
        let mut dir = filled(parent.path());
        // The end of a process closes the pipe in the same way.
        dir.remover.take().expect("a shell").wait().expect("a child");
        assert_eq!(parent.path().read_dir().expect("there").count(), 0);
    }

    #[test]
    fn only_abandoned_stores_are_removed_by_the_next_command() {
        let parent = tempfile::tempdir().expect("a directory");
        let running = filled(parent.path());
        let [abandoned, other] = [format!("{PREFIX}1"), "other".to_owned()].map(|name| parent.path().join(name));
        for dir in [&abandoned, &other] {
            guarded::create_dir(dir, 0o700).and_then(|()| fs::create_dir(dir.join(STORE))).expect("writable");
        }
        std::os::unix::fs::symlink(&other, parent.path().join(format!("{PREFIX}2"))).expect("writable");
        let _next = filled(parent.path());
        assert_eq!([running.path(), &abandoned, &other].map(|dir| dir.join(STORE).exists()), [true, false, true]);
    }
}
