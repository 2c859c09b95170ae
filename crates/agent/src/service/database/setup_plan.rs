//! Decides what `paddock agent setup` does, from facts that were read before any change. This module performs no I/O.
//!
//! Accounts are created only on the server from which the others replicate, because they would be errant transactions anywhere else. The
//! only writable server is never overwritten. Each refusal names the step that the operator must take instead.

/// The facts about a database on which `setup` bases its plan.
#[derive(Clone, Copy, Default)]
pub(super) struct ServerState {
    pub is_writable: bool,
    pub has_data: bool,
}

#[derive(Default)]
pub(super) enum Peer {
    /// The peer's address and state.
    SetUp(String, ServerState),
    /// No peer accepts the replication user.
    #[default]
    Refused,
    /// Why `setup` cannot continue with this peer.
    Unusable(String),
}

/// The server from which this database is configured to replicate.
pub(super) struct Source {
    pub address: String,
    /// `None` if the source could not be read.
    pub is_writable: Option<bool>,
    pub is_peer: bool,
    /// Describes the replication threads and their last error.
    pub state: String,
}

/// The role's active holder, according to the ensemble.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Holder {
    #[default]
    Unknown,
    ThisHost,
    OtherHost,
}

#[derive(Default)]
pub(super) struct Facts<'a> {
    pub role: &'a str,
    pub own: ServerState,
    pub peer: Peer,
    pub source: Option<Source>,
    pub holder: Holder,
    /// Whether this database is set up, and an agent has monitored it since the host booted.
    pub is_managed: bool,
    /// Whether a peer is connected to this database as a replica.
    pub has_replica: bool,
    /// Whether this database has the replication user, and shares GTIDs with the peer.
    pub is_related: bool,
    /// Whether this database has transactions that the writable peer lacks.
    pub has_diverged: bool,
    pub replaces_data: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    /// Create the accounts: this is the database that the others will copy or already follow.
    Begin,
    /// Add missing accounts and privileges on the master.
    Admit,
    /// Install only the agent's schema, which is not replicated.
    StandBy,
    /// Replace all data with the peer's.
    Copy,
}

