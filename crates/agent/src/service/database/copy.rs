//! Replaces a database's data with a copy of a peer's, for `setup` and `rebuild`. This module chooses between a physical copy and a dump,
//! and implements MySQL's clone. The old data must stay in place until the whole copy has arrived.

use std::cell::Cell;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use paddock_console::guarded;
use paddock_console::identity::{User, as_user};
use paddock_console::size;

use super::client::{QueryError, Row};
use super::dialect::{escaped, series};
use super::swap::{self, Swap};
use super::{Call, Database};
use crate::records::names::Address;
use crate::records::position::Position;
use crate::system::clock::Moment;
use crate::system::process::{self, Program};

/// The agent keeps the old data each time it replaces a database with a peer's copy. While such data is on the database's disk, another
/// copy must leave 1/5 of that disk free.
const SPARE_DIVISOR: u64 = 5;
/// The state file that exists from the moment `setup` decides to copy a peer's data until replication is configured.
const UNFILLED: &str = "unfilled";
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// Why a peer's data files could not be copied (a physical copy). The old data is untouched in either case.
pub(super) enum CopyError {
    /// A prerequisite for a physical copy is missing. MariaDB can fall back to a dump.
    Unavailable(String),
    Failed(String),
}

impl From<String> for CopyError {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

/// The information needed to replace this database's data with a copy from a peer, the source.
pub(super) struct CopyPlan<'a> {
    pub source: &'a Address,
    /// A GTID position that the source database has already reached. The position supplies older GTIDs, since a MariaDB copy records only
    /// each domain's last GTID.
    pub history: &'a Position,
    /// This database's version, paths, size and replication position. `peer` holds these values for the source database.
    pub own: Row,
    pub peer: Row,
}

/// Reports the progress of a copy step at regular intervals.
pub(super) struct Progress<'a> {
    call: &'a Call<'a>,
    what: String,
    total_bytes: u64,
    due: Cell<Moment>,
}

impl<'a> Progress<'a> {
    /// Creates a progress reporter for the copy step `what`. `total_bytes` is the estimated size of the data, or 0 if unknown.
    pub(crate) fn new(call: &'a Call<'a>, what: String, total_bytes: u64) -> Self {
        (call.progress)(&what);
        Self { call, what, total_bytes, due: Cell::new(Moment::now() + PROGRESS_INTERVAL) }
    }

    /// Reports progress if a report is due. Returns whether the step is cancelled, so that this can serve as a cancellation callback.
    pub(crate) fn poll(&self, bytes: &dyn Fn() -> u64) -> bool {
        if Moment::now() >= self.due.get() {
            let bytes = bytes();
            let total = if self.total_bytes > bytes { format!(" of about {}", size::format(self.total_bytes)) } else { String::new() };
            (self.call.progress)(&format!("{}: {}{total}", self.what, size::format(bytes)));
            self.due.set(Moment::now() + PROGRESS_INTERVAL);
        }
        (self.call.cancelled)()
    }
}

