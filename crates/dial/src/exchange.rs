//! One request and its reply over TCP or UDP, within a time limit. Kerberos and DNS differ only in the length field on TCP.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

const REPLY_BYTES_MAX: usize = 1 << 20;

/// Sends `request` and reads the reply. Each message has a big-endian length prefix of `width` bytes.
///
/// # Errors
/// When no complete reply arrives in time.
pub fn over_tcp(address: SocketAddr, width: usize, request: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
    let deadline = Instant::now() + timeout;
    let mut stream = TcpStream::connect_timeout(&address, timeout)?;
    stream.set_write_timeout(Some(timeout))?;
    let unused = size_of::<u32>() - width;
    stream.write_all(&[&(request.len() as u32).to_be_bytes()[unused..], request].concat()).map_err(as_timeout)?;
    let mut length = [0; 4];
    read_before(deadline, &mut stream, &mut length[unused..])?;
    let length = u32::from_be_bytes(length) as usize;
    if length > REPLY_BYTES_MAX {
        return Err(io::Error::other("the reply is of another protocol, or too long"));
    }
    let mut reply = vec![0; length];
    read_before(deadline, &mut stream, &mut reply)?;
    Ok(reply)
}

fn read_before(deadline: Instant, stream: &mut TcpStream, mut buffer: &mut [u8]) -> io::Result<()> {
    while !buffer.is_empty() {
        stream.set_read_timeout(Some(deadline.checked_duration_since(Instant::now()).ok_or(ErrorKind::TimedOut)?))?;
        match stream.read(buffer) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(count) => buffer = &mut buffer[count..],
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(as_timeout(error)),
        }
    }
    Ok(())
}

/// Sends `request` as one datagram, and returns the first reply.
///
/// # Errors
/// When no reply arrives in time.
pub fn over_udp(address: SocketAddr, request: &[u8], timeout: Duration) -> io::Result<Vec<u8>> {
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(address)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.send(request)?;
    let mut reply = vec![0; usize::from(u16::MAX)];
    let length = socket.recv(&mut reply).map_err(as_timeout)?;
    reply.truncate(length);
    Ok(reply)
}

/// Unix reports an expired socket timeout as `WouldBlock`.
fn as_timeout(error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::WouldBlock { ErrorKind::TimedOut.into() } else { error }
}
