//! Reads the state of hosts and roles from the znodes shown below. A role is the right to be the master of one service. Rarely changing
//! znodes are cached until their watches fire. A malformed znode must affect only its own role or host.
//!
//! ```text
//!   ROOT/hosts/HOST              ephemeral    HostReport
//!   ROOT/roles/ROLE/term         persistent   Term
//!                  /holder       ephemeral    Term; its czxid gives the fencing token
//!                  /candidates/HOST  ephemeral    Candidate
//!                  /request      ephemeral    Request
//!                  /paused       persistent   empty
//!   ROOT/services/SERVICE/ROLE/SITE  persistent  empty
//! ```

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use paddock_client::event::Event;
use paddock_client::session::Session;
pub use paddock_client::session::SessionError;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::records::data::Stat;
use serde::Deserialize;
use serde_json::Value;

use super::patroni_lag::LeaderPositions;
use crate::config::role::{Recipe, Role};
use crate::ensemble::{explain, unless};
use crate::records::json::{self, RecordError};
use crate::records::names::{self, Address};
use crate::records::services::ServiceRoster;
use crate::records::view::RoleView;
use crate::records::{Candidate, Condition, HostReport, RECORD_BYTES_MAX, Request, Term};

/// The maximum number of children under a znode that lists hosts, master elections, or the candidates in an election.
const CHILDREN_MAX: usize = 4096;

pub(crate) enum Fault {
    /// A znode is malformed or inaccessible. The message includes its path.
    Znode(String),
    Session(SessionError),
}

impl From<SessionError> for Fault {
    fn from(error: SessionError) -> Self {
        match error {
            SessionError::Refused { code, .. } if ![ErrorCode::SESSION_EXPIRED, ErrorCode::SESSION_MOVED].contains(&code) => {
                Self::Znode(explain(&error))
            }
            _ => Self::Session(error),
        }
    }
}

/// Separates session errors (the outer `Err`) from errors that affect only one znode (the inner `Err`).
pub(crate) fn split<T>(result: Result<T, Fault>) -> Result<Result<T, String>, SessionError> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(Fault::Znode(why)) => Ok(Err(why)),
        Err(Fault::Session(error)) => Err(error),
    }
}

fn bad(path: &str, why: impl Display) -> Fault {
    Fault::Znode(format!("{path}: {why}; correct or delete this znode"))
}

/// The metadata from a read of a master election's znodes, used to make later writes conditional.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Versions {
    /// The version of the `term` znode, which names the master. `None` if that znode is missing, or its data differs from the copy in the
    /// master's ephemeral `holder` znode.
    pub(crate) term: Option<i32>,
    pub(crate) has_record: bool,
    /// The last zxid that the session has seen. The session thread fills this in after the read.
    pub(crate) zxid: i64,
    /// The zxid at which the `term` znode was last changed or deleted.
    pub(crate) stamp: i64,
    /// When the `term` znode was last changed, in Unix milliseconds on the ensemble leader's clock.
    pub(crate) renewed_ms: i64,
    /// The id of the master's session, which owns the ephemeral `holder` znode.
    pub(crate) owner: Option<i64>,
}

type Znode = Option<(Vec<u8>, Stat)>;

/// Read access to znodes. The agent reads through a client session, and the server's web page reads the data tree directly.
pub trait Znodes {
    /// Returns the data and stat of the znode at `path`. `watch` requests a data watch.
    fn get(&mut self, path: &str, watch: bool) -> Result<(Option<Vec<u8>>, Stat), SessionError>;
    /// Returns the stat of the znode at `path`, or `None` if it does not exist. `watch` requests a watch in either case.
    fn exists(&mut self, path: &str, watch: bool) -> Result<Option<Stat>, SessionError>;
    /// Returns the names of the children of `path`. `watch` requests a child watch.
    fn children(&mut self, path: &str, watch: bool) -> Result<Vec<String>, SessionError>;
}

