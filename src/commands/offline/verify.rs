//! Verifies the checksums and the consistency of individual log and snapshot files.

use std::path::Path;

use serde_json::{Value, json};

use super::args::Verify;
use super::disk_store;
use super::failure::{CORRUPT, OK, ToolError};
use super::outline::Outline;
use super::printer::{Printer, json_line, one_line};
use crate::commands::server_files::ServerFiles;
use crate::database::logged_digest;
use crate::ids::Zxid;
use crate::proto::records::data::StatPersisted;
use crate::proto::txn::Txn;
use crate::storage::directory::VERSION_DIR;
use crate::storage::{
    FileSystem, LogEnd, LogEntry, LogReader, LogStep, Sections, SnapshotVisitor, StorageError, compression_of, parse_log_name,
    parse_snapshot_name, read_snapshot, torn_batch, walk_log,
};
use crate::tree::charset::CharsetOffsets;
use crate::tree::digest::{DIGEST_VERSION, node_digest};
use crate::tree::path::is_excluded_from_digest;
use crate::tree::stat::StatFields;
use crate::zab::follows;

/// The maximum number of faults reported for one file.
const FAULTS_MAX: usize = 100;

/// A corrupt record or a gap in a log file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fault {
    /// The byte offset in the file at which the fault starts.
    pub offset: u64,
    /// A description of the fault.
    pub(crate) reason: String,
}

/// What a log file holds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LogFacts {
    /// The first and the last txn.
    pub(crate) zxids: Option<(Zxid, Zxid)>,
    /// The number of records with a valid checksum.
    pub txn_count: u64,
    /// The byte offset at which the last intact record ends.
    pub end: u64,
    /// The first 100 faults, in file order.
    pub faults: Vec<Fault>,
}

/// Reads a whole log file, continuing past corrupt records.
///
/// # Errors
/// Fails if the file cannot be read. Corruption is reported in the result instead.
pub fn log(fs: &dyn FileSystem, path: &Path) -> Result<LogFacts, StorageError> {
    let mut log = LogReader::open(fs, path)?;
    let mut facts = LogFacts::default();
    if !log.has_magic()? {
        facts.faults.push(Fault { offset: 0, reason: "the file does not begin with ZKLG".to_owned() });
    }
    while facts.faults.len() < FAULTS_MAX {
        facts.end = log.position();
        let last = facts.zxids.map(|(_, last)| last);
        let (offset, reason) = match log.read_next()? {
            LogEntry::Record { offset, zxid, payload } => {
                if let Some(last) = last.filter(|last| !follows(*last, zxid)) {
                    facts.faults.push(Fault { offset, reason: format!("{zxid} follows {last}: transactions are missing") });
                }
                if let Err(error) = Txn::decode(payload) {
                    facts.faults.push(Fault { offset, reason: format!("{zxid} cannot be decoded: {error}") });
                }
                facts.zxids = Some((facts.zxids.map_or(zxid, |(first, _)| first), zxid));
                facts.txn_count += 1;
                continue;
            }
            LogEntry::End(LogEnd::Clean { .. }) => break,
            LogEntry::End(LogEnd::Broken { offset, reason }) => (offset, reason),
        };
        if log.has_grown_at(offset)? {
            break;
        }
        let Some((next, zxid)) = log.find_record(offset + 1, last.unwrap_or(Zxid::ZERO))? else {
            let reason = format!("{reason}; no transaction follows, so it may be the unfinished last write of a server that was killed");
            facts.faults.push(Fault { offset, reason });
            break;
        };
        let mut reason = format!("{reason}; the next transaction is {zxid} at byte {next}");
        if facts.faults.is_empty() && is_torn_at(fs, path, offset) {
            reason += ". This part was not recorded as synced, so it may be an unfinished last write, which the next start truncates";
        }
        facts.faults.push(Fault { offset, reason });
        log.seek(next);
    }
    Ok(facts)
}

fn is_torn_at(fs: &dyn FileSystem, log: &Path, offset: u64) -> bool {
    let torn = log.parent().and_then(|dir| torn_batch(fs, dir).ok().flatten());
    torn.is_some_and(|(path, start)| path == log && start == offset)
}

/// The result of comparing a snapshot's stored digest with its tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DigestCheck {
    /// The digest matches the tree.
    Right,
    /// The digest does not match the tree, or differs from the digest that the server's log has for the same zxid.
    Wrong,
    /// The digest or a znode belongs to this later txn, because ZooKeeper kept applying txns while it wrote the snapshot. Checking the
    /// digest would require the log.
    Later(Zxid),
    /// The snapshot has no usable digest.
    Missing,
}

/// What a snapshot holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotFacts {
    /// The zxid in its name, if it has one.
    pub(crate) zxid: Option<Zxid>,
    /// Number of znodes.
    pub znode_count: usize,
    /// Number of sessions.
    pub(crate) session_count: u64,
    /// Bytes of data of all znodes.
    pub(crate) data_bytes: u64,
    /// The digest of its tree.
    pub(crate) digest: u64,
    /// Whether `digest` matches the digest stored in the file.
    pub digest_check: DigestCheck,
}

