//! Creates the tree for `--tree`, which is kept after the benchmark, and maps keys to its paths.
//!
//! A key's path does not depend on the number of keys, so an existing tree can grow and its first keys can serve as the hot set. Of every
//! 100 blocks of keys, 87 have their own parent, 12 share one very wide parent, and one goes to a second shared parent. This shape models
//! the largest tree that ClickHouse users have described: 24-byte names, paths of up to 115 bytes, and 12 million children of one parent
//! among 100 million znodes.

use std::ops::Range;

use fastrand::Rng;
use paddock_client::frames::{Request, encode_request};
use paddock_client::multi::Multi;
use paddock_client::session::{Session, SessionError};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::op_code::OpCode;
use paddock_proto::{create_mode, open_acl};

const BLOCK_KEYS: u64 = 1_000;
/// The parent of the per-block parent znodes.
const PARTS: &str = "/parts";
const WIDE: &str = "/wide-1-percent";
const WIDEST: &str = "/wide-12-percent";
/// Each per-block parent's name ends with a prefix of this text, to vary the path lengths.
const PADDING: &str = "analytics_events_by_customer_and_region_replicated_shard_07_replica_02";
/// Bytes of one multi, unless a single znode is larger.
const MULTI_BYTES: usize = 64 << 10;
/// The maximum size of a create in a multi, excluding the root path and the data.
const CREATE_BYTES: usize = 160;

fn wide_parent(key: u64) -> Option<&'static str> {
    match key / BLOCK_KEYS % 100 {
        ..87 => None,
        99 => Some(WIDE),
        _ => Some(WIDEST),
    }
}

fn parent_path(root: &str, key: u64, path: &mut String) {
    path.clear();
    path.push_str(root);
    if let Some(parent) = wide_parent(key) {
        return path.push_str(parent);
    }
    let block = key / BLOCK_KEYS;
    path.push_str(PARTS);
    path.push('/');
    push_hex(path, block, 7);
    path.push('_');
    path.push_str(&PADDING[..block as usize % (PADDING.len() + 1)]);
}

/// Writes the path of a key. Half of its name is a hash, which does not compress.
pub(crate) fn key_path(root: &str, key: u64, path: &mut String) {
    sibling_path(root, key, key.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 12, path);
}

/// Writes a path that sorts next to that of a key; 52 bits of `suffix` make it unique.
pub(crate) fn sibling_path(root: &str, key: u64, suffix: u64, path: &mut String) {
    parent_path(root, key, path);
    path.push('/');
    push_hex(path, key, 10);
    path.push('_');
    push_hex(path, suffix, 13);
}

fn push_hex(text: &mut String, number: u64, digits: u32) {
    text.extend((0..digits).rev().map(|digit| char::from(b"0123456789abcdef"[(number >> (4 * digit)) as usize & 15])));
}

/// Creates the root and its children, where they are missing.
///
/// # Errors
/// When a server refuses or the connection breaks.
pub(crate) fn create_parents(session: &mut Session, root: &str) -> Result<(), SessionError> {
    for name in ["", PARTS, WIDE, WIDEST] {
        let path = format!("{root}{name}");
        let mut code = ErrorCode::OK;
        session.pipeline(1, |_, out, xid| Request::Create(&path, b"").encode(xid, out), |_, reply| code = reply.err)?;
        if code != ErrorCode::OK && code != ErrorCode::NODE_EXISTS {
            return Err(SessionError::Refused { what: format!("create {path}"), code });
        }
    }
    Ok(())
}

/// How many of the first `most` keys exist. They are created in order, so a binary search finds the last.
///
/// # Errors
/// When a server refuses or the connection breaks.
pub(crate) fn count_keys(session: &mut Session, root: &str, most: u64) -> Result<u64, SessionError> {
    session.sync(root)?;
    let mut present = 0;
    let mut limit = most;
    let mut path = String::new();
    while present < limit {
        // Check the last key first, because usually all keys exist.
        let key = if limit == most { most - 1 } else { present.midpoint(limit) };
        key_path(root, key, &mut path);
        if session.exists(&path, false)?.is_some() {
            present = key + 1;
        } else {
            limit = key;
        }
    }
    Ok(present)
}

/// Appends a multi that creates the first keys of `missing` and their parents, and removes those keys from `missing`. `data` is a buffer of
/// the znode data size.
pub(crate) fn encode_multi(root: &str, missing: &mut Range<u64>, data: &mut [u8], random: &mut Rng, xid: i32, out: &mut Vec<u8>) {
    let acl = [open_acl::entry()];
    let mut path = String::new();
    let creates = |multi: &mut Multi<'_>| {
        for key in missing.take((MULTI_BYTES / (CREATE_BYTES + root.len() + data.len())).max(1)) {
            if key.is_multiple_of(BLOCK_KEYS) && wide_parent(key).is_none() {
                parent_path(root, key, &mut path);
                multi.create(&path, b"", &acl, create_mode::PERSISTENT);
            }
            key_path(root, key, &mut path);
            random.fill(data);
            multi.create(&path, data, &acl, create_mode::PERSISTENT);
        }
    };
    encode_request(out, xid, OpCode::MULTI, |out| Multi::encode(out, creates));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_have_the_documented_shape() {
        let path = |key| {
            let mut path = String::new();
            key_path("/tree", key, &mut path);
            path
        };
        let paths: Vec<String> = (0..100_000).step_by(1_000).map(path).collect();
        let lengths = paths.iter().map(String::len);
        assert_eq!((lengths.clone().min(), lengths.max()), (Some(45), Some(115)));
        assert_eq!([PARTS, WIDEST, WIDE].map(|parent| paths.iter().filter(|path| path.contains(parent)).count()), [87, 12, 1]);
        assert_eq!(path(1), "/tree/parts/0000000_/0000000001_9e3779b97f4a7", "kept trees depend on it");
    }

    #[test]
    fn a_multi_is_bounded_and_has_at_least_one_key() {
        for (size, left) in [(100, 247), (1_000_000, 1)] {
            let (mut missing, mut out) = (0..1_000, Vec::new());
            encode_multi("/tree", &mut missing, &mut vec![0; size], &mut Rng::with_seed(1), 1, &mut out);
            assert_eq!(missing, left..1_000);
            assert!(out.len() <= MULTI_BYTES.max(size + 2 * CREATE_BYTES));
        }
    }
}
