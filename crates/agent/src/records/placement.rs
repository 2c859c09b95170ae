//! Remembers why a role is in its site. This state is stored in the `term` znode, so that it changes atomically with the holder and
//! survives a restart of every agent.

use serde::{Deserialize, Serialize};

/// The checksum of a site's name. The `term` znode stores this number in place of the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SiteId(u32);

impl SiteId {
    pub(crate) fn of(site: &str) -> Self {
        Self(crc32fast::hash(site.as_bytes()))
    }
}

/// The key `placement` of the `term` and `holder` znodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredPlacement")]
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

/// A `term` znode that 0.8.0 has left behind has only `pinned` and `moves`. All its moves count as one streak.
#[derive(Deserialize)]
struct StoredPlacement {
    pinned: bool,
    moves: u8,
    streak: Option<u8>,
    home: Option<SiteId>,
}

impl From<StoredPlacement> for RolePlacement {
    fn from(StoredPlacement { pinned, moves, streak, home }: StoredPlacement) -> Self {
        Self { is_pinned: pinned, moves, streak: streak.unwrap_or(moves), home }
    }
}
