//! Sends and receives snapshots, which travel as raw bytes between the packets of a quorum connection. Serialization and file I/O run on
//! blocking threads, so that they do not stall other connections.

use std::io;
use std::sync::Arc;

use bytes::Buf;

use super::link::Link;
use super::links::QuorumLinks;
use super::packet_reader::{PacketReader, ReadStop, invalid};
use crate::ids::Zxid;
use crate::net::peers::driver::SnapshotSource;
use crate::zab::Input;

/// Sends a snapshot as fast as the socket takes it, then informs the replica.
pub(in crate::net::peers) async fn send(quorum: Arc<QuorumLinks>, link: Arc<Link>, mut source: Box<dyn SnapshotSource>) {
    let mut has_more = true;
    while has_more && link.drained().await {
        let next = tokio::task::spawn_blocking(move || {
            let mut slice = Vec::new();
            let has_more = source.next_slice(&mut slice)?;
            Ok::<_, io::Error>((source, slice, has_more))
        });
        let (returned, slice, more) = match next.await.unwrap_or_else(|error| Err(io::Error::other(error))) {
            Ok(next) => next,
            Err(error) => {
                tracing::warn!(%error, "cannot send a snapshot to a learner: closing the link");
                link.fault.get_or_init(|| error.to_string());
                link.close();
                return;
            }
        };
        source = returned;
        has_more = more;
        link.send_slice(slice);
        link.flush();
    }
    if !has_more {
        link.end_snapshot();
        link.flush();
        quorum.inbox.submit(vec![Input::SnapshotSent(link.id)]);
    }
}

/// Receives a snapshot from the leader. Bytes that follow the snapshot remain in the decoder.
pub(in crate::net::peers) async fn receive(quorum: &QuorumLinks, link: &Link, reading: &mut PacketReader, zxid: Zxid) -> io::Result<()> {
    let factory = Arc::clone(&quorum.snapshots);
    let mut sink = blocking(move || factory.receive(zxid)).await?;
    loop {
        while reading.decoder.usable_bytes().map_err(invalid)? > 0 {
            let mut bytes = reading.decoder.take();
            let length = bytes.len();
            let (returned_sink, returned, received) = blocking(move || {
                let received = sink.write(&bytes)?;
                Ok((sink, bytes, received))
            })
            .await?;
            sink = returned_sink;
            bytes = returned;
            if received.is_complete {
                bytes.advance(received.consumed.min(length));
                reading.decoder.give_back(bytes);
                return Ok(());
            }
        }
        if let ReadStop::Sent = reading.read(link).await? {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
    }
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|error| Err(io::Error::other(error)))
}
