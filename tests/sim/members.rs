//! Simulates reconfiguration. A simulated txn is a number, so a reconfig txn encodes the voters and the observers in it as bit sets.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use paddock::ids::{ServerId, Zxid};
use paddock::zab::{Configuration, ConfigurationReader, QuorumVerifier};

use crate::disk::{State, id_of};
use crate::random::Random;

/// The bit that marks a txn id as a reconfiguration.
const TAG: u64 = 1 << 63;
/// Maximum number of servers in the lists.
const SERVERS_MAX: u64 = 12;
/// Bytes of the payload: the number, and the zxid.
const PAYLOAD_BYTES: usize = 16;

pub(crate) const READER: ConfigurationReader = ConfigurationReader { parse, proposed_by };

fn bits(sids: impl Iterator<Item = u64>) -> u64 {
    sids.fold(0, |bits, sid| bits | 1 << (sid - 1))
}

fn sids(bits: u64) -> impl Iterator<Item = ServerId> {
    (0..SERVERS_MAX).filter(move |bit| bits >> bit & 1 == 1).map(|bit| ServerId(bit as i64 + 1))
}

fn text(voters: u64, observers: u64, version: i64) -> Bytes {
    format!("{voters:x} {observers:x}\nversion={version:x}").into()
}

fn parse(text: &[u8]) -> Option<Configuration> {
    let text = std::str::from_utf8(text).ok()?;
    let (lists, version) = text.split_once("\nversion=")?;
    let (voters, observers) = lists.split_once(' ')?;
    let number = |digits| u64::from_str_radix(digits, 16).ok();
    Some(configuration(number(voters)?, number(observers)?, i64::from_str_radix(version, 16).ok()?))
}

pub(crate) fn configuration(voters: u64, observers: u64, version: i64) -> Configuration {
    let observers_set: BTreeSet<ServerId> = sids(observers).collect();
    let addresses = sids(voters | observers).map(|sid| (sid, sid.to_string())).collect();
    let text = text(voters, observers, version);
    Configuration { text, observers: observers_set, addresses, ..Configuration::of(version, QuorumVerifier::majority(sids(voters))) }
}

fn lists(id: u64) -> Option<(u64, u64)> {
    let list = (1 << SERVERS_MAX) - 1;
    (id & TAG != 0).then_some((id & list, id >> SERVERS_MAX & list))
}

fn proposed_by(payload: &Bytes) -> Option<Bytes> {
    let (voters, observers) = lists(id_of(payload))?;
    let version = i64::from_be_bytes(*payload.get(8..)?.first_chunk()?);
    Some(text(voters, observers, version))
}

/// The initial configuration: the first servers vote, the next ones observe, and the rest are not members.
pub(crate) fn first(voters: usize, observers: usize) -> Configuration {
    let (voters, observers) = (voters as u64, observers as u64);
    configuration(bits(1..=voters), bits(voters + 1..=voters + observers), 0)
}

/// Assigns random groups and weights to the voters. A weight may be 0.
pub(crate) fn weighted(first: Configuration, random: &mut Random) -> Configuration {
    let mut groups: BTreeMap<i64, BTreeMap<ServerId, i64>> = BTreeMap::new();
    let count = random.between(1, 3);
    for sid in first.verifier.participants() {
        groups.entry(random.between(1, count)).or_default().insert(sid, random.between(0, 2));
    }
    let verifier = QuorumVerifier::Hierarchical { groups };
    // At least one server needs weight.
    if verifier.contains_quorum(&verifier.participants()) { Configuration { verifier, ..first } } else { first }
}

/// Returns the id of a reconfig txn with random voters and observers. `counter` makes the id unique.
pub(crate) fn number(counter: u64, count: usize, random: &mut Random) -> u64 {
    let mut order: Vec<u64> = (1..=count as u64).collect();
    for index in (1..order.len()).rev() {
        order.swap(index, random.between(0, index as i64) as usize);
    }
    let voters = random.between(1, count.min(5) as i64) as usize;
    let observers = random.between(0, (count - voters).min(2) as i64) as usize;
    let lists = bits(order[..voters].iter().copied()) | bits(order[voters..voters + observers].iter().copied()) << SERVERS_MAX;
    TAG | counter << (2 * SERVERS_MAX) | lists
}

pub(crate) fn payload(number: u64, zxid: Zxid) -> Bytes {
    let payload = [number.to_be_bytes(), zxid.0.to_be_bytes()].concat();
    assert_eq!(payload.len(), PAYLOAD_BYTES);
    payload.into()
}

/// The configuration that a txn proposes, or `None` for an ordinary txn.
pub(crate) fn proposed(number: u64, zxid: Zxid) -> Option<Configuration> {
    lists(number).map(|(voters, observers)| configuration(voters, observers, zxid.0))
}

/// The newest configuration in a history.
pub(crate) fn newest(state: &State) -> Option<Configuration> {
    state.iter().rev().find_map(|&(zxid, id)| proposed(id, zxid))
}

/// The configurations that a server recovers at startup: the newest, and also its predecessor if the change is newer than the snapshot.
pub(crate) fn recalled(state: &State, snapshot: Option<Zxid>) -> impl Iterator<Item = Configuration> {
    let mut found = state.iter().rev().filter_map(|&(zxid, id)| proposed(id, zxid));
    let newest = found.next();
    let is_logged = newest.as_ref().and_then(Configuration::zxid) > snapshot;
    let succeeded = found.next().filter(|_| is_logged);
    newest.into_iter().chain(succeeded)
}
