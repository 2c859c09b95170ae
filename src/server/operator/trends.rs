//! Derives findings about slow or unused service from the server's metrics, so that requests do no extra work for them.
//!
//! Each of these symptoms also occurs briefly on a healthy server. It is reported only if it is present in half of the recent checks.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::view::NodeView;
use crate::admin::ServerView;
use crate::admin::view::{LearnerView, TenantView};
use crate::config::Config;
use crate::findings::{self, Code};
use crate::server::node::Node;

/// The interval between calls of [`Trends::check`].
pub(super) const CHECK_SECONDS: u64 = 5;
const CHECKS_KEPT: u32 = 6;
/// The lowest mean fsync time that is reported. A healthy rotating disk needs 10 to 30 ms.
const SLOW_FSYNC_MS_MIN: u64 = 100;
const LAG_MS_MAX: i64 = 1000;
/// A tenant counts as throttled if its connections together wait this long between two checks.
const THROTTLED_MS_MIN: u64 = 250;

/// A code, a subject and a text.
type Symptom = (Code, String, String);

/// One bit for each recent check, which is set if the symptom was present.
#[derive(Default)]
struct RecentChecks(u8);

impl RecentChecks {
    fn push(&mut self, is_present: bool) {
        self.0 = ((self.0 << 1) | u8::from(is_present)) % (1 << CHECKS_KEPT);
    }

    fn is_sustained(&self) -> bool {
        self.0.count_ones() >= CHECKS_KEPT / 2
    }
}

/// The counters at the previous check, and the results of the recent checks.
#[derive(Default)]
pub(super) struct Trends {
    fsync_count: u64,
    fsync_sum_ms: u64,
    slow_fsyncs: RecentChecks,
    tenants: Vec<TenantView>,
    symptoms: BTreeMap<(Code, String), (RecentChecks, String)>,
}

impl Trends {
    pub(super) fn check(&mut self, node: &Node, view: &NodeView, settings: &Config) {
        let fsyncs = node.stats.metrics.summaries.fsynctime.values();
        if let Some(mean_ms) = self.slow_fsync_ms(fsyncs.count, fsyncs.sum.unsigned_abs(), settings.storage.fsync_warning_threshold_ms) {
            let text = format!(
                "fsyncs of the transaction log in {} are persistently slow, and now take {mean_ms} ms on average. Look for other load on \
                 that disk, or move dataLogDir to a dedicated, faster disk",
                settings.storage.data_log_dir.display()
            );
            findings::count(Code::SlowFsync, &text);
        }
        let mut present = self.throttled(view.tenants());
        present.extend(view.learners().iter().filter_map(lagging));
        present.extend(unused_loopback_port(node, view, settings));
        findings::replace(&[Code::TenantThrottled, Code::FollowerLagging, Code::ClientPortLoopback], &self.sustained(present));
    }

    /// Returns the mean fsync time since the previous check, if fsyncs are persistently slow. `count` and `sum_ms` are running totals,
    /// which an operator can reset. A period without writes says nothing about the disk, and is skipped.
    fn slow_fsync_ms(&mut self, count: u64, sum_ms: u64, warning_threshold_ms: u64) -> Option<u64> {
        let new_count = count.saturating_sub(std::mem::replace(&mut self.fsync_count, count));
        let new_ms = sum_ms.saturating_sub(std::mem::replace(&mut self.fsync_sum_ms, sum_ms));
        let mean_ms = new_ms.checked_div(new_count)?;
        let is_slow = mean_ms >= SLOW_FSYNC_MS_MIN.max(warning_threshold_ms / 10);
        self.slow_fsyncs.push(is_slow);
        (is_slow && self.slow_fsyncs.is_sustained()).then_some(mean_ms)
    }

    /// Describes the tenants that have waited for their rate limit since the previous check.
    fn throttled(&mut self, mut tenants: Vec<TenantView>) -> Vec<Symptom> {
        tenants.retain(|tenant| tenant.rate.is_some());
        let previous = std::mem::replace(&mut self.tenants, tenants);
        let describe = |tenant: &TenantView| {
            let name = &tenant.name;
            let rate = tenant.rate?;
            let before = previous.iter().find(|before| before.name == *name)?;
            // A heavy tenant far below its rate limit waits for its fair share instead, and a higher limit would not help.
            let is_fair_share = tenant.is_heavy && tenant.cost.saturating_sub(before.cost) < u64::from(rate) * CHECK_SECONDS / 2;
            if is_fair_share || tenant.held_ms.saturating_sub(before.held_ms) < THROTTLED_MS_MIN {
                return None;
            }
            let text = format!(
                "requests of the tenant {name} are throttled by paddock.tenant.{name}.rate={rate}. If the delay is not intended, raise or \
                 remove that limit, and reload the configuration"
            );
            Some((Code::TenantThrottled, name.clone(), text))
        };
        self.tenants.iter().filter_map(describe).collect()
    }

    /// Records the symptoms of one check, and returns those that are sustained, each with its latest text.
    fn sustained(&mut self, present: Vec<Symptom>) -> Vec<Symptom> {
        self.symptoms.values_mut().for_each(|(checks, _)| checks.push(false));
        for (code, subject, text) in present {
            let (checks, latest) = self.symptoms.entry((code, subject)).or_default();
            checks.0 |= 1;
            *latest = text;
        }
        self.symptoms.retain(|_, (checks, _)| checks.0 != 0);
        let sustained = self.symptoms.iter().filter(|(_, (checks, _))| checks.is_sustained());
        sustained.map(|((code, subject), (_, text))| (*code, subject.clone(), text.clone())).collect()
    }
}

