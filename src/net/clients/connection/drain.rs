//! Closes client connections gracefully, between two requests, when the server shuts down.

use super::pause::Pause;
use super::{Connection, Pending, Phase};

impl Connection {
    /// Closes the connection after answering the requests in progress. Later requests are ignored. Returns false if the caller must try
    /// again, because the session is still being opened or a disk read is in progress.
    pub(crate) fn close_between_requests(&self) -> bool {
        let mut state = self.state.lock();
        if state.phase == Phase::Connecting || state.pause == Some(Pause::Disk) {
            return false;
        }
        if state.phase == Phase::Open && !state.has_final_request {
            if state.pending.is_empty() {
                state.begin_closing();
                self.wake.notify_one();
            } else {
                state.pending.push_back(Pending::Ready { frame: Vec::new(), closes: true });
                state.has_final_request = true;
            }
        }
        true
    }

    /// Whether the connection is still waiting for the client's ConnectRequest.
    pub(crate) fn awaits_handshake(&self) -> bool {
        self.state.lock().phase == Phase::AwaitingConnect
    }

    /// Whether the connection has a session or is opening one, and is not closed.
    #[must_use]
    pub(crate) fn has_client(&self) -> bool {
        let state = self.state.lock();
        state.phase == Phase::Connecting || (state.session.is_some() && state.phase != Phase::Closed)
    }
}
