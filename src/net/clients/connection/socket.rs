//! A client's non-blocking socket. TLS is applied transparently, so callers see only plaintext.

use std::cell::Cell;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::os::fd::{AsRawFd, RawFd};
use std::sync::{Arc, OnceLock};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use paddock_event_loop::Ready;
use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use socket2::SockRef;
use tokio::io::ReadBuf;

use crate::net::output::OutputQueue;
use crate::net::socket::write_queue;
use crate::net::tls::{Decrypter, RecordWriter, Session};

/// Flags of send(2), the same on every architecture of Linux.
const MSG_NOSIGNAL: i32 = 0x4000;
const MSG_MORE: i32 = 0x8000;

/// Records whether a write has succeeded.
struct ObservedWriter<'a> {
    stream: &'a TcpStream,
    has_accepted: &'a Cell<bool>,
}

impl Write for ObservedWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write(bytes).inspect(|_| self.has_accepted.set(true))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A client socket that any thread may write to. It has no stream until [`Self::attach`], because the TLS handshake owns the stream first.
#[derive(Debug, Default)]
pub(in crate::net::clients) struct ClientSocket(OnceLock<(TcpStream, Option<Arc<Session>>)>);

impl ClientSocket {
    /// Sets the non-blocking stream that this socket uses, and its TLS session if it has one. May be called only once.
    pub(super) fn attach(&self, stream: TcpStream, tls: Option<&Decrypter>) {
        let session = tls.map(Decrypter::session).inspect(|session| session.end_records_with_messages());
        assert!(self.0.set((stream, session)).is_ok(), "a connection has one stream");
    }

    pub(super) fn is_tls(&self) -> bool {
        matches!(self.0.get(), Some((_, Some(_))))
    }

