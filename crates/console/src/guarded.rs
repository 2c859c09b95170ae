//! File operations for root that another user cannot redirect. Unless [`identity::is_protected`], they equal those of `std::fs`.
//!
//! A symbolic link that an untrusted user could have placed is followed only to something that this user owns, or to replace a file in
//! that user's directory. A path is resolved one directory at a time, and the operation then uses the open directory, so replacing a part
//! of the path after the check has no effect.
//!
//! Each function fails like its namesake, and with `PermissionDenied` for an unsafe link.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, PROC_SUPER_MAGIC, fstatfs, openat, readlinkat};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};

use crate::bounded::{self, FILE_BYTES_MAX};
use crate::identity::{self, User};
use crate::trust::{untrusted_owner, untrusted_writer};

/// The kernel's limit on the links in one path.
const LINKS_MAX: usize = 40;

/// A link that `user` controls, and that is not known to lead to this user's files.
#[derive(Debug)]
struct UnsafeLink {
    user: User,
    name: OsString,
}

impl std::error::Error for UnsafeLink {}

impl std::fmt::Display for UnsafeLink {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            out,
            "root does not follow the symbolic link {:?}, because user {} controls the link but does not own its target. Remove the \
             link, or use the target's own path",
            self.name, self.user.uid
        )
    }
}

impl From<UnsafeLink> for io::Error {
    fn from(link: UnsafeLink) -> Self {
        Self::new(ErrorKind::PermissionDenied, link)
    }
}

/// The user who controls the link that caused `error`, if an unsafe link caused it.
#[must_use]
pub fn link_user(error: &io::Error) -> Option<User> {
    Some(error.get_ref()?.downcast_ref::<UnsafeLink>()?.user.in_own_group())
}

/// What an operation does if the last part of its path is a link.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LastLink {
    Keep,
    Follow,
    /// Replaces the link's target. The owner of the target's directory can do that too.
    ReplaceTarget,
}

enum Step {
    Enter(OsString),
    /// The target of another user's link has been reached.
    Check(UnsafeLink),
}

/// The state of a path resolution.
struct Walk {
    /// The directory that contains `name`.
    dir: File,
    name: OsString,
    /// What `name` refers to, if it exists.
    entry: Option<File>,
    /// The last untrusted user who owns a directory on the way.
    steering: Option<User>,
    /// Whether another user can change what the path refers to.
    is_exposed: bool,
    /// Whether `name` is a link in `/proc`, such as the target of `/dev/stdin`, which only the kernel can follow.
    is_magic: bool,
}

fn open_entry(dir: &File, name: &OsStr, flags: OFlags) -> io::Result<Option<File>> {
    let open = |more| openat(dir, name, OFlags::PATH | OFlags::CLOEXEC | flags | more, Mode::empty());
    // Only `O_DIRECTORY` triggers an automount.
    match open(OFlags::DIRECTORY).or_else(|_| open(OFlags::empty())) {
        Err(Errno::NOENT) => Ok(None),
        opened => Ok(Some(opened?.into())),
    }
}

fn steps_of(path: &Path) -> impl Iterator<Item = Step> {
    path.iter().rev().map(|name| Step::Enter(name.to_owned()))
}

