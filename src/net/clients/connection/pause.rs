//! Pauses and resumes request processing on a connection. The table lists everything that a connection's task can wait for. A tenant is one
//! application's clients, and the write window limits the outstanding writes of heavy (high-load) tenants.
//!
//! | the task waits for | `Wait` | `Pause` | woken by |
//! |---|---|---|---|
//! | bytes from the client | `Input` | | the event loop |
//! | space in its socket | `Writable` | any | the event loop or its own timer; a thread that finds the socket full tells the task (`written`) |
//! | memory to read ahead while its socket is full | `Writable` | any | its own timer |
//! | other tasks to run | `Turn` | | nothing: the task is already in the run queue |
//! | memory, a leader, a lease, the end of a disk store write stall | `Retry` | | its own timer |
//! | the permit for slow requests | `Permit` | | the holder (`SlowPermit`), or the connection that leaves the queue before it |
//! | the answer to a slow four-letter word | `Wake` | | the thread that answers (`answer_queued_word`) |
//! | its tenant's rate limit | `Held` | | its own timer; the event loop, for pings; a configuration reload |
//! | space in the heavy tenants' write window | `Held` | | the thread that frees the space (`WriteWindow::release`), or its own timer |
//! | its session to open, with requests already buffered | `Input`, `Wake` | [`Pause::Handshake`] | the replica's thread (`opened`) |
//! | its pending requests | `Wake` | [`Pause::Backlog`] | the thread that applies the last write (`complete_write`) |
//! | its unsent replies | `Wake` | [`Pause::Backlog`] | the thread that writes the last byte (`written`) |
//! | the next leader | `Wake` | [`Pause::Backlog`] | the replica's thread (`unsuspend`) |
//! | a fetch, or a streamed reply | `Wake` | [`Pause::Disk`] | the cache thread or a fetch thread (`end_disk_wait`) |
//!
//! Closing the connection always wakes the task. A pause must begin and end under the connection's state lock, so that no wake-up is lost
//! between deciding to wait and waiting.

use super::{Connection, Phase, State};

/// The reason for a pause.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pause {
    /// The replica is creating or resuming the session.
    Handshake,
    /// Pending requests or unsent replies have reached a limit, or the next request is a slow read that must wait for all pending writes.
    Backlog,
    /// The disk store is reading data for this connection. No request is executed, and the client counts as alive.
    Disk,
}

impl State {
    /// Starts a pause. An existing [`Pause::Disk`] is kept, because the task rechecks all other conditions when that pause ends.
    pub(super) fn pause(&mut self, reason: Pause) {
        if self.pause != Some(Pause::Disk) {
            self.pause = Some(reason);
        }
    }

    /// Whether the connection must stop reading requests until another thread wakes it.
    pub(super) fn must_wait(&self) -> bool {
        !self.has_capacity()
            || self.is_suspended
            || match self.pause {
                Some(Pause::Disk) => true,
                Some(Pause::Backlog) => !self.pending.is_empty(),
                Some(Pause::Handshake) | None => false,
            }
    }
}

impl Connection {
    /// Holds an open connection through a leader change. No request is executed, and newly queued output is held back, because it may
    /// reflect txns that are never committed. If the connection is not open, closes it and returns false; the caller must then call
    /// [`Self::leave`].
    pub(crate) fn suspend(&self) -> bool {
        let mut state = self.state.lock();
        if !std::mem::replace(&mut state.is_suspended, true) {
            state.output.hold();
        }
        if state.phase != Phase::Open {
            state.phase = Phase::Closed;
            self.wake.notify_one();
        }
        state.phase == Phase::Open
    }

    /// Resumes a connection that was suspended for a leader change. The caller must then call [`Self::flush`] to send the held-back output.
    pub(crate) fn unsuspend(&self) {
        let mut state = self.state.lock();
        if state.phase != Phase::Closed && std::mem::take(&mut state.is_suspended) {
            state.output.release();
            state.pause.take_if(|pause| *pause == Pause::Backlog);
            self.wake.notify_one();
        }
    }

    /// Ends the pause and wakes the task, if the pause has this reason.
    pub(super) fn resume(&self, state: &mut State, reason: Pause) {
        if state.pause == Some(reason) {
            state.pause = None;
            self.wake.notify_one();
        }
    }
}
