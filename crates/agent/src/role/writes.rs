//! Performs the znode writes of a master election: becoming master, renewing the lease, stepping down, and restoring a lost `term` znode,
//! which names the master. These writes run on the session thread.
//!
//! Each change to the `term` znode is one multi that checks the znode's version, so a decision based on a stale read cannot commit.

use paddock_client::multi::Multi;
use paddock_client::session::{ANY_VERSION, Session, SessionError};
use paddock_proto::create_mode::{EPHEMERAL, PERSISTENT};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::records::data::Acl;

use super::Candidacy;
use super::state::{Handover, Renewal};
use crate::ensemble::{ensure_path, unless};
use crate::records::json;
use crate::records::lease::Lease;
use crate::records::view::RoleView;
use crate::session::reader::Versions;
use crate::system::clock::Moment;
use crate::system::log::warn;

/// The multi that renews a master's lease.
pub(crate) struct RenewalWrite {
    renewal: Renewal,
    lease: Lease,
    paths: [String; 2],
}

impl RenewalWrite {
    pub(crate) fn add_to(&self, multi: &mut Multi<'_>) {
        let data = json::bytes(&self.renewal.term);
        let [record, holder] = &self.paths;
        multi.set(record, &data, self.renewal.version);
        multi.set(holder, &data, ANY_VERSION);
    }
}

impl Candidacy {
    /// Records a read of the master election's znodes, and marks `view` as unknown if their record of the master is lost or outdated.
    /// Returns whether this host has just won the election, and so needs an immediate lease renewal.
    pub(crate) fn observe(&self, session: i64, view: &mut RoleView, versions: Versions) -> bool {
        let mut state = self.state.lock();
        let is_new = state.observe(Moment::now(), &self.role, session, view, versions);
        view.clone_from(&state.view);
        self.observed.notify_one();
        is_new
    }

    /// Marks the master as unknown after a session expiry, and wakes the worker thread to demote the local service.
    pub(crate) fn lose_session(&self) {
        self.state.lock().lose_session(Moment::now(), &self.role);
        self.wake();
    }

    /// If this host is the elected master, returns the write that renews its lease, provided that a renewal is due or there is a change to
    /// publish. The new lease counts from this call.
    pub(crate) fn begin_renewal(&self, is_due: bool) -> Option<RenewalWrite> {
        let renewal = self.state.lock().begin_renewal(Moment::now(), is_due)?;
        Some(RenewalWrite { renewal, lease: Lease { sent: Moment::now(), timeout: self.role.timeout }, paths: self.paths() })
    }

    /// Handles the reply to `write`, and returns whether it has renewed the lease.
    pub(crate) fn finish_renewal(&self, session: &mut Session, write: RenewalWrite, code: ErrorCode) -> Result<bool, SessionError> {
        let RenewalWrite { renewal, lease, paths: [_, holder] } = write;
        // A recreated znode starts again at version 0, so a matching version is not enough. Verify the fencing token too.
        if !self.is_committed(code)? || session.exists(&holder, false)?.is_none_or(|stat| renewal.term.token(stat.czxid) != renewal.token) {
            return Ok(false);
        }
        self.proven(&Moment::now, &renewal, lease);
        Ok(true)
    }

    /// Records a committed renewal, and writes the new lease to the file that the watchdog process reads.
    pub(super) fn proven(&self, clock: &dyn Fn() -> Moment, renewal: &Renewal, lease: Lease) {
        let old = self.change(|state| state.proven(clock(), renewal, lease));
        if old.is_some_and(|old| !old.covers(clock())) {
            // The old lease expired before the file was updated, so the watchdog process may already have demoted the service.
            self.state.lock().machine.mark_unknown();
        }
    }

