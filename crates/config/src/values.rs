//! Parsers of values as Java reads them: strict for the keys of its configuration parser, lenient for system properties.

use std::time::Duration;

use paddock_console::duration;

use super::error::Reason;
use super::text::{Visible, as_typed};

/// Consequence of a bad value.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Fault {
    /// Refuse to start.
    Refuse(Reason),
    /// Keep the default and log a warning. ZooKeeper keeps the default silently.
    Keep(Reason),
    /// Accept the value, but log this warning.
    Taken(String),
}

impl From<Reason> for Fault {
    fn from(reason: Reason) -> Self {
        Self::Refuse(reason)
    }
}

/// Result of a setter.
pub(super) type Outcome = Result<(), Fault>;

/// An accepted value, with an optional warning for the operator.
pub(super) struct Remarked<T> {
    pub(super) value: T,
    pub(super) remark: Option<String>,
}

/// The result of a value parser. An error of type [`Reason`] prevents startup.
pub(super) trait Parsed<T> {
    /// Puts the value, if there is one, into its field.
    fn store(self, field: &mut T) -> Outcome;
}

impl<T, E: Into<Fault>> Parsed<T> for Result<T, E> {
    fn store(self, field: &mut T) -> Outcome {
        *field = self.map_err(Into::into)?;
        Ok(())
    }
}

impl<T> Parsed<T> for Remarked<T> {
    fn store(self, field: &mut T) -> Outcome {
        *field = self.value;
        self.remark.map_or(Ok(()), |remark| Err(Fault::Taken(remark)))
    }
}

/// Parses a text into a field.
pub(super) fn assign<'a, T, P: Parsed<T>>(field: &mut T, text: &'a str, parser: impl FnOnce(&'a str) -> P) -> Outcome {
    parser(text).store(field)
}

/// Accepts `value` without a warning.
pub(super) fn any<T>(value: T) -> Remarked<T> {
    Remarked { value, remark: None }
}

/// A text as its author typed it: see [`as_typed`].
pub(super) fn typed(value: &str) -> Remarked<String> {
    any(as_typed(value).into_owned())
}

/// A text or path that counts as not set when it is empty.
pub(super) fn optional<'a, T: From<&'a str>>(value: &'a str) -> Remarked<Option<T>> {
    any((!value.is_empty()).then(|| value.into()))
}

/// A [`host`] that counts as not set when it is empty.
pub(super) fn optional_host(value: &str) -> Remarked<Option<String>> {
    optional(host(value))
}

/// Parses a [`strict`] port number of at least `min`. A value of 0 or less means no port.
pub(super) fn optional_port(value: &str, min: i32) -> Result<Option<u16>, Reason> {
    strict(value, min, 65535).map(|number| u16::try_from(number).ok().filter(|&port| port > 0))
}

pub(super) fn not_empty(value: &str) -> Result<&str, Reason> {
    if value.is_empty() { Err(Reason::Empty) } else { Ok(value) }
}

pub(super) fn positive(number: i32) -> Option<u32> {
    u32::try_from(number).ok().filter(|&number| number > 0)
}

/// A [`strict`] number where 0 or less means off.
pub(super) fn strict_or_off(value: &str) -> Result<Option<u32>, Reason> {
    parse_int(value).map(positive)
}

/// Parses a duration with a unit into ms. The upper limit is `i64::MAX`, because timers use signed milliseconds.
pub(super) fn duration_ms(value: &str) -> Option<u64> {
    let time = duration::parse_with(value, None, Duration::from_millis(i64::MAX.unsigned_abs())).ok()?;
    u64::try_from(time.as_micros().div_ceil(1000)).ok()
}

pub(super) fn kilobytes(count: u64) -> u64 {
    count.saturating_mul(1024)
}

/// `Integer.parseInt`: an optional sign and decimal digits, within the range of an `int`.
///
/// # Errors
/// Not a number, or one that an `int` does not hold.
pub(super) fn parse_int(value: &str) -> Result<i32, Reason> {
    let wide = parse_long(value)?;
    i32::try_from(wide).map_err(|_| Reason::OutOfRange { min: i32::MIN.into(), max: i32::MAX.into() })
}

/// A name or address as `InetAddress.getByName` takes it: an IPv6 address may have brackets.
pub(super) fn host(value: &str) -> &str {
    value.strip_prefix('[').and_then(|inner| inner.strip_suffix(']')).unwrap_or(value)
}

/// `Long.parseLong`.
///
/// # Errors
/// Not a number, or one that a `long` does not hold.
pub(super) fn parse_long(value: &str) -> Result<i64, Reason> {
    value.parse::<i64>().map_err(|error| match error.kind() {
        std::num::IntErrorKind::PosOverflow | std::num::IntErrorKind::NegOverflow => Reason::OutOfRange { min: i64::MIN, max: i64::MAX },
        _ => Reason::NotANumber,
    })
}

