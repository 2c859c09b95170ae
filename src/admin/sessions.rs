//! The report behind `paddock sessions`: sessions with their clients and ephemeral znodes. Its size is bounded, whatever clients create.

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use crate::ids::SessionId;
use crate::tree::data_tree::DataTree;
use crate::tree::path;
use crate::tree::scan::{BYTES_PER_UNIT, STEP_UNITS};
use crate::tree::store::ROOT;

/// Sessions in one response. Their ids and addresses must fit into one query between servers.
const SESSIONS_MAX: usize = 200;
/// Znodes listed for each session of a list, and for a session that was selected by its id.
const ZNODES_LISTED: usize = 5;
const ZNODES_MAX: usize = 1000;
/// Longer paths are truncated.
const PATH_BYTES_MAX: usize = 1024;

/// Parses a session id in hex, as logs and the shell print it, or in decimal, as ZooKeeper's AdminServer does.
/// Without `0x`, a number is hex only if it contains a letter.
pub(crate) fn parse_id(text: &str) -> Result<SessionId, &'static str> {
    let text = text.trim();
    let hex = |digits: &str| u64::from_str_radix(digits, 16).map(u64::cast_signed);
    let id = match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(digits) => hex(digits),
        None => text.parse::<i64>().or_else(|_| hex(text)),
    };
    id.map(SessionId).map_err(|_| "expected a session id, such as 0x100000a2b3c0001")
}

pub(crate) fn parse_path(text: &str) -> Result<String, &'static str> {
    path::is_valid(text).then(|| text.to_owned()).ok_or("expected a znode path without a trailing slash, such as /locks/job")
}

#[derive(Default)]
pub(crate) struct Filter {
    /// Selects the owners of the ephemeral znodes at or below this path.
    pub(crate) path: Option<String>,
    session: Option<SessionId>,
    /// Selects the sessions with a higher id.
    pub(crate) after: Option<SessionId>,
}

impl Filter {
    pub(crate) fn parse(parameters: &[(String, String)]) -> Result<Self, &'static str> {
        let mut filter = Self::default();
        for (name, text) in parameters {
            match name.as_str() {
                "path" => filter.path = Some(parse_path(text)?.trim_end_matches('/').to_owned()),
                "session" => filter.session = Some(parse_id(text)?),
                "after" => filter.after = Some(parse_id(text)?),
                _ => return Err("unknown parameter: the parameters are path, session and after"),
            }
        }
        Ok(filter)
    }

    fn covers(&self, path: &str) -> bool {
        path.strip_prefix(self.path.as_deref().unwrap_or_default()).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Ephemeral {
    pub(crate) path: String,
    pub(crate) is_truncated: bool,
    pub(crate) created_ms: i64,
    #[serde(skip)]
    czxid: i64,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SessionRow {
    pub(crate) id: String,
    pub(crate) timeout_ms: i32,
    /// The server that has the client's connection, and the client's address. `None` if no server has reported a connection.
    pub(crate) server: Option<i64>,
    pub(crate) address: Option<String>,
    /// Whether that connection uses TLS. `None` also for a session of the HTTP API, and on a server of version 0.9.0.
    #[serde(default)]
    pub(crate) is_tls: Option<bool>,
    /// The number of ephemeral znodes that match the filter. `ephemerals` has the oldest of them.
    pub(crate) ephemeral_count: usize,
    pub(crate) ephemerals: Vec<Ephemeral>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct SessionReport {
    /// Ordered by id, or with a path filter by the age of the oldest znode, which is the order of a lock's queue.
    pub(crate) sessions: Vec<SessionRow>,
    /// The `after` parameter for the next page. A report with a path filter has one page, and counts the remaining sessions in `omitted`.
    pub(crate) next: Option<String>,
    pub(crate) omitted: usize,
    /// Reasons why the report may be incomplete or stale.
    pub(crate) notes: Vec<String>,
}

impl SessionReport {
    /// Adds a session if it matches the filter. Returns the work done, in the units of `STEP_UNITS`.
    pub(crate) fn offer(&mut self, filter: &Filter, tree: &RwLock<DataTree>, session: SessionId, timeout_ms: i32) -> usize {
        if filter.session.is_some_and(|wanted| wanted != session) {
            return 1;
        }
        let mut row = SessionRow { id: session.to_string(), timeout_ms, ..SessionRow::default() };
        let limit = if filter.session.is_some() { ZNODES_MAX } else { ZNODES_LISTED };
        let mut units = 1;
        let mut next = Some(ROOT);
        // A session can own very many znodes, so the lock is released after each step.
        while let Some(first) = next.take() {
            let tree = tree.read();
            let step_end = units + STEP_UNITS;
            for (_, id) in tree.ephemerals_from((session, first)).take_while(|&(owner, _)| owner == session) {
                if units >= step_end {
                    next = Some(id);
                    break;
                }
                let path = tree.path(id);
                units += 2 + path.len() / BYTES_PER_UNIT;
                let Some(stat) = filter.covers(&path).then(|| tree.stat_fields(id)) else { continue };
                let shown = path[..path.floor_char_boundary(PATH_BYTES_MAX)].to_owned();
                let znode = Ephemeral { is_truncated: shown.len() < path.len(), path: shown, created_ms: stat.ctime, czxid: stat.czxid };
                insert_sorted(&mut row.ephemerals, znode, limit, |znode| znode.czxid);
                row.ephemeral_count += 1;
            }
        }
        if filter.path.is_none() {
            self.next = (self.sessions.len() + 1 >= SESSIONS_MAX).then(|| row.id.clone());
            self.sessions.push(row);
        } else if row.ephemeral_count > 0 {
            self.omitted += usize::from(self.sessions.len() == SESSIONS_MAX);
            insert_sorted(&mut self.sessions, row, SESSIONS_MAX, |row| row.ephemerals[0].czxid);
        }
        units
    }
}

/// Keeps the `limit` items with the lowest keys.
fn insert_sorted<T>(items: &mut Vec<T>, item: T, limit: usize, key: fn(&T) -> i64) {
    items.insert(items.partition_point(|other| key(other) <= key(&item)), item);
    items.truncate(limit);
}
