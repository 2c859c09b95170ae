//! Reconciles the server's watches with the caches, in the two cases that no event reports.
//!
//! * If the client may not read a znode when it changes, the server removes the watch without an event. The cached entry would then stay
//!   outdated forever, even after the ACL is restored.
//! * A watch on a missing znode stays until the znode is created, which never happens to a deleted sequential znode.

use jute::{Decode, Encode, Reader};
use paddock_client::frames::{Reply, encode_request};
use paddock_client::session::{Session, SessionError};
use paddock_client::watches::Kind;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::{ExistsRequest, ExistsResponse, RemoveWatchesRequest};

use crate::cache::Cache;
use crate::snapshot::{Key, Part};

/// The entries of one cache that a call of [`find_outdated`] compares. This bounds the load that many agents put on an ensemble.
const SAMPLE_MAX: usize = 100;

/// Compares the next entries of `cache` with the server, and returns those whose znodes have changed. An event for such a change may have
/// arrived during the call, so the caller must apply the events before it asks [`Cache::is_current`].
///
/// # Errors
/// When the connection fails.
pub fn find_outdated(session: &mut Session, cache: &mut Cache) -> Result<Vec<Key>, SessionError> {
    let sample = cache.next_sample(SAMPLE_MAX);
    let paths = Vec::from_iter(sample.iter().map(|((path, _), _)| session.full_path(path)));
    let mut outdated = Vec::new();
    let mut unreadable = Vec::new();
    let encode = |number: u64, out: &mut Vec<u8>, xid| {
        let request = ExistsRequest { path: Some(paths[number as usize].as_str().into()), watch: false };
        encode_request(out, xid, OpCode::EXISTS, |out| request.encode(out));
    };
    session.pipeline(sample.len() as u64, encode, |number, reply| {
        let (key, zxid) = &sample[number as usize];
        match reply.err {
            ErrorCode::NO_AUTH => unreadable.push((key, if key.1 == Part::Names && zxid.is_some() { Kind::Children } else { Kind::Data })),
            ErrorCode::OK | ErrorCode::NO_NODE if last_change(key.1, reply) != *zxid => outdated.push(key.clone()),
            _ => {}
        }
    })?;
    // An unreadable znode is unchanged while its watch exists. It must stay usable, because an ACL changes first when credentials rotate.
    let watches = Vec::from_iter(unreadable.iter().map(|(key, kind)| (key.0.as_str(), *kind)));
    request(session, OpCode::CHECK_WATCHES, &watches, &mut |index| outdated.push(unreadable[index].0.clone()))?;
    Ok(outdated)
}

/// Removes the watches on missing znodes that no cache wants any longer. Watches below `shared_roots` stay, because another reader of
/// this session may rely on them.
///
/// # Errors
/// When the connection fails.
pub fn remove_unwanted(session: &mut Session, caches: &mut [&mut Cache], shared_roots: &[String]) -> Result<(), SessionError> {
    let mut paths = Vec::from_iter(caches.iter_mut().flat_map(|cache| cache.take_dropped_missing()));
    paths.retain(|path| !caches.iter().any(|cache| cache.has_znode(path)) && !shared_roots.iter().any(|root| path.starts_with(root)));
    let watches = Vec::from_iter(paths.iter().map(|path| (path.as_str(), Kind::Data)));
    request(session, OpCode::REMOVE_WATCHES, &watches, &mut |_| ())
}

/// The zxid that a cache entry for `part` would have, or `None` if the znode is missing.
fn last_change(part: Part, reply: &Reply<'_>) -> Option<i64> {
    let stat = ExistsResponse::decode(&mut Reader::new(reply.body)).ok().filter(|_| reply.err == ErrorCode::OK)?.stat;
    Some(if part == Part::Data { stat.mzxid } else { stat.pzxid })
}

/// Checks or removes `watches`, and passes the index of each one that the server lacks to `lacks`.
fn request(session: &mut Session, operation: OpCode, watches: &[(&str, Kind)], lacks: &mut dyn FnMut(usize)) -> Result<(), SessionError> {
    let paths = Vec::from_iter(watches.iter().map(|(path, _)| session.full_path(path)));
    let encode = |number: u64, out: &mut Vec<u8>, xid| {
        // `checkWatches` has the same request fields as `removeWatches`.
        let request =
            RemoveWatchesRequest { path: Some(paths[number as usize].as_str().into()), type_: watches[number as usize].1.number() };
        encode_request(out, xid, operation, |out| request.encode(out));
    };
    session.pipeline(watches.len() as u64, encode, |number, reply| {
        if reply.err == ErrorCode::NO_WATCHER {
            lacks(number as usize);
        }
    })
}
