//! Mirrors subtrees to versioned local directories, which applications can read without a client and during an outage. `current` must
//! always point to a complete version.
//!
//! ```text
//!   DIR/copy/ZXID/shop/limits/@data    one directory for each state; unchanged data is a hard link
//!   DIR/copy/current -> ZXID           switched by a rename, after the directory is on disk
//!   DIR/copy/state.json
//! ```

use std::fs::{self, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use paddock_console::guarded;
use paddock_console::new_file::NewFile;
use paddock_console::times::utc;
use rustix::fs::{CWD, RenameFlags, renameat_with};
use serde::{Deserialize, Serialize};

use crate::agent::Agent;
use crate::config::output::LocalCopy;
use crate::records::json;
use crate::records::snapshot::{Part, Snapshot, Tree, Want};
use crate::session::mirror::Mirror;
use crate::system::clock::Moment;

const DATA: &str = "@data";
const ZNODES_MAX: usize = 10_000;
const NAME_BYTES_MAX: usize = 255;
const PATH_BYTES_MAX: usize = 1024;
/// Above this number of files, one `syncfs` replaces an fsync for each file.
const SINGLE_SYNCS_MAX: usize = 200;
const RETRY: Duration = Duration::from_secs(1);

/// The local directory into which znodes are mirrored. Each version of the mirrored data is a subdirectory.
pub(crate) struct Store {
    dir: PathBuf,
    settings: LocalCopy,
    /// The names of the subdirectories that each hold one version of the mirrored znodes, oldest first.
    versions: Vec<String>,
    /// The tree that this process wrote last, used to detect unchanged znodes.
    current: Tree,
}

/// The content of `state.json`.
#[derive(PartialEq, Serialize, Deserialize)]
struct CopyState {
    /// The name of the current version.
    zxid: Option<String>,
    #[serde(rename = "stale")]
    is_stale: bool,
    stale_since: Option<String>,
    fresh_until_ms: Option<i64>,
    problem: Option<String>,
}

fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    guarded::set_permissions(path, Permissions::from_mode(mode))
}

