//! Copies a MariaDB database through a logical dump when a physical copy is impossible. Conversion to text can alter values, so the copy is
//! accepted only if every table's checksum matches the source.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Seek;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::Command;

use paddock_console::guarded;

use super::client::{NO_LOCAL_FILES, Row, classify};
use super::copy::{CopyPlan, Progress, require_free_space, used_bytes};
use super::{Call, Database, REPLICATION_USER};
use crate::records::position::Position;
use crate::system::clock::Moment;
use crate::system::process::{self, POLL};

const OPTIONS: &[&str] = &[
    "--all-databases",
    "--single-transaction",
    "--routines",
    "--events",
    "--hex-blob",
    // The `loose` prefix is needed because the dump client of MariaDB 10.10 does not have this option.
    "--loose-dump-history",
    "--max-allowed-packet=1G",
    "--ignore-database=paddock_agent",
    // If the data directory is a mount point, the server lists this directory as a schema, but cannot read it.
    "--ignore-database=#mysql50#lost+found",
    "--ignore-table=mysql.gtid_slave_pos",
];
const NAMED_TABLES_MAX: usize = 20;

/// Compares two sets of per-table checksums, and lists the tables for which `differ` returns true.
fn tables(one: &Row, other: &Row, differ: impl Fn(&str, &str) -> bool) -> Option<String> {
    let all: BTreeSet<&String> = one.0.keys().chain(other.0.keys()).filter(|name| name.contains('.')).collect();
    let found: Vec<&str> = all.into_iter().filter(|name| differ(one.text(name), other.text(name))).map(String::as_str).collect();
    let more = found.len().checked_sub(NAMED_TABLES_MAX).filter(|more| *more > 0).map(|more| format!(" and {more} more"));
    (!found.is_empty()).then(|| found[..found.len().min(NAMED_TABLES_MAX)].join(", ") + &more.unwrap_or_default())
}

impl Database {
    /// Whether the tables of this MariaDB server come from a dump that was not completely loaded and verified.
    pub(super) fn has_unfinished_dump(&self) -> Result<bool, String> {
        let statement = "SELECT id FROM paddock_agent.unfinished_rebuild;;";
        match self.connect_without_schema(&[])?.query(statement, self.role.hook_timeout, &|| false) {
            Err(why) if why.is_missing_object() => Ok(false),
            row => Ok(!row?.text("id").is_empty()),
        }
    }

