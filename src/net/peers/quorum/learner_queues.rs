//! Keeps the output queues of all learners within the server's memory, by disconnecting the learners that lag furthest.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::link::{Link, LinkBacklog};
use super::queue_group::QueueGroup;
use crate::net::peers::limits::{LEARNERS_QUEUE_BYTES_MAX, LINK_QUEUE_BYTES_MAX};
use crate::net::peers::settings::PeerSettings;

/// The memory that the server can spare for the learners' output queues, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QueueCapacity {
    /// For one follower. An observer master has no followers, and uses this amount for all of its observers.
    pub(crate) follower: usize,
    /// For all followers together.
    pub(crate) followers: usize,
    /// For all of a leader's observers together, in addition to `followers`.
    pub(crate) observers: usize,
}

impl Default for QueueCapacity {
    fn default() -> Self {
        Self { follower: usize::MAX, followers: usize::MAX, observers: usize::MAX }
    }
}

/// The two groups of learners' output queues.
#[derive(Default)]
pub(super) struct LearnerQueues {
    followers: Arc<QueueGroup>,
    observers: Arc<QueueGroup>,
    pub(super) capacity: QueueCapacity,
}

impl LearnerQueues {
    pub(super) fn group(&self, is_observer: bool) -> Arc<QueueGroup> {
        Arc::clone(if is_observer { &self.observers } else { &self.followers })
    }

    pub(super) fn update_limits(&self, settings: &PeerSettings, is_observer_master: bool) {
        // Each group gets half of the fixed total, which shrinks in proportion to the fixed limit of one queue.
        let group_bytes_max = settings.queue_bytes_max.saturating_mul(LEARNERS_QUEUE_BYTES_MAX / LINK_QUEUE_BYTES_MAX / 2);
        let set = |group: &QueueGroup, queue_bytes: usize, total_bytes: usize| {
            let total_bytes = total_bytes.min(group_bytes_max);
            group.queue_bytes_max.store(queue_bytes.min(total_bytes), Relaxed);
            group.total_bytes_max.store(total_bytes, Relaxed);
        };
        set(&self.followers, settings.queue_bytes_max.min(self.capacity.follower), self.capacity.followers);
        if is_observer_master {
            set(&self.observers, settings.observer_queue_bytes_max, self.capacity.follower);
        } else {
            set(&self.observers, settings.queue_bytes_max, self.capacity.observers);
        }
    }

    /// Disconnects lagging learners until each group is within its limit. Returns the memory that the remaining queues use.
    #[inline(never)]
    pub(super) fn enforce<'a>(&self, links: &(impl Iterator<Item = &'a Arc<Link>> + Clone)) -> usize {
        let of_group = |group: &Arc<QueueGroup>| {
            let members = links.clone().filter(|link| link.is_in(group));
            shrink(group, members.map(|link| (link.backlog(), &**link)).collect())
        };
        of_group(&self.observers) + of_group(&self.followers)
    }
}

/// Closes the longest queues of lagging learners until the group is within its limit, and returns the group's memory use.
fn shrink(group: &QueueGroup, mut queues: Vec<(LinkBacklog, &Link)>) -> usize {
    let limit = group.total_bytes_max.load(Relaxed);
    queues.sort_unstable_by_key(|(backlog, _)| (backlog.is_lagging, backlog.private_bytes + backlog.shared_bytes));
    loop {
        let private_bytes: usize = queues.iter().map(|(backlog, _)| backlog.private_bytes).sum();
        let referenced_bytes: usize = queues.iter().map(|(backlog, _)| backlog.shared_bytes).sum();
        // A connection that is closing still holds its buffers briefly, which must not cost another learner its connection.
        let used = private_bytes + group.shared_bytes().min(referenced_bytes);
        match queues.pop_if(|(backlog, _)| used > limit && backlog.is_lagging) {
            Some((_, link)) => link.close_for_memory(limit),
            None => return used,
        }
    }
}
