//! Parses sizes, durations and booleans in Paddock's own keys, with the same syntax as command-line options.

use std::time::Duration;

use paddock_console::{duration, size, switch};

use super::error::Reason;
use super::values::{Fault, decode_u32, decode_u64};

const MILLISECOND: Duration = Duration::from_millis(1);
const HOUR: Duration = Duration::from_secs(3600);

pub(super) fn size_bytes(value: &str) -> Result<u64, Reason> {
    size::parse(value).map_err(|_| Reason::NotOneOf { expected: "a size that is not negative, such as 512MiB or 4GiB" })
}

/// A limit in bytes. It may also be a number as Java writes them, such as `0x100000`.
pub(super) fn limit_bytes(value: &str) -> Result<Option<u64>, Fault> {
    decode_u64(value).or_else(|_| size_bytes(value)).map(Some).map_err(Fault::Keep)
}

/// Parses a duration of at least `min` ms. A number without a unit is in milliseconds.
pub(super) fn milliseconds(value: &str, min: u32) -> Result<u32, Fault> {
    time_in(MILLISECOND, value, min, "a number of ms, or a time with its unit such as 400ms or 3s")
}

/// Parses a duration, rounded up to hours. A number without a unit is in hours.
pub(super) fn hours(value: &str) -> Result<u32, Fault> {
    time_in(HOUR, value, 0, "a number of hours, or a time with its unit such as 12h or 7d")
}

fn time_in(unit: Duration, value: &str, min: u32, expected: &'static str) -> Result<u32, Fault> {
    match decode_u32(value, min) {
        Err(Fault::Keep(Reason::NotANumber)) => {}
        number => return number,
    }
    let time = duration::parse_with(value, Some(unit), Duration::MAX).ok().filter(|_| !duration::is_ambiguous(value));
    let time = time.ok_or(Fault::Keep(Reason::NotOneOf { expected }))?;
    decode_u32(&time.as_micros().div_ceil(unit.as_micros()).to_string(), min)
}

pub(super) fn is_on(value: &str) -> Result<bool, Reason> {
    switch::parse(value).map_err(|_| Reason::NotABoolean)
}

/// Whether this value of a `paddock.*` switch turns it on.
#[must_use]
pub fn is_switched_on(value: &str) -> bool {
    is_on(value) == Ok(true)
}

#[cfg(test)]
mod tests {
    use crate::store::tests::load;

    #[test]
    fn every_key_takes_the_units_of_its_kind() {
        let sizes = ["memory", "maxTreeBytes", "maxWatchBytes", "watchReplayBytes", "maxInputBytes", "maxRequestBytes", "maxOutputBytes"];
        let sizes = sizes.iter().chain(&["storeCache", "audit.maxFileBytes", "writersBytes"]).map(|key| (key, "48MiB", "50331648"));
        let times = ["leaderTimeoutMs", "drainTimeMs", "certificateCheckIntervalMs"].iter().map(|key| (key, "1.5s", "1500"));
        let switches = ["selfRepair", "fairShares", "keepConnections"].iter().map(|key| (key, "off", "false"));
        let others = [(&"admin.openControl", "yes", "true"), (&"scrub.intervalHours", "7d", "168")];
        for (key, written, plain) in sizes.chain(times).chain(switches).chain(others) {
            let config = |lines: &str| {
                let mut config = load(lines).expect(lines).config;
                config.storage.data_dir.clear();
                config.storage.data_log_dir.clear();
                config.ensemble.config_file = None;
                config
            };
            let taken = config(&format!("paddock.{key}={written}"));
            assert_eq!(taken, config(&format!("paddock.{key}={plain}")), "{key}");
            assert_ne!(taken, config(""), "{key}");
        }
    }

    #[test]
    fn no_key_silently_ignores_an_invalid_value() {
        let has_text = ["paddock.storeDir", "paddock.audit.file", "paddock.logLevel"];
        for key in crate::keys::names().filter(|key| key.starts_with("paddock.") && !has_text.contains(&key.as_str())) {
            let line = format!("{}=12 apples", key.replace("NAME", "a"));
            let told = load(&line).map_or_else(|error| error, |loaded| loaded.notices.iter().map(ToString::to_string).collect());
            assert!(told.contains("zoo.cfg:1") && told.contains("12 apples") != crate::may_be_secret(&key), "{line}: {told}");
        }
    }
}
