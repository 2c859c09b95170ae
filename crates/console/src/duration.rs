//! Parses durations in options and configuration files. A duration is one or more pairs of a decimal number and a unit.

use std::time::Duration;

const DAY: f64 = 86_400.0;
/// The names of each unit, and its length in seconds. A month is 31 days and a year 366, so that a retention period is never too short.
const UNITS: [(&[&str], f64); 8] = [
    (&["ms", "msec", "millisecond", "milliseconds"], 0.001),
    (&["s", "sec", "secs", "second", "seconds"], 1.0),
    (&["m", "min", "mins", "minute", "minutes"], 60.0),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600.0),
    (&["d", "day", "days"], DAY),
    (&["w", "week", "weeks"], 7.0 * DAY),
    (&["mo", "month", "months"], MONTH),
    (&["y", "year", "years"], 366.0 * DAY),
];
const MONTH: f64 = 31.0 * DAY;
/// The default maximum, which can be added to any clock value without overflow.
const YEAR: Duration = Duration::from_secs(366 * 86_400);

/// Parses a duration such as `500ms`, `1.5s`, `2m`, `1h30m` or `30 days`, of a year at most. Only 0 needs no unit. The unit `M`
/// means minutes, with a warning on standard error, because it is a month for systemd and rclone.
///
/// # Errors
/// A message with the text and the expected form.
pub fn parse(text: &str) -> Result<Duration, String> {
    let duration = parse_with(text, None, YEAR)?;
    if is_ambiguous(text) {
        crate::message(format_args!("paddock: warning: {text:?} is read as minutes; write min for minutes, or mo for months"));
    }
    Ok(duration)
}

/// Like `parse`, with the limit `max` and without the warning. A number without a unit uses `bare_unit`, if given. Case is ignored.
///
/// # Errors
/// A message with the text, and the expected form or the maximum.
pub fn parse_with(text: &str, bare_unit: Option<Duration>, max: Duration) -> Result<Duration, String> {
    let seconds = seconds(text.trim(), bare_unit);
    let seconds = seconds.ok_or_else(|| format!("{text:?} is not a time; write a number and a unit, such as 500ms, 6s, 2min or 30d"))?;
    let duration = Duration::try_from_secs_f64(seconds).ok().filter(|duration| *duration <= max);
    duration.ok_or_else(|| format!("{text:?} is too long: at most {} seconds", max.as_secs()))
}

/// Parses a retention period. Rejects the units `m` and `M`, because users may mean months.
///
/// # Errors
/// As for [`parse_with`].
pub fn parse_retention(text: &str, max: Duration) -> Result<Duration, String> {
    refuse_unit(text, "m")?;
    refuse_unit(text, "M")?;
    parse_with(text, None, max)
}

/// Whether a text has the unit `M`, which may mean minutes or months.
#[must_use]
pub fn is_ambiguous(text: &str) -> bool {
    refuse_unit(text, "M").is_err()
}

fn refuse_unit(text: &str, refused: &str) -> Result<(), String> {
    match terms(text).into_iter().flatten().find(|(_, unit)| *unit == refused) {
        Some((number, _)) => Err(format!("{text:?} may mean minutes or months; write {number}min or {number}mo")),
        None => Ok(()),
    }
}

/// Each number with its unit, which may be empty.
fn terms(text: &str) -> Option<Vec<(f64, &str)>> {
    let mut rest = text.trim();
    let mut terms = Vec::new();
    while !rest.is_empty() {
        // Treat `e` as part of the number, because it can start an exponent but no unit.
        let (number, behind) = rest.split_at(rest.find(|c: char| c.is_ascii_alphabetic() && !matches!(c, 'e' | 'E')).unwrap_or(rest.len()));
        let (unit, behind) = behind.split_at(behind.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(behind.len()));
        // Reject an exponent without a unit, such as `1e3`, which may be a mistyped unit.
        if unit.is_empty() && number.contains(['e', 'E']) {
            return None;
        }
        terms.push((number.trim().parse().ok().filter(|number| *number >= 0.0)?, unit));
        rest = behind;
    }
    Some(terms)
}

fn seconds(text: &str, bare_unit: Option<Duration>) -> Option<f64> {
    let length = |unit: &str| Some(UNITS.iter().find(|(names, _)| names.iter().any(|name| name.eq_ignore_ascii_case(unit)))?.1);
    match terms(text)?[..] {
        [] => None,
        [(0.0, "")] => Some(0.0),
        [(number, "")] => Some(number * bare_unit?.as_secs_f64()),
        // Reject `1y6m`, where `m` would be read as minutes but probably means months.
        [(_, first), .., (_, "m" | "M")] if length(first)? > DAY => None,
        ref terms => terms.iter().map(|(number, unit)| Some(number * length(unit)?)).sum(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_with_a_unit_is_parsed() {
        let minutes =
            [("2m", 2), ("2M", 2), ("2min", 2), ("1h30m", 90), ("6 h", 360), (" 1d ", 1_440), ("366d", 527_040), ("0", 0), ("0.0", 0)];
        let others = [("500ms", 500), ("1.5s", 1_500), (".29m", 17_400), ("+3s", 3_000), ("1e3ms", 1_000)];
        for (text, ms) in minutes.map(|(text, minutes)| (text, minutes * 60_000)).into_iter().chain(others) {
            assert_eq!(parse(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in
            ["", "s", "6", "-1s", "1,5s", "1.2.3s", "1h30", "1h-5m", "6 moons", "nan", "infs", "inf s", "NaN s", "4é", "367d", "1e400s"]
        {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn units_may_be_spelled_out() {
        for (text, days) in
            [("2 weeks", 14), ("4w", 28), ("30 Days", 30), ("6mo", 186), ("1 month", 31), ("1y", 366), ("1 day 24 hours", 2)]
        {
            assert_eq!(parse(text), Ok(Duration::from_secs(days * 86_400)), "{text}");
        }
    }

    #[test]
    fn a_unit_that_may_mean_minutes_or_months_is_rejected() {
        assert_eq!(parse_retention("1M", YEAR), Err("\"1M\" may mean minutes or months; write 1min or 1mo".to_owned()));
        assert!(parse_retention("6m", YEAR).is_err_and(|why| why.contains("6min or 6mo")));
        assert!(parse_with("1y6m", None, Duration::MAX).is_err());
        let short = parse_with("6M", None, Duration::from_secs(3_600));
        assert_eq!([parse("6m"), parse("6 MIN"), parse_retention("6min", YEAR), short], [(); 4].map(|()| Ok(Duration::from_secs(360))));
    }

    #[test]
    fn a_bare_number_counts_in_the_given_unit() {
        let max = Duration::from_secs(600);
        let in_ms = |text| parse_with(text, Some(Duration::from_millis(1)), max);
        assert_eq!(in_ms("4007"), Ok(Duration::from_millis(4_007)));
        assert_eq!(in_ms("4s"), Ok(Duration::from_secs(4)));
        assert!(in_ms("1e3").is_err());
        assert_eq!(in_ms("11m"), Err("\"11m\" is too long: at most 600 seconds".to_owned()));
    }
}
