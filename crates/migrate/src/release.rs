//! Identifies a server's product and release from its version string, and lists the migration constraints of that release.

use std::fmt;
use std::str::FromStr;

use super::finding::Level;

/// Kind of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Paddock, with its version.
    Paddock(String),
    /// ZooKeeper of this release.
    Java(Release),
    /// A server with this unrecognized version string.
    Unknown(String),
}

/// A release of ZooKeeper.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Release(pub u32, pub u32, pub u32);

/// The newest tested release of each line that still gets updates, oldest first.
const NEWEST: [Release; 3] = [Release(3, 8, 7), Release(3, 9, 7), Release(3, 10, 0)];

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.0, self.1, self.2)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Paddock(version) => write!(f, "Paddock {version}"),
            Self::Java(release) => write!(f, "Java {release}"),
            Self::Unknown(text) if text.is_empty() => f.write_str("of no known version"),
            Self::Unknown(text) => write!(f, "of version {text:?}"),
        }
    }
}

impl Kind {
    /// Reads what follows `Zookeeper version:`, e.g. `3.9.6-<commit>, built on …`.
    #[must_use]
    pub fn parse(version: &str) -> Self {
        let name = version.split([',', ' ']).next().unwrap_or_default();
        let (release, build) = name.split_once('-').unwrap_or((name, ""));
        if let Some(own) = build.strip_prefix("paddock-") {
            return Self::Paddock(own.to_owned());
        }
        release.parse().map_or_else(|_| Self::Unknown(version.to_owned()), Self::Java)
    }
}

impl FromStr for Release {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut numbers = text.split('.').map(str::parse);
        match (numbers.next(), numbers.next(), numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor)), Some(Ok(patch)), None) => Ok(Self(major, minor, patch)),
            _ => Err("expected a three-part ZooKeeper version, such as 3.5.9".to_owned()),
        }
    }
}

impl Release {
    /// Assesses this release, as in the table in docs/migration.md. The listed bugs are ZooKeeper's own, identified by their tracker ids.
    /// They affect every restart of that release, so they are not a reason to avoid migrating.
    #[must_use]
    pub(crate) fn judge(self) -> (Level, String) {
        let Self(major, minor, patch) = self;
        if self.is_newer_than_tested() {
            return (Level::Caution, format!("Java {self} is newer than {}, the newest tested release of its line", self.newest_tested()));
        }
        let defect = match (major, minor, patch) {
            (3, 10, 0) | (3, 9, 4..=7) | (3, 8, 7) => return (Level::Good, format!("Java {self} is compatible with Paddock")),
            (3, 9, 3) => "a leader may skip transactions for other members (ZOOKEEPER-4925)",
            (3, 9, 2) | (3, 8, 5 | 6) => {
                "a member may leave and join again under load, or stop incompletely (ZOOKEEPER-4394, ZOOKEEPER-4712)"
            }
            (3, 4.., _) => "writes can be lost if servers fail while a ZooKeeper member joins its leader (ZOOKEEPER-4643, ZOOKEEPER-4646)",
            _ => {
                return (
                    Level::Caution,
                    format!("Java {self} was not tested, and the only way to roll back is to restore a backup of its data"),
                );
            }
        };
        (Level::Caution, format!("Java {self} has a risk at each of its own restarts: {defect}. Keep the printed order"))
    }

    fn newest_tested(self) -> Self {
        let [.., newest] = NEWEST;
        NEWEST.into_iter().find(|tested| (self.0, self.1) <= (tested.0, tested.1)).unwrap_or(newest)
    }

    /// Whether this release may have keys that Paddock does not know. Patch releases add keys too.
    pub(crate) fn is_newer_than_tested(self) -> bool {
        self > self.newest_tested()
    }

    /// Whether this release has the defaults and the syntax of 3.10.
    pub(crate) fn is_310_or_newer(self) -> bool {
        self >= Self(3, 10, 0)
    }

    /// Why servers of this release cannot be in one ensemble with Paddock, if so.
    #[must_use]
    pub fn obstacle(self) -> Option<String> {
        if self < Self(3, 4, 6) {
            return Some(format!("Java {self} does not support the election handshake of later releases (ZOOKEEPER-1633)"));
        }
        (self == Self(3, 9, 3)).then(|| format!("Java {self} may send a transaction history with gaps (ZOOKEEPER-4925)"))
    }

    /// Whether it predates 3.5: containers, TTLs, create2, `/zookeeper/config` and the AdminServer.
    #[must_use]
    pub fn lacks_containers(self) -> bool {
        self < Self(3, 5, 0)
    }

    /// Whether it predates 3.6: digests, the word `hash`, compressed snapshots, and the list of ephemerals in a closeSession.
    #[must_use]
    pub fn lacks_digests(self) -> bool {
        self < Self(3, 6, 0)
    }

    /// Whether this release may reject or misread Paddock's files. Releases up to 3.7.1 and 3.8.1 skip the rest of a multi from its first
    /// create2 operation, and Paddock 0.3 logged such multis (ZOOKEEPER-4026).
    #[must_use]
    pub fn needs_translation(self) -> bool {
        self < Self(3, 7, 2) || matches!(self, Self(3, 8, 0 | 1))
    }

    /// Whether this release has only a log, and no snapshot, until the first snapshot is due (ZOOKEEPER-3056).
    #[must_use]
    pub fn may_lack_snapshot(self) -> bool {
        self < Self(3, 5, 3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use paddock_proto::version::full_version;

    #[test]
    fn version_strings_identify_product_and_release() {
        assert_eq!(Kind::parse("3.9.6-ab, built on 2026-09-03 19:29 UTC"), Kind::Java(Release(3, 9, 6)));
        assert_eq!(Kind::parse("3.4.14-4c25d4, built on 03/06/2019"), Kind::Java(Release(3, 4, 14)));
        assert_eq!(Kind::parse(&full_version()), Kind::Paddock(env!("CARGO_PKG_VERSION").to_owned()));
        for text in ["", "3.9", "3.9.x-1", "3.9.6.1", "99999999999.1.1"] {
            assert_eq!(Kind::parse(text), Kind::Unknown(text.to_owned()));
        }
    }

    #[test]
    fn the_defects_of_a_release_are_a_warning() {
        for (release, level, part) in [
            (Release(3, 9, 6), Level::Good, "is compatible"),
            (Release(3, 9, 4), Level::Good, "is compatible"),
            (Release(3, 8, 7), Level::Good, "is compatible"),
            (Release(3, 8, 8), Level::Caution, "newer than 3.8.7"),
            (Release(3, 9, 7), Level::Good, "is compatible"),
            (Release(3, 10, 0), Level::Good, "is compatible"),
            (Release(3, 9, 8), Level::Caution, "newer than 3.9.7"),
            (Release(4, 0, 0), Level::Caution, "newer than 3.10.0"),
            (Release(3, 9, 3), Level::Caution, "4925"),
            (Release(3, 9, 2), Level::Caution, "4394"),
            (Release(3, 8, 6), Level::Caution, "4394"),
            (Release(3, 9, 1), Level::Caution, "4643"),
            (Release(3, 8, 4), Level::Caution, "4643"),
            (Release(3, 4, 6), Level::Caution, "4643"),
            (Release(3, 3, 6), Level::Caution, "not tested"),
        ] {
            let verdict = release.judge();
            assert!(verdict.0 == level && verdict.1.contains(part), "{verdict:?}");
        }
    }
}
