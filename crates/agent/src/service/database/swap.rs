//! Replaces a server's data files with a complete physical copy. Every step must be repeatable, because a restarted agent finishes an
//! interrupted swap from a journal.
//!
//! The data directory may be a mount point, so all renames stay inside it. The name of the copy's directory records the progress:
//!
//! ```text
//!   .paddock/incoming   being fetched; the next attempt deletes it
//!   .paddock/whole      complete and on the disk; the server is stopped, and its files go to .paddock/old
//!   .paddock/moving     the old files are in .paddock/old, and the new ones move into place; then the server is started
//! ```

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use paddock_console::identity::{self, User, as_user};
use paddock_console::{guarded, new_file};
use serde::{Deserialize, Serialize};

use super::client::QueryError;
use super::copy::{free_bytes, used_bytes};
use super::process::ServerProcess;
use super::{Call, Database, files};
use crate::records::position::Position;
use crate::system::clock::Moment;
use crate::system::log::warn;
use crate::system::process::{self, Program};
use crate::system::trust;

const WORK_DIR: &str = ".paddock";
const JOURNAL: &str = "swap.json";
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Serialize, Deserialize)]
pub(super) struct Swap {
    pub data_dir: PathBuf,
    /// The index files of the binary and relay logs. They describe the old data, so they are moved aside even if they are outside the data
    /// directory.
    pub indexes: Vec<PathBuf>,
    pub stop: Vec<String>,
    pub start: Vec<String>,
    /// The final location of the old data, or `None` if it had no tables and can be deleted.
    pub kept: Option<PathBuf>,
    /// For MariaDB, the GTID position of the copy. `position` additionally includes the source's older GTIDs.
    pub snapshot: Position,
    pub position: Position,
    /// The user ID and group ID of the database server, if they are not the agent's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<(u32, u32)>,
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    guarded::open(dir)?.sync_all()
}

pub(super) fn write_durably(path: &Path, text: &str) -> Result<(), String> {
    let written = guarded::create_dir_all(path.parent().unwrap_or(path)).and_then(|()| new_file::write(path, text, 0o644));
    written.map_err(|error| format!("cannot write {}: {error}", path.display()))
}

pub(super) fn remove_durably(path: &Path) -> Result<(), String> {
    match guarded::remove_file(path) {
        Err(_) if !path.exists() => Ok(()),
        removed => removed
            .and_then(|()| sync_dir(path.parent().unwrap_or(path)))
            .map_err(|error| format!("cannot remove {}: {error}", path.display())),
    }
}

/// A command that works in the database server's directories, and therefore runs as the server's user.
pub(super) fn command_as(user: Option<User>, program: &str) -> Command {
    user.map_or_else(|| Command::new(program), |user| user.command(program))
}

/// Creates and returns the empty directory that will receive a copy of a peer's data files.
pub(super) fn begin(data_dir: &Path, user: Option<User>) -> Result<PathBuf, String> {
    let work = data_dir.join(WORK_DIR);
    if work.join("old").exists() {
        return Err(format!("{} has the data from before the last rebuild; move it to another disk", work.join("old").display()));
    }
    abandon(data_dir);
    let incoming = work.join("incoming");
    as_user(user, || guarded::create_dir_all(&incoming)).map_err(|error| format!("cannot create {}: {error}", incoming.display()))?;
    Ok(incoming)
}

/// Deletes a fetched copy whose files have not been moved into the data directory.
pub(super) fn abandon(data_dir: &Path) {
    let work = data_dir.join(WORK_DIR);
    let _ = ["incoming", "whole"].map(|name| guarded::remove_dir_all(work.join(name)));
    let _ = guarded::remove_dir(work);
}

/// Whether a file is specific to this host and must be kept when a peer's copy replaces the data files: the server UUID, options, keys,
/// error log and package markers.
fn is_host_specific(name: &str) -> bool {
    let has_ending = [".cnf", ".pem", ".err", ".flag", "_upgrade_info", ".my"].iter().any(|ending| name.ends_with(ending));
    has_ending || name.starts_with("keyring")
}

/// Lists a data directory without `lost+found` and the agent's work directory `.paddock`. A copy from a peer can also contain these two,
/// because the backup tool treats every directory as a schema.
fn entries(dir: &Path) -> io::Result<Vec<fs::DirEntry>> {
    let all = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    Ok(all.into_iter().filter(|entry| entry.file_name() != WORK_DIR && entry.file_name() != "lost+found").collect())
}

