//! Tests which revocation lists are accepted, from files and from distribution points.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair};
use base64::prelude::{BASE64_STANDARD, Engine};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject;

use super::issuing::*;
use super::*;
use crate::asn1::{BIT_STRING, CONTEXT, INTEGER, OCTET_STRING, OID, Reader, SEQUENCE, encode};

fn with_list(dir: &FixtureDirectory, list: &str) -> Options {
    Options { crl_file: Some(dir.path(list)), ..dir.options("good.pem", "ca.crt") }
}

#[track_caller]
fn assert_client(dir: &FixtureDirectory, server: &Tls, name: &str, expected: &str) {
    assert_outcome(name, handshake(server, &dir.options(&format!("{name}.pem"), "ca.crt")), expected);
}

fn replace(dir: &FixtureDirectory, server: &Tls, name: &str) -> Result<(), Error> {
    dir.join("live", &[&format!("{name}.crl")]);
    match server.refresh(None) {
        Refresh::Failed(error) => Err(error),
        _ => Ok(()),
    }
}

#[test]
fn only_a_newer_crl_signed_by_its_ca_lifts_a_revocation() {
    let dir = FixtureDirectory::new();
    dir.join("live", &["gone.crl"]);
    assert_outcome("at the start", Tls::load(with_list(&dir, "forged.crl")), "does not have the signature of that CA");
    let server = load(&with_list(&dir, "live"));
    for (name, expected) in [
        ("forged", "does not have the signature of that CA"),
        ("older", "is older than the one in use"),
        ("overdue", "was due for an update"),
        ("future", "in the future"),
        ("foreign", "accepted"),
        ("older", "is older than the one in use"),
    ] {
        assert_outcome(name, replace(&dir, &server, name), expected);
        assert_client(&dir, &server, "gone", "is revoked");
        assert_client(&dir, &server, "kept", "accepted");
    }
    assert!(server.warnings()[0].contains("stays in force"));
    assert_outcome("newer", replace(&dir, &server, "spare"), "accepted");
    assert_client(&dir, &server, "gone", "accepted");
}

#[test]
fn the_crl_of_a_ca_outside_the_trust_store_is_verified_with_the_peers_chain() {
    let dir = FixtureDirectory::new();
    dir.add("openssl/lists-of-middle");
    assert_client(&dir, &load(&with_list(&dir, "forged.crl")), "gone", "does not have the signature of that CA");
    for has_seen_the_ca in [false, true] {
        dir.join("live", &["gone.crl"]);
        let server = load(&with_list(&dir, "live"));
        if has_seen_the_ca {
            assert_client(&dir, &server, "kept", "accepted");
        }
        for name in ["forged", "older", "foreign"] {
            let _ = replace(&dir, &server, name);
            assert_client(&dir, &server, "gone", "is revoked");
            assert_client(&dir, &server, "kept", "accepted");
        }
    }
}

#[test]
fn a_required_crl_must_be_issued_by_the_peers_ca() {
    let dir = FixtureDirectory::new();
    for (list, require_crl, expected) in
        [("gone.crl", true, "accepted"), ("foreign.crl", true, "names no distribution point"), ("foreign.crl", false, "accepted")]
    {
        assert_client(&dir, &load(&Options { require_crl, ..with_list(&dir, list) }), "kept", expected);
    }
}

/// Writes `NAME.pem`, which is the certificate `v1` with added distribution points, signed by `signer`. It cannot be a fixture, because the
/// port is known only at run time.
fn issue_with_points(dir: &FixtureDirectory, name: &str, signer: &str, points: &str) {
    const URI: u8 = 0x86;
    const DISTRIBUTION_POINTS: &[u8] = &[0x55, 0x1d, 0x1f];
    let points: Vec<u8> = points.split(',').flat_map(|point| nested(&[SEQUENCE, CONTEXT, CONTEXT, URI], point.as_bytes())).collect();
    let extension = [nested(&[OID], DISTRIBUTION_POINTS), nested(&[OCTET_STRING, SEQUENCE], &points)].concat();
    let extensions = nested(&[CONTEXT + 3, SEQUENCE, SEQUENCE], &extension);
    let version_3 = nested(&[CONTEXT, INTEGER], &[2]);

    let original = dir.certificate("v1.crt");
    let mut parts = Reader(&original).sequence().expect("a certificate");
    let signed = encode(SEQUENCE, &[&version_3, parts.content(SEQUENCE).expect("its fields"), &extensions]);
    let algorithm = parts.take(SEQUENCE).expect("its algorithm").encoded;
    let key = PrivatePkcs8KeyDer::from_pem_slice(&dir.read(&format!("{signer}.key"))).expect("a key");
    let key = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, key.secret_pkcs8_der()).expect("of P-256");
    let signature = key.sign(&SystemRandom::new(), &signed).expect("signs");
    let certificate = encode(SEQUENCE, &[&signed, algorithm, &encode(BIT_STRING, &[&[0], signature.as_ref()])]);

    dir.write("issued", format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", BASE64_STANDARD.encode(certificate)));
    dir.join(&format!("{name}.pem"), &["v1.key", "issued", &format!("{signer}.crt")]);
}

