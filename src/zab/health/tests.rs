//! Tests of single health rules at their boundaries. The simulations test how the rules work together.

use super::*;
use crate::ids::Epoch;
use crate::zab::{MoveCause, Recovered, fixture};

/// Server 1 of three, in epoch 1.
fn server() -> Core {
    let recovered = Recovered { accepted_epoch: Some(Epoch(1)), current_epoch: Some(Epoch(1)), ..Recovered::default() };
    Core::new(fixture::settings(1), recovered, &mut Vec::new())
}

fn healthy() -> HealthReport {
    HealthReport { would_vote: true, spares_receiver: true, quorum_round_trip_ms: Some(1), priority: 1, ..HealthReport::default() }
}

fn hear(core: &mut Core, from: i64, report: HealthReport, epoch: i64, now_ms: i64) {
    let report = HealthReport { echo: now_ms as u32, ..report };
    core.note_health_report(ServerId(from), report, Epoch(epoch), 0, now_ms, &mut Vec::new());
}

#[test]
fn a_disk_stall_is_reported_in_whole_intervals_and_the_last_fsync_keeps_aging() {
    let mut core = server();
    for (disk_wait_ms, reports) in [(999, 0), (1000, 1), (2000, 2), (9000, 2)] {
        core.note_local_health(
            LocalHealth { disk_wait_ms, synced_ago_ms: Some(70), ..LocalHealth::default() },
            false,
            5000,
            &mut Vec::new(),
        );
        assert_eq!(core.health.told.stalled_intervals, reports);
    }
    assert_eq!(core.own_report(5300).synced_ago_ms, Some(370));
}

#[test]
fn a_server_counts_as_silent_after_three_missed_health_reports() {
    let mut core = server();
    hear(&mut core, 2, healthy(), 1, 0);
    assert_eq!([13_000, 13_001].map(|now_ms| core.is_unheard(ServerId(2), 10_000, now_ms)), [false, true]);
}

#[test]
fn a_recent_health_report_reveals_a_leader() {
    let mut core = server();
    hear(&mut core, 2, healthy(), 1, 0);
    assert!(!core.hears_of_leader(0));
    hear(&mut core, 3, HealthReport { has_epoch: true, ..healthy() }, 1, 0);
    assert_eq!([3000, 3001].map(|now_ms| core.hears_of_leader(now_ms)), [true, false]);
}

#[test]
fn empty_servers_cannot_replace_a_server_with_data() {
    for (epoch, is_replaceable) in [(0, false), (1, true)] {
        let mut core = server();
        [2, 3].into_iter().for_each(|from| hear(&mut core, from, healthy(), epoch, 0));
        assert_eq!(core.is_replaceable(0), is_replaceable);
    }
}

#[test]
fn a_write_costs_one_round_trip_and_two_waits_for_a_processor() {
    assert_eq!(HealthReport { quorum_round_trip_ms: Some(7), cpu_wait_ms: 30, ..healthy() }.cost_ms(), Some(67));
}

#[test]
fn leadership_moves_to_a_higher_priority_only_after_a_healthy_minute() {
    let preferred = HealthReport { priority: 2, ..healthy() };
    let unfit = [
        HealthReport { spares_receiver: false, ..preferred },
        HealthReport { has_slow_disk: true, ..preferred },
        HealthReport { is_barred: true, ..preferred },
    ];
    for (report, expected_ms) in unfit.into_iter().chain([healthy()]).map(|report| (report, None)).chain([(preferred, Some(65_000))]) {
        let mut core = server();
        let followers = [ServerId(2), ServerId(3)].into();
        let moved_ms = (5000..70_000).step_by(1000).find(|&now_ms| {
            hear(&mut core, 2, report, 1, now_ms);
            hear(&mut core, 3, healthy(), 1, now_ms);
            core.better_leader(&followers, &followers, None, now_ms).is_some()
        });
        assert_eq!(moved_ms, expected_ms, "{report:?}");
    }
}

#[test]
fn the_metric_labels_match_their_causes() {
    MoveCause::ALL.into_iter().for_each(|cause| assert_eq!(cause.name(), format!("{cause:?}").to_lowercase()));
}
