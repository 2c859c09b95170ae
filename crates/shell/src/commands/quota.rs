//! Quotas: setquota, listquota, delquota. They are znodes below `/zookeeper/quota`, which the servers read (`Quotas`, `StatsTrack`).

use std::fmt;

use paddock_client::session::ANY_VERSION;
use paddock_client::session::Session;
use paddock_proto::create_mode;
use paddock_proto::error_code::ErrorCode;
use serde_json::{Value, json};

use crate::command::{Command, CommandClass, Kind, Occurs, flag, flag_with, required};
use crate::context::Context;
use crate::failure::{At, Failure, unless};
use crate::options::Call;
use crate::output::Output;
use crate::text::parse_acl;

const ROOT: &str = "/zookeeper/quota";
const LIMITS: &str = "zookeeper_limits";
const STATS: &str = "zookeeper_stats";
/// No limit.
const NONE: i64 = -1;
/// The four limits, each with its flag letter and its field name in the quota znode.
const KINDS: [(&str, &str); 4] = [("n", "count"), ("b", "bytes"), ("B", "byteHardLimit"), ("N", "countHardLimit")];

pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "delquota",
        class: CommandClass::Ordinary,
        help: "Remove the quota of a znode, or one of its limits",
        flags: &[
            flag("n", "Remove the soft limit on znodes"),
            flag("b", "Remove the soft limit on bytes").alternative(),
            flag("N", "Remove the hard limit on znodes").alternative(),
            flag("B", "Remove the hard limit on bytes").alternative(),
        ],
        arguments: &[required("path", Kind::Path)],
        run: delete,
    },
    Command {
        name: "listquota",
        class: CommandClass::ZkCliRead,
        help: "Print the quota of a znode and its current usage",
        flags: &[],
        arguments: &[required("path", Kind::Path)],
        run: list,
    },
    Command {
        name: "setquota",
        class: CommandClass::Ordinary,
        help: "Limit the znodes or bytes of a subtree; soft limits are only logged by the servers",
        flags: &[
            flag_with("n", "val", Kind::Number, "Soft limit on znodes, the path itself included").occurring(Occurs::Once),
            flag_with("b", "val", Kind::Number, "Soft limit on bytes").alternative(),
            flag_with("N", "val", Kind::Number, "Hard limit on znodes").alternative(),
            flag_with("B", "val", Kind::Number, "Hard limit on bytes").alternative(),
        ],
        arguments: &[required("path", Kind::Path)],
        run: set,
    },
];

/// Quota limits or usage, in the order of `KINDS`. A field that is missing from the znode is `None`.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
struct Track([Option<i64>; 4]);

impl Track {
    fn parse(text: &[u8]) -> Self {
        let text = String::from_utf8_lossy(text);
        let fields = text.split([',', ';']).filter_map(|field| field.trim_end_matches('=').split_once('='));
        let mut track = Self::default();
        for (name, value) in fields {
            if let Some(kind) = KINDS.iter().position(|(_, known)| *known == name) {
                track.0[kind] = value.parse().ok();
            }
        }
        track
    }

    fn to_json(self) -> Value {
        let limits = KINDS.iter().zip(self.0).filter_map(|((_, name), limit)| Some(((*name).to_owned(), limit?.into())));
        Value::Object(limits.collect())
    }
}

/// Uses the format of `StatsTrack.toString`. Old servers read only the part before `=;`.
impl fmt::Display for Track {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [count, bytes, hard_bytes, hard_count] = self.0;
        write!(f, "count={},bytes={}", count.unwrap_or(NONE), bytes.unwrap_or(NONE))?;
        if hard_bytes.or(hard_count).is_some() {
            f.write_str("=")?;
        }
        hard_bytes.map_or(Ok(()), |limit| write!(f, ";byteHardLimit={limit}"))?;
        hard_count.map_or(Ok(()), |limit| write!(f, ";countHardLimit={limit}"))
    }
}

fn znode(path: &str, name: &str) -> String {
    if path == "/" { format!("{ROOT}/{name}") } else { format!("{ROOT}{path}/{name}") }
}

/// The limits or the usage of a path; `None` when there is no such znode.
fn read(session: &mut Session, path: &str, name: &str) -> Result<Option<Track>, Failure> {
    let found = unless(ErrorCode::NO_NODE, session.get(&znode(path, name), false).at(path))?;
    Ok(found.map(|(data, _)| Track::parse(&data.unwrap_or_default())))
}

/// The index in `KINDS` of the limit that a flag selects.
fn chosen_kind(call: &Call) -> Option<usize> {
    KINDS.iter().position(|(letter, _)| call.has(letter))
}

fn set(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let kind = chosen_kind(call).ok_or(Failure::Usage(call.command))?;
    let (letter, _) = KINDS[kind];
    let is_count = matches!(letter, "n" | "N");
    let value = call.value(letter).unwrap_or_default();
    // The servers read counts as 32 bits, bytes as 64.
    let limit = if is_count { value.parse::<i32>().ok().map(i64::from) } else { value.parse::<i64>().ok() };
    let limit = limit.ok_or_else(|| Failure::Message(format!("-{letter} {value:?}: not a whole number in range")))?;
    if limit < i64::from(is_count) {
        let (what, least) = if is_count { ("num", "greater than zero") } else { ("bytes", "zero or more") };
        return Err(Failure::Message(format!("the {what} quota must be {least}")));
    }
    let path = call.path(0)?;
    let mut session = context.session()?;
    let full = session.full_path(path);
    let (limits, used) = session.without_chroot(|session| set_limit(session, &full, kind, limit))?;
    drop(session);
    let exceeds = |soft: usize, hard: usize| {
        let lowest = [limits.0[soft], limits.0[hard]].into_iter().flatten().filter(|limit| *limit > NONE).min();
        lowest.is_some_and(|limit| used.0[soft].is_some_and(|used| used > limit))
    };
    for (what, soft, hard) in [("count", 0, 3), ("bytes", 1, 2)] {
        if exceeds(soft, hard) {
            let existing = used.0[soft].unwrap_or_default();
            output.line(format!("[Warning]: the {what} quota you create is less than the existing {what}:{existing}"))?;
        }
    }
    output.json(|| json!({ "path": path, "limits": limits.to_json(), "used": used.to_json() }))
}

