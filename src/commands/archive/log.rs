//! The archiver's log, which has the server's format and takes its levels from `RUST_LOG`.

use std::fmt::Display;
use std::io::{self, IsTerminal};

use paddock_tls::watcher::{self, StoreNotice};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::console::characters::replaced;
use crate::server::{WithPriority, log_filter};

const TARGET: &str = "paddock::archive";

pub(super) fn start() {
    let (levels, wrong) = log_filter(std::env::var_os("RUST_LOG").map(|value| value.to_string_lossy().into_owned()).as_deref());
    // The object store and HTTP libraries log request URLs, which can contain credentials.
    let own_lines = filter_fn(|line| line.target() == TARGET);
    let writer = WithPriority::new(io::stderr);
    let output = tracing_subscriber::fmt::layer().with_ansi(io::stderr().is_terminal()).with_writer(writer).log_internal_errors(false);
    // An application that embeds the archiver may have installed its own subscriber.
    let _ = tracing_subscriber::registry().with(levels).with(own_lines).with(output).try_init();
    if let Some(wrong) = wrong {
        warn(wrong);
    }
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
