//! Audit events and their formatting as log lines.

use std::borrow::Cow;
use std::fmt::{self, Write};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use paddock_console::characters::{JsonEscape, is_unsafe};
use paddock_proto::ids::{SessionId, Zxid};

/// Longer values are truncated. Otherwise a hundred requests with huge paths could rotate all earlier events out of the log.
const VALUE_BYTES_MAX: usize = 4096;
/// Each user name is truncated separately, so that a long name cannot hide the following ones.
const NAME_BYTES_MAX: usize = 256;

/// Form of the lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// ZooKeeper's format: local time, level, logger, and tab-separated `key=value` fields.
    #[default]
    Text,
    /// One object on each line.
    Json,
}

/// The field `result`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    /// The operation succeeded.
    #[default]
    Success,
    /// The operation failed or was rejected.
    Failure,
    /// The operation was started, and its result is unknown.
    Invoked,
}

/// One identity of a client, without any secret.
#[derive(Clone, Copy, Debug)]
pub struct User<'a> {
    /// The authentication scheme.
    pub scheme: &'a str,
    /// The name in that scheme.
    pub name: &'a str,
}

/// Content of one line.
#[derive(Clone, Copy, Debug, Default)]
pub struct Event<'a> {
    /// The client's session.
    pub session: Option<SessionId>,
    /// The identities of the client.
    pub users: &'a [User<'a>],
    /// The client's address.
    pub ip: Option<&'a str>,
    /// What was done.
    pub operation: &'a str,
    /// Keys and values between `operation` and `result`. Those without a value are left out.
    pub fields: &'a [(&'static str, Option<&'a str>)],
    /// The result of the operation.
    pub outcome: Outcome,
    /// The txn of a write. In JSON only, since ZooKeeper's line has no such field.
    pub zxid: Option<Zxid>,
    /// The error of a write. In JSON only.
    pub error: Option<&'a str>,
}

/// Truncates a value to the length that a log line shows.
#[must_use]
pub fn shortened(value: &str) -> Cow<'_, str> {
    cut(value, VALUE_BYTES_MAX)
}

fn cut(value: &str, bytes_max: usize) -> Cow<'_, str> {
    if value.len() <= bytes_max {
        return value.into();
    }
    let mark = format!("...({} bytes)", value.len());
    (value[..value.floor_char_boundary(bytes_max - mark.len())].to_owned() + &mark).into()
}

fn escape(out: &mut String, value: &str, format: Format) -> fmt::Result {
    let mut written = 0;
    for (at, character) in value.char_indices() {
        let is_syntax = match format {
            Format::Json => matches!(character, '"' | '\\'),
            // Escape only a backslash that looks like a Unicode escape. Others, as in certificate subjects, stay as ZooKeeper writes them.
            Format::Text => character == '\\' && value[at + 1..].starts_with('u'),
        };
        if is_syntax || is_unsafe(character) {
            write!(out, "{}{}", &value[written..at], JsonEscape(character))?;
            written = at + character.len_utf8();
        }
    }
    out.write_str(&value[written..])
}

impl Format {
    /// The text before a key, between the key and its value, and after the value. Every field can end with a separator, because `result`
    /// always follows.
    fn punctuation(self) -> [&'static str; 3] {
        match self {
            Self::Text => ["", "=", "\t"],
            Self::Json => ["\"", "\":\"", "\","],
        }
    }
}

