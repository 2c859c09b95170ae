//! Lets a command that root started act as another user, so that the kernel checks each file access against that user's permissions.
//!
//! The identity belongs to the calling thread, and new threads inherit it. The real user ID stays 0, so the other user can neither trace
//! nor signal the process. A child process could regain root for the same reason, and must be started with [`User::command`].

use std::ffi::CString;
use std::fs::Metadata;
use std::io;
use std::marker::PhantomData;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{LazyLock, OnceLock};

use procfs::process::Process;
use rustix::process::{Gid, Signal, Uid, getegid, geteuid, getgid, getgroups, getuid};
use rustix::thread::{CapabilitySet, CapabilitySets, capabilities, set_capabilities};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

/// The ID of `nobody`, who stands in for the unknown users that can write a group-writable or world-writable file.
pub const NOBODY: u32 = 65534;
const SECCOMP_MODE_FILTER: u32 = 2;

static IS_PROTECTED: AtomicBool = AtomicBool::new(false);
static CREATORS: OnceLock<Vec<(PathBuf, User)>> = OnceLock::new();

/// Turns on identity changes and the checks in [`crate::guarded`], if this process runs as root. Root without capabilities, as in some
/// containers, counts as an ordinary user.
pub fn protect_root() {
    let is_capable = |sets: CapabilitySets| sets.permitted.intersects(CapabilitySet::SETUID | CapabilitySet::DAC_OVERRIDE);
    if getuid().is_root() && capabilities(None).map_or(true, is_capable) {
        IS_PROTECTED.store(true, Ordering::Relaxed);
        // The owners are determined now, before a change of identity or an upgrade can hide the program.
        let _ = crate::trust::program_owners();
    }
}

/// Whether [`protect_root`] took effect.
#[must_use]
pub fn is_protected() -> bool {
    IS_PROTECTED.load(Ordering::Relaxed)
}

/// Whether this thread acts as another user, but has kept root's ability to read and search.
pub(crate) fn is_searching() -> bool {
    !geteuid().is_root() && capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::DAC_READ_SEARCH))
}

/// A user and a primary group. Neither needs a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct User {
    /// The user ID.
    pub uid: u32,
    /// The group ID.
    pub gid: u32,
}

impl User {
    /// The user with these IDs.
    #[must_use]
    pub fn new(uid: u32, gid: u32) -> Self {
        Self { uid, gid }
    }

    /// The owner and group of a file, unless root owns it.
    #[must_use]
    pub fn owning(file: &Metadata) -> Option<Self> {
        // In a user namespace, the files of the host's root have another ID.
        static SYSTEM: LazyLock<u32> = LazyLock::new(|| std::fs::metadata("/").map_or(0, |root| root.uid()));
        (file.uid() != 0 && file.uid() != *SYSTEM).then(|| Self::new(file.uid(), file.gid()))
    }

    /// A user other than root who can change a file, or replace the entries of a directory.
    #[must_use]
    pub fn writing(file: &Metadata) -> Option<Self> {
        Self::owning(file).map(Self::in_own_group).or(Self::sharing(file))
    }

    /// A stand-in for the users besides the owner who can change a file, or replace the entries of a directory.
    pub(crate) fn sharing(file: &Metadata) -> Option<Self> {
        let is_sticky = file.is_dir() && file.mode() & 0o1000 != 0;
        let is_shared = file.mode() & 0o002 != 0 || (file.mode() & 0o020 != 0 && file.gid() != 0);
        let stand_in = Self::new(NOBODY, if file.gid() == 0 { NOBODY } else { file.gid() });
        (is_shared && !is_sticky && (file.is_file() || file.is_dir())).then_some(stand_in)
    }

    /// Whether the group is the user's private group, which many distributions let write the user's new files.
    pub(crate) fn has_group_alone(self) -> bool {
        match (nix::unistd::User::from_uid(self.uid.into()), nix::unistd::Group::from_gid(self.gid.into())) {
            (Ok(Some(user)), Ok(Some(group))) => group.name == user.name && group.mem.iter().all(|member| *member == user.name),
            (Ok(None), Ok(None)) => self.uid == self.gid,
            _ => false,
        }
    }

    /// Replaces a group that the user is not a member of. For example, `chown USER` leaves a file in root's group.
    pub(crate) fn in_own_group(self) -> Self {
        match self.account() {
            Some((primary, groups)) if !groups.contains(&Gid::from_raw(self.gid)) => Self::new(self.uid, primary),
            None if self.gid == 0 => Self::new(self.uid, NOBODY),
            _ => self,
        }
    }

    /// The primary group and all groups, according to the user database.
    fn account(self) -> Option<(u32, Vec<Gid>)> {
        let entry = nix::unistd::User::from_uid(self.uid.into()).ok()??;
        let groups = nix::unistd::getgrouplist(&CString::new(entry.name).ok()?, entry.gid).ok()?;
        Some((entry.gid.as_raw(), groups.into_iter().map(|group| Gid::from_raw(group.as_raw())).collect()))
    }

    /// Makes this thread act as the user until the result is dropped. Does nothing unless [`is_protected`].
    ///
    /// # Errors
    /// When root may not change its identity.
    pub fn assume(self) -> io::Result<Assumed> {
        if is_protected() {
            check_filter().map_err(|error| io::Error::new(error.kind(), format!("cannot act as user {}: {error}", self.uid)))?;
        }
        let assumed = Assumed::current()?;
        if is_protected() {
            let groups = self.account().unwrap_or_default().1;
            switch(self, &groups).map_err(|error| io::Error::new(error.kind(), format!("cannot act as user {}: {error}", self.uid)))?;
        }
        Ok(assumed)
    }

