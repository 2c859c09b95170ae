//! Removes empty containers and expired TTL znodes, one by one and at no more than the configured rate.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until};

use super::node::Node;
use crate::config::TreeSettings;
use crate::ids::Zxid;
use crate::net::{Fetcher, Priority};
use crate::replica::{Input, Replica};
use crate::tree::disk::Need;
use crate::tree::reaping::DueSearch;
use crate::zab;

/// The maximum number of container and TTL znodes that one periodic check selects for removal.
const SWEPT_MAX: u128 = 100_000;
/// Removal pauses if this many deletes in a row see no commit, so that they cannot pile up behind a stalled disk.
const UNCOMMITTED_MAX: usize = 1000;
/// Late removals catch up by at most this time. That compensates for the timer's granularity, but allows no burst after a stall.
const CATCH_UP_MAX: Duration = Duration::from_millis(50);

/// Returns the removable container and TTL znodes, and the zxid at which the search began. A disk store is read without the tree lock.
async fn find_due(node: &Node, never_used_ms: i64, most: usize) -> (Vec<String>, Zxid) {
    let now_ms = node.clock.now().wall_ms;
    let leads = node.ensemble.as_ref().is_none_or(|ensemble| ensemble.status().serving == Some(zab::ServerState::Leading));
    if !leads {
        return (Vec::new(), Zxid::ZERO);
    }
    let (disk_search, is_on_disk, seen) = {
        let tree = node.shared.tree.read();
        (tree.search_disk(now_ms), tree.in_memory().is_none(), tree.last_zxid())
    };
    if is_on_disk {
        let Some(search) = disk_search else { return (Vec::new(), seen) };
        return (tokio::task::spawn_blocking(move || search.run(never_used_ms, most)).await.unwrap_or_default(), seen);
    }
    let mut search = DueSearch::new(now_ms, never_used_ms, most);
    while search.step(&node.shared.tree.read()) {
        tokio::task::yield_now().await;
    }
    (search.into_paths(), seen)
}

/// Returns when the next removal is due, given when the last one was due.
fn next_removal(last: Instant, gap: Duration, now: Instant) -> Instant {
    (last + gap).max(now.checked_sub(CATCH_UP_MAX).unwrap_or(now))
}

/// Runs the periodic checks until the process ends.
pub(super) async fn run(node: Arc<Node>, settings: TreeSettings, fetcher: Option<Arc<Fetcher>>) {
    let period = Duration::from_millis(settings.container_check_interval_ms.max(1));
    let gap = Duration::from_secs(60) / settings.container_max_per_minute.max(1);
    let never_used_ms = settings.container_max_never_used_interval_ms.map_or(0, |ms| ms as i64);
    // Select only as many znodes as the rate limit allows to be removed before the next check.
    let most = (period.as_nanos() / gap.as_nanos().max(1)).clamp(1, SWEPT_MAX) as usize;
    let mut timer = interval(period);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    timer.tick().await;
    loop {
        timer.tick().await;
        let reload_count = node.reload_count.load(SeqCst);
        let (due, seen) = find_due(&node, never_used_ms, most).await;
        let mut removal = Instant::now();
        let mut applied = seen;
        for (index, path) in due.into_iter().enumerate() {
            if index % UNCOMMITTED_MAX == 0 {
                applied = next_commit(&node, applied).await;
            }
            if let Some(fetcher) = &fetcher {
                fetcher.load(Priority::Low, &|tree, missing| tree.need(&path, Need::Stat, missing)).await;
            }
            // Stop if the tree was replaced, because the paths may now name other znodes, or if the disk store's write buffer is full.
            if node.reload_count.load(SeqCst) != reload_count || fetcher.as_ref().is_some_and(|fetcher| fetcher.is_layer_full()) {
                break;
            }
            node.submit(vec![Input::Reap { path, seen }]);
            removal = next_removal(removal, gap, Instant::now());
            sleep_until(removal).await;
        }
    }
}

/// Waits until a txn after `applied` is applied or no txn is outstanding, and returns the last applied zxid.
async fn next_commit(node: &Node, applied: Zxid) -> Zxid {
    loop {
        let last = node.shared.tree.read().last_zxid();
        if last != applied || node.view_replica(Replica::outstanding_count) == 0 {
            return last;
        }
        sleep(Duration::from_millis(10)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_timer_does_not_lower_the_rate_and_a_stall_causes_no_burst() {
        let start = Instant::now();
        let gap = Duration::from_millis(6);
        let last = (0..10_000).fold(start, |last, _| next_removal(last, gap, last + Duration::from_millis(2)));
        assert_eq!(last - start, Duration::from_secs(60));
        let after_stall = last + Duration::from_secs(30);
        assert_eq!(next_removal(last, gap, after_stall), after_stall - CATCH_UP_MAX);
    }
}
