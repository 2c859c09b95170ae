//! Compares replication positions, to decide whether a host has all of another host's transactions.
//!
//! A position is a number, a MariaDB GTID list, a MySQL GTID set, or an opaque string. Two different opaque strings cannot be ordered, so
//! `covers` and `lacks` can both be false.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

const BYTES_MAX: usize = 4096;

/// A position in a replication log. It is empty for a service without data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct Position(String);

impl TryFrom<String> for Position {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// MariaDB's last sequence number for each (domain, server id). A single sequence number could not reveal that two logs have diverged.
type Gtids = BTreeMap<(u64, u64), u64>;

fn gtids(text: &str) -> Option<Gtids> {
    let mut all = Gtids::new();
    for gtid in text.split(',').filter(|gtid| !gtid.is_empty()) {
        let numbers: Vec<u64> = gtid.split('-').map(|number| number.parse().ok()).collect::<Option<_>>()?;
        let [domain, server, sequence] = numbers[..] else { return None };
        let last = all.entry((domain, server)).or_default();
        *last = sequence.max(*last);
    }
    Some(all)
}

/// A MySQL GTID set: sorted, disjoint ranges of transaction numbers for each (server UUID, tag).
#[derive(Default)]
struct GtidSet(BTreeMap<(String, String), Vec<(u64, u64)>>);

impl GtidSet {
    fn parse(text: &str) -> Option<Self> {
        let mut all = Self::default();
        for part in text.split(',').filter(|part| !part.is_empty()) {
            let (uuid, rest) = part.split_once(':').filter(|(uuid, _)| uuid.len() == 36)?;
            let mut tag = "";
            for word in rest.split(':') {
                if word.starts_with(|c: char| c.is_ascii_digit()) {
                    let (first, last) = word.split_once('-').unwrap_or((word, word));
                    let range =
                        Some((first.parse().ok()?, last.parse().ok()?)).filter(|(first, last)| first <= last && *last < u64::MAX)?;
                    all.0.entry((uuid.to_owned(), tag.to_owned())).or_default().push(range);
                } else {
                    tag = word;
                }
            }
        }
        for ranges in all.0.values_mut() {
            ranges.sort_unstable();
            ranges.dedup_by(|next, range| (next.0 <= range.1 + 1).then(|| range.1 = range.1.max(next.1)).is_some());
        }
        Some(all)
    }

    fn without(mut self, other: &Self) -> Self {
        for (key, ranges) in &mut self.0 {
            for &(from, to) in other.0.get(key).into_iter().flatten() {
                let parts = |&(first, last): &(u64, u64)| {
                    [(first < from).then(|| (first, last.min(from - 1))), (last > to).then(|| (first.max(to + 1), last))]
                };
                *ranges = ranges.iter().flat_map(parts).flatten().collect();
            }
        }
        self.0.retain(|_, ranges| !ranges.is_empty());
        self
    }
}

/// Formats the set in the syntax that MySQL and `mysqlbinlog` accept.
impl fmt::Display for GtidSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, ((uuid, tag), ranges)) in self.0.iter().enumerate() {
            write!(f, "{}{uuid}{}{tag}", if index == 0 { "" } else { "," }, if tag.is_empty() { "" } else { ":" })?;
            ranges.iter().try_for_each(|(first, last)| if first == last { write!(f, ":{first}") } else { write!(f, ":{first}-{last}") })?;
        }
        Ok(())
    }
}

