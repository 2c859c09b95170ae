//! Parsers for individual keys whose values are keywords or numbers with a special meaning.

use super::config::Config;
use super::error::Reason;
use super::settings::{DigestAlgorithm, SnapshotCompression};
use super::units::milliseconds;
use super::values::{Fault, Outcome, Remarked, assign, duration_ms, strict, strict_or_off};

/// -1 means that the timeout is derived from `tickTime`.
pub(super) fn session_timeout(value: &str) -> Result<Option<i32>, Reason> {
    strict(value, -1, i32::MAX).map(|timeout_ms| (timeout_ms >= 0).then_some(timeout_ms))
}

/// A number without a unit is in hours. As in ZooKeeper, 0 or less disables purging, with or without a unit.
pub(super) fn purge_interval(config: &mut Config, value: &str) -> Option<Outcome> {
    let storage = &mut config.storage;
    Some(if value.ends_with(|last: char| last.is_ascii_digit()) {
        assign(&mut storage.autopurge_purge_interval_hours, value, strict_or_off)
    } else {
        assign(&mut storage.autopurge_purge_interval_ms, value, |value| match duration_ms(value.strip_prefix('-').unwrap_or(value)) {
            Some(ms) => Ok((ms > 0 && !value.starts_with('-')).then_some(ms)),
            None => Err(Reason::NotOneOf { expected: "a number of hours, or a time with its unit (ms, s, m, h or d) such as 30m" }),
        })
    })
}

/// 0 disables fast failover. Other values must be at least 100 ms, so that scheduling delays do not cause elections.
pub(super) fn leader_timeout(value: &str) -> Result<u32, Fault> {
    if matches!(milliseconds(value, 0), Ok(0)) { Ok(0) } else { milliseconds(value, 100) }
}

pub(super) fn is_compatible_limit_error(value: &str) -> Result<bool, Reason> {
    match value.to_ascii_lowercase().as_str() {
        "compatible" => Ok(true),
        "quota" => Ok(false),
        _ => Err(Reason::NotOneOf { expected: "quota or compatible" }),
    }
}

/// Only `no` has an effect, as in ZooKeeper.
pub(super) fn leader_serves(value: &str) -> Remarked<bool> {
    let remark = (value != "no" && value != "yes").then(|| format!("{value:?} is neither yes nor no and counts as yes, as in ZooKeeper"));
    Remarked { value: value != "no", remark }
}

pub(super) fn snapshot_size_factor(value: &str) -> Result<Option<f64>, Fault> {
    match value.parse::<f64>() {
        Ok(factor) if factor <= 1.0 => Ok(Some(factor)),
        _ => Err(Fault::Keep(Reason::NotOneOf { expected: "a number up to 1; negative is off" })),
    }
}

pub(super) fn compression(value: &str) -> Result<SnapshotCompression, Fault> {
    match value.to_ascii_lowercase().as_str() {
        "" => Ok(SnapshotCompression::Plain),
        "gz" => Ok(SnapshotCompression::Gzip),
        "snappy" => Ok(SnapshotCompression::Snappy),
        _ => Err(Fault::Keep(Reason::NotOneOf { expected: "empty, gz or snappy" })),
    }
}

pub(super) fn digest_algorithm(name: &str) -> Result<DigestAlgorithm, Reason> {
    Ok(match name.to_ascii_uppercase().as_str() {
        "SHA1" | "SHA-1" => DigestAlgorithm::Sha1,
        "SHA-224" => DigestAlgorithm::Sha224,
        "SHA-256" => DigestAlgorithm::Sha256,
        "SHA-384" => DigestAlgorithm::Sha384,
        "SHA-512" => DigestAlgorithm::Sha512,
        "SHA3-224" => DigestAlgorithm::Sha3x224,
        "SHA3-256" => DigestAlgorithm::Sha3x256,
        "SHA3-384" => DigestAlgorithm::Sha3x384,
        "SHA3-512" => DigestAlgorithm::Sha3x512,
        _ => return Err(Reason::NotOneOf { expected: "SHA1, or SHA- or SHA3- with 224, 256, 384 or 512" }),
    })
}
