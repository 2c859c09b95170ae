//! Points in time as people type them, and as Paddock's commands print them (docs/reference/history.md, "Times").

use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{Offset, TimeZone};

use crate::duration;
use crate::times::{self, Times};

const FORMS: &str = "not a time. Valid examples: 2026-12-21T09:30:00Z, \"2026-12-21 10:30:00+01:00\", 09:25, yesterday, 1h, \
                     \"10 minutes ago\"";
const AMBIGUOUS: &str = "ambiguous: M may mean minutes or months. Write min or mo";
const UNKNOWN_ZONE: &str = "in a time zone other than this machine's. Write its offset instead, such as +01:00";
/// The largest accepted relative time.
const AGO_MAX: Duration = Duration::from_secs(100 * 366 * 86_400);
/// The output formats of [`Times`] that include a zone name, with that name removed.
const NAMED_FORMS: [&str; 4] = ["%m/%d/%y, %I:%M:%S %p", "%a %b %d %H:%M:%S %Y", "%a %b %d %I:%M:%S %p %Y", "%b %d, %Y, %I:%M:%S %p"];
/// The times in the names of backups and of saved subtrees.
const FILE_FORMS: [&str; 2] = ["%Y-%m-%dT%H-%M-%SZ", "%Y%m%dT%H%M%SZ"];

/// An inclusive range of Unix milliseconds.
type Span = (i64, i64);

impl Times {
    /// Parses a time, and returns the first and last millisecond that it covers. A date with a time defaults to UTC, whereas a day alone or
    /// a time of day alone uses this time zone.
    ///
    /// # Errors
    /// A description of the problem that completes the sentence "it is ...".
    pub fn read(&self, text: &str, now_ms: i64) -> Result<Span, &'static str> {
        // Normalize whitespace, because Java and browsers print narrow no-break spaces.
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let lower = text.to_ascii_lowercase();
        let length = lower.strip_suffix(" ago").map_or_else(|| text.strip_prefix('-').unwrap_or(&text), |rest| &text[..rest.len()]);
        if duration::is_ambiguous(length) {
            return Err(AMBIGUOUS);
        }
        let ago = if lower == "now" { Some(Duration::ZERO) } else { duration::parse_with(length, None, AGO_MAX).ok() };
        let found = ago.map(|ago| now_ms - ago.as_millis() as i64).map(|ms| (ms, ms));
        let found = found.or_else(|| times::parse_span(&text)).or_else(|| since_1970(&text)).or_else(|| in_file_name(&text));
        found.or_else(|| self.day_and_clock(&lower, now_ms)).map_or_else(|| self.printed(&text), Ok)
    }

    /// If `text` is a date and time without a zone, and this time zone differs from UTC at that time, says how to write either meaning.
    #[must_use]
    pub fn zone_advice(&self, text: &str) -> Option<String> {
        let (first_ms, _) = times::parse_span(text).filter(|_| !times::has_zone(text))?;
        let typed = TimeZone::UTC.to_datetime(Timestamp::from_millisecond(first_ms).ok()?);
        let local = typed.to_zoned_datetime(self.0.clone()).ok().filter(|local| local.offset() != Offset::UTC)?;
        let text = text.trim();
        let offset = local.strftime("%:z");
        Some(format!("Write \"{text}{offset}\" for local time, or \"{text}Z\" for UTC"))
    }

    /// Parses a day, a time of day or both, with an optional zone.
    fn day_and_clock(&self, text: &str, now_ms: i64) -> Option<Span> {
        let (first, rest) = text.split_once(' ').unwrap_or((text, ""));
        let (day, rest) = if first.contains(':') { ("", text) } else { (first, rest) };
        let (clock, zone) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != ':').unwrap_or(rest.len()));
        let zone = if zone.is_empty() { self.0.clone() } else { TimeZone::fixed(offset(zone.trim())?) };
        let today = zone.to_datetime(Timestamp::from_millisecond(now_ms).ok()?).date();
        let ms = |date: Date, time| Some(zone.to_timestamp(date.to_datetime(time)).ok()?.as_millisecond());
        let date = match day {
            "" | "today" => today,
            "yesterday" => today.yesterday().ok()?,
            // Accept a date only without a time. A date with a time is parsed elsewhere, as UTC.
            _ => Date::strptime("%Y-%m-%d", day).ok().filter(|date| clock.is_empty() && date.year() >= 1970)?,
        };
        if clock.is_empty() {
            return (!day.is_empty()).then_some((ms(date, Time::midnight())?, ms(date.tomorrow().ok()?, Time::midnight())? - 1));
        }
        let forms = [("%H:%M", 59_999), ("%H:%M:%S", 999)];
        let (time, rest_ms) = forms.into_iter().find_map(|(form, rest_ms)| Some((Time::strptime(form, clock).ok()?, rest_ms)))?;
        let first_ms = ms(date, time).filter(|ms| *ms <= now_ms || !day.is_empty()).or_else(|| ms(date.yesterday().ok()?, time))?;
        Some((first_ms, first_ms + rest_ms))
    }

    /// Parses a time as ZooKeeper's tools print it. The zone name is the last word, or the word before the year.
    fn printed(&self, text: &str) -> Result<Span, &'static str> {
        let words: Vec<_> = text.split(' ').collect();
        let without = |index: usize| {
            let rest = [&words[..index], &words[index + 1..]].concat().join(" ");
            Some((NAMED_FORMS.iter().find_map(|form| DateTime::strptime(form, &rest).ok())?, words[index]))
        };
        let (time, name) = (0..words.len()).rev().take(2).find_map(without).ok_or(FORMS)?;
        // When daylight saving time ends, an hour occurs twice, and the zone name selects the occurrence.
        let both = || self.0.to_ambiguous_timestamp(time);
        let has_name = |time: &Timestamp| time.to_zoned_datetime(self.0.clone()).strftime("%Z").to_string().eq_ignore_ascii_case(name);
        let local = [both().earlier(), both().later()].into_iter().flatten().find(has_name);
        let first_ms = local.or_else(|| offset(name)?.to_timestamp(time).ok()).ok_or(UNKNOWN_ZONE)?.as_millisecond();
        Ok((first_ms, first_ms + 999))
    }
}

