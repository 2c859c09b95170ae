//! Replica: the ordering core, requests, sessions and the tree as one state machine. Inputs in, effects out.
//!
//! It reads no clock, file or socket. The server gives it inputs and carries out its effects, and so does a simulation.
//!
//! [`Replica::handle`] (`turn.rs`) dispatches each input to the role of the server: a leader (`leading.rs`, and `learner_requests.rs` for its
//! learners), a learner (`learning.rs`, and `relay.rs` for observers behind a follower), or a server in read-only mode (`read_only.rs`). The
//! state of a role ends with it, but for the connections of `kept.rs`; `common.rs` has the state of all roles.
//! `step.rs` is the context of an input.

mod apply;
mod check_proposal;
mod common;
mod configuration;
mod digest_check;
mod effects;
mod input;
mod isolation;
mod kept;
mod leading;
mod learner_requests;
mod learning;
mod local_sessions;
mod moves;
mod prefetch;
mod propose;
mod read_only;
mod reconfig;
mod relay;
#[allow(clippy::module_inception)]
mod replica;
mod restore;
mod role;
mod session_packets;
mod shared;
mod step;
mod syncs;
mod turn;
mod unanswered;

#[cfg(test)]
mod defect_tests;
#[cfg(test)]
mod ensemble_tests;
#[cfg(test)]
mod hostile_tests;
#[cfg(test)]
mod kept_tests;
#[cfg(test)]
mod local_session_tests;
#[cfg(test)]
mod observer_master_tests;
#[cfg(test)]
mod size_limit_tests;
#[cfg(test)]
mod testing;

pub use configuration::{READER, configuration};
pub use effects::{CloseCause, Effects, View};
pub use input::{Input, Now, Request};
pub use local_sessions::LocalSessions;
pub use replica::{Replica, ReplicaSettings};
pub use restore::Restored;
pub use session_packets::forwarded_request;
pub use shared::Shared;
