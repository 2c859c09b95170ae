//! Requests a leadership transfer from Zab, waits for the outcome, and explains failures to the operator.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::ids::{Epoch, ServerId};
use crate::replica::Input;
use crate::server::node::Node;
use crate::zab::{self, TRANSFER_LIMIT_MS, TransferRefusal};

/// How long to wait for the leader to step down or to refuse the transfer.
const ANSWER_LIMIT: Duration = Duration::from_millis(TRANSFER_LIMIT_MS as u64 + 1000);
/// Timeout for a whole leadership transfer, until this server serves clients again.
const SERVING_LIMIT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(1);

pub(in crate::server) struct Transferred {
    pub(in crate::server) previous: ServerId,
    pub(in crate::server) leader: ServerId,
    pub(in crate::server) epoch: Epoch,
    /// The time from the transfer request until this server served clients again.
    pub(in crate::server) took: Duration,
}

#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(in crate::server) enum TransferFailure {
    /// The transfer was refused. The id is the requested new leader, if any.
    #[error("{}", explain(*.0, *.1))]
    Refused(TransferRefusal, Option<ServerId>),
    /// The leader with this id has neither stepped down nor refused the leadership transfer.
    #[error("the leader, server {0}, has not answered: it is ZooKeeper, or its election port cannot be reached")]
    NoAnswer(ServerId),
    #[error("the leader has stepped down, and this server has found no new leader in {SERVING_LIMIT:?}: see its log")]
    NotServing,
    /// The transfer fell back to an election, which the given server won.
    #[error("the transfer has ended in an election, which server {0} has won: try again")]
    Elected(ServerId),
}

impl TransferFailure {
    pub(in crate::server) fn status(self) -> u16 {
        match self {
            Self::Refused(TransferRefusal::Unknown, _) => 404,
            Self::Refused(TransferRefusal::NoLeader, _) | Self::NoAnswer(_) | Self::NotServing => 503,
            Self::Refused(..) | Self::Elected(_) => 409,
        }
    }
}

fn explain(refusal: TransferRefusal, to: Option<ServerId>) -> String {
    let server = to.map_or_else(|| "a follower".to_owned(), |id| format!("server {id}"));
    match refusal {
        TransferRefusal::NoLeader => "this server has no leader: try another server, or wait for the election".to_owned(),
        TransferRefusal::Standalone => "this server is standalone: a leadership transfer needs an ensemble".to_owned(),
        TransferRefusal::ForeignLeader => {
            "the leader is a ZooKeeper server, which cannot transfer leadership: restart it instead".to_owned()
        }
        TransferRefusal::Busy => "another transfer or a reconfiguration is in progress: try again".to_owned(),
        TransferRefusal::Unknown => format!("{server} is not a member of this ensemble"),
        TransferRefusal::Observer => format!("{server} is an observer, and cannot lead"),
        TransferRefusal::NoWeight => format!("{server} has the weight 0, and cannot lead"),
        TransferRefusal::Absent => format!("{server} does not follow the leader: it is down, partitioned, or still synchronizing"),
        TransferRefusal::Unaware => format!("{server} is ZooKeeper, and cannot take over"),
        TransferRefusal::Leaving => format!("{server} is about to stop"),
        TransferRefusal::NoCandidate => {
            "no follower can take over: each is down, is about to stop, has the weight 0, or is ZooKeeper".to_owned()
        }
        TransferRefusal::NoQuorum => "too many voters are down, or are ZooKeeper: a transfer needs a quorum without them".to_owned(),
        TransferRefusal::Behind => {
            format!("{server} has not caught up within {TRANSFER_LIMIT_MS} ms, or no quorum has answered: see paddock_learner_lag_seconds")
        }
    }
}

/// Requests a leadership transfer, waits until this server leaves the current epoch, and returns the previous leader.
pub(in crate::server) async fn begin(node: &Node, to: Option<ServerId>) -> Result<ServerId, TransferFailure> {
    let ensemble = node.ensemble.as_ref().ok_or(TransferFailure::Refused(TransferRefusal::Standalone, to))?;
    let before = ensemble.status();
    let leader = before.leader.ok_or(TransferFailure::Refused(TransferRefusal::NoLeader, to))?;
    *ensemble.transfer_refusal.lock() = None;
    node.submit(vec![Input::Zab(zab::Input::TransferLeader(to))]);
    let began = Instant::now();
    while ensemble.status().epoch == before.epoch {
        if let Some(refusal) = *ensemble.transfer_refusal.lock() {
            return Err(TransferFailure::Refused(refusal, to));
        }
        if began.elapsed() > ANSWER_LIMIT {
            return Err(TransferFailure::NoAnswer(leader));
        }
        sleep(POLL).await;
    }
    Ok(leader)
}

/// Transfers leadership to `to`, or to any follower if `None`. Returns when this server serves clients again.
pub(in crate::server) async fn transfer(node: &Node, to: Option<ServerId>) -> Result<Transferred, TransferFailure> {
    let began = Instant::now();
    let previous = begin(node, to).await?;
    while began.elapsed() < SERVING_LIMIT {
        if let Some((leader, epoch)) =
            node.ensemble.as_ref().map(|ensemble| ensemble.status()).and_then(|now| Some((now.leader?, now.epoch)))
        {
            let is_wanted = to.map_or(leader != previous, |to| leader == to);
            if !is_wanted {
                return Err(TransferFailure::Elected(leader));
            }
            return Ok(Transferred { previous, leader, epoch, took: began.elapsed() });
        }
        sleep(POLL).await;
    }
    Err(TransferFailure::NotServing)
}
