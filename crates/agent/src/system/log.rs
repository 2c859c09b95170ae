//! Writes the agent's log. A line may quote a znode or a program's output, so characters that are unsafe on a terminal are replaced.

use paddock_console::characters::is_unsafe;
pub(crate) use paddock_console::foreign_text::{foreign, without_foreign};
use tracing::Level;

use crate::system::clock::Moment;

/// Writes a line to the log at level INFO.
pub(crate) fn log(text: impl std::fmt::Display) {
    log_at(Level::INFO, text);
}

pub(crate) fn warn(text: impl std::fmt::Display) {
    log_at(Level::WARN, text);
}

/// Writes a line to the log. In a program without a `tracing` subscriber, the line goes to standard error.
pub(crate) fn log_at(level: Level, text: impl std::fmt::Display) {
    let text = text.to_string().replace(is_unsafe, " ");
    match level {
        _ if !tracing::dispatcher::has_been_set() => {
            paddock_console::message(format_args!("{} {level} {text}", paddock_console::times::utc(Moment::now().unix_ms())));
        }
        Level::ERROR => tracing::error!(target: "paddock::agent", "{text}"),
        Level::WARN => tracing::warn!(target: "paddock::agent", "{text}"),
        _ => tracing::info!(target: "paddock::agent", "{text}"),
    }
}
