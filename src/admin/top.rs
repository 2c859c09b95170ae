//! Builds the tables of `top`: parses the query, groups one server's samples by a key, and merges the results of several servers.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Write as _;
use std::net::IpAddr;
use std::sync::Arc;

use serde_json::{Value, json};

use super::documents::top::{EnsembleLoad, LoadRow, Rates, SessionClient};
use super::load::{SECONDS_KEPT, Sample, TEXT_BYTES_MAX};
use crate::ids::SessionId;
use crate::proto::op_code::OpCode;
use crate::request::auth::{AuthRules, digest_id};

/// The measures of load. The first is the default sort key. Servers exchange them by position.
pub(crate) const MEASURES: [&str; 6] = ["cost", "requests", "bytes", "events", "errors", "growth"];
/// The table of error codes, which is added when rows are sorted by errors.
pub(crate) const ERROR_TABLE: &str = "error";
/// The keys by which load is summed, and `size` for the largest subtrees.
pub(crate) const TABLES: [&str; 7] = ["subtree", "path", "identity", "address", "session", "operation", "size"];
/// The maximum number of rows in a table.
pub(crate) const LIMIT_MAX: usize = 100;
/// The size limit for one server's rows across all tables. The rows share a connection with the server's heartbeats.
const ROWS_BYTES_MAX: usize = 32 << 10;
const DEPTH_MAX: usize = 16;

/// A sum for each of [`MEASURES`].
type Sums = [f64; MEASURES.len()];

/// The parameters of a `top` request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Query {
    /// Some of [`TABLES`].
    pub tables: Vec<&'static str>,
    /// The index of the sort key in [`MEASURES`].
    sort: usize,
    /// The maximum number of rows per table.
    pub limit: usize,
    /// The number of recent seconds to include.
    pub seconds: u32,
    /// Restricts the report to this subtree. An empty string means the root.
    pub path: String,
    /// The number of path components below `path` by which subtrees are grouped.
    pub depth: usize,
    session: Option<SessionId>,
    identity: Option<String>,
    address: Option<IpAddr>,
}

impl Query {
    /// Reads the parameters of a URL.
    ///
    /// # Errors
    /// The parameter that is wrong, and what it must be.
    pub(crate) fn parse(parameters: &[(String, String)]) -> Result<Self, String> {
        let tables = TABLES.to_vec();
        let path = String::new();
        let mut query = Self { tables, sort: 0, limit: 10, seconds: 10, path, depth: 1, session: None, identity: None, address: None };
        for (name, text) in parameters {
            let wrong = |form: &str| format!("{name} must be {form}");
            let count = |max| text.parse().ok().filter(|count| (1..=max).contains(count)).ok_or_else(|| wrong(&format!("from 1 to {max}")));
            let place = |word, all: &[&str]| {
                all.iter().position(|known| *known == word).ok_or_else(|| wrong(&format!("one of {}", all.join(", "))))
            };
            match name.as_str() {
                "by" => {
                    let wanted = text.split(',').map(|word| Ok(TABLES[place(word, &TABLES)?])).collect::<Result<Vec<_>, String>>()?;
                    query.tables = TABLES.into_iter().filter(|table| wanted.contains(table)).collect();
                }
                "sort" => query.sort = place(text, &MEASURES)?,
                "limit" => query.limit = count(LIMIT_MAX)?,
                "seconds" => query.seconds = count(SECONDS_KEPT as usize)? as u32,
                "depth" => query.depth = count(DEPTH_MAX)?,
                "path" if crate::proto::path::is_valid(text) && text.len() < TEXT_BYTES_MAX => {
                    query.path = text.trim_end_matches('/').into()
                }
                "path" => return Err(wrong(&format!("the path of a znode, such as /app, shorter than {TEXT_BYTES_MAX} bytes"))),
                "session" => {
                    let id = text.strip_prefix("0x").and_then(|digits| u64::from_str_radix(digits, 16).ok());
                    query.session = Some(SessionId(id.ok_or_else(|| wrong("a session id, such as 0x100000a2b3c0001"))?.cast_signed()));
                }
                "identity" if text.contains(':') && text.len() <= 4 * TEXT_BYTES_MAX => query.identity = Some(text.clone()),
                "identity" => return Err(wrong("a scheme and a name as top shows them, such as digest:alice")),
                "address" => {
                    query.address = Some(text.parse::<IpAddr>().map_err(|_| wrong("an IP address without a port"))?.to_canonical())
                }
                _ => return Err("the parameters are by, sort, limit, seconds, depth, path, session, identity and address".to_owned()),
            }
        }
        Ok(query)
    }