/// Parses a zone in the syntax of [`times::parse`].
fn offset(zone: &str) -> Option<Offset> {
    const DAY_MS: i64 = 86_400_000;
    let zone = if zone.eq_ignore_ascii_case("GMT") { "Z" } else { zone };
    let text = format!("1970-01-02 00:00{zone}");
    let (ms, _) = times::parse_span(&text).filter(|_| !zone.starts_with(|c: char| c.is_ascii_digit() || c == ':'))?;
    Offset::from_seconds(((DAY_MS - ms) / 1000) as i32).ok()
}

/// Parses a Unix timestamp. Since 2001, timestamps have had ten digits in seconds and thirteen in milliseconds.
fn since_1970(text: &str) -> Option<Span> {
    let digits = Some(text.strip_prefix('@').unwrap_or(text)).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))?;
    let number: i64 = digits.parse().ok()?;
    match digits.len() {
        10 => Some((number * 1000, number * 1000 + 999)),
        13 => Some((number, number)),
        _ => None,
    }
}

fn in_file_name(text: &str) -> Option<Span> {
    let time = FILE_FORMS.iter().find_map(|form| DateTime::strptime(form, text.strip_prefix("backup-").unwrap_or(text)).ok())?;
    let first_ms = Offset::UTC.to_timestamp(time).ok()?.as_millisecond();
    Some((first_ms, first_ms + 999))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2026-12-21 09:27:02.345 UTC.
    const NOW: i64 = 1_797_845_222_345;
    const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";

    fn zone(rule: &str) -> Times {
        Times(TimeZone::posix(rule).expect(rule))
    }

    #[test]
    fn a_duration_means_that_long_ago() {
        for (text, seconds) in [("1h", 3_600), ("-1h", 3_600), ("2 weeks", 1_209_600), ("30 days AGO", 2_592_000), ("10m", 600), ("now", 0)]
        {
            assert_eq!(Times::utc().read(text, NOW), Ok((NOW - seconds * 1000, NOW - seconds * 1000)), "{text}");
        }
        assert_eq!(["1M", "1M ago"].map(|text| Times::utc().read(text, NOW)), [Err(AMBIGUOUS); 2]);
    }

    #[test]
    fn days_and_times_of_day_are_local_and_a_full_time_is_utc() {
        for (text, first, last) in [
            ("09:25", "2026-12-21T08:25:00Z", "2026-12-21T08:25:59Z"),
            ("9:25:30", "2026-12-21T08:25:30Z", "2026-12-21T08:25:30Z"),
            ("23:50", "2026-12-20T22:50:00Z", "2026-12-20T22:50:59Z"),
            ("09:25 UTC", "2026-12-21T09:25:00Z", "2026-12-21T09:25:59Z"),
            ("04:25-05:00", "2026-12-21T09:25:00Z", "2026-12-21T09:25:59Z"),
            ("today", "2026-12-20T23:00:00Z", "2026-12-21T22:59:59Z"),
            ("Yesterday", "2026-12-19T23:00:00Z", "2026-12-20T22:59:59Z"),
            ("yesterday 09:25", "2026-12-20T08:25:00Z", "2026-12-20T08:25:59Z"),
            ("2026-10-25", "2026-10-24T22:00:00Z", "2026-10-25T22:59:59Z"),
            ("2026-10-25 UTC", "2026-10-25T00:00:00Z", "2026-10-25T23:59:59Z"),
            ("2026-12-21 09:25", "2026-12-21T09:25:00Z", "2026-12-21T09:25:59Z"),
            ("@1797845222", "2026-12-21T09:27:02Z", "2026-12-21T09:27:02Z"),
        ] {
            let span = zone(BERLIN).read(text, NOW).map(|(first_ms, last_ms)| (times::utc(first_ms), times::utc(last_ms)));
            assert_eq!(span, Ok((first.to_owned(), last.to_owned())), "{text}");
        }
        for wrong in ["", "ago", "10", "25:00", "9", "2026-02-30", "12-21-26", "20261221", "yesterday noon", "09:25 CET", "9:25 pm", "é:é"]
        {
            assert_eq!(zone(BERLIN).read(wrong, NOW), Err(FORMS), "{wrong}");
        }
    }

    #[test]
    fn each_printed_form_reads_back() {
        // The last two timestamps have the same local time in Berlin, in the hour that repeats when daylight saving time ends.
        for ms in [NOW, 1_792_888_200_000, 1_792_891_800_000] {
            for times in ["UTC0", BERLIN, "EST5EDT,M3.2.0,M11.1.0", "<+0545>-5:45"].map(zone) {
                let (utc, second) = (times::utc(ms), ms / 1000 * 1000);
                let names = [format!("backup-{}", utc.replace(':', "-")), utc.replace([':', '-'], "")];
                for text in [times.short(ms), times.long(ms), times.medium(ms), times.own(ms), utc].into_iter().chain(names) {
                    assert_eq!(times.read(&text, NOW), Ok((second, second + 999)), "{text}");
                }
                assert_eq!(times.read(&ms.to_string(), NOW), Ok((ms, ms)));
            }
        }
        assert_eq!(Times::utc().read(&zone(BERLIN).long(NOW), NOW), Err(UNKNOWN_ZONE));
        assert_eq!(zone(BERLIN).read(&Times::utc().long(NOW), NOW), Ok((NOW - 345, NOW + 654)));
    }

    #[test]
    fn a_full_time_without_a_zone_gets_advice_where_local_time_differs() {
        let advice = zone(BERLIN).zone_advice("2026-07-01 09:25").expect("advice");
        assert_eq!(advice, "Write \"2026-07-01 09:25+02:00\" for local time, or \"2026-07-01 09:25Z\" for UTC");
        assert_eq!(Times::utc().zone_advice("2026-07-01 09:25"), None);
        assert_eq!(["2026-07-01 09:25Z", "09:25", "1h", "2026-07-01"].map(|text| zone(BERLIN).zone_advice(text)), [None, None, None, None]);
    }

    #[test]
    fn the_output_of_date_in_an_american_locale_is_a_time() {
        let read = |text| Times::utc().read(text, NOW).expect(text);
        assert_eq!(read("Sun Dec 20 09:15:07 PM UTC 2026"), read("Sun Dec 20 21:15:07 UTC 2026"));
    }
}
