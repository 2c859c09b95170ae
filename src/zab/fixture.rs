//! Common settings of this module's tests.

use bytes::Bytes;

use super::{Configuration, ConfigurationReader, HistoryLimits, Membership, QuorumVerifier, Settings, Timing};
use crate::ids::ServerId;

/// Returns a configuration in which servers 1 to `count` are the voters.
pub(super) fn voters(count: i64) -> Configuration {
    Configuration::of(0, QuorumVerifier::majority((1..=count).map(ServerId)))
}

/// Returns settings with tickTime 2000, initLimit 10 and syncLimit 5, for an ensemble whose voters are servers 1, 2 and 3.
pub(super) fn settings(server_id: i64) -> Settings {
    Settings {
        server_id: ServerId(server_id),
        membership: Membership::new(voters(3)),
        reader: None,
        parse_configuration: parse,
        is_standalone: false,
        timing: Timing::new(2000, 10, 5),
        history: HistoryLimits::default(),
        reads_disk: false,
        forces_snapshot: false,
        has_observer_masters: false,
        seed: 1,
    }
}

/// Parses test configurations such as `1 2 3 version=10` (voters, then version). A txn with such a payload is a reconfiguration.
pub(super) const READER: ConfigurationReader =
    ConfigurationReader { parse, proposed_by: |payload| parse(payload).is_some().then(|| payload.clone()) };

fn parse(text: &[u8]) -> Option<Configuration> {
    let (sids, version) = std::str::from_utf8(text).ok()?.split_once(" version=")?;
    let sids: Vec<ServerId> = sids.split(' ').map(|sid| sid.parse().map(ServerId)).collect::<Result<_, _>>().ok()?;
    let version = i64::from_str_radix(version, 16).ok()?;
    Some(Configuration { text: Bytes::copy_from_slice(text), ..Configuration::of(version, QuorumVerifier::majority(sids)) })
}
