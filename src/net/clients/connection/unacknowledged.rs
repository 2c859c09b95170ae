//! Asks the kernel how many bytes of a TCP socket its peer has not acknowledged, through sock_diag(7). The ioctl `SIOCOUTQ` returns the
//! same number, but needs unsafe code.

use std::io::Read;
use std::net::{IpAddr, SocketAddr, TcpStream};

use socket2::{Domain, Protocol, Socket, Type};

/// Constants of netlink(7) and sock_diag(7), the same on every architecture of Linux.
const AF_NETLINK: i32 = 16;
const NETLINK_SOCK_DIAG: i32 = 4;
const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST: u16 = 1;
const REQUEST_BYTES: u32 = 72;
/// The offsets of `nlmsg_type` and `idiag_wqueue` in the reply.
const TYPE_OFFSET: usize = 4;
const WRITE_QUEUE_OFFSET: usize = 76;

/// Returns `None` if the kernel or a sandbox does not allow the query.
pub(super) fn bytes(stream: &TcpStream) -> Option<u32> {
    let request = request(stream.local_addr().ok()?, stream.peer_addr().ok()?);
    // The kernel queues its reply before `send` returns.
    let mut kernel = Socket::new(Domain::from(AF_NETLINK), Type::DGRAM.nonblocking(), Some(Protocol::from(NETLINK_SOCK_DIAG))).ok()?;
    kernel.send(&request).ok()?;
    let mut reply = [0; WRITE_QUEUE_OFFSET + 4];
    let is_complete = kernel.read(&mut reply).ok()? == reply.len();
    let is_answer = reply[TYPE_OFFSET..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    reply.last_chunk().filter(|_| is_complete && is_answer).map(|bytes| u32::from_ne_bytes(*bytes))
}

/// Encodes `nlmsghdr` and `inet_diag_req_v2`.
fn request(own: SocketAddr, peer: SocketAddr) -> Vec<u8> {
    let mut bytes = REQUEST_BYTES.to_ne_bytes().to_vec();
    bytes.extend(SOCK_DIAG_BY_FAMILY.to_ne_bytes());
    bytes.extend(NLM_F_REQUEST.to_ne_bytes());
    // The sequence number and the sender.
    bytes.extend([0; 8]);
    bytes.extend([i32::from(Domain::for_address(own)) as u8, i32::from(Protocol::TCP) as u8, 0, 0]);
    // Any state.
    bytes.extend([u8::MAX; 4]);
    bytes.extend([own, peer].iter().flat_map(|address| address.port().to_be_bytes()));
    for address in [own, peer] {
        match address.ip() {
            IpAddr::V4(ip) => bytes.extend(ip.octets().into_iter().chain([0; 12])),
            IpAddr::V6(ip) => bytes.extend(ip.octets()),
        }
    }
    let interface = if let SocketAddr::V6(peer) = peer { peer.scope_id() } else { 0 };
    bytes.extend(interface.to_ne_bytes());
    // Any cookie.
    bytes.extend([u8::MAX; 8]);
    bytes
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn the_bytes_that_a_peer_has_not_taken_are_counted() {
        // The second address is that of an IPv4 client on a dual-stack port. A host may have no IPv6.
        for listener in ["127.0.0.1:0", "[::ffff:127.0.0.1]:0", "[::1]:0"].into_iter().flat_map(TcpListener::bind) {
            let address = listener.local_addr().expect("it is bound");
            let _client = TcpStream::connect((address.ip().to_canonical(), address.port())).expect("it listens");
            let (mut stream, _) = listener.accept().expect("it is there");
            assert_eq!(bytes(&stream), Some(0), "{address}");
            stream.set_nonblocking(true).expect("an option");
            let sent: usize = std::iter::from_fn(|| stream.write(&[0; 8192]).ok()).sum();
            assert!(bytes(&stream).is_some_and(|bytes| (1..=sent).contains(&(bytes as usize))), "{address}");
        }
    }
}
