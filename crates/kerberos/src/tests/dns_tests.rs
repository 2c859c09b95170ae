//! KDCs and other services from SRV records, with mock name servers on the loopback address.

use std::net::SocketAddr;

use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::rdata::SRV;
use hickory_proto::rr::{Name, RData, Record};
use paddock_dial::srv::{Resolver, in_order};

use super::{assert_fails, serve};
use crate::dns;

const UDP: &str = "_kerberos._udp.example.test.";
const TCP: &str = "_kerberos._tcp.example.test.";

fn resolver(name_servers: &[SocketAddr], conf: &str) -> Resolver {
    let mut resolver = Resolver::parse(conf);
    resolver.name_servers = name_servers.to_vec();
    resolver
}

fn kdcs(name_servers: &[SocketAddr], realm: &str) -> crate::Result<Vec<String>> {
    dns::kdcs(&resolver(name_servers, ""), realm)
}

fn srv(priority: u16, weight: u16, target: &str) -> SRV {
    SRV::new(priority, weight, 750, Name::from_ascii(target).unwrap())
}

/// The reply of a name server that has records under one name.
fn reply(request: &[u8], name: &str, records: &[SRV]) -> Message {
    let mut reply = Message::from_vec(request).unwrap().into_response();
    let asked = reply.queries[0].name.clone();
    assert!(reply.metadata.recursion_desired);
    if asked.to_ascii().eq_ignore_ascii_case(name) {
        reply.add_answers(records.iter().map(|record| Record::from_rdata(asked.clone(), 60, RData::SRV(record.clone()))));
    } else {
        reply.metadata.response_code = ResponseCode::NXDomain;
    }
    reply
}

fn name_server(name: &'static str, records: Vec<SRV>) -> SocketAddr {
    serve(2, |_| None, move |request| reply(request, name, &records).to_vec().ok())
}

fn faulty_name_server(fault: fn(&mut Message)) -> SocketAddr {
    let answer = move |request: &[u8]| {
        let mut reply = reply(request, UDP, &[srv(0, 0, "wrong.example.test.")]);
        fault(&mut reply);
        reply.to_vec().ok()
    };
    serve(2, |_| None, answer)
}

#[test]
fn kdcs_from_udp_or_tcp_srv_records_are_ordered_by_priority() {
    for name in [UDP, TCP] {
        let server = name_server(name, vec![srv(20, 100, "c.example.test."), srv(10, 0, "b.example.test."), srv(10, 1, "a.example.test.")]);
        assert_eq!(kdcs(&[server], "EXAMPLE.TEST").unwrap(), ["a.example.test:750", "b.example.test:750", "c.example.test:750"]);
        for realm in ["OTHER.TEST", "no domain"] {
            assert!(kdcs(&[server], realm).unwrap().is_empty());
        }
    }
    assert!(kdcs(&[name_server(UDP, vec![srv(0, 0, ".")])], "EXAMPLE.TEST").unwrap().is_empty());
}

#[test]
fn the_srv_weight_sets_the_probability_of_being_tried_first() {
    let is_first = |_: &u32| in_order(vec![srv(0, 10, "light."), srv(0, 30, "heavy.")])[0].0 == "heavy";
    // 1500 are expected, with a standard deviation of 19.
    assert!((1350..1650).contains(&(0..2000).filter(is_first).count()));
}

#[test]
fn targets_without_a_weight_share_the_load() {
    let is_first = |_: &u32| in_order(vec![srv(0, 0, "a."), srv(0, 0, "b.")])[0].0 == "a";
    assert!((300..700).contains(&(0..1000).filter(is_first).count()));
}

#[test]
fn a_relative_name_is_tried_in_the_search_domains() {
    let server = name_server("_zk._tcp.b.test.", vec![srv(0, 0, "zk1.b.test.")]);
    let resolver = resolver(&[server], "search a.test b.test # c.test\noptions rotate ndots:5\n");
    for (name, count) in [("_zk._tcp", 1), ("_zk._tcp.b.test", 1), ("_zk._tcp.", 0), ("_other._tcp", 0)] {
        assert_eq!(resolver.look_up(name).unwrap().len(), count, "{name}");
    }
}

#[test]
fn a_truncated_reply_is_fetched_over_tcp() {
    let records: Vec<_> = (0..300).map(|number| srv(number, 100, &format!("dc{number}.example.test."))).collect();
    let truncated = |request: &[u8]| reply(request, UDP, &[]).truncate().to_vec().ok();
    let server = serve(2, move |request| reply(request, UDP, &records).to_vec().ok(), truncated);
    assert_eq!(kdcs(&[server], "EXAMPLE.TEST").unwrap().len(), 300);
}

#[test]
fn the_next_name_server_is_asked_after_a_bad_reply_or_none() {
    let good = name_server(UDP, vec![srv(0, 0, "kdc.example.test.")]);
    for (bad, cause) in [
        (faulty_name_server(|reply| reply.metadata.response_code = ResponseCode::ServFail), "Server Failure"),
        (faulty_name_server(|reply| reply.metadata.id ^= 1), "does not match the query"),
        (faulty_name_server(|reply| reply.queries[0].name = Name::root()), "does not match the query"),
        (serve(2, |_| None, |_| Some(vec![0; 5])), "malformed"),
    ] {
        assert_eq!(kdcs(&[bad, good], "EXAMPLE.TEST").unwrap(), ["kdc.example.test:750"]);
        let alone = kdcs(&[bad], "EXAMPLE.TEST");
        assert!(alone.as_ref().is_err_and(|error| error.is_kdc_unreachable()));
        assert_fails(alone, cause);
    }
    assert_eq!(kdcs(&[serve(2, |_| None, |_| None), good], "EXAMPLE.TEST").unwrap().len(), 1);
}

#[test]
fn resolv_conf_gives_three_name_servers_at_most() {
    let read = |text| Resolver::parse(text).name_servers.iter().map(SocketAddr::to_string).collect::<Vec<_>>();
    let text = "#nameserver 192.0.2.9\nsearch a\nnameserver\t192.0.2.1 # a\nnameserver x\nnameserver ::1\nnameserver 192.0.2.2;\nnameserver 192.0.2.3";
    assert_eq!(read(text), ["192.0.2.1:53", "[::1]:53", "192.0.2.2:53"]);
    assert_eq!(read(""), ["127.0.0.1:53"]);
}
