//! Notices when a database's GTIDs stop describing its data, so that equal GTIDs no longer count as equal data.
//!
//! Each database has a *lineage*, a number that a copy inherits. An event that may have changed the data or the binary log alone gives the
//! database a new, random lineage. The holder publishes its lineage, and a standby with another one has diverged. The holder's data is
//! correct by definition, so a lineage never keeps the last holder from its role: the other hosts must copy it instead.

use std::path::Path;

use super::lineage_file::{LineageFile, Taint};
use super::{Call, Database, audit, copy, engines};
use crate::records::Term;
use crate::records::position::Position;
use crate::records::reason::Reason;
use crate::system::log::log_at;
use crate::system::slot::BOOT;

/// With less free space than this, a write to the binary log may have failed.
const EXHAUSTED_BYTES: u64 = 64 << 10;

#[derive(Default)]
pub(super) struct Lineage {
    pub file: LineageFile,
    /// Whether no commit can have been aborted since the last successful health check.
    is_undisturbed: bool,
    /// Whether a commit has stalled, or the volume of the binary log was full, since the last successful health check.
    was_log_blocked: bool,
    /// Whether this host is the role's last holder, as of the last health check.
    was_holder: bool,
    /// Whether the failed log write has been recorded since the last successful health check.
    is_failure_recorded: bool,
}

impl Database {
    pub(super) fn distrust(&mut self, taint: Taint) {
        log_at(tracing::Level::WARN, format_args!("role {}: {taint}, so equal GTIDs no longer prove equal data", self.role.name));
        let record = &mut self.lineage.file.record;
        record.id = Some(fastrand::u32(1..).into());
        record.taint = Some(taint);
        self.save_lineage();
    }

    /// Returns the lineage that this host publishes as holder.
    pub(super) fn lineage_id(&self) -> u64 {
        self.lineage.file.record.id.unwrap_or(0)
    }

    fn is_own(&self, term: &Term) -> bool {
        term.origin == self.status.count("server_id")
    }

    /// Compares the latest status with what the agent has seen before.
    pub(super) fn observe_lineage(&mut self, position: &Position, is_writable: bool, call: &Call<'_>) {
        self.lineage.is_undisturbed = true;
        self.lineage.was_log_blocked = false;
        self.lineage.is_failure_recorded = false;
        let started = self.status.text("server_started").to_owned();
        let record = &self.lineage.file.record;
        let has_restarted = !record.server_started.is_empty() && record.server_started != started;
        // A commit that waits for the standby can block the question. Only a promotion, which follows this check, makes a server writable.
        let has_crashed = has_restarted && !is_writable && self.has_crashed_since(&record.log_file, call);
        if has_crashed && (call.cancelled)() {
            return;
        }
        // On a running standby, `mend` lowers the position.
        let has_regressed = (has_restarted || is_writable) && position.lacks(&record.position);
        let own_term = call.term.filter(|term| self.is_own(term));
        if has_regressed || (record.taint.is_none() && own_term.is_some_and(|term| position.lacks(&term.position))) {
            self.distrust(Taint::Regression);
        } else if has_crashed && record.weak_boot.as_ref().is_some_and(|boot| *boot != *BOOT) {
            self.distrust(Taint::PowerFailure);
        }
        let is_weak = ["sync-binlog", "innodb-flush-log"].iter().any(|option| self.status.text("weak").contains(option));
        let record = &mut self.lineage.file.record;
        record.position = position.clone();
        record.server_started = started;
        record.weak_boot = is_weak.then(|| BOOT.clone());
        record.has_crashed |= has_crashed;
        if has_crashed {
            self.engines = engines::Engines::default();
        }
        // A new copy has the holder's lineage. The last holder has the one that it has published, even if its file is outdated.
        if let Some(published) = call.term.and_then(|term| term.lineage) {
            record.taint.take_if(|_| own_term.is_some() && record.id == Some(published));
            if record.taint.is_none() && (record.id.is_none() || own_term.is_some()) {
                record.id = Some(published);
            }
        }
    }

