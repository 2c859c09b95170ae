//! Targets `pem`, `pkcs12`, `jks`, `certificate` and `chain`: key stores, what a peer sends as its certificate, and revocation lists.
//!
//! The seeds are from openssl and keytool, with the password `changeit`. Some have neither MAC nor encryption, so that mutations reach
//! their inner parts.

use std::sync::LazyLock;

use paddock_tls::store::Contents;
use paddock_tls::{AltName, Certificate, Crl, Options, Store, Tls, is_distinguished_name};

/// The limit on key derivation rounds, which is enough for the seeds.
const ROUNDS_MAX: u32 = 64;
const PASSWORD: &str = "changeit";

/// A TLS configuration that trusts a single certificate, which is not a CA.
static SERVER: LazyLock<Tls> = LazyLock::new(|| {
    let store = |name| {
        let path = format!("{}/../crates/tls/fixtures/{name}", env!("CARGO_MANIFEST_DIR")).into();
        Some(Store { path, password: Some(PASSWORD.to_owned()), ..Store::default() })
    };
    Tls::load(Options { key_store: store("rsa.jks"), trust_store: store("trust.jks"), ..Options::new("ssl.") }).expect("the fixture loads")
});

/// Decodes a key store of any format. The `pem`, `pkcs12` and `jks` targets differ only in their corpus.
pub fn store(data: &[u8]) {
    // Without a password the digest of a JKS store is not checked.
    for contents in [PASSWORD, ""].into_iter().filter_map(|password| Contents::decode(data, password, ROUNDS_MAX).ok()) {
        assert!(contents.trusted.iter().all(|der| contents.certificates.contains(der)));
        assert!(contents.certificates.iter().all(|der| Certificate::parse(der).is_some()));
        let bytes: usize = contents.certificates.iter().chain(contents.keys.iter().flatten()).map(Vec::len).sum();
        assert!(bytes <= data.len(), "more came out than went in");
    }
}

/// Treats the input as a peer's certificate chain with revocation lists, and as the response of a CRL distribution point.
pub fn chain(data: &[u8]) {
    paddock_tls::fuzz::chain(data);
    paddock_tls::fuzz::download(data);
}

/// A certificate, a revocation list, or the id of an `x509` ACL.
pub fn certificate(data: &[u8]) {
    is_distinguished_name(&String::from_utf8_lossy(data));
    Crl::parse(data);
    assert_eq!(SERVER.trusts_client(&[data.to_vec(), data.to_vec()]), data == include_bytes!("../../crates/tls/fixtures/rsa.der"));
    let Some(certificate) = Certificate::parse(data) else { return };
    assert!(!certificate.subject().contains('\0') && !certificate.is_for_host(""));
    assert!(certificate.alt_names(AltName::Ip).iter().all(|address| certificate.is_for_host(address)));
    certificate.is_for_host("zk1.example.org");
}
