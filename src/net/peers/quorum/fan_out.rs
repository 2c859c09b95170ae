//! Lets the output queues of many learners share one encoding of each small txn. With a copy for each learner, the memory for a burst of
//! writes would grow with the number of learners, even if all of them keep up.
//!
//! Txns are encoded into *segments*, and a learner's batch refers to runs of consecutive txns in them. Each learner receives exactly the
//! bytes that it would receive without sharing.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::checksums::HEAD_BYTES;
use crate::ids::Zxid;
use crate::spliced::{LARGE_BYTES, Spliced};
use crate::zab::{LinkId, Packet};

/// A shorter run of txns is copied, because a reference to it would save too little.
const SHARED_RUN_BYTES_MIN: usize = 4 << 10;
/// An upper bound of a packet's encoded size without its variable-length content.
const PACKET_OVERHEAD_BYTES: usize = 32;

/// Consecutive encoded txns in one segment.
#[derive(Clone, Debug)]
struct TxnRun {
    segment: usize,
    range: Range<usize>,
}

#[derive(Debug)]
enum BatchPart {
    Proposals(TxnRun),
    Informs(TxnRun),
    Other(Packet),
}

/// The encodings of recent txns as one type of packet.
#[derive(Debug, Default)]
struct EncodedTxns {
    /// Ordered by zxid. Holding the payload makes its address identify it, which a zxid alone would not do after a truncation.
    index: Vec<(Zxid, Bytes, TxnRun)>,
    segments: Vec<Bytes>,
    /// The content of the next segment.
    open: Vec<u8>,
}

impl EncodedTxns {
    /// Returns the location of `packet`, which consists of `zxid` and `payload`. Encodes the packet if necessary.
    fn locate(&mut self, packet: &Packet, zxid: Zxid, payload: &Bytes) -> TxnRun {
        let position = self.index.partition_point(|(other, ..)| *other < zxid);
        if let Some((other, known, run)) = self.index.get(position)
            && *other == zxid
            && known.as_ptr_range() == payload.as_ptr_range()
        {
            return run.clone();
        }
        let start = self.open.len();
        packet.encode(&mut self.open);
        let run = TxnRun { segment: self.segments.len(), range: start..self.open.len() };
        self.index.truncate(position);
        self.index.push((zxid, payload.clone(), run.clone()));
        run
    }

    fn close_segment(&mut self) {
        if !self.open.is_empty() {
            // The copy has no spare capacity, so its length is its memory use.
            self.segments.push(Bytes::copy_from_slice(&self.open));
            self.open.clear();
        }
    }

    fn append_to(&self, out: &mut Spliced, TxnRun { segment, range }: TxnRun) {
        let segment = &self.segments[segment];
        if range.len() < SHARED_RUN_BYTES_MIN {
            out.copied.extend_from_slice(&segment[range]);
        } else {
            out.share(segment.slice(range));
        }
    }

    fn clear(&mut self) {
        self.index.clear();
        self.segments.clear();
    }
}

/// The packets for each learner, with shared encodings of their txns.
#[derive(Debug, Default)]
pub(super) struct FanOut {
    batches: BTreeMap<LinkId, Vec<BatchPart>>,
    proposals: EncodedTxns,
    informs: EncodedTxns,
    buffer: Spliced,
}

impl FanOut {
    /// Adds a packet, and returns an estimate of its encoded size.
    #[inline(never)]
    pub(super) fn put(&mut self, link: LinkId, packet: &Packet) -> usize {
        let part = match packet {
            Packet::Proposal { zxid, payload } if payload.len() < LARGE_BYTES => {
                BatchPart::Proposals(self.proposals.locate(packet, *zxid, payload))
            }
            Packet::Inform { zxid, payload } if payload.len() < LARGE_BYTES => {
                BatchPart::Informs(self.informs.locate(packet, *zxid, payload))
            }
            _ => BatchPart::Other(packet.clone()),
        };
        let batch = self.batches.entry(link).or_default();
        match (batch.last_mut(), part) {
            (Some(BatchPart::Proposals(last)), BatchPart::Proposals(next)) | (Some(BatchPart::Informs(last)), BatchPart::Informs(next))
                if last.segment == next.segment && last.range.end == next.range.start =>
            {
                last.range.end = next.range.end;
            }
            (_, part) => batch.push(part),
        }
        PACKET_OVERHEAD_BYTES + packet.content_bytes()
    }

    /// Like [`super::outbox::Outbox::post`]. The encodings remain available until [`Self::forget_txns`].
    pub(super) fn post(&mut self, mut send: impl FnMut(LinkId, &mut Spliced, &[&[Bytes]]) -> bool) {
        let Self { batches, proposals, informs, buffer } = self;
        proposals.close_segment();
        informs.close_segment();
        batches.retain(|link, batch| {
            if batch.is_empty() {
                return false;
            }
            buffer.copied.resize(HEAD_BYTES, 0);
            for part in batch.drain(..) {
                match part {
                    BatchPart::Proposals(run) => proposals.append_to(buffer, run),
                    BatchPart::Informs(run) => informs.append_to(buffer, run),
                    BatchPart::Other(packet) => packet.splice(buffer),
                }
            }
            let is_open = send(*link, buffer, &[&proposals.segments, &informs.segments]);
            buffer.clear();
            is_open
        });
    }

    /// Releases the encodings. All packets must have been posted.
    pub(super) fn forget_txns(&mut self) {
        self.proposals.clear();
        self.informs.clear();
    }
}
