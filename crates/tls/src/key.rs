//! Holds the local private keys and certificate chains, and selects one for each handshake.

use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs1KeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, Signer, SigningKey};
use rustls::{SignatureAlgorithm, SignatureScheme};

use crate::asn1::{OCTET_STRING, Reader, now};
use crate::certificate::{Certificate, Role};
use crate::files::File;
use crate::options::{Error, Options};
use crate::signature::{HANDSHAKE_SCHEMES, KEY_KINDS, KeyKind, PublicKey};
use crate::trust::CHAIN_MAX;

/// One key with one of its certificates.
#[derive(Clone, Debug)]
pub(crate) struct OwnKey {
    pub certified: Arc<CertifiedKey>,
    pub kind: KeyKind,
    roles: Vec<Role>,
    validity: std::ops::RangeInclusive<i64>,
    /// The encoded issuer names of the certificates in the key's chain.
    issuers: Vec<Vec<u8>>,
}

impl OwnKey {
    /// The certificate chain, starting with the leaf certificate.
    pub(crate) fn chain(&self) -> Vec<Certificate<'_>> {
        self.certified.cert.iter().filter_map(|der| Certificate::parse(der)).collect()
    }
}

/// All keys of a key store, in file order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keys(pub Vec<OwnKey>);

impl Keys {
    /// Reads the keys, and pairs them with certificates by public key, so order and aliases do not matter. Fails if there is no pair.
    pub(crate) fn read(options: &Options, store: &File, key_file: Option<&File>) -> Result<Self, Error> {
        let contents = store.decode(options)?;
        let keys = match key_file {
            Some(file) => file.decode(options)?.keys,
            None => contents.keys,
        };
        let key_file = key_file.unwrap_or(store);
        let certificates: Vec<_> = contents.certificates.iter().filter_map(|der| Certificate::parse(der)).collect();
        let Some(first) = certificates.first() else {
            return Err(store.error(options, "the file has no certificate; add the certificate that was issued for the key"));
        };
        let signers: Vec<_> = keys.iter().flatten().filter_map(|key| signing_key(key)).collect();
        let pairs = signers.iter().flat_map(|signer| certificates.iter().filter_map(|own| pair(signer, own, &certificates)));
        let found: Vec<_> = pairs.collect();
        let text = match keys.first() {
            _ if !found.is_empty() => return Ok(Self(found)),
            Some(Err(fault)) => return Err(key_file.explain(options, fault)),
            None => format!("the file has no private key; add it, or name its file in {}", options.name("keyStore.keyLocation")),
            Some(Ok(_)) if !signers.is_empty() && PublicKey::parse(first.public_key).is_some() => {
                format!("the private key does not belong to the certificate \"{}\"; use the key that it was issued for", first.subject.text)
            }
            Some(Ok(_)) => format!("the private key is of an unsupported kind; use {KEY_KINDS}"),
        };
        Err(key_file.error(options, &text))
    }

    /// Selects the key for a peer that trusts the CAs in `hints` and accepts every signature scheme.
    pub(crate) fn best(&self, role: Role, hints: &[&[u8]]) -> Option<&OwnKey> {
        best(self.0.iter(), role, hints)
    }

    fn resolve(&self, role: Role, hints: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        // Do not filter out the only key: rustls then reports a clearer error if the peer does not support it.
        let usable = self.0.iter().filter(|own| self.0.len() == 1 || own.certified.key.choose_scheme(schemes).is_some());
        Some(best(usable, role, hints)?.certified.clone())
    }
}

/// Ranks keys as Java's PKIX key manager does: by whether the peer lists the CA, then by key usage, then by validity period. Returns an
/// unsuitable key rather than none.
fn best<'a>(keys: impl Iterator<Item = &'a OwnKey>, role: Role, hints: &[&[u8]]) -> Option<&'a OwnKey> {
    let now = now();
    keys.min_by_key(|own| {
        let is_hinted = own.issuers.iter().any(|issuer| hints.contains(&issuer.as_slice()));
        (!is_hinted, !own.roles.contains(&role), !own.validity.contains(&now))
    })
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.resolve(Role::Server, &[], hello.signature_schemes()).or_else(|| Some(self.best(Role::Server, &[])?.certified.clone()))
    }
}

