//! Derives a command's identity from the owners of its data directories. Every function here may wait for the data disk.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use rustix::fs::{Access, AtFlags, CWD, accessat};

use super::DataUse;
use crate::console::identity::{self, Assumed, NOBODY, User};
use crate::console::{guarded, trust};
use crate::storage::directory::VERSION_DIR;
use crate::storage::inventory::Treatment;

/// The identity of a command, and what to tell the operator about it.
pub(super) struct IdentityPlan {
    pub(super) user: User,
    /// Whether the user's own data is below a directory that the user cannot search.
    needs_search: bool,
    /// The new data directories that `user` cannot write, each with the user who writes it instead.
    creators: Vec<(PathBuf, User)>,
    pub(super) notes_on_success: Vec<String>,
    pub(super) notes_on_failure: Vec<String>,
}

impl IdentityPlan {
    pub(super) fn without_data(user: User) -> Self {
        Self { user, needs_search: false, creators: Vec::new(), notes_on_success: Vec::new(), notes_on_failure: Vec::new() }
    }

    pub(super) fn assume(&self) -> io::Result<Assumed> {
        let assumed = self.user.assume()?;
        if self.needs_search {
            assumed.allow_search()?;
        }
        identity::set_creators(self.creators.clone());
        Ok(assumed)
    }
}

/// A command's `dataDir`, and its `dataLogDir` if that is another directory.
pub(super) struct DataDirs {
    pub(super) dirs: Vec<PathBuf>,
    pub(super) data_use: DataUse,
    pub(super) author: Option<User>,
    /// The owner of the configuration, even if root trusts that user.
    pub(super) config_owner: Option<User>,
}

impl DataDirs {
    /// Returns `None` if the command keeps root's identity.
    pub(super) fn plan(&self) -> Option<IdentityPlan> {
        let user = self.choose()?;
        let is_own = |dir: &&PathBuf| self.owner(dir).is_some_and(|owner| owner.uid == user.uid) && guarded::metadata(dir).is_ok();
        let is_hidden = |dir: &PathBuf| identity::as_user(Some(user), || std::path::absolute(dir)?.metadata()).is_err();
        let mut plan = IdentityPlan { needs_search: self.dirs.iter().filter(is_own).any(is_hidden), ..IdentityPlan::without_data(user) };
        if user.uid == 0 {
            return Some(plan);
        }
        for (position, dir) in self.dirs.iter().enumerate() {
            // If root itself has named the dataLogDir, a restore prepares that directory for the server's user.
            let is_prepared = position > 0 && self.data_use == DataUse::Restores && self.author.is_none();
            let Some(creator) = self.creator(dir, user).filter(|_| !is_prepared) else { continue };
            plan.creators.push((dir.clone(), creator));
            plan.notes_on_success.extend((creator.uid == 0).then(|| {
                format!(
                    "{} belongs to root, because user {} could not have created it. Check that it is the intended directory, and give it \
                     to the server's user with chown -R before you start the server",
                    dir.display(),
                    user.uid
                )
            }));
        }
        let is_left = |dir: &&PathBuf| plan.creators.iter().all(|(new, _)| new != *dir);
        plan.notes_on_failure = Vec::from_iter(self.dirs.iter().filter(is_left).find_map(|dir| self.obstacle(dir, user)));
        Some(plan)
    }

    fn choose(&self) -> Option<User> {
        let owner = self.dirs.iter().filter_map(|dir| self.owner(dir)).min_by_key(|owner| owner.uid == 0);
        // A server has run as root in another user's directory. That user can feign this by renaming a file, and so must be trusted.
        let is_trusted = self.author.is_none() && owner.is_some_and(|owner| trust::program_owners().contains(&owner.uid));
        let is_roots = |file: PathBuf| file.symlink_metadata().is_ok_and(|found| found.uid() == 0);
        if (is_trusted || !trust::is_enforced()) && self.dirs.iter().flat_map(|dir| entries(&dir.join(VERSION_DIR))).any(is_roots) {
            return None;
        }
        match (self.author, owner) {
            (Some(author), Some(owner)) if author.uid == NOBODY && owner.uid != 0 => Some(owner),
            (Some(author), Some(owner)) if author.uid == owner.uid && owner.gid != 0 => Some(owner),
            (author, owner) => author.or(owner).or_else(|| self.config_owner.filter(|user| self.is_new_for(*user))),
        }
    }

