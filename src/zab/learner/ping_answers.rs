//! Tracks which of a learner's PING replies the leader has received, to bound the staleness of the learner's data. The arrival of a packet
//! proves nothing, because retransmissions or a slow link may have delayed it. A Paddock leader therefore puts the number of replies that
//! it has received into each PING, which proves that the PING was sent after those replies. A learner that cannot wait for the
//! next PING asks for a receipt, which carries the same number.

use std::collections::VecDeque;

/// PING replies that are sent within this many milliseconds share one recorded send time.
const GRAIN_MS: i64 = 10;
/// The maximum number of PING replies whose send times are kept until the leader confirms their receipt.
const UNCONFIRMED_MAX: usize = 10_000;

#[derive(Debug)]
struct PingAnswer {
    number: u64,
    sent_ms: i64,
    /// Whether the reply listed the active sessions.
    tells: bool,
}

/// A learner's answers to PINGs, and the newest that its leader is known to have received.
#[derive(Debug, Default)]
pub(super) struct PingAnswers {
    answered: u64,
    unconfirmed: VecDeque<PingAnswer>,
    confirmed_ms: Option<i64>,
    told_ms: Option<i64>,
    /// The send time of the last list of active sessions for which the leader sent a receipt.
    pub(super) receipt_ms: Option<i64>,
    /// A ZooKeeper leader confirms no PING replies, so a reply is presumed received when the next PING arrives. This field holds the send
    /// time of the last such reply.
    presumed_ms: Option<i64>,
}

impl PingAnswers {
    /// Records a PING reply. `tells` is true if the reply lists the active sessions.
    pub(in crate::zab) fn answered(&mut self, now_ms: i64, tells: bool) {
        self.answered += 1;
        let is_apart = self.unconfirmed.back().is_none_or(|last| now_ms - last.sent_ms >= GRAIN_MS || (tells && !last.tells));
        if is_apart && self.unconfirmed.len() < UNCONFIRMED_MAX {
            self.unconfirmed.push_back(PingAnswer { number: self.answered, sent_ms: now_ms, tells });
        }
    }

    /// Handles the payload of a PING: the number of replies that the leader has received. A ZooKeeper leader sends no payload.
    pub(in crate::zab) fn pinged(&mut self, data: Option<&[u8]>) {
        let Some(count) = data.and_then(|data| data.try_into().ok()).map(u64::from_be_bytes) else {
            self.presumed_ms = self.unconfirmed.drain(..).next_back().map(|last| last.sent_ms).or(self.presumed_ms);
            return;
        };
        while let Some(answer) = self.unconfirmed.pop_front_if(|answer| answer.number <= count) {
            self.confirmed_ms = Some(answer.sent_ms);
            if answer.tells {
                self.told_ms = Some(answer.sent_ms);
            }
        }
    }

    /// Handles the leader's receipt for the first `count` replies.
    pub(super) fn receipt(&mut self, count: u64) {
        let last = self.unconfirmed.iter().rfind(|answer| answer.tells && answer.number <= count);
        self.receipt_ms = self.receipt_ms.max(last.map(|answer| answer.sent_ms));
    }

    /// The send time of the last PING reply that the leader confirmed. Local data is at least that fresh. `None` under a ZooKeeper leader.
    pub(super) fn confirmed_ms(&self) -> Option<i64> {
        self.confirmed_ms
    }

    /// The time up to which the leader has received this learner's PING replies that list active sessions.
    pub(in crate::zab) fn heard_of_ms(&self) -> Option<i64> {
        self.told_ms.max(self.presumed_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ping_confirms_the_send_time_of_the_replies_that_it_counts() {
        let mut answers = PingAnswers::default();
        [100, 105, 200, 300].into_iter().for_each(|now_ms| answers.answered(now_ms, now_ms != 300));
        let mut told = |count: u64| {
            answers.pinged(Some(&count.to_be_bytes()));
            answers.confirmed_ms()
        };
        assert_eq!([0, 1, 2, 3, 3, 9].map(&mut told), [None, Some(100), Some(100), Some(200), Some(200), Some(300)]);
        assert_eq!(answers.heard_of_ms(), Some(200), "the last one told nothing of the sessions");
    }

    #[test]
    fn a_late_receipt_covers_only_the_session_lists_that_it_counts() {
        let mut answers = PingAnswers::default();
        [100, 200, 300].into_iter().for_each(|now_ms| answers.answered(now_ms, now_ms != 200));
        for (count, expected_ms) in [(0, None), (2, Some(100)), (3, Some(300))] {
            answers.receipt(count);
            assert_eq!(answers.receipt_ms, expected_ms);
        }
    }

    #[test]
    fn pings_without_a_reply_count_are_tolerated() {
        let mut answers = PingAnswers::default();
        (0..2 * UNCONFIRMED_MAX as i64).for_each(|turn| answers.answered(turn * GRAIN_MS, true));
        assert_eq!((answers.heard_of_ms(), answers.unconfirmed.len()), (None, UNCONFIRMED_MAX));
        for data in [None, Some([].as_slice()), Some(&[1, 2, 3])] {
            answers.pinged(data);
            assert_eq!((answers.confirmed_ms(), answers.heard_of_ms()), (None, Some((UNCONFIRMED_MAX as i64 - 1) * GRAIN_MS)));
        }
        answers.answered(1_000_000, true);
        answers.pinged(None);
        assert_eq!((answers.confirmed_ms(), answers.heard_of_ms()), (None, Some(1_000_000)));
    }
}
