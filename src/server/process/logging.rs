//! Starts the log of the server, the archiver and the agent, with the levels in `RUST_LOG` and the format in `PADDOCK_LOG_FORMAT`.
//!
//! A log collector rejects a line that is not JSON. With that format, console messages and panics therefore become log records too.

use std::io::{self, IsTerminal, Write};

use serde_json::json;
use tracing::{Level, Subscriber};
use tracing_subscriber::filter::{Targets, filter_fn};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, fmt, registry};

use super::log_filter::{WrongLevel, log_filter, reloadable};
use super::log_output::{LogOutput, finish_log};
use super::log_priority::{WithPriority, logs_to_journal, priority};
use crate::console;

const FORMAT_VARIABLE: &str = "PADDOCK_LOG_FORMAT";

fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned())
}

fn levels() -> (Targets, Option<WrongLevel>) {
    log_filter(variable("RUST_LOG").as_deref())
}

pub(super) fn is_json() -> bool {
    variable(FORMAT_VARIABLE).is_some_and(|format| format.trim().eq_ignore_ascii_case("json"))
}

/// The warning about an unknown format. Like an unknown level, it does not stop the process.
fn wrong_format() -> Option<String> {
    let is_known = |format: &str| ["", "text", "json"].iter().any(|known| format.trim().eq_ignore_ascii_case(known));
    let format = variable(FORMAT_VARIABLE).filter(|format| !is_known(format))?;
    Some(format!("{FORMAT_VARIABLE}: {format:?} is not a log format, so the format is text: use text or json"))
}

fn output<S, W>(writer: W) -> Box<dyn Layer<S> + Send + Sync>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    W: for<'a> MakeWriter<'a> + Send + Sync + 'static,
{
    let layer = fmt::layer::<S>().with_writer(WithPriority::new(writer)).log_internal_errors(false);
    if is_json() { Box::new(layer.json().with_ansi(false)) } else { Box::new(layer.with_ansi(io::stderr().is_terminal())) }
}

/// Sets up the server's logging. Returns the error in `RUST_LOG`, if any.
#[must_use]
pub fn start_log() -> Option<WrongLevel> {
    format_messages();
    let (levels, wrong) = levels();
    registry().with(reloadable(levels)).with(output(|| LogOutput)).init();
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if !finish_log() {
            // Standard error is blocked: the message of the panic could not be written either.
            std::process::abort();
        }
        print(panic);
    }));
    if let Some(warning) = wrong_format() {
        tracing::warn!(target: "paddock", "{warning}");
    }
    wrong
}

/// Logs like the server, but without its queue, so that no line is lost when the process exits or replaces itself.
pub fn start_direct_log() {
    for warning in start_log_of(|_| true) {
        tracing::warn!(target: "paddock", "{warning}");
    }
}

/// Like [`start_direct_log`], but only for some targets. Returns the warnings about the variables, for the caller to log.
pub(crate) fn start_log_of(is_wanted: fn(&str) -> bool) -> Vec<String> {
    format_messages();
    let (levels, wrong) = levels();
    // This fails only in a test, where another test has installed a subscriber.
    let _ = registry().with(levels).with(filter_fn(move |line| is_wanted(line.target()))).with(output(io::stderr)).try_init();
    wrong.map(|wrong| wrong.to_string()).into_iter().chain(wrong_format()).collect()
}

/// If the format is JSON, turns console messages and panics into log records. Call it before the first message of a daemon.
pub fn format_messages() {
    if !is_json() {
        return;
    }
    console::redirect_messages(|text, is_error| write_record(if is_error { Level::ERROR } else { Level::WARN }, text));
    std::panic::set_hook(Box::new(|panic| {
        let thread = std::thread::current();
        let backtrace = std::backtrace::Backtrace::capture();
        let frames = if backtrace.status() == std::backtrace::BacktraceStatus::Captured { format!("\n{backtrace}") } else { String::new() };
        write_record(Level::ERROR, &format!("thread '{}' {panic}{frames}", thread.name().unwrap_or("unnamed")));
    }));
}

/// Writes a record in the subscriber's JSON format, but without the subscriber. It may not exist yet, and its level or its full queue
/// must not hide why the process exits.
pub(super) fn write_record(level: Level, text: &str) {
    let prefix = if logs_to_journal() { priority(level) } else { "" };
    let _ = io::stderr().write_all(format!("{prefix}{}\n", record(level, text)).as_bytes());
}

fn record(level: Level, text: &str) -> serde_json::Value {
    let mut timestamp = String::new();
    let _ = SystemTime.format_time(&mut Writer::new(&mut timestamp));
    let message = text.strip_prefix("paddock: ").unwrap_or(text);
    json!({"timestamp": timestamp, "level": level.as_str(), "fields": {"message": message}, "target": "paddock"})
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::Value;

    use super::*;

    #[test]
    fn a_record_without_the_subscriber_has_the_same_form() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let layer = fmt::layer().json().with_writer(Arc::new(file.reopen().expect("writable")));
        tracing::subscriber::with_default(registry().with(layer), || tracing::error!(target: "paddock", "two\n\"lines\""));
        let mut logged: Value = serde_json::from_reader(file.as_file()).expect("JSON");
        let mut own = record(Level::ERROR, "paddock: two\n\"lines\"");
        let [logged_length, own_length] = [&mut logged, &mut own].map(|line| line["timestamp"].take().as_str().expect("a time").len());
        assert_eq!((own, own_length), (logged, logged_length));
    }
}
