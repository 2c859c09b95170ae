//! A point in the transaction history, and the parser for its textual forms.

use std::fmt;

use crate::ids::Zxid;
use crate::times;

/// A point in the transaction history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Moment {
    /// The end of the history.
    End,
    /// Just after this txn.
    Zxid(Zxid),
    /// Just before this txn.
    Before(Zxid),
    /// Just before the first txn that is later than this time, in ms since 1970.
    Time(i64),
}

impl Moment {
    /// Whether a txn comes after the moment. Callers must also exclude all txns after the first such txn, whatever their timestamps.
    #[must_use]
    pub(crate) fn excludes(self, zxid: Zxid, time_ms: i64) -> bool {
        match self {
            Self::End => false,
            Self::Zxid(last) => zxid > last,
            Self::Before(first) => zxid >= first,
            Self::Time(last_ms) => time_ms > last_ms,
        }
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::End => f.write_str("at the end of the history"),
            Self::Zxid(zxid) => write!(f, "after transaction {zxid}"),
            Self::Before(zxid) => write!(f, "before transaction {zxid}"),
            Self::Time(time_ms) => write!(f, "at {}", times::Times::local().own(*time_ms)),
        }
    }
}

/// Parses a zxid, which is hexadecimal with the prefix `0x` and decimal otherwise.
///
/// # Errors
/// Returns a message that lists the accepted formats.
pub(crate) fn parse_zxid(text: &str) -> Result<Zxid, &'static str> {
    let number = match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(hex) => i64::from_str_radix(hex, 16).ok().filter(|_| !hex.starts_with(['+', '-'])),
        None => text.parse().ok(),
    };
    number.filter(|number| *number >= 0).map(Zxid).ok_or("not a zxid. Use a hexadecimal number such as 0x1000000ab, or a decimal number")
}

/// Parses a time entered by a user, and returns the first and last millisecond that it covers. See [`times::Times::read`].
///
/// # Errors
/// Returns a message that lists the accepted formats.
pub(crate) fn parse_time(text: &str, now_ms: i64) -> Result<(i64, i64), &'static str> {
    times::Times::local().read(text, now_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zxid_is_hexadecimal_or_decimal() {
        assert_eq!((parse_zxid("0x1000000ab"), parse_zxid("171")), (Ok(Zxid(0x1_0000_00ab)), Ok(Zxid(171))));
        for wrong in ["", "0x", "1000000ab", "-1", "0x-1", "0x+1", "0x8000000000000000", "x"] {
            assert!(parse_zxid(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_time_is_a_date_or_some_time_ago() {
        for (text, seconds) in
            [("10 minutes ago", 600), ("1 Hour ago", 3600), ("90s ago", 90), (" 2 days  ago", 172_800), ("5 min ago", 300)]
        {
            assert_eq!(parse_time(text, 0), Ok((-seconds * 1000, -seconds * 1000)), "{text}");
        }
        assert_eq!(parse_time("1970-01-01 00:01", 0), Ok((60_000, 119_999)));
        for wrong in ["ago", "10 ago", "1M ago", "-1 minute ago", "ten minutes ago", "1e99 days ago"] {
            assert!(parse_time(wrong, 0).is_err(), "{wrong}");
        }
    }
}
