//! Tests the rules for a certification path: dates, CA restrictions, policies and name constraints.

use std::net::IpAddr;

use super::issuing::*;
use super::*;
use crate::asn1::{BIT_STRING, CONTEXT, INTEGER, OID, SEQUENCE, encode, now};
use crate::certificate::Role;
use crate::path::Purpose;
use crate::refusal::Refusal;
use crate::trust::{Trust, Waiting};

const OUTSIDE: &str = "outside the name constraints";
const PERMITTED: u8 = CONTEXT;
const EXCLUDED: u8 = CONTEXT + 1;

fn trusting(root: &[u8], copies: usize) -> Trust {
    Trust::new(&vec![Certificate::parse(root).expect("decodes"); copies], lists::Lists::default(), None, &Trust::default())
}

/// `chain` starts with the peer's certificate.
fn verify(root: &[u8], chain: &[Vec<u8>]) -> Result<(), Refusal> {
    let offered: Vec<_> = chain[1..].iter().map(|der| der.as_slice().into()).collect();
    let purpose = Purpose { role: Role::Server, names_host: true, now: now() };
    trusting(root, 1).verify(&Certificate::parse(&chain[0]).expect("decodes"), &offered, purpose, Waiting::Never)
}

#[test]
fn an_intermediate_ca_must_be_valid_and_allowed_to_issue() {
    let limited = |length: u8| leaf("upper").with(BASIC_CONSTRAINTS, true, &encode(SEQUENCE, &[TRUE, &[INTEGER, 1, length]]));
    for (case, upper, expected) in [
        ("path length 1", limited(1), "accepted"),
        ("path length 0", limited(0), "than its path length allows"),
        ("no constraints", leaf("upper"), "is not a CA"),
        ("CA:FALSE", leaf("upper").with(BASIC_CONSTRAINTS, true, &[SEQUENCE, 0]), "is not a CA"),
        ("keyCertSign", ca("upper").with(KEY_USAGE, true, &[BIT_STRING, 2, 2, 4]), "accepted"),
        ("cRLSign", ca("upper").with(KEY_USAGE, true, &[BIT_STRING, 2, 1, 2]), "is not a CA"),
        ("expired", ca("upper").valid(-2, -1), "has expired"),
        ("future", ca("upper").valid(1, 2), "is not valid yet"),
    ] {
        let chain = [leaf("peer").by("lower"), ca("lower").by("upper"), upper.by("root")];
        assert_outcome(case, verify(&ca("root").by("root"), &chain), expected);
    }
}

#[test]
fn policy_qualifiers_are_refused_only_in_a_specific_critical_policy() {
    let specific = nested(&[OID], &[0x2a, 3]);
    let any = nested(&[OID], &[0x55, 0x1d, POLICIES, 0]);
    for (policy, is_critical, expected) in [(&specific, true, "with qualifiers"), (&specific, false, "accepted"), (&any, true, "accepted")]
    {
        let policies = nested(&[SEQUENCE], &encode(SEQUENCE, &[policy, &[SEQUENCE, 0]]));
        let peer = leaf("peer").with(POLICIES, is_critical, &policies).by("root");
        assert_outcome(&format!("{policy:?} {is_critical}"), verify(&ca("root").by("root"), &[peer]), expected);
    }
}