impl Facts<'_> {
    pub(crate) fn plan(&self) -> Result<Plan, String> {
        let has_rival = matches!(&self.peer, Peer::SetUp(_, peer) if peer.has_data && (peer.is_writable || !self.own.has_data));
        let is_master = self.holder == Holder::ThisHost || (self.holder == Holder::Unknown && self.is_managed && !has_rival);
        match &self.peer {
            // The master ignores unusable peers, because a newly added peer may not be running yet.
            _ if self.own.is_writable && is_master => Ok(Plan::Admit),
            Peer::Unusable(why) => Err(why.clone()),
            Peer::Refused => self.require_origin().map(|()| Plan::Begin),
            Peer::SetUp(address, peer) => self.join(address, *peer),
        }
    }

    fn two_writers(&self, other: &str) -> String {
        format!(
            "both this database and {other} accept writes; run SET GLOBAL read_only = ON on the one that receives no application writes, \
             and then run `paddock agent setup {}` on both, starting with the master",
            self.role
        )
    }

    /// Fails unless transactions written on this database will replicate to all other databases.
    fn require_origin(&self) -> Result<(), String> {
        let Some(Source { address, is_writable, is_peer, .. }) = &self.source else { return Ok(()) };
        let first = format!("this database replicates from {address}; run `paddock agent setup {}` on that host first", self.role);
        let detach = "STOP REPLICA; RESET REPLICA ALL";
        match (self.own.is_writable, is_writable, self.has_replica) {
            (true, Some(true), true) => Err(self.two_writers(address)),
            (_, Some(true), _) => Err(first),
            (_, Some(false), true) | (true, None, true) => Ok(()),
            _ if !is_peer => Err(format!(
                "this database replicates from {address}, which is not in peers; correct peers or, if that source is obsolete, run {detach}"
            )),
            _ => Err(format!("{first}. If this database is the master instead, run {detach} here, and repeat this command")),
        }
    }

    fn join(&self, address: &str, peer: ServerState) -> Result<Plan, String> {
        let own = self.own;
        let has_other_master = peer.is_writable || self.holder == Holder::OtherHost;
        if self.is_related && (own.has_data || !peer.has_data) {
            return match (own.is_writable, has_other_master) {
                (true, true) => Err(self.two_writers(address)),
                (true, false) if self.source.is_some() && !self.has_replica => Err(format!(
                    "this database accepts writes, but {address} does not replicate from it; if this is the standby, run \
                     SET GLOBAL read_only = ON here, and otherwise start replication on {address}; then repeat this command"
                )),
                (true, false) => Ok(Plan::Admit),
                (false, _) if self.has_diverged && self.replaces_data => Ok(Plan::Copy),
                (false, _) => Ok(Plan::StandBy),
            };
        }
        let is_origin = self.has_replica && !has_other_master && (own.is_writable || self.source.is_none());
        if !own.has_data {
            Ok(Plan::Copy)
        } else if is_origin || (!peer.has_data && self.holder != Holder::OtherHost) {
            // The peer was set up first, although it is empty or a replica.
            self.require_origin().map(|()| Plan::Begin)
        } else if own.is_writable && self.has_replica {
            Err(self.two_writers(address))
        } else if let Some(source) = self.source.as_ref().filter(|source| source.is_peer && !self.replaces_data) {
            Err(format!(
                "the replication user has not been replicated from {} yet; let replication catch up {}",
                source.address, source.state
            ))
        } else if own.is_writable && !has_other_master {
            Err(format!(
                "this database has tables and accepts writes, but the read-only {address} was set up first with other data. To keep this \
                 database's data, drop the accounts paddock_replication and paddock_marker on {address}. To keep the peer's data, run \
                 SET GLOBAL read_only = ON here. Then repeat this command"
            ))
        } else if self.replaces_data {
            Ok(Plan::Copy)
        } else {
            Err(format!(
                "this database has tables and does not replicate from {address}; --replace-data replaces all its data, users and \
                 passwords with the peer's"
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITER: ServerState = ServerState { is_writable: true, has_data: true };
    const READER: ServerState = ServerState { is_writable: false, has_data: true };
    const FRESH: ServerState = ServerState { is_writable: true, has_data: false };

    fn replica(own: ServerState, is_writable: Option<bool>, has_replica: bool) -> Facts<'static> {
        let source = Some(Source { address: "db2:3306".to_owned(), is_writable, is_peer: true, state: String::new() });
        Facts { role: "db", own, source, has_replica, ..Facts::default() }
    }

    fn beside(own: ServerState, peer: ServerState) -> Facts<'static> {
        Facts { role: "db", own, peer: Peer::SetUp("db2:3306".to_owned(), peer), ..Facts::default() }
    }

    #[test]
    fn setup_on_a_replica_advises_setting_up_its_source_first() {
        for own in [READER, WRITER] {
            for source in [Some(true), Some(false), None] {
                assert!(replica(own, source, false).plan().unwrap_err().contains("db2:3306; run `paddock agent setup db` on that host"));
            }
        }
    }

    #[test]
    fn with_mutual_replication_setup_starts_on_the_writable_server() {
        assert_eq!(replica(WRITER, Some(false), true).plan(), Ok(Plan::Begin));
        assert_eq!(replica(READER, Some(false), true).plan(), Ok(Plan::Begin));
        assert!(replica(READER, Some(true), true).plan().is_err());
        assert!(replica(READER, None, true).plan().is_err());
        assert!(replica(WRITER, Some(true), true).plan().unwrap_err().starts_with("both"));
    }

    #[test]
    fn setup_never_performs_or_advises_an_overwrite_of_the_only_writable_server() {
        for bits in 0..32 {
            let [has_replica, is_related, replaces_data, is_managed, has_diverged] = [1, 2, 4, 8, 16].map(|bit| bits & bit != 0);
            let plan = Facts { has_replica, is_related, replaces_data, is_managed, has_diverged, ..beside(WRITER, READER) }.plan();
            assert!(plan.map_or_else(|why| !why.contains("--replace-data"), |plan| matches!(plan, Plan::Begin | Plan::Admit)), "{bits}");
        }
        assert_eq!(Facts { replaces_data: true, ..beside(WRITER, WRITER) }.plan(), Ok(Plan::Copy));
    }

    #[test]
    fn an_empty_host_that_was_set_up_first_is_filled_later() {
        assert_eq!(beside(WRITER, FRESH).plan(), Ok(Plan::Begin));
        assert_eq!(Facts { is_managed: true, ..beside(FRESH, WRITER) }.plan(), Ok(Plan::Copy));
        assert_eq!(Facts { holder: Holder::ThisHost, ..beside(FRESH, READER) }.plan(), Ok(Plan::Admit));
    }

    #[test]
    fn setup_refuses_if_the_direction_of_replication_is_unclear() {
        let mut foreign = replica(WRITER, None, false);
        foreign.source.as_mut().unwrap().is_peer = false;
        let related = |has_replica| Facts { is_related: true, peer: beside(WRITER, READER).peer, ..replica(WRITER, None, has_replica) };
        assert!(foreign.plan().unwrap_err().contains("which is not in peers"));
        assert!(related(false).plan().unwrap_err().contains("does not replicate from it"));
        assert_eq!(related(true).plan(), Ok(Plan::Admit));
        assert!(Facts { has_replica: true, replaces_data: true, ..beside(WRITER, WRITER) }.plan().unwrap_err().starts_with("both"));
    }
}