    /// Draws the conclusions from the queries that run beside the health check.
    pub(super) fn settle_lineage(&mut self, is_writable: bool) {
        let record = &mut self.lineage.file.record;
        if self.engines.has_answered && std::mem::take(&mut record.has_crashed) && !self.engines.are_transactional {
            self.distrust(Taint::Crash);
        }
        let is_replica = !is_writable && self.source_of(&self.status).is_some();
        let record = &mut self.lineage.file.record;
        if let Some(row) = self.audit.answer.as_ref().filter(|_| !self.audit.is_outdated) {
            if record.server_started == self.status.text("server_started") {
                row.text("File").clone_into(&mut record.log_file);
            }
            let filter = audit::filters(row);
            let has_filter = filter.is_some();
            record.filter = filter.filter(|_| !self.role.accepts_loss());
            let skips_rows = (is_replica && !row.text("filters").is_empty()) || (is_writable && audit::log_filters(row).next().is_some());
            // `lossless = false` accepts the skipped rows only while it is set. A copy is of no use before the filter is gone.
            record.has_skipped_rows |= skips_rows;
            if !has_filter && !self.role.accepts_loss() && std::mem::take(&mut record.has_skipped_rows) {
                self.distrust(Taint::Filter);
            }
        }
        self.save_lineage();
    }

    /// Records that a demotion, or the database's own event, may have killed a commit.
    pub(super) fn note_aborted_commits(&mut self) {
        self.lineage.is_undisturbed = false;
        self.watch_log_volume(None);
    }

    pub(super) fn note_stalled_commit(&mut self) {
        self.lineage.was_log_blocked = true;
    }

    /// A commit that is killed while it waits for disk space leaves a partial event in the binary log, and is rolled back.
    pub(super) fn watch_log_volume(&mut self, term: Option<&Term>) {
        if let Some(term) = term {
            self.lineage.was_holder = self.is_own(term);
        }
        let free = Path::new(self.status.text("binlog")).parent().and_then(copy::free_bytes);
        let lineage = &mut self.lineage;
        lineage.was_log_blocked |= free.is_some_and(|free| free < EXHAUSTED_BYTES);
        if lineage.was_holder && lineage.was_log_blocked && !lineage.is_undisturbed && !lineage.is_failure_recorded {
            lineage.is_failure_recorded = true;
            self.distrust(Taint::FailedLogWrite);
        }
    }

    /// Crash recovery stops reading a binary log file at a partial event, and would roll back the acknowledged commits that follow it.
    pub(super) fn leave_corrupt_log(&mut self, call: &Call<'_>) -> Result<(), String> {
        if self.lineage.file.record.taint.is_none() {
            return Ok(());
        }
        self.query_evicting_clients(&self.sql("rotate_log", &[]), call).map(drop)
    }

    /// Explains why this standby needs a copy, whatever its GTIDs are.
    pub(super) fn other_lineage(&self, term: &Term) -> Option<Reason> {
        let record = &self.lineage.file.record;
        let cause = match record.taint {
            _ if record.filter.is_some() => return None,
            Some(taint) => taint.to_string(),
            None if record.id.zip(term.lineage).is_some_and(|(own, published)| own != published) => {
                "a master has had a crash, a failed log write, a rollback or a replication filter since this host was copied".to_owned()
            }
            None => return None,
        };
        Some(Reason::other(format!("its data may differ from that of {} even at equal GTIDs, because {cause}", term.host)))
    }

    /// Explains why this host must not replace another holder, although it has not diverged.
    pub(super) fn takeover_obstacle(&self) -> Option<String> {
        let record = &self.lineage.file.record;
        let filter = record.filter.as_ref().map(|why| format!("{why}; then rebuild this host; to accept the loss, set lossless = false"));
        filter.or_else(|| record.has_crashed.then(|| "its database has crashed, and the agent is checking its table engines".to_owned()))
    }
}
