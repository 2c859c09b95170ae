//! ZooKeeper's variant of the Zab atomic broadcast protocol, also called the ordering core. It is a pure state machine over opaque txns,
//! and must use no clock, random source, file or socket, so that simulations run the same code as the server.
//!
//! Each server has one [`Zab`]. Call [`Zab::new`] with the state read from disk, then [`Zab::handle`] for each input, and
//! [`Zab::propose`] for each txn on a serving leader. Execute the outputs of each call in order before the next call. [`Zab::wake_ms`] says
//! when [`Input::Tick`] is due next. A standalone server runs the same code, as a leader with a quorum of one.
//!
//! Duties of the driver, the code that calls this module:
//!
//! * [`Output`] groups the effects by the part that carries them out, and says which input answers each.
//! * The applied state is changed by `Deliver`, `Truncate` and `InstallSnapshot` only. A snapshot for the disk may be taken of what is
//!   applied while [`Zab::is_serving`]: only then is it committed.
//! * Clients are served from `RoleChange::Serving` until `RoleChange::Looking`. A leader admits a client only after a quorum has
//!   answered it since the client connected, with a txn or by a `Sync`: the epoch may have been established with old acks.
//! * A read is answered only if the clock is not past the last `FailoverOp::Lease`. Otherwise it waits.
//! * Packets of one link arrive in order, each at most once. When a link breaks, packets in flight are lost. The driver closes a link whose
//!   queue of unsent bytes exceeds its limit.
//! * When [`Zab::accepted_copy`] returns a zxid, the driver truncates the corrupt data files at that zxid and restarts the server.
//! * The driver reports [`Input::LocalHealth`] every `Timing::report_interval_ms`, and [`Input::LinkBusy`]. Without `LocalHealth`, health
//!   checks are off.
//! * On the election port, the driver may drop older notifications, but must deliver the newest one to each connected peer. A
//!   notification must not overtake a signal for which `Message::precedes_vote` is true.

mod core;
mod disk_op;
mod election;
mod eligibility;
#[cfg(test)]
mod fixture;
mod health;
mod history;
mod input;
mod leader;
mod learner;
mod master;
mod membership;
mod membership_record;
mod move_records;
mod output;
mod quorum;
mod reconfiguration;
mod timing;
mod tree_limits;
mod volume_limits;
mod vote_delay;
mod wire;
#[allow(clippy::module_inception)]
mod zab;

pub use core::{Recovered, Settings};
pub use disk_op::{AdoptedEpoch, Discarded, DiskOp, KeepReason};
pub use election::RestoreWait;
pub(crate) use eligibility::LossEstimate;
pub(crate) use eligibility::data_loss;
pub use eligibility::{ReadableCopy, RecoveryCause, RestoreRecord, StartFindings};
pub use health::LocalHealth;
pub use health::placement::Placement;
pub use health::report::HealthFault;
pub use history::{HistoryLimits, follows};
pub use input::{HistorySlice, Input, LinkId, SyncId};
pub(crate) use leader::LearnerCounts;
pub(crate) use leader::restore_point::RestorePoint;
pub use leader::transfer::TRANSFER_LIMIT_MS;
pub use learner::answer_ping;
pub(crate) use learner::sync::UNCOMMITTED_BYTES_MAX;
pub(crate) use master::failed_syncs::{FailedSync, SyncFailure};
pub(crate) use master::progress::LearnerProgress;
pub(crate) use master::traffic::ObserverTraffic;
pub use membership::{Configuration, ConfigurationReader, Membership};
pub use membership_record::{MembershipRecord, MembershipWait};
pub use output::{CloseReason, ConfigurationChange, FailoverEvent, FailoverOp, LearnerOp, NetworkOp, Output, Reason, RoleChange, SyncMode};
pub use quorum::QuorumVerifier;
pub use timing::Timing;
pub use wire::authinfo::AuthInfo;
pub use wire::message::{Message, Route, Signal};
pub(crate) use wire::notification::{CONFIG_BYTES_MAX, NotificationError};
pub use wire::notification::{NOTIFICATION_VERSION, Notification, ServerState, Vote};
pub(crate) use wire::packet::packet_length;
pub use wire::packet::{Introduction, Packet, PacketError, SessionPacket, SessionPacketKind};
pub(crate) use wire::payloads::TreeMemoryLimit;
pub use wire::payloads::{DataReport, Difference, MoveCause, RecoveryClaim, TransferRefusal, TreeDigest};
pub use zab::{DurableState, Zab};