fn remove_tree(path: &Path) -> io::Result<()> {
    guarded::remove_dir_all(path).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

impl Store {
    pub(crate) fn open(dir: &Path, settings: &LocalCopy) -> io::Result<Self> {
        guarded::create_dir_all(dir)?;
        set_mode(dir, settings.mode)?;
        let names = fs::read_dir(dir)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
        let mut versions: Vec<String> = names.filter(|name| name.len() == 16 && u64::from_str_radix(name, 16).is_ok()).collect();
        versions.sort();
        Ok(Self { dir: dir.to_owned(), settings: settings.clone(), versions, current: Tree::default() })
    }

    /// Writes `tree` as a new version unless it is unchanged. Returns whether a version was written.
    fn update(&mut self, tree: Tree) -> Result<bool, String> {
        let is_unfit =
            |path: &&String| path.len() > PATH_BYTES_MAX || path.split('/').any(|name| name == DATA || name.len() > NAME_BYTES_MAX);
        if let Some(path) = self.settings.paths.iter().find(|path| !tree.znodes.contains_key(*path)) {
            return Err(format!("{path}: no such znode; create it, or take it out of copy.paths"));
        } else if let Some(path) = tree.znodes.keys().find(is_unfit) {
            return Err(format!("{path:.300}: too long for a file name, or named {DATA}; delete this znode"));
        } else if tree.znodes.len() > ZNODES_MAX {
            return Err(format!("more than {ZNODES_MAX} znodes; name smaller subtrees in copy.paths"));
        } else if tree.zxid == self.current.zxid && tree.znodes == self.current.znodes {
            return Ok(false);
        }
        self.write(tree).map(|()| true).map_err(|error| format!("cannot write below {}: {error}", self.dir.display()))
    }

    fn write(&mut self, tree: Tree) -> io::Result<()> {
        let name = format!("{:016x}", tree.zxid);
        let [new, link, version] = [".new", ".current", &name].map(|name| self.dir.join(name));
        remove_tree(&new)?;
        self.fill(&new, &tree).inspect_err(|_| _ = remove_tree(&new))?;
        if version.exists() {
            // A previous agent process already wrote a directory with this name, possibly for different `paths`. An application may still
            // be reading that directory, so it is swapped to `.new` and deleted only when the next version is written.
            renameat_with(CWD, guarded::pin(&new)?.as_ref(), CWD, guarded::pin(&version)?.as_ref(), RenameFlags::EXCHANGE)
                .or_else(|_| remove_tree(&version).and_then(|()| guarded::rename(&new, &version)))?;
        } else {
            guarded::rename(&new, &version)?;
        }
        self.versions.retain(|old| *old != name);
        self.versions.push(name.clone());
        let _ = guarded::remove_file(&link);
        symlink(&name, guarded::pin(&link)?)?;
        guarded::rename(&link, self.dir.join("current"))?;
        self.current = tree;
        guarded::open(&self.dir)?.sync_all()?;
        while self.versions.len() > self.settings.keep {
            // Rename before deleting, so that a late reader cannot open a partly deleted version by its name.
            let old = self.dir.join(".old");
            let _ = guarded::rename(self.dir.join(self.versions.remove(0)), &old);
            remove_tree(&old)?;
        }
        Ok(())
    }

    fn fill(&self, new: &Path, tree: &Tree) -> io::Result<()> {
        let mut written = std::collections::BTreeMap::new();
        for (path, content) in &tree.znodes {
            let relative = Path::new(path.trim_start_matches('/'));
            guarded::create_dir_all(new.join(relative))?;
            written.extend(relative.ancestors().map(|dir| (new.join(dir), 0o755)));
            let [file, old] = [new, &self.dir.join("current")].map(|dir| dir.join(relative).join(DATA));
            if self.current.znodes.get(path) != Some(content) || guarded::hard_link(old, &file).is_err() {
                guarded::write(&file, &content.data)?;
                written.insert(file, 0o444);
            }
        }
        written.iter().try_for_each(|(path, mode)| set_mode(path, *mode))?;
        if written.len() > SINGLE_SYNCS_MAX {
            return Ok(rustix::fs::syncfs(guarded::open(new)?)?);
        }
        written.keys().try_for_each(|path| guarded::open(path)?.sync_all())
    }

    fn write_state(&self, state: &CopyState) -> io::Result<()> {
        let mut new = NewFile::at(self.dir.join(".state.json"), 0o600)?;
        new.set_access(0o644, None)?;
        new.write_all(format!("{}\n", json::value(state)).as_bytes())?;
        new.replace_without_sync(&self.dir.join("state.json"))
    }

    /// Writes the configured subtrees to the local directory whenever they change, until the agent stops.
    pub(crate) fn run(mut self, agent: &Agent, mirror: &Mirror) {
        let subscription = mirror.subscribe();
        subscription.want(&self.settings.paths.iter().cloned().map(Want::Tree).collect());
        let mut state = serde_json::from_slice::<CopyState>(&guarded::read(self.dir.join("state.json")).unwrap_or_default()).ok();
        let mut until = Moment(0);
        let mut until_ms = state.as_ref().and_then(|state| state.fresh_until_ms);
        let mut snapshot = Snapshot::default();
        let mut is_stored = false;
        let mut problem = None;
        let mut write_at = Moment(0);
        while !agent.is_stopping() {
            let (seen, replaced) = subscription.update(&mut snapshot);
            let covered = seen.fresh_until.min(agent.view().lease.map_or(Moment(0), |lease| lease.off_at()));
            is_stored &= replaced.is_empty();
            let is_loaded = self.settings.paths.iter().all(|path| snapshot.entries.get(&(path.clone(), Part::Data)).is_some());
            if !is_stored && is_loaded && (write_at..covered).contains(&Moment::now()) {
                let result = snapshot.entries.tree().and_then(|tree| self.update(tree));
                is_stored = result.is_ok();
                match result {
                    Ok(true) => write_at = Moment::now() + self.settings.interval,
                    Ok(false) => {}
                    Err(_) => write_at = Moment::now() + RETRY,
                }
                problem = result.err();
            }
            if is_stored && covered != until && covered != Moment(0) {
                until = covered;
                until_ms = Some(covered.unix_ms());
            }
            let is_stale = Moment::now() >= until;
            let mut why = problem.clone().or(seen.error.filter(|_| is_stale));
            let new = CopyState {
                zxid: fs::read_link(self.dir.join("current")).ok().map(|name| name.display().to_string()),
                is_stale,
                stale_since: until_ms.filter(|_| is_stale).map(utc),
                fresh_until_ms: until_ms,
                problem: why.clone(),
            };
            if state.as_ref() != Some(&new) {
                match self.write_state(&new) {
                    Ok(()) => state = Some(new),
                    Err(error) => why = Some(format!("cannot write {}/state.json: {error}", self.dir.display())),
                }
            }
            agent.set_problem("copy", why);
            let timers = [write_at, until].into_iter().map(Moment::remaining).filter(|time| !time.is_zero());
            thread::park_timeout(timers.fold(agent.config.ensemble.timeout / 6, Duration::min));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden_tests::golden;

    #[test]
    fn the_state_keeps_its_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path(), &LocalCopy { paths: Vec::new(), keep: 2, mode: 0o750, interval: RETRY }).unwrap();
        for name in ["copy/state.json/empty", "copy/state.json/stale"] {
            store.write_state(&serde_json::from_str(golden(name)).unwrap()).unwrap();
            assert_eq!(fs::read_to_string(dir.path().join("state.json")).unwrap(), format!("{}\n", golden(name)));
        }
    }
}
