//! Answers a DNS query from the status of services and hosts that the agent last read from the ensemble.
//!
//! Stale data must never be served. If the agent has not heard from a quorum recently enough, the response is SERVFAIL, which makes
//! resolvers try another server. A name that merely has no host at present gets an empty answer instead, because resolvers cache a SERVFAIL
//! from all servers for minutes, regardless of the TTL (RFC 9520).

use std::collections::BTreeSet;
use std::net::IpAddr;

use hickory_proto::op::{Edns, Header, Message, MessageType, Metadata, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{CNAME, NS, SOA, SRV};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder};

use crate::config::output::{Dns, domain};
use crate::records::services::ServiceRoster;
use crate::records::view::View;
use crate::system::clock::Moment;

/// The maximum size of a UDP response, even with EDNS. Larger responses require TCP, which limits amplification attacks.
const UDP_BYTES_MAX: u16 = 512;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    Udp,
    Tcp,
}

/// The DNS zone. Its records are derived from `view`, the status of services and hosts that the agent read from the ensemble.
pub(crate) struct Zone<'a> {
    pub settings: &'a Dns,
    /// This host's name.
    pub host: &'a str,
    pub view: &'a View,
    /// The known services, including those without a running agent. `None` until they have been read.
    pub roster: Option<&'a ServiceRoster>,
}

type Records = Result<Vec<RData>, ResponseCode>;

