//! Writes the agent's log. A line may quote a znode or a program's output, so characters that are unsafe on a terminal are replaced.

use paddock_console::characters::is_unsafe;
use tracing::Level;

use crate::system::clock::Moment;

/// Marks text that another program has written. Such text can contain a password or a row, so [`without_foreign`] keeps it on this host.
pub(crate) fn foreign(text: &str) -> String {
    format!("«{}»", text.replace(['«', '»'], "\""))
}

/// Replaces all [`foreign`] text, so that a message can be written to a znode or an HTTP response.
pub(crate) fn without_foreign(message: &str) -> String {
    let mut parts = message.split('«');
    let head = parts.next().unwrap_or_default().to_owned();
    parts.fold(head, |text, part| text + "(see the agent's log on that host)" + part.split_once('»').map_or("", |(_, own)| own))
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_text_cannot_escape_its_marks() {
        let message = format!("failed: {}; retry: {}", foreign("a » secret « b"), foreign("secret"));
        assert_eq!(without_foreign(&message), "failed: (see the agent's log on that host); retry: (see the agent's log on that host)");
        assert!(!without_foreign(message.trim_end_matches('»')).contains("secret"), "a truncated message");
    }
}