    /// The name of the measure that orders the rows.
    #[must_use]
    pub(crate) fn sort(&self) -> &'static str {
        MEASURES[self.sort]
    }

    /// Whether the query has no session, identity or address filter.
    #[must_use]
    pub(crate) fn is_for_all_clients(&self) -> bool {
        self.session.is_none() && self.identity.is_none() && self.address.is_none()
    }

    /// Returns the subtree under which `path` is reported, or `None` if `path` is outside the queried path.
    #[must_use]
    pub(crate) fn subtree_of<'a>(&self, path: &'a str) -> Option<&'a str> {
        let below = path.strip_prefix(&self.path).filter(|below| below.is_empty() || below.starts_with('/'))?;
        Some(below.match_indices('/').nth(self.depth).map_or(path, |(end, _)| &path[..self.path.len() + end]))
    }

    fn load_tables(&self) -> impl Iterator<Item = &'static str> {
        self.tables.iter().copied().filter(|table| *table != "size").chain((self.sort() == "errors").then_some(ERROR_TABLE))
    }

    /// Sorts rows by the sort key in descending order, breaking ties by cost. The sign is ignored, so that a server also reports the
    /// deletions that offset the growth on another server.
    fn ordered<K: Ord, T>(&self, rows: HashMap<K, (Sums, T)>) -> Vec<(K, (Sums, T))> {
        let mut rows = Vec::from_iter(rows);
        rows.sort_unstable_by(|(key, (sums, _)), (other, (others, _))| {
            others[self.sort].abs().total_cmp(&sums[self.sort].abs()).then(others[0].total_cmp(&sums[0])).then(key.cmp(other))
        });
        rows
    }
}

/// Removes the secret from a login. If digest credentials had no colon, the user name is the password, so it is hidden too.
fn public_name(login: &str, rules: &AuthRules) -> String {
    let Some(id) = login.strip_prefix("digest:") else { return login.to_owned() };
    let name = id.split_once(':').map(|(name, _)| name);
    let is_safe = |name: &&str| id.len() < TEXT_BYTES_MAX - 4 && digest_id(rules.digest_algorithm, name.as_bytes()) != id;
    format!("digest:{}", name.filter(is_safe).unwrap_or_default())
}

fn add(sums: &mut Sums, more: Sums) {
    sums.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
}

/// The samples that a query asks for, each with the identity of its client.
fn chosen<'a>(seconds: &'a [Arc<[Sample]>], query: &Query, rules: &AuthRules) -> Vec<(&'a Sample, Arc<str>)> {
    let mut names = HashMap::<_, Arc<str>>::new();
    let is_wanted = |sample: &&Sample| {
        query.subtree_of(sample.path()).is_some()
            && query.session.is_none_or(|session| session == sample.session)
            && query.address.is_none_or(|address| address == sample.address)
    };
    let named = seconds.iter().flat_map(|samples| samples.iter()).filter(is_wanted).map(|sample| {
        let name = || if sample.login().is_empty() { format!("ip:{}", sample.address) } else { public_name(sample.login(), rules) };
        (sample, Arc::clone(names.entry((sample.login(), sample.address)).or_insert_with(|| name().into())))
    });
    named.filter(|(_, name)| query.identity.as_deref().is_none_or(|wanted| wanted == &**name)).collect()
}

/// Returns the amounts that each sample represents. The samples must be in chronological order.
///
/// Ephemeral znodes are not growth, because they can disappear without a request. The result of a delete does not say whether the znode was
/// ephemeral, so deletes are first matched with the ephemerals that their session has created under the same parent, unless a
/// persistent znode was created with that name, ignoring any sequence number.
fn amounts_of(samples: &[(&Sample, Arc<str>)]) -> Vec<Sums> {
    let mut unmatched = HashMap::<(SessionId, &str), f64>::new();
    let mut persistent = HashSet::<&str>::new();
    let mut all = Vec::with_capacity(samples.len());
    for (sample, _) in samples {
        let outcome = sample.outcome();
        let weight = f64::from(sample.weight);
        let mut growth = f64::from(outcome.growth) * weight;
        let name = sample.path().trim_end_matches(|character: char| character.is_ascii_digit());
        if outcome.growth > 0 {
            persistent.insert(name);
        }
        if outcome.ephemerals > 0 || (outcome.growth < 0 && !persistent.contains(name)) {
            let parent = sample.path().rsplit_once('/').map_or("", |(parent, _)| parent);
            let ephemerals = unmatched.entry((sample.session, parent)).or_default();
            let matched = (-growth).max(0.0).min(*ephemerals);
            *ephemerals += f64::from(outcome.ephemerals) * weight - matched;
            growth += matched;
        }
        let events = if sample.op == OpCode::NOTIFICATION { weight } else { 0.0 };
        let errors = if outcome.error.is_some() { weight } else { 0.0 };
        all.push([f64::from(sample.cost) * weight, weight - events, f64::from(sample.bytes) * weight, events, errors, growth]);
    }
    all
}

