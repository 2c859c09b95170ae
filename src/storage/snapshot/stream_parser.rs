//! Finds the end of a snapshot on a quorum connection by parsing it incrementally, because the leader does not send its length.
//!
//! ```text
//! stream     int sessions  (long id, int timeout)*  int acls  acl*  znode*  ustring "/"  ustring "BenWasHere"
//! acl        long id  int entries  (int perms, ustring scheme, ustring id)*
//! znode      ustring path  buffer data  long acl  stat of 60 bytes
//! ```
//! Sources: `LearnerHandler.run`, `Learner.syncWithLeader`, `SerializeUtils`; docs/protocol/files.md §4.2. The parser keeps
//! no content, so a hostile stream costs no memory. Whether the content is a valid tree is checked when it is loaded.

use crate::storage::layout::STAT_BYTES;

/// The signature that ends a stream, as a ustring.
pub(super) const SIGNATURE: [u8; 14] = *b"\0\0\0\x0aBenWasHere";
const SESSION_BYTES: u64 = 12;
const ACL_ID_BYTES: u64 = 8;
const PERMS_BYTES: u64 = 4;
/// ACL id and stat of a znode.
const ZNODE_TAIL_BYTES: u64 = 8 + STAT_BYTES as u64;

/// The meaning of the next 32-bit integer in the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    SessionCount,
    AclCount,
    EntryCount,
    SchemeLength,
    IdLength,
    PathLength,
    DataLength,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StreamSection {
    /// Reading a 32-bit integer, of which `bytes` bytes have arrived.
    Number {
        next: Next,
        value: u32,
        bytes: u8,
    },
    /// Reading a one-byte path. The path "/" ends the list of znodes.
    ShortPath,
    /// Reading the signature, of which `bytes` bytes have arrived.
    Signature {
        bytes: u8,
    },
    Done,
}

/// The parser of one stream.
#[derive(Debug)]
pub(super) struct StreamParser {
    field_bytes_max: u32,
    /// Bytes to skip before the next number.
    skip: u64,
    stage: StreamSection,
    acls_left: u32,
    entries_left: u32,
}

/// Result of parsing a part of the stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::storage) struct Parsed {
    /// How many input bytes belong to the snapshot stream.
    pub(in crate::storage) consumed: usize,
    /// How many of the consumed bytes precede the signature, and so belong in the snapshot file.
    pub(in crate::storage) body: usize,
}

impl StreamParser {
    /// Creates a parser that rejects fields longer than `field_bytes_max`.
    pub(in crate::storage) fn new(field_bytes_max: u32) -> Self {
        Self { field_bytes_max, skip: 0, stage: number(Next::SessionCount), acls_left: 0, entries_left: 0 }
    }

    pub(super) fn is_done(&self) -> bool {
        self.stage == StreamSection::Done
    }

    /// Consumes `bytes`, stopping at the end of the snapshot.
    ///
    /// # Errors
    /// The reason why the stream is not a valid snapshot.
    pub(in crate::storage) fn parse(&mut self, bytes: &[u8]) -> Result<Parsed, String> {
        let mut parsed = Parsed::default();
        while parsed.consumed < bytes.len() && self.stage != StreamSection::Done {
            let rest = &bytes[parsed.consumed..];
            let is_body = !matches!(self.stage, StreamSection::Signature { .. });
            let taken = if self.skip > 0 {
                let taken = self.skip.min(rest.len() as u64);
                self.skip -= taken;
                taken as usize
            } else {
                self.take(rest)?
            };
            parsed.consumed += taken;
            parsed.body += if is_body { taken } else { 0 };
        }
        Ok(parsed)
    }

    fn take(&mut self, rest: &[u8]) -> Result<usize, String> {
        match &mut self.stage {
            StreamSection::Number { next, value, bytes } => {
                let taken = rest.len().min(4 - usize::from(*bytes));
                rest[..taken].iter().for_each(|&byte| *value = *value << 8 | u32::from(byte));
                *bytes += taken as u8;
                if *bytes == 4 {
                    let next = *next;
                    let value = *value as i32;
                    self.number(next, value)?;
                }
                Ok(taken)
            }
            StreamSection::ShortPath => {
                self.stage = if rest[0] == b'/' { StreamSection::Signature { bytes: 0 } } else { number(Next::DataLength) };
                Ok(1)
            }
            StreamSection::Signature { bytes } => {
                if rest[0] != SIGNATURE[usize::from(*bytes)] {
                    return Err("it does not end with BenWasHere".to_owned());
                }
                *bytes += 1;
                if usize::from(*bytes) == SIGNATURE.len() {
                    self.stage = StreamSection::Done;
                }
                Ok(1)
            }
            StreamSection::Done => Ok(0),
        }
    }

    fn number(&mut self, next: Next, value: i32) -> Result<(), String> {
        // ZooKeeper treats a negative element count as zero.
        let count = value.max(0) as u32;
        match next {
            Next::SessionCount => self.go(SESSION_BYTES * u64::from(count), Next::AclCount),
            Next::AclCount => {
                self.acls_left = count;
                self.next_acl();
            }
            Next::EntryCount => {
                self.entries_left = count;
                self.next_entry();
            }
            Next::SchemeLength => {
                let length = self.length(value, "a scheme")?;
                self.go(length, Next::IdLength);
            }
            Next::IdLength => {
                let length = self.length(value, "an identity")?;
                self.entries_left -= 1;
                self.next_entry();
                self.skip += length;
            }
            Next::PathLength if value == 1 => self.stage = StreamSection::ShortPath,
            Next::PathLength => {
                if value < 0 {
                    return Err(format!("a path of {value} bytes"));
                }
                let length = self.length(value, "a path")?;
                self.go(length, Next::DataLength);
            }
            Next::DataLength => {
                let length = self.length(value, "data")?;
                self.go(length + ZNODE_TAIL_BYTES, Next::PathLength);
            }
        }
        Ok(())
    }

    fn go(&mut self, skip: u64, next: Next) {
        self.skip = skip;
        self.stage = number(next);
    }

    fn next_acl(&mut self) {
        if self.acls_left == 0 {
            return self.go(0, Next::PathLength);
        }
        self.acls_left -= 1;
        self.go(ACL_ID_BYTES, Next::EntryCount);
    }

    fn next_entry(&mut self) {
        if self.entries_left == 0 { self.next_acl() } else { self.go(PERMS_BYTES, Next::SchemeLength) }
    }

    /// Validates a length prefix and returns the field's size. A length of -1 encodes null.
    fn length(&self, value: i32, what: &str) -> Result<u64, String> {
        match u32::try_from(value) {
            Ok(length) if length <= self.field_bytes_max => Ok(u64::from(length)),
            Err(_) if value == -1 => Ok(0),
            _ => Err(format!("{what} of {value} bytes; at most {} are allowed", self.field_bytes_max)),
        }
    }
}

fn number(next: Next) -> StreamSection {
    StreamSection::Number { next, value: 0, bytes: 0 }
}
