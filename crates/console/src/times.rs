//! Times as commands print and take them: in the time zone of this machine in the forms of ZooKeeper's tools, and in UTC.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

/// `DateFormat.getDateTimeInstance(SHORT, LONG)` in English.
const SHORT: &str = "%-m/%-d/%y, %-I:%M:%S %p %Z";
/// `Date.toString`.
const LONG: &str = "%a %b %d %H:%M:%S %Z %Y";
/// `DateFormat.getDateTimeInstance()` in English.
const MEDIUM: &str = "%b %-d, %Y, %-I:%M:%S %p";
const OWN: &str = "%Y-%m-%d %H:%M:%S";
const UTC: &str = "%Y-%m-%dT%H:%M:%SZ";

/// The time zone, looked up once.
pub struct Times(TimeZone);

impl Times {
    /// That of this machine, or of the environment variable TZ.
    #[must_use]
    pub fn local() -> Self {
        let zone = TimeZone::system();
        // A container may have none.
        Self(if zone.is_unknown() { TimeZone::UTC } else { zone })
    }

    /// As in the lines of `TxnLogToolkit`.
    #[must_use]
    pub fn short(&self, ms: i64) -> String {
        self.format(ms, SHORT)
    }

    /// As `java.util.Date` prints it.
    #[must_use]
    pub fn long(&self, ms: i64) -> String {
        self.format(ms, LONG)
    }

    /// As in the lines of `PurgeTxnLog`.
    #[must_use]
    pub fn medium(&self, ms: i64) -> String {
        self.format(ms, MEDIUM)
    }

    /// Date and time with seconds.
    #[must_use]
    pub fn own(&self, ms: i64) -> String {
        self.format(ms, OWN)
    }

    /// A time that no calendar has, as in a damaged record, is printed in ms.
    fn format(&self, ms: i64, format: &str) -> String {
        let time = Timestamp::from_millisecond(ms).map(|time| time.to_zoned_datetime(self.0.clone()).strftime(format).to_string());
        time.unwrap_or_else(|_| format!("{ms} ms"))
    }
}

/// A time in ms since 1970 in UTC, to the second: `2026-12-21T09:30:00Z`.
#[must_use]
pub fn utc(ms: i64) -> String {
    Times(TimeZone::UTC).format(ms, UTC)
}

/// The last ms of the second or minute that a text names in UTC, since 1970. A `T` or a space stands between date and time; seconds and `Z` may
/// be left out.
#[must_use]
pub fn parse_utc(text: &str) -> Option<i64> {
    let text = text.trim().trim_end_matches(['Z', 'z']).replace(['T', 't'], " ");
    let forms = [("%Y-%m-%d %H:%M:%S", 999), ("%Y-%m-%d %H:%M", 59_999)];
    let (time, rest_ms) = forms.into_iter().find_map(|(form, rest_ms)| Some((DateTime::strptime(form, &text).ok()?, rest_ms)))?;
    let ms = TimeZone::UTC.to_timestamp(time).ok()?.as_millisecond();
    (ms >= 0).then_some(ms + rest_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_those_of_java() {
        let times = Times(TimeZone::UTC);
        let ms = 1_797_845_222_345;
        assert_eq!(times.short(ms), "12/21/26, 9:27:02 AM UTC");
        assert_eq!(times.long(ms), "Mon Dec 21 09:27:02 UTC 2026");
        assert_eq!(times.long(0), "Thu Jan 01 00:00:00 UTC 1970");
        assert_eq!(times.medium(ms), "Dec 21, 2026, 9:27:02 AM");
        assert_eq!(times.own(ms), "2026-12-21 09:27:02");
        assert_eq!(times.long(i64::MAX), "9223372036854775807 ms");
    }

    #[test]
    fn times_in_utc_read_back() {
        for (ms, expected) in
            [(0, "1970-01-01T00:00:00Z"), (951_827_696_000, "2000-02-29T12:34:56Z"), (1_798_761_599_999, "2026-12-31T23:59:59Z")]
        {
            assert_eq!(utc(ms), expected);
            assert_eq!(parse_utc(expected), Some(ms / 1000 * 1000 + 999));
        }
    }

    #[test]
    fn forms_of_a_time_in_utc() {
        assert_eq!(parse_utc("2026-12-31 23:59:59"), parse_utc("2026-12-31T23:59:59Z"));
        assert_eq!(parse_utc("2026-12-31T23:59"), parse_utc("2026-12-31T23:59:59Z"));
        for wrong in ["", "2026-12-31", "2026-02-30T00:00:00Z", "2026-12-31T24:00", "2026-12-31T10:00:00+01:00", "2026-12-31T-1:00", "now"]
        {
            assert_eq!(parse_utc(wrong), None, "{wrong}");
        }
    }
}