/// Reads a snapshot, and verifies its checksums, tree structure and digest. Only znode names are held in memory, not their data.
///
/// # Errors
/// Fails if the file is corrupt or cannot be read. A digest mismatch is reported in the result instead.
pub fn snapshot(fs: &dyn FileSystem, path: &Path) -> Result<SnapshotFacts, StorageError> {
    let offsets = CharsetOffsets::default();
    let mut tree = Digested { outline: Outline::new(), session_count: 0, data_bytes: 0, digest: 0, last_zxid: Zxid::ZERO, offsets };
    let sections = read_snapshot(fs, path, compression_of(fs, path)?, &mut tree)?;
    let zxid = zxid_in_name(path);
    let digest_check = match (check_digest(sections, zxid, &tree), sections.digest) {
        (DigestCheck::Right, Some((at, ..))) if digest_in_log(fs, path, at).is_some_and(|logged| !tree.matches(logged)) => {
            DigestCheck::Wrong
        }
        (check, _) => check,
    };
    Ok(SnapshotFacts {
        zxid,
        znode_count: tree.outline.len(),
        session_count: tree.session_count,
        data_bytes: tree.data_bytes,
        digest: tree.digest,
        digest_check,
    })
}

/// If `snapshot` is in a server's data directory, returns the digest of the txn `zxid` from that server's log.
fn digest_in_log(fs: &dyn FileSystem, snapshot: &Path, zxid: Zxid) -> Option<u64> {
    let snapshot = std::path::absolute(snapshot).ok()?;
    let data_dir = snapshot.parent().filter(|dir| dir.ends_with(VERSION_DIR))?.parent()?;
    logged_digest(fs, &ServerFiles::open_for_diagnosis(data_dir, None).ok()?.options().log_dir, zxid)
}

/// The zxid in the name of a snapshot.
pub(super) fn zxid_in_name(path: &Path) -> Option<Zxid> {
    parse_snapshot_name(path.file_name()?.to_str()?).map(|(zxid, _)| zxid)
}

fn check_digest(sections: Sections, zxid: Option<Zxid>, tree: &Digested) -> DigestCheck {
    match sections.digest {
        // ZooKeeper writes a zero zxid and digest in a server's first snapshot.
        None | Some((Zxid::ZERO, _, 0)) => DigestCheck::Missing,
        Some((_, version, _)) if version != DIGEST_VERSION => DigestCheck::Missing,
        Some((_, _, value)) if tree.matches(value as u64) => DigestCheck::Right,
        Some((at, ..)) if zxid.is_none_or(|zxid| at != zxid) => DigestCheck::Later(at),
        // ZooKeeper changes a znode before it updates the digest, so the snapshot can include the txn that was being applied.
        Some((at, ..)) if tree.last_zxid.0.checked_sub(at.0) == Some(1) => DigestCheck::Later(tree.last_zxid),
        Some(_) => DigestCheck::Wrong,
    }
}

struct Digested {
    outline: Outline,
    session_count: u64,
    data_bytes: u64,
    digest: u64,
    /// The last txn that changed any znode.
    last_zxid: Zxid,
    offsets: CharsetOffsets,
}

impl Digested {
    /// Whether a server with any default character set computes `digest` for these znodes.
    fn matches(&self, digest: u64) -> bool {
        digest == self.digest || self.offsets.explain(self.digest, digest).is_some()
    }
}

impl SnapshotVisitor for Digested {
    fn session(&mut self, _: i64, _: i32) {
        self.session_count += 1;
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, _: i64, stat: StatPersisted) -> Result<(), String> {
        let bytes = data.map_or(0, <[u8]>::len);
        self.outline.add(path, bytes)?;
        self.data_bytes += bytes as u64;
        self.last_zxid = self.last_zxid.max(Zxid(stat.mzxid.max(stat.pzxid)));
        if !is_excluded_from_digest(path) {
            let StatPersisted { czxid, mzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner, pzxid } = stat;
            let stat = StatFields { czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner };
            let digest = node_digest(path, data, &stat);
            self.digest = self.digest.wrapping_add(digest.into());
            self.offsets.add(path, bytes, digest);
        }
        Ok(())
    }
}

/// The zxid in a name such as `log.1a` or `log.1a.fixed`.
fn zxid_in_log_name(file: &Path) -> Option<Zxid> {
    [file.file_name(), file.file_stem()].into_iter().find_map(|name| parse_log_name(name?.to_str()?))
}

