//! Finds a server's AdminServer by its client port, and its client port by its AdminServer.
//!
//! Servers may share a host, and tunnels change port numbers. A port therefore counts only if it reports the same instance id as the port
//! that the user has named. No request here carries credentials.

use std::thread;

use super::local::{LocalPorts, bound_host};
use super::same_ensemble::ask;
use super::{ADMIN_VARIABLE, LocateError, PROBE_LIMIT, named_address, variable};
use crate::admin::identity::{ANY_HOST, INSTANCE_PREFIX, MemberIdentity, ServerIdentity};
use crate::client::admin_server::Address;
use crate::client::connect_args::SessionArguments;
use crate::client::servers::Host;
use crate::client::target::{self, Usage};
use crate::client::words::{self, Answer};
use crate::config::{Examined, HttpSettings, Member};

pub(super) const NAME_A_CLIENT_PORT: &str = "Give its client port with --server, or its zoo.cfg with --config";
pub(super) const NAME_AN_ADMIN_SERVER: &str = "Give its AdminServer with --admin-server, or run the command on its host with --config";

/// Asks all servers at once, so that the unreachable ones cost one timeout together.
fn in_parallel<S: Sync, T: Send>(servers: &[S], ask: impl Fn(&S) -> T + Sync) -> Vec<T> {
    let ask = &ask;
    thread::scope(|scope| {
        let threads: Vec<_> = servers.iter().map(|server| scope.spawn(move || ask(server))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    })
}

/// Fails if no server was found.
fn found<T>(outcomes: Vec<Result<T, String>>, advice: &str) -> Result<Vec<T>, LocateError> {
    let failure = outcomes.iter().find_map(|outcome| outcome.as_ref().err()).cloned();
    let found: Vec<_> = outcomes.into_iter().flatten().collect();
    match failure {
        Some(why) if found.is_empty() => Err(LocateError::Config(format!("{why}. {advice}"))),
        _ => Ok(found),
    }
}

fn instance_at(host: &Host, session: &SessionArguments) -> Result<String, String> {
    let transport = target::transport(&session.connect, std::slice::from_ref(host), None, Usage::Words)?;
    match words::ask_host(host, &transport, "whoi") {
        Answer::Text(ref text) if let Some(id) = text.lines().find_map(|line| line.strip_prefix(INSTANCE_PREFIX)) => Ok(id.to_owned()),
        Answer::None(why) => Err(format!("no Paddock server answers at {host}: {why}")),
        _ => Err(format!("{host} is not a Paddock server")),
    }
}

/// The members that an AdminServer knows, beginning with its own server.
fn members_at(admin: &Address) -> Vec<MemberIdentity> {
    ask::<ServerIdentity>(admin, "identity", PROBE_LIMIT).map(|identity| identity.members).unwrap_or_default()
}

/// The AdminServer URLs of the servers at `hosts`.
pub(super) fn admin_servers(hosts: &[Host], session: &SessionArguments) -> Result<Vec<String>, LocateError> {
    found(admin_server_of_each(hosts, session), NAME_AN_ADMIN_SERVER)
}

/// For each of `hosts`, its AdminServer URL or why it has none. The URL must be listed in the variable, or use the default port.
pub(super) fn admin_server_of_each(hosts: &[Host], session: &SessionArguments) -> Vec<Result<String, String>> {
    const PORT: u16 = HttpSettings::DEFAULT_PORT;
    let ids = in_parallel(hosts, |host| instance_at(host, session));
    let identify = |url: &String| Some((members_at(&named_address(url, session).ok()?).into_iter().next()?.instance_id?, url.clone()));
    let listed: Vec<_> = variable(ADMIN_VARIABLE).iter().flat_map(|urls| urls.split(',')).map(|url| url.trim().to_owned()).collect();
    let mut known: Vec<_> = in_parallel(&listed, identify).into_iter().flatten().collect();
    let is_missing = |id: &Result<String, String>| id.as_ref().is_ok_and(|id| known.iter().all(|(other, _)| other != id));
    let missing = hosts.iter().zip(&ids).filter(|(_, id)| is_missing(id));
    let mut defaults: Vec<_> = missing.map(|(host, _)| Host { port: PORT, ..host.clone() }.to_string()).collect();
    if !defaults.is_empty() {
        // By default an AdminServer listens only on loopback, whichever name the client port has.
        defaults.push(format!("http://{}", Host::loopback(PORT)));
        known.extend(in_parallel(&defaults, identify).into_iter().flatten());
    }
    let url_of = |(host, id): (&Host, Result<String, String>)| {
        let id = id?;
        let url = known.iter().find(|(other, _)| *other == id).map(|(_, url)| url.clone());
        url.ok_or_else(|| format!("this command needs an AdminServer, and the server at {host} has none that answers on port {PORT}"))
    };
    hosts.iter().zip(ids).map(url_of).collect()
}

/// The AdminServers in a comma-separated list.
pub(super) fn named_addresses(urls: &str, session: &SessionArguments) -> Result<Vec<Address>, LocateError> {
    urls.split(',').map(|url| named_address(url, session)).collect()
}

/// The results of [`client_ports_of_each`] for those of the AdminServers `urls` that answer.
pub(super) fn client_ports(urls: &str, session: &SessionArguments) -> Result<Vec<Vec<Host>>, LocateError> {
    found(client_ports_of_each(&named_addresses(urls, session)?, session), NAME_A_CLIENT_PORT)
}

/// For each AdminServer, the client ports of all members, beginning with its own server, or why they are unknown.
pub(super) fn client_ports_of_each(addresses: &[Address], session: &SessionArguments) -> Vec<Result<Vec<Host>, String>> {
    let ports_at = |admin: &Address| {
        let origin = admin.origin();
        let members = members_at(admin);
        let port_of = |member: &MemberIdentity| {
            // The secure port is listed last.
            let (name, port) = if session.connect.tls.is_on() { member.client_addresses.last() } else { member.client_addresses.first() }?;
            Some(Host { name: if name == ANY_HOST { &admin.host().name } else { name }.clone(), port: *port })
        };
        let own = members.first().ok_or_else(|| format!("no AdminServer of Paddock answers at {origin}"))?;
        let host = port_of(own).ok_or_else(|| format!("the server at {origin} has no client port"))?;
        match instance_at(&host, session) {
            Ok(id) if own.instance_id.as_ref() == Some(&id) => Ok(members.iter().filter_map(port_of).collect()),
            Ok(_) => Err(format!("the server at {origin} reports the client port {host}, which leads to another server from here")),
            Err(why) => Err(format!("this command needs the client port of the server at {origin}, but {why}")),
        }
    };
    in_parallel(addresses, ports_at)
}

/// The client ports of all members in a `zoo.cfg`. A member whose line has none is assumed to use the port of the file's own server.
pub(super) fn members_in(examined: &Examined, wants_tls: bool) -> Vec<Host> {
    let own = LocalPorts::of(&examined.config).choose(wants_tls).map(|(host, _)| host);
    let port_of = |member: &Member| {
        let name = member.addresses.first()?.host.clone();
        let secure = member.secure_client_address.as_ref().filter(|_| wants_tls);
        match secure.or(member.client_address.as_ref()) {
            Some(written) => bound_host(Some(&written.host), written.port).or(Some(Host { name, port: written.port })),
            None => Some(Host { name, port: own.as_ref()?.port }),
        }
    };
    let members = &examined.members.servers;
    if members.len() < 2 { Vec::from_iter(own) } else { members.values().filter_map(port_of).collect() }
}