impl Walk {
    fn along(path: &Path, last: LastLink) -> io::Result<Self> {
        let start = if path.is_absolute() { "/" } else { "." };
        let dir = File::from(openat(CWD, start, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?);
        let mut walk = Self { entry: Some(dir.try_clone()?), dir, name: ".".into(), steering: None, is_exposed: false, is_magic: false };
        let mut steps: Vec<Step> = steps_of(path).collect();
        let mut unproven = Vec::new();
        let mut links = 0;
        while let Some(step) = steps.pop() {
            match step {
                Step::Check(link) => unproven.push(link),
                Step::Enter(name) => walk.enter(name)?,
            }
            let found = walk.entry.as_ref().map(File::metadata).transpose()?;
            // A missing file belongs to whoever can create it.
            let owner = found.as_ref().map_or(walk.dir.metadata()?.uid(), Metadata::uid);
            unproven.retain(|link| link.user.uid != owner);
            if let Some(link) = found.filter(|found| found.is_symlink() && (last != LastLink::Keep || !steps.is_empty())) {
                links += 1;
                if links > LINKS_MAX {
                    return Err(Errno::LOOP.into());
                }
                walk.follow(&link, &mut steps)?;
            }
        }
        if last == LastLink::ReplaceTarget && walk.name != ".." {
            let owner = walk.dir.metadata()?.uid();
            unproven.retain(|link| link.user.uid != owner);
        }
        unproven.pop().map_or(Ok(walk), |link| Err(link.into()))
    }

    fn enter(&mut self, name: OsString) -> io::Result<()> {
        self.dir = self.entry.take().ok_or(Errno::NOENT)?;
        self.entry = open_entry(&self.dir, &name, OFlags::NOFOLLOW)?;
        self.name = if name == "/" { ".".into() } else { name.clone() };
        if let Some(root) = self.entry.as_ref().filter(|_| name == "/") {
            self.dir = root.try_clone()?;
        }
        self.is_magic = false;
        let dir = self.dir.metadata()?;
        let is_roots = self.entry.as_ref().is_some_and(|entry| entry.metadata().is_ok_and(|found| found.uid() == 0));
        let is_sticky = dir.mode() & 0o1000 != 0;
        self.steering = untrusted_owner(&dir).or(self.steering);
        self.is_exposed |= User::owning(&dir).is_some() || (dir.mode() & 0o022 != 0 && !(is_sticky && is_roots));
        Ok(())
    }

    fn follow(&mut self, link: &Metadata, steps: &mut Vec<Step>) -> io::Result<()> {
        let is_in_foreign_link = steps.iter().any(|step| matches!(step, Step::Check(_)));
        if !is_in_foreign_link && fstatfs(&self.dir)?.f_type == PROC_SUPER_MAGIC {
            self.entry = open_entry(&self.dir, &self.name, OFlags::empty())?;
            self.is_magic = true;
            return Ok(());
        }
        let target = readlinkat(self.entry.as_ref().ok_or(Errno::NOENT)?, "", Vec::new())?;
        // The owner of a directory can also rename root's links in it.
        let user = untrusted_owner(&self.dir.metadata()?).or(untrusted_owner(link));
        steps.extend(user.map(|user| Step::Check(UnsafeLink { user, name: self.name.clone() })));
        steps.extend(steps_of(Path::new(OsStr::from_bytes(target.as_bytes()))));
        self.entry = Some(self.dir.try_clone()?);
        Ok(())
    }
}

/// A path by which this process reaches an open file or directory.
#[must_use]
pub fn path_of(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// A path whose directory no other user can replace. Its last part can still be replaced, so an operation must not follow a link there.
pub struct Pinned {
    path: PathBuf,
    /// Keeps `path` valid. `None` if the original path was safe.
    dir: Option<File>,
}

impl Pinned {
    fn new(path: &Path, last: LastLink) -> io::Result<Self> {
        let has_privileges = identity::is_protected() && (geteuid().is_root() || getegid().is_root() || identity::is_searching());
        let walk = has_privileges.then(|| Walk::along(path, last)).transpose()?;
        let Some(walk) = walk.filter(|walk| walk.is_exposed && !walk.is_magic) else {
            return Ok(Self { path: path.to_owned(), dir: None });
        };
        // A rescue chroot may have no /proc. The links have been checked nevertheless.
        let dir = Some(walk.dir).filter(|dir| path_of(dir).exists());
        Ok(Self { path: dir.as_ref().map_or_else(|| path.to_owned(), |dir| path_of(dir).join(walk.name)), dir })
    }

    /// Whether another user could redirect the original path.
    #[must_use]
    pub fn is_exposed(&self) -> bool {
        self.dir.is_some()
    }
}

impl AsRef<Path> for Pinned {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

/// Pins the directory of `path`.
pub fn pin(path: impl AsRef<Path>) -> io::Result<Pinned> {
    Pinned::new(path.as_ref(), LastLink::Keep)
}

/// An untrusted user who can change the file at `path`, or make the path refer to another file.
pub fn controlling_user(path: &Path) -> io::Result<Option<User>> {
    let walk = match Walk::along(&std::path::absolute(path)?, LastLink::Follow) {
        Ok(walk) => walk,
        Err(error) => return link_user(&error).map(Some).ok_or(error),
    };
    let file = walk.entry.ok_or(Errno::NOENT)?.metadata()?;
    let owner = untrusted_owner(&file).or(walk.steering).map(User::in_own_group);
    // Kubernetes mounts a ConfigMap read-only, with a world-writable mode.
    if rustix::fs::fstatvfs(&walk.dir).is_ok_and(|disk| disk.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY)) {
        return Ok(owner);
    }
    Ok(owner.or(untrusted_writer(&file)).or(untrusted_writer(&walk.dir.metadata()?)))
}

/// Makes root act as the user who owns both `source` and `dir`, so that this user's server can read a private copy in `dir`.
#[must_use]
pub fn assume_owner(source: &Path, dir: &Path) -> Option<identity::Assumed> {
    let user = User::owning(&metadata(source).ok().filter(|_| identity::is_protected())?)?.in_own_group();
    metadata(dir).ok().filter(|dir| dir.uid() == user.uid && dir.mode() & 0o200 != 0)?;
    let assumed = user.assume().ok()?;
    if [source, dir].iter().any(|path| path.canonicalize().is_err()) {
        assumed.allow_search().ok()?;
    }
    Some(assumed)
}

/// [`OpenOptions::open`].
pub fn open_with(path: impl AsRef<Path>, options: &OpenOptions) -> io::Result<File> {
    let pinned = Pinned::new(path.as_ref(), LastLink::Follow)?;
    let flags = if pinned.is_exposed() { OFlags::NOFOLLOW } else { OFlags::empty() };
    let file = options.clone().custom_flags(flags.bits().cast_signed()).open(&pinned)?;
    if identity::is_protected() && identity::is_searching() {
        let found = file.metadata()?;
        let user = geteuid().as_raw();
        let is_in_own_dir = pinned.dir.is_some_and(|dir| dir.metadata().is_ok_and(|dir| dir.uid() == user));
        if !(found.is_dir() || found.uid() == user || (is_in_own_dir && found.mode() & 0o004 != 0)) {
            return Err(Errno::ACCESS.into());
        }
    }
    Ok(file)
}

/// [`File::open`]. It also follows another user's link to a file that this user can read.
pub fn open(path: impl AsRef<Path>) -> io::Result<File> {
    open_with(&path, File::options().read(true)).or_else(|error| match link_user(&error) {
        Some(user) => identity::as_user(Some(user), || File::open(path)).map_err(|_| error),
        None => Err(error),
    })
}

/// Opens an empty file for reading and writing. A file that another user may have prepared is replaced, because that user could read it.
pub fn create(path: impl AsRef<Path>, mode: u32) -> io::Result<File> {
    let pinned = Pinned::new(path.as_ref(), LastLink::ReplaceTarget)?;
    if pinned.is_exposed() {
        // If the file remains, the exclusive creation fails.
        let _ = fs::remove_file(&pinned);
    }
    File::options().read(true).write(true).create(true).truncate(true).create_new(pinned.is_exposed()).mode(mode).open(&pinned)
}

/// [`File::create_new`], with the permissions `mode` less the umask.
pub fn create_new(path: impl AsRef<Path>, mode: u32) -> io::Result<File> {
    File::options().read(true).write(true).create_new(true).mode(mode).open(pin(path)?)
}

/// [`fs::read`], up to [`FILE_BYTES_MAX`].
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    bounded::read(open(path)?, FILE_BYTES_MAX)
}

/// [`fs::read_to_string`], up to [`FILE_BYTES_MAX`].
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    bounded::read_text(open(path)?, FILE_BYTES_MAX)
}

