//! Wall-clock time in Unix seconds.

use jiff::Timestamp;

pub fn now() -> i64 {
    Timestamp::now().as_second()
}

/// Seconds and microseconds.
pub fn now_precise() -> (i64, i64) {
    let now = Timestamp::now();
    (now.as_second(), now.subsec_microsecond().into())
}

/// As in RFC 3339, in UTC.
pub fn text(seconds: i64) -> String {
    Timestamp::from_second(seconds).map_or_else(|_| seconds.to_string(), |time| time.to_string())
}
