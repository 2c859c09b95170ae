//! Protects a standby's relay log, which can hold the only surviving copy of acknowledged transactions.
//!
//! The *receiver* thread writes the relay log, and the *applier* thread executes it. The server can discard the log only while both are
//! stopped: when the source is changed or reset, and on MariaDB also when either thread starts. The agent causes that only if the log is
//! applied, the master has its transactions, or an operator has accepted the loss.

use serde::{Deserialize, Serialize};

use super::dialect::escaped;
use super::{Call, Database, UNFINISHED_REBUILD};
use crate::records::position::Position;
use crate::service::Probe;
use crate::system::clock::Moment;
use crate::system::process::POLL;
use crate::system::slot::SharedFile;

pub(super) const APPLIER_PAUSED: &str = "the replication applier is stopped; if no backup is running, run START REPLICA SQL_THREAD";
/// The applier's error numbers for a corrupt relay log, which must be fetched again.
const CORRUPT_LOG: [&str; 2] = ["1594", "13121"];

/// What one health check saw of the relay log. A thread id is 0 while the thread is stopped.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct RelayLog {
    /// The id under which the master lists this standby as in sync. It changes whenever the relay log may have been discarded.
    instance: u64,
    server_started: String,
    receiver: u64,
    applier: u64,
    received: Position,
}

impl RelayLog {
    fn continues(&self, old: &Self) -> bool {
        let has_survived = |thread, old| thread != 0 && thread == old;
        self.server_started == old.server_started
            && (has_survived(self.receiver, old.receiver)
                || has_survived(self.applier, old.applier)
                || (self.receiver == 0 && self.received.covers(&old.received)))
    }
}

impl Database {
    /// Returns the id of the current relay log. A file passes the id on to a restarted agent.
    pub(super) fn relay_instance(&mut self) -> Result<u64, String> {
        let path = self.run_dir.join(format!("{}.relay", self.role.name));
        let mut new = RelayLog {
            instance: self.reading.instance,
            server_started: self.status.text("server_started").to_owned(),
            receiver: if self.is_receiving() { self.status.count("receiver_thread") } else { 0 },
            applier: if self.is_applying() { self.status.count("applier_thread") } else { 0 },
            received: self.status.position(self.dialect.received)?,
        };
        let old = self.relay_log.take().or_else(|| SharedFile::read(&path));
        if let Some(old) = &old {
            new.instance = if new.continues(old) { old.instance } else { fastrand::u32(1..).into() };
        }
        if old.as_ref() != Some(&new) {
            // Without the file, a restarted agent's standby merely has to get in sync again.
            let _ = SharedFile::open(&path, 0o600).and_then(|file| file.write(&new));
        }
        Ok(self.relay_log.insert(new).instance)
    }

    pub(super) fn is_receiving(&self) -> bool {
        ["Yes", "Connecting", "Preparing"].contains(&self.status.text(self.dialect.receiver))
    }

    pub(super) fn is_applying(&self) -> bool {
        self.status.text(self.dialect.applier) == "Yes"
    }

    /// Whether a backup or an operator has stopped only the applier.
    pub(super) fn is_applier_paused(&self) -> bool {
        self.is_receiving() && !self.is_applying() && self.status.count("Last_SQL_Errno") == 0
    }

    pub(super) fn has_backlog(&self) -> Result<bool, String> {
        Ok(!self.status.position("position")?.covers(&self.status.position(self.dialect.received)?))
    }

    /// Returns why replication must not be reconfigured now.
    pub(super) fn follow_obstacle(&self, call: &Call<'_>) -> Result<Option<String>, String> {
        if self.is_applier_paused() {
            return Ok(Some(APPLIER_PAUSED.to_owned()));
        } else if let Some(locker) = self.locker() {
            return Ok(Some(locker.to_owned()));
        } else if self.status.text(self.dialect.receiver) == "Yes" {
            // The backlog cannot be judged before `redirect` has stopped the receiver.
            return Ok(None);
        }
        Ok(self.backlog_obstacle(call)?.map(String::from))
    }

