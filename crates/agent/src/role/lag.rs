//! Measures a standby's replication lag by sampling the master's log position. The lag is the age of the oldest sample that the standby has
//! not reached. Unlike `Seconds_Behind_Master`, this needs no wall clock, and includes transactions that the standby has not received yet.
//!
//! A master takes a report without a lag to mean that the standby is disconnected. A known lag must therefore stay known, however far the
//! standby falls behind, and a restarted agent inherits the samples through a file.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::records::position::Position;
use crate::system::clock::Moment;

const MARKS_MAX: usize = 64;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Lag {
    marks: VecDeque<(Moment, Position)>,
    /// Whether the standby has reached any sampled position of the master. Until then the lag is unknown, because the master may have
    /// reached the first sample's position long before it was sampled.
    is_known: bool,
    measured_at: Option<Moment>,
}

impl Lag {
    /// After a gap of more than `gap_max` between two calls, the master's new transactions count as having the age of that gap.
    pub(crate) fn measure(&mut self, now: Moment, gap_max: Duration, own: &Position, holder: &Position) -> Option<Duration> {
        let seen = self.measured_at.replace(now).filter(|last| now.since(*last) > gap_max).unwrap_or(now);
        if self.marks.back().is_none_or(|(_, last)| last != holder) {
            self.marks.push_back((seen, holder.clone()));
        }
        while self.marks.pop_front_if(|(_, mark)| own.covers(mark)).is_some() {
            self.is_known = true;
        }
        if self.marks.len() > MARKS_MAX {
            self.merge_closest_marks();
        }
        self.is_known.then(|| self.marks.front().map_or(Duration::ZERO, |(seen, _)| now.since(*seen)))
    }

    /// The merged sample has the earlier time and the later position, so that the lag is never underestimated.
    fn merge_closest_marks(&mut self) {
        let closest = (0..self.marks.len() - 2).min_by_key(|at| self.marks[at + 2].0.since(self.marks[*at].0)).unwrap_or(0);
        if let Some((_, later)) = self.marks.remove(closest + 1) {
            self.marks[closest].1 = later;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden_tests::{assert_shared_file, position};

    #[test]
    fn saved_samples_keep_their_bytes() {
        assert_shared_file("role.lag/unknown", &(14_i64, Lag::default()));
        let lag = Lag { marks: [(Moment(2000), position("0-1-9"))].into(), is_known: true, measured_at: Some(Moment(2000)) };
        assert_shared_file("role.lag/known", &(14_i64, lag));
    }
}
