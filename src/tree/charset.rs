//! Recomputes the tree's digest as a JVM would whose default character set is not UTF-8.
//!
//! ZooKeeper hashes a znode's path in that character set (ZOOKEEPER-3915), so one non-ASCII name changes the digest of an intact tree.
//! A digest is accepted only if it matches exactly, so corruption in such a tree is still detected. Nothing is computed until a
//! comparison fails, and Paddock's own digests always use UTF-8.

use crc32fast::Hasher;
use encoding_rs::{EncoderResult, Encoding};

use super::data_tree::DataTree;
use super::store::NodeId;

/// The size of the stat that follows the path and the data in a znode's digest.
const STAT_BYTES: usize = 60;

/// A default character set of a JVM.
#[derive(Clone, Copy, Debug)]
enum Charset {
    /// The name of a set in which the characters up to this one are their own bytes.
    Prefix(&'static str, char),
    Table(&'static Encoding),
}

/// ASCII comes first, because a name that no set can encode has the same digest in all of them.
static CHARSETS: [Charset; 14] = [
    Charset::Prefix("US-ASCII", '\u{7f}'),
    Charset::Prefix("ISO-8859-1", '\u{ff}'),
    Charset::Table(&encoding_rs::ISO_8859_2_INIT),
    Charset::Table(&encoding_rs::ISO_8859_15_INIT),
    Charset::Table(&encoding_rs::WINDOWS_1250_INIT),
    Charset::Table(&encoding_rs::WINDOWS_1251_INIT),
    Charset::Table(&encoding_rs::WINDOWS_1252_INIT),
    Charset::Table(&encoding_rs::KOI8_R_INIT),
    Charset::Table(&encoding_rs::GBK_INIT),
    Charset::Table(&encoding_rs::GB18030_INIT),
    Charset::Table(&encoding_rs::BIG5_INIT),
    Charset::Table(&encoding_rs::SHIFT_JIS_INIT),
    Charset::Table(&encoding_rs::EUC_JP_INIT),
    Charset::Table(&encoding_rs::EUC_KR_INIT),
];

impl Charset {
    fn name(self) -> &'static str {
        match self {
            Self::Prefix(name, _) => name,
            Self::Table(encoding) => encoding.name(),
        }
    }

    /// Encodes as `String.getBytes` does, which writes `?` for a character that the set lacks.
    fn encode(self, text: &str) -> Vec<u8> {
        match self {
            Self::Prefix(_, last) => text.chars().map(|c| if c <= last { c as u8 } else { b'?' }).collect(),
            Self::Table(encoding) => {
                let mut encoder = encoding.new_encoder();
                let mut bytes = Vec::new();
                for c in text.chars() {
                    let mut buffer = [0; 16];
                    match encoder.encode_from_utf8_without_replacement(c.encode_utf8(&mut [0; 4]), &mut buffer, false) {
                        (EncoderResult::InputEmpty, _, written) => bytes.extend(&buffer[..written]),
                        _ => bytes.push(b'?'),
                    }
                }
                bytes
            }
        }
    }
}

/// For each character set, the amount by which the digest of some znodes exceeds their digest in UTF-8.
#[derive(Clone, Debug)]
pub(crate) struct CharsetOffsets(Vec<(Charset, u64)>);

impl Default for CharsetOffsets {
    fn default() -> Self {
        Self(CHARSETS.iter().map(|charset| (*charset, 0)).collect())
    }
}

impl CharsetOffsets {
    /// Counts a znode whose digest in UTF-8 is `digest`.
    pub(crate) fn add(&mut self, path: &str, data_len: usize, digest: u32) {
        self.change(path, data_len, digest, u64::wrapping_add);
    }

    /// A CRC is linear, so the data is not needed, which a disk store may not have in memory.
    fn change(&mut self, path: &str, data_len: usize, digest: u32, operation: fn(u64, u64) -> u64) {
        if path.is_ascii() {
            return;
        }
        let in_utf8 = crc32fast::hash(path.as_bytes());
        let rest = Hasher::new_with_initial_len(0, (data_len + STAT_BYTES) as u64);
        for (charset, offset) in &mut self.0 {
            let mut difference = Hasher::new_with_initial(in_utf8 ^ crc32fast::hash(&charset.encode(path)));
            difference.combine(&rest);
            *offset = operation(*offset, u64::from(digest ^ difference.finalize()).wrapping_sub(digest.into()));
        }
    }

    /// Whether no match has narrowed the sets yet. A new scan would then give the same result.
    fn has_all_sets(&self) -> bool {
        self.0.len() == CHARSETS.len()
    }

    /// The name of a character set in which znodes with the digest `in_utf8` have the digest `expected`.
    pub(crate) fn explain(&self, in_utf8: u64, expected: u64) -> Option<&'static str> {
        self.0.iter().find(|(_, offset)| in_utf8.wrapping_add(*offset) == expected).map(|(charset, _)| charset.name())
    }
}

