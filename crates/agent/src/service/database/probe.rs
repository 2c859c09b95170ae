//! Runs the database's periodic health check, which also performs routine maintenance such as enabling scheduled events on a new master. A
//! failed health check makes a master step down, so mere misconfigurations are returned as warnings.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use super::adoption::Adoption;
use super::client::{QueryError, Row};
use super::process::ServerProcess;
use super::relay::APPLIER_PAUSED;
use super::{Call, ClockSample, Database, copy};
use crate::records::names::one_line;
use crate::records::position::Position;
use crate::service::Probe;
use crate::system::clock::Moment;
use crate::system::process::POLL;

/// With less free disk space than this, the database counts as failed, because commits are about to block.
const FREE_BYTES_MIN: u64 = 1 << 20;
/// A backup may block the master's writes for this long before the agent reports a problem.
const BLOCKED_MAX: Duration = Duration::from_secs(20);
const ESSENTIAL_SECTIONS: &str = "position identify threads check events copy_request uptime persisted adopted";
/// The error numbers of a shutdown, and of a connection that was killed or closed.
const CONNECTION_LOST: [u32; 6] = [1053, 1317, 1927, 2006, 2013, 4031];
const SESSIONS_UNKNOWN: &str = "the agent cannot list the database's sessions";

impl Database {
    /// With `may_reuse_status`, the previous status stands in for one that a backup's lock makes unreadable.
    pub(super) fn examine(&mut self, call: &Call<'_>, may_reuse_status: bool) -> Result<Probe, QueryError> {
        self.resume_swap(call)?;
        self.require_filled()?;
        self.load_lineage();
        let mut is_locked = may_reuse_status && self.is_status_locked(call)?;
        if !is_locked {
            match self.read_status(call) {
                Err(QueryError::TimedOut) if may_reuse_status && self.is_status_locked(call)? => is_locked = true,
                result => self.status = result?,
            }
        }
        if is_locked {
            self.status.0.insert("locker".to_owned(), "a session has locked the replication tables".to_owned());
        }
        self.watch_log_volume(call.term);
        let reading = self.clock_sample()?;
        let row = &self.status;
        // An operator can override the status query, and a custom query may return the column `read_only` instead of `writable`.
        let is_writable = row.number("writable").or_else(|_| row.number("read_only").map(|read_only| u64::from(read_only == 0)))? == 1;
        self.check()?;
        let position = row.position("position")?;
        let stall = self.stall.observe(reading.at, row, &position, self.role.timeout);
        let is_standby_stalled = stall.inspect_err(|_| self.note_stalled_commit())?;
        self.observe_lineage(&position, is_writable, call);
        let is_blocked = is_writable && self.status.count("lock_blocks_writes") > 0;
        self.blocked_since = is_blocked.then(|| self.blocked_since.unwrap_or(reading.at));
        if self.adoption == Adoption::LeftOn && !is_writable {
            self.end_adoption()?;
        }
        let is_adopted_writer = self.adoption == Adoption::LeftOn;
        let is_new = reading.instance != self.reading.instance;
        if is_new {
            self.record_process()?;
        }
        let old = std::mem::replace(&mut self.reading, reading);
        if is_adopted_writer {
            // This server was master before the agents managed it, and has no lease yet. Do not install the scheduled event that enforces
            // the lease, because the event would make the server read-only.
            self.ticked_at = reading.at;
        } else if self.is_mariadb() {
            self.ensure_lease_event(old, is_writable, call)?;
        }
        self.serve_copy_request();
        self.reconcile_events(is_writable, call)?;
        if !is_locked {
            self.poll_audit(is_new, call);
        }
        self.poll_engines();
        self.settle_lineage(is_writable);
        self.ensure_read_only_start();
        self.keep_tls(call);
        self.describe(position, is_writable, is_standby_stalled, call)
    }

