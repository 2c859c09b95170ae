//! Records of an established TLS connection: any thread encrypts, the connection's task decrypts.
//!
//! rustls is driven directly. A TLS stream of tokio has one owner and needs a task to write; here the thread that commits a txn sends its
//! replies, with one encryption and one system call for all of a connection. Nothing here is inlined into the path of plain
//! connections.

use std::cell::RefCell;
use std::io::{self, BufRead, IoSlice, Read, Write};
use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::{Buf, BytesMut};
use paddock_tls::rustls::Connection;
use parking_lot::Mutex;
use tokio::io::ReadBuf;
use tokio::net::TcpStream;

/// Most bytes that are encrypted or decrypted at once. A connection holds no more than this outside its counted queues.
const BATCH_BYTES_MAX: usize = 64 << 10;
/// Bytes that are read from the socket however small the caller's buffer is.
const READ_BYTES_MIN: usize = 4 << 10;

thread_local! {
    /// Encrypted input of a worker thread. rustls itself would read 4 KiB with each system call.
    static RECORDS: RefCell<Vec<u8>> = RefCell::new(vec![0; BATCH_BYTES_MAX]);
}

/// Keys and buffers of one connection, shared by its two halves. No other lock is taken under its lock.
#[derive(Debug)]
pub(in crate::net) struct Session {
    state: Mutex<RecordState>,
}

#[derive(Debug)]
struct RecordState {
    connection: Connection,
    /// Bytes at the front of the writer's buffer that are encrypted, and whose records the socket has not taken completely.
    encrypted_bytes: usize,
}

impl Session {
    /// Writes as `TcpStream::try_write` does. Bytes count as written once their records are in the socket, so the output queue alone says
    /// whether something is left to send. After `WouldBlock` the next call must begin with the same bytes.
    #[inline(never)]
    pub(in crate::net) fn try_write(&self, stream: &mut dyn Write, bytes: &[u8]) -> io::Result<usize> {
        let state = &mut *self.state.lock();
        if state.encrypted_bytes == 0 {
            state.encrypted_bytes = state.connection.writer().write(&bytes[..bytes.len().min(BATCH_BYTES_MAX)])?;
        }
        send_records(&mut state.connection, stream)?;
        // The queue of a connection that is being closed may have been discarded in between.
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
    /// How the input has ended. It is told after the bytes in front of the end.
    end: Option<io::Result<()>>,
}

impl Decrypter {
    /// Takes over a connection whose handshake is complete.
    pub(super) fn new(mut connection: Connection) -> Self {
        connection.set_buffer_limit(None);
        let session = Arc::new(Session { state: Mutex::new(RecordState { connection, encrypted_bytes: 0 }) });
        let mut decrypter = Self { session, overflow: BytesMut::new(), end: None };
        // Data may have come together with the end of the handshake.
        decrypter.decrypt(&[], &mut ReadBuf::new(&mut []));
        decrypter
    }

    pub(in crate::net) fn session(&self) -> Arc<Session> {
        Arc::clone(&self.session)
    }

    /// Whether a read has a result without more bytes from the socket.
    pub(in crate::net) fn has_input(&self) -> bool {
        !self.overflow.is_empty() || self.end.is_some()
    }

    /// Reads as `AsyncRead` does; `receive` reads the socket. An end without close_notify is an ordinary end: every frame has its length,
    /// so a cut one is noticed.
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

    /// Decrypts all complete records, into `buffer` as far as they fit. rustls keeps an incomplete one.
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

/// Lets rustls work on what it has read.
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
            // send(2) does not pass the file layer of the kernel, as writev(2) does.
            [record] => self.0.write(record),
            _ => self.0.write_vectored(records),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A socket of tokio behind the traits that rustls takes.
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
