//! Encrypts and decrypts the records of an established TLS connection. Any thread may encrypt, but only the connection's task decrypts.
//!
//! This module drives rustls directly, because a Tokio TLS stream can be written only by the task that owns it. Here, the thread that
//! commits a txn sends the replies itself, usually with one system call per connection. The read and write functions are never
//! inlined, to keep the plaintext path small.

use std::cell::RefCell;
use std::io::{self, BufRead, IoSlice, Read, Write};
use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::{Buf, BytesMut};
use paddock_tls::rustls::Connection;
use parking_lot::Mutex;
use tokio::io::ReadBuf;
use tokio::net::TcpStream;

use super::message_ends::MessageEnds;

/// Maximum number of bytes encrypted or decrypted at once. This bounds the data that a connection buffers outside its accounted queues.
const BATCH_BYTES_MAX: usize = 64 << 10;
/// Maximum number of messages encrypted at once for a client. rustls allocates each record, and writes this many per system call.
const BATCH_MESSAGES_MAX: usize = 64;
/// Minimum size of a socket read, even if the caller's buffer is smaller.
const READ_BYTES_MIN: usize = 4 << 10;

thread_local! {
    /// A per-thread buffer for encrypted input. Without it, rustls would read only 4 KiB per system call.
    static RECORDS: RefCell<Vec<u8>> = RefCell::new(vec![0; BATCH_BYTES_MAX]);
}

/// The TLS state of one connection, shared by its reader and writer. No other lock may be acquired while `state` is locked.
#[derive(Debug)]
pub(in crate::net) struct Session {
    state: Mutex<RecordState>,
}

#[derive(Debug)]
struct RecordState {
    connection: Connection,
    /// Number of bytes at the front of the caller's buffer that are already encrypted, but not yet completely written to the socket.
    encrypted_bytes: usize,
    /// Present if each message must end its record.
    message_ends: Option<MessageEnds>,
}

impl RecordState {
    /// Encrypts a batch from the front of `bytes`, and returns its size.
    fn encrypt(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let batch = &bytes[..bytes.len().min(BATCH_BYTES_MAX)];
        let Some(ends) = &mut self.message_ends else { return self.connection.writer().write(batch) };
        let mut rest = batch;
        for _ in 0..BATCH_MESSAGES_MAX {
            let (message, later) = rest.split_at(ends.advance(rest));
            // Each call starts a new record.
            self.connection.writer().write_all(message)?;
            rest = later;
            if rest.is_empty() {
                break;
            }
        }
        Ok(batch.len() - rest.len())
    }
}

impl Session {
    /// Makes each length-prefixed message end its record, as clients require. Must be called before the first write.
    pub(in crate::net) fn end_records_with_messages(&self) {
        self.state.lock().message_ends = Some(MessageEnds::default());
    }

    /// Encrypts and writes `bytes`, like `TcpStream::try_write`. Bytes count as written only once their records are in the socket, so an
    /// empty output queue means that everything was sent. After `WouldBlock`, the next call must start with the same bytes.
    #[inline(never)]
    pub(in crate::net) fn try_write(&self, stream: &mut dyn Write, bytes: &[u8]) -> io::Result<usize> {
        let state = &mut *self.state.lock();
        if state.encrypted_bytes == 0 {
            state.encrypted_bytes = state.encrypt(bytes)?;
        }
        send_records(&mut state.connection, stream)?;
        // `bytes` can be shorter than in the previous call if a closing connection has discarded its output queue.
        match std::mem::take(&mut state.encrypted_bytes).min(bytes.len()) {
            0 => Err(io::ErrorKind::WriteZero.into()),
            written => Ok(written),
        }
    }

    /// Sends close_notify, or the alert about a bad record, if the socket has space.
    pub(in crate::net) fn end_output(&self, stream: &mut dyn Write) {
        let connection = &mut self.state.lock().connection;
        connection.send_close_notify();
        let _ = send_records(connection, stream);
    }

    /// The verified certificate of the other end, in DER.
    pub(in crate::net) fn peer_certificate(&self) -> Option<Vec<u8>> {
        Some(self.state.lock().connection.peer_certificates()?.first()?.to_vec())
    }
}