    fn describe(&mut self, position: Position, is_writable: bool, is_standby_stalled: bool, call: &Call<'_>) -> Result<Probe, QueryError> {
        let instance = self.relay_instance()?;
        let row = &self.status;
        let record = &self.lineage.file.record;
        Ok(Probe {
            position,
            replication: self.replication(),
            remark: if call.token.is_some() { self.remark() } else { self.remark_advising("rebuild this host once there is a master") },
            warning: Some(self.warnings().join("; ")).filter(|text| !text.is_empty()),
            has_uncopied_tables: self.audit.has_uncopied_tables,
            is_writable: Some(is_writable),
            instance,
            follow_obstacle: self.follow_obstacle(call)?,
            origin: row.number("server_id")?,
            is_synchronous: row.number("synchronous")? == 1,
            acknowledgers: if is_standby_stalled { 0 } else { row.number("acknowledgers")? },
            busy: self.busy(),
            running: self.running(),
            unabortable: self.unabortable(),
            long_writers: self.long_writers(),
            needs_copy: self.needs_copy(),
            is_adopted_writer: self.adoption == Adoption::LeftOn,
            lineage: Some(self.lineage_id()),
            is_tainted: record.taint.is_some() || record.has_crashed,
            is_filtered: record.filter.is_some(),
            takeover_obstacle: self.takeover_obstacle(),
            switch_refusal: self.audit.privileged_accounts.clone(),
        })
    }

    fn clock_sample(&self) -> Result<ClockSample, QueryError> {
        let row = &self.status;
        Ok(ClockSample {
            at: Moment::now(),
            clock_ms: row.number("clock_ms")?,
            ticks: row.count("ticks"),
            scheduler: row.count("scheduler"),
            uptime_ms: row.count("uptime_ms"),
            instance: row.number("instance")?,
        })
    }

    pub(super) fn record_process(&self) -> Result<(), String> {
        if let Some(process) = self.server_process(&self.status) {
            process.save(&self.process_file())?;
        } else if ServerProcess::has_ended(&self.process_file()) {
            // `fence` must not take the exit of an earlier process as proof that this server has stopped.
            ServerProcess::forget(&self.process_file())?;
        }
        Ok(())
    }

    fn is_status_locked(&mut self, call: &Call<'_>) -> Result<bool, QueryError> {
        if self.is_mariadb() || self.status.text("writable") != "0" || !self.is_receiving() {
            return Ok(false);
        }
        let started = self.status.text("server_started").to_owned();
        match self.query_typed(&self.sql("status_locked", &[]), self.role.timeout / 2, call) {
            Err(QueryError::TimedOut) => Err(QueryError::TimedOut),
            // After any other error, `read_status` tries a new connection.
            result => Ok(result.is_ok_and(|row| row.text("status_locked") == "1" && row.text("server_started") == started)),
        }
    }

    /// Describes a database session that delays a switchover, such as a backup or a long write.
    pub(super) fn busy(&self) -> Option<String> {
        let long_write = Some(self.status.text("long_write")).filter(|text| !text.is_empty());
        self.is_applier_paused().then_some(APPLIER_PAUSED).or(self.locker()).or(long_write).map(one_line)
    }

    /// An operator's own section `long_write` may return only that column. Its session then counts as running.
    fn running(&self) -> Option<String> {
        let column = if self.status.text("long_writers").is_empty() { "long_write" } else { "running_write" };
        self.locker().or(Some(self.status.text(column)).filter(|text| !text.is_empty())).map(one_line)
    }

    fn unabortable(&self) -> Option<String> {
        let statement = Some(self.status.text("write_statement")).filter(|text| !text.is_empty() && !self.engines.are_transactional);
        statement.map(one_line)
    }

    fn long_writers(&self) -> BTreeSet<String> {
        let list = ["long_writers", "long_write"].map(|column| self.status.text(column)).into_iter().find(|text| !text.is_empty());
        list.into_iter().flat_map(|list| list.split(',')).map(str::to_owned).collect()
    }

