//! Which peers are accepted, and with which versions and suites.

use rustls::sign::SingleCertAndKey;

use super::*;

/// Presents `key_store` to an endpoint with the options `judge`, both as client and as server, in TLS 1.2 and TLS 1.3.
#[track_caller]
fn assert_validation(dir: &FixtureDirectory, key_store: &str, judge: &Options, expected: &str) {
    for version in ["TLSv1.2", "TLSv1.3"] {
        let peer = Options { protocols: vec![version.to_owned()], ..dir.options(key_store, "ca.crt") };
        assert_outcome(key_store, handshake(&load(judge), &peer), expected);
        assert_outcome(key_store, handshake(&load(&peer), judge), expected);
    }
}

#[test]
fn certificates_that_java_accepts_are_accepted() {
    let dir = FixtureDirectory::new();
    for key_store in ["good.pem", "v1.pem", "as-ca.pem", "policy.pem", "below.pem"] {
        assert_validation(&dir, key_store, &dir.options("good.pem", "ca.crt"), "accepted");
    }
    for (key_store, trust_store) in [
        ("below.pem", "middle.crt"),
        ("v1.pem", "v1-ca.crt"),
        ("localhost.pem", "localhost.crt"),
        ("rsa.jks", "trust.jks"),
        ("rsa.jks", "trust.p12"),
        ("rsa.jks", "rsa.der"),
    ] {
        assert_validation(&dir, key_store, &dir.options("good.pem", trust_store), "accepted");
    }
}

#[test]
fn lenient_validation_still_rejects_untrusted_certificates() {
    let dir = FixtureDirectory::new();
    for (key_store, trust_store, expected) in [
        ("foreign.pem", "ca.crt", "unknown CA"),
        ("forged.pem", "ca.crt", "bad signature"),
        ("by-leaf.pem", "good.crt", "unknown CA"),
        ("by-v1.pem", "alice.crt", "unknown CA"),
        ("good.pem", "both.p12", "unknown CA"),
        ("mail.pem", "ca.crt", "wrong key usage"),
        ("cipher.pem", "ca.crt", "wrong key usage"),
        ("critical.pem", "ca.crt", "unknown critical extension 1.2.3"),
        ("outside.pem", "ca.crt", "outside the name constraints"),
        ("sha1.pem", "ca.crt", "such as SHA-1"),
    ] {
        assert_validation(&dir, key_store, &dir.options("good.pem", trust_store), expected);
    }
}

#[test]
fn a_server_does_not_trust_the_certificates_of_a_key_entry() {
    let dir = FixtureDirectory::new();
    dir.add("openssl/stores");
    for store in ["good.p12", "ec.p12", "rsa.jks", "key-password.jks"] {
        assert_outcome(store, Tls::load(dir.options("good.pem", store)), "the certificates of a key do not count");
    }
    let server = load(&dir.options("good.pem", "both.p12"));
    assert_outcome("its key", handshake(&server, &dir.options("ec.p12", "ca.crt")), "unknown CA");
    assert_outcome("its certificate entry", handshake(&server, &dir.options("rsa.jks", "ca.crt")), "accepted");
    assert_outcome("a command", handshake(&load(&dir.options("ec.p12", "ca.crt")), &dir.options("good.pem", "ec.p12")), "accepted");
}

#[test]
fn path_building_is_bounded_when_many_cas_share_a_name() {
    let dir = FixtureDirectory::new();
    let ca = dir.certificate("loop.crt");
    let variants = (0..=255).map(|last| [&ca[..ca.len() - 1], &[last]].concat());
    let chain: Vec<_> = std::iter::once(dir.certificate("lost.crt")).chain(variants).collect();
    assert!(!load(&dir.options("good.pem", "ca.crt")).trusts_client(&chain));
}