fn lagging(learner: &LearnerView) -> Option<Symptom> {
    let LearnerView { id, lag_ms, .. } = learner;
    (learner.is_synced && *lag_ms > LAG_MS_MAX).then(|| {
        let text = format!(
            "server {id} lags at least {lag_ms} ms behind this server, so its clients see slow writes and stale reads. Check the network \
             bandwidth to server {id}, and its disk and CPU"
        );
        (Code::FollowerLagging, format!("server {id}"), text)
    })
}

/// Detects a client port that only local clients can reach, in an ensemble of several hosts. Such a port is intended if there is also a
/// TLS port, or if clients do connect, for example through a local proxy.
fn unused_loopback_port(node: &Node, view: &NodeView, settings: &Config) -> Option<Symptom> {
    let ensemble = node.ensemble.as_ref()?;
    let settings = node.client_ports.borrow().applied_to(settings);
    let address = settings.network.client_port_address.as_deref()?;
    let is_loopback = address == "localhost" || address.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    if !is_loopback || settings.tls.secure_client_port.is_some() || !node.peers()?.has_remote_member(&ensemble.members.current()) {
        return None;
    }
    let sessions = view.session_counts();
    (view.is_serving() && sessions.global + sessions.local == 0).then(|| {
        let text = format!(
            "the ensemble has no sessions, and clients on other hosts cannot connect, because the client port listens only on {address}. \
             To accept them, change clientPortAddress or the client address in this server's server.N line, and restart"
        );
        (Code::ClientPortLoopback, String::new(), text)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The results for periods with ten fsyncs of the given duration each. 0 stands for a period without writes.
    fn fsync_reports(periods_ms: &[u64], threshold_ms: u64) -> Vec<u64> {
        let mut trends = Trends::default();
        let check = |&ms: &u64| trends.slow_fsync_ms(trends.fsync_count + 10 * ms.min(1), trends.fsync_sum_ms + 10 * ms, threshold_ms);
        periods_ms.iter().filter_map(check).collect()
    }

    #[test]
    fn only_persistently_slow_fsyncs_are_reported() {
        assert_eq!(fsync_reports(&[1, 400, 401, 402, 403, 1, 1], 1000), [402, 403]);
        assert_eq!(fsync_reports(&[400, 0, 0, 0, 400, 0, 0, 0, 400, 0], 1000), [400], "rare writes");
        assert!(fsync_reports(&[900, 900, 5, 5, 5, 5].repeat(5), 1000).is_empty(), "brief peaks");
        assert!(fsync_reports(&[30; 20], 50).is_empty(), "a rotating disk");
        assert!(fsync_reports(&[400; 20], 5000).is_empty(), "a raised threshold");
    }

    #[test]
    fn a_reset_of_the_metrics_is_not_a_slow_fsync() {
        let mut trends = Trends::default();
        for (count, sum_ms) in [(1000, 2000), (3, 6)].repeat(6) {
            assert_eq!(trends.slow_fsync_ms(count, sum_ms, 1000), None);
        }
    }

    #[test]
    fn only_a_wait_for_the_rate_limit_counts_as_throttling() {
        let is_reported = |rate, cost, held_ms: u64, is_heavy| {
            let tenant = |cost, held_ms| TenantView { name: "shop".to_owned(), requests: 0, cost, held_ms, is_heavy, rate, watches: None };
            let mut trends = Trends::default();
            assert!(trends.throttled(vec![tenant(0, 9000)]).is_empty(), "earlier waits");
            !trends.throttled(vec![tenant(cost, 9000 + held_ms)]).is_empty()
        };
        assert!(is_reported(Some(6), 30, 4000, false));
        assert!(is_reported(Some(5000), 25_000, 4000, true));
        assert!(!is_reported(Some(6), 30, 20, false));
        assert!(!is_reported(Some(500_000), 25_000, 4000, true));
        assert!(!is_reported(None, 25_000, 4000, true));
    }

    #[test]
    fn lag_is_reported_while_it_is_sustained() {
        let counts = |lags_ms: &[i64], is_synced| -> Vec<usize> {
            let mut trends = Trends::default();
            let learner = |&lag_ms: &i64| LearnerView {
                id: 2,
                is_observer: false,
                is_synced,
                lag_txns: None,
                lag_ms,
                silence_ms: 0,
                queued_bytes: 0,
                queue_bytes_max: 0,
            };
            lags_ms.iter().map(learner).map(|learner| trends.sustained(Vec::from_iter(lagging(&learner))).len()).collect()
        };
        assert_eq!(counts(&[8000, 3000, 200, 6000, 0, 0, 0], true), [0, 0, 0, 1, 1, 1, 0]);
        assert_eq!(counts(&[4000, 9000, 0, 0, 0, 0, 4000], true), [0; 7], "pauses");
        assert_eq!(counts(&[300; 7], true), [0; 7], "a distant site");
        assert_eq!(counts(&[8000; 7], false), [0; 7], "the initial synchronization");
    }
}
