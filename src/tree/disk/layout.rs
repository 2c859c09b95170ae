//! Keys and values of the disk store.
//!
//! | key | value |
//! |---|---|
//! | `z` depth path | a znode, with data of up to 1 KiB |
//! | `d` depth path | larger data |
//! | `o` owner path | an ephemeral, container or TTL znode: mtime, cversion and number of children, which decide on its removal |
//! | `a` id, `u` id | an ACL, and the number of znodes that have it |
//! | `s` session | its timeout |
//! | `q` path | nothing: the usage of this quota is still to be counted |
//! | `m` | the [head](super::Head) |
//!
//! Numbers in keys are big-endian, numbers in values LEB128. The depth comes before the path, so the children of a znode lie together, and
//! every parent lies before its children.

use std::borrow::Cow;

use paddock_engine::{Batch, Engine};

use crate::tree::acl::{AclEntry, AclId, Identity};
use crate::tree::stat::StatFields;

pub(super) const ZNODE: u8 = b'z';
pub(super) const DATA: u8 = b'd';
pub(super) const OWNED: u8 = b'o';
pub(super) const ACL: u8 = b'a';
pub(super) const ACL_USES: u8 = b'u';
pub(super) const SESSION: u8 = b's';
pub(super) const UNCOUNTED: u8 = b'q';

/// Larger data is stored under a separate key, because a parent's record is rewritten for every new child.
pub(super) const INLINE_BYTES_MAX: usize = 1024;

/// Depths from this value on are encoded as this marker byte followed by four bytes.
const DEEP: u8 = 248;

// The first byte of a znode's value says which fields follow.
const HAS_DIGEST: u8 = 1;
const HAS_VERSIONS: u8 = 2;
const HAS_CHILDREN: u8 = 4;
const HAS_OWNER: u8 = 8;
const HAS_RANK: u8 = 16;
const IS_NULL: u8 = 32;
const IS_APART: u8 = 64;
const IS_NUMBERED_AHEAD: u8 = 128;

/// Number of names in a path.
pub(super) fn depth_of(path: &[u8]) -> u32 {
    path.iter().map(|&byte| u32::from(byte == b'/')).sum()
}

fn set_key_at(key: &mut Vec<u8>, kind: u8, depth: u32, path: &[u8]) {
    key.clear();
    key.reserve(path.len() + 7);
    key.extend_from_slice(&[kind, depth.min(DEEP.into()) as u8]);
    if depth >= DEEP.into() {
        key.extend_from_slice(&depth.to_be_bytes());
    }
    key.extend_from_slice(path);
}

/// Replaces `key` by that of a znode or of its data. The root's path is "".
pub(super) fn set_path_key(key: &mut Vec<u8>, kind: u8, path: &[u8]) {
    set_key_at(key, kind, depth_of(path), path);
}

pub(super) fn path_key(kind: u8, path: &str) -> Vec<u8> {
    let mut key = Vec::new();
    set_path_key(&mut key, kind, path.as_bytes());
    key
}

/// Returns the half-open key range of the descendants that are `levels` below a znode.
pub(super) fn level_range(path: &str, levels: u32) -> [Vec<u8>; 2] {
    [b'/', b'/' + 1].map(|last| {
        let mut key = Vec::new();
        set_key_at(&mut key, ZNODE, depth_of(path.as_bytes()) + levels, path.as_bytes());
        key.push(last);
        key
    })
}

/// The key of a session, an ACL or its uses.
pub(super) fn number_key(kind: u8, number: i64) -> [u8; 9] {
    let mut key = [kind; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

pub(super) fn owned_key(owner: i64, path: &[u8]) -> Vec<u8> {
    [&number_key(OWNED, owner), path].concat()
}

pub(super) fn uncounted_key(path: &str) -> Vec<u8> {
    [&[UNCOUNTED], path.as_bytes()].concat()
}

/// Splits a key into its number and the path that follows.
pub(super) fn split_number_key(key: &[u8]) -> Option<(i64, &str)> {
    let (number, path) = key.get(1..)?.split_first_chunk()?;
    Some((i64::from_be_bytes(*number), str::from_utf8(path).ok()?))
}

pub(super) fn put_numbers<const N: usize>(out: &mut Vec<u8>, numbers: [i64; N]) {
    for mut rest in numbers.map(i64::cast_unsigned) {
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }
}

pub(super) fn take_numbers<const N: usize>(bytes: &mut &[u8]) -> Option<[i64; N]> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        for shift in (0..).step_by(7) {
            let byte = *bytes.split_off_first()?;
            *number |= i64::from(byte & 0x7f).checked_shl(shift)?;
            if byte < 0x80 {
                break;
            }
        }
    }
    Some(numbers)
}

