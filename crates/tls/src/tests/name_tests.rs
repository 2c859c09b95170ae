//! Identities and host names. `compat-tests/tls-clients` compares identities with those of a ZooKeeper server.

use super::*;

#[test]
fn identities_come_from_subject_and_alternative_names() {
    let dir = FixtureDirectory::new();
    let der = dir.certificate("names.crt");
    let certificate = Certificate::parse(&der).expect("decodes");
    assert_eq!(certificate.subject(), r"1.2.840.113549.1.9.1=#1603614062,CN=\ a\=b\#,O=Müller\, Inc.,DC=org");
    assert!(is_distinguished_name(&certificate.subject()));
    let names = [AltName::Uri, AltName::Email, AltName::Ip, AltName::Dns].map(|kind| certificate.alt_names(kind).concat());
    assert_eq!(names, ["spiffe://a/b", "a@b", "::1", ""]);
}

#[test]
fn hosts_are_matched_against_the_certificate_alone() {
    let dir = FixtureDirectory::new();
    for (file, accepted, refused) in [
        ("many.crt", "a.zk.example ZK1 zk1. 10.0.0.1 ::ffff:10.0.0.1 [::1]", "common zk.example a.b.zk.example .zk.example 10.0.0.2"),
        ("common.crt", "zk1", "zk1.example zk"),
        ("address.crt", "", "10.0.0.1"),
        ("good.crt", "localhost", "127.0.0.1 good"),
    ] {
        let der = dir.certificate(file);
        let certificate = Certificate::parse(&der).expect("decodes");
        let hosts = accepted.split_whitespace().chain(refused.split_whitespace());
        assert_eq!(hosts.filter(|host| certificate.is_for_host(host)).collect::<Vec<_>>().join(" "), accepted);
    }
    let (server, client) = (load(&dir.options("common.pem", "ca.crt")), dir.options("good.pem", "ca.crt"));
    assert_outcome("on", handshake(&server, &client), "is for [zk1], not for localhost");
    assert_outcome("off", handshake(&server, &Options { verify_server_name: false, ..client }), "accepted");
}

#[test]
fn a_bmp_string_is_decoded_only_if_it_is_valid_utf16() {
    for (value, expected) in [(&[0, b'a', 0, 0xfc][..], "CN=aü"), (&[0, b'a', 0], "CN=#1e03006100"), (&[0xd8, 0], "CN=#1e02d800")] {
        let der = issuing::common_name(0x1e, value);
        assert_eq!(asn1::Reader(&der).any().and_then(name::Name::parse).expect("decodes").text, expected);
    }
}