impl Znodes for Session {
    fn get(&mut self, path: &str, watch: bool) -> Result<(Option<Vec<u8>>, Stat), SessionError> {
        Session::get(self, path, watch)
    }

    fn exists(&mut self, path: &str, watch: bool) -> Result<Option<Stat>, SessionError> {
        Session::exists(self, path, watch)
    }

    fn children(&mut self, path: &str, watch: bool) -> Result<Vec<String>, SessionError> {
        Session::children(self, path, watch)
    }
}

/// Reads the znodes in which agents publish master elections and host status, and caches those znodes for one session.
#[derive(Default)]
pub(crate) struct Reader {
    data: BTreeMap<String, Znode>,
    children: BTreeMap<String, Vec<String>>,
    /// The leader's positions for each Patroni cluster, by path.
    patroni: BTreeMap<String, LeaderPositions>,
}

fn fetch(session: &mut dyn Znodes, path: &str, watch: bool) -> Result<Znode, SessionError> {
    let cut = |data: Vec<u8>| if data.len() > RECORD_BYTES_MAX { data[..=RECORD_BYTES_MAX].to_vec() } else { data };
    Ok(unless(ErrorCode::NO_NODE, session.get(path, watch))?.map(|(data, stat)| (cut(data.unwrap_or_default()), stat)))
}

impl Reader {
    /// Invalidates the cache entries that a watch event affects. The caller must pass in every event of the session.
    pub(crate) fn forget(&mut self, event: &Event) {
        match event {
            Event::Missed => {
                self.data.clear();
                self.children.clear();
            }
            Event::Changed { path, .. } => {
                self.data.remove(path);
                self.children.remove(path);
            }
        }
    }

    pub(crate) fn get(&mut self, session: &mut dyn Znodes, path: &str) -> Result<Znode, SessionError> {
        if let Some(kept) = self.data.get(path) {
            return Ok(kept.clone());
        }
        let found = fetch(session, path, true)?;
        if found.is_some() || session.exists(path, true)?.is_none() {
            self.data.insert(path.to_owned(), found.clone());
        }
        Ok(found)
    }

    /// Lists the children of `path`. Children with invalid names are skipped, because no agent can have created them.
    fn list(&mut self, session: &mut dyn Znodes, path: &str) -> Result<Vec<String>, Fault> {
        if let Some(kept) = self.children.get(path) {
            return Ok(kept.clone());
        }
        let found = unless(ErrorCode::NO_NODE, session.children(path, true))?;
        let is_watched = found.is_some() || session.exists(path, true)?.is_none();
        let found: Vec<String> = found.into_iter().flatten().filter(|name| names::name(name).is_ok()).collect();
        if found.len() > CHILDREN_MAX {
            return Err(bad(path, format!("more than {CHILDREN_MAX} children")));
        } else if is_watched {
            self.children.insert(path.to_owned(), found.clone());
        }
        Ok(found)
    }

    fn parsed<T>(&mut self, session: &mut dyn Znodes, path: &str, parse: fn(&[u8]) -> Result<T, RecordError>) -> Result<Option<T>, Fault> {
        self.get(session, path)?.map(|(data, _)| parse(&data).map_err(|why| bad(path, why))).transpose()
    }

    /// Reads the status report that each host's agent has published under `{root}/hosts`.
    pub(crate) fn hosts(
        &mut self,
        session: &mut dyn Znodes,
        root: &str,
    ) -> Result<BTreeMap<String, Result<HostReport, String>>, SessionError> {
        let mut hosts = BTreeMap::new();
        for name in split(self.list(session, &format!("{root}/hosts")))?.unwrap_or_default() {
            let report = split(self.parsed(session, &format!("{root}/hosts/{name}"), json::parse::<HostReport>))?;
            hosts.extend(report.transpose().map(|report| (name, report)));
        }
        Ok(hosts)
    }

    pub(crate) fn whole_roster(&mut self, session: &mut dyn Znodes, root: &str) -> Result<ServiceRoster, SessionError> {
        Ok(self.roster(session, root, &|| false)?.unwrap_or_default())
    }

