//! Collects the packets that the replica produces for one batch of inputs, so that each connection is looked up and locked only once per
//! batch.

use bytes::Bytes;

use super::checksums::HEAD_BYTES;
use super::fan_out::FanOut;
use crate::net::peers::limits::OUTBOX_BYTES_MAX;
use crate::spliced::Spliced;
use crate::zab::{LinkId, Packet};

/// Up to this many learners each get their own copy of a small txn, which costs less CPU time than sharing it.
const COPIES_MAX: usize = 2;

/// Encoded packets for [`crate::net::peers::Peers::post`], grouped by connection and kept in order.
#[derive(Debug, Default)]
pub struct Outbox {
    links: Vec<(LinkId, Spliced)>,
    /// Index in `links` of the last packet's connection.
    last: usize,
    bytes: usize,
    /// Takes the place of `links` while there are many learners.
    fan_out: Option<Box<FanOut>>,
}

impl Outbox {
    /// Adds a packet for a learner or the leader. Returns true if the outbox is full and should be passed to [`crate::net::peers::Peers::post`].
    pub fn put(&mut self, link: LinkId, packet: &Packet) -> bool {
        if let Some(fan_out) = &mut self.fan_out {
            self.bytes += fan_out.put(link, packet);
            return self.bytes >= OUTBOX_BYTES_MAX;
        }
        let buffer = self.buffer(link);
        if buffer.is_empty() {
            buffer.copied.resize(HEAD_BYTES, 0);
        }
        let before = buffer.len();
        packet.splice(buffer);
        let added = buffer.len() - before;
        self.bytes += added;
        self.bytes >= OUTBOX_BYTES_MAX
    }

    fn buffer(&mut self, link: LinkId) -> &mut Spliced {
        // A broadcast visits the learners in the same order each time, so start the search after the connection used last.
        let next = self.last + 1;
        let count = self.links.len();
        let found = (next..count).chain(0..next.min(count)).find(|&index| self.links[index].0 == link);
        self.last = found.unwrap_or(count);
        if found.is_none() {
            self.links.push((link, Spliced::default()));
        }
        &mut self.links[self.last].1
    }