    /// Like [`Self::assume`], but neither this thread nor its child processes can become root again.
    ///
    /// # Errors
    /// When root may not change its identity.
    pub fn assume_permanently(self) -> io::Result<()> {
        check_filter()?;
        let uid = Uid::from_raw(self.uid);
        let gid = Gid::from_raw(self.gid);
        set_thread_groups(&self.account().unwrap_or_default().1)?;
        set_thread_res_gid(gid, gid, gid)?;
        Ok(set_thread_res_uid(uid, uid, uid)?)
    }

    /// A command that runs as this user, without the secrets in root's environment. It must be spawned by a thread that acts as root.
    #[must_use]
    pub fn command(self, program: &str) -> Command {
        let mut command = Command::new(program);
        let paths = std::env::vars_os().filter(|(name, _)| name == "PATH" || name == "LD_LIBRARY_PATH");
        command.uid(self.uid).gid(self.gid).current_dir("/").env_clear().envs(paths);
        command
    }
}

/// A system call filter, such as systemd's `~@privileged`, kills a process that changes its identity. A child process finds that out.
fn check_filter() -> io::Result<()> {
    static IS_FATAL: LazyLock<bool> = LazyLock::new(|| {
        let status = Process::myself().and_then(|process| process.status());
        let has_filter = status.is_ok_and(|status| status.seccomp == Some(SECCOMP_MODE_FILTER));
        // A child that survives the change fails to execute a directory, and so runs no program.
        let probe = || Command::new("/").uid(geteuid().as_raw()).gid(getegid().as_raw()).status();
        has_filter && probe().is_ok_and(|status| status.signal() == Some(Signal::SYS.as_raw()))
    });
    if *IS_FATAL { Err(io::Error::new(io::ErrorKind::PermissionDenied, "a system call filter forbids changing the user")) } else { Ok(()) }
}

fn switch(user: User, groups: &[Gid]) -> io::Result<()> {
    set_thread_res_uid(None, Uid::ROOT, None)?;
    if getgroups()? != groups {
        set_thread_groups(groups)?;
    }
    set_thread_res_gid(None, Gid::from_raw(user.gid), None)?;
    Ok(set_thread_res_uid(None, Uid::from_raw(user.uid), None)?)
}

/// Restores the thread's previous identity when it is dropped.
#[must_use]
pub struct Assumed {
    previous: Option<(User, Vec<Gid>, bool)>,
    _same_thread: PhantomData<*const ()>,
}

impl Assumed {
    fn current() -> io::Result<Self> {
        let user = User::new(geteuid().as_raw(), getegid().as_raw());
        let previous = if is_protected() { Some((user, getgroups()?, is_searching())) } else { None };
        Ok(Self { previous, _same_thread: PhantomData })
    }

    /// Lets the user reach its own files below a root-only directory, such as a container's volume on the host. The capability also
    /// allows reading other files, which [`crate::guarded`] refuses.
    ///
    /// # Errors
    /// When root lacks the capability.
    pub fn allow_search(&self) -> io::Result<()> {
        Ok(set_capabilities(None, CapabilitySets { effective: CapabilitySet::DAC_READ_SEARCH, ..capabilities(None)? })?)
    }
}

impl Drop for Assumed {
    fn drop(&mut self) {
        let Some((user, groups, was_searching)) = &self.previous else { return };
        if let Err(error) = switch(*user, groups).and_then(|()| if *was_searching { self.allow_search() } else { Ok(()) }) {
            crate::message(format_args!("paddock: cannot return to user {}, so it is unsafe to continue: {error}", user.uid));
            std::process::exit(1);
        }
    }
}

/// Runs `work` as the user who started the command. It may use only paths that this user chose, through [`crate::guarded`].
pub fn as_caller<T>(work: impl FnOnce() -> T) -> T {
    let assumed = (is_protected() && !geteuid().is_root()).then(Assumed::current).and_then(Result::ok);
    if assumed.is_some() {
        // After a failure, `work` has fewer permissions, and reports the access that was denied.
        let _ = switch(User::new(0, getgid().as_raw()), &[]);
    }
    work()
}

/// Runs `work` as `user`, or with the current identity for `None`.
///
/// # Errors
/// When root may not change its identity, or `work` fails.
pub fn as_user<T>(user: Option<User>, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let _assumed = user.map(User::assume).transpose()?;
    work()
}

/// Records the new directories that the command's user cannot write, each with the user who writes it instead.
pub fn set_creators(creators: Vec<(PathBuf, User)>) {
    let _ = CREATORS.set(creators);
}

/// The user who writes the new directory `dir`, if that is not the command's user. The directory has no data to delete.
///
/// The path must equal a recorded path, so a configuration that was changed after the check gains nothing.
#[must_use]
pub fn creator_of(dir: &Path) -> Option<User> {
    CREATORS.get()?.iter().find(|(new, _)| new == dir).map(|(_, user)| *user)
}

/// The user as whom this thread acts on behalf of root.
#[must_use]
pub fn assumed_user() -> Option<User> {
    (is_protected() && !geteuid().is_root()).then(|| User::new(geteuid().as_raw(), getegid().as_raw()))
}

/// Gives up the terminal and the inherited file descriptors, so that another user's program cannot use them. Call it before opening files.
///
/// # Errors
/// When this process leads a process group.
pub fn detach() -> io::Result<()> {
    rustix::process::setsid()?;
    // `procfs` skips a descriptor whose target it cannot read, and none may stay open.
    let entries = std::fs::read_dir("/proc/self/fd")?.flatten();
    let open: Vec<i32> = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    for descriptor in open.into_iter().filter(|descriptor| *descriptor > 2) {
        // The listing's own descriptor is already closed.
        let _ = nix::unistd::close(descriptor);
    }
    Ok(())
}
