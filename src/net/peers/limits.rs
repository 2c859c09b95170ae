//! Limits and timeouts for peer connections. They bound the memory and work that another server, or a host posing as one, can consume.

use std::time::Duration;

/// Maximum size in bytes of an election port frame (`QuorumCnxManager.PACKETMAXSIZE`).
pub(crate) const ELECTION_FRAME_BYTES_MAX: usize = 512 << 10;

/// Maximum size in bytes of the address list in an election handshake (`QuorumCnxManager.maxBuffer`).
pub const GREETING_ADDRESS_BYTES_MAX: usize = 2048;

/// Maximum number of one server's addresses that are dialed in parallel.
pub(crate) const DIALED_ADDRESSES_MAX: usize = 16;

/// Maximum number of IP addresses that one dial tries, even if every DNS lookup returns new ones.
pub(super) const DIAL_TARGETS_MAX: usize = DIALED_ADDRESSES_MAX * DIALED_ADDRESSES_MAX;

/// Once one address of a server has answered with a failure, its other addresses have this long to accept a TCP connection. This
/// allows for one lost SYN, which TCP retransmits after a second.
pub(super) const SILENT_ADDRESS_WAIT: Duration = Duration::from_millis(1500);

/// Pause before an address that refused a connection is tried again, while another address of the same server has not answered.
pub(super) const REFUSED_ADDRESS_PAUSE: Duration = Duration::from_millis(50);

/// Maximum number of concurrent DNS lookups for configured members. Each blocks a thread, for up to 30 seconds if DNS is down.
pub(crate) const MEMBER_LOOK_UPS_MAX: usize = 32;

/// Maximum number of concurrent DNS lookups for host names outside the configuration, such as those in election handshakes.
pub(crate) const OTHER_LOOK_UPS_MAX: usize = 4;

/// Maximum number of cached host names outside the configuration.
pub(crate) const OTHER_NAMES_MAX: usize = 64;

/// How long to wait for a fresh DNS result before using cached addresses, which may belong to another server by now.
pub(crate) const LOOK_UP_HEAD_START: Duration = Duration::from_millis(50);

/// Minimum interval between two DNS lookups of the same name, whether the first succeeded or failed.
pub(crate) const LOOK_UP_PAUSE: Duration = paddock_dial::cache::LOOKUP_PAUSE;

/// Interval at which a dial repeats its DNS lookups while an address is silent.
pub(super) const LOOK_UP_REPEAT: Duration = Duration::from_secs(1);

/// Age at which a member's cached addresses are refreshed in the background.
pub(crate) const LOOK_UP_REFRESH: Duration = Duration::from_secs(60);

/// Interval at which a failed DNS lookup of a member's name is retried in the background.
pub(crate) const LOOK_UP_RETRY: Duration = Duration::from_secs(5);

/// Maximum number of connections per port that have not completed their handshake. One more evicts the oldest. Each port
/// also allows one for each learner that could still connect.
pub const PENDING_HANDSHAKES_MAX: usize = 64;

/// Maximum number of election connections from servers outside the configuration, such as observers that the voters do not list.
pub const OUTSIDERS_MAX: usize = LEARNERS_MAX;

/// Maximum number of connected learners. Further connections are closed.
pub const LEARNERS_MAX: usize = 256;

/// How many followers are accepted beyond [`LEARNERS_MAX`], so that observers cannot keep a leader from its quorum.
pub(super) const EXTRA_FOLLOWERS_MAX: usize = 32;

/// Maximum payload size in bytes of a learner's first packet. Known versions send 20, 28 or 36 bytes.
pub(crate) const FIRST_PACKET_DATA_BYTES_MAX: usize = 1 << 10;

/// Payloads up to this size in bytes are accepted from members regardless of the local `jute.maxbuffer`. Members may have different limits,
/// and a member that rejected a committed txn could never catch up.
pub(crate) const MEMBER_PACKET_DATA_BYTES_MIN: usize = 64 << 20;

/// Maximum size of a packet excluding its payload, that is, of the header and the client's authentication ids.
pub(crate) const PACKET_BYTES_BEYOND_DATA: usize = 1 << 20;

/// Bytes read from a socket at once.
pub(crate) const READ_BYTES: usize = 64 << 10;

/// A connection is closed when its output queue exceeds this many bytes.
pub(crate) const LINK_QUEUE_BYTES_MAX: usize = 256 << 20;

/// Maximum memory of all learners' output queues: one half for the followers, and one half for the observers.
pub(crate) const LEARNERS_QUEUE_BYTES_MAX: usize = 1 << 30;

/// The memory of all learners' output queues is checked whenever this many bytes have been queued.
pub(super) const QUEUE_CHECK_BYTES: usize = 1 << 20;

/// Maximum unsent bytes in the kernel's buffer for an observer, which counts towards a cgroup's memory. Bytes in flight are not limited.
pub(super) const OBSERVER_UNSENT_BYTES_MAX: u32 = 128 << 10;

/// Maximum bytes of history that a follower queues at once while synchronizing an observer. This is in addition to
/// `observerMaster.sizeLimit`, which bounds the txns committed in the meantime.
pub(crate) const OBSERVER_HISTORY_BYTES_MAX: usize = 40 << 20;

/// Low-water mark: more history or snapshot data is queued only while a connection's output queue is below this size.
pub(crate) const LINK_QUEUE_BYTES_LOW_WATER: usize = 1 << 20;

/// Size of the largest output buffer that a connection keeps for reuse. It is enough for a batch of proposals on a busy connection.
pub(crate) const LINK_BUFFER_BYTES_KEPT: usize = 256 << 10;

/// Like [`LINK_BUFFER_BYTES_KEPT`], for a connection to an observer.
pub(super) const OBSERVER_BUFFER_BYTES_KEPT: usize = 32 << 10;

/// Packets batched for other servers are moved to their connections' output queues once the batch reaches this many bytes.
pub(crate) const OUTBOX_BYTES_MAX: usize = 256 << 10;

/// Shortest and longest pause between attempts to connect to the election port of a server. The first attempt is made at once.
pub const DIAL_PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

/// Minimum interval between connection attempts when there is a vote to send or the peer has asked for a connection.
pub(crate) const DIAL_SPACING: Duration = Duration::from_millis(5);

/// An election connection must be opened by the server with the larger id. The other server asks it to connect, and waits this long before
/// asking again.
pub const CALL_BACK_WAIT: Duration = Duration::from_millis(200);

/// Number of attempts to connect to a leader before the failure is reported to the replica (`Learner.connectToLeader`).
pub(crate) const LEADER_DIALS: u32 = 5;

/// Initial delay between attempts to connect to a leader. The delay doubles up to `leaderConnectDelayDuringRetryMs`.
pub(crate) const LEADER_DIAL_PAUSE: Duration = Duration::from_millis(2);

/// How long a closing connection may spend sending its output queue. The same timeout then applies to draining its input.
pub(crate) const CLOSE_WAIT: Duration = Duration::from_millis(500);

/// Pause after an accept that failed for want of resources, and between checks of a full inbox.
pub(crate) const RESOURCE_PAUSE: Duration = Duration::from_millis(1);

/// Pause between attempts to bind the election port (`QuorumCnxManager.Listener`).
pub(crate) const BIND_PAUSE: Duration = Duration::from_secs(1);

/// Pause between attempts to bind the quorum port.
pub(crate) const QUORUM_BIND_PAUSE: Duration = Duration::from_millis(20);

/// Number of threads in the peer connections' event loop. If one waits for the disk and another runs the replica, the third still answers
/// heartbeats.
pub(super) const LINK_THREADS: usize = 3;