    /// Whether there are no packets.
    #[must_use]
    pub(crate) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Calls `send` with each connection's buffer, which holds space for a frame header followed by the packets, and with the segments
    /// that the buffer may refer to. `send` may swap the buffer, and returns false if the connection has closed. A buffer is kept for
    /// reuse only if it was used and its connection is still open. Returns the number of bytes posted.
    pub(in crate::net::peers) fn post(
        &mut self,
        learner_count: usize,
        mut send: impl FnMut(LinkId, &mut Spliced, &[&[Bytes]]) -> bool,
    ) -> usize {
        if let Some(fan_out) = &mut self.fan_out {
            fan_out.post(&mut send);
            // After a full outbox, the same batch of inputs continues, and sends the same txns to further learners.
            if self.bytes < OUTBOX_BYTES_MAX {
                fan_out.forget_txns();
            }
        }
        self.links.retain_mut(|(link, buffer)| {
            let keeps_buffer = !buffer.is_empty() && send(*link, buffer, &[]);
            buffer.clear();
            buffer.copied.shrink_to(OUTBOX_BYTES_MAX);
            keeps_buffer
        });
        if (learner_count > COPIES_MAX) != self.fan_out.is_some() {
            self.fan_out = (learner_count > COPIES_MAX).then(Box::default);
        }
        std::mem::take(&mut self.bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::ids::Zxid;

    #[test]
    fn packets_keep_the_order_of_their_link_and_are_posted_once() {
        let (commit, ack) = (Packet::Commit { zxid: Zxid(1) }, Packet::Ack { zxid: Zxid(2) });
        let mut outbox = Outbox::default();
        for (link, packet) in [(7, &commit), (8, &ack), (7, &ack)] {
            assert!(!outbox.put(LinkId(link), packet));
        }
        let mut expected = Vec::new();
        [commit, ack].iter().for_each(|packet| packet.encode(&mut expected));
        let mut posted = Vec::new();
        outbox.post(2, |link, bytes, _| {
            posted.push((link, bytes.copied[HEAD_BYTES..].to_vec()));
            link == LinkId(7)
        });
        assert_eq!(posted, [(LinkId(7), expected.clone()), (LinkId(8), expected[expected.len() / 2..].to_vec())]);
        assert!(outbox.is_empty() && outbox.links.len() == 1, "the other link is gone");
        outbox.post(2, |link, _, _| panic!("nothing waits for {link:?}"));
        assert!(outbox.links.is_empty(), "links end, and others come");
    }

    /// What each link receives from an outbox, and the segments that the links refer to.
    #[derive(Default)]
    struct Delivered {
        streams: BTreeMap<LinkId, Vec<u8>>,
        copied_bytes: usize,
        segments: Vec<Bytes>,
    }

    fn deliver(packets: &[(LinkId, Packet)]) -> Delivered {
        let mut delivered = Delivered::default();
        let mut post = |outbox: &mut Outbox| {
            outbox.post(COPIES_MAX + 1, |link, bytes, segments| {
                assert!(bytes.len() < OUTBOX_BYTES_MAX + 50_000, "a frame must fit the receiver's limit");
                delivered.streams.entry(link).or_default().extend(bytes.slices(HEAD_BYTES).collect::<Vec<_>>().concat());
                delivered.copied_bytes += bytes.copied.len();
                delivered.segments.extend(segments.concat());
                true
            })
        };
        let mut outbox = Outbox::default();
        post(&mut outbox);
        for (link, packet) in packets {
            if outbox.put(*link, packet) {
                post(&mut outbox);
            }
        }
        post(&mut outbox);
        delivered
    }

    #[test]
    fn sharing_does_not_change_what_a_learner_receives() {
        let mut random = fastrand::Rng::with_seed(1);
        let sizes = [0, 100, 3000, 20_000, 40_000];
        let payloads: Vec<_> = (0..60_u8).map(|fill| Bytes::from(vec![fill; sizes[random.usize(..sizes.len())]])).collect();
        let mut packets = Vec::new();
        for _ in 0..150 {
            let link = LinkId(random.u64(..4));
            let first = random.usize(..payloads.len());
            let is_observer = random.bool();
            for (index, payload) in payloads.iter().cloned().enumerate().skip(first).take(random.usize(..8)) {
                // Two payloads have each zxid, as after a truncation.
                let zxid = Zxid(index as i64 % 30);
                packets.push((link, if is_observer { Packet::Inform { zxid, payload } } else { Packet::Proposal { zxid, payload } }));
            }
            packets.extend(random.bool().then_some((link, Packet::Commit { zxid: Zxid(1) })));
        }
        let mut expected = BTreeMap::<_, Vec<u8>>::new();
        packets.iter().for_each(|(link, packet)| packet.encode(expected.entry(*link).or_default()));
        assert!(deliver(&packets).streams == expected);
    }

    #[test]
    fn a_burst_of_small_txns_is_encoded_once_for_all_observers() {
        let payload = Bytes::from(vec![7; 1000]);
        let burst = |link| (1..=600).zip(std::iter::repeat(payload.clone())).map(move |txn| (LinkId(link), txn));
        let packets: Vec<_> =
            (0..20).flat_map(burst).map(|(link, (zxid, payload))| (link, Packet::Inform { zxid: Zxid(zxid), payload })).collect();
        let delivered = deliver(&packets);
        let distinct: BTreeSet<_> = delivered.segments.iter().map(|segment| (segment.as_ptr(), segment.len())).collect();
        let stream_bytes = delivered.streams[&LinkId(0)].len();
        assert_eq!(distinct.iter().map(|(_, bytes)| bytes).sum::<usize>(), stream_bytes);
        assert!(delivered.copied_bytes < stream_bytes / 10, "{} bytes were copied", delivered.copied_bytes);
    }

    #[test]
    fn put_reports_a_full_outbox() {
        let mut outbox = Outbox::default();
        let payload = Bytes::from(vec![7; OUTBOX_BYTES_MAX / 2]);
        let proposal = |zxid| Packet::Proposal { zxid: Zxid(zxid), payload: payload.clone() };
        assert!(!outbox.put(LinkId(1), &proposal(1)));
        assert!(outbox.put(LinkId(2), &proposal(1)));
    }
}