    /// Commits the pending write, if any, with which this host becomes master, steps down, or restores the lost record of the master.
    pub(crate) fn hand_over(&self, session: &mut Session, acl: &[Acl<'_>]) -> Result<(), SessionError> {
        let handover = self.state.lock().take_handover(Moment::now());
        let Some(handover) = handover else { return Ok(()) };
        let [record, holder] = self.paths();
        let write_record = |multi: &mut Multi<'_>, version, data: &[u8]| match version {
            Some(version) => multi.set(&record, data, version),
            None => multi.create(&record, data, acl, PERSISTENT),
        };
        match handover {
            Handover::Claim { version, term } => self.commit(session, |multi| {
                let data = json::bytes(&term);
                write_record(multi, version, &data);
                multi.create(&holder, &data, acl, EPHEMERAL);
            })?,
            Handover::Release { version, term } => self.commit(session, |multi| {
                if version.is_some() {
                    write_record(multi, version, &json::bytes(&term));
                }
                multi.delete(&holder, ANY_VERSION);
            })?,
            Handover::Recover { version, term } => {
                ensure_path(session, &self.role.path, acl)?;
                let ephemerals = self.ephemerals(session)?;
                let is_done = self.commit(session, |multi| {
                    write_record(multi, version, &json::bytes(&term));
                    ephemerals.iter().for_each(|path| multi.delete(path, ANY_VERSION));
                })?;
                if is_done {
                    warn(format_args!("role {}: wrote the record of term {} back to the ensemble", self.role.name, term.number));
                }
                is_done
            }
        };
        Ok(())
    }

    /// Returns the paths of the role's existing ephemeral znodes: `holder`, `request` and the children of `candidates`.
    fn ephemerals(&self, session: &mut Session) -> Result<Vec<String>, SessionError> {
        let role = &self.role.path;
        let hosts = unless(ErrorCode::NO_NODE, session.children(&format!("{role}/candidates"), false))?.unwrap_or_default();
        let mut found = Vec::new();
        for name in hosts.iter().map(|host| format!("candidates/{host}")).chain(["holder", "request"].map(String::from)) {
            let path = format!("{role}/{name}");
            if session.exists(&path, false)?.is_some_and(|stat| stat.ephemeral_owner != 0) {
                found.push(path);
            }
        }
        Ok(found)
    }

    /// Deletes the ephemeral znode of a master that has stopped renewing its lease, so that another host can take over. The successor must
    /// still wait for the old lease to end, as it would after a session expiry.
    pub(crate) fn evict_silent_holder(&self, session: &mut Session, renewed_since: Moment) -> Result<(), SessionError> {
        let Some(stamp) = self.state.lock().silent_holder(Moment::now(), renewed_since) else { return Ok(()) };
        let [_, holder] = self.paths();
        if let Some(stat) = session.exists(&holder, false)?.filter(|stat| stat.mzxid == stamp)
            && self.commit(session, |multi| multi.delete(&holder, stat.version))?
        {
            warn(format_args!(
                "role {}: released the role for failover, because its holder has stopped renewing the lease",
                self.role.name
            ));
        }
        Ok(())
    }

    fn paths(&self) -> [String; 2] {
        ["term", "holder"].map(|name| format!("{}/{name}", self.role.path))
    }

    /// Runs a multi. Returns `false` if it failed because the role's znodes changed after they were read.
    fn commit(&self, session: &mut Session, writes: impl FnOnce(&mut Multi<'_>)) -> Result<bool, SessionError> {
        match session.multi("write", writes) {
            Err(SessionError::Refused { code, .. }) => self.is_committed(code),
            result => result.map(|()| true),
        }
    }

    fn is_committed(&self, code: ErrorCode) -> Result<bool, SessionError> {
        match code {
            ErrorCode::OK => Ok(true),
            ErrorCode::BAD_VERSION | ErrorCode::NO_NODE | ErrorCode::NODE_EXISTS => Ok(false),
            code => Err(SessionError::Refused { what: format!("write term and holder below {}", self.role.path), code }),
        }
    }
}
