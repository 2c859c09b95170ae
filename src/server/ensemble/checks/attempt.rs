//! Checks the connections from this member to one voter.
//!
//! A restart, an election or a pause must not cause a finding. A check therefore fails only after two attempts, and only if the voter
//! confirms before and after each attempt, on the same election connection, that it expects the check.

use std::time::Duration;

use serde_json::Value;
use tokio::time::sleep;

use super::{CheckQuery, CheckResult};
use crate::admin::tolerance::CheckOutcome;
use crate::ids::ServerId;
use crate::net::peers::{CheckedPort, NoAnswer, Peers};

/// The timeout of each attempt. The last one is the default of `cnxTimeout`.
const LIMITS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(5)];
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Returns `None` if the voter `target` cannot be checked at the moment.
pub(super) async fn check(peers: &Peers, own: ServerId, target: ServerId) -> Option<CheckResult> {
    let link_number = peers.election_link_number(target)?;
    let mut result = CheckResult { link_number, outcome: CheckOutcome::NotChecked, error: None };
    let unanswered = CheckResult { link_number, outcome: CheckOutcome::Unanswered, error: None };
    let announce = || CheckQuery::ExpectCheck { from: own.0 }.send(peers, target);
    let token = match announce().await {
        Ok(Value::Null) | Err(NoAnswer::Unsupported) => return Some(result),
        Err(NoAnswer::Late) => return Some(unanswered),
        answer => answer.ok()?.as_u64()?,
    };
    for limit in LIMITS {
        let election = async {
            // The server with the larger id opens the election connection, and reopens it without being asked.
            if own > target { peers.check_port(target, CheckedPort::Election, token, limit).await } else { Ok(()) }
        };
        let (outcome, error) = match tokio::join!(election, peers.check_port(target, CheckedPort::Quorum, token, limit)) {
            (Ok(()), Ok(())) => return Some(CheckResult { link_number, outcome: CheckOutcome::Passed, error: None }),
            (Err(error), _) => (CheckOutcome::ElectionPortFailed, error),
            (_, Err(error)) => (CheckOutcome::QuorumPortFailed, error),
        };
        result = CheckResult { link_number, outcome, error: Some(error) };
        sleep(RETRY_PAUSE).await;
        let answer = announce().await;
        if answer == Err(NoAnswer::Late) {
            return Some(unanswered);
        }
        if peers.election_link_number(target)? != link_number || answer.ok()?.as_u64()? != token {
            return None;
        }
    }
    Some(result)
}