    /// Describes a session that holds a backup's lock.
    pub(super) fn locker(&self) -> Option<&str> {
        Some(self.status.text("locker")).filter(|text| !text.is_empty())
    }

    /// Returns a warning if a backup has hung, or has not released its lock.
    pub(super) fn lasting_lock(&self) -> Option<String> {
        self.blocked_since.filter(|since| self.reading.at.since(*since) > BLOCKED_MAX)?;
        Some(format!(
            "writes have been blocked for over {} s, because {}; end that session if no backup needs it",
            BLOCKED_MAX.as_secs(),
            one_line(self.locker()?)
        ))
    }

    fn check(&self) -> Result<(), String> {
        let row = &self.status;
        if !row.text("missing").is_empty() && !self.is_unfinished() {
            return Err(format!("add to my.cnf and restart {}: {}", self.dialect.product, row.text("missing")));
        }
        if let Some(variable) = Some(row.text("forbids_writes")).filter(|name| !name.is_empty()) {
            return Err(format!(
                "{variable} makes the application's writes fail; run SET GLOBAL {variable} = 0, and remove it from my.cnf"
            ));
        }
        let dirs = [Some(Path::new(row.text("data_dir"))), Path::new(row.text("binlog")).parent()];
        let is_full = |dir: &&Path| copy::free_bytes(dir).is_some_and(|free| free < FREE_BYTES_MIN);
        dirs.into_iter().flatten().find(is_full).map_or(Ok(()), |dir| Err(format!("the disk of {} is full", dir.display())))
    }

    pub(super) fn read_status(&mut self, call: &Call<'_>) -> Result<Row, QueryError> {
        self.read_status_within(self.role.timeout / 2, call)
    }

    /// The advisory sections describe the application's sessions. If only they fail, the database is healthy. They are then left out for a
    /// session timeout, because each error closes the connection.
    pub(super) fn read_status_within(&mut self, limit: Duration, call: &Call<'_>) -> Result<Row, QueryError> {
        let mut failure = None;
        if self.advisory_failure.as_ref().is_none_or(|(retry_at, _)| Moment::now() >= *retry_at) {
            // `busy` comes before `position`, so that the position includes every long write that is no longer listed.
            match self.query_status(&format!("busy {ESSENTIAL_SECTIONS} commits"), limit, call) {
                Err(QueryError::Sql { code: Some(code), .. }) if !CONNECTION_LOST.contains(&code) => failure = Some(code),
                result => return result.inspect(|_| self.advisory_failure = None),
            }
        }
        let mut row = self.query_status(ESSENTIAL_SECTIONS, limit, call)?;
        if let Some(code) = failure {
            let warning = format!(
                "{SESSIONS_UNKNOWN} (SQL error {code}), so it detects no stalled commit, and a switchover needs --force; try the sections \
                 [busy] and [commits] of `paddock agent hooks`"
            );
            self.advisory_failure = Some((Moment::now() + self.role.timeout, warning));
        }
        if row.text("writable") == "1" {
            row.0.insert("long_write".to_owned(), SESSIONS_UNKNOWN.to_owned());
        }
        Ok(row)
    }

    fn query_status(&mut self, sections: &str, limit: Duration, call: &Call<'_>) -> Result<Row, QueryError> {
        let was_connected = self.client.is_some();
        let statements = self.sql(sections, &[("instance", &fastrand::u32(1..))]);
        let began = Moment::now();
        let mut is_first = true;
        loop {
            let result = self.query_typed(&statements, limit, call);
            // An operator may just have killed the agent's connection, and a dump that is being loaded briefly drops each table.
            let may_pass = result.as_ref().is_err_and(|why| std::mem::take(&mut is_first) || why.is_missing_object());
            if !may_pass || !was_connected || Moment::now() >= began + limit / 3 || (call.cancelled)() {
                return result;
            } else if result.is_err_and(|why| why.is_missing_object()) {
                std::thread::sleep(POLL);
            }
        }
    }
}