impl DataTree {
    /// Whether `digest` is this tree's digest, in UTF-8 or in another character set. The first mismatch visits every znode. A disk store
    /// does so only with `may_read_disk`, because that can take minutes.
    pub(crate) fn has_digest(&mut self, digest: u64, may_read_disk: bool) -> bool {
        let own = self.digest();
        if own == digest {
            // A set that has matched is kept while all names are ASCII, so that a short-lived znode does not cause a scan each time.
            self.charset_offsets.take_if(|offsets| offsets.has_all_sets() || offsets.explain(own, digest).is_none());
            return true;
        }
        let is_settled = |offsets: &CharsetOffsets| offsets.has_all_sets() || offsets.explain(own, digest).is_some();
        if !self.charset_offsets.as_ref().is_some_and(is_settled) && (self.disk.is_none() || may_read_disk) {
            self.charset_offsets = Some(self.add_charset_offsets(CharsetOffsets::default()));
        }
        let Some(offsets) = self.charset_offsets.as_mut().filter(|offsets| offsets.explain(own, digest).is_some()) else { return false };
        // Later txns update only the sets that match.
        offsets.0.retain(|(_, offset)| own.wrapping_add(*offset) == digest);
        true
    }

    /// The character set other than UTF-8 in which the tree has this digest, after [`Self::has_digest`] has accepted it.
    pub(crate) fn charset_of(&self, digest: u64) -> Option<&'static str> {
        self.charset_offsets.as_ref().filter(|_| self.digest() != digest)?.explain(self.digest(), digest)
    }

    /// Adds all znodes of this tree to `offsets`.
    pub(crate) fn add_charset_offsets(&self, mut offsets: CharsetOffsets) -> CharsetOffsets {
        if self.disk.is_none() {
            let is_ascii = |id: NodeId| self.store.name_bytes(id).is_ascii();
            let all = (0..self.store.slot_count()).map(NodeId).filter(|id| self.store.contains(*id));
            for top in all.filter(|id| !is_ascii(*id) && self.ancestors(*id).all(is_ascii)) {
                for id in self.descendants(top).into_iter().chain([top]) {
                    self.store.digest(id).into_iter().for_each(|digest| offsets.add(&self.store.path(id), self.data_len(id), digest));
                }
            }
            return offsets;
        }
        let mut pending = vec![String::new()];
        while let Some(path) = pending.pop() {
            let Some(znode) = self.get(if path.is_empty() { "/" } else { &path }) else { continue };
            znode.digest().into_iter().for_each(|digest| offsets.add(&path, znode.data_len(), digest));
            if znode.child_count() > 0 {
                pending.extend(znode.child_names().iter().map(|name| format!("{path}/{name}")));
            }
        }
        offsets
    }

    /// Adds a znode to the tree's digest, or subtracts it.
    #[inline]
    pub(super) fn change_digest(&mut self, id: NodeId, operation: fn(u64, u64) -> u64) {
        self.digest = operation(self.digest, self.digest_of(id));
        if self.charset_offsets.is_some() {
            self.change_charset_offsets(id, operation);
        }
    }

    #[cold]
    fn change_charset_offsets(&mut self, id: NodeId, operation: fn(u64, u64) -> u64) {
        let data_len = self.data_len(id);
        if let Some((offsets, digest)) = self.charset_offsets.as_mut().zip(self.store.digest(id)) {
            offsets.change(&self.store.path(id), data_len, digest, operation);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::ids::Zxid;
    use crate::tree::acl::AclId;
    use crate::tree::digest::node_digest;
    use crate::tree::disk::{DiskOptions, Loader};
    use crate::tree::stat::StatFields;
    use paddock_engine::Model;

    #[test]
    fn the_offset_gives_the_digest_of_the_encoded_path() {
        let stat = StatFields::created(7, 9, 0);
        let path = "/b\u{fc}\u{65e5}";
        let own = node_digest(path, Some(b"data"), &stat);
        let mut offsets = CharsetOffsets::default();
        offsets.add(path, 4, own);
        let explain = |encoded: &[u8]| offsets.explain(own.into(), crate::tree::digest::digest_of(encoded, Some(b"data"), &stat).into());
        assert_eq!(explain(b"/b??"), Some("US-ASCII"));
        assert_eq!(explain(b"/b\xfc?"), Some("ISO-8859-1"));
        assert_eq!(explain(b"/b\xa8\xb9\xc8\xd5"), Some("GBK"));
        assert_eq!(explain(b"/b?\x93\xfa"), Some("Shift_JIS"));
        assert_eq!(explain(b"/c??"), None);
    }

    #[test]
    fn a_disk_store_is_scanned_only_if_allowed_and_then_follows_changes() {
        let open = |name: &str| {
            let engine = Arc::new(Model::default());
            let mut loader = Loader::new(engine.clone());
            loader.predefined();
            for path in [name.to_owned(), format!("{name}/child")] {
                loader.znode(&path, Some(b"data"), AclId::OPEN, StatFields::created(1, 1, 0)).expect("a path");
            }
            loader.finish(Zxid(1), false).expect("a tree");
            DataTree::open(engine, DiskOptions { digest_enabled: true, ..DiskOptions::default() }).expect("a store").0
        };
        let mut own = open("/\u{fc}");
        let mut hashed = open("/?");
        assert!(!own.agrees_with(hashed.digest()) && own.agrees_offline(hashed.digest()));
        for (tree, path) in [(&mut own, "/\u{fc}/child"), (&mut hashed, "/?/child")] {
            let id = tree.load(path).expect("stored");
            tree.set_data(id, path, Some(b"other data"), 1, Zxid(2), 2);
        }
        assert!(own.agrees_with(hashed.digest()) && !own.agrees_offline(hashed.digest() + 1));
    }
}