    fn stream(&self) -> io::Result<&TcpStream> {
        self.0.get().map(|(stream, _)| stream).ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    pub(super) fn descriptor(&self) -> io::Result<RawFd> {
        self.stream().map(AsRawFd::as_raw_fd)
    }

    /// Writes `next` and then the output queue, until the queue is empty or the socket is full. Set `is_last` if [`Self::end_output`] will
    /// follow, so that the last bytes and the FIN can share a packet.
    pub(in crate::net::clients) fn write<S: AsMut<OutputQueue>>(
        &self,
        state: &Mutex<S>,
        next: Option<Bytes>,
        is_last: bool,
        written: impl FnMut(&mut S),
    ) {
        let try_write = |bytes: &[u8]| match self.0.get() {
            Some((stream, Some(session))) => session.try_write(&mut RecordWriter(stream), bytes),
            Some((stream, None)) if is_last => SockRef::from(stream).send_with_flags(bytes, MSG_MORE | MSG_NOSIGNAL),
            _ => self.stream()?.write(bytes),
        };
        write_queue(try_write, state, next, written);
    }

    /// Like [`Self::write`], but returns whether the kernel has accepted any byte. With TLS, the output queue does not show this, because
    /// it advances only by whole batches of records.
    pub(super) fn write_any<S: AsMut<OutputQueue>>(&self, state: &Mutex<S>, next: Option<Bytes>, written: impl FnMut(&mut S)) -> bool {
        let has_accepted = Cell::new(false);
        let try_write = |bytes: &[u8]| {
            let mut writer = ObservedWriter { stream: self.stream()?, has_accepted: &has_accepted };
            match self.0.get() {
                Some((_, Some(session))) => session.try_write(&mut writer, bytes),
                _ => writer.write(bytes),
            }
        };
        write_queue(try_write, state, next, written);
        has_accepted.get()
    }

    /// The bytes in the socket that the client's host has not acknowledged, if the kernel tells.
    pub(super) fn unacknowledged_bytes(&self) -> Option<u32> {
        super::unacknowledged::bytes(self.stream().ok()?)
    }

    /// Reads with one system call at most, and updates `ready`. A result of zero bytes means the end of the stream.
    pub(in crate::net::clients) fn read(
        &self,
        tls: Option<&mut Decrypter>,
        ready: &mut Ready,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let Some(decrypter) = tls else { return self.receive(ready, buffer) };
        let mut plain = ReadBuf::new(buffer);
        let mut unused = Some(ready);
        let read = decrypter.poll_read(&mut plain, &mut |records| match unused.take() {
            Some(ready) => self.receive(ready, records.initialize_unfilled()).map_ok(|bytes| records.advance(bytes)),
            None => Poll::Pending,
        });
        read.map_ok(|()| plain.filled().len())
    }

    fn receive(&self, ready: &mut Ready, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        if !ready.is_readable {
            return Poll::Pending;
        }
        match self.stream()?.read(buffer) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                ready.is_readable = false;
                ready.is_read_closed = false;
                Poll::Pending
            }
            // A short read means that the socket is drained (epoll(7)), which saves a second read that would return `WouldBlock`.
            Ok(bytes) if (1..buffer.len()).contains(&bytes) => {
                ready.is_readable = ready.is_read_closed;
                Poll::Ready(Ok(bytes))
            }
            read => Poll::Ready(read),
        }
    }

    /// Whether the client has closed the connection and left no unread data. With TLS, unread data is ignored, because it may be just the
    /// close_notify alert.
    pub(super) fn is_at_end(&self) -> bool {
        match self.0.get() {
            Some((stream, Some(_))) => poll(&mut [PollFd::new(stream, PollFlags::RDHUP)], Some(&Timespec::default())) == Ok(1),
            Some((stream, None)) => matches!(stream.peek(&mut [0]), Ok(0)),
            None => false,
        }
    }

    /// Lets the connection fail if the client's host acknowledges no sent byte for this long (TCP_USER_TIMEOUT).
    pub(super) fn fail_after_silence(&self, time: Duration) {
        if let Ok(stream) = self.stream() {
            let _ = SockRef::from(stream).set_tcp_user_timeout(Some(time));
        }
    }

    /// Shuts down the socket for writing. The client can still send.
    pub(super) fn end_output(&self) {
        let Some((stream, tls)) = self.0.get() else { return };
        if let Some(session) = tls {
            session.end_output(&mut RecordWriter(stream));
        }
        let _ = stream.shutdown(Shutdown::Write);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::net::tls::TlsEndpoint;

    #[tokio::test]
    async fn a_write_with_tls_shows_progress_within_a_batch_of_records() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("the loopback has a free port");
        let client = tokio::net::TcpSocket::new_v4().expect("a socket");
        client.set_recv_buffer_size(4096).expect("an option");
        let client = client.connect(listener.local_addr().expect("it is bound")).await.expect("it listens");
        let (stream, _) = listener.accept().await.expect("it is there");
        SockRef::from(&stream).set_send_buffer_size(4096).expect("an option");
        let endpoint = TlsEndpoint::for_localhost();
        let (decrypter, _) = tokio::try_join!(endpoint.accept(&stream), endpoint.connect(&client, "localhost")).expect("a handshake");
        let socket = ClientSocket::default();
        socket.attach(stream.into_std().expect("it is open"), Some(&decrypter));
        let output = Mutex::new(OutputQueue::default());
        output.lock().queue().extend(u32::to_be_bytes(1 << 20).into_iter().chain(std::iter::repeat_n(0, 1 << 20)));
        let probe = || {
            output.lock().unblock();
            let next = output.lock().begin_write();
            socket.write_any(&output, next, |_| {})
        };
        while probe() {}
        let queued_bytes = output.lock().len();
        let deadline = Instant::now() + Duration::from_secs(60);
        while !probe() {
            assert!(Instant::now() < deadline, "the socket accepts more");
            let _ = client.try_read(&mut [0; 1024]);
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(output.lock().len(), queued_bytes, "the first batch is still incomplete");
    }
}