pub(super) fn free_bytes(dir: &Path) -> Option<u64> {
    rustix::fs::statvfs(dir).ok().map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Returns the disk usage of a file or directory tree.
pub(super) fn used_bytes(path: &Path) -> u64 {
    let Ok(file) = fs::symlink_metadata(path) else { return 0 };
    let entries = file.is_dir().then(|| fs::read_dir(path).ok()).flatten().into_iter().flatten().flatten();
    file.blocks() * 512 + entries.map(|entry| used_bytes(&entry.path())).sum::<u64>()
}

pub(super) fn require_free_space(dir: &Path, bytes: u64) -> Result<(), String> {
    let Some(free) = free_bytes(dir).filter(|free| *free < bytes) else { return Ok(()) };
    let [needed, free] = size::format_shortage(bytes, free);
    Err(format!("the copy needs about {needed} in {}, and {free} are free; free up disk space", dir.display()))
}

impl Database {
    pub(super) fn mark_unfilled(&self) -> Result<(), String> {
        swap::write_durably(&self.state_file(UNFILLED), "")
    }

    pub(super) fn mark_filled(&self) -> Result<(), String> {
        swap::remove_durably(&self.state_file(UNFILLED))
    }

    /// Fails until `setup` has finished its copy. An empty database could otherwise replay the master's binary log and count as a standby,
    /// although it lacks all data that is older than the log.
    pub(super) fn require_filled(&self) -> Result<(), String> {
        if !self.state_file(UNFILLED).exists() {
            return Ok(());
        }
        Err(format!(
            "the initial copy is not complete; unless it is still running, run `paddock agent setup {}` on this host",
            self.role.name
        ))
    }

    pub(super) fn explain_login_after_copy(&self, error: QueryError) -> String {
        let QueryError::LoginRefused { message: why, .. } = error else { return error.into() };
        format!(
            "the copy has replaced this database's accounts with the master's; put the master's administrator password into \
             defaults_file, and run `paddock agent setup {}` on this host to finish ({why})",
            self.role.name
        )
    }

    pub(super) fn run_long(&self, command: &mut Command, cancelled: &dyn Fn() -> bool) -> Result<(), String> {
        let result = process::run(command, self.role.rebuild_timeout, cancelled).and_then(process::Output::success);
        result.map(drop).map_err(|why| format!("{}: {why}", command.get_program().display()))
    }

    /// Returns the directory for dumps, and for the old data that is kept when a peer's copy replaces it.
    pub(super) fn copy_dir(&self) -> &Path {
        self.settings.copy_dir.as_deref().unwrap_or(&self.dir)
    }

    /// Replaces all data with a copy from `source`, which must have reached the GTID position `history`. Returns a summary for the
    /// operator.
    pub(super) fn copy_from_peer(&mut self, source: &Address, history: &Position, call: &Call<'_>) -> Result<String, String> {
        let _lock = self.lock_copy()?;
        let limit = self.role.rebuild_timeout;
        let facts = self.sql("facts", &[]);
        let peer = self.connect_to(source)?.query(&facts, limit, call.cancelled).map_err(|why| format!("cannot query {source}: {why}"))?;
        let plan = CopyPlan { source, history, own: self.query(&facts, limit, call)?, peer };
        self.check_disk_reserve(Path::new(plan.own.text("data_dir")), plan.peer.count("bytes"))?;
        let (method, kept) = match self.copy_files(&plan, call) {
            Ok(kept) => ("a physical copy".to_owned(), kept),
            Err(CopyError::Unavailable(why)) if self.is_mariadb() => {
                (call.progress)(&format!("falling back to a logical dump, since {why}"));
                let kept = self.copy_dump(&plan, call).map_err(|error| format!("{error}. No physical copy is possible, since {why}"))?;
                (format!("a dump whose checksums are equal (no physical copy, since {why})"), kept)
            }
            Err(CopyError::Unavailable(why)) => return Err(format!("no copy is possible, since {why}")),
            Err(CopyError::Failed(why)) => return Err(why),
        };
        let kept = kept.map(|path| format!(" The old data is kept in {}.", path.display())).unwrap_or_default();
        Ok(format!("Filled this database from {source} by {method}.{kept}"))
    }

    /// Checks that this server's data files can be replaced with the peer's, and returns the commands that stop and start this server.
    fn control(&self, plan: &CopyPlan<'_>, call: &Call<'_>) -> Result<(Program, Program), String> {
        let CopyPlan { own, peer, .. } = plan;
        let process = self.server_process(own).filter(|process| process.shares(Path::new(own.text("data_dir"))));
        let process = process.ok_or("the agent cannot access the database server's process and data directory")?;
        let control = self.settings.control.clone().or_else(|| {
            let units = process.units(self.role.hook_timeout)?;
            Some(["stop", "start"].map(|verb| Program([&["systemctl".to_owned(), verb.to_owned()], &units[..]].concat())).into())
        });
        let options = process.options_within(self.role.hook_timeout, self.dialect, call.cancelled);
        let starts_scheduler = || options.as_ref().is_none_or(|options| options.is_on("event-scheduler"));
        let starts_read_only = options.as_ref().map(|options| options.is_on(self.dialect.read_only_option));
        let has_events = || {
            let row = self.connect_to(plan.source).ok()?.query(&self.sql("events", &[]), self.role.hook_timeout, call.cancelled).ok()?;
            Some(row.count("enabled_events") > 0)
        };
        if let Some(options) = [own, peer].iter().map(|facts| facts.text("other_dirs")).find(|options| !options.is_empty()) {
            Err(format!("some database files are outside the data directory: {options}"))
        } else if series(own.text("version")) != series(peer.text("version")) {
            Err(format!("the database versions differ: {} on this host, {} on the peer", own.text("version"), peer.text("version")))
        } else if !peer.text("uncopied").is_empty() {
            Err(format!("CLONE copies only the data of InnoDB tables; change the engine of {}", peer.text("uncopied")))
        } else if self.is_mariadb() && starts_scheduler() && has_events() != Some(false) {
            Err("the copied events would run on this host when the database starts; remove event-scheduler from my.cnf".to_owned())
        } else if self.is_mariadb() && starts_read_only == Some(false) {
            Err("the database would restart as a second writable master; add read-only=1 to my.cnf".to_owned())
        } else {
            control.ok_or_else(|| "the server has no systemd unit, and the role lacks the keys stop and start".to_owned())
        }
    }

    /// Fetches a copy of the peer's data files and installs it. Returns the location of the old data, if it was kept.
    fn copy_files(&mut self, plan: &CopyPlan<'_>, call: &Call<'_>) -> Result<Option<PathBuf>, CopyError> {
        let (stop, start) = self.control(plan, call).map_err(CopyError::Unavailable)?;
        let data_dir = PathBuf::from(plan.own.text("data_dir"));
        let user = self.server_user(&plan.own)?;
        let incoming = swap::begin(&data_dir, user)?;
        let fetched = require_free_space(&data_dir, plan.peer.count("bytes")).map_err(CopyError::from).and_then(|()| {
            if self.is_mariadb() {
                self.fetch_backup(plan, &incoming, user, call)
            } else {
                Ok(self.fetch_clone(plan, &incoming, user, call)?)
            }
        });
        let snapshot = fetched.inspect_err(|_| swap::abandon(&data_dir))?;
        let swap = Swap {
            data_dir,
            indexes: ["binlog_index", "relay_index"].map(|column| plan.own.text(column).into()).into(),
            stop: stop.0,
            start: start.0,
            kept: (plan.own.count("user_tables") > 0).then(|| self.kept_path("")),
            position: Position::from_gtids(&format!("{},{snapshot}", if self.is_mariadb() { plan.history.as_str() } else { "" }))?,
            snapshot,
            user: user.map(|user| (user.uid, user.gid)),
        };
        Ok(self.swap_in(&swap, call)?)
    }

    /// Fails if the database's disk still holds data that earlier copies replaced, and another copy of size `bytes` would leave too little
    /// space. The agent never deletes the replaced data, so repeated copies could otherwise fill the disk.
    fn check_disk_reserve(&self, data_dir: &Path, bytes: u64) -> Result<(), String> {
        let device = |path: &Path| fs::metadata(path).map(|file| file.dev()).ok();
        let prefix = format!("{}-before-rebuild-", self.role.name);
        let entries = fs::read_dir(self.copy_dir()).into_iter().flatten().flatten();
        let count = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix)).count();
        let Ok(disk) = rustix::fs::statvfs(data_dir) else { return Ok(()) };
        let spare = disk.f_blocks.saturating_mul(disk.f_frsize) / SPARE_DIVISOR;
        if count == 0 || device(self.copy_dir()) != device(data_dir) || free_bytes(data_dir) >= Some(bytes + spare) {
            return Ok(());
        }
        let old = self.copy_dir().join(prefix);
        Err(format!("another copy would leave less than a fifth of the disk free; move or delete the old data in {}*", old.display()))
    }

    /// Returns a new, timestamped path for the data that a copy replaces.
    pub(super) fn kept_path(&self, extension: &str) -> PathBuf {
        self.copy_dir().join(format!("{}-before-rebuild-{}{extension}", self.role.name, Moment::now().unix_ms()))
    }

    fn end_clones(&mut self) -> Result<(), String> {
        let deadline = Moment::now() + self.role.hook_timeout;
        while let Ok(id) = self.query(&self.sql("clones", &[]), self.role.timeout, &Call::PLAIN)?.number("id") {
            // Ignore errors, because the clone may have finished in the meantime.
            let _ = self.query(&format!("KILL {id};;"), self.role.timeout, &Call::PLAIN);
            if Moment::now() >= deadline {
                return Err("an earlier CLONE operation is still running; restart MySQL".to_owned());
            }
            std::thread::sleep(process::POLL);
        }
        Ok(())
    }

    /// Clones the source database into a staging directory, and moves the result to `incoming`. Staging is needed because `incoming` is
    /// inside the data directory, where MySQL refuses to write a clone. By default, the staging directory is under `secure_file_priv`, one
    /// of the few places where AppArmor and SELinux let MySQL write.
    fn fetch_clone(&mut self, plan: &CopyPlan<'_>, incoming: &Path, user: Option<User>, call: &Call<'_>) -> Result<Position, String> {
        let files_dir = Some(Path::new(plan.own.text("files_dir"))).filter(|dir| dir.is_absolute());
        let parent = self.settings.copy_dir.as_deref().or(files_dir).unwrap_or(&self.dir).join(format!("{}-incoming", self.role.name));
        let target = parent.join("data");
        self.end_clones()?;
        // The agent's own permissions apply only to a directory from its configuration.
        let creator = user.filter(|_| self.settings.copy_dir.is_none() && files_dir.is_some());
        let clear = || as_user(creator, || guarded::remove_dir_all(&parent));
        let _ = clear();
        let create = || guarded::create_dir_all(parent.with_file_name("")).and_then(|()| guarded::create_dir_for(&parent, user));
        as_user(creator, create).map_err(|error| format!("cannot create {}: {error}", parent.display()))?;
        let total = plan.peer.count("bytes");
        require_free_space(&parent, total).map_err(|why| format!("{why}, or set copy_dir"))?;
        let directory = escaped(&target.to_string_lossy());
        let (tls_files, tls) = self.clone_tls();
        let values: [(&str, &dyn ToString); 5] = [
            ("host", &plan.source.host),
            ("port", &plan.source.port),
            ("password", &self.password()?),
            ("directory", &directory),
            ("tls", &tls),
        ];
        let progress = Progress::new(call, format!("cloning {}", plan.source), total);
        let watching = Call { cancelled: &|| progress.poll(&|| used_bytes(&target)), ..*call };
        let cloned = self.query(&(tls_files + &self.sql("clone", &values)), self.role.rebuild_timeout, &watching);
        let result = cloned
            .inspect_err(|_| drop(self.end_clones()))
            .and_then(|_| self.run_long(swap::command_as(user, "mv").arg("-T").args([&target, incoming]), call.cancelled));
        let _ = clear();
        // No replication position needs to be restored, because the cloned files include the GTID state.
        result.map(|()| Position::default())
    }
}
