//! Finds the KDCs of a realm in DNS SRV records: RFC 4120, section 7.2.3.2, and RFC 2782.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::SRV;
use hickory_proto::rr::{Name, RData, RecordType};

use crate::{Error, Result, crypto, files, socket};

const PORT: u16 = 53;
/// The same limit as in the C library's resolver.
const NAME_SERVERS_MAX: usize = 3;
/// The timeout per name server, in the first and the second round of queries.
const TIMEOUTS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(5)];
const TCP_LENGTH_BYTES: usize = 2;

/// The name servers of this machine.
pub fn system_name_servers() -> Vec<SocketAddr> {
    let bytes = files::read("the resolver's configuration", Path::new("/etc/resolv.conf")).unwrap_or_default();
    name_servers(&String::from_utf8_lossy(&bytes))
}

/// Parses the name server addresses in resolv.conf. Defaults to localhost if there are none.
pub fn name_servers(text: &str) -> Vec<SocketAddr> {
    let address = |line: &str| line.strip_prefix("nameserver")?.trim_start().split([' ', '\t', '#', ';']).next()?.parse().ok();
    let servers: Vec<_> = text.lines().filter_map(address).map(|ip| SocketAddr::new(ip, PORT)).take(NAME_SERVERS_MAX).collect();
    if servers.is_empty() { vec![(Ipv4Addr::LOCALHOST, PORT).into()] } else { servers }
}

/// Returns the KDCs as `host:port`, in the order in which to try them. As in Java, `_tcp` records are used only if there are no `_udp`
/// records.
pub fn kdcs(name_servers: &[SocketAddr], realm: &str) -> Result<Vec<String>> {
    for protocol in ["_udp", "_tcp"] {
        // Not every realm is a domain name.
        let Ok(name) = Name::from_ascii(format!("_kerberos.{protocol}.{realm}.")) else { break };
        let mut query = Message::new(crypto::random_number()? as u16, MessageType::Query, OpCode::Query);
        query.metadata.recursion_desired = true;
        query.add_query(Query::query(name.clone(), RecordType::SRV));
        let records = look_up(name_servers, &query).map_err(|failures| {
            let details =
                format!("is found: DNS does not answer for {name} ({failures}); check /etc/resolv.conf, or list the KDCs in krb5.conf");
            Error::kdc_unreachable(realm, &details)
        })?;
        if !records.is_empty() {
            return in_order(records);
        }
    }
    Ok(Vec::new())
}

/// The error lists what went wrong with each name server in the last round.
fn look_up(name_servers: &[SocketAddr], query: &Message) -> std::result::Result<Vec<SRV>, String> {
    let mut failures = Vec::new();
    for timeout in TIMEOUTS {
        failures.clear();
        for server in name_servers {
            match ask(*server, query, timeout) {
                Ok(records) => return Ok(records),
                Err(error) => failures.push(format!("{}: {error}", server.ip())),
            }
        }
    }
    Err(failures.join(", "))
}

fn ask(server: SocketAddr, query: &Message, timeout: Duration) -> io::Result<Vec<SRV>> {
    let request = query.to_vec().map_err(|error| io::Error::other(error.to_string()))?;
    let mut reply = socket::over_udp(server, &request, timeout)?;
    // Test the TC (truncated) bit directly, because a truncated reply may end in the middle of a record and fail to decode.
    if reply.get(2).is_some_and(|flags| flags & 2 != 0) {
        reply = socket::over_tcp(server, TCP_LENGTH_BYTES, &request, timeout)?;
    }
    read_reply(query, &reply)
}

/// Returns the SRV records in `reply`. Their names are not checked, because a CNAME may have redirected the query.
pub fn read_reply(query: &Message, reply: &[u8]) -> io::Result<Vec<SRV>> {
    let reply = Message::from_vec(reply).map_err(|_| io::Error::other("the reply is malformed"))?;
    if reply.metadata.message_type != MessageType::Response || reply.metadata.id != query.metadata.id || reply.queries != query.queries {
        return Err(io::Error::other("the reply does not match the query"));
    }
    let code = reply.metadata.response_code;
    if !matches!(code, ResponseCode::NoError | ResponseCode::NXDomain) {
        return Err(io::Error::other(code.to_string()));
    }
    Ok(reply.answers.into_iter().filter_map(|record| if let RData::SRV(srv) = record.data { Some(srv) } else { None }).collect())
}

/// Sorts records by ascending priority, and by weighted random choice within a priority. Drops the target `.`, which means "no KDC".
pub fn in_order(records: Vec<SRV>) -> Result<Vec<String>> {
    let mut ranked = Vec::new();
    for record in records.into_iter().filter(|record| !record.target.is_root()) {
        // Weighted sampling by Efraimidis and Spirakis: the smallest of these keys wins. The weight 0 gives infinity.
        let uniform = (f64::from(crypto::random_number()?) + 0.5) / (f64::from(crypto::RANDOM_NUMBER_MAX) + 1.0);
        ranked.push((-uniform.ln() / f64::from(record.weight), record));
    }
    ranked.sort_by(|(key, record), (other_key, other)| record.priority.cmp(&other.priority).then(key.total_cmp(other_key)));
    // Remove the trailing dot, because /etc/hosts would not match a name that has one.
    Ok(ranked.iter().map(|(_, record)| format!("{}:{}", record.target.to_ascii().trim_end_matches('.'), record.port)).collect())
}