impl ResolvesClientCert for Keys {
    fn resolve(&self, hints: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.resolve(Role::Client, hints, schemes)
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}

/// Parses a PKCS#8, PKCS#1 or SEC 1 private key. The PKCS#8 envelope of an RSA key is removed first, because rustls would otherwise reject
/// a key that is marked as RSA-PSS.
fn signing_key(der: &[u8]) -> Option<Arc<dyn SigningKey>> {
    let unwrapped = || {
        let mut fields = Reader(der).sequence()?;
        fields.number()?;
        fields.sequence()?;
        any_supported_type(&PrivatePkcs1KeyDer::from(fields.content(OCTET_STRING)?).into()).ok()
    };
    unwrapped().or_else(|| any_supported_type(&PrivateKeyDer::try_from(der).ok()?).ok())
}

fn pair(signer: &Arc<dyn SigningKey>, own: &Certificate<'_>, all: &[Certificate<'_>]) -> Option<OwnKey> {
    let public_key = PublicKey::parse(own.public_key)?;
    (PublicKey::parse(&signer.public_key()?)?.bytes == public_key.bytes).then_some(())?;
    let signer = if public_key.kind == KeyKind::RsaPss { Arc::new(PssKey::new(signer.clone(), &public_key)) } else { signer.clone() };
    let chain = chain(own, all);
    Some(OwnKey {
        certified: Arc::new(CertifiedKey::new(chain.iter().map(|link| link.encoded.to_vec().into()).collect(), signer)),
        kind: public_key.kind,
        roles: [Role::Server, Role::Client].into_iter().filter(|&role| own.is_for_role(role)).collect(),
        validity: own.not_before..=own.not_after,
        issuers: chain.iter().map(|link| link.issuer.encoded.to_vec()).collect(),
    })
}

/// `leaf` and its issuers among `all`. A CA may have several certificates, as when it is cross-signed; valid ones come first.
fn chain<'a, 'b>(leaf: &'a Certificate<'b>, all: &'a [Certificate<'b>]) -> Vec<&'a Certificate<'b>> {
    let mut chain = vec![leaf];
    while chain.len() < CHAIN_MAX {
        let issuers = all.iter().filter(|ca| ca.is_ca() && chain.iter().any(|link| link.issuer.parts == ca.subject.parts));
        let new = issuers.filter(|ca| chain.iter().all(|link| link.encoded != ca.encoded));
        let Some(next) = new.min_by_key(|ca| ca.check_time(now()).is_err()) else { break };
        chain.push(next);
    }
    chain
}

/// An RSA key whose certificate restricts it to PSS. It makes ordinary RSA-PSS signatures, but TLS uses different scheme IDs for them.
#[derive(Debug)]
struct PssKey {
    rsa: Arc<dyn SigningKey>,
    /// Maps each scheme ID for RSA-PSS keys to the equivalent ID that rustls supports.
    names: Vec<(SignatureScheme, SignatureScheme)>,
}

impl PssKey {
    fn new(rsa: Arc<dyn SigningKey>, public_key: &PublicKey<'_>) -> Self {
        let own = HANDSHAKE_SCHEMES.iter().filter(|&&(_, scheme, kind)| kind == KeyKind::RsaPss && public_key.allows(scheme));
        let known = |scheme| HANDSHAKE_SCHEMES.iter().find(|other| other.1 == scheme && other.2 == KeyKind::Rsa).map(|other| other.0);
        Self { rsa, names: own.filter_map(|&(name, scheme, _)| Some((name, known(scheme)?))).collect() }
    }
}

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let &(name, known) = self.names.iter().find(|(name, _)| offered.contains(name))?;
        Some(Box::new(PssSigner { rsa: self.rsa.choose_scheme(&[known])?, name }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::RSA
    }
}

#[derive(Debug)]
struct PssSigner {
    rsa: Box<dyn Signer>,
    name: SignatureScheme,
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        self.rsa.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.name
    }
}
