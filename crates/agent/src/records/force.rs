//! The keys through which `paddock agent switch --force` talks to the holder. Agents up to 0.8.0 ignore them. They are stored beside
//! the fields of [`Request`] and [`Candidate`].

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Candidate, Request, json};

/// The data of a role's `request` znode.
#[derive(Serialize)]
pub(crate) struct RequestRecord {
    #[serde(flatten)]
    pub request: Request,
    #[serde(rename = "force", skip_serializing_if = "std::ops::Not::not")]
    pub is_forced: bool,
}

#[derive(Deserialize)]
struct ForcedRequest {
    id: u64,
    force: bool,
}

/// Whether `data`, the content of a `request` znode, is the request `id` and has been forced.
pub(crate) fn is_forced(data: &[u8], id: u64) -> bool {
    json::parse::<ForcedRequest>(data).is_ok_and(|request| request.id == id && request.force)
}

/// The data of a candidate's znode.
#[derive(Serialize)]
pub(crate) struct CandidateRecord {
    #[serde(flatten)]
    pub report: Candidate,
    /// Only an active holder sets this key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub force: Option<ForceOffer>,
}

/// Shows that a holder supports forced switchovers.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ForceOffer {
    /// The standbys for which even a forced switchover waits, because they have not applied a long write.
    pub awaited: BTreeSet<String>,
}

#[derive(Deserialize)]
struct OfferingCandidate {
    force: ForceOffer,
}

impl ForceOffer {
    /// Reads the offer from `data`, the holder's candidate znode.
    pub fn read(data: &[u8]) -> Option<Self> {
        json::parse::<OfferingCandidate>(data).ok().map(|record| record.force)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::Action;

    #[test]
    fn older_agents_read_the_records_and_offer_no_force() {
        let request = Request { action: Action::Switch, host: "db2".to_owned(), term: 3, id: 7 };
        let data = json::bytes(&RequestRecord { request: request.clone(), is_forced: true });
        assert!(is_forced(&data, 7) && !is_forced(&data, 8) && !is_forced(&json::bytes(&request), 7));
        assert_eq!(json::parse::<Request>(&data), Ok(request));
        let data = json::bytes(&CandidateRecord { report: Candidate::default(), force: Some(ForceOffer::default()) });
        assert_eq!(json::parse::<Candidate>(&data), Ok(Candidate::default()));
        assert!(ForceOffer::read(&data).is_some() && ForceOffer::read(&json::bytes(&Candidate::default())).is_none());
    }
}
