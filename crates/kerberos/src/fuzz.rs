//! The fuzz target `kerberos`. It is inside the crate so that it can call the decoders for decrypted data directly, which mutated
//! ciphertext would never reach.

use std::path::Path;

use hickory_proto::op::{Message, MessageType, OpCode};
use paddock_dial::srv::{self, Resolver};

use crate::NameRules;
use crate::config::{self, Config};
use crate::crypto::{Enctype, Key, Usage};
use crate::gss::{self, Sender};
use crate::kdc::{self, Request};
use crate::keytab::Keytab;
use crate::messages::{ApRequest, Authenticator, Ticket};
use crate::principal::Principal;
use crate::{acceptor, ticket_cache};

/// Gives the input to every decoder. Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    // For decoders that need two messages, the second message starts after the input's first ASN.1 element.
    let mut second = paddock_tls::asn1::Reader(data);
    second.any();
    messages(data, second.0);
    texts(&String::from_utf8_lossy(data));
    ticket_cache::decode(data);
    dns_reply(data);
    if let Ok(keytab) = Keytab::parse(Path::new("keytab"), data) {
        assert!(!keytab.keys(&keytab.entries[0].principal).is_ok_and(|keys| keys.is_empty()));
    }
    let key = Key::random(Enctype::ALL[data.len() / 16 % 4]).expect("random numbers");
    let short = &data[..data.len() % 80];
    assert!(gss::unwrap(&key, Sender::Initiator, data).is_none() && key.decrypt(Usage::Ticket, short).is_none(), "a forgery");
    assert_eq!(key.decrypt(Usage::Ticket, &key.encrypt_with(Usage::Ticket, &[0; 16], short)).as_deref(), Some(short));
}

fn messages(first: &[u8], second: &[u8]) {
    ApRequest::decode(gss::context_message(gss::AP_REQUEST, first).unwrap_or(first));
    if let (Some(ticket), Some(authenticator)) = (Ticket::decode(first), Authenticator::decode(second))
        && acceptor::check(&ticket, &authenticator, authenticator.time, 0).is_ok()
    {
        assert!((ticket.start..=ticket.end).contains(&authenticator.time));
        assert_eq!(Authenticator::decode(&authenticator.encode()).map(|again| again.client), Some(ticket.client));
    }
    kdc::why_no_answer(first);
    kdc::preauthentication_enctypes(first);
    let name = Principal::ticket_granting("A", "B");
    for kind in [kdc::AS_REQ, kdc::TGS_REQ] {
        let request = Request { kind, client: &name, service: &name, nonce: 0 };
        if let Err(error) = request.read_reply(first, &|_| Ok(second.to_vec())) {
            assert!(!error.to_string().contains('\n'));
        }
    }
}

/// Builds a query that matches the reply, so that the reply passes validation and its records are processed.
fn dns_reply(reply: &[u8]) {
    let mut query = Message::new(0, MessageType::Query, OpCode::Query);
    if let Ok(decoded) = Message::from_vec(reply) {
        query.metadata.id = decoded.metadata.id;
        query.queries = decoded.queries;
    }
    if let Ok(records) = srv::read_reply(&query, reply) {
        let kdcs = srv::in_order(records);
        assert!(kdcs.iter().all(|(kdc, _)| kdc.bytes().all(|byte| byte.is_ascii_graphic())), "{kdcs:?}");
    }
}

fn texts(text: &str) {
    assert!(!Resolver::parse(text).name_servers.is_empty());
    assert!(config::split_flag(text).iter().all(|kdc| !kdc.is_empty()));
    let mut config = Config::default();
    if config.parse(Path::new("krb5.conf"), text, |_, _| Ok(())).is_ok() {
        let _ = (config.seconds("clockskew", 0), config.enctypes(), config.kdcs("EXAMPLE.COM"), config.realm_of_host("zk.example.com"));
        assert!(config.timeouts("EXAMPLE.COM").attempts > 0);
    }
    if let Ok(principal) = config.principal(text)
        && let Ok(again) = Principal::parse(&principal.to_string())
    {
        assert_eq!(principal, again);
    }
    // Skip rules that may contain nested repetitions, because such regular expressions are slow to compile.
    if text.matches('{').count() < 2
        && let Ok(rules) = NameRules::parse(text)
    {
        for name in ["alice@EXAMPLE.COM", "hbase/nöde@OTHER.ORG"] {
            assert!(!rules.short_name(name, "EXAMPLE.COM").is_ok_and(|short| short.contains(['/', '@'])));
        }
    }
}