#[test]
fn a_certificate_is_refused_if_it_is_changed_expired_or_issued_by_a_leaf() {
    let dir = FixtureDirectory::new();
    let (server, v1, good) = (load(&dir.options("good.pem", "ca.crt")), dir.certificate("alice.crt"), dir.certificate("good.crt"));
    let accepts = |der: &[u8]| server.trusts_client(&[der.to_vec(), v1.clone(), good.clone()]);
    assert!(!server.trusts_client(&[]));
    assert!(accepts(&v1));
    for name in ["old.crt", "by-v1.crt", "by-leaf.crt"] {
        assert!(!accepts(&dir.certificate(name)), "{name}");
    }
    for at in 0..v1.len() {
        let mut changed = v1.clone();
        changed[at] ^= 1;
        assert!(!accepts(&changed), "byte {at}");
    }
}

#[test]
fn a_certificate_is_useless_without_its_key() {
    let dir = FixtureDirectory::new();
    let other = dir.options("ca.pem", "ca.crt");
    let store = files::Files::read(&other).ok().and_then(|files| files.key_store).expect("is read");
    let mut mismatch = Arc::unwrap_or_clone(key::Keys::read(&other, &store, None).expect("a key").0.remove(0).certified);
    mismatch.cert = vec![dir.certificate("good.crt").into()];
    let mismatch = Arc::new(SingleCertAndKey::from(mismatch));
    for version in ["TLSv1.2", "TLSv1.3"] {
        let good = load(&Options { protocols: vec![version.to_owned()], ..dir.options("good.pem", "ca.crt") });
        let (mut server, mut client) = (Arc::unwrap_or_clone(good.server()), Arc::unwrap_or_clone(good.client()));
        server.cert_resolver = mismatch.clone();
        client.client_auth_cert_resolver = mismatch.clone();
        assert_outcome(version, handshake_of(good.server(), client.into()), "bad signature");
        assert_outcome(version, handshake_of(server.into(), good.client()), "bad signature");
    }
}

#[test]
fn a_revoked_certificate_is_refused_anywhere_in_the_chain() {
    let dir = FixtureDirectory::new();
    dir.join("both", &["ca.crt", "gone.crl"]);
    for (key_store, trust_store, crl, expected) in [
        ("good.pem", "ca.crt", "gone.crl", "accepted"),
        ("gone.pem", "ca.crt", "gone.der", "is revoked"),
        ("gone.pem", "gone.crt", "gone.crl", "is revoked"),
        ("gone.pem", "both", "middle.crl", "is revoked"),
        ("below.pem", "ca.crt", "middle.crl", "is revoked"),
        ("below.pem", "middle.crt", "middle.crl", "unknown CA"),
    ] {
        assert_validation(&dir, key_store, &Options { crl_file: Some(dir.path(crl)), ..dir.options("good.pem", trust_store) }, expected);
    }
}

#[test]
fn client_certificates_are_needed_wanted_or_not_asked_for() {
    let dir = FixtureDirectory::new();
    let good = dir.options("good.pem", "ca.crt");
    for (client_auth, without, foreign) in [
        (ClientAuth::Need, "sent no certificate", "unknown CA"),
        (ClientAuth::Want, "accepted", "unknown CA"),
        (ClientAuth::None, "accepted", "accepted"),
    ] {
        let server = load(&Options { client_auth, ..good.clone() });
        assert_outcome("without", handshake(&server, &Options { key_store: None, ..good.clone() }), without);
        assert_outcome("foreign", handshake(&server, &dir.options("rsa.jks", "ca.crt")), foreign);
    }
}

#[test]
fn protocol_versions_and_cipher_suites_use_java_names() {
    const CBC: &str = "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA";
    const GCM: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
    let dir = FixtureDirectory::new();
    let good = dir.options("good.pem", "ca.crt");
    let with = |names: &[&str]| Options { cipher_suites: names.iter().map(|&name| name.to_owned()).collect(), ..good.clone() };
    let agreed = |server: &Options| handshake(&load(server), &good).expect("agrees").negotiated_cipher_suite().expect("has one");
    assert!(agreed(&good).tls13().is_some());
    assert!(agreed(&Options { protocol: Some("TLSv1.2".to_owned()), ..good.clone() }).tls13().is_none());
    assert_eq!(agreed(&with(&[CBC, GCM])).suite().as_str(), Some(GCM));
    assert!(load(&with(&[CBC, GCM])).warnings()[0].starts_with(&format!("ssl.ciphersuites: not offered: {CBC}; choose from TLS_AES")));
    assert_outcome("CBC", Tls::load(with(&[CBC])), "ssl.ciphersuites: not offered");
    assert_outcome("RSA", Tls::load(with(&["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"])), "no cipher suite supports the ECDSA key");
    assert_outcome("1.1", Tls::load(Options { protocols: vec!["TLSv1.1".to_owned()], ..good.clone() }), "use TLSv1.3 or TLSv1.2");
    assert_outcome("apart", handshake(&load(&with(&[GCM])), &with(&["TLS_AES_128_GCM_SHA256"])), "in common");
}

