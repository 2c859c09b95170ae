//! Derives from a restore's options whether the operator accepts the loss of newer writes, and advises the next steps accordingly.
//!
//! Old data that was moved aside shows no such intent, and neither does `--to-zxid` with the source's last txn, because both also occur
//! when an operator only repairs failed members (`zab/election/newer_voter.rs`).

use super::args::RestoreArguments;
use crate::ids::Zxid;

/// Why the operator restores a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RestoreIntent {
    /// `--keep-sessions`: the backup has every write.
    Move,
    /// The latest state of the source, which may be meant as a repair.
    Latest,
    /// A point before the source's last txn.
    EarlierPoint,
    /// `--rollback`.
    Confirmed,
}

impl RestoreIntent {
    pub(super) fn of(arguments: &RestoreArguments, is_earlier_point: bool) -> Self {
        match arguments {
            RestoreArguments { keep_sessions: true, .. } => Self::Move,
            RestoreArguments { rollback: true, .. } => Self::Confirmed,
            _ if is_earlier_point => Self::EarlierPoint,
            _ => Self::Latest,
        }
    }

    pub(super) fn is_rollback(self) -> bool {
        matches!(self, Self::EarlierPoint | Self::Confirmed)
    }

    pub(super) fn sessions_note(self) -> &'static str {
        match self {
            Self::Move => "the sessions continue. If any server has run since the backup, restore again without --keep-sessions",
            _ => {
                "unlike Paddock, ZooKeeper keeps the sessions in this data, so stop all clients before you start ZooKeeper on it. If a \
                 znode name is not ASCII, ZooKeeper also needs -Dfile.encoding=UTF-8, or it may report a digest mismatch"
            }
        }
    }

    pub(super) fn members_note(self, member_count: usize, last: Zxid) -> String {
        let option = match self {
            Self::Move => "--keep-sessions".to_owned(),
            Self::Latest | Self::EarlierPoint => format!("--to-zxid {last}"),
            Self::Confirmed => format!("--to-zxid {last} --rollback"),
        };
        let steps = format!("restore the same backup with {option} on every other member, and then start them");
        let advice = match self {
            Self::Move => format!("{steps}. Start no member with other data"),
            Self::Latest => format!(
                "if another member still has the data that you want, restore no further member, because empty members copy that data. \
                 Otherwise {steps}. Restored members wait if a running voter has newer writes"
            ),
            Self::EarlierPoint | Self::Confirmed => format!(
                "{steps}. A majority with this restore discards the newer writes of the other members. Intact members replace a restore \
                 that no majority has"
            ),
        };
        format!("this server is one of {member_count} members: {advice}: see docs/operating/backup.md")
    }
}
