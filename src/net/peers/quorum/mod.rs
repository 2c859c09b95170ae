//! The connections on the quorum and observer master ports, which carry packets and snapshots between a leader and its learners.

mod checksums;
pub(super) mod decoder;
mod fan_out;
mod history_steps;
mod leader_link;
mod learner_link;
pub(super) mod learner_queues;
mod link;
pub(super) mod links;
pub(super) mod outbox;
mod packet_reader;
mod probe;
mod queue_group;
mod snapshot;