#[test]
fn an_unusable_protocol_version_is_reported() {
    let dir = FixtureDirectory::new();
    dir.add("openssl/stores");
    let up_to = |version: &str, store| Tls::load(Options { protocol: Some(version.to_owned()), ..dir.options(store, "ca.crt") });
    assert_outcome("1.1", up_to("TLSv1.1", "good.pem"), "ssl.protocol: not offered: TLSv1.1");
    assert_outcome("PSS", up_to("TLSv1.2", "rsa-pss.p12"), "the RSA-PSS key of the key store needs TLSv1.3");
    let cipher_suites = vec!["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256".to_owned()];
    assert_outcome("PSS", Tls::load(Options { cipher_suites, ..dir.options("rsa-pss.p12", "ca.crt") }), "ssl.ciphersuites");
    let mixed = load(&Options { protocols: vec!["TLSv1.1".to_owned(), "TLSv1.2".to_owned()], ..dir.options("good.pem", "ca.crt") });
    assert_eq!(mixed.warnings(), ["ssl.enabledProtocols: not offered: TLSv1.1; use TLSv1.3 or TLSv1.2"]);
    let connection = handshake(&mixed, &dir.options("good.pem", "ca.crt")).expect("agrees");
    assert_eq!(connection.protocol_version(), Some(rustls::ProtocolVersion::TLSv1_2));
}

#[test]
fn a_failed_handshake_is_explained_with_a_remedy() {
    use rustls::AlertDescription::{CertificateExpired, InternalError, ProtocolVersion};
    use rustls::Error::AlertReceived;
    for (error, expected) in [
        (AlertReceived(CertificateExpired), "(TLS alert: certificate expired); our certificate has expired"),
        (AlertReceived(ProtocolVersion), "(TLS alert: protocol version); compare protocols"),
        (AlertReceived(InternalError), "(TLS alert: internal error); its log has the cause"),
        (rustls::CertificateError::BadEncoding.into(), "examine it with `openssl verify`"),
    ] {
        let text = explain(&io::Error::other(error));
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn a_second_trust_store_admits_its_clients_without_widening_the_first() {
    let dir = FixtureDirectory::new();
    let admin = load(&dir.options("good.pem", "ca.crt"));
    let clients = load(&dir.options("good.pem", "localhost.crt"));
    let connect = |server, key_store| handshake_of(server, client_config(&dir.options(key_store, "ca.crt")).expect("loads"));
    for (key_store, expected) in [("good.pem", "accepted"), ("localhost.pem", "accepted"), ("foreign.pem", "unknown CA")] {
        assert_outcome(key_store, connect(admin.server_also_trusting(&clients), key_store), expected);
    }
    assert!(connect(admin.server(), "localhost.pem").is_err());
    assert!(!admin.trusts_client(&[dir.certificate("localhost.crt")]));
}

#[test]
fn a_server_is_verified_by_any_usable_added_store() {
    let dir = FixtureDirectory::new();
    let server = load(&dir.options("good.pem", "ca.crt"));
    for (added, expected) in [("ca.crt", "accepted"), ("rsa.der", "unknown CA")] {
        let stores = ["missing", added].map(|name| Store { path: dir.path(name), ..Store::default() });
        let client = ClientStores::load(&dir.options("good.pem", "localhost.crt"), &stores, &["zk1", "localhost"].map(str::to_owned));
        assert_outcome(added, handshake_of(server.server(), client.expect("loads").config()), expected);
    }
}