/// `paddock log verify`: verifies each file, and checks that no txns are missing between consecutive files.
pub(super) fn run_logs(fs: &dyn FileSystem, arguments: &Verify, printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let mut code: u8 = OK;
    let mut last: Option<Zxid> = None;
    // The shell expands `log.*` alphabetically, which puts log.10 before log.f.
    let mut files = arguments.files.clone();
    for of_directory in files.chunk_by_mut(|one, other| one.parent() == other.parent()) {
        of_directory.sort_by_key(|file| zxid_in_log_name(file).unwrap_or(Zxid(i64::MAX)));
    }
    for file in &files {
        let mut facts = log(fs, file)?;
        if let Some((before, (first, _))) = last.zip(facts.zxids)
            && (!follows(before, first) || begins_after_gap(fs, file, before)?)
        {
            let problem = if first > before { "transactions are missing, unless a snapshot holds them" } else { "the files overlap" };
            facts.faults.insert(0, Fault { offset: 16, reason: format!("{first} follows {before} in the previous file: {problem}") });
        }
        last = facts.zxids.map(|(_, end)| end).or(last);
        if !facts.faults.is_empty() {
            code = CORRUPT;
        }
        let name = file.to_string_lossy();
        printer.print(&if arguments.json { json_line(&log_json(&name, &facts)) } else { log_text(&name, &facts) })?;
    }
    Ok(code)
}

/// Whether txns are missing between `last` and the file's first txn, which zxids alone do not show if that txn begins an epoch.
fn begins_after_gap(fs: &dyn FileSystem, file: &Path, last: Zxid) -> Result<bool, StorageError> {
    let mut is_gap = false;
    walk_log::<StorageError>(fs, [LogReader::open(fs, file)], last, |_, _, step| {
        is_gap = matches!(step, LogStep::Gap(..));
        Ok(matches!(step, LogStep::Corruption(_)))
    })?;
    Ok(is_gap)
}

fn log_text(name: &str, facts: &LogFacts) -> String {
    let name = one_line(name);
    let content = match facts.zxids {
        Some((first, last)) => format!("{} transactions, {first} to {last}", facts.txn_count),
        None => "no transaction".to_owned(),
    };
    let state = if facts.faults.is_empty() { "sound" } else { "DAMAGED" };
    let mut text = format!("{name}: {state}, {content}\n");
    for fault in &facts.faults {
        text += &format!("  at byte {}: {}\n", fault.offset, one_line(&fault.reason));
    }
    text
}

fn log_json(name: &str, facts: &LogFacts) -> Value {
    let faults: Vec<_> = facts.faults.iter().map(|fault| json!({ "offset": fault.offset, "reason": fault.reason })).collect();
    let zxid = |zxid: Option<Zxid>| zxid.map(|zxid| zxid.to_string());
    json!({
        "file": name,
        "isSound": facts.faults.is_empty(),
        "transactions": facts.txn_count,
        "first": zxid(facts.zxids.map(|(first, _)| first)),
        "last": zxid(facts.zxids.map(|(_, last)| last)),
        "end": facts.end,
        "faults": faults,
    })
}

/// `paddock snapshot verify`.
pub(super) fn run_snapshots(fs: &dyn FileSystem, arguments: &Verify, printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let mut code = OK;
    for file in &arguments.files {
        let name = file.to_string_lossy();
        let (is_intact, text, value) = match (!file.join(VERSION_DIR).is_dir()).then(|| snapshot(fs, file)).transpose() {
            Ok(None) => disk_store::verify(fs, file)?,
            Ok(Some(facts)) => (facts.digest_check != DigestCheck::Wrong, snapshot_text(&name, &facts), snapshot_json(&name, &facts)),
            Err(StorageError::SnapshotCorrupt { offset, reason, .. }) => {
                let text = format!("{}: DAMAGED at byte {offset} of the uncompressed content: {}\n", one_line(&name), one_line(&reason));
                (false, text, json!({ "file": name, "isSound": false, "offset": offset, "reason": reason }))
            }
            Err(error) => return Err(error.into()),
        };
        if !is_intact {
            code = CORRUPT;
        }
        printer.print(&if arguments.json { json_line(&value) } else { text })?;
    }
    Ok(code)
}

fn snapshot_text(name: &str, facts: &SnapshotFacts) -> String {
    let state = if facts.digest_check == DigestCheck::Wrong { "DAMAGED" } else { "sound" };
    let digest = match facts.digest_check {
        DigestCheck::Right => "the digest matches".to_owned(),
        DigestCheck::Wrong => "digest mismatch: the stored digest does not match the znodes".to_owned(),
        DigestCheck::Later(zxid) => format!("its digest cannot be checked without the log up to {zxid}"),
        DigestCheck::Missing => "it has no digest".to_owned(),
    };
    let znodes = facts.znode_count;
    let bytes = facts.data_bytes;
    let sessions = facts.session_count;
    format!("{}: {state}, {znodes} znodes with {bytes} bytes of data, {sessions} sessions; {digest}\n", one_line(name))
}

fn snapshot_json(name: &str, facts: &SnapshotFacts) -> Value {
    let digest_check = match facts.digest_check {
        DigestCheck::Right => "right",
        DigestCheck::Wrong => "wrong",
        DigestCheck::Later(_) => "later",
        DigestCheck::Missing => "missing",
    };
    json!({
        "file": name,
        "isSound": facts.digest_check != DigestCheck::Wrong,
        "zxid": facts.zxid.map(|zxid| zxid.to_string()),
        "znodes": facts.znode_count,
        "sessions": facts.session_count,
        "dataBytes": facts.data_bytes,
        "digest": format!("0x{:x}", facts.digest),
        "digestCheck": digest_check,
    })
}