/// Unwraps a decoded entry. Stops the server if the entry passed the engine's checksum but could not be decoded.
pub(super) fn expect_intact<T>(engine: &dyn Engine, key: &[u8], decoded: Option<T>) -> T {
    decoded.unwrap_or_else(|| engine.fail(&format!("the entry \"{}\" is missing or damaged", key[..key.len().min(200)].escape_ascii())))
}

/// The path in the key of a znode.
pub(super) fn path_of<'a>(engine: &dyn Engine, key: &'a [u8]) -> &'a str {
    expect_intact(engine, key, key.get(if key.get(1) == Some(&DEEP) { 6.. } else { 2.. }).and_then(|path| str::from_utf8(path).ok()))
}

/// Path and record of a znode's entry.
pub(super) fn znode_entry<'a>(engine: &dyn Engine, key: &'a [u8], value: &'a [u8]) -> (&'a str, ZnodeRecord<'a>) {
    (path_of(engine, key), expect_intact(engine, key, ZnodeRecord::decode(value)))
}

/// Whether a name ends in a sequence number that a parent with this cversion has not given out yet.
pub(super) fn is_numbered_ahead(name: &str, parent_cversion: i32) -> bool {
    let Some(digits) = name.as_bytes().last_chunk::<10>().filter(|digits| digits.iter().all(u8::is_ascii_digit)) else { return false };
    digits.iter().fold(0, |number, digit| number * 10 + i64::from(digit - b'0')) >= parent_cversion.into()
}

/// A znode as the engine holds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ZnodeRecord<'a> {
    /// The stored stat.
    pub stat: StatFields,
    /// The interned ACL.
    pub acl: AclId,
    /// Number of children.
    pub child_count: u32,
    /// Total length of their names.
    pub names_bytes: u64,
    /// Length of the data.
    pub data_len: usize,
    /// `None` if the znode is not part of the tree's digest.
    pub digest: Option<u32>,
    /// Empty if the data is stored under a separate key.
    pub(in crate::tree) data: Option<Cow<'a, [u8]>>,
    /// The znode's position among those created by the same txn. The order of short child lists depends on creation order.
    pub(super) rank: u16,
    /// A child may have a name that a sequential create will choose. If not, such a create needs no look-up.
    pub(super) has_child_numbered_ahead: bool,
}

impl<'a> ZnodeRecord<'a> {
    /// Whether the data has a key of its own.
    pub(in crate::tree) fn is_apart(&self) -> bool {
        self.data_len > INLINE_BYTES_MAX
    }