/// Moves a file into `dir` under an unused name. Names can collide if the server was started while its data files were being replaced, and
/// created new files.
fn set_aside(path: &Path, dir: &Path) -> io::Result<()> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    while dir.join(&name).symlink_metadata().is_ok() {
        name.push("~");
    }
    let to = dir.join(name);
    guarded::rename(path, &to).or_else(|error| {
        // The server's user cannot move a directory that root has left in the data directory.
        let user = identity::assumed_user().map(|user| user.uid);
        identity::as_caller(|| {
            let from = guarded::pin(path)?;
            let owner = User::owning(&from.as_ref().with_file_name(".").metadata()?).map(|owner| owner.uid);
            if owner.is_some() && owner == user { fs::rename(from, guarded::pin(&to)?) } else { Err(error) }
        })
    })
}

impl Swap {
    fn user(&self) -> Option<User> {
        self.user.map(|(uid, gid)| User::new(uid, gid))
    }

    fn part(&self, name: &str) -> PathBuf {
        self.data_dir.join(WORK_DIR).join(name)
    }

    /// Moves the old files out of the data directory and the fetched copy's files in, continuing any interrupted attempt. The database
    /// server must be stopped.
    fn exchange(&self) -> io::Result<()> {
        let [whole, moving, old] = ["whole", "moving", "old"].map(|name| self.part(name));
        let _assumed = self.user().map(User::assume).transpose()?;
        guarded::create_dir_all(&old)?;
        if whole.exists() {
            for entry in entries(&self.data_dir)? {
                // Always move directories, because a schema's name could match the patterns for host-specific files.
                if entry.file_type()?.is_dir() || !is_host_specific(&entry.file_name().to_string_lossy()) {
                    set_aside(&entry.path(), &old)?;
                }
            }
            for index in self.indexes.iter().filter(|index| index.is_absolute() && index.exists()) {
                guarded::rename(index, index.with_extension("index-before-rebuild"))?;
            }
            [&old, &self.data_dir].into_iter().try_for_each(|dir| sync_dir(dir))?;
            guarded::rename(&whole, &moving)?;
            sync_dir(&self.part(""))?;
        }
        for entry in entries(&moving)? {
            let target = self.data_dir.join(entry.file_name());
            if target.symlink_metadata().is_ok() {
                set_aside(&target, &old)?;
            }
            guarded::rename(entry.path(), target)?;
        }
        sync_dir(&self.data_dir)?;
        guarded::remove_dir_all(moving)
    }
}

impl Database {
    /// Takes a file lock that keeps `paddock agent setup` and the running agent from copying a peer's data at the same time.
    pub(super) fn lock_copy(&self) -> Result<File, String> {
        let path = self.state_file("copy.lock");
        // `guarded::create` could replace the file that another process has locked.
        let file = guarded::create_dir_all(&self.dir).and_then(|()| guarded::open_with(&path, File::options().append(true).create(true)));
        let file = file.map_err(|error| format!("cannot open {}: {error}", path.display()))?;
        file.try_lock().map(|()| file).map_err(|_| "another process is copying data into this database; wait for it to finish".to_owned())
    }

    /// Replaces the data files with the copy fetched from a peer. First makes the copy durable and writes a journal, from which a restarted
    /// agent can finish the replacement. Returns the location of the old data.
    pub(super) fn swap_in(&mut self, swap: &Swap, call: &Call<'_>) -> Result<Option<PathBuf>, String> {
        let make_durable = || {
            let synced = guarded::open(&swap.data_dir).and_then(|dir| Ok(rustix::fs::syncfs(dir)?));
            let renamed =
                synced.and_then(|()| guarded::rename(swap.part("incoming"), swap.part("whole"))).and_then(|()| sync_dir(&swap.part("")));
            renamed.map_err(|error| format!("cannot write {}: {error}", swap.part("").display()))?;
            write_durably(&self.state_file(JOURNAL), &serde_json::to_string(swap).map_err(|error| error.to_string())?)
        };
        make_durable().inspect_err(|_| abandon(&swap.data_dir))?;
        self.finish_swap(swap, call)
    }

    /// Finishes any interrupted replacement of the data files with a peer's copy. The server's replication position cannot be trusted until
    /// this has succeeded.
    pub(super) fn resume_swap(&mut self, call: &Call<'_>) -> Result<(), String> {
        let path = self.state_file(JOURNAL);
        if !path.exists() {
            return Ok(());
        }
        let _lock = self.lock_copy()?;
        let swap = match trust::read(&path) {
            Ok((_, Some(author))) => return Err(trust::explain(author, &path)),
            read => read.and_then(|(bytes, _)| Ok(serde_json::from_slice(&bytes)?)),
        };
        let kept = self.finish_swap(&swap.map_err(|why| format!("cannot read {}: {why}", path.display()))?, call)?;
        self.log(format_args!(
            "finished the rebuild{}",
            kept.map(|path| format!("; the old data is kept in {}", path.display())).unwrap_or_default()
        ));
        Ok(())
    }