/// The reading side of a [`Session`].
#[derive(Debug)]
pub(in crate::net) struct Decrypter {
    session: Arc<Session>,
    /// Decrypted bytes that the caller's buffer had no space for.
    overflow: BytesMut,
    /// The end of the stream or the read error, if one has occurred. It is returned after all preceding data has been read.
    end: Option<io::Result<()>>,
}

impl Decrypter {
    /// Takes over a connection whose handshake is complete.
    pub(super) fn new(mut connection: Connection) -> Self {
        connection.set_buffer_limit(None);
        let session = Arc::new(Session { state: Mutex::new(RecordState { connection, encrypted_bytes: 0, message_ends: None }) });
        let mut decrypter = Self { session, overflow: BytesMut::new(), end: None };
        // Data may have come together with the end of the handshake.
        decrypter.decrypt(&[], &mut ReadBuf::new(&mut []));
        decrypter
    }

    pub(in crate::net) fn session(&self) -> Arc<Session> {
        Arc::clone(&self.session)
    }

    /// Whether a read would return data, an error or the end of the stream without reading the socket.
    pub(in crate::net) fn has_input(&self) -> bool {
        !self.overflow.is_empty() || self.end.is_some()
    }

    /// Reads and decrypts data, like `AsyncRead::poll_read`. `receive` reads the socket. A missing close_notify is not an error: all
    /// messages are length-prefixed, so truncation is detected anyway.
    #[inline(never)]
    pub(in crate::net) fn poll_read(
        &mut self,
        buffer: &mut ReadBuf<'_>,
        receive: &mut dyn FnMut(&mut ReadBuf<'_>) -> Poll<io::Result<()>>,
    ) -> Poll<io::Result<()>> {
        let space = buffer.remaining();
        if !self.overflow.is_empty() {
            let taken = space.min(self.overflow.len());
            buffer.put_slice(&self.overflow[..taken]);
            self.overflow.advance(taken);
            if self.overflow.is_empty() {
                self.overflow = BytesMut::new();
            }
        }
        while space > 0 && buffer.remaining() == space {
            if let Some(end) = &mut self.end {
                return Poll::Ready(std::mem::replace(end, Ok(())));
            }
            ready!(RECORDS.with_borrow_mut(|records| {
                let mut records = ReadBuf::new(&mut records[..space.clamp(READ_BYTES_MIN, BATCH_BYTES_MAX)]);
                match ready!(receive(&mut records)) {
                    Ok(()) if !records.filled().is_empty() => self.decrypt(records.filled(), buffer),
                    end => self.end = Some(end),
                }
                Poll::Ready(())
            }));
        }
        Poll::Ready(Ok(()))
    }

    /// Decrypts all complete records into `buffer`, and stores the excess in `overflow`. rustls buffers an incomplete record.
    fn decrypt(&mut self, mut records: &[u8], buffer: &mut ReadBuf<'_>) {
        let connection = &mut self.session.state.lock().connection;
        while self.end.is_none() {
            if !records.is_empty() {
                self.end = connection.read_tls(&mut records).and_then(|_| process_records(connection)).err().map(Err);
            }
            let mut reader = connection.reader();
            while let Ok(plain) = reader.fill_buf() {
                let length = plain.len();
                if length == 0 {
                    self.end.get_or_insert(Ok(()));
                    break;
                }
                let (fitting, rest) = plain.split_at(length.min(buffer.remaining()));
                buffer.put_slice(fitting);
                self.overflow.extend_from_slice(rest);
                reader.consume(length);
            }
            if records.is_empty() {
                break;
            }
        }
    }
}

/// Processes the TLS records that rustls has buffered, converting a failure to an I/O error.
pub(super) fn process_records(connection: &mut Connection) -> io::Result<()> {
    connection.process_new_packets().map(drop).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Writes all records that rustls holds; `WouldBlock` when the socket is full.
pub(super) fn send_records(connection: &mut Connection, stream: &mut dyn Write) -> io::Result<()> {
    while connection.wants_write() {
        connection.write_tls(stream)?;
    }
    Ok(())
}

/// Sends TLS records.
pub(in crate::net) struct RecordWriter<'a>(pub(in crate::net) &'a std::net::TcpStream);

impl Write for RecordWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    fn write_vectored(&mut self, records: &[IoSlice<'_>]) -> io::Result<usize> {
        match records {
            // send(2) is cheaper than writev(2), because it bypasses the kernel's file layer.
            [record] => self.0.write(record),
            _ => self.0.write_vectored(records),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Adapts a Tokio socket to the `Read` and `Write` traits that rustls requires, without blocking.
pub(super) struct NonBlocking<'a>(pub(super) &'a TcpStream);

impl Read for NonBlocking<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }
}

impl Write for NonBlocking<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, records: &[IoSlice<'_>]) -> io::Result<usize> {
        self.0.try_write_vectored(records)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use paddock_tls::{Options, Store, Tls};

    use super::*;

    const STORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/crates/tls/fixtures/openssl/good.pem");

    /// A socket that accepts at most `capacity` bytes per call, and is full at every other call.
    struct Narrow {
        sent: Vec<u8>,
        capacity: usize,
        is_full: bool,
    }

    impl Write for Narrow {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.is_full = !self.is_full;
            if self.is_full { Err(io::ErrorKind::WouldBlock.into()) } else { self.sent.write(&bytes[..bytes.len().min(self.capacity)]) }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn deliver(from: &mut Connection, to: &mut Connection) {
        let mut records = Vec::new();
        send_records(from, &mut records).expect("a vector has space");
        let mut rest = &records[..];
        while !rest.is_empty() {
            to.read_tls(&mut rest).and_then(|_| process_records(to)).expect("valid records");
        }
    }

    /// Sends `output` in pieces, and returns the offsets at which the records end.
    fn record_ends(output: &[u8], piece_bytes: usize, is_for_client: bool) -> Vec<usize> {
        let store = Some(Store { path: STORE.into(), ..Store::default() });
        let tls = Tls::load(Options { key_store: store.clone(), trust_store: store, ..Options::new("ssl.") }).expect("loads");
        let mut server = tls.accept().expect("a server");
        let mut client = tls.connect("localhost").expect("a client");
        while server.is_handshaking() || client.is_handshaking() {
            deliver(&mut client, &mut server);
            deliver(&mut server, &mut client);
        }
        let session = Decrypter::new(server).session();
        if is_for_client {
            session.end_records_with_messages();
        }
        let mut socket = Narrow { sent: Vec::new(), capacity: 1000, is_full: false };
        for mut piece in output.chunks(piece_bytes) {
            while !piece.is_empty() {
                match session.try_write(&mut socket, piece) {
                    Ok(written) => piece = &piece[written..],
                    Err(error) => assert_eq!(error.kind(), io::ErrorKind::WouldBlock),
                }
            }
        }
        let mut received = Vec::new();
        let mut ends = Vec::new();
        let mut rest = &socket.sent[..];
        while let [_, _, _, high, low, ..] = *rest {
            let (mut record, later) = rest.split_at(5 + usize::from(u16::from_be_bytes([high, low])));
            while !record.is_empty() {
                client.read_tls(&mut record).and_then(|_| process_records(&mut client)).expect("a valid record");
            }
            let _ = client.reader().read_to_end(&mut received);
            ends.push(received.len());
            rest = later;
        }
        assert!(received == output, "the client receives other bytes");
        ends
    }

    #[test]
    fn each_message_to_a_client_ends_its_record() {
        let mut output = Vec::new();
        let mut ends = Vec::new();
        // The second message's prefix crosses the end of the first batch.
        for length in [BATCH_BYTES_MAX - 6, 16, 16_380, 16_381, 200_000].into_iter().chain([16; 200]) {
            output.extend((length as u32).to_be_bytes());
            output.extend(vec![7; length]);
            ends.push(output.len());
        }
        for piece_bytes in [output.len(), BATCH_BYTES_MAX + 1, 1001] {
            let records = record_ends(&output, piece_bytes, true);
            assert!(ends.iter().all(|end| records.contains(end)), "pieces of {piece_bytes} bytes: {records:?}");
        }
        assert_eq!(record_ends(&output, output.len(), false).len(), output.len().div_ceil(16 << 10), "servers get full records");
    }
}
