//! Tests size limits in Paddock-only and mixed ensembles. The leader must not propose a txn that is too large for any server.

use super::ensemble_tests::{create, delete};
use super::testing::{Ensemble, TICK_MS, Told};
use crate::proto::error_code::ErrorCode;
use crate::proto::op_code::OpCode;
use crate::request::size_limits::{SizeLimits, Sizes};

/// An ensemble of Paddock servers with these limits.
fn members(java: Sizes, paddock: Sizes) -> Ensemble {
    let mut ensemble = Ensemble::serving(3, 0);
    for node in &mut ensemble.nodes {
        node.replica.common.settings.rules.sizes = SizeLimits { java, paddock };
    }
    (0..3).for_each(|index| drop(ensemble.open(index, 1, 1_000_000)));
    ensemble
}

/// Restarts a Paddock server as ZooKeeper, or the reverse.
fn replace(ensemble: &mut Ensemble, index: usize) {
    if !ensemble.java.remove(&index) {
        ensemble.java.insert(index);
    }
    ensemble.cut_off(index);
    ensemble.advance(20 * TICK_MS);
}

/// Builds a create request of about `bytes`. The header takes 8 bytes, and the fields other than the path about 50.
fn create_of(bytes: usize, name: &str) -> Vec<u8> {
    create(&format!("/{name}{}", "x".repeat(bytes - 60)), 0)
}

#[test]
fn write_size_is_limited_to_what_every_member_can_read() {
    let mut ensemble = members(Sizes::new(1000, 2000), Sizes::new(3000, 6000));
    let java = ensemble.learners()[0];
    let others: Vec<usize> = (0..3).filter(|index| *index != java).collect();
    let refused = |xid| Told::Failed(xid, ErrorCode::MARSHALLING_ERROR);
    for (turn, largest) in [(0, 3000), (1, 1000), (2, 3000)] {
        for &index in &others {
            let first = 3 * turn + 1;
            for (xid, bytes) in (first..).zip([largest - 100, largest + 100, 900]) {
                ensemble.request(index, 1, xid, OpCode::CREATE, create_of(bytes, &format!("{index}-{xid}-")));
            }
            let told = &ensemble.told(index, 1)[3 * turn as usize..];
            assert_eq!(told, [Told::Done(first), refused(first + 1), Told::Done(first + 2)], "server {index}, turn {turn}");
        }
        ensemble.agree();
        replace(&mut ensemble, java);
    }
}

/// A txn can exceed the size limit even though its request does not.
#[test]
fn an_oversized_txn_is_rejected_without_side_effects() {
    let mut ensemble = members(Sizes::new(5000, 1000), Sizes::new(5000, 1000));
    let large = create_of(1200, "");
    let path = format!("/{}", "x".repeat(1140));
    for index in 0..3 {
        ensemble.request(index, 1, 1, OpCode::CREATE, large.clone());
        ensemble.request(index, 1, 2, OpCode::DELETE, delete(&path));
        assert_eq!(ensemble.told(index, 1), [Told::Failed(1, ErrorCode::MARSHALLING_ERROR), Told::Failed(2, ErrorCode::NO_NODE)]);
    }
    ensemble.agree();
}

/// The ephemerals were created under a higher size limit, so their list no longer fits in the closeSession txn. They must still be deleted.
#[test]
fn a_session_with_more_ephemerals_than_fit_into_a_txn_ends() {
    let mut ensemble = members(Sizes::new(1000, 1000), Sizes::new(9000, 9000));
    let (leader, java) = (ensemble.leader(), ensemble.learners()[0]);
    let path = |number: i32| format!("/{}{number}", "x".repeat(90));
    for number in 1..=20 {
        ensemble.request(leader, 1, number, OpCode::CREATE, create(&path(number), 1));
    }
    replace(&mut ensemble, java);
    ensemble.request(leader, 1, 21, OpCode::CREATE, create(&path(21), 1));
    assert_eq!(ensemble.told(leader, 1)[19..], [Told::Done(20), Told::Failed(21, ErrorCode::QUOTA_EXCEEDED)]);
    ensemble.request(leader, 1, 22, OpCode::CLOSE_SESSION, vec![]);
    assert_eq!((ensemble.has(&path(1)), ensemble.has(&path(20))), (vec![false; 3], vec![false; 3]));
    ensemble.agree();
}
