//! Identifies signature algorithms, and verifies the signatures of certificates, revocation lists and handshakes.

use aws_lc_rs::digest::{self, Algorithm as Hash};
use aws_lc_rs::rsa::KeySize;
use aws_lc_rs::signature::{self as aws, RsaParameters, RsaPssSaltLength, RsaSignaturePadding, VerificationAlgorithm};
use rustls::SignatureScheme;

use crate::asn1::{BIT_STRING, CONTEXT, INTEGER, Reader, SEQUENCE};

const RSA: &str = "1.2.840.113549.1.1.1";
const RSA_PSS: &str = "1.2.840.113549.1.1.10";
const MGF1: &str = "1.2.840.113549.1.1.8";
const EC: &str = "1.2.840.10045.2.1";
const ED25519: &str = "1.3.101.112";
const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

/// The key types that [`PublicKey::parse`] accepts, for use in messages.
pub(crate) const KEY_KINDS: &str = "RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519";

/// The handshake signature schemes in order of preference, each with the key type that TLS 1.3 requires (RFC 8446, section 4.2.3).
pub(crate) const HANDSHAKE_SCHEMES: [(SignatureScheme, Scheme, KeyKind); 13] = [
    (SignatureScheme::ECDSA_NISTP384_SHA384, Scheme::Ecdsa(&digest::SHA384), KeyKind::P384),
    (SignatureScheme::ECDSA_NISTP256_SHA256, Scheme::Ecdsa(&digest::SHA256), KeyKind::P256),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Scheme::Ecdsa(&digest::SHA512), KeyKind::P521),
    (SignatureScheme::ED25519, Scheme::Ed25519, KeyKind::Ed25519),
    (SignatureScheme::RSA_PSS_SHA512, Scheme::Pss(&digest::SHA512, 64), KeyKind::Rsa),
    (SignatureScheme::RSA_PSS_SHA384, Scheme::Pss(&digest::SHA384, 48), KeyKind::Rsa),
    (SignatureScheme::RSA_PSS_SHA256, Scheme::Pss(&digest::SHA256, 32), KeyKind::Rsa),
    // rsa_pss_pss_*, for which rustls has no names.
    (SignatureScheme::Unknown(0x080b), Scheme::Pss(&digest::SHA512, 64), KeyKind::RsaPss),
    (SignatureScheme::Unknown(0x080a), Scheme::Pss(&digest::SHA384, 48), KeyKind::RsaPss),
    (SignatureScheme::Unknown(0x0809), Scheme::Pss(&digest::SHA256, 32), KeyKind::RsaPss),
    (SignatureScheme::RSA_PKCS1_SHA512, Scheme::Pkcs1(&digest::SHA512), KeyKind::Rsa),
    (SignatureScheme::RSA_PKCS1_SHA384, Scheme::Pkcs1(&digest::SHA384), KeyKind::Rsa),
    (SignatureScheme::RSA_PKCS1_SHA256, Scheme::Pkcs1(&digest::SHA256), KeyKind::Rsa),
];

/// Why a signature is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SignatureFault {
    Wrong,
    UnsupportedKey,
    UnsupportedAlgorithm,
}