    /// Runs the dump command, and returns the fsynced output file, which only its owner can read.
    fn dump(&self, command: &mut Command, path: &Path, progress: &Progress<'_>) -> Result<File, String> {
        let failed = |error| format!("cannot write {}: {error}", path.display());
        guarded::create_dir_all(self.copy_dir()).map_err(failed)?;
        let file = guarded::create(path, 0o600).map_err(failed)?;
        // In another user's directory, the name could be a link by the time that the program opens it.
        let is_exposed = guarded::pin(path).map_err(failed)?.is_exposed();
        let output = if is_exposed { format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd()).into() } else { path.to_owned() };
        let dumped = self.run_long(command.args(OPTIONS).arg("--result-file").arg(output), &|| progress.poll(&|| used_bytes(path)));
        dumped.and_then(|()| file.sync_all().map_err(failed)).inspect_err(|_| drop(guarded::remove_file(path)))?;
        Ok(file)
    }

    /// Replaces this database's data with a dump of the peer `plan.source`. Nothing is deleted until both the peer's data and the old local
    /// data have been dumped. Returns the path of the old data's dump, if one was made.
    pub(super) fn copy_dump(&mut self, plan: &CopyPlan<'_>, call: &Call<'_>) -> Result<Option<PathBuf>, String> {
        let limit = self.role.rebuild_timeout;
        let source = plan.source;
        let bytes = plan.peer.count("bytes");
        require_free_space(Path::new(plan.own.text("data_dir")), bytes.saturating_sub(plan.own.count("bytes")))?;
        let path = self.copy_dir().join(format!("{}-incoming.sql", self.role.name));
        let mut command = self.remote(&self.settings.dump, source, REPLICATION_USER, &self.password()?);
        let incoming =
            self.dump(command.args(["--master-data=1", "--gtid"]), &path, &Progress::new(call, format!("dumping {source}"), bytes))?;
        let _ = guarded::remove_file(&path);
        (call.progress)(&format!("reading the checksums of {source}"));
        let expected = self.connect_to(source)?.query(&self.sql("checksums", &[]), limit, call.cancelled)?;
        if let Some(names) = tables(&expected, &expected, |sums, _| !sums.starts_with("0 ")) {
            return Err(format!("a dump would round the FLOAT values of {names}, so nothing was changed"));
        }
        let is_whole = self.query("SELECT id FROM unfinished_rebuild;;", limit, call)?.text("id").is_empty();
        let kept = (is_whole && plan.own.count("user_tables") > 0).then(|| self.kept_path(".sql"));
        if let Some(path) = &kept {
            self.dump(&mut self.local(&self.settings.dump), path, &Progress::new(call, "dumping the old data".to_owned(), 0))?;
        }
        let result = self.load(&incoming, plan.history, call).and_then(|()| self.verify_checksums(plan, &expected, call));
        result.map_err(|why| why + &kept.as_ref().map(|path| format!("; the old data is in {}", path.display())).unwrap_or_default())?;
        self.forget_lineage()?;
        Ok(kept)
    }

    fn load(&mut self, dump: &File, history: &Position, call: &Call<'_>) -> Result<(), String> {
        let limit = self.role.rebuild_timeout;
        self.query(&self.sql("wipe", &[]), limit, call)?;
        let progress = Progress::new(call, "loading the dump".to_owned(), dump.metadata().map_or(0, |file| file.len()));
        let mut client = self.local(&self.settings.client);
        client.arg(format!("--init-command=SET {}, max_statement_time = 0", self.dialect.own_session));
        client.args(["--max-allowed-packet=1G", "--binary-mode", "--skip-force", "--skip-reconnect", "--loose-skip-print-query-on-error"]);
        client.arg(NO_LOCAL_FILES).stdin(dump.try_clone().map_err(|error| error.to_string())?);
        // Raise the packet limit during the load, because hex encoding can double a row's size.
        let raise = "SELECT @@global.max_allowed_packet AS packet;;\nSET GLOBAL max_allowed_packet = 1073741824;;";
        let packet = self.query(raise, limit, call)?.number("packet")?;
        let output = process::run(&mut client, limit, &|| progress.poll(&|| (&mut &*dump).stream_position().unwrap_or(0)));
        self.query(&format!("SET GLOBAL max_allowed_packet = {packet};;"), self.role.hook_timeout, &Call::PLAIN)?;
        let output = output.map_err(|why| format!("loading the dump {why}"))?;
        if !output.status.success() {
            // `classify` removes the failed statement, which contains application data.
            return Err(format!("the dump cannot be loaded: {}", classify(self.dialect.product, &output.stderr)));
        }
        while self.park_events(limit, call)? {}
        let loaded = self.query("SELECT @@gtid_slave_pos AS position;;", limit, call)?;
        let position = Position::from_gtids(&format!("{history},{}", loaded.text("position")))?;
        self.query(&self.sql("loaded", &[("position", &position)]), limit, call).map(drop)
    }

    /// Verifies the loaded dump. The source's checksums were taken later than the dump, so this database first replicates up to the GTID
    /// position at which they were taken.
    fn verify_checksums(&mut self, plan: &CopyPlan<'_>, expected: &Row, call: &Call<'_>) -> Result<(), String> {
        let limit = self.role.rebuild_timeout;
        let deadline = Moment::now() + limit;
        let snapshot = expected.position("snapshot")?;
        (call.progress)("comparing the checksums");
        self.status = self.read_status_within(limit, call)?;
        if !self.status.position("position")?.covers(&snapshot) {
            let until = format!("START SLAVE UNTIL master_gtid_pos = '{snapshot}';;");
            self.query(&self.follow_statements(plan.source, false)?.replace("START SLAVE;;", &until), limit, call)?;
            loop {
                // The query reads whether the replication applier is running before it reads the GTID position. If the applier is reported
                // as stopped, the position is therefore final.
                self.status = self.read_status_within(limit, call)?;
                if self.status.position("position")?.covers(&snapshot) {
                    break;
                } else if !self.is_applying() || Moment::now() >= deadline || (call.cancelled)() {
                    return Err(format!("the copy does not catch up with {}{}", plan.source, self.remark()));
                }
                std::thread::sleep(POLL * 5);
            }
        }
        let found = self.query(&format!("STOP SLAVE;;\n{}", self.sql("checksums", &[])), limit, call)?;
        match tables(expected, &found, |expected, found| expected != found) {
            Some(names) => Err(format!("checksum mismatch: the dump did not produce an exact copy of {names}")),
            None => self.query(&self.sql("proven", &[]), limit, call).map(drop),
        }
    }
}