    /// Reads the hosts and the recorded sites of all services. Returns `None` if `is_late` ends the read. The next call then continues from
    /// the cache, to which each call adds at least one znode. An unreadable host is skipped, and [`Self::hosts`] reports it.
    pub(crate) fn roster(
        &mut self,
        session: &mut dyn Znodes,
        root: &str,
        is_late: &dyn Fn() -> bool,
    ) -> Result<Option<ServiceRoster>, SessionError> {
        let cached = self.data.len() + self.children.len();
        let must_end = |reader: &Self| reader.data.len() + reader.children.len() > cached && is_late();
        let mut roster = ServiceRoster::default();
        for name in split(self.list(session, &format!("{root}/services")))?.unwrap_or_default() {
            if must_end(self) {
                return Ok(None);
            }
            let path = format!("{root}/services/{name}");
            let service = roster.services.entry(name).or_default();
            for role in split(self.list(session, &path))?.unwrap_or_default() {
                let sites = split(self.list(session, &format!("{path}/{role}")))?.unwrap_or_default();
                service.recorded.insert(role, sites.into_iter().collect());
            }
        }
        for name in split(self.list(session, &format!("{root}/hosts")))?.unwrap_or_default() {
            if must_end(self) {
                return Ok(None);
            } else if let Ok(Some(report)) = split(self.parsed(session, &format!("{root}/hosts/{name}"), json::parse))? {
                roster.add_host(&name, &report);
            }
        }
        Ok(Some(roster))
    }

    /// Reads the state of each master election (role) that is listed in `configured` or found under `{root}/roles`.
    pub(crate) fn roles(
        &mut self,
        session: &mut dyn Znodes,
        root: &str,
        configured: &BTreeMap<String, Role>,
    ) -> Result<BTreeMap<String, (RoleView, Versions)>, SessionError> {
        let mut found = split(self.list(session, &format!("{root}/roles")))?.unwrap_or_default();
        found.retain(|name| !configured.contains_key(name));
        let mut roles = BTreeMap::new();
        for name in found.iter().chain(configured.keys()) {
            let read = match configured.get(name) {
                Some(Role { recipe: Recipe::Patroni { .. }, path, .. }) => {
                    self.patroni(session, path).map(|view| (view, Versions::default()))
                }
                Some(role) => self.role(session, &role.path),
                None => self.role(session, &format!("{root}/roles/{name}")),
            };
            let unknown = |why| (RoleView { unknown: Some(why), ..RoleView::default() }, Versions::default());
            roles.insert(name.clone(), split(read)?.unwrap_or_else(unknown));
        }
        Ok(roles)
    }

    fn role(&mut self, session: &mut dyn Znodes, path: &str) -> Result<(RoleView, Versions), Fault> {
        let children = self.list(session, path)?;
        let mut view = RoleView { is_paused: children.iter().any(|name| name == "paused"), ..RoleView::default() };
        view.request = split(self.parsed(session, &format!("{path}/request"), json::parse::<Request>))?.unwrap_or_default();
        for name in self.list(session, &format!("{path}/candidates"))? {
            let report = split(self.parsed(session, &format!("{path}/candidates/{name}"), json::parse::<Candidate>))?;
            let failed = |why| Some(Candidate { state: Condition::Failed, reason: Some(why), ..Candidate::default() });
            view.candidates.extend(report.unwrap_or_else(failed).map(|report| (name, report)));
        }
        // The `holder` and `term` znodes change with every lease renewal, so they are not watched. Important changes also trigger the
        // watches on the role's children or on the candidate reports.
        let holder_path = format!("{path}/holder");
        let term_path = format!("{path}/term");
        let holder = fetch(session, &holder_path, false)?;
        let record = fetch(session, &term_path, false)?;
        let mut versions = Versions::default();
        if let Some((data, stat)) = &record {
            view.term = Some(json::parse::<Term>(data).map_err(|why| bad(&term_path, why))?);
            versions.term = Some(stat.version);
            versions.has_record = true;
            versions.stamp = stat.mzxid;
            versions.renewed_ms = stat.mtime;
        } else {
            versions.stamp = session.exists(path, false)?.map_or(0, |stat| stat.pzxid);
        }
        if let Some((data, stat)) = holder {
            if stat.ephemeral_owner == 0 {
                return Err(bad(&holder_path, "not ephemeral, so no agent created it"));
            }
            // The two reads are not atomic, so the `term` znode may describe a later term. Use the data of the `holder` znode, because the
            // fencing token is derived from that znode's czxid.
            if record.is_none_or(|(record, _)| record != data) {
                view.term = Some(json::parse::<Term>(&data).map_err(|why| bad(&holder_path, why))?);
                versions.term = None;
            }
            view.token = view.term.as_ref().map(|term| term.token(stat.czxid));
            versions.owner = Some(stat.ephemeral_owner);
        }
        Ok((view, versions))
    }

