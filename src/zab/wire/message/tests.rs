//! The bytes of every signal on each of its routes, as release 0.9.0 sends and reads them. A change of these numbers breaks rolling upgrades.

use super::Route::{ElectionPort, FromLeader, FromLearner};
use super::*;
use crate::zab::output::Output;
use crate::zab::{FailoverOp, Notification, NotificationError};

const ROUTES: &[Route] = &[ElectionPort, FromLeader, FromLearner];
const EPOCH: Epoch = Epoch(7);
const PEER: ServerId = ServerId(3);
const DIGEST: TreeDigest = TreeDigest { zxid: Zxid(5), value: u64::MAX };

/// A message, the routes on which it decodes, its code, and its epoch, stamp, value and zxid fields.
type Golden = (Message, &'static [Route], i32, [i64; 4]);

fn frame(code: i32, longs: [i64; 4]) -> Vec<u8> {
    [b"PDK1".as_slice(), &code.to_be_bytes(), longs.map(i64::to_be_bytes).as_flattened()].concat()
}

fn failover() -> Vec<Golden> {
    let times =
        HealthReport { echo: 1, quorum_round_trip_ms: Some(2), cpu_wait_ms: 3, disk_wait_ms: 4, priority: 6, ..HealthReport::default() };
    let report = HealthReport { would_vote: true, is_barred: true, spares_receiver: true, ..times };
    vec![
        (Message::Hello, ROUTES, 0, [7, 0, 0, 0]),
        (Message::Heartbeat { window_ms: 400, sent_ms: 12 }, ROUTES, 1, [7, 12, 400, 0]),
        (Message::Grant { window_ms: u32::MAX, asked_ms: 12 }, ROUTES, 2, [7, 12, 0xffff_ffff, 0]),
        (Message::PreVote { leader: PEER, sent_ms: 12 }, ROUTES, 3, [7, 12, 3, 0]),
        (Message::Agree { asked_ms: 12 }, ROUTES, 4, [7, 12, 0, 0]),
        (Message::Willing(true), ROUTES, 11, [7, 0, 1, 0]),
        (Message::Willing(false), ROUTES, 11, [7, 0, 0, 0]),
        (Message::Transfer(Some(PEER)), ROUTES, 12, [7, 0, 3, 0]),
        (Message::Transfer(None), ROUTES, 13, [7, 0, 0, 0]),
        (Message::Refused(TransferRefusal::NoLeader), ROUTES, 14, [7, 0, 0, 0]),
        (Message::Refused(TransferRefusal::Behind), ROUTES, 14, [7, 0, 12, 0]),
        (Message::HandOver { successor: PEER, cause: Some(MoveCause::Disk) }, ROUTES, 15, [7, 3, 3, 0]),
        (Message::HandOver { successor: PEER, cause: Some(MoveCause::Priority) }, ROUTES, 15, [7, 7, 3, 0]),
        (Message::HandOver { successor: PEER, cause: None }, ROUTES, 15, [7, 0, 3, 0]),
        (Message::KeepsConnections, ROUTES, 16, [7, 0, 0, 0]),
        (Message::RecordsMoves(Epoch(4)), ROUTES, 17, [7, 0, 4, 0]),
        (Message::TreeMemoryLimit(PEER, Some(TreeMemoryLimit { bytes: 90, on_disk: false })), ROUTES, 20, [7, 0, 90, 3]),
        (Message::TreeMemoryLimit(PEER, Some(TreeMemoryLimit { bytes: 90, on_disk: true })), ROUTES, 20, [7, 0, -90, 3]),
        (Message::TreeMemoryLimit(PEER, None), ROUTES, 20, [7, 0, 0, 3]),
        (Message::HealthReport { report, sent_ms: 12 }, ROUTES, 27, [7, 12, 0x1_0600_0015, 0x0002_0003_0004_ffff]),
        (Message::Resigns, ROUTES, 28, [7, 0, 0, 0]),
        (Message::Check { is_large: true, sent_ms: 12 }, ROUTES, 29, [7, 12, 1, 0]),
        (Message::Checked { silence_ms: 400, asked_ms: 12 }, ROUTES, 30, [7, 12, 400, 0]),
        (Message::Receipt(8), &[FromLeader], 34, [7, 0, 8, 0]),
        (Message::ReceiptRequest, &[FromLearner, ElectionPort], 34, [7, 0, 0, 0]),
        (Message::VolumeLimit(77), &[FromLearner], 36, [0, 0, 77, 0]),
        (Message::VolumeLimit(-1), &[FromLearner], 36, [0, 0, -1, 0]),
        (Message::Progress { is_loading: true }, &[FromLearner], 37, [7, 0, 1, 0]),
    ]
}

fn recovery() -> Vec<Golden> {
    let restored = |started_ms| Message::Restored(RestoreClaim { data: DIGEST, epoch: Epoch(4), started_ms });
    let lineage = |restore| Message::Lineage(Lineage { lossless_since: Epoch(4), restore });
    let holds = |has_accepted_loss| {
        let claim = RecoveryClaim { last: Zxid(-2), hidden: Zxid(9), has_accepted_loss };
        Message::Holds { report: DataReport { claim, current_epoch: Epoch(4) }, round: 6 }
    };
    vec![
        (Message::Ends { floor: Zxid(5), fingerprint: Some(9) }, ROUTES, 5, [7, 0, 0x1_0000_0009, 5]),
        (Message::Ends { floor: Zxid(5), fingerprint: None }, ROUTES, 5, [7, 0, 0, 5]),
        (Message::Common { zxid: Zxid(5), fingerprint: Some(u32::MAX), is_established: false }, ROUTES, 6, [7, 0, 0x1_ffff_ffff, 5]),
        (Message::Common { zxid: Zxid(5), fingerprint: None, is_established: true }, ROUTES, 6, [7, 0, 0x2_0000_0000, 5]),
        (Message::Diverged { is_established: true }, ROUTES, 7, [7, 0, 0x2_0000_0000, 0]),
        (Message::LeaderTree(DIGEST), &[FromLeader], 8, [7, 0, -1, 5]),
        (Message::UnusedRestore(DIGEST), &[FromLearner], 8, [7, 0, -1, 5]),
        (restored(None), &[ElectionPort], 8, [4, -1, -1, 5]),
        (restored(Some(0)), &[ElectionPort], 8, [4, 0, -1, 5]),
        (Message::DigestMismatch(Difference { own: DIGEST, leader: 11 }), ROUTES, 9, [7, 11, -1, 5]),
        (holds(false), ROUTES, 21, [4, 6, 9, -2]),
        (holds(true), ROUTES, 22, [4, 6, 9, -2]),
        (Message::SoleVoter { round: 6 }, ROUTES, 23, [7, 6, 0, 0]),
        (Message::SupportsDigestVote, &[FromLeader], 24, [7, 0, 0, 0]),
        (Message::DigestVoteRequest, &[FromLearner, ElectionPort], 24, [7, 0, 0, 0]),
        (Message::RejectsDigest(DigestRejection { digest: DIGEST, is_suspect: false }), &[FromLearner, FromLeader], 25, [7, 0, -1, 5]),
        (Message::RejectsDigest(DigestRejection { digest: DIGEST, is_suspect: true }), ROUTES, 26, [7, 0, -1, 5]),
        (Message::Loss(Zxid(5)), ROUTES, 31, [7, 0, 0, 5]),
        (Message::WasStandalone, ROUTES, 32, [7, 0, 0, 0]),
        (lineage(None), &[FromLeader], 35, [4, -1, 0, 0]),
        (lineage(Some((DIGEST, 0))), &[FromLeader], 35, [4, 0, -1, 5]),
    ]
}

fn sent_frame(output: Output) -> Vec<u8> {
    let Output::Failover(FailoverOp::Signal { signal, .. }) = output else { panic!("not a signal: {output:?}") };
    signal.encode().to_vec()
}

#[test]
fn every_signal_has_its_released_bytes_on_each_route() {
    for (message, routes, code, longs) in [failover(), recovery()].concat() {
        let bytes = frame(code, longs);
        assert_eq!(message.packet(EPOCH), packet_of(bytes.clone()), "{message:?}");
        for route in ROUTES {
            let decoded = SignalFields::decode(&bytes).and_then(|fields| Message::decode(fields, *route));
            assert_eq!(decoded == Some(message), routes.contains(route), "{message:?} on {route:?}");
        }
        if routes.contains(&ElectionPort) {
            assert_eq!(sent_frame(message.output(PEER, EPOCH)), bytes, "{message:?}");
        }
        assert!((0..SIGNAL_BYTES).all(|length| SignalFields::decode(&bytes[..length]).is_none()));
        assert_eq!(Notification::decode(&bytes.into()), Err(NotificationError::UnknownState { code: MARK }));
    }
}

#[test]
fn a_report_before_a_vote_is_stamped_with_the_round() {
    for (message, code, value, zxid) in
        [(Message::Diverged { is_established: false }, 7, 0, 0), (Message::Loss(Zxid(5)), 31, 0, 5), (Message::WasStandalone, 32, 0, 0)]
    {
        assert_eq!(sent_frame(message.output_before_vote(PEER, 6)), frame(code, [0, 6, value, zxid]));
    }
}

/// A new message fails here until it has golden bytes, and also if the two directions use different codes or fields for it.
#[test]
fn every_message_that_decodes_has_golden_bytes_and_round_trips() {
    let golden = [failover(), recovery()].concat();
    for (code, &route) in (0..100).flat_map(|code| ROUTES.iter().map(move |route| (code, route))) {
        for value in [0, 1, 3 << 32] {
            let fields = SignalFields { code, epoch: EPOCH, stamp: 3, value, zxid: Zxid(5) };
            let Some(message) = Message::decode(fields, route) else { continue };
            let encoded = message.encode(EPOCH);
            assert_eq!(encoded.code, code, "{message:?}");
            assert_eq!(Message::decode(encoded, route), Some(message));
            assert!(golden.iter().any(|(_, routes, known, _)| *known == code && routes.contains(&route)), "{message:?} on {route:?}");
        }
    }
}