    pub(super) fn into_owned(self) -> ZnodeRecord<'static> {
        ZnodeRecord { data: self.data.map(|data| Cow::Owned(data.into_owned())), ..self }
    }

    /// Adds the znode and its owner index entry to a batch, but not separately stored data. `key` is a scratch buffer.
    pub(super) fn put(&self, path: &[u8], key: &mut Vec<u8>, batch: &mut Batch) {
        set_path_key(key, ZNODE, path);
        batch.put_with(key, |out| self.encode(out));
        if self.stat.ephemeral_owner != 0 {
            let numbers = [self.stat.mtime, self.stat.cversion.into(), self.child_count.into()];
            batch.put_with(&owned_key(self.stat.ephemeral_owner, path), |out| put_numbers(out, numbers));
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        fn optional<const N: usize>(out: &mut Vec<u8>, flag: u8, numbers: [i64; N]) -> u8 {
            if numbers == [0; N] {
                return 0;
            }
            put_numbers(out, numbers);
            flag
        }
        let StatFields { czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner } = self.stat;
        let start = out.len();
        let when = |is_so: bool, flag: u8| if is_so { flag } else { 0 };
        out.push(0);
        put_numbers(out, [self.acl.0.wrapping_add(1).into(), ctime, czxid]);
        let flags = optional(out, HAS_VERSIONS, [mzxid.wrapping_sub(czxid), mtime.wrapping_sub(ctime), version.into(), aversion.into()])
            | optional(out, HAS_CHILDREN, [pzxid.wrapping_sub(czxid), cversion.into(), self.child_count.into(), self.names_bytes as i64])
            | optional(out, HAS_OWNER, [ephemeral_owner])
            | optional(out, HAS_RANK, [self.rank.into()])
            | optional(out, IS_APART, [if self.is_apart() { self.data_len as i64 } else { 0 }])
            | when(self.digest.is_some(), HAS_DIGEST)
            | when(self.data.is_none(), IS_NULL)
            | when(self.has_child_numbered_ahead, IS_NUMBERED_AHEAD);
        out[start] = flags;
        if let Some(digest) = self.digest {
            out.extend_from_slice(&digest.to_be_bytes());
        }
        if !self.is_apart() {
            out.extend_from_slice(self.data.as_deref().unwrap_or_default());
        }
    }

    pub(super) fn decode(mut value: &'a [u8]) -> Option<Self> {
        fn optional<const N: usize>(rest: &mut &[u8], flag: u8) -> Option<[i64; N]> {
            if flag == 0 { Some([0; N]) } else { take_numbers(rest) }
        }
        let rest = &mut value;
        let flags = *rest.split_off_first()?;
        let [acl, ctime, czxid] = take_numbers(rest)?;
        let [mzxid, mtime, version, aversion] = optional(rest, flags & HAS_VERSIONS)?;
        let [pzxid, cversion, child_count, names_bytes] = optional(rest, flags & HAS_CHILDREN)?;
        let [ephemeral_owner] = optional(rest, flags & HAS_OWNER)?;
        let [rank] = optional(rest, flags & HAS_RANK)?;
        let [apart_len] = optional(rest, flags & IS_APART)?;
        let digest = if flags & HAS_DIGEST == 0 { None } else { Some(u32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?)) };
        let mzxid = czxid.wrapping_add(mzxid);
        let pzxid = czxid.wrapping_add(pzxid);
        let mtime = ctime.wrapping_add(mtime);
        let version = version as i32;
        let cversion = cversion as i32;
        let aversion = aversion as i32;
        Some(Self {
            stat: StatFields { czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner },
            acl: AclId((acl as u32).wrapping_sub(1)),
            child_count: child_count as u32,
            names_bytes: names_bytes as u64,
            data_len: apart_len as u32 as usize + value.len(),
            digest,
            data: (flags & IS_NULL == 0).then_some(Cow::Borrowed(value)),
            rank: rank as u16,
            has_child_numbered_ahead: flags & IS_NUMBERED_AHEAD != 0,
        })
    }
}

/// Numbers the znodes that one txn creates, in creation order.
#[derive(Default)]
pub(super) struct Ranks {
    czxid: i64,
    last: u16,
}

impl Ranks {
    pub(super) fn next(&mut self, czxid: i64) -> u16 {
        *self = Self { czxid, last: if czxid == self.czxid { self.last.saturating_add(1) } else { 0 } };
        self.last
    }
}

pub(super) fn put_acl(batch: &mut Batch, id: AclId, entries: &[AclEntry]) {
    batch.put_with(&number_key(ACL, id.0.into()), |out| {
        for AclEntry { perms, who } in entries {
            put_numbers(out, [(*perms).into(), who.scheme.len() as i64, who.id.len() as i64]);
            out.extend(who.scheme.bytes().chain(who.id.bytes()));
        }
    });
}

pub(super) fn decode_acl(mut value: &[u8]) -> Option<Vec<AclEntry>> {
    let mut entries = Vec::new();
    while !value.is_empty() {
        let [perms, scheme_len, id_len] = take_numbers(&mut value)?;
        let mut text = |len: i64| str::from_utf8(value.split_off(..len as usize)?).ok();
        entries.push(AclEntry { perms: perms as i32, who: Identity::new(text(scheme_len)?, text(id_len)?) });
    }
    Some(entries)
}

/// Adds an entry whose key and value are one number each.
pub(super) fn put_pair(batch: &mut Batch, kind: u8, number: i64, value: i64) {
    batch.put_with(&number_key(kind, number), |out| put_numbers(out, [value]));
}
