//! Formats and parses timestamps for commands, either in local time as ZooKeeper's tools do, or in UTC.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

/// `DateFormat.getDateTimeInstance(SHORT, LONG)` in English.
const SHORT: &str = "%-m/%-d/%y, %-I:%M:%S %p %Z";
/// `Date.toString`.
const LONG: &str = "%a %b %d %H:%M:%S %Z %Y";
/// `DateFormat.getDateTimeInstance()` in English, and the zone.
const MEDIUM: &str = "%b %-d, %Y, %-I:%M:%S %p %Z";
const OWN: &str = "%Y-%m-%d %H:%M:%S%:z";
const UTC: &str = "%Y-%m-%dT%H:%M:%SZ";

/// The time zone, looked up once.
pub struct Times(pub(crate) TimeZone);

impl Times {
    /// Uses the system time zone, or the one in the environment variable TZ.
    #[must_use]
    pub fn local() -> Self {
        let zone = TimeZone::system();
        // Fall back to UTC, because a container may have no time zone.
        Self(if zone.is_unknown() { TimeZone::UTC } else { zone })
    }

    /// Uses UTC, regardless of the system time zone.
    #[must_use]
    pub fn utc() -> Self {
        Self(TimeZone::UTC)
    }

    /// Formats a time as ZooKeeper's `TxnLogToolkit` does.
    #[must_use]
    pub fn short(&self, ms: i64) -> String {
        self.format(ms, SHORT)
    }

    /// Formats a time as `java.util.Date` does.
    #[must_use]
    pub fn long(&self, ms: i64) -> String {
        self.format(ms, LONG)
    }

    /// Formats a time as ZooKeeper's `PurgeTxnLog` does.
    #[must_use]
    pub fn medium(&self, ms: i64) -> String {
        self.format(ms, MEDIUM)
    }

    /// Date, time and offset from UTC, which `parse` reads back: `2026-12-21 09:27:02+01:00`.
    #[must_use]
    pub fn own(&self, ms: i64) -> String {
        self.format(ms, OWN)
    }

    /// Formats a timestamp. An out-of-range value, as in a corrupt record, is printed as milliseconds.
    fn format(&self, ms: i64, format: &str) -> String {
        let time = Timestamp::from_millisecond(ms).map(|time| time.to_zoned_datetime(self.0.clone()).strftime(format).to_string());
        time.unwrap_or_else(|_| format!("{ms} ms"))
    }
}

/// The wall clock, in ms since 1970.
#[must_use]
pub fn now_ms() -> i64 {
    Timestamp::now().as_millisecond()
}

/// A time in ms since 1970 in UTC, to the second: `2026-12-21T09:30:00Z`.
#[must_use]
pub fn utc(ms: i64) -> String {
    Times::utc().format(ms, UTC)
}

/// Parses a date and time, separated by `T` or a space. Returns the last Unix millisecond of the minute, second or millisecond that it
/// specifies. The zone is `Z`, `UTC` or an offset such as `+01:00`, and defaults to UTC.
#[must_use]
pub fn parse(text: &str) -> Option<i64> {
    parse_span(text).map(|(_, last_ms)| last_ms)
}

/// Like [`parse`], but returns both the first and the last millisecond of the specified period.
#[must_use]
pub(crate) fn parse_span(text: &str) -> Option<(i64, i64)> {
    let (civil, zone) = split_zone(text)?;
    let civil = civil.trim_end().replace(['T', 't'], " ").replace(',', ".");
    let forms = [("%Y-%m-%d %H:%M", 59_999), ("%Y-%m-%d %H:%M:%S", 999), ("%Y-%m-%d %H:%M:%S%.f", 0)];
    let (time, rest_ms) = forms.into_iter().find_map(|(form, rest_ms)| Some((DateTime::strptime(form, &civil).ok()?, rest_ms)))?;
    let zone = if zone.is_empty() || zone.eq_ignore_ascii_case("UTC") { "Z" } else { zone };
    let ms = format!("{time}{zone}").parse::<Timestamp>().ok()?.as_millisecond();
    (ms >= 0).then_some((ms, ms + rest_ms))
}

/// Whether a time in the format of `parse` has an explicit zone.
#[must_use]
pub(crate) fn has_zone(text: &str) -> bool {
    split_zone(text).is_some_and(|(_, zone)| !zone.is_empty())
}

/// Splits `text` into the date and time, and the zone that follows them.
fn split_zone(text: &str) -> Option<(&str, &str)> {
    let text = text.trim();
    let (_, time) = text.split_once(['T', 't', ' '])?;
    let zone = time.trim_start_matches(|c: char| c.is_ascii_digit() || matches!(c, ':' | '.' | ',' | ' '));
    Some(text.split_at(text.len() - zone.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_formats_match_javas() {
        let times = Times(TimeZone::UTC);
        let ms = 1_797_845_222_345;
        assert_eq!(times.short(ms), "12/21/26, 9:27:02 AM UTC");
        assert_eq!(times.long(ms), "Mon Dec 21 09:27:02 UTC 2026");
        assert_eq!(times.long(0), "Thu Jan 01 00:00:00 UTC 1970");
        assert_eq!(times.medium(ms), "Dec 21, 2026, 9:27:02 AM UTC");
        assert_eq!(times.own(ms), "2026-12-21 09:27:02+00:00");
        assert_eq!(times.long(i64::MAX), "9223372036854775807 ms");
    }

    #[test]
    fn times_in_utc_read_back() {
        for (ms, expected) in
            [(0, "1970-01-01T00:00:00Z"), (951_827_696_000, "2000-02-29T12:34:56Z"), (1_798_761_599_999, "2026-12-31T23:59:59Z")]
        {
            assert_eq!(utc(ms), expected);
            assert_eq!(parse(expected), Some(ms / 1000 * 1000 + 999));
        }
    }

    #[test]
    fn a_printed_time_is_the_same_moment_in_every_zone() {
        for zone in ["UTC0", "CET-1", "EST5EDT,M3.2.0,M11.1.0", "NPT-5:45", "LMT0:00:04"] {
            let text = Times(TimeZone::posix(zone).expect(zone)).own(1_797_845_222_345);
            assert_eq!(parse(&text), Some(1_797_845_222_999), "{text}");
            assert!(has_zone(&text), "{text}");
        }
    }

    #[test]
    fn all_zone_formats_are_parsed() {
        for zone in ["T23:18:12+01:00", " 23:18:12 +0100", "t23:18:12+01", " 17:18:12-05:00", " 22:18:12 UTC", "T22:18:12z"] {
            assert_eq!(parse(&format!("2026-12-25{zone}")), parse("2026-12-25 22:18:12"), "{zone}");
        }
        assert_eq!(parse("1970-01-01T01:00:01.250+01:00"), Some(1_250));
        assert_eq!(parse("1970-01-01 00:00:01,250"), Some(1_250));
        assert!(!has_zone("2026-12-25 22:18:12"));
    }

    #[test]
    fn only_valid_time_formats_are_parsed() {
        assert_eq!(parse("2026-12-31 23:59:59"), parse("2026-12-31T23:59:59Z"));
        assert_eq!(parse("2026-12-31T23:59"), parse("2026-12-31T23:59:59Z"));
        for wrong in [
            "",
            "2026-12-31",
            "2026-02-30T00:00:00Z",
            "2026-12-31T24:00",
            "2026-12-31T10:00:00 CET",
            "2026-12-31T10:00+1",
            "2026-12-31 10:00ü",
            "2026-12-31T-1:00",
            "now",
        ] {
            assert_eq!(parse(wrong), None, "{wrong}");
        }
    }
}