    fn backlog_obstacle(&self, call: &Call<'_>) -> Result<Option<&'static str>, String> {
        let received = self.status.position(self.dialect.received)?;
        let is_own = |instance: &u64| self.relay_log.as_ref().is_some_and(|log| log.instance == *instance);
        Ok(if !self.has_backlog()? {
            None
        } else if call.term.is_none_or(|term| !term.start.with(&term.position).covers(&received)) {
            Some("its relay log has transactions that the master may lack; if this persists, apply them or rebuild this host")
        } else {
            let is_listed = call.term.is_some_and(|term| term.in_step.values().any(is_own));
            is_listed.then_some("a failover would still need its relay log")
        })
    }

    /// Makes this standby replicate from the master, unless that would discard transactions that may still be needed.
    pub(super) fn redirect(&mut self, call: &Call<'_>) -> Result<(), String> {
        let holder = self.holder(call)?;
        let statements = self.follow_statements(&holder, self.role.lossless)?;
        if self.source() == holder && self.is_receiver_set_up() && !CORRUPT_LOG.contains(&self.status.text("Last_SQL_Errno")) {
            return self.resume_applier(call);
        }
        if self.source_of(&self.status).is_some() {
            self.query(&self.sql("detach", &[]), self.role.hook_timeout, call)?;
            let deadline = Moment::now() + self.role.timeout / 3;
            self.status = self.read_status(call)?;
            while self.has_backlog()? && self.is_applying() && Moment::now() < deadline {
                std::thread::sleep(POLL);
                self.status = self.read_status(call)?;
            }
        }
        if let Some(why) = self.backlog_obstacle(call)? {
            return Err(format!("cannot reconfigure replication yet: {why}"));
        } else if self.has_backlog()? {
            // The ensemble still shows a master for some seconds after that master has failed.
            let mut peer = self.connect_to(&holder)?;
            self.query_peer(&mut peer, &holder, "", self.role.timeout / 3, call.cancelled)
                .map_err(|why| format!("keeping the relay log, because {holder} cannot send it again: {why}"))?;
        }
        self.query(&statements, self.role.hook_timeout, call).map(drop)
    }

    /// Starts the applier without discarding the relay log.
    pub(super) fn resume_applier(&mut self, call: &Call<'_>) -> Result<(), String> {
        self.status = self.read_status(call)?;
        if self.is_applying() || self.is_unfinished() || !(self.is_receiving() || self.has_backlog()?) {
            return Ok(());
        }
        let sections = if self.is_receiving() { "start_applier" } else { "keep_relay_log start_applier" };
        let file = escaped(self.status.text("Relay_Log_File"));
        let offset = self.status.count("Relay_Log_Pos");
        let received = self.status.position(self.dialect.received)?;
        let statements = self.sql(sections, &[("file", &file), ("offset", &offset), ("received", &received)]);
        self.query(&statements, self.role.hook_timeout, call).map(drop)
    }

    /// Lets the applier run for a promotion. Sessions are killed first, so that a backup which relies on a stopped applier fails instead of
    /// becoming inconsistent.
    pub(super) fn unblock_applier(&mut self, call: &Call<'_>) -> Result<(), String> {
        let must_start = !self.is_applying() && self.has_backlog()?;
        if self.busy().is_some() || (must_start && self.status.count("Last_SQL_Errno") == 0) {
            self.end_sessions(call);
        }
        if must_start { self.resume_applier(call) } else { Ok(()) }
    }

    /// Applies the whole relay log, and stops the receiver.
    pub(super) fn drain_relay_log(&mut self, call: &Call<'_>, accepts_loss: bool) -> Result<Probe, String> {
        // The receiver stops last. If the applier fails meanwhile, an operator can restart it without losing the relay log.
        if self.has_backlog()? {
            self.apply_received(call, accepts_loss)?;
        }
        self.unblock_applier(call)?;
        self.query(&self.sql("detach", &[]), self.role.hook_timeout, call)?;
        self.events.ask_again();
        let probe = self.examine(call, false)?;
        if self.has_backlog()? || self.is_unfinished() { self.apply_received(call, accepts_loss) } else { Ok(probe) }
    }

    /// Waits until the transactions that were received so far are applied. With `accepts_loss`, those that cannot be applied are ignored.
    fn apply_received(&mut self, call: &Call<'_>, accepts_loss: bool) -> Result<Probe, String> {
        let received = self.status.position(self.dialect.received)?;
        let deadline = Moment::now() + self.role.hook_timeout;
        let mut evict_clients_at = Moment::now() + self.role.timeout / 6;
        let mut applied = Position::default();
        let mut advanced_at = Moment::now();
        if let Err(why) = self.unblock_applier(call) {
            if !accepts_loss {
                return Err(why);
            }
            self.log(format_args!("cannot apply the relay log: {why}"));
        }
        loop {
            let probe = self.examine(call, false)?;
            if probe.position != applied {
                applied = probe.position.clone();
                advanced_at = Moment::now();
            }
            // MariaDB keeps reporting the received position after an operator has discarded the relay log.
            let is_exhausted = self.has_read_relay_log() && Moment::now() >= advanced_at + self.role.timeout;
            if self.is_unfinished() {
                return Err(UNFINISHED_REBUILD.to_owned());
            } else if applied.covers(&received) || (accepts_loss && !self.is_applier_paused() && (is_exhausted || !self.is_applying())) {
                return Ok(probe);
            } else if !self.is_applying() || Moment::now() >= deadline || (call.cancelled)() {
                return Err(format!("its relay log has not been fully applied{}", probe.remark));
            } else if Moment::now() >= evict_clients_at {
                (call.progress)("it takes over once it has applied its relay log, which can take long after a backup or a schema change");
                // Kill the client sessions, because a reader's open transaction can keep replicated transactions from being applied.
                self.end_sessions(call);
                evict_clients_at = Moment::now() + self.role.timeout / 6;
            }
            std::thread::sleep(POLL);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden_tests::{assert_shared_file, position};

    #[test]
    fn a_saved_relay_log_keeps_its_bytes() {
        let log = RelayLog { instance: 5, server_started: "1798259055".to_owned(), receiver: 11, applier: 12, received: position("0-1-9") };
        assert_shared_file("role.relay", &log);
    }
}
