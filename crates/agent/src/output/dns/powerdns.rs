//! Implements `paddock agent powerdns`, a coprocess for PowerDNS's pipe backend. It forwards each query to the agent's name server. Nothing
//! is cached, so that answers stop as soon as the agent's data becomes stale.

use std::fmt::Display;
use std::io::{self, BufRead, Read};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use clap::Args;
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RecordType};

use super::stream;
use crate::config::output::{DNS_LISTEN, domain};

const LINE_BYTES_MAX: u64 = 4096;
/// The timeout for a query to the agent. It is short enough for two attempts within PowerDNS's `pipe-timeout` of 2 s.
const TIMEOUT: Duration = Duration::from_millis(600);

/// Answers PowerDNS's pipe backend on standard input and output.
#[derive(Args, Debug)]
pub(crate) struct Arguments {
    /// The agent's zone. Other names are left to other backends.
    #[arg(value_parser = domain)]
    zone: Name,
    /// The address of the agent's DNS server.
    #[arg(long, value_name = "IP:PORT", default_value_t = DNS_LISTEN)]
    dns: SocketAddr,
}

/// Answers PowerDNS's queries until standard input ends.
pub(crate) fn run(arguments: &Arguments) -> io::Result<()> {
    let mut input = io::stdin().lock();
    let mut connection = None;
    let mut version = 0;
    loop {
        let mut line = Vec::new();
        if input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? == 0 {
            return Ok(());
        } else if line.len() as u64 == LINE_BYTES_MAX && !line.ends_with(b"\n") {
            let _ = input.skip_until(b'\n');
            line.clear();
        }
        let answer = match String::from_utf8_lossy(&line).trim_end().split('\t').collect::<Vec<_>>()[..] {
            ["HELO", number @ ("1" | "2" | "3" | "4" | "5")] => {
                version = number.as_bytes()[0] - b'0';
                Some("OK\tPaddock\n".to_owned())
            }
            ["Q", name, _, "SOA", ..] if version > 0 => {
                // If an SOA query gets FAIL, PowerDNS 4.7 blocks until its timeout. Send a placeholder, and let the next query fail.
                let is_apex = domain(name).is_ok_and(|name| name == arguments.zone);
                let stand_in =
                    || data(version, name, RecordType::SOA, 0, &format!("{name} hostmaster.{name} 1 3600 600 86400 0")) + "END\n";
                Some(if is_apex {
                    lookup(arguments, &mut connection, name, "SOA", version).unwrap_or_else(stand_in)
                } else {
                    "END\n".to_owned()
                })
            }
            ["Q", name, _, kind, ..] if version > 0 => lookup(arguments, &mut connection, name, kind, version),
            ["PING" | "CMD", ..] => Some("END\n".to_owned()),
            _ => None,
        };
        if !paddock_console::print_bytes(answer.as_deref().unwrap_or("FAIL\n").as_bytes())? {
            return Ok(());
        }
    }
}

fn data(version: u8, name: &str, kind: impl Display, ttl: u32, content: &str) -> String {
    let scope = if version >= 3 { "0\t1\t" } else { "" };
    format!("DATA\t{scope}{name}\tIN\t{kind}\t{ttl}\t-1\t{content}\n")
}

/// Queries the agent and formats the reply for PowerDNS. Returns `None` on failure, which PowerDNS turns into SERVFAIL.
fn lookup(arguments: &Arguments, connection: &mut Option<TcpStream>, name: &str, kind: &str, version: u8) -> Option<String> {
    let mut lines = String::new();
    if let Some(parsed) = domain(name).ok().filter(|name| arguments.zone.zone_of(name)) {
        let mut query = Message::new(0, MessageType::Query, OpCode::Query);
        let query = query.add_query(Query::query(parsed, RecordType::ANY)).to_vec().ok()?;
        let exchange = |stream: TcpStream| {
            stream::write(&stream, &query, TIMEOUT).ok()?;
            Some((Message::from_vec(&stream::read(&stream, u16::MAX, TIMEOUT).ok()?).ok()?, stream))
        };
        // Retry on a new connection, because the agent may have closed the idle one.
        let (response, stream) =
            connection.take().and_then(exchange).or_else(|| exchange(TcpStream::connect_timeout(&arguments.dns, TIMEOUT).ok()?))?;
        *connection = Some(stream);
        if !matches!(response.metadata.response_code, ResponseCode::NoError | ResponseCode::NXDomain) {
            return None;
        }
        if response.metadata.response_code == ResponseCode::NoError && response.answers.is_empty() && kind == "ANY" {
            // Without any record, PowerDNS would answer NXDOMAIN. The pipe protocol cannot express a name without data, so an
            // empty record of a private-use type stands in.
            lines += &data(version, name, "TYPE65280", 0, r"\# 0");
        }
        for record in response.answers.iter().filter(|record| kind == "ANY" || record.record_type().to_string() == kind) {
            // The pipe protocol expects a tab after the priority of an SRV record.
            let content = record.data.to_string().replacen(' ', "\t", usize::from(record.record_type() == RecordType::SRV));
            lines += &data(version, name, record.record_type(), record.ttl, &content);
        }
    }
    Some(lines + "END\n")
}
