//! Loopback ports for tests that must name a port before a server binds it.
//!
//! A port that the kernel chose for port 0 is no good for that: once it is released, the kernel may give it to another test or to an
//! outgoing connection.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use socket2::{Domain, Socket, Type};

/// Below the ports of `compat-tests/lib/servers.py`, which lie below those of outgoing connections.
const PORTS: Range<u16> = 10_000..13_000;
/// Ports are claimed in blocks, since each claim costs an open file.
const BLOCK: u16 = 20;

/// A port that nobody listens on, and that no other call returns while this process lives, in this process or in another.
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

/// The claim is a UDP socket on the first port of the block: the kernel grants it once, and takes it back however the process ends.
fn claim_block() -> Range<u16> {
    for first in PORTS.step_by(BLOCK.into()) {
        if let Ok(claim) = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)) {
            std::mem::forget(claim);
            return first + 1..first + BLOCK;
        }
    }
    panic!("other tests have claimed all ports of {PORTS:?}");
}

/// The probe does not listen, so the copy that a child of another thread has until its `exec` is not in a server's way.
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
