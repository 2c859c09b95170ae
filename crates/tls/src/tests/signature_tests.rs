//! Tests which signature algorithms are accepted in certificates, revocation lists and handshakes.

use rustls::internal::msgs::codec::Codec;
use rustls::server::danger::ClientCertVerifier;
use rustls::{DigitallySignedStruct, SignatureScheme};

use super::*;
use crate::asn1::{CONTEXT, INTEGER};
use crate::certificate::Role;
use crate::signature::SignatureFault::{self, UnsupportedAlgorithm, Wrong};
use crate::trust::Waiting;

/// Verifies a self-signed certificate by the rules for certificates, and then by those for revocation lists.
fn verify(der: &[u8]) -> [Result<(), SignatureFault>; 2] {
    let Certificate { signed, public_key, .. } = Certificate::parse(der).expect("decodes");
    [signed.verify_certificate(public_key), signed.verify_list(public_key)]
}

#[test]
fn each_algorithm_is_verified_or_reported_as_unsupported() {
    let all = store::Contents::decode(include_bytes!("../../fixtures/openssl/signatures.crt"), "", 0).expect("decodes").certificates;
    assert_eq!(all.len(), 16);
    for mut der in all {
        let subject = Certificate::parse(&der).expect("decodes").subject();
        let expected = match subject.as_str() {
            "CN=P-256 sha1" => [Err(UnsupportedAlgorithm), Ok(())],
            "CN=P-384 sha1" | "CN=P-521 sha1" | "CN=PSS sha224:sha224" | "CN=PSS sha256:sha384" => [Err(UnsupportedAlgorithm); 2],
            _ => [Ok(()); 2],
        };
        assert_eq!(verify(&der), expected, "{subject}");
        *der.last_mut().expect("a signature") ^= 1;
        assert_eq!(verify(&der), expected.map(|outcome| outcome.and(Err(Wrong))), "{subject}");
        if subject.starts_with("CN=PSS") {
            let salt = der.windows(5).position(|field| field == [CONTEXT + 2, 3, INTEGER, 1, 32]).expect("a salt length");
            der[salt] = CONTEXT + 3;
            assert_eq!(verify(&der), [Err(UnsupportedAlgorithm); 2], "{subject} with the trailer field 32");
        }
    }
}

#[test]
fn a_handshake_signature_must_use_a_scheme_that_fits_the_version_and_the_key() {
    use SignatureScheme::{RSA_PKCS1_SHA1, RSA_PKCS1_SHA256, RSA_PSS_SHA256, Unknown};
    let dir = FixtureDirectory::new();
    let options = dir.options("rsa.jks", "ca.crt");
    let files = files::Files::read(&options).expect("is read");
    let builder = configs::Builder::new(&options, &files, &stores::User::Server, &trust::Trust::default()).expect("loads");
    let verifier = builder.verifier(Role::Client, Waiting::Never);
    let own = &builder.stores.keys.0[0].certified;
    for (used, declared, in_tls12, in_tls13) in [
        (RSA_PSS_SHA256, RSA_PSS_SHA256, "accepted", "accepted"),
        (RSA_PKCS1_SHA256, RSA_PKCS1_SHA256, "accepted", "BadSignature"),
        (RSA_PSS_SHA256, Unknown(0x0809), "BadSignature", "BadSignature"),
        (RSA_PKCS1_SHA256, RSA_PKCS1_SHA1, "Unadvertised", "Unadvertised"),
    ] {
        let signature = own.key.choose_scheme(&[used]).expect("a signer").sign(b"text").expect("signs");
        let encoded = [declared.get_encoding(), (signature.len() as u16).get_encoding(), signature].concat();
        let proof = DigitallySignedStruct::read_bytes(&encoded).expect("decodes");
        let case = format!("{declared:?}");
        assert_outcome(&case, verifier.verify_tls12_signature(b"text", &own.cert[0], &proof), in_tls12);
        assert_outcome(&case, verifier.verify_tls13_signature(b"text", &own.cert[0], &proof), in_tls13);
        assert!(verifier.verify_tls12_signature(b"other", &own.cert[0], &proof).is_err(), "{case}");
    }
}