/// Encodes a name in openssl's notation, such as `DNS:a.test` or `IP:10.0.0.0/255.0.0.0`.
fn general_name(text: &str) -> Vec<u8> {
    let octets = |address: &str| match address.parse().expect(address) {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let (kind, value) = text.split_once(':').expect(text);
    let tag = match kind {
        "IP" => return nested(&[AltName::Ip as u8], &value.split('/').flat_map(octets).collect::<Vec<_>>()),
        "DNS" => AltName::Dns as u8,
        "email" => AltName::Email as u8,
        "URI" => AltName::Uri as u8,
        number => u8::from_str_radix(number, 16).expect("a tag in hex"),
    };
    nested(&[tag], value.as_bytes())
}

/// Checks the same constraints in a trusted CA and in an intermediate CA. `bases` and `alt_names` are separated by spaces.
#[track_caller]
fn assert_constrained(field: u8, bases: &str, subject: &str, alt_names: &str, expected: &str) {
    let subtrees: Vec<_> = bases.split_whitespace().flat_map(|base| nested(&[SEQUENCE], &general_name(base))).collect();
    let issuer = ca("issuer").with(NAME_CONSTRAINTS, true, &nested(&[SEQUENCE, field], &subtrees)).by("root");
    let names: Vec<_> = alt_names.split_whitespace().flat_map(general_name).collect();
    let chain = [leaf(subject).with(ALT_NAMES, false, &nested(&[SEQUENCE], &names)).by("issuer"), issuer.clone()];
    for root in [issuer, ca("root").by("root")] {
        assert_outcome(&format!("{bases:.60} for {subject} {alt_names:.60}"), verify(&root, &chain), expected);
    }
}

#[test]
fn a_subtree_permits_or_excludes_exactly_its_names() {
    for (base, inside, outside) in [
        ("DNS:a.test", "DNS:ZK.a.test.", "DNS:za.test"),
        ("DNS:.a.test", "DNS:*.a.test", "DNS:a.test"),
        ("IP:10.0.0.0/255.0.0.0", "IP:10.1.2.3", "IP:11.1.2.3"),
        ("IP:fd00::/ff00::", "IP:fd00::1", "IP:253.0.0.1"),
        ("email:a.test", "email:zk@a.test", "email:a.test@b.test"),
        ("URI:a.test", "URI:spiffe://zk@a.test:1/b", "URI:spiffe://a.test@b.test/a.test"),
    ] {
        assert_constrained(PERMITTED, base, "peer", inside, "accepted");
        assert_constrained(EXCLUDED, base, "peer", outside, "accepted");
        assert_constrained(PERMITTED, base, "peer", &format!("{inside} {outside}"), OUTSIDE);
        assert_constrained(EXCLUDED, base, "peer", &format!("{outside} {inside}"), OUTSIDE);
    }
}

#[test]
fn constraints_apply_to_wildcards_and_common_names() {
    for (base, subject, alt_names, expected) in [
        ("DNS:zk.a.test", "peer", "DNS:*.a.test", OUTSIDE),
        ("DNS:zk.a.test", "peer", "DNS:web*.a.test", "accepted"),
        ("IP:10.0.0.0/255.0.0.0", "10.0.0.1", "", OUTSIDE),
        ("IP:10.0.0.0/255.0.0.0", "11.0.0.1", "", "accepted"),
        ("IP:10.0.0.0/255.0.0.0", "10.0.0.1", "IP:11.0.0.1", "accepted"),
        ("IP:fd00::/ff00::", "fd00::1", "", OUTSIDE),
        ("IP:fd00::/ff00::", "fc00::1", "", "accepted"),
    ] {
        assert_constrained(EXCLUDED, base, subject, alt_names, expected);
    }
}

#[test]
fn ipv4_constraints_apply_to_ipv4_mapped_addresses() {
    for (name, expected) in [("IP:::ffff:10.0.0.1", OUTSIDE), ("IP:::ffff:11.0.0.1", "accepted"), ("IP:fd00::10.0.0.1", "accepted")] {
        assert_constrained(EXCLUDED, "IP:10.0.0.0/255.0.0.0", "peer", name, expected);
        assert_constrained(PERMITTED, "IP:11.0.0.0/255.0.0.0 IP:::/::", "peer", name, expected);
    }
}

#[test]
fn constraints_that_cannot_be_evaluated_refuse_the_certificate() {
    for field in [PERMITTED, EXCLUDED] {
        // The tag 88 is a registered ID, and a2 is a host name in BER's constructed encoding.
        assert_constrained(field, "88:a", "peer", "88:b", OUTSIDE);
        assert_constrained(field, "88:a", "peer", "DNS:a", "accepted");
        assert_constrained(field, "DNS:peer DNS:a", "a peer", "a2:b", OUTSIDE);
    }
    assert_constrained(EXCLUDED + 1, "DNS:a", "peer", "DNS:a", OUTSIDE);
    for (count, expected) in [(300, "accepted"), (320, OUTSIDE)] {
        assert_constrained(PERMITTED, &"DNS:a ".repeat(count), "peer", &"DNS:a ".repeat(count), expected);
    }
}

#[test]
fn ca_names_are_sent_only_if_they_fit_in_a_java_handshake_message() {
    let root = ca(&"a".repeat(1000)).by("root");
    assert_eq!([28, 33].map(|copies| trusting(&root, copies).hints.len()), [28, 0]);
}