    /// Reads a PostgreSQL cluster managed by Patroni, which keeps the leader's name in the `leader` znode, and each member's URL and state
    /// below `members`.
    fn patroni(&mut self, session: &mut dyn Znodes, path: &str) -> Result<RoleView, Fault> {
        let mut view = RoleView::default();
        let leader_path = format!("{path}/leader");
        // The master's identity must not depend on a watch event, which the server withholds while an ACL denies reading the znode.
        self.data.remove(&leader_path);
        if let Some((data, stat)) = self.get(session, &leader_path)? {
            let host = names::name(&String::from_utf8_lossy(&data)).map_err(|why| bad(&leader_path, why))?;
            let member_path = format!("{path}/members/{host}");
            let member = self.parsed(session, &member_path, patroni_member)?.unwrap_or_default();
            let is_active = member.state == Condition::Active;
            if is_active && let Some((data, stat)) = self.get(session, &member_path)? {
                self.patroni.entry(path.to_owned()).or_default().record(&data, stat.mtime);
            }
            let since_ms = stat.ctime.unsigned_abs();
            view.term = Some(Term { number: member.term, host, address: member.address, since_ms, is_active, ..Term::default() });
            view.token = Some(stat.czxid);
        }
        for name in self.list(session, &format!("{path}/members"))? {
            let Ok(Some((data, stat))) = split(self.get(session, &format!("{path}/members/{name}")).map_err(Fault::from))? else {
                continue;
            };
            let Ok(mut member) = patroni_member(&data) else { continue };
            if let (Some(lag), Some(leader)) = (&mut member.lag, self.patroni.get(path)) {
                *lag = leader.lag(&data, stat.mtime);
            }
            if member.state == Condition::Active && view.active().is_none_or(|term| term.host != name) {
                member.state = Condition::Failed;
                member.reason = Some("Patroni reports this member as a primary, but it is not the leader".to_owned());
            }
            view.candidates.insert(name, member);
        }
        Ok(view)
    }
}

/// The fields that the agent reads from a Patroni member znode. Only `conn_url` must be well-formed.
#[derive(Deserialize)]
struct PatroniMember {
    conn_url: String,
    state: Value,
    role: Value,
    replication_state: Value,
    #[serde(deserialize_with = "json::number_or_none")]
    timeline: Option<u64>,
}

pub(crate) fn patroni_member(data: &[u8]) -> Result<Candidate, RecordError> {
    let member: PatroniMember = json::parse(data)?;
    let address = member.conn_url.split('/').nth(2).and_then(|part| part.rsplit('@').next()).unwrap_or_default();
    let address = Address::parse(address).map_err(|_| RecordError::Field("conn_url"))?;
    let state = match (member.state.as_str(), member.role.as_str()) {
        (Some("running"), Some("master" | "primary")) => Condition::Active,
        (Some("running"), _) => Condition::Standby,
        _ => Condition::Starting,
    };
    let lag = (member.replication_state == "streaming").then_some(Duration::ZERO);
    Ok(Candidate { state, address: Some(address), lag, term: member.timeline.unwrap_or(0), ..Candidate::default() })
}
