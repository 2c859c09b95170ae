//! Loopback ports for tests that must name a port before a server binds it.
//!
//! Binding port 0 does not work for this: once the port is released, the kernel may assign it to another test or an outgoing connection.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use socket2::{Domain, Socket, Type};

/// This range is below that of `compat-tests/lib/servers.py`, which is below the ephemeral port range.
const PORTS: Range<u16> = 10_000..13_000;
/// Ports are claimed in blocks, since each claim costs an open file.
const BLOCK: u16 = 20;

/// Returns an unused port. While this process lives, no other call in any process returns the same port.
pub fn free_port() -> u16 {
    static CLAIMED: Mutex<Range<u16>> = Mutex::new(0..0);
    let mut claimed = CLAIMED.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        match claimed.find(|&port| is_free(port)) {
            Some(port) => return port,
            None => *claimed = claim_block(),
        }
    }
}

/// Makes `address` ignore connection attempts, like a firewall, until the result is dropped. Linux does that while the accept queue is full.
pub fn dead_address(address: SocketAddr) -> (TcpListener, TcpStream) {
    let listener = Socket::new(Domain::for_address(address), Type::STREAM, None).expect("a socket");
    listener.set_reuse_address(true).expect("an option of every socket");
    listener.bind(&address.into()).expect("the address is free");
    listener.listen(0).expect("the address is free");
    (listener.into(), TcpStream::connect(address).expect("the queue has space for one connection"))
}

/// Claims a block by binding a UDP socket to its first port. The kernel makes the claim exclusive, and releases it when the process exits.
fn claim_block() -> Range<u16> {
    for first in PORTS.step_by(BLOCK.into()) {
        if let Ok(claim) = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)) {
            std::mem::forget(claim);
            return first + 1..first + BLOCK;
        }
    }
    panic!("other tests have claimed all ports of {PORTS:?}");
}

/// The probe binds without listening. A child forked by another thread holds a copy of it until `exec`, which must not block a server.
fn is_free(port: u16) -> bool {
    let probe = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    probe.set_reuse_address(true).expect("an option of every socket");
    probe.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into()).is_ok()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn no_port_is_given_twice() {
        let ports: BTreeSet<u16> = (0..3 * BLOCK).map(|_| free_port()).collect();
        assert_eq!(ports.len(), usize::from(3 * BLOCK));
    }

    #[test]
    fn a_port_with_a_listener_is_not_free() {
        let port = free_port();
        let _listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).expect("it is free");
        assert!(!is_free(port));
    }
}