/// Summarizes one server's samples. `total` holds the sums, and each table holds its top rows as `[KEY, SUMS]`. A session's row also has
/// its address and identity. Rows beyond the query's limit are included, because a key may rank high only across all servers.
#[must_use]
pub(crate) fn summarize(seconds: &[Arc<[Sample]>], query: &Query, rules: &AuthRules) -> Value {
    let samples = chosen(seconds, query, rules);
    let mut total = Sums::default();
    let mut key = String::new();
    let amounts = amounts_of(&samples);
    amounts.iter().for_each(|&amount| add(&mut total, amount));
    let whole = |sums: Sums| sums.map(|sum| sum.round() as i64);
    let mut part = json!({ "total": whole(total) });
    for table in query.load_tables() {
        let mut rows = HashMap::<String, (Sums, _)>::new();
        for ((sample, identity), &amount) in samples.iter().zip(&amounts) {
            key.clear();
            match table {
                "subtree" => key.push_str(query.subtree_of(sample.path()).unwrap_or_default()),
                "path" => key.push_str(sample.path()),
                "identity" => key.push_str(identity),
                "address" => _ = write!(key, "{}", sample.address),
                "session" if sample.session != SessionId::NONE => _ = write!(key, "{}", sample.session),
                "operation" => key.push_str(sample.op.name()),
                ERROR_TABLE => key.extend(sample.outcome().error.map(|error| error.to_string())),
                _ => {}
            }
            match rows.get_mut(&key) {
                Some((sums, client)) => {
                    add(sums, amount);
                    *client = (sample.address, identity);
                }
                None if key.is_empty() => {}
                None => _ = rows.insert(key.clone(), (amount, (sample.address, identity))),
            }
        }
        let mut free_bytes = ROWS_BYTES_MAX / query.load_tables().count();
        let rows = query.ordered(rows).into_iter().map(|(key, (sums, (address, identity)))| match table {
            "session" => json!([key, whole(sums), address.to_string(), &**identity]),
            _ => json!([key, whole(sums)]),
        });
        part[table] =
            rows.take_while(|row| free_bytes.checked_sub(row.to_string().len() + 1).map(|left| free_bytes = left).is_some()).collect();
    }
    part
}

fn read_sums(sums: &Value) -> Sums {
    std::array::from_fn(|place| sums[place].as_i64().unwrap_or(0) as f64)
}

/// Converts sums to rates per second.
fn rates(sums: Sums, query: &Query) -> Rates {
    let [cost, requests, bytes, events, errors, growth] = sums.map(|sum| (sum * 100.0 / f64::from(query.seconds)).round() / 100.0);
    Rates { cost, requests, bytes, events, errors, growth }
}

/// Returns the total rates in one server's summary.
pub(crate) fn total(part: &Value, query: &Query) -> Rates {
    rates(read_sums(&part["total"]), query)
}

/// Merges the servers' summaries, each given with its server id, into `total` and `tables`. `visible` returns the prefix of a path that the
/// caller may see. Paths that are truncated to the same prefix form one row, marked `is_cut`.
pub(crate) fn merge(parts: &[(i64, Value)], query: &Query, visible: &mut dyn FnMut(&str) -> &str) -> EnsembleLoad {
    let mut total = Sums::default();
    let mut tables = BTreeMap::new();
    parts.iter().for_each(|(_, part)| add(&mut total, read_sums(&part["total"])));
    for table in query.load_tables() {
        let mut rows = HashMap::<(&str, bool), (Sums, _)>::new();
        for (server, part) in parts {
            for row in part[table].as_array().into_iter().flatten() {
                let key = row[0].as_str().unwrap_or_default();
                let shown = if matches!(table, "path" | "subtree") { visible(key) } else { key };
                add(&mut rows.entry((shown, shown != key)).or_insert((Sums::default(), (server, row))).0, read_sums(&row[1]));
            }
        }
        rows.retain(|_, (sums, _)| sums[query.sort] > 0.0);
        let rows = query.ordered(rows).into_iter().take(query.limit).map(|((key, is_cut), (sums, (server, first)))| {
            let text = |place: usize| first[place].as_str().unwrap_or_default().to_owned();
            LoadRow {
                key: key.to_owned(),
                rates: rates(sums, query),
                is_cut: matches!(table, "path" | "subtree").then_some(is_cut),
                client: (table == "session").then(|| SessionClient { server: *server, address: text(2), identity: text(3) }),
            }
        });
        tables.insert(table.to_owned(), rows.collect());
    }
    EnsembleLoad { total: rates(total, query), tables }
}

/// Formats indented JSON that is safe on a terminal. serde alone escapes only ASCII control characters.
#[must_use]
pub(crate) fn printable_json(value: &Value) -> String {
    crate::console::characters::json_escaped(&format!("{value:#}\n"), true)
}

#[cfg(test)]
#[path = "top_tests.rs"]
mod tests;
