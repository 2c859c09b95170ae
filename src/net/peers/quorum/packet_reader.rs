//! Reads a quorum connection and converts the received bytes into batches of replica inputs.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::time::{Instant, sleep, timeout_at};

use super::checksums;
use super::decoder::{PacketDecoder, Space};
use super::link::{Link, LinkPhase};
use crate::net::peers::driver::PeerInbox;
use crate::net::peers::limits::RESOURCE_PAUSE;
use crate::net::socket::SocketReader;
use crate::zab::{Input, Packet, PacketError};

/// Maximum number of additional inputs for which a batch preallocates memory.
const INPUTS_AT_ONCE: usize = 255;

/// How often `Input::LinkBusy` is reported while a connection is active but delivers no complete packet.
const BUSY_REPORT: Duration = Duration::from_millis(100);

/// Reader of a quorum connection.
#[derive(Debug)]
pub(in crate::net::peers) struct PacketReader {
    pub(in crate::net::peers) reader: SocketReader,
    pub(in crate::net::peers) decoder: PacketDecoder,
    /// The connection times out after this long with a full socket, or without data from a leader. A reload can change the value.
    limit_ms: Arc<AtomicU64>,
    /// Whether the peer is a learner. Only Zab knows when a learner has reason to be silent, so it enforces that timeout.
    pub(super) is_from_learner: bool,
    last_received: Instant,
    /// When the connection became busy without delivering a packet, or when that was last reported to the replica.
    busy_since: Option<Instant>,
    /// The peer has announced checksum support, so its next packet must be the marker that starts checksummed frames. Any other packet
    /// indicates corruption.
    pub(super) expects_frames: bool,
}

/// Why reading stopped.
#[derive(Debug)]
pub(in crate::net::peers) enum ReadStop {
    /// Bytes were received.
    Bytes,
    /// The socket was full, and the learner has taken data from it.
    Drained,
    /// The connection was closing, and its output queue is sent.
    Sent,
}

impl PacketReader {
    pub(in crate::net::peers) fn new(reader: SocketReader, decoder: PacketDecoder, limit_ms: Arc<AtomicU64>) -> Self {
        Self { reader, decoder, limit_ms, is_from_learner: false, last_received: Instant::now(), busy_since: None, expects_frames: false }
    }

    /// Periodically tells the replica that the connection is alive although it delivers no packets. Called while a packet is partly
    /// received, or while reading is paused by backpressure.
    pub(super) fn note_busy(&mut self, link: &Link, inbox: &dyn PeerInbox) {
        let now = Instant::now();
        if now - *self.busy_since.get_or_insert(now) >= BUSY_REPORT {
            self.busy_since = Some(now);
            inbox.submit(vec![Input::LinkBusy(link.id)]);
        }
    }

    /// Waits until the inbox has space.
    pub(super) async fn wait_for_inbox_space(&mut self, link: &Link, inbox: &dyn PeerInbox) {
        while inbox.is_full() {
            sleep(RESOURCE_PAUSE).await;
            self.note_busy(link, inbox);
        }
    }

    fn limit(&self) -> Duration {
        Duration::from_millis(self.limit_ms.load(Relaxed))
    }

    /// Reads from the socket once, sending queued output while it waits. Returns an error if the connection broke, timed out or was
    /// aborted.
    pub(in crate::net::peers) async fn read(&mut self, link: &Link) -> io::Result<ReadStop> {
        loop {
            link.flush();
            let status = link.status();
            match status.phase {
                LinkPhase::Open => {}
                LinkPhase::Closing if status.is_idle => return Ok(ReadStop::Sent),
                LinkPhase::Closing => {}
                LinkPhase::Closed => return Err(io::ErrorKind::ConnectionAborted.into()),
            }
            let limit = self.limit();
            let silent_at = self.last_received + limit;
            let Self { reader, decoder, .. } = self;
            tokio::select! {
                read = timeout_at(silent_at, receive(reader, decoder)), if status.phase == LinkPhase::Open => {
                    let Ok(read) = read else {
                        if self.is_from_learner {
                            self.last_received = Instant::now();
                        } else if self.limit() <= limit {
                            return Err(io::ErrorKind::TimedOut.into());
                        }
                        continue;
                    };
                    if read? == 0 {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                    self.last_received = Instant::now();
                    return Ok(ReadStop::Bytes);
                }
                ready = link.writable(limit), if status.is_blocked => {
                    ready?;
                    if self.is_from_learner {
                        return Ok(ReadStop::Drained);
                    }
                }
                () = link.wait_for_wake() => {}
            }
        }
    }

    /// Decodes the buffered packets into replica inputs. Stops after a SNAP packet, because raw snapshot data follows it.
    pub(in crate::net::peers) fn inputs(&mut self, link: &Link, input: impl Fn(Packet) -> Input) -> io::Result<Vec<Input>> {
        let mut inputs = Vec::new();
        loop {
            let waiting = self.decoder.len();
            match self.decoder.packet() {
                Ok(Some(packet)) if checksums::is_begin(&packet) => {
                    self.expects_frames = false;
                    self.decoder.begin_frames();
                    link.begin_frames();
                }
                Ok(Some(_)) if self.expects_frames => return Err(invalid(PacketError::Corrupt)),
                Ok(Some(packet)) => {
                    let is_last = matches!(packet, Packet::Snap { .. });
                    if inputs.is_empty() {
                        self.busy_since = None;
                        // Estimate the number of buffered packets from this one's size, since packets received together have similar sizes.
                        let left = self.decoder.len();
                        inputs.reserve(1 + (left / (waiting - left)).min(INPUTS_AT_ONCE));
                    }
                    inputs.push(input(packet));
                    if is_last {
                        return Ok(inputs);
                    }
                }
                Ok(None) => return Ok(inputs),
                // Deliver the valid packets that precede the invalid one. The next call returns the error.
                Err(_) if !inputs.is_empty() => return Ok(inputs),
                Err(error) => return Err(invalid(error)),
            }
        }
    }
}

/// Reads once. Cancelling the future loses no bytes.
async fn receive(reader: &mut SocketReader, decoder: &mut PacketDecoder) -> io::Result<usize> {
    match decoder.space() {
        Space::Usual(mut buffer) => reader.read_buf(&mut buffer).await,
        Space::Large(frame) => reader.read_into(frame).await,
    }
}

pub(in crate::net::peers) fn invalid(error: PacketError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// Whether `error` means that received data was corrupted in transit.
pub(super) fn is_corruption(error: &io::Error) -> bool {
    error.get_ref().and_then(|inner| inner.downcast_ref()) == Some(&PacketError::Corrupt)
}
