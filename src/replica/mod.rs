//! One server as a deterministic state machine that combines Zab, request processing, sessions and the tree.
//!
//! The replica must never access a clock, file or socket. It takes inputs and emits effects, so simulations run the production code.
//!
//! One call of [`Replica::handle`] is a *turn*. It dispatches each input to the current role: `leader/`, `learner/` or `read_only.rs`. A
//! role's state is dropped when the role ends. The state in `common.rs` and the suspended connections in `clients/kept.rs` survive.

mod apply;
mod clients;
mod common;
mod configuration;
mod effects;
mod input;
mod leader;
mod learner;
mod prefetch;
mod read_only;
#[allow(clippy::module_inception)]
mod replica;
mod restore;
mod role;
mod session_packets;
mod shared;
mod step;
#[cfg(test)]
mod tests;
mod turn;

pub use clients::local_sessions::LocalSessions;
pub use configuration::{READER, configuration};
pub use effects::{CloseCause, Effects, View};
pub use input::{Input, Now, Request};
pub use replica::{Replica, ReplicaSettings};
pub use restore::Restored;
pub(crate) use session_packets::forwarded_request;
pub use shared::Shared;
