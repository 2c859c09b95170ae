//! Sends a request to the KDCs of a realm, in the order of krb5.conf: RFC 4120, section 7.2.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs, UdpSocket};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::config::Config;
use crate::{Result, bail};

const PORT: u16 = 88;
/// For one request to one address over one protocol.
const TIMEOUT: Duration = Duration::from_secs(3);
const REPLY_BYTES_MAX: usize = 1 << 20;

/// The KDC that answered last is asked first, so that one that is down delays a single request.
static LAST_ANSWERED: Mutex<String> = Mutex::new(String::new());

/// TCP comes first, since every KDC has to offer it and replies are often too large for UDP.
pub fn send(config: &Config, realm: &str, request: &[u8]) -> Result<Vec<u8>> {
    let mut kdcs = config.kdcs(realm);
    if kdcs.is_empty() {
        bail!(
            "{} names no KDC for the realm {realm}; check its spelling, or add kdc = HOST under [realms] (DNS is not searched)",
            config.source
        );
    }
    let first = kdcs.iter().position(|kdc| *kdc == *LAST_ANSWERED.lock()).unwrap_or(0);
    kdcs.rotate_left(first);
    let mut failures = Vec::new();
    for (protocol, exchange) in [("TCP", over_tcp as Exchange), ("UDP", over_udp)] {
        for kdc in &kdcs {
            match send_to(kdc, exchange, request) {
                Ok(reply) => {
                    *LAST_ANSWERED.lock() = (*kdc).into();
                    return Ok(reply);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => failures.push(format!("{kdc} over {protocol}: timed out")),
                Err(error) => failures.push(format!("{kdc} over {protocol}: {error}")),
            }
        }
    }
    bail!("{} {realm} answers ({}); check [realms] in {}", crate::Error::NO_KDC, failures.join(", "), config.source)
}

type Exchange = fn(SocketAddr, &[u8]) -> io::Result<Vec<u8>>;

fn send_to(kdc: &str, exchange: Exchange, request: &[u8]) -> io::Result<Vec<u8>> {
    let has_port = kdc.contains("]:") || kdc.matches(':').count() == 1;
    let addresses = if has_port { kdc.to_socket_addrs() } else { (kdc.trim_matches(['[', ']']), PORT).to_socket_addrs() }?;
    let mut result = Err(io::Error::other("the name has no address"));
    for address in addresses {
        result = result.or_else(|_| exchange(address, request));
    }
    result
}

fn over_tcp(address: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let deadline = Instant::now() + TIMEOUT;
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    stream.write_all(&[&(request.len() as u32).to_be_bytes(), request].concat())?;
    let mut length = [0; 4];
    read_before(deadline, &mut stream, &mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > REPLY_BYTES_MAX {
        return Err(io::Error::other("the reply is not Kerberos"));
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
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn over_udp(address: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(address)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.send(request)?;
    let mut reply = vec![0; usize::from(u16::MAX)];
    let length = socket.recv(&mut reply)?;
    reply.truncate(length);
    Ok(reply)
}