/// A signature algorithm with its parameters.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Scheme {
    Pkcs1(&'static Hash),
    /// The second field is the salt length in bytes.
    Pss(&'static Hash, u16),
    Ecdsa(&'static Hash),
    Ed25519,
}

impl Scheme {
    /// Decodes an `AlgorithmIdentifier`; `None` for one that is not supported.
    fn parse(mut der: Reader<'_>) -> Option<Self> {
        let (oid, mut parameters) = der.identified()?;
        Some(match oid.as_str() {
            "1.2.840.113549.1.1.5" => Self::Pkcs1(&digest::SHA1_FOR_LEGACY_USE_ONLY),
            "1.2.840.113549.1.1.11" => Self::Pkcs1(&digest::SHA256),
            "1.2.840.113549.1.1.12" => Self::Pkcs1(&digest::SHA384),
            "1.2.840.113549.1.1.13" => Self::Pkcs1(&digest::SHA512),
            "2.16.840.1.101.3.4.3.14" => Self::Pkcs1(&digest::SHA3_256),
            "2.16.840.1.101.3.4.3.15" => Self::Pkcs1(&digest::SHA3_384),
            "2.16.840.1.101.3.4.3.16" => Self::Pkcs1(&digest::SHA3_512),
            "1.2.840.10045.4.1" => Self::Ecdsa(&digest::SHA1_FOR_LEGACY_USE_ONLY),
            "1.2.840.10045.4.3.2" => Self::Ecdsa(&digest::SHA256),
            "1.2.840.10045.4.3.3" => Self::Ecdsa(&digest::SHA384),
            "1.2.840.10045.4.3.4" => Self::Ecdsa(&digest::SHA512),
            RSA_PSS => Self::parse_pss(parameters.sequence()?)?,
            ED25519 => Self::Ed25519,
            _ => return None,
        })
    }

    /// Parses `RSASSA-PSS-params` (RFC 4055, section 3.1). The hash must be explicit, because the default is SHA-1. The mask function must
    /// use the same hash as the message, because aws-lc supports nothing else.
    fn parse_pss(mut fields: Reader<'_>) -> Option<Self> {
        let (hash, _) = fields.enter(CONTEXT)?.identified()?;
        let (mask, mut mask_parameters) = fields.enter(CONTEXT + 1)?.identified()?;
        let salt_bytes = fields.enter(CONTEXT + 2).map_or(Some(20), |mut salt| salt.number())?;
        let trailer = fields.enter(CONTEXT + 3).map_or(Some(1), |mut trailer| trailer.number())?;
        if mask != MGF1 || mask_parameters.identified()?.0 != hash || trailer != 1 {
            return None;
        }
        let hash = match hash.as_str() {
            "2.16.840.1.101.3.4.2.1" => &digest::SHA256,
            "2.16.840.1.101.3.4.2.2" => &digest::SHA384,
            "2.16.840.1.101.3.4.2.3" => &digest::SHA512,
            _ => return None,
        };
        Some(Self::Pss(hash, salt_bytes.try_into().ok()?))
    }

    fn has_sha1(self) -> bool {
        matches!(self, Self::Pkcs1(hash) | Self::Ecdsa(hash) if *hash == digest::SHA1_FOR_LEGACY_USE_ONLY)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyKind {
    Rsa,
    /// An RSA key that its certificate limits to PSS.
    RsaPss,
    P256,
    P384,
    P521,
    Ed25519,
}

impl KeyKind {
    pub(crate) fn is_ecdsa(self) -> bool {
        matches!(self, Self::P256 | Self::P384 | Self::P521)
    }
}

/// A public key of a supported kind and size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PublicKey<'a> {
    pub kind: KeyKind,
    pub bytes: &'a [u8],
    /// The required hash and the minimum salt length, if this is an RSA-PSS key that specifies them.
    limit: Option<Scheme>,
}

impl<'a> PublicKey<'a> {
    /// Decodes a `SubjectPublicKeyInfo`.
    pub(crate) fn parse(der: &'a [u8]) -> Option<Self> {
        let mut fields = Reader(der).sequence()?;
        let (oid, mut parameters) = fields.identified()?;
        let bytes = fields.content(BIT_STRING)?.strip_prefix(&[0])?;
        let kind = match (oid.as_str(), parameters.oid().as_deref()) {
            (RSA, _) => KeyKind::Rsa,
            (RSA_PSS, _) => KeyKind::RsaPss,
            (EC, Some("1.2.840.10045.3.1.7")) => KeyKind::P256,
            (EC, Some("1.3.132.0.34")) => KeyKind::P384,
            (EC, Some("1.3.132.0.35")) => KeyKind::P521,
            (ED25519, _) => KeyKind::Ed25519,
            _ => return None,
        };
        if matches!(kind, KeyKind::Rsa | KeyKind::RsaPss) {
            let modulus = Reader(bytes).sequence()?.content(INTEGER)?;
            let bits = modulus.len() * 8 - modulus.first()?.leading_zeros() as usize;
            RSA_BITS.contains(&bits).then_some(())?;
        }
        let limit = match parameters.sequence() {
            Some(fields) => Some(Scheme::parse_pss(fields)?),
            None => None,
        };
        Some(Self { kind, bytes, limit })
    }

    /// Whether this key may make signatures of `scheme`.
    pub(crate) fn allows(&self, scheme: Scheme) -> bool {
        match (scheme, self.limit) {
            (Scheme::Pss(hash, salt), Some(Scheme::Pss(only_hash, salt_min))) => hash == only_hash && salt >= salt_min,
            (Scheme::Pss(..), _) => matches!(self.kind, KeyKind::Rsa | KeyKind::RsaPss),
            (Scheme::Pkcs1(_), _) => self.kind == KeyKind::Rsa,
            (Scheme::Ecdsa(_), _) => self.kind.is_ecdsa(),
            (Scheme::Ed25519, _) => self.kind == KeyKind::Ed25519,
        }
    }

    pub(crate) fn verify(&self, scheme: Scheme, message: &[u8], signature: &[u8]) -> Result<(), SignatureFault> {
        if !self.allows(scheme) {
            return Err(SignatureFault::Wrong);
        }
        let rsa = |padding, hash| RsaParameters::get(padding, hash, KeySize::Rsa2048).ok_or(SignatureFault::UnsupportedAlgorithm);
        let pss;
        let algorithm: &dyn VerificationAlgorithm = match scheme {
            Scheme::Pkcs1(_) if scheme.has_sha1() => &aws::RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY,
            Scheme::Pkcs1(hash) => rsa(RsaSignaturePadding::PKCS1, hash)?,
            Scheme::Pss(hash, salt) => {
                pss = rsa(RsaSignaturePadding::PSS, hash)?.copy_with_pss_salt_length(RsaPssSaltLength::Custom(salt));
                &pss
            }
            Scheme::Ecdsa(hash) => ecdsa(self.kind, hash).ok_or(SignatureFault::UnsupportedAlgorithm)?,
            Scheme::Ed25519 => &aws::ED25519,
        };
        algorithm.verify_sig(self.bytes, message, signature).map_err(|_| SignatureFault::Wrong)
    }
}

/// Selects the verification algorithm. The output length identifies the hash, because [`Scheme`] has only one ECDSA hash of each length.
fn ecdsa(curve: KeyKind, hash: &Hash) -> Option<&'static aws::EcdsaVerificationAlgorithm> {
    Some(match (curve, hash.output_len() * 8) {
        (KeyKind::P256, 160) => &aws::ECDSA_P256_SHA1_ASN1,
        (KeyKind::P256, 256) => &aws::ECDSA_P256_SHA256_ASN1,
        (KeyKind::P256, 384) => &aws::ECDSA_P256_SHA384_ASN1,
        (KeyKind::P256, 512) => &aws::ECDSA_P256_SHA512_ASN1,
        (KeyKind::P384, 256) => &aws::ECDSA_P384_SHA256_ASN1,
        (KeyKind::P384, 384) => &aws::ECDSA_P384_SHA384_ASN1,
        (KeyKind::P384, 512) => &aws::ECDSA_P384_SHA512_ASN1,
        (KeyKind::P521, 256) => &aws::ECDSA_P521_SHA256_ASN1,
        (KeyKind::P521, 384) => &aws::ECDSA_P521_SHA384_ASN1,
        (KeyKind::P521, 512) => &aws::ECDSA_P521_SHA512_ASN1,
        _ => return None,
    })
}

/// The signed data and the signature of a certificate or revocation list.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Signed<'a> {
    /// What the signature covers.
    data: &'a [u8],
    /// The signature algorithm that is declared inside `data`.
    algorithm: &'a [u8],
    /// The outer copy of the algorithm, followed by the signature.
    rest: &'a [u8],
}

impl<'a> Signed<'a> {
    pub(crate) fn new(data: &'a [u8], algorithm: &'a [u8], rest: Reader<'a>) -> Self {
        Self { data, algorithm, rest: rest.0 }
    }

    /// Verifies the signature of a certificate. SHA-1 is rejected, because an attacker who controls part of a certificate can construct a
    /// collision.
    pub(crate) fn verify_certificate(&self, public_key: &[u8]) -> Result<(), SignatureFault> {
        match Scheme::parse(Reader(self.algorithm)) {
            Some(scheme) if scheme.has_sha1() => Err(SignatureFault::UnsupportedAlgorithm),
            _ => self.verify_list(public_key),
        }
    }

    /// Checks the signature of a revocation list.
    pub(crate) fn verify_list(&self, public_key: &[u8]) -> Result<(), SignatureFault> {
        let key = PublicKey::parse(public_key).ok_or(SignatureFault::UnsupportedKey)?;
        let scheme = Scheme::parse(Reader(self.algorithm)).ok_or(SignatureFault::UnsupportedAlgorithm)?;
        let mut rest = Reader(self.rest);
        match (rest.take(SEQUENCE), rest.content(BIT_STRING)) {
            (Some(algorithm), Some([0, signature @ ..])) if algorithm.encoded == self.algorithm && rest.is_empty() => {
                key.verify(scheme, self.data, signature)
            }
            _ => Err(SignatureFault::Wrong),
        }
    }
}
