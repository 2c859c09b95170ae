//! The digest of a znode: CRC-32 over path, data and stat (docs/protocol/quorum.md §12.4). The tree's digest is the wrapping sum of all.
//!
//! Each znode stores its own. When only the stat changes, the new digest follows from the bits that differ, independent of path and data: a
//! CRC is linear.

use std::sync::LazyLock;

use crc32fast::Hasher;

use super::stat::StatFields;

/// The version of the digest that ZooKeeper 3.6 and later write.
pub const DIGEST_VERSION: i32 = 2;

/// A 60-byte stat preceded by four zero bytes, because multiples of 16 bytes hash fastest.
type StatBlock = [u8; 64];
/// Up to this total size, a znode's path, data and stat are hashed in one call.
const SMALL_BYTES: usize = 256;

/// A hasher whose register is all zeros, so that leading zeros have no effect; a checksum begins with all ones. It is cloned, because
/// making one queries the features of the processor, which takes as long as a short checksum.
static ZERO: LazyLock<Hasher> = LazyLock::new(|| Hasher::new_with_initial(u32::MAX));

/// The digest of a znode; the root is hashed with the path "".
#[must_use]
pub fn node_digest(path: &str, data: Option<&[u8]>, stat: &StatFields) -> u32 {
    digest_of(if path == "/" { b"" } else { path.as_bytes() }, data, stat)
}

/// Describes the mismatch if a znode's content does not match its stored digest. `path` is bytes because a corrupt path may not be UTF-8.
pub(super) fn mismatch(stored: Option<u32>, path: &[u8], data: Option<&[u8]>, stat: &StatFields) -> Option<String> {
    (stored? != digest_of(path, data, stat)).then(|| format!("the znode {:?} does not match its digest", String::from_utf8_lossy(path)))
}

pub(super) fn digest_of(path: &[u8], data: Option<&[u8]>, stat: &StatFields) -> u32 {
    let data = data.unwrap_or_default();
    let stat = stat_block(stat);
    let stat = &stat[4..];
    let Some(start) = SMALL_BYTES.checked_sub(path.len() + data.len() + stat.len()) else {
        let mut hasher = Hasher::new();
        [path, data, stat].into_iter().for_each(|part| hasher.update(part));
        return hasher.finalize();
    };
    let mut bytes = [0; SMALL_BYTES];
    let data_start = start + path.len();
    bytes[start..data_start].copy_from_slice(path);
    bytes[data_start..data_start + data.len()].copy_from_slice(data);
    bytes[SMALL_BYTES - stat.len()..].copy_from_slice(stat);
    bytes[start..start + 4].iter_mut().for_each(|byte| *byte = !*byte);
    !register_after(&bytes[start / 16 * 16..])
}

/// The digest of a znode whose digest was `digest`, after only its stat has changed.
#[must_use]
pub fn restated(digest: u32, old: &StatFields, new: &StatFields) -> u32 {
    let old = stat_block(old);
    let new = stat_block(new);
    let changed: StatBlock = std::array::from_fn(|at| old[at] ^ new[at]);
    digest ^ register_after(&changed)
}

/// The raw CRC-32 of `bytes`, with an initial value of zero and no final inversion.
fn register_after(bytes: &[u8]) -> u32 {
    let mut hasher = ZERO.clone();
    hasher.update(bytes);
    !hasher.finalize()
}

fn stat_block(stat: &StatFields) -> StatBlock {
    let mut bytes = [0; 64];
    bytes[4..12].copy_from_slice(&stat.czxid.to_be_bytes());
    bytes[12..20].copy_from_slice(&stat.mzxid.to_be_bytes());
    bytes[20..28].copy_from_slice(&stat.pzxid.to_be_bytes());
    bytes[28..36].copy_from_slice(&stat.ctime.to_be_bytes());
    bytes[36..44].copy_from_slice(&stat.mtime.to_be_bytes());
    bytes[44..48].copy_from_slice(&stat.version.to_be_bytes());
    bytes[48..52].copy_from_slice(&stat.cversion.to_be_bytes());
    bytes[52..56].copy_from_slice(&stat.aversion.to_be_bytes());
    bytes[56..64].copy_from_slice(&stat.ephemeral_owner.to_be_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// docs/protocol/quorum.md §15: the digests of the two predefined nodes that count.
    #[test]
    fn fresh_nodes_have_javas_digests() {
        let root = StatFields { cversion: 0, ..StatFields::default() };
        assert_eq!(node_digest("/", Some(b""), &root), 0x0412_8908);
        assert_eq!(node_digest("/zookeeper", Some(b""), &root), 0x4db4_4d58);
    }

    /// The plain form: one checksum over all bytes in their order.
    #[test]
    fn an_incremental_digest_equals_the_full_checksum() {
        let old = StatFields { cversion: 3, ..StatFields::created(0x1_0000_0007, 1_700_000_000_000, 0) };
        let new = StatFields { cversion: 4, pzxid: 0x2_0000_0009, version: -1, aversion: 7, ephemeral_owner: i64::MIN, ..old };
        for length in (0..300).chain([10_000]) {
            let (path, data) = ("/some/path", vec![b'x'; length]);
            let plain = |stat| crc32fast::hash(&[path.as_bytes(), &data, &stat_block(stat)[4..]].concat());
            assert_eq!(node_digest(path, Some(&data), &old), plain(&old));
            assert_eq!(restated(plain(&old), &old, &new), plain(&new));
        }
    }
}
