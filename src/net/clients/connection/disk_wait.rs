//! Pauses a connection while the disk store fetches znodes. A request whose znodes are not cached stays in the read buffer, along with all
//! later requests, so that the request order is preserved.

use std::sync::Arc;

use super::pause::Pause;
use super::{Connection, State};
use crate::net::fetcher::{FetchGuard, Fetcher, Priority, Rounds};
use crate::proto::op_code::{OpCode, OpKind};
use crate::request::needs::add_needs;
use crate::request::streamed_reply::Gap;
use crate::tree::data_tree::DataTree;
use crate::tree::disk::Fetch;

/// Maximum number of later pipelined requests whose znodes are prefetched along with those of the waiting request.
const LOOK_AHEAD_REQUESTS_MAX: usize = 128;

/// The state of a connection's fetches from the disk store.
#[derive(Default)]
pub(super) struct DiskWait {
    /// Cancels the last fetch when the connection is dropped. A client that times out repeats its requests on a new connection, so
    /// abandoned fetches would pile up.
    guard: Option<FetchGuard>,
    /// The progress of the fetches for the first request in the read buffer.
    rounds: Rounds,
    /// Number of buffered requests that needed a fetch and have not yet been counted as cache misses.
    misses: u64,
    /// The parts of the current reply that must be streamed from disk. `Some` only while executing a read whose reply may be streamed.
    pub(super) gaps: Option<Vec<Gap>>,
}

impl DiskWait {
    /// Resets the fetch progress, because the first buffered request is ready to run.
    pub(super) fn end_rounds(&mut self) {
        self.rounds = Rounds::default();
    }
}

impl Connection {
    /// Starts a fetch if the first of `requests` needs znodes that are not cached. Returns true if so; the connection is then paused until
    /// the fetch completes.
    pub(super) fn begin_fetch<'a>(
        &self,
        state: &mut State,
        fetcher: &Fetcher,
        tree: &DataTree,
        mut requests: impl Iterator<Item = (OpCode, &'a [u8])>,
    ) -> bool {
        let Some((op, body)) = requests.next() else { return false };
        let mut fetch = Fetch::default();
        add_needs(tree, op, body, &mut fetch);
        // A request may need several fetches. Only its first fetch also loads the znodes of the requests pipelined behind it.
        let look_ahead = if state.disk.rounds.is_first() { LOOK_AHEAD_REQUESTS_MAX } else { 0 };
        if fetch.is_empty() || !state.disk.rounds.should_fetch(&fetch) {
            state.disk.end_rounds();
            return false;
        }
        let mut misses = 1;
        for (op, body) in requests.take(look_ahead) {
            let before = fetch.len();
            add_needs(tree, op, body, &mut fetch);
            misses += u64::from(fetch.len() > before);
        }
        state.pause(Pause::Disk);
        state.disk.misses = state.disk.misses.max(misses);
        state.heard(self.context.now_ms());
        let table = Arc::clone(&self.context.table);
        let id = self.id();
        let priority = if op.kind() == OpKind::Write { Priority::Normal } else { Priority::Low };
        state.disk.guard = Some(fetcher.fetch(fetch, priority, move || {
            if let Some(connection) = table.get(id) {
                connection.end_disk_wait(&mut connection.state.lock());
            }
        }));
        true
    }

    pub(super) fn end_disk_wait(&self, state: &mut State) {
        state.heard(self.context.now_ms());
        self.resume(state, Pause::Disk);
    }

    /// Adds `requests` executed requests to the znode cache's metrics: as misses if they needed a disk read, and otherwise as hits.
    pub(super) fn count_hits(&self, state: &mut State, requests: u64) {
        let stats = &self.context.stats.fetches;
        let misses = state.disk.misses.min(requests);
        state.disk.misses -= misses;
        stats.hits.add(requests - misses);
        if misses > 0 {
            stats.misses.add(misses);
        }
    }
}
