//! The archiver's log, which has the server's format and follows the same variables.

use std::fmt::Display;

use paddock_tls::watcher::{self, StoreNotice};

use crate::console::characters::replaced;
use crate::server::start_log_of;

const TARGET: &str = "paddock::archive";

pub(super) fn start() {
    // The object store and HTTP libraries log request URLs, which can contain credentials.
    start_log_of(|target| target == TARGET).into_iter().for_each(warn);
    paddock_objects::report_credentials_to(|text| warn(text));
    watcher::report_to(|notice| match notice {
        StoreNotice::Renewed(text) => info(text),
        StoreNotice::Problem(text) => warn(text),
    });
}

pub(super) fn info(text: impl Display) {
    tracing::info!(target: TARGET, "{}", single_line(text));
}

pub(super) fn warn(text: impl Display) {
    tracing::warn!(target: TARGET, "{}", single_line(text));
}

pub(super) fn error(text: impl Display) {
    tracing::error!(target: TARGET, "{}", single_line(text));
}

/// Messages quote object names and server responses, which must not start a log line of their own.
fn single_line(text: impl Display) -> String {
    replaced(&text.to_string().replace('\n', " "), false).into_owned()
}