impl Zone<'_> {
    /// Returns the encoded response, or `None` if `bytes` is not a DNS query.
    pub(crate) fn answer(&self, bytes: &[u8], transport: Transport) -> Option<Vec<u8>> {
        let Header { metadata, counts } =
            Header::from_bytes(bytes).ok().filter(|header| header.metadata.message_type == MessageType::Query)?;
        let mut response = Message::response(metadata.id, metadata.op_code);
        response.metadata = Metadata::response_from_request(&metadata);
        if let Some(is_dnssec_ok) = edns_of(bytes) {
            response.edns.insert(Edns::new()).set_max_payload(UDP_BYTES_MAX).set_dnssec_ok(is_dnssec_ok);
        }
        // Check the record counts first, because the decoder allocates memory for as many records as the header claims.
        let is_plain = counts.queries == 1 && counts.answers == 0 && counts.authorities <= 1 && counts.additionals <= 2;
        response.metadata.response_code = match is_plain.then(|| Message::from_vec(bytes)) {
            _ if metadata.op_code != OpCode::Query => ResponseCode::NotImp,
            Some(Ok(request)) => {
                response.queries.clone_from(&request.queries);
                if request.version() > 0 { ResponseCode::BADVERS } else { self.resolve(request.queries.first()?, &mut response) }
            }
            _ => ResponseCode::FormErr,
        };
        let bytes = response.to_vec().ok()?;
        if transport == Transport::Udp && bytes.len() > UDP_BYTES_MAX.into() { response.truncate().to_vec().ok() } else { Some(bytes) }
    }

    fn resolve(&self, query: &Query, response: &mut Message) -> ResponseCode {
        let zone = &self.settings.zone;
        let kind = query.query_type;
        let is_internet = matches!(query.query_class, DNSClass::IN | DNSClass::ANY);
        if !zone.zone_of(&query.name) || !is_internet || matches!(kind, RecordType::AXFR | RecordType::IXFR) {
            return ResponseCode::Refused;
        }
        let records = self.records(&query.name);
        let code = records.as_ref().err().copied().unwrap_or(ResponseCode::NoError);
        if code == ResponseCode::ServFail || !self.view.is_fresh(Moment::now()) {
            return ResponseCode::ServFail;
        }
        let record = |name: &Name, data| Record::from_rdata(name.clone(), self.settings.ttl, data);
        for data in
            records.into_iter().flatten().filter(|data| kind == RecordType::ANY || [kind, RecordType::CNAME].contains(&data.record_type()))
        {
            if let RData::SRV(SRV { target, .. }) = &data
                && kind == RecordType::SRV
                && zone.zone_of(target)
            {
                let addresses = self.records(target).into_iter().flatten().filter(|data| data.record_type().is_ip_addr());
                response.additionals.extend(addresses.map(|data| record(target, data)));
            }
            response.answers.push(record(&query.name, data));
        }
        fastrand::shuffle(&mut response.answers);
        if response.answers.is_empty() {
            response.authorities.push(record(zone, self.soa()));
        }
        response.metadata.authoritative = true;
        code
    }

    /// Returns all records of a name in the zone.
    fn records(&self, full_name: &Name) -> Records {
        let labels: Vec<_> =
            full_name.iter().take(full_name.iter().count() - self.settings.zone.iter().count()).map(String::from_utf8_lossy).collect();
        let name = labels.join(".").to_ascii_lowercase();
        if name.is_empty() {
            let hosts = self.settings.apex.as_ref().and_then(|service| self.service(service)).unwrap_or_default();
            return Ok(self.nameservers().into_iter().map(|name| RData::NS(NS(name))).chain([self.soa()]).chain(hosts).collect());
        }
        let service = name.strip_prefix('_').and_then(|rest| rest.strip_suffix("._tcp"));
        match self.view.roles.keys().find(|role| role.eq_ignore_ascii_case(service.unwrap_or(&name))) {
            Some(role) => self.role(role, service.is_some()).ok_or(ResponseCode::ServFail),
            None => match self.service(&name).map_or_else(|| self.host_records(&name), Ok) {
                // A name server exists even while its agent is down.
                Err(_) if self.nameservers().iter().any(|server| full_name.zone_of(server)) => Ok(Vec::new()),
                records => records,
            },
        }
    }

    fn role(&self, role: &str, is_service: bool) -> Option<Vec<RData>> {
        let view = self.view.roles.get(role).filter(|view| view.unknown.is_none())?;
        let Some(term) = view.active() else { return Some(Vec::new()) };
        let advertised =
            || self.view.hosts.get(&term.host).map_or(Some(Vec::new()), |host| Some(addresses(&host.as_ref().ok()?.addresses)));
        let Some(address) = &term.address else {
            return if is_service { Some(Vec::new()) } else { advertised() };
        };
        let service = |target| RData::SRV(SRV::new(0, 0, address.port, target));
        Some(match (address.host.parse::<IpAddr>(), is_service) {
            (Ok(_), true) => vec![service(self.below(role)?)],
            (Ok(ip), false) => vec![ip.into(), service(self.below(role)?)],
            // An unqualified name cannot be a CNAME or SRV target, so use the IP addresses that the host advertises instead.
            (Err(_), true) if !address.host.contains('.') => vec![service(self.below(role)?)],
            (Err(_), false) if !address.host.contains('.') => advertised()?,
            (Err(_), true) => vec![service(domain(&address.host).ok()?)],
            (Err(_), false) => vec![RData::CNAME(CNAME(domain(&address.host).ok()?))],
        })
    }

    fn service_names(&self) -> impl Iterator<Item = &String> {
        let offered = self.view.hosts.values().flatten().flat_map(|host| host.serves.keys());
        offered.chain(self.roster.into_iter().flat_map(|roster| roster.services.keys()))
    }

    /// Returns the address records of the hosts that serve `name`, or `None` if there is no such service.
    fn service(&self, name: &str) -> Option<Vec<RData>> {
        let hosts = self.view.hosts.values().flatten();
        let serving = hosts.filter(|host| host.serves.iter().any(|(service, is_on)| *is_on && service.eq_ignore_ascii_case(name)));
        self.service_names().any(|known| known.eq_ignore_ascii_case(name)).then(|| addresses(serving.flat_map(|host| &host.addresses)))
    }

    /// Returns the records of a name that is neither a role nor a service.
    fn host_records(&self, name: &str) -> Records {
        let hosts = &self.view.hosts;
        if let Some((_, host)) = hosts.iter().find(|(host, _)| host.eq_ignore_ascii_case(name)) {
            return host.as_ref().map(|host| addresses(&host.addresses)).map_err(|_| ResponseCode::ServFail);
        }
        let services = self.view.roles.keys().map(|role| format!("_{role}._tcp"));
        let mut known = hosts.keys().chain(self.view.roles.keys()).chain(self.service_names()).cloned().chain(services);
        if known.any(|known| known.to_ascii_lowercase().strip_suffix(name).is_some_and(|rest| rest.ends_with('.'))) {
            // The name has descendants but no records. NXDOMAIN would also deny that the descendants exist (RFC 8020).
            return Ok(Vec::new());
        }
        // Answer NXDOMAIN only if the data is complete. The data is incomplete if even this host is missing, which means that the host list
        // was not read, or if any host's report is unreadable, because that host might offer the requested service.
        Err(if self.roster.is_some() && hosts.contains_key(self.host) && hosts.values().all(Result::is_ok) {
            ResponseCode::NXDomain
        } else {
            ResponseCode::ServFail
        })
    }

    fn below(&self, name: &str) -> Option<Name> {
        Name::from_ascii(name).ok()?.append_domain(&self.settings.zone).ok()
    }

    fn nameservers(&self) -> Vec<Name> {
        if self.settings.nameservers.is_empty() { self.below(self.host).into_iter().collect() } else { self.settings.nameservers.clone() }
    }

    /// Builds the SOA record. The zone is never transferred, so only the last field matters: the TTL of negative answers.
    fn soa(&self) -> RData {
        let [primary, mailbox] =
            [self.nameservers().into_iter().next(), self.below("hostmaster")].map(|name| name.unwrap_or_else(Name::root));
        RData::SOA(SOA::new(primary, mailbox, 1, 3600, 600, 86_400, self.settings.ttl))
    }
}

/// Returns the DO bit of the message's OPT record, if any, which the response must echo (RFC 3225, 3). Record data is skipped without being
/// parsed, because the response to a malformed query also needs an OPT record (RFC 6891, 6.1.1 and 7).
fn edns_of(bytes: &[u8]) -> Option<bool> {
    let mut decoder = BinDecoder::new(bytes);
    for _ in 0..Header::read(&mut decoder).ok()?.counts.queries {
        Query::read(&mut decoder).ok()?;
    }
    loop {
        Name::read(&mut decoder).ok()?;
        // The five fields are the record's type, its class, the two halves of its TTL, and the length of its data.
        let [kind, _, _, flags, length] = [(); 5].map(|()| decoder.read_u16().ok().map(|field| field.unverified()));
        if RecordType::from(kind?) == RecordType::OPT {
            return length.and(flags).map(|flags| flags >> 15 == 1);
        }
        decoder.read_slice(length?.into()).ok()?;
    }
}

fn addresses<'a>(addresses: impl IntoIterator<Item = &'a IpAddr>) -> Vec<RData> {
    BTreeSet::from_iter(addresses).into_iter().map(|ip| (*ip).into()).collect()
}
