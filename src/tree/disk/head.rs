//! The head record of a disk store. Every batch rewrites it, so it always holds the zxid that all other entries reflect.

use paddock_engine::{Batch, Engine};

use super::layout::{put_numbers, take_numbers};
use crate::ids::Zxid;

/// The version of Paddock's formats in which keys and values were last changed.
pub(crate) const FORMAT_VERSION: u64 = 2;

const KEY: &[u8] = b"m";

/// The state of a disk store as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// The last txn.
    pub zxid: Zxid,
    /// The digest of the tree, also where digests are off.
    pub digest: u64,
    /// Number of znodes, the root included.
    pub(crate) znodes: u64,
    /// Bytes of all paths and data.
    pub(crate) data_size: u64,
    /// The store was loaded from a snapshot that may contain effects of later txns.
    pub(crate) is_fuzzy: bool,
    /// The last txn before the newest epoch, if it is known.
    pub(crate) epoch_began: Option<Zxid>,
}

/// Why an engine holds no usable store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeadError {
    /// There is no head.
    #[error("it is empty or partially built")]
    Missing,
    /// The store has this format version, which is newer than this binary supports.
    #[error("it has format version {0}, and this binary reads version {FORMAT_VERSION}")]
    Newer(u64),
    /// The head cannot be decoded.
    #[error("its metadata record is damaged")]
    Corrupt,
}

impl Head {
    /// The head of the last batch.
    ///
    /// # Errors
    /// When the engine holds no store that this program can read.
    pub fn read(engine: &dyn Engine) -> Result<Self, HeadError> {
        Self::decode(&engine.get(KEY).ok_or(HeadError::Missing)?)
    }

    /// The head of the last batch that is flushed.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub(crate) fn read_durable(engine: &dyn Engine) -> Result<Self, HeadError> {
        Self::decode(&engine.get_durable(KEY).ok_or(HeadError::Missing)?)
    }

    fn decode(mut value: &[u8]) -> Result<Self, HeadError> {
        match take_numbers(&mut value).map(|[version]| version as u64) {
            Some(FORMAT_VERSION) => {}
            Some(version) if version > FORMAT_VERSION => return Err(HeadError::Newer(version)),
            _ => return Err(HeadError::Corrupt),
        }
        let [zxid, digest, znodes, data_size, is_fuzzy, began] = take_numbers(&mut value).ok_or(HeadError::Corrupt)?;
        let [digest, znodes, data_size] = [digest, znodes, data_size].map(i64::cast_unsigned);
        Ok(Self { zxid: Zxid(zxid), digest, znodes, data_size, is_fuzzy: is_fuzzy != 0, epoch_began: (began != -1).then_some(Zxid(began)) })
    }

    pub(super) fn put(&self, batch: &mut Batch) {
        let [version, digest, znodes, data_size] = [FORMAT_VERSION, self.digest, self.znodes, self.data_size].map(u64::cast_signed);
        let began = self.epoch_began.map_or(-1, |zxid| zxid.0);
        batch.put_with(KEY, |out| put_numbers(out, [version, self.zxid.0, digest, znodes, data_size, self.is_fuzzy.into(), began]));
    }
}
