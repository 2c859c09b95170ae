//! Selects the addresses over which a benchmark spreads its connections.

use std::net::SocketAddr;
use std::time::Duration;

use paddock_client::servers::Servers;
use paddock_console as console;

/// The connect timeout for testing an address. It allows for one lost packet.
const PROBE_LIMIT: Duration = Duration::from_millis(1500);

/// Removes each address that accepts no connection although another address of the same name and port does. Its share of the connections
/// would otherwise wait for a timeout. A server that is entirely down stays in the list, because it may return during the run.
pub(crate) fn without_dead(mut servers: Servers) -> Servers {
    let all: Vec<(String, SocketAddr)> = servers.names.drain(..).zip(servers.addresses.drain(..)).collect();
    for host in all.chunk_by(|one, other| one.0 == other.0 && one.1.port() == other.1.port()) {
        let accepts = |address: SocketAddr| host.len() == 1 || paddock_dial::connect_to_addresses(&[address], PROBE_LIMIT).is_ok();
        let live: Vec<SocketAddr> = host.iter().map(|(_, address)| *address).filter(|address| accepts(*address)).collect();
        for (name, address) in host {
            if live.is_empty() || live.contains(address) {
                servers.names.push(name.clone());
                servers.addresses.push(*address);
            } else {
                console::message(format_args!("paddock: skipping the address {address} of {name}, because it accepts no connection"));
            }
        }
    }
    servers
}
