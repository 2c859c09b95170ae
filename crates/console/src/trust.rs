//! Tells whose files root may treat as its own. Commands, scripts and the agent share this test: `docs/internals/identity.md`.
//!
//! Root trusts a user who controls the running program, because that user can already run any code as root.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use rustix::fs::{StatVfsMountFlags, statvfs};

use crate::guarded;
use crate::identity::{self, NOBODY, User};

/// If this variable is `true`, root treats all configuration and environment files as its own.
pub const VARIABLE: &str = "PADDOCK_TRUST_CONFIG";
/// The script that has started this program. `bin/zkEnv.sh` sets it.
const SCRIPT_VARIABLE: &str = "PADDOCK_ENV_SCRIPT";

/// Whether this process is root, and has not been told to trust every user's settings.
#[must_use]
pub fn is_enforced() -> bool {
    identity::is_protected() && !std::env::var(VARIABLE).is_ok_and(|value| value == "true")
}

/// The users who own the running binary or script, or a directory above either.
#[must_use]
pub fn program_owners() -> &'static [u32] {
    static OWNERS: LazyLock<Vec<u32>> = LazyLock::new(|| {
        // If the binary was deleted, anybody may have created a file at its path.
        let inode = |path: &Path| path.metadata().ok().map(|found| (found.dev(), found.ino()));
        let binary = std::env::current_exe().ok().filter(|path| inode(path) == inode(Path::new("/proc/self/exe")));
        let programs = [binary, std::env::var_os(SCRIPT_VARIABLE).map(PathBuf::from)];
        programs.iter().flatten().flat_map(|program| owners_along(program)).collect()
    });
    &OWNERS
}

/// Permission bits prove no control: anybody may write to `/tmp`, but nobody can replace another user's file there.
fn owners_along(program: &Path) -> Vec<u32> {
    let is_writable = |part: &&Path| statvfs(*part).is_ok_and(|disk| !disk.f_flag.contains(StatVfsMountFlags::RDONLY));
    let Ok(program) = program.canonicalize() else { return Vec::new() };
    let owners = program.ancestors().filter(is_writable).filter_map(|part| User::owning(&part.symlink_metadata().ok()?));
    // In a user namespace, this ID stands for every unmapped owner.
    owners.map(|owner| owner.uid).filter(|uid| *uid != NOBODY).collect()
}

/// The owner of a file, unless that is root or a user who controls the program.
pub(crate) fn untrusted_owner(file: &Metadata) -> Option<User> {
    User::owning(file).filter(|owner| !program_owners().contains(&owner.uid))
}

/// Like [`User::writing`], but leaves out the users who control the program.
#[must_use]
pub fn untrusted_writer(file: &Metadata) -> Option<User> {
    match User::owning(file) {
        Some(owner) if untrusted_owner(file).is_none() => {
            User::sharing(file).filter(|_| file.mode() & 0o002 != 0 || !owner.has_group_alone())
        }
        _ => User::writing(file),
    }
}

/// The untrusted user who can write the configuration at `path`, or who controls a link on the way to it.
#[must_use]
pub fn author(path: &Path) -> Option<User> {
    is_enforced().then(|| guarded::metadata(path).map_or_else(|error| guarded::link_user(&error), |found| untrusted_writer(&found)))?
}
