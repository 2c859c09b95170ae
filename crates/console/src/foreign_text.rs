//! Separates the agent's own words from the output of other programs, so that the agent publishes only its own.

/// Marks text that another program has written. Such text can contain a password or a row, so [`without_foreign`] keeps it on this host.
#[must_use]
pub fn foreign(text: &str) -> String {
    format!("«{}»", text.replace(['«', '»'], "\""))
}

/// Replaces all [`foreign`] text, so that a message can be written to a znode or an HTTP response.
#[must_use]
pub fn without_foreign(message: &str) -> String {
    let mut parts = message.split('«');
    let head = parts.next().unwrap_or_default().to_owned();
    parts.fold(head, |text, part| text + "(see the agent's log on that host)" + part.split_once('»').map_or("", |(_, own)| own))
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
