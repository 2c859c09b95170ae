//! Remembers why a role is in its site. This state is stored in the `term` znode, so that it changes atomically with the holder and
//! survives a restart of every agent. [`Term`] has that znode's other keys.

use serde::{Deserialize, Serialize};

use super::{Cause, Term, json};

/// The checksum of a site's name. The name cannot be used, because the placement is part of a released type that is `Copy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SiteId(u32);

impl SiteId {
    pub fn of(site: &str) -> Self {
        Self(crc32fast::hash(site.as_bytes()))
    }
}

/// The key `placement` of the `term` and `holder` znodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct RolePlacement {
    /// Whether an operator chose the site, and the site has not been healthy since. In a record with a successor, this describes the
    /// successor's site.
    #[serde(rename = "pinned")]
    pub is_pinned: bool,
    /// The number of recent site failovers, which delays the next failback or return.
    pub moves: u8,
    /// How many of them have happened since the role last moved for another reason. This delays the next site failover.
    pub streak: u8,
    /// The site in which a site failover has stranded a service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub home: Option<SiteId>,
}

/// An agent of 0.8.0 writes only `pinned` and `moves`, and drops the other keys.
#[derive(Deserialize)]
struct StoredPlacement {
    pinned: bool,
    moves: u8,
    streak: Option<u8>,
    home: Option<SiteId>,
}

#[derive(Deserialize)]
struct PlacedTerm {
    placement: StoredPlacement,
}

impl RolePlacement {
    /// Reads the placement from `data`, the znode that holds `term`.
    ///
    /// Agents up to 0.7.0 write none, so each of their switchovers counts as an operator's. That also keeps a newer agent from returning
    /// the role to an older one that fails back regardless of health.
    pub fn read(data: &[u8], term: &Term) -> Self {
        let cause = term.changes.iter().rev().map(|change| change.cause).find(|cause| *cause != Some(Cause::Return)).flatten();
        let assumed = Self { is_pinned: term.successor.is_some() || cause == Some(Cause::Switch), ..Self::default() };
        let Ok(PlacedTerm { placement: StoredPlacement { pinned, moves, streak, home } }) = json::parse(data) else { return assumed };
        Self { is_pinned: pinned, moves, streak: streak.unwrap_or(moves), home }
    }

    /// Returns the data of the `term` and `holder` znodes.
    pub fn with_term(self, term: &Term) -> Vec<u8> {
        let mut record = json::value(term);
        record["placement"] = json::value(&self);
        json::bytes(&record)
    }

    /// Returns the placement with which the term `next` begins, if this is the placement of `last`.
    pub fn inherited(self, last: Option<&Term>, next: &Term) -> Self {
        let is_chosen = |last: &Term| last.successor.as_ref().map_or(last.site == next.site, |successor| *successor == next.host);
        let is_unplanned_move = last.is_some_and(|last| last.successor.is_none() && last.site != next.site);
        Self { is_pinned: self.is_pinned && last.is_some_and(is_chosen), streak: if is_unplanned_move { 0 } else { self.streak }, ..self }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_switchover_of_an_older_agent_counts_as_an_operators() {
        let mut term = Term { host: "db1".to_owned(), timeout: Duration::from_secs(6), ..Term::default() };
        for (cause, is_pinned) in [(Cause::First, false), (Cause::Switch, true), (Cause::Return, true), (Cause::Failover, false)] {
            term.changes.push(term.as_change(Some(cause)));
            assert_eq!(RolePlacement::read(&json::bytes(&term), &term), RolePlacement { is_pinned, ..RolePlacement::default() });
        }
        term.successor = Some("db2".to_owned());
        assert!(RolePlacement::read(&json::bytes(&term), &term).is_pinned);
        let placement = RolePlacement { is_pinned: false, moves: 3, streak: 1, home: Some(SiteId::of("a")) };
        assert_eq!(RolePlacement::read(&placement.with_term(&term), &term), placement);
        assert_eq!(json::parse::<Term>(&placement.with_term(&term)), Ok(term));
    }

    #[test]
    fn all_moves_of_an_agent_of_0_8_0_count_as_one_streak() {
        let data = br#"{"placement": {"pinned": false, "moves": 3}}"#;
        assert_eq!(RolePlacement::read(data, &Term::default()), RolePlacement { moves: 3, streak: 3, ..RolePlacement::default() });
    }
}
