//! Passes packets from other servers to the replica. During startup it buffers them, because the replica cannot send replies yet.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::ids::ServerId;
use crate::net::Inbox;
use crate::net::peers::{PeerInbox, QueueingInbox};
use crate::replica::Input;
use crate::server::node::Node;
use crate::zab;

/// The server stops reading from other servers while more than this many inputs are queued for the replica.
pub(crate) const INBOX_INPUTS_MAX: usize = 20_000;

pub(super) struct BufferedInbox {
    node: Arc<Node>,
    /// The inputs that arrived before `open` was called; `None` afterwards.
    early: Mutex<Option<Vec<Input>>>,
}

impl BufferedInbox {
    pub(super) fn new(node: Arc<Node>) -> Self {
        Self { node, early: Mutex::new(Some(Vec::new())) }
    }

    /// Submits `first` to the replica, followed by the inputs buffered during startup. Later inputs are not buffered.
    pub(super) fn open(&self, mut first: Vec<Input>) {
        first.extend(self.early.lock().take().unwrap_or_default());
        self.node.submit(first);
    }
}

impl QueueingInbox for BufferedInbox {
    fn enqueue(&self, inputs: Vec<zab::Input>) {
        let inputs = inputs.into_iter().map(Input::Zab);
        match &mut *self.early.lock() {
            Some(early) => early.extend(inputs),
            None => self.node.enqueue(inputs.collect()),
        }
    }

    fn may_read_with_backlog(&self, waiting_bytes: usize) -> bool {
        self.node.may_read_from_leader(waiting_bytes) && self.node.has_capacity_for_backlog()
    }
}

impl PeerInbox for BufferedInbox {
    fn submit(&self, inputs: Vec<zab::Input>) {
        let inputs = inputs.into_iter().map(Input::Zab);
        if let Some(early) = &mut *self.early.lock() {
            early.extend(inputs);
            return;
        }
        self.node.submit(inputs.collect());
    }

    fn is_full(&self) -> bool {
        self.node.is_log_full() || self.node.inbox_count() > INBOX_INPUTS_MAX
    }

    fn note_election_port(&self, sid: ServerId, is_open: bool) {
        self.node.with_replica(|replica| replica.note_election_port(sid, is_open));
    }

    fn may_read_from_leader(&self) -> bool {
        self.node.has_capacity_for_backlog()
    }
}
