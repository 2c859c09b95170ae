//! The client limits that a configuration reload can change while the server is running.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;

use super::connection_throttle::ThrottleSettings;
use super::context::NetSettings;

/// A limit that is checked for every request, and is therefore read without a lock.
#[derive(Debug, Default)]
pub(super) struct Limit(AtomicUsize);

impl Limit {
    pub(super) fn get(&self) -> usize {
        self.0.load(Relaxed)
    }
}

/// Limits on new connections and sessions. They are replaced together, so that the minimum session timeout never exceeds the maximum.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Admission {
    pub(super) session_timeout_ms_min: i32,
    pub(super) session_timeout_ms_max: i32,
    pub(super) connections_per_address_max: usize,
    pub(super) connections_max: usize,
    pub(super) connection_throttle: Option<ThrottleSettings>,
}

/// Current values of the fields of [`NetSettings`] with the same names.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    admission: Mutex<Admission>,
    pub(super) outstanding_max: Limit,
    pub(super) large_request_bytes: Limit,
    pub(super) large_request_bytes_max: Limit,
    pub(super) input_bytes_max: Limit,
    pub(super) request_bytes_max: Limit,
    pub(super) output_bytes_max: Limit,
}

impl Limits {
    pub(super) fn new(settings: &NetSettings) -> Self {
        let limits = Self::default();
        limits.set(settings);
        limits
    }

    /// Replaces the current limits with those in `settings`.
    pub(crate) fn set(&self, settings: &NetSettings) {
        *self.admission.lock() = Admission {
            session_timeout_ms_min: settings.session_timeout_ms_min,
            session_timeout_ms_max: settings.session_timeout_ms_max,
            connections_per_address_max: settings.connections_per_address_max,
            connections_max: settings.connections_max,
            connection_throttle: settings.connection_throttle,
        };
        let large_request_bytes = usize::try_from(settings.large_request_bytes).ok().filter(|&bytes| bytes > 0);
        self.outstanding_max.0.store(settings.outstanding_max, Relaxed);
        self.large_request_bytes.0.store(large_request_bytes.unwrap_or(usize::MAX), Relaxed);
        self.large_request_bytes_max.0.store(settings.large_request_bytes_max, Relaxed);
        self.input_bytes_max.0.store(settings.input_bytes_max, Relaxed);
        self.request_bytes_max.0.store(settings.request_bytes_max, Relaxed);
        self.output_bytes_max.0.store(settings.output_bytes_max, Relaxed);
    }

    pub(super) fn admission(&self) -> Admission {
        *self.admission.lock()
    }
}
