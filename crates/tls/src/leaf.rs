//! A peer's certificate in the form that webpki accepts.
//!
//! Java takes certificates that the web has banned: version 1 (`openssl x509 -req` without extensions), `CA:TRUE` on a leaf, critical
//! policies, a host in the common name. To keep webpki's path validation for them, it is given a copy without these traits. When it asks
//! whether an issuer signed the copy, [`Original`] checks the signature against the bytes that the copy was made from.

use rustls::pki_types::{AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm};

use crate::asn1::{CONTEXT, INTEGER, OCTET_STRING, OID, SEQUENCE, encode};
use crate::certificate::{ALT_NAMES, AltName, BASIC_CONSTRAINTS, Certificate};

const POLICIES: &str = "2.5.29.32";

#[derive(Debug)]
pub struct Leaf<'a> {
    pub copy: CertificateDer<'static>,
    signed_copy: Vec<u8>,
    signed_original: &'a [u8],
}

impl<'a> Leaf<'a> {
    pub fn new(certificate: &Certificate<'a>) -> Option<Self> {
        let kept = certificate.extensions.iter().filter(|extension| ![BASIC_CONSTRAINTS, POLICIES, ALT_NAMES].contains(&&*extension.oid));
        let mut extensions: Vec<u8> = kept.flat_map(|extension| extension.encoded).copied().collect();
        let mut names = match certificate.extension(ALT_NAMES) {
            Some(mut value) => value.content(SEQUENCE)?.to_vec(),
            None => Vec::new(),
        };
        // As an alternative name, the host is subject to the name constraints of the CAs.
        if let Some(host) = certificate.host_in_common_name() {
            names.extend(encode(AltName::Dns as u8, &[host.as_bytes()]));
        }
        if !names.is_empty() {
            extensions.extend(encode(SEQUENCE, &[&[OID, 3, 85, 29, 17], &encode(OCTET_STRING, &[&encode(SEQUENCE, &[&names])])]));
        }
        let version_3 = [CONTEXT, 3, INTEGER, 1, 2];
        let extensions = encode(CONTEXT + 3, &[&encode(SEQUENCE, &[&extensions])]);
        let signed_copy = encode(SEQUENCE, &[&version_3, certificate.basic_fields, &extensions]);
        Some(Self {
            copy: encode(SEQUENCE, &[&signed_copy, certificate.signature]).into(),
            signed_copy,
            signed_original: certificate.signed,
        })
    }
}

/// A signature algorithm that verifies the original in place of the copy. The copy is no CA, so it can stand nowhere else in a path.
#[derive(Debug)]
pub struct Original<'a> {
    pub leaf: &'a Leaf<'a>,
    pub algorithm: &'static dyn SignatureVerificationAlgorithm,
}

impl SignatureVerificationAlgorithm for Original<'_> {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let message = if message == self.leaf.signed_copy { self.leaf.signed_original } else { message };
        self.algorithm.verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
