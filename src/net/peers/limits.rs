//! Limits on the memory and work that other servers can cause, or clients that pretend to be servers.

use std::time::Duration;

/// Longest frame of the election port, bytes (`QuorumCnxManager.PACKETMAXSIZE`).
pub const ELECTION_FRAME_BYTES_MAX: usize = 512 << 10;

/// Longest text of addresses in a handshake, bytes (`QuorumCnxManager.maxBuffer`).
pub const GREETING_ADDRESS_BYTES_MAX: usize = 2048;

/// Addresses of one server that are dialed at once.
pub const DIALED_ADDRESSES_MAX: usize = 16;

/// Names of the configuration that are looked up at once. Each takes a thread, for up to half a minute when no name server answers.
pub const MEMBER_LOOK_UPS_MAX: usize = 32;

/// Names outside the configuration, from greetings, that are looked up at once.
pub const OTHER_LOOK_UPS_MAX: usize = 4;

/// Names outside the configuration whose addresses are kept.
pub const OTHER_NAMES_MAX: usize = 64;

/// Time for a new look-up before the last addresses of a name are used: they may belong to another server by now.
pub const LOOK_UP_HEAD_START: Duration = Duration::from_millis(50);

/// Time for which an answer counts as new, or a failed look-up is not repeated.
pub const LOOK_UP_PAUSE: Duration = Duration::from_millis(250);

/// Age of an address at which a name of the configuration is looked up again without need.
pub const LOOK_UP_REFRESH: Duration = Duration::from_secs(60);

/// Pause before a name of the configuration that could not be looked up is tried again without need.
pub const LOOK_UP_RETRY: Duration = Duration::from_secs(5);

/// Connections of a port before their handshake; a further one closes the oldest.
pub const PENDING_HANDSHAKES_MAX: usize = 64;

/// Servers outside the configuration that may connect to the election port, for instance before they join.
pub const OUTSIDERS_MAX: usize = 64;

/// Connections of learners; a further one is closed.
pub const LEARNERS_MAX: usize = 256;

/// Content of the first packet of a learner, bytes. The known ones take 20, 28 or 36.
pub const FIRST_PACKET_DATA_BYTES_MAX: usize = 1 << 10;

/// Content of a packet of another member that is accepted whatever `jute.maxbuffer` is here, bytes: members may have different limits, and one
/// that cannot read what is committed is lost.
pub const MEMBER_PACKET_DATA_BYTES_MIN: usize = 64 << 20;

/// Most bytes of a packet beside its content: its header and the authentication ids of a client.
pub const PACKET_BYTES_BEYOND_DATA: usize = 1 << 20;

/// Bytes read from a socket at once.
pub const READ_BYTES: usize = 64 << 10;

/// Bytes in the output queue of a link above which it is closed.
pub const LINK_QUEUE_BYTES_MAX: usize = 256 << 20;

/// Bytes in the output queues of all learners. The limit of one learner is its share of this, or [`LINK_QUEUE_BYTES_MAX`] if that is less.
pub const LEARNERS_QUEUE_BYTES_MAX: usize = 1 << 30;

/// Bytes of history, from memory or from disk, that a follower queues for an observer at once. They do not count for
/// `observerMaster.sizeLimit`, which bounds the txns committed meanwhile.
pub const OBSERVER_HISTORY_BYTES_MAX: usize = 40 << 20;

/// Bytes in the output queue of a link below which more of a history or of a snapshot is queued.
pub const LINK_QUEUE_BYTES_ROOM: usize = 1 << 20;

/// Largest buffer that a link keeps for its next packets, bytes: enough for the proposals of a busy link.
pub const LINK_BUFFER_BYTES_KEPT: usize = 256 << 10;

/// Bytes of packets that are collected before they are passed to their links.
pub const OUTBOX_BYTES_MAX: usize = 256 << 10;

/// Shortest and longest pause between attempts to connect to the election port of a server. The first attempt is made at once.
pub const DIAL_PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

/// Shortest pause before an urgent attempt: there is a vote to send, or the other server asked for the connection.
pub const DIAL_SPACING: Duration = Duration::from_millis(5);

/// Time for a server with a larger id to connect back before it is asked again.
pub const CALL_BACK_WAIT: Duration = Duration::from_millis(200);

/// Attempts to connect to a leader before the replica is informed (`Learner.connectToLeader`).
pub const LEADER_DIALS: u32 = 5;

/// Pause after the first of them, which doubles up to `leaderConnectDelayDuringRetryMs`.
pub const LEADER_DIAL_PAUSE: Duration = Duration::from_millis(2);

/// Time for a closing link to send its output queue, and again to drop remaining input.
pub const CLOSE_WAIT: Duration = Duration::from_millis(500);

/// Pause after an accept that failed for want of resources, and between checks of a full inbox.
pub const RESOURCE_PAUSE: Duration = Duration::from_millis(1);

/// Pause between attempts to bind the election port (`QuorumCnxManager.Listener`).
pub const BIND_PAUSE: Duration = Duration::from_secs(1);

/// Pause between attempts to bind the quorum port.
pub const QUORUM_BIND_PAUSE: Duration = Duration::from_millis(20);

/// Threads of the links' event loop: one may wait for the disk and one be in a long turn, and heartbeats are still answered.
pub(super) const LINK_THREADS: usize = 3;