impl Event<'_> {
    /// Appends the event as one line, including the newline.
    pub(crate) fn append(&self, out: &mut String, format: Format, time: Timestamp, zone: &TimeZone) {
        let written = match format {
            Format::Text => self.write_text(out, time, zone),
            Format::Json => self.write_json(out, time),
        };
        written.expect("writing into a string cannot fail");
    }

    fn result(&self) -> &'static str {
        match self.outcome {
            Outcome::Success => "success",
            Outcome::Failure => "failure",
            Outcome::Invoked => "invoked",
        }
    }

    /// The pattern of the audit appender in ZooKeeper's `logback.xml` is `%d{ISO8601} %p %c{2}: %m%n`.
    fn write_text(&self, out: &mut String, time: Timestamp, zone: &TimeZone) -> fmt::Result {
        let local = zone.to_datetime(time);
        let level = if self.outcome == Outcome::Failure { "ERROR" } else { "INFO" };
        write!(out, "{} {:.0},{:03} {level} o.a.z.a.Slf4jAuditLogger: ", local.date(), local.time(), local.millisecond())?;
        self.write_fields(out, Format::Text)?;
        writeln!(out, "result={}", self.result())
    }

    fn write_json(&self, out: &mut String, time: Timestamp) -> fmt::Result {
        write!(out, r#"{{"time":"{time:.3}","#)?;
        self.write_fields(out, Format::Json)?;
        out.push_str(r#""identities":["#);
        for (index, user) in self.users.iter().enumerate() {
            out.push_str(if index == 0 { "\"" } else { ",\"" });
            escape(out, &cut(user.scheme, NAME_BYTES_MAX), Format::Json)?;
            out.push(':');
            escape(out, &cut(user.name, NAME_BYTES_MAX), Format::Json)?;
            out.push('"');
        }
        out.push_str("],");
        if let Some(zxid) = self.zxid {
            write!(out, r#""zxid":"{zxid}","#)?;
        }
        writeln!(out, r#""result":"{}"}}"#, self.result())
    }

    fn write_fields(&self, out: &mut String, format: Format) -> fmt::Result {
        let [open, equals, close] = format.punctuation();
        if let Some(session) = self.session {
            write!(out, "{open}session{equals}{session}{close}")?;
        }
        let mut names = self.users.iter().map(|user| user.name).filter(|name| !name.is_empty()).peekable();
        if names.peek().is_some() {
            out.extend([open, "user", equals]);
        }
        while let Some(name) = names.next() {
            escape(out, &cut(name, NAME_BYTES_MAX), format)?;
            out.push_str(if names.peek().is_some() { "," } else { close });
        }
        let error = [("error", self.error.filter(|_| format == Format::Json))];
        for &(key, value) in [("ip", self.ip), ("operation", Some(self.operation))].iter().chain(self.fields).chain(&error) {
            let Some(value) = value else { continue };
            out.extend([open, key, equals]);
            escape(out, &shortened(value), format)?;
            out.push_str(close);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(value: &str, format: Format) -> String {
        let (users, fields) = (&[User { scheme: value, name: value }, User { scheme: "ip", name: "::1" }], &[("znode", Some(value))]);
        let event = Event { session: Some(SessionId(-2)), users, operation: "delete", fields, ..Event::default() };
        let mut out = String::new();
        event.append(&mut out, format, Timestamp::constant(1, 999_999_999), &TimeZone::UTC);
        out
    }

    #[test]
    fn text_lines_use_zookeepers_format() {
        let fields = "session=0xfffffffffffffffe\tuser=a,::1\toperation=delete\tznode=a\tresult=success\n";
        assert_eq!(line("a", Format::Text), format!("1970-01-01 00:00:01,999 INFO o.a.z.a.Slf4jAuditLogger: {fields}"));
    }

    #[test]
    fn no_character_can_inject_a_field_or_a_line() {
        for character in ('\0'..'\u{2100}').chain(['\u{1f600}']) {
            let value = format!("{character}u\"{character}");
            let (text, json) = (line(&value, Format::Text), line(&value, Format::Json));
            let breaks = |line: &str| line.matches(|c: char| c.is_control() || c == '\u{2028}' || c == '\u{2029}').collect::<String>();
            assert_eq!((breaks(&text).as_str(), breaks(&json).as_str()), ("\t\t\t\t\n", "\n"));
            assert_eq!(serde_json::from_str::<serde_json::Value>(&json).expect("JSON")["znode"], value);
        }
        assert_ne!(line("\n", Format::Text), line("\\u000a", Format::Text));
    }

    #[test]
    fn a_long_value_is_truncated_without_hiding_later_fields() {
        let text = line(&"é".repeat(500_000), Format::Text);
        assert!(text.len() < 5000 && text.contains("é...(1000000 bytes),::1\t"), "{text}");
    }
}