impl Position {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let is_plain = text.chars().all(|c| c.is_ascii_alphanumeric() || "-_,:/.".contains(c));
        let is_valid = is_plain && text.len() <= BYTES_MAX && !text.contains("..") && !text.starts_with(['-', '/']);
        is_valid
            .then(|| Self(text.to_owned()))
            .ok_or_else(|| "a replication position must be one word of letters, digits and -_,:/.".to_owned())
    }

    /// Normalizes a list of GTIDs. For MariaDB, each domain's newest GTID comes last, as `gtid_binlog_state` requires.
    pub(crate) fn from_gtids(list: &str) -> Result<Self, String> {
        if list.contains(':') {
            let set = GtidSet::parse(list).ok_or_else(|| format!("{list:?} is not a set of GTIDs"))?.to_string();
            return Self::parse(&set)
                .map_err(|_| format!("gtid_executed has {} bytes, but the agent supports at most {BYTES_MAX}", set.len()));
        }
        let mut all: Vec<_> = gtids(list).ok_or_else(|| format!("{list:?} is not a list of GTIDs"))?.into_iter().collect();
        all.sort_by_key(|((domain, _), sequence)| (*domain, *sequence));
        Self::parse(&all.iter().map(|((domain, server), sequence)| format!("{domain}-{server}-{sequence}")).collect::<Vec<_>>().join(","))
    }

    /// Returns the position as text.
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether this position includes every transaction of `other`, or `None` if the two cannot be compared.
    fn compare(&self, other: &Self) -> Option<bool> {
        if let (Ok(own), Ok(other)) = (self.0.parse::<u128>(), other.0.parse::<u128>()) {
            return Some(own >= other);
        }
        if let (Some(own), Some(other)) = (GtidSet::parse(&self.0), GtidSet::parse(&other.0)) {
            return Some(other.without(&own).0.is_empty());
        }
        // Compare only the newest GTID of each MariaDB replication domain. A server that has this GTID also has the earlier ones, but does
        // not list them if it was restored from a backup.
        let own = gtids(&self.0)?;
        let other = gtids(&other.0)?;
        let mut newest = other.iter().filter(|(key, sequence)| !other.iter().any(|(rival, later)| rival.0 == key.0 && later > *sequence));
        Some(newest.all(|(key, sequence)| own.get(key) >= Some(sequence)))
    }

    /// Whether this position is known to include every transaction of `other`.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self == other || self.compare(other) == Some(true)
    }

    /// Whether this position is known to miss a transaction of `other`.
    pub(crate) fn lacks(&self, other: &Self) -> bool {
        self.compare(other) == Some(false)
    }

    /// Whether both positions include transactions from the same server, which shows that the databases have a common origin.
    pub(crate) fn is_related_to(&self, other: &Self) -> bool {
        match (GtidSet::parse(&self.0).zip(GtidSet::parse(&other.0)), gtids(&self.0).zip(gtids(&other.0))) {
            (Some((own, other)), _) => own.0.keys().any(|key| other.0.contains_key(key)),
            (_, both) => both.is_some_and(|(own, other)| own.keys().any(|key| other.contains_key(key))),
        }
    }

    /// Returns the union of two GTID positions. For other kinds of position, returns `self` unchanged.
    pub(crate) fn with(&self, other: &Self) -> Self {
        match GtidSet::parse(&format!("{self},{other}")) {
            Some(set) => Self(set.to_string()),
            None => Self::from_gtids(&format!("{self},{other}")).unwrap_or_else(|_| self.clone()),
        }
    }

    /// Returns the MariaDB GTIDs that arrived by replication: those up to `applied` that do not have the local server id `own`.
    pub(crate) fn applied_part(&self, applied: &Self, own: u64) -> Self {
        let applied = gtids(&applied.0).unwrap_or_default();
        let is_passed = |domain, sequence| applied.iter().any(|(key, last)| key.0 == domain && *last >= sequence);
        self.map_gtids(|(domain, server), sequence| (server != own && is_passed(domain, sequence)).then_some(sequence))
    }

    /// Returns this position without the errant transactions that `beyond` lists for the same arguments.
    pub(crate) fn shared_with(&self, other: &Self, origin: u64) -> Self {
        if let Some(own) = GtidSet::parse(&self.0) {
            let errant = self.beyond(other, origin).and_then(|list| GtidSet::parse(&list)).unwrap_or_default();
            return Self(own.without(&errant).to_string());
        }
        let other = gtids(&other.0).unwrap_or_default();
        self.map_gtids(|key, sequence| if key.1 == origin { Some(sequence) } else { other.get(&key).map(|last| sequence.min(*last)) })
    }

    /// Returns the number of transactions if `text` is a MySQL GTID set that is not empty.
    pub(crate) fn count_in_gtid_set(text: &str) -> Option<u64> {
        GtidSet::parse(text)?.0.values().flatten().map(|(first, last)| last - first + 1).reduce(u64::saturating_add)
    }

    fn map_gtids(&self, change: impl Fn((u64, u64), u64) -> Option<u64>) -> Self {
        let all = gtids(&self.0).unwrap_or_default().into_iter();
        let list: Vec<_> = all.filter_map(|(key, sequence)| Some(format!("{}-{}-{}", key.0, key.1, change(key, sequence)?))).collect();
        Self::from_gtids(&list.join(",")).unwrap_or_default()
    }

    /// Lists the errant transactions: those that the master neither had at its promotion (`start`) nor wrote itself. `origin` is the
    /// master's server id or, for MySQL, the CRC-32 of its UUID.
    pub(crate) fn beyond(&self, start: &Self, origin: u64) -> Option<String> {
        if let Some(own) = GtidSet::parse(&self.0) {
            let mut extra = own.without(&GtidSet::parse(&start.0).unwrap_or_default());
            extra.0.retain(|(uuid, _), _| u64::from(crc32fast::hash(uuid.as_bytes())) != origin);
            return Some(extra.to_string()).filter(|text| !text.is_empty());
        }
        let own = gtids(&self.0)?;
        let start = gtids(&start.0).unwrap_or_default();
        let extra = own.iter().filter(|(key, last)| key.1 != origin && start.get(key) < Some(last));
        let ranges = extra.map(|(&(domain, server), last)| {
            let shared = |(key, sequence): (&(u64, u64), &u64)| {
                if key.1 == origin { *sequence } else { *sequence.min(start.get(key).unwrap_or(&0)) }
            };
            let first = own.iter().filter(|(key, _)| key.0 == domain).map(shared).filter(|sequence| sequence < last).max().unwrap_or(0) + 1;
            format!("{domain}-{server}-{first} to {domain}-{server}-{last}")
        });
        Some(ranges.collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Position {
        Position::parse(text).unwrap()
    }

    #[test]
    fn a_longer_history_does_not_cover_another_branch() {
        assert!(at("0-1-3,0-2-9").lacks(&at("0-1-5")));
        assert!(at("0-1-5,0-2-9").covers(&at("0-1-5")));
        assert!(at("10").covers(&at("9")) && at("9").lacks(&at("10")));
        assert!(!at("a").covers(&at("b")) && !at("a").lacks(&at("b")));
    }

    const A: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
    const B: &str = "8a94f357-aab4-11df-86ab-c80aa9429562";

    fn set(text: &str) -> Position {
        Position::from_gtids(&text.replace('A', A).replace('B', B)).unwrap()
    }

    #[test]
    fn a_set_covers_only_what_it_has_without_a_gap() {
        assert!(set("A:1-9,B:1-2").covers(&set("A:3-5:9")) && set("A:1").covers(&set("")) && set("").lacks(&set("A:1")));
        assert!(set("A:1-3:5-9").lacks(&set("A:1-5")) && set("A:1-9").lacks(&set("A:1,B:1")));
        assert!(set("A:1-9").lacks(&set("A:1:import:1")) && set("A:1:import:1-2").covers(&set("A:import:2")));
        assert!(set("A:1-3").is_related_to(&set("A:1,B:1")) && !set("A:1").is_related_to(&set("B:1")) && !set("").is_related_to(&set("")));
        for bad in ["A:1", "3e11fa47-71ca-11e1-9e33-c80aa9429562:5-1", "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-18446744073709551615"] {
            assert!(Position::from_gtids(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn errant_transactions_of_a_gtid_set_are_listed() {
        let origin = crc32fast::hash(B.as_bytes()).into();
        assert_eq!(set("A:1-5,B:1-90").beyond(&set("A:1-5,B:1"), origin), None);
        assert_eq!(set("A:1-9:fix:1,B:1-90").beyond(&set("A:1-3:5-7"), origin).unwrap(), set("A:4:8-9,A:fix:1").as_str());
    }

    #[test]
    fn unions_and_shared_parts_of_positions_are_computed() {
        assert_eq!(set("A:1-5:9").with(&set("A:3-7,B:1")), set("A:1-7:9,B:1"));
        assert_eq!(at("0-1-5").with(&at("0-1-3,0-7-6")), at("0-1-5,0-7-6"));
        assert_eq!(at("0-7-6,0-2-8,0-9-10").applied_part(&at("0-1-9"), 2), at("0-7-6"));
        assert_eq!(at("0-1-5,0-2-8,0-3-9").shared_with(&at("0-2-4,0-1-2"), 1), at("0-2-4,0-1-5"));
        assert_eq!(set("A:1-5,B:1-9").shared_with(&set("A:1-3"), crc32fast::hash(B.as_bytes()).into()), set("A:1-3,B:1-9"));
    }

    #[test]
    fn errant_mariadb_transactions_are_listed() {
        assert_eq!(at("0-1-5").beyond(&at("0-1-3"), 2).unwrap(), "0-1-4 to 0-1-5");
        assert_eq!(at("0-1-3,0-2-90").beyond(&at("0-1-3"), 2), None);
        assert_eq!(at("0-2-90,0-1-91").beyond(&at("0-1-3"), 2).unwrap(), "0-1-91 to 0-1-91");
        assert_eq!(at("0-2-7,0-1-9").beyond(&at("0-1-3,0-2-7"), 2).unwrap(), "0-1-8 to 0-1-9");
    }
}