/// Sets one limit, and creates the quota znodes if they are missing. Returns all limits and the current usage.
fn set_limit(session: &mut Session, path: &str, kind: usize, limit: i64) -> Result<(Track, Track), Failure> {
    if session.exists(path, false).at(path)?.is_none() {
        return Err(Failure::Prevented(format!("{path} does not exist.")));
    }
    let mut limits = read(session, path, LIMITS)?;
    if limits.is_none() {
        refuse_nested(session, path)?;
    }
    let track = limits.get_or_insert(Track([Some(NONE); 4]));
    track.0[kind] = Some(limit);
    let text = track.to_string();
    let place = znode(path, LIMITS);
    let acl = parse_acl("world:anyone:cdrwa")?;
    for (at, _) in place.match_indices('/').skip(3).chain([(place.len(), "")]) {
        let data = (at == place.len()).then_some(text.as_bytes());
        let created = unless(ErrorCode::NODE_EXISTS, session.create(&place[..at], data, &acl, create_mode::PERSISTENT).at(&place[..at]))?;
        if created.is_none() && data.is_some() {
            session.set(&place, data, ANY_VERSION).at(path)?;
        }
    }
    // The server replaces these zeros with the actual usage.
    unless(ErrorCode::NODE_EXISTS, session.create(&znode(path, STATS), Some(b"count=0,bytes=0"), &acl, create_mode::PERSISTENT).at(path))?;
    Ok((Track::parse(text.as_bytes()), read(session, path, STATS)?.unwrap_or_default()))
}

/// Fails if an ancestor or a descendant of `path` has a quota, because quotas cannot be nested.
fn refuse_nested(session: &mut Session, path: &str) -> Result<(), Failure> {
    for (at, _) in path.match_indices('/').skip(1) {
        if read(session, &path[..at], LIMITS)?.is_some() {
            return Err(Failure::Prevented(format!("{path} has a parent {} which has a quota", &path[..at])));
        }
    }
    let mut below = vec![path.to_owned()];
    while let Some(parent) = below.pop() {
        let Some(names) = unless(ErrorCode::NO_NODE, session.children(&format!("{ROOT}{parent}"), false).at(path))? else { continue };
        if names.iter().any(|name| name == LIMITS) {
            return Err(Failure::Prevented(format!("{path} has a child {parent} which has a quota")));
        }
        below.extend(names.into_iter().map(|name| format!("{parent}/{name}")));
    }
    Ok(())
}

fn list(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let path = call.path(0)?;
    let mut session = context.session()?;
    let full = session.full_path(path);
    let (limits, used) =
        session.without_chroot(|session| Ok::<_, Failure>((read(session, &full, LIMITS)?, read(session, &full, STATS)?)))?;
    drop(session);
    output.note(format!("absolute path is {}", znode(&full, LIMITS)));
    let Some(limits) = limits else {
        output.note(format!("quota for {path} does not exist."));
        return output.json(|| json!({ "path": path, "limits": null, "used": null }));
    };
    let used = used.unwrap_or_default();
    output.line(format!("Output quota for {path} {limits}\nOutput stat for {path} {used}"))?;
    output.json(|| json!({ "path": path, "limits": limits.to_json(), "used": used.to_json() }))
}

fn delete(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let kind = chosen_kind(call);
    let path = call.path(0)?;
    let mut session = context.session()?;
    let full = session.full_path(path);
    let existed = session.without_chroot(|session| remove(session, &full, kind))?;
    drop(session);
    if !existed {
        output.line(format!("Quota does not exist for {path}"))?;
    }
    output.json(|| json!({ "path": path, "existed": existed }))
}

/// Removes one limit, or the whole quota and any parent quota znodes that become empty. Returns `false` if there is no quota.
fn remove(session: &mut Session, path: &str, kind: Option<usize>) -> Result<bool, Failure> {
    let Some(mut limits) = read(session, path, LIMITS)? else { return Ok(false) };
    if let Some(kind) = kind {
        limits.0[kind] = Some(NONE);
        session.set(&znode(path, LIMITS), Some(limits.to_string().as_bytes()), ANY_VERSION).at(path)?;
        return Ok(true);
    }
    let place = znode(path, LIMITS);
    let mut names = vec![znode(path, STATS), place.clone()];
    names.extend(place.rmatch_indices('/').map(|(at, _)| place[..at].to_owned()).take_while(|parent| parent.len() > ROOT.len()));
    for name in names {
        if unless(ErrorCode::NOT_EMPTY, unless(ErrorCode::NO_NODE, session.delete(&name, ANY_VERSION).at(path)))?.is_none() {
            break;
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_of_all_releases_are_read_and_written() {
        for text in ["count=5,bytes=-1", "count=5,bytes=100=;byteHardLimit=200;countHardLimit=6", "count=7,bytes=8=;countHardLimit=9"] {
            assert_eq!(Track::parse(text.as_bytes()).to_string(), text);
        }
        assert_eq!(Track::parse(b"x").to_string(), "count=-1,bytes=-1");
    }
}