/// [`fs::write`].
pub fn write(path: impl AsRef<Path>, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    create(path, 0o666)?.write_all(bytes.as_ref())
}

/// Copies and syncs a file. The copy has at most the permissions of `from`.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut source = open(from)?;
    let mut copy = create(to, source.metadata()?.mode() & 0o777)?;
    io::copy(&mut source, &mut copy)?;
    copy.sync_all()
}

/// [`fs::metadata`].
pub fn metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    let pinned = Pinned::new(path.as_ref(), LastLink::Follow)?;
    if pinned.is_exposed() { fs::symlink_metadata(pinned) } else { fs::metadata(pinned) }
}

/// [`fs::canonicalize`].
pub fn canonicalize(path: impl AsRef<Path>) -> io::Result<PathBuf> {
    let pinned = Pinned::new(path.as_ref(), LastLink::Follow)?;
    if !pinned.is_exposed() {
        return fs::canonicalize(path);
    }
    let entry = File::from(openat(CWD, &pinned.path, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?);
    fs::read_link(path_of(&entry))
}

/// The absolute path of the file that a write to `path` replaces or creates.
pub fn target_of(path: &Path) -> io::Result<PathBuf> {
    let pinned = Pinned::new(path, LastLink::ReplaceTarget)?;
    if let Some(dir) = &pinned.dir {
        return Ok(fs::read_link(path_of(dir))?.join(pinned.path.file_name().unwrap_or_default()));
    }
    let linked = || fs::read_link(path).map_or(path.to_owned(), |link| path.with_file_name("").join(link));
    fs::canonicalize(path).or_else(|_| std::path::absolute(linked()))
}

/// [`fs::create_dir`], with the permissions `mode` less the umask.
pub fn create_dir(path: impl AsRef<Path>, mode: u32) -> io::Result<()> {
    fs::DirBuilder::new().mode(mode).create(pin(path)?)
}

/// Creates a private directory for `user`, who may be unable to write the parent. For `None`, the current user owns the directory.
pub fn create_dir_for(path: &Path, user: Option<User>) -> io::Result<File> {
    create_dir(path, 0o700)?;
    let dir = File::options().read(true).custom_flags((OFlags::NOFOLLOW | OFlags::DIRECTORY).bits().cast_signed()).open(pin(path)?)?;
    if let Some(user) = user {
        // The parent's owner may have put one of root's other directories in its place.
        if fs::read_dir(path_of(&dir))?.next().is_some() {
            return Err(Errno::NOTEMPTY.into());
        }
        fchown(&dir, Some(user.uid), Some(user.gid))?;
    }
    Ok(dir)
}

/// [`fs::create_dir_all`].
pub fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    let path = path.as_ref();
    if !identity::is_protected() || path.as_os_str().is_empty() {
        return fs::create_dir_all(path);
    }
    match metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => path.parent().map_or(Ok(()), create_dir_all)?,
        found => return if found?.is_dir() { Ok(()) } else { Err(Errno::EXIST.into()) },
    }
    create_dir(path, 0o777).or_else(|error| if path.is_dir() { Ok(()) } else { Err(error) })
}