    fn control_server(&self, key: &str, program: &[String], call: &Call<'_>) -> Result<(), String> {
        self.run_long(&mut Program(program.to_vec()).command(), call.cancelled).map_err(|why| format!("{key}: {why}"))
    }

    fn stop_server(&mut self, swap: &Swap, call: &Call<'_>) -> Result<(), String> {
        let process = self.listening_process().or_else(|| ServerProcess::load(&self.process_file()));
        self.client = None;
        self.control_server("stop", &swap.stop, call)?;
        let deadline = Moment::now() + self.role.hook_timeout;
        while process.is_some_and(ServerProcess::is_running) || self.listener().is_ok() {
            if Moment::now() >= deadline || (call.cancelled)() {
                return Err("the database server is still running after the stop command, or systemd holds its socket".to_owned());
            }
            std::thread::sleep(process::POLL);
        }
        Ok(())
    }

    fn start_server(&mut self, swap: &Swap, call: &Call<'_>) -> Result<(), String> {
        self.control_server("start", &swap.start, call)?;
        let deadline = Moment::now() + self.role.hook_timeout * 2;
        while let Err(why) = self.connect()?.query("", self.role.hook_timeout, call.cancelled) {
            if matches!(why, QueryError::LoginRefused { .. }) || Moment::now() >= deadline || (call.cancelled)() {
                return Err(self.explain_login_after_copy(why));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        let statements = self.sql("restored loaded proven", &[("snapshot", &swap.snapshot), ("position", &swap.position)]);
        self.query(&statements, self.role.hook_timeout, call).map(drop)
    }

    fn finish_swap(&mut self, swap: &Swap, call: &Call<'_>) -> Result<Option<PathBuf>, String> {
        let journal = self.state_file(JOURNAL);
        let old = swap.part("old");
        let unfinished = |why| format!("the rebuild is not finished, and the old data is in {}: {why}", old.display());
        (call.progress)("restarting the database with the copy");
        if swap.part("whole").exists() || swap.part("moving").exists() {
            match self.stop_server(swap, call) {
                // The server is still running on its old data, so cancel the replacement of its files. After other failures, keep the
                // journal file, from which the replacement is retried.
                Err(why) if !old.exists() && !(call.cancelled)() && self.listener().is_ok() => {
                    remove_durably(&journal)?;
                    abandon(&swap.data_dir);
                    return Err(why);
                }
                stopped => stopped?,
            }
            swap.exchange().map_err(|error| unfinished(error.to_string()))?;
        }
        self.start_server(swap, call).map_err(unfinished)?;
        self.forget_lineage()?;
        remove_durably(&journal)?;
        let kept = match &swap.kept {
            Some(path) if self.move_out(&old, path, swap.user(), call) => Some(path.clone()),
            Some(_) => Some(old),
            None => guarded::remove_dir_all(&old).err().map(|_| old),
        };
        abandon(&swap.data_dir);
        Ok(kept)
    }

    /// Moves the old data out of the data directory, and returns whether that succeeded. A move to another disk is skipped if it would use
    /// half of that disk's free space or more.
    fn move_out(&self, old: &Path, target: &Path, user: Option<User>, call: &Call<'_>) -> bool {
        let has_space = || free_bytes(self.copy_dir()).is_some_and(|free| free / 2 > used_bytes(old));
        // The files lose the protection of the data directory's permissions, so restrict access first.
        let _ = as_user(user, || guarded::set_permissions(old, std::os::unix::fs::PermissionsExt::from_mode(0o700)));
        let _ = guarded::create_dir_all(self.copy_dir());
        guarded::rename(old, target).is_ok() || (has_space() && self.move_to_other_disk(old, target, call))
    }

    fn move_to_other_disk(&self, old: &Path, target: &Path, call: &Call<'_>) -> bool {
        let deadline = Moment::now() + self.role.rebuild_timeout;
        let cancelled = || (call.cancelled)() || Moment::now() >= deadline;
        let moved = files::create_private_dir(target).and_then(|dir| {
            let copied = guarded::open(old).and_then(|old| files::copy_tree(&old, &dir, &cancelled));
            let _ = guarded::remove_dir_all(if copied.is_ok() { old } else { target });
            copied
        });
        if let Err(error) = &moved {
            warn(format_args!(
                "role {}: cannot move {} to {}: {error}; move it before the next rebuild",
                self.role.name,
                old.display(),
                target.display()
            ));
        }
        moved.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden_tests::{assert_json_file, position};

    fn make(root: &Path, files: &[(&str, &str)]) -> Swap {
        for (path, text) in files {
            write_durably(&root.join(path), text).unwrap();
        }
        let (snapshot, position) = Default::default();
        let indexes = vec![root.join("logs/bin.index"), PathBuf::new()];
        Swap { data_dir: root.join("data"), indexes, stop: vec![], start: vec![], kept: None, snapshot, position, user: None }
    }

    #[test]
    fn the_host_keeps_its_identity_and_the_old_data() {
        let root = tempfile::tempdir().unwrap();
        let read = |path| fs::read_to_string(root.path().join(path)).unwrap();
        let files =
            [("data/auto.cnf", "own"), ("data/shop/t.ibd", "old"), ("logs/bin.index", "old"), ("data/.paddock/whole/shop/u.ibd", "new")];
        make(root.path(), &files).exchange().unwrap();
        assert_eq!([read("data/auto.cnf"), read("data/shop/u.ibd"), read("data/.paddock/old/shop/t.ibd")], ["own", "new", "old"]);
        assert!(!root.path().join("data/shop/t.ibd").exists() && !root.path().join("logs/bin.index").exists());
    }

    #[test]
    fn a_server_started_during_the_swap_overwrites_neither_old_nor_new_data() {
        for stage in ["whole", "moving"] {
            let root = tempfile::tempdir().unwrap();
            let read = |path| fs::read_to_string(root.path().join(path)).unwrap();
            let copy = format!("data/.paddock/{stage}/ibdata1");
            let stray = format!("data/.paddock/{stage}/.paddock/db.opt");
            make(root.path(), &[("data/.paddock/old/ibdata1", "old"), ("data/ibdata1", "empty"), (&copy, "new"), (&stray, "")])
                .exchange()
                .unwrap();
            assert_eq!([read("data/ibdata1"), read("data/.paddock/old/ibdata1")], ["new", "old"]);
        }
    }

    #[test]
    fn the_copy_lock_is_exclusive_in_a_shared_directory() {
        identity::protect_root();
        let host = super::super::fake::Scripted::new("mysql", "");
        let _held = host.database.lock_copy().unwrap();
        fs::set_permissions(&host.database.dir, std::os::unix::fs::PermissionsExt::from_mode(0o770)).unwrap();
        assert!(host.database.lock_copy().is_err_and(|why| why.contains("another process")));
    }

    #[test]
    fn root_runs_no_command_from_another_users_journal() {
        identity::protect_root();
        if !identity::is_protected() {
            return;
        }
        let mut host = super::super::fake::Scripted::new("mysql", "");
        let journal = host.database.state_file(JOURNAL);
        let swap = Swap { start: vec!["true".to_owned()], ..make(&host.database.dir, &[]) };
        write_durably(&journal, &serde_json::to_string(&swap).unwrap()).unwrap();
        for owner in [54321, 0] {
            std::os::unix::fs::chown(&journal, Some(owner), None).unwrap();
            assert_eq!(host.database.resume_swap(&Call::PLAIN).is_ok(), owner == 0);
        }
    }

    #[test]
    fn root_swaps_as_the_servers_user_and_follows_no_link() {
        identity::protect_root();
        if !identity::is_protected() {
            return;
        }
        for link in ["", "data/.paddock", "data/.paddock/old", "data/.paddock/whole", "logs"] {
            let [root, vault] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            let files = [("data/ibdata1", "old"), ("logs/bin.index", "old"), ("data/.paddock/whole/ibdata1", "new")];
            let swap = Swap { user: Some((54321, 54321)), ..make(root.path(), &files) };
            make(vault.path(), &[("bin.index", "secret"), ("whole/table", "secret")]);
            fs::set_permissions(&vault, std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();
            if !link.is_empty() {
                let _ = fs::remove_dir_all(root.path().join(link));
                std::os::unix::fs::symlink(&vault, root.path().join(link)).unwrap();
            }
            assert!(Command::new("chown").args(["-hR", "54321:54321"]).arg(root.path()).status().unwrap().success());
            fs::create_dir(swap.data_dir.join("left-by-root")).unwrap();
            let listing = || Command::new("ls").arg("-lAR").arg(vault.path()).output().unwrap().stdout;
            let before = listing();
            let exchanged = swap.exchange();
            abandon(&swap.data_dir);
            assert_eq!(listing(), before, "{link}");
            if link.is_empty() {
                exchanged.unwrap();
                assert_eq!(User::owning(&swap.part("old").metadata().unwrap()), swap.user());
            }
        }
    }

    #[test]
    fn the_journal_keeps_its_bytes() {
        let plain = Swap {
            data_dir: "/data".into(),
            indexes: vec!["/log/bin.index".into()],
            stop: vec!["stop".to_owned()],
            start: vec!["start".to_owned()],
            kept: None,
            snapshot: position("0-1-9"),
            position: position("0-2-3,0-1-9"),
            user: None,
        };
        assert_json_file("role.swap/plain", &plain);
        assert_json_file("role.swap/full", &Swap { kept: Some("/old".into()), user: Some((27, 28)), ..plain });
    }
}