    /// Whether the command creates `dataDir`, and `user` could do so too. That user's server must then be able to write the directory.
    fn is_new_for(&self, user: User) -> bool {
        let is_creating = matches!(self.data_use, DataUse::Restores | DataUse::Initializes);
        let missing = self.dirs.first().and_then(|dir| std::path::absolute(dir).ok()).filter(|dir| is_creating && !dir.exists());
        missing.is_some_and(|dir| dir.ancestors().find(|path| path.exists()).is_some_and(|parent| may_write(user, parent)))
    }

    /// The user who ran the server in `dir` or, without data, the owner of `dir`. The result is root only to select a group.
    fn owner(&self, dir: &Path) -> Option<User> {
        let owner = |path: &Path| guarded::metadata(path).map_or_else(|error| guarded::link_user(&error), |found| User::owning(&found));
        let data = dir.join(VERSION_DIR);
        let mut files = entries(&data).peekable();
        if files.peek().is_none() {
            let group = || dir.metadata().ok().filter(|found| found.uid() == 0 && found.gid() != 0).map(|found| User::new(0, found.gid()));
            return owner(dir).or_else(group);
        }
        let is_shared = data.metadata().is_ok_and(|found| found.mode() & 0o022 != 0);
        let user = owner(&data).or_else(|| files.filter(|_| is_shared).find_map(|file| owner(&file)));
        // To replace `version-2`, the user must be able to write the directory above.
        user.filter(|_| self.data_use != DataUse::Initializes || owner(dir).is_some())
    }

    /// Who writes `dir` if it is missing or empty, and `user` can reach but not write it. `user` may have chosen the path, and so must
    /// not receive the directory.
    fn creator(&self, dir: &Path, user: User) -> Option<User> {
        let blank = match self.data_use {
            DataUse::Restores => Treatment::BlankForRestore,
            DataUse::Initializes => Treatment::BlankForInitialize,
            DataUse::Nothing | DataUse::Asks | DataUse::Works | DataUse::Copies => return None,
        };
        let dir = std::path::absolute(dir).ok()?;
        let existing = dir.ancestors().find(|path| !path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound))?;
        // After a missing directory, `..` would lead to directories that were not examined.
        if dir.strip_prefix(existing).ok()?.components().any(|part| part == Component::ParentDir) {
            return None;
        }
        // A link in /proc can skip directories that the user cannot search.
        let real = guarded::canonicalize(existing).ok()?;
        let found = real.metadata().ok().filter(fs::Metadata::is_dir)?;
        identity::as_user(Some(user), || real.join(".").metadata()).ok()?;
        if found.uid() == user.uid || may_write(user, &real) {
            return None;
        }
        let root = User::new(0, 0);
        if existing != dir {
            return Some(root);
        }
        let is_empty_dir = |path: &Path| !path.is_symlink() && path.read_dir().is_ok_and(|mut entries| entries.next().is_none());
        let is_harmless = |entry: fs::DirEntry| blank.applies_to(&entry.file_name().to_string_lossy()) || is_empty_dir(&entry.path());
        real.read_dir().ok()?.all(|entry| entry.is_ok_and(is_harmless)).then(|| User::owning(&found).unwrap_or(root))
    }

    /// Explains a failure that the identity may have caused, because root does not expect "Permission denied". The text names nothing
    /// above a data directory, and does not advise giving away a directory that another user has chosen.
    fn obstacle(&self, dir: &Path, user: User) -> Option<String> {
        let variable = trust::VARIABLE;
        let data = dir.join(VERSION_DIR);
        let ran = format!("the command ran as user {}", user.uid);
        if let Some(error) = guarded::metadata(&data).err().filter(|error| guarded::link_user(error).is_some()) {
            return Some(format!("{ran}. In {}, {error}", data.display()));
        }
        let is_foreign = |path: &Path| path.metadata().is_ok_and(|found| found.uid() != user.uid);
        let fact = match [&data, dir].into_iter().find(|path| path.exists()) {
            Some(top) => {
                format!("does not own {}", [top.to_owned()].into_iter().chain(entries(&data)).find(|path| is_foreign(path))?.display())
            }
            None if dir.ancestors().find(|path| path.exists()).is_some_and(is_foreign) => format!("may not create {}", dir.display()),
            None => return None,
        };
        Some(match self.author {
            Some(_) => format!(
                "{ran}, who controls the configuration but {fact}. If permission was denied, and you trust that user, set {variable}=true"
            ),
            None => format!(
                "{ran}, who owns the data but {fact}. If permission was denied, give the data directories to the server's user. If the \
                 server runs as root, set {variable}=true"
            ),
        })
    }
}

fn may_write(user: User, dir: &Path) -> bool {
    identity::as_user(Some(user), || Ok(accessat(CWD, dir, Access::WRITE_OK, AtFlags::EACCESS)?)).is_ok()
}

fn entries(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path())
}