/// Serves the files in `dir` over HTTP on loopback. Returns the base URL.
fn publish(dir: PathBuf) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        for mut link in listener.incoming().flatten() {
            let head: Vec<_> = BufReader::new(&link).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            let _ = link.write_all(&match head[0].split(' ').nth(1).expect("a path") {
                "/moved" => b"HTTP/1.1 302 Found\r\nlocation: /gone.crl\r\n\r\n".to_vec(),
                "/circle" => b"HTTP/1.1 302 Found\r\nLocation: /circle\r\n\r\n".to_vec(),
                "/to-file" => format!("HTTP/1.1 302 Found\r\nLocation: file://{}/gone.crl\r\n\r\n", dir.display()).into_bytes(),
                "/other-protocol" => b"SSH-2.0-server\r\n\r\n".to_vec(),
                "/huge" => [b"HTTP/1.0 200 OK\r\n\r\n".as_slice(), &vec![0; 17 << 20]].concat(),
                path => match fs::read(dir.join(&path[1..])) {
                    Ok(content) => [b"HTTP/1.0 200 OK\r\n\r\n".as_slice(), &content].concat(),
                    Err(_) => b"HTTP/1.0 404 Not Found\r\n\r\n".to_vec(),
                },
            });
        }
    });
    url
}

#[test]
fn distribution_points_are_followed_within_bounds() {
    let dir = FixtureDirectory::new();
    let url = publish(dir.path(""));
    let client = Options { require_crl: true, ..dir.options("good.pem", "ca.crt") };
    for (points, expected) in [
        ("$U/gone.crl", "accepted"),
        ("$U/v1.crl", "is revoked"),
        ("file://$PWD/v1.crl", "is revoked"),
        ("$U/moved", "accepted"),
        ("ldap:///CN=ca,$U/missing,$U/gone.crl", "accepted"),
        ("ldap:///CN=ca", "only http: and file: distribution points"),
        ("$U/missing", "HTTP status 404"),
        ("$U/circle", "over 3 redirects"),
        ("$U/to-file", "a redirect points to a URL that is not http:"),
        ("$U/other-protocol", "the response is not HTTP"),
        ("$U/huge", "over 16 MiB"),
        ("$U/ca.crt", "not a revocation list"),
        ("$U/forged.crl", "does not have the signature"),
        ("$U/foreign.crl", "was issued by another CA"),
        ("$U/overdue.crl", "was due for an update"),
        ("$U/future.crl", "in the future"),
    ] {
        issue_with_points(&dir, "own", "ca", &points.replace("$U", &url).replace("$PWD", &dir.0.path().to_string_lossy()));
        assert_outcome(points, handshake(&load(&dir.options("own.pem", "ca.crt")), &client), expected);
    }
}

#[test]
fn a_server_neither_blocks_on_a_crl_nor_downloads_one_for_an_untrusted_peer() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let point = format!("http://{}", silent.local_addr().expect("an address"));
    let dir = FixtureDirectory::new();
    issue_with_points(&dir, "own", "ca", &format!("{point}/own"));
    issue_with_points(&dir, "forged", "twin", &format!("{point}/forged"));
    let server = load(&Options { require_crl: true, ..dir.options("good.pem", "ca.crt") });
    assert_client(&dir, &server, "forged", "bad signature");
    assert_client(&dir, &server, "own", "until its revocation list is downloaded");
    let mut request = String::new();
    BufReader::new(silent.accept().expect("a download").0).read_line(&mut request).expect("a request");
    assert_eq!(request, "GET /own HTTP/1.1\r\n");
}

#[test]
fn a_partial_list_can_revoke_a_certificate_but_cannot_clear_one() {
    let encoded = ["gone", "kept"].map(|name| leaf(name).by("root"));
    let [gone, kept] = encoded.each_ref().map(|der| Certificate::parse(der).expect("decodes"));
    let scope = |flag: u8| extension(SCOPE, true, &[SEQUENCE, 3, flag, 1, 0xff]);
    for (case, of_entry, of_list, is_complete) in [
        ("a critical reason", extension(REASON, true, &[0x0a, 1, 1]), vec![], true),
        ("an optional entry extension", extension(INVALIDITY_DATE, false, &[]), vec![], true),
        ("a critical entry extension", extension(INVALIDITY_DATE, true, &[]), vec![], false),
        ("a delta", vec![], extension(DELTA, false, &[INTEGER, 1, 1]), false),
        ("only end entities", vec![], scope(0x81), true),
        ("only CAs", vec![], scope(0x82), false),
    ] {
        let list = revocation_list(0, &of_entry, &of_list).expect(case);
        assert_eq!([list.revokes(&gone), list.revokes(&kept), list.covers(&kept)], [true, false, is_complete], "{case}");
    }
    assert!(revocation_list(0, &extension(CERTIFICATE_ISSUER, true, &[SEQUENCE, 0]), &[]).is_none());
}

#[test]
fn lists_are_ordered_by_date_and_then_by_number() {
    let list = |issued, number: &[u8]| revocation_list(issued, &[], &extension(CRL_NUMBER, false, &nested(&[INTEGER], number)));
    let ascending = [list(0, &[2]), list(0, &[0, 0xff]), list(0, &[1, 0]), list(1, &[1])].map(|list| list.expect("decodes"));
    for (i, first) in ascending.iter().enumerate() {
        for (j, second) in ascending.iter().enumerate() {
            assert_eq!(first.is_older_than(second), i < j, "{i} and {j}");
        }
    }
}
