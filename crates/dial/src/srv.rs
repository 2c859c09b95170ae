//! Looks up DNS SRV records (RFC 2782), for which the C library has no portable call.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::SRV;
use hickory_proto::rr::{Name, RData, RecordType};

use crate::cache::{NameCache, Source};
use crate::exchange;

const PORT: u16 = 53;
/// The same limit as in the C library's resolver.
const NAME_SERVERS_MAX: usize = 3;
/// The timeout per name server, in the first and the second round of queries.
const TIMEOUTS: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(5)];
const TCP_LENGTH_BYTES: usize = 2;

static SERVICES: LazyLock<Arc<NameCache<SystemServices>>> = LazyLock::new(|| NameCache::new(SystemServices));

/// Host names with their ports, in the order in which to try them.
pub type Targets = Vec<(String, u16)>;

struct SystemServices;

impl Source for SystemServices {
    type Answer = Targets;

    fn look_up(&self, name: &str) -> io::Result<Targets> {
        Resolver::of_system().look_up(name)
    }

    fn is_negative(targets: &Targets) -> bool {
        targets.is_empty()
    }
}

/// Returns the targets of `name`, or its last known ones if DNS is slow or has none. Waits at most until `deadline`.
///
/// # Errors
/// When no target is known.
pub fn targets(name: &str, deadline: Instant) -> io::Result<Targets> {
    let cause = match (SERVICES.get_before(name, deadline), SERVICES.entry(name).and_then(|entry| entry.failure)) {
        (Some(targets), _) if !targets.is_empty() => return Ok(targets),
        (_, Some(failure)) => format!("{failure}; check the name servers in /etc/resolv.conf"),
        (Some(_), None) => "DNS has no SRV record for this name".to_owned(),
        (None, None) => "the DNS lookup timed out; check the name servers in /etc/resolv.conf".to_owned(),
    };
    Err(io::Error::other(format!("cannot resolve {name}: {cause}")))
}

/// The settings of resolv.conf.
#[derive(Clone, Debug)]
pub struct Resolver {
    /// The name servers, in the order in which they are asked.
    pub name_servers: Vec<SocketAddr>,
    search: Vec<String>,
    /// `ndots`: a name with fewer dots is first tried in the search domains.
    dots_min: usize,
}

impl Resolver {
    /// The settings of this machine.
    #[must_use]
    pub fn of_system() -> Self {
        Self::parse(&String::from_utf8_lossy(&paddock_console::bounded::read_file("/etc/resolv.conf").unwrap_or_default()))
    }

    /// Parses resolv.conf. The name server defaults to localhost.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut resolver = Self { name_servers: Vec::new(), search: Vec::new(), dots_min: 1 };
        for line in text.lines() {
            let mut words = line.split(['#', ';']).next().unwrap_or_default().split_whitespace();
            match words.next() {
                Some("nameserver") => {
                    resolver.name_servers.extend(words.next().and_then(|ip| Some(SocketAddr::new(ip.parse().ok()?, PORT))))
                }
                Some("search" | "domain") => resolver.search = words.map(|domain| domain.trim_end_matches('.').to_owned()).collect(),
                Some("options") => {
                    resolver.dots_min = words.find_map(|word| word.strip_prefix("ndots:")?.parse().ok()).unwrap_or(resolver.dots_min);
                }
                _ => {}
            }
        }
        resolver.name_servers.truncate(NAME_SERVERS_MAX);
        if resolver.name_servers.is_empty() {
            resolver.name_servers.push((Ipv4Addr::LOCALHOST, PORT).into());
        }
        resolver
    }

    /// Returns the targets of `name`, which is absolute if it ends with a dot. A name that is not a domain name has none.
    ///
    /// # Errors
    /// When no name server answers.
    pub fn look_up(&self, name: &str) -> io::Result<Targets> {
        for name in self.candidates(name).iter().filter_map(|name| Name::from_ascii(name).ok()) {
            let id = getrandom::u32().map_err(|_| io::Error::other("cannot get random numbers from the operating system"))?;
            let mut query = Message::new(id as u16, MessageType::Query, OpCode::Query);
            query.metadata.recursion_desired = true;
            query.add_query(Query::query(name.clone(), RecordType::SRV));
            let records =
                self.ask_all(&query).map_err(|failures| io::Error::other(format!("DNS does not answer for {name} ({failures})")))?;
            if !records.is_empty() {
                return Ok(in_order(records));
            }
        }
        Ok(Vec::new())
    }

    fn candidates(&self, name: &str) -> Vec<String> {
        if name.ends_with('.') {
            return vec![name.to_owned()];
        }
        let mut names: Vec<_> = self.search.iter().map(|domain| format!("{name}.{domain}.")).collect();
        names.insert(if name.matches('.').count() < self.dots_min { names.len() } else { 0 }, format!("{name}."));
        names
    }

    /// The error lists what went wrong with each name server in the last round.
    fn ask_all(&self, query: &Message) -> Result<Vec<SRV>, String> {
        let mut failures = Vec::new();
        for timeout in TIMEOUTS {
            failures.clear();
            for server in &self.name_servers {
                match ask(*server, query, timeout) {
                    Ok(records) => return Ok(records),
                    Err(error) => failures.push(format!("{}: {error}", server.ip())),
                }
            }
        }
        Err(failures.join(", "))
    }
}

fn ask(server: SocketAddr, query: &Message, timeout: Duration) -> io::Result<Vec<SRV>> {
    let request = query.to_vec().map_err(|error| io::Error::other(error.to_string()))?;
    let mut reply = exchange::over_udp(server, &request, timeout)?;
    // Test the TC (truncated) bit directly, because a truncated reply may end in the middle of a record and fail to decode.
    if reply.get(2).is_some_and(|flags| flags & 2 != 0) {
        reply = exchange::over_tcp(server, TCP_LENGTH_BYTES, &request, timeout)?;
    }
    read_reply(query, &reply)
}

/// Returns the SRV records in `reply`. Their names are not checked, because a CNAME may have redirected the query.
///
/// # Errors
/// When the reply is malformed, answers another query, or reports a failure.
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

/// Sorts records by ascending priority, and by weighted random choice within a priority. Drops the target `.`, which means "no service".
#[must_use]
pub fn in_order(mut records: Vec<SRV>) -> Targets {
    // The sort is stable, so this decides among the records with weight 0.
    fastrand::shuffle(&mut records);
    let mut ranked = Vec::new();
    for record in records.into_iter().filter(|record| !record.target.is_root()) {
        // Weighted sampling by Efraimidis and Spirakis: the smallest of these keys wins. The weight 0 gives infinity.
        let uniform = fastrand::f64().max(f64::MIN_POSITIVE);
        ranked.push((-uniform.ln() / f64::from(record.weight), record));
    }
    ranked.sort_by(|(key, record), (other_key, other)| record.priority.cmp(&other.priority).then(key.total_cmp(other_key)));
    // Remove the trailing dot, because neither /etc/hosts nor a certificate would match a name that has one.
    ranked.iter().map(|(_, record)| (record.target.to_ascii().trim_end_matches('.').to_owned(), record.port)).collect()
}
