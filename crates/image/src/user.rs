//! Chooses the server's user when the container starts as root, and ensures that this user can access the directories.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;

use paddock_console::guarded;

use crate::container::Container;
use crate::plan::Plan;
use crate::style::Style;
use crate::{official, say};

/// The user and the group of the server.
///
/// The official image changes the owner of its volumes. Data from another image keeps its owner, so that a rollback to that image works.
pub(crate) fn choose(container: &Container, plan: &Plan) -> (u32, u32) {
    let usual = plan.style.user();
    if plan.style == Style::Official && !plan.takes_found_dirs(container) {
        return usual;
    }
    let found = [&plan.dirs.data, &plan.dirs.log].into_iter().find_map(|dir| data_in(dir));
    found.filter(|found| found.uid() != usual.0).map_or(usual, |found| (found.uid(), found.gid()))
}

/// Finds `version-2`. In another user's directory, root's `version-2` counts only if it has data. That user could otherwise rename
/// `lost+found`, and have the server run as root.
fn data_in(dir: &Path) -> Option<fs::Metadata> {
    let path = dir.join("version-2");
    let found = fs::symlink_metadata(guarded::pin(&path).ok()?).ok()?;
    let is_data = |entry: fs::DirEntry| ["snapshot.", "log."].iter().any(|start| entry.file_name().to_string_lossy().starts_with(start));
    (found.uid() != 0 || dir.metadata().ok()?.uid() == 0 || fs::read_dir(path).ok()?.flatten().any(is_data)).then_some(found)
}

/// Makes `user` the owner of the directories. A failure, as on NFS, is only reported, because they may be writable anyway.
pub(crate) fn admit(container: &Container, plan: &Plan, user: u32) {
    let report = |dir: &Path, result: io::Result<()>| {
        if let Err(error) = result {
            say(format_args!("cannot change the owner of {} to user {user}: {error}", dir.display()));
        }
    };
    if plan.style == Style::Official && !plan.takes_found_dirs(container) {
        for name in ["ZOO_DATA_DIR", "ZOO_DATA_LOG_DIR", "ZOO_LOG_DIR"].into_iter().filter(|name| container.raw(name) != Some("")) {
            let dir = official::directory(container, name);
            report(&dir, guarded::create_dir_all(&dir).and_then(|()| chown_recursively(&guarded::canonicalize(&dir)?, user)));
        }
        return;
    }
    // Do not use the directories from a configuration file: this code runs as root, and the server's user may have written that file.
    let dirs = plan.style.dirs(container);
    for dir in [&dirs.data, &dirs.log] {
        report(dir, chown_if_unwritable(dir, user));
    }
}

/// Recursively changes the owner to `user`, without following symbolic links. If one change fails, it continues with the other files.
fn chown_recursively(path: &Path, user: u32) -> io::Result<()> {
    let found = fs::symlink_metadata(path)?;
    let mut result = if found.uid() == user { Ok(()) } else { lchown(guarded::pin(path)?, Some(user), None) };
    if found.is_dir() {
        for entry in fs::read_dir(path)? {
            result = result.and(chown_recursively(&entry?.path(), user));
        }
    }
    result
}

/// Changes the owner of an unused directory that `user` cannot write to, such as a root-owned mount point from the container engine.
fn chown_if_unwritable(dir: &Path, user: u32) -> io::Result<()> {
    guarded::create_dir_all(dir)?;
    let found = fs::symlink_metadata(dir)?;
    let is_open = found.uid() == user || found.mode() & 0o002 != 0;
    if is_open || dir.join("version-2").exists() { Ok(()) } else { lchown(guarded::pin(dir)?, Some(user), None) }
}
