//! Remembers why a role is in its site. This state is stored in the `term` znode, so that it changes atomically with the holder and
//! survives a restart of every agent. It is not a field of [`Term`], which was released as an exhaustive struct.

use serde::{Deserialize, Serialize};

use super::{Cause, Term, json};

/// The key `placement` of the `term` and `holder` znodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RolePlacement {
    /// Whether an operator chose the site, and the site has not been healthy since. In a record with a successor, this describes the
    /// successor's site.
    #[serde(rename = "pinned")]
    pub is_pinned: bool,
    /// The number of recent site failovers, which delays the next automatic move.
    pub moves: u8,
}

#[derive(Deserialize)]
struct PlacedTerm {
    placement: RolePlacement,
}

impl RolePlacement {
    /// Reads the placement from `data`, the znode that holds `term`.
    ///
    /// Agents up to 0.7.0 write none, so each of their switchovers counts as an operator's. That also keeps a newer agent from returning
    /// the role to an older one that fails back regardless of health.
    pub fn read(data: &[u8], term: &Term) -> Self {
        let cause = term.changes.iter().rev().map(|change| change.cause).find(|cause| *cause != Some(Cause::Return)).flatten();
        let assumed = Self { is_pinned: term.successor.is_some() || cause == Some(Cause::Switch), moves: 0 };
        json::parse::<PlacedTerm>(data).map_or(assumed, |record| record.placement)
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
        Self { is_pinned: self.is_pinned && last.is_some_and(is_chosen), ..self }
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
            assert_eq!(RolePlacement::read(&json::bytes(&term), &term), RolePlacement { is_pinned, moves: 0 });
        }
        term.successor = Some("db2".to_owned());
        assert!(RolePlacement::read(&json::bytes(&term), &term).is_pinned);
        let placement = RolePlacement { is_pinned: false, moves: 3 };
        assert_eq!(RolePlacement::read(&placement.with_term(&term), &term), placement);
        assert_eq!(json::parse::<Term>(&placement.with_term(&term)), Ok(term));
    }
}
