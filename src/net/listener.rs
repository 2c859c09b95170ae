//! Binds TCP ports in two steps: reserve, then listen. A starting server can thus detect a port conflict before it touches its data,
//! without accepting connections until it is ready.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

/// The backlog when the configuration names none.
const BACKLOG_DEFAULT: i32 = 1024;

/// Client port that accepts connections.
pub struct Listener {
    pub(super) socket: TcpListener,
}

/// Port that no other process can bind. Connections to it are refused until [`Self::listen`].
pub struct ReservedPort {
    socket: Socket,
}

/// Reserves a port. `0.0.0.0` means every address of the machine, IPv6 included, as in a JVM.
///
/// # Errors
/// When the address cannot be bound: another process listens on it or has reserved it.
pub fn reserve(address: SocketAddr) -> io::Result<ReservedPort> {
    if address.ip() != IpAddr::V4(Ipv4Addr::UNSPECIFIED) {
        return reserve_one(address);
    }
    reserve_one((Ipv6Addr::UNSPECIFIED, address.port()).into()).or_else(|error| match error.kind() {
        io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied => Err(error),
        // Fall back to the IPv4 wildcard on a machine without IPv6.
        _ => reserve_one(address),
    })
}

/// Reserves one address. The IPv6 wildcard includes IPv4.
fn reserve_one(address: SocketAddr) -> io::Result<ReservedPort> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // Connections of the previous run may be in TIME_WAIT.
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.bind(&address.into())?;
    // Clear SO_REUSEADDR again. Otherwise another socket with that option could bind the port and listen first.
    socket.set_reuse_address(false)?;
    Ok(ReservedPort { socket })
}

impl ReservedPort {
    /// Listens on the port. A backlog of 0 or less means the default.
    ///
    /// # Errors
    /// When a system call on the socket fails.
    pub fn listen(self, backlog: i32) -> io::Result<Listener> {
        self.socket.set_reuse_address(true)?;
        // Accepted connections inherit TCP_NODELAY from the listener.
        self.socket.set_tcp_nodelay(true)?;
        self.socket.listen(if backlog > 0 { backlog } else { BACKLOG_DEFAULT })?;
        self.socket.set_nonblocking(true)?;
        Ok(Listener { socket: TcpListener::from_std(self.socket.into())? })
    }
}

/// Binds `address` and listens on it at once. `0.0.0.0` includes the machine's IPv6 addresses.
pub(super) fn bind(address: SocketAddr, backlog: i32) -> io::Result<TcpListener> {
    reserve(address)?.listen(backlog).map(|listener| listener.socket)
}

impl Listener {
    /// Converts the listener to a standard one, so that it can be used outside this Tokio runtime.
    ///
    /// # Errors
    /// When the socket cannot be deregistered from the runtime.
    pub(crate) fn into_std(self) -> io::Result<std::net::TcpListener> {
        self.socket.into_std()
    }

    /// The bound address.
    ///
    /// # Errors
    /// When the operating system cannot report the address.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.socket.local_addr()
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn the_ipv4_wildcard_also_listens_on_ipv6() {
        let listener = bind(SocketAddr::from(([0, 0, 0, 0], 0)), 0).expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        assert!(TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.is_ok());
        let has_ipv6 = std::net::TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
        assert_eq!(TcpStream::connect((Ipv6Addr::LOCALHOST, port)).await.is_ok(), has_ipv6);
    }

    /// A server that is accidentally started twice must detect the port conflict before it touches the data, even if the first instance is
    /// not yet listening.
    #[tokio::test]
    async fn a_reserved_port_cannot_be_bound_and_refuses_connections() {
        let any = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let reserved = reserve(any).expect("a free port");
        let address = reserved.socket.local_addr().ok().and_then(|address| address.as_socket()).expect("bound");
        let refused = |error: io::Error| assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
        bind(address, 0).map(drop).map_err(refused).expect_err("taken");
        assert!(TcpStream::connect(address).await.is_err(), "nobody listens yet");
        let listener = reserved.listen(0).expect("it is ours");
        let connection = TcpStream::connect(address).await.expect("somebody listens");
        reserve(address).map(drop).map_err(refused).expect_err("taken");
        let accepted = listener.socket.accept().await.expect("a connection");
        assert!(accepted.0.nodelay().expect("an option"), "it is inherited");
        drop((accepted, listener, connection));
        reserve(address).and_then(|port| port.listen(0)).expect("what lingers does not keep it");
    }
}