/// Parses a number in `min..=max`, for keys that ZooKeeper's parser reads directly. An invalid value prevents startup.
///
/// # Errors
/// Not a number, or out of range.
pub(super) fn strict(value: &str, min: i32, max: i32) -> Result<i32, Reason> {
    let number = parse_int(value)?;
    if (min..=max).contains(&number) { Ok(number) } else { Err(Reason::OutOfRange { min: min.into(), max: max.into() }) }
}

/// Parses `true` or `false` case-insensitively, for keys that ZooKeeper's parser reads directly (`QuorumPeerConfig.parseBoolean`).
///
/// # Errors
/// Any other word.
pub(super) fn strict_bool(value: &str) -> Result<bool, Reason> {
    value.to_ascii_lowercase().parse().map_err(|_| Reason::NotABoolean)
}

/// Parses a numeric system property (`Integer.getInteger`, `Long.getLong`), including `0x1F`, `#1F` and octal `017`. An invalid value
/// leaves the default in effect.
///
/// # Errors
/// Not a number, or outside `min..=max`: the default is kept.
pub(super) fn decode(value: &str, min: i64, max: i64) -> Result<i64, Fault> {
    let number = decode_long(value).ok_or(Fault::Keep(Reason::NotANumber))?;
    if (min..=max).contains(&number) { Ok(number) } else { Err(Fault::Keep(Reason::OutOfRange { min, max })) }
}

/// [`decode`] for an `int` property where 0 or less means off.
///
/// # Errors
/// As [`decode`].
pub(super) fn decode_u32_or_off(value: &str) -> Result<Option<u32>, Fault> {
    let number = decode(value, i32::MIN.into(), i32::MAX.into())?;
    Ok(u32::try_from(number).ok().filter(|number| *number > 0))
}

/// [`decode`] for an `int` property in `min..=i32::MAX`, where `min` is not negative.
///
/// # Errors
/// As [`decode`].
pub(super) fn decode_u32(value: &str, min: u32) -> Result<u32, Fault> {
    let number = decode(value, min.into(), i32::MAX.into())?;
    u32::try_from(number).map_err(|_| Fault::Keep(Reason::NotANumber))
}

/// [`decode`] for a `long` property that is not negative.
///
/// # Errors
/// As [`decode`].
pub(super) fn decode_u64(value: &str) -> Result<u64, Fault> {
    Ok(decode(value, 0, i64::MAX)?.unsigned_abs())
}

/// [`decode`] for a `long` property where 0 or less means off.
///
/// # Errors
/// As [`decode`].
pub(super) fn decode_u64_or_off(value: &str) -> Result<Option<u64>, Fault> {
    let number = decode(value, i64::MIN, i64::MAX)?;
    Ok(u64::try_from(number).ok().filter(|number| *number > 0))
}

/// `Long.decode`.
fn decode_long(value: &str) -> Option<i64> {
    let (negative, digits) = match value.as_bytes().first()? {
        b'-' => (true, &value[1..]),
        b'+' => (false, &value[1..]),
        _ => (false, value),
    };
    let (radix, digits) =
        if let Some(hex) = digits.strip_prefix("0x").or_else(|| digits.strip_prefix("0X")).or_else(|| digits.strip_prefix('#')) {
            (16, hex)
        } else if digits.len() > 1 && digits.starts_with('0') {
            (8, &digits[1..])
        } else {
            (10, digits)
        };
    if !digits.starts_with(|first: char| first.is_ascii_hexdigit()) {
        return None;
    }
    let magnitude = i128::from(u64::from_str_radix(digits, radix).ok()?);
    i64::try_from(if negative { -magnitude } else { magnitude }).ok()
}

/// Parses a ratio from 0 to 1. A non-numeric value prevents startup, because ZooKeeper also fails on it, in a static initializer.
///
/// # Errors
/// Not a number, or outside 0 to 1.
pub(super) fn ratio(value: &str) -> Result<f64, Fault> {
    let number: f64 = value.parse().map_err(|_| Reason::NotARatio)?;
    if (0.0..=1.0).contains(&number) { Ok(number) } else { Err(Reason::NotARatio.into()) }
}

/// A boolean from a system property (`Boolean.getBoolean`): everything but `true` is false. Any other word than `false` gets a remark.
pub(super) fn property_bool(value: &str) -> Remarked<bool> {
    let remark = || format!("{} is neither true nor false and counts as false, as in ZooKeeper", Visible(&as_typed(value)));
    Remarked { value: value.eq_ignore_ascii_case("true"), remark: strict_bool(value).is_err().then(remark) }
}

/// Like [`property_bool`], but without the warning. `check_login_switches` warns about these keys only where it matters.
pub(super) fn is_true(value: &str) -> Remarked<bool> {
    any(property_bool(value).value)
}
