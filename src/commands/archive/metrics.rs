//! The archiver's Prometheus metrics and readiness probe.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};
use std::time::{Duration, Instant};

use paddock_http::prometheus::{CONTENT_TYPE, Kind, Page};
use paddock_http::{HttpThread, Options, Reply, Request, Response};
use paddock_tls::watcher;
use parking_lot::Mutex;

use crate::commands::outcome::{BackupError, Result};
use crate::times::now_ms;

/// The tasks whose failures are counted separately.
#[derive(Clone, Copy)]
pub(super) enum ArchiveTask {
    Read,
    Write,
    Base,
    Retention,
}

pub(super) const TASK_NAMES: [&str; 4] = ["read", "write", "base", "retention"];

/// The readiness probe fails when the lag exceeds both this limit and three write intervals.
const LAG_MAX: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct ArchiveMetrics {
    pub(super) interval: Duration,
    /// Whether this process has written to a timeline that can be restored.
    pub(super) has_stored: AtomicBool,
    /// The archive can be restored up to this time.
    pub(super) complete_ms: AtomicI64,
    /// When the archive last had all txns, or else when the process started. A wrong wall clock cannot affect it.
    pub(super) current: Mutex<Option<Instant>>,
    /// When the current timeline began, if it is not the archive's first.
    pub(super) gap_ms: AtomicI64,
    pub(super) written_bytes: AtomicU64,
    pub(super) failures: [AtomicU64; TASK_NAMES.len()],
}

impl ArchiveMetrics {
    pub(super) fn serve(self: &Arc<Self>, address: SocketAddr) -> Result<HttpThread> {
        let metrics = Arc::clone(self);
        let handler = move |request: Request| -> Reply {
            Box::pin(std::future::ready(match request.path.as_str() {
                "/metrics" => Response::new(200, CONTENT_TYPE, metrics.page()),
                "/health/ready" if metrics.is_ready() => Response::text(200, "the archive is up to date"),
                "/health/ready" => Response::text(503, "the archiver is not writing or is lagging: see its log"),
                _ => Response::text(404, "there are only /metrics and /health/ready"),
            }))
        };
        let options = Options { connections_max: 16, probe_paths: &["/metrics", "/health/ready"], ..Options::default() };
        let serve = |http: HttpThread| http.serve(TcpListener::bind(address)?, options, Arc::new(handler)).map(|()| http);
        HttpThread::start().and_then(serve).map_err(|error| BackupError::new(format!("cannot listen on {address} (--metrics): {error}")))
    }

    fn lag_ms(&self) -> i64 {
        let stalled_ms = self.current.lock().map_or(0, |current| current.elapsed().as_millis() as i64);
        now_ms().saturating_sub(self.complete_ms.load(Acquire)).max(stalled_ms)
    }

    fn is_ready(&self) -> bool {
        self.has_stored.load(Acquire) && self.lag_ms() <= LAG_MAX.max(3 * self.interval).as_millis() as i64
    }

    fn page(&self) -> String {
        let mut page = Page::new("paddock_archive_");
        let seconds = |ms: i64| ms.max(0) as f64 / 1000.0;
        // Load the lag before `gap_ms`, so that a page that shows progress after a gap also shows the gap.
        let lag = seconds(self.lag_ms());
        page.single("lag_seconds", Kind::Gauge, "Age of the last moment to which the archive can be restored.", lag);
        page.single("last_gap_timestamp_seconds", Kind::Gauge, "End of the last gap; 0 for none.", seconds(self.gap_ms.load(Relaxed)));
        page.single("ready", Kind::Gauge, "1 if the archiver stores and is not behind.", u8::from(self.is_ready()).into());
        page.single("written_bytes_total", Kind::Counter, "Bytes written to the target.", self.written_bytes.load(Relaxed) as f64);
        page.single("certificate_problems", Kind::Gauge, "Expiring certificates and unusable renewals.", watcher::problems().len() as f64);
        page.family("certificate_expiry_seconds", Kind::Gauge, "Time until the earliest certificate expiry.");
        for (store, left) in watcher::seconds_left() {
            page.sample(&[("store", store)], left as f64);
        }
        page.family("failures_total", Kind::Counter, "Failed attempts.");
        for (task, count) in TASK_NAMES.into_iter().zip(&self.failures) {
            page.sample(&[("task", task)], count.load(Relaxed) as f64);
        }
        page.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_in_the_future_does_not_hide_a_stall() {
        let current = Mutex::new(Instant::now().checked_sub(Duration::from_secs(5)));
        let metrics = ArchiveMetrics { complete_ms: (now_ms() + 3_600_000).into(), current, ..ArchiveMetrics::default() };
        assert!(metrics.lag_ms() >= 5000);
    }

    #[test]
    fn an_archiver_is_ready_only_while_it_stores_txns() {
        let is_ready = |has_stored: bool, lag_seconds: i64, interval_seconds| {
            let (complete_ms, interval) = ((now_ms() - 1000 * lag_seconds).into(), Duration::from_secs(interval_seconds));
            ArchiveMetrics { has_stored: has_stored.into(), complete_ms, interval, ..ArchiveMetrics::default() }.is_ready()
        };
        assert_eq!(
            [is_ready(true, 0, 10), is_ready(false, 0, 10), is_ready(true, 61, 10), is_ready(true, 61, 600)],
            [true, false, false, true]
        );
    }
}