/// The permissions of a new directory for znode data: none for others. The umask decides those of the group.
pub const PRIVATE_DIR_MODE: u32 = 0o770;

/// Like [`create_dir_all`], but the last directory gets [`PRIVATE_DIR_MODE`]. An existing directory keeps its mode.
pub fn create_private_dir(path: impl AsRef<Path>) -> io::Result<()> {
    let path = path.as_ref();
    path.parent().map_or(Ok(()), create_dir_all)?;
    create_dir(path, PRIVATE_DIR_MODE).or_else(|error| if path.is_dir() { Ok(()) } else { Err(error) })
}

/// [`fs::rename`].
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    fs::rename(pin(from)?, pin(to)?)
}

/// [`fs::hard_link`].
pub fn hard_link(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    fs::hard_link(pin(from)?, pin(to)?)
}

/// [`fs::remove_file`].
pub fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    fs::remove_file(pin(path)?)
}

/// [`fs::remove_dir`].
pub fn remove_dir(path: impl AsRef<Path>) -> io::Result<()> {
    fs::remove_dir(pin(path)?)
}

/// [`fs::remove_dir_all`].
pub fn remove_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    fs::remove_dir_all(pin(path)?)
}

/// [`fs::set_permissions`].
pub fn set_permissions(path: impl AsRef<Path>, permissions: fs::Permissions) -> io::Result<()> {
    if !identity::is_protected() {
        return fs::set_permissions(path, permissions);
    }
    open_with(path, File::options().read(true))?.set_permissions(permissions)
}

/// Gives `file` the owner and group of `like`. Only root can change the owner, so other users change just the group, if they may.
pub fn copy_owner(like: &Metadata, file: &File) {
    if file.metadata().is_ok_and(|own| (own.uid(), own.gid()) != (like.uid(), like.gid())) {
        let _ = fchown(file, Some(like.uid()), Some(like.gid())).or_else(|_| fchown(file, None, Some(like.gid())));
    }
}
