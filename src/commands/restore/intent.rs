//! Derives from a restore's options whether the operator accepts the loss of newer writes, and advises the next steps accordingly.
//!
//! Old data that was moved aside shows no such intent, and neither does `--to-zxid`, because both also occur when an operator only repairs
//! failed members (`zab/election/consent.rs`). The source may have grown since that zxid was printed.

use super::args::RestoreArguments;
use crate::ids::Zxid;

/// Why the operator restores a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RestoreIntent {
    /// `--keep-sessions`: the backup has every write.
    Move,
    /// A restore that may be meant as a repair.
    Repair,
    /// `--rollback`, or a point before the source's last txn that was chosen with `--to-time` or `--before-zxid`.
    Rollback,
}

impl RestoreIntent {
    pub(super) fn of(arguments: &RestoreArguments, is_earlier_point: bool) -> Self {
        match arguments {
            RestoreArguments { keep_sessions: true, .. } => Self::Move,
            RestoreArguments { rollback: true, .. } => Self::Rollback,
            _ if is_earlier_point => Self::Rollback,
            _ => Self::Repair,
        }
    }

    pub(super) fn is_rollback(self) -> bool {
        self == Self::Rollback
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
            Self::Repair => format!("--to-zxid {last}"),
            Self::Rollback => format!("--to-zxid {last} --rollback"),
        };
        let steps = format!("restore the same backup with {option} on every other member, and then start them");
        let advice = match self {
            Self::Move => format!("{steps}. They serve only after every voter has answered, and none has newer writes"),
            Self::Repair => format!(
                "if another member still has the data that you want, restore no further member, because empty members copy that data. \
                 Otherwise {steps}. Without --rollback, they serve only after every voter has answered, and none has newer writes"
            ),
            Self::Rollback => format!(
                "{steps}. A majority with this restore discards the newer writes of the other members. Intact members replace a restore \
                 that no majority has"
            ),
        };
        format!("this server is one of {member_count} members: {advice}: see docs/operating/disaster-recovery.md")
    }
}
