//! Restores a database from files as server startup does, for the fuzz targets to check.

use paddock::replica::Restored;
use paddock::tree::stat::OwnerRules;

/// A fixed hash seed, which makes scenarios reproducible.
pub const SEED: u64 = 7;

/// TTL znodes are enabled, so that all kinds of owners occur.
pub const RULES: OwnerRules = OwnerRules { extended_types: true, emulate_353: false };

/// An empty state, to be filled from a snapshot and a log.
#[must_use]
pub fn target() -> Restored {
    Restored::new(SEED, RULES, true)
}
