//! Streams a large reply from the disk store in chunks, no faster than the client reads it, so that the reply is never in memory all at
//! once.
//!
//! Until the reply is complete, the connection executes no request and holds back watch events, which would otherwise land inside the
//! reply.

use std::sync::Arc;

use super::pause::Pause;
use super::{Connection, Phase, State};
use crate::findings::Code;
use crate::ids::ConnectionId;
use crate::net::clients::context::Context;
use crate::net::clients::memory_use::Share;
use crate::net::fetcher::{DiskJob, Fetcher, NextStep, Priority};
use crate::replica::Shared;
use crate::request::streamed_reply::{Gap, StreamedReply};
use crate::tree::data_tree::DataTree;

/// Reading from disk pauses while more than this many bytes of the reply are unsent.
const UNSENT_BYTES_MAX: usize = 256 << 10;
/// No new stream starts while all streamed replies together use more than this multiple of the multiRead reply limit.
const STREAMS_PER_REPLY_MAX: usize = 4;
/// A slow client is disconnected if a stream lasts longer than this, because the storage engine must keep old files while a stream reads
/// them.
const STREAM_MS_MAX: i64 = 10 * 60_000;

struct ReplyStream {
    context: Arc<Context>,
    connection: ConnectionId,
    reply: StreamedReply,
    piece: Vec<u8>,
    is_complete: bool,
    began_ms: i64,
    /// When a chunk was last added to the output queue.
    progress_ms: i64,
    share: Share,
}

impl Context {
    /// Whether streamed replies have reached their memory limit.
    pub(super) fn are_streams_exceeded(&self) -> bool {
        self.stats.streams.bytes() > STREAMS_PER_REPLY_MAX * self.reply_bytes_max().min(self.stats.budget.capacity() / 16)
    }
}

impl State {
    /// Allows the next read to omit large parts of its reply (gaps), which [`Connection::stream_reply`] later reads from disk. Holds back
    /// new output, so that the incomplete reply stays unsent in a buffer of its own.
    pub(super) fn expect_gaps(&mut self) {
        self.output.hold();
        self.disk.gaps = Some(Vec::new());
    }
}

impl Connection {
    /// Starts streaming the reply that was just built, if parts of it (gaps) must still be read from disk. Those parts come from a
    /// point-in-time view of `tree`. [`State::expect_gaps`] must have been called before the reply was built.
    pub(super) fn stream_reply(&self, state: &mut State, fetcher: &Fetcher, tree: &DataTree) {
        let Some(gaps) = state.disk.gaps.take().filter(|gaps| !gaps.is_empty() && state.phase != Phase::Closed) else {
            return state.output.release();
        };
        let frame = std::mem::take(state.output.queue());
        let context = Arc::clone(&self.context);
        let now_ms = self.context.now_ms();
        let mut share = Share::default();
        let layer_bytes = tree.disk_figures().map_or(0, |figures| figures.layer_bytes as usize);
        share.set(&context.stats.streams, UNSENT_BYTES_MAX + frame.len() + layer_bytes);
        context.stats.fetches.streamed_replies.inc();
        context.stats.metrics.counters.response_bytes.add(Gap::total_bytes(&gaps));
        state.pause(Pause::Disk);
        let reply = StreamedReply::new(tree.freeze().expect("only the disk store leaves gaps"), frame, gaps);
        let connection = self.id();
        let stream =
            ReplyStream { context, connection, reply, piece: Vec::new(), is_complete: false, began_ms: now_ms, progress_ms: now_ms, share };
        fetcher.queue(Box::new(stream), Priority::Low);
    }
}

impl DiskJob for ReplyStream {
    fn read(&mut self) {
        self.is_complete = self.reply.next_piece(&mut self.piece);
    }

    fn deliver(&mut self, _: &Shared) -> NextStep {
        let Some(connection) = self.context.table.get(self.connection) else { return NextStep::Done };
        let mut state = connection.state.lock();
        let now_ms = self.context.now_ms();
        if state.phase == Phase::Closed {
            return NextStep::Done;
        }
        if !self.piece.is_empty() {
            self.progress_ms = now_ms;
            state.output.insert(std::mem::take(&mut self.piece).into());
            connection.count_memory(&mut state);
            connection.wake.notify_one();
        }
        if self.is_complete {
            state.output.release();
            connection.end_disk_wait(&mut state);
            return NextStep::Done;
        }
        if state.output.sealed_bytes() <= UNSENT_BYTES_MAX {
            state.heard(now_ms);
            return NextStep::Read(Priority::Low);
        }
        let timeout_ms = state.session.as_ref().map_or(0, |session| i64::from(session.timeout_ms()));
        if now_ms - self.progress_ms <= timeout_ms && now_ms - self.began_ms <= STREAM_MS_MAX {
            return NextStep::Deliver;
        }
        let reason = format!("client does not read its replies (waited {} ms)", now_ms - self.began_ms);
        connection.report_close(&state, Code::ClientMemory, &reason);
        self.context.stats.metrics.own.paddock_slow_readers_closed.inc();
        connection.drop_output(&mut state);
        NextStep::Done
    }
}

impl Drop for ReplyStream {
    fn drop(&mut self) {
        self.share.set(&self.context.stats.streams, 0);
    }
}
