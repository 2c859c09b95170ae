//! The verifiers that rustls calls in a handshake: trust, host name, and the proof that the peer has the key.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved, SignatureScheme};

use crate::asn1::now;
use crate::certificate::{AltName, Certificate, Role};
use crate::path::Purpose;
use crate::refusal::Refusal;
use crate::signature::{HANDSHAKE_SCHEMES, KEY_KINDS, PublicKey, Scheme};
use crate::trust::{Trust, Waiting};

type Proof = Result<HandshakeSignatureValid, Error>;

/// Verifies the certificates of either clients or servers, depending on `role`.
#[derive(Clone, Debug)]
pub(crate) struct Verifier {
    pub trust: Arc<Trust>,
    pub role: Role,
    /// Whether the peer's host must match its certificate. This verifier checks a server's host, and the caller checks a client's.
    pub checks_host: bool,
    /// Whether a client must have a certificate.
    pub is_mandatory: bool,
    /// With [`Waiting::ByCaller`], a handshake succeeds while a list is pending, so the caller must call [`Verifier::verify`] afterwards.
    pub waiting: Waiting,
}

impl Verifier {
    /// Verifies `chain`, which starts with the peer's certificate.
    pub(crate) fn verify(&self, chain: &[CertificateDer<'_>]) -> Result<(), Refusal> {
        let (peer, offered) = chain.split_first().ok_or(CertificateError::BadEncoding)?;
        self.verify_at(&parse(peer)?, offered, now())
    }

    fn verify_at(&self, peer: &Certificate<'_>, offered: &[CertificateDer<'_>], now: i64) -> Result<(), Refusal> {
        self.trust.verify(peer, offered, Purpose { role: self.role, names_host: self.checks_host, now }, self.waiting)
    }

    fn verify_in_handshake(&self, peer: &Certificate<'_>, offered: &[CertificateDer<'_>], now: UnixTime) -> Result<(), Refusal> {
        match self.verify_at(peer, offered, now.as_secs().cast_signed()) {
            Err(Refusal::Pending) if self.waiting == Waiting::ByCaller => Ok(()),
            outcome => outcome,
        }
    }

    fn verify_proof(&self, message: &[u8], der: &[u8], signature: &DigitallySignedStruct, is_tls13: bool) -> Proof {
        let unsupported = || Refusal::Unsupported(format!("has a key of an unsupported kind; use {KEY_KINDS}"));
        let key = PublicKey::parse(parse(der)?.public_key).ok_or_else(unsupported)?;
        let Some(&(_, scheme, kind)) = HANDSHAKE_SCHEMES.iter().find(|(name, ..)| *name == signature.scheme) else {
            return Err(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into());
        };
        let is_allowed = match scheme {
            Scheme::Pkcs1(_) => !is_tls13,
            // In TLS 1.2, the signature scheme does not determine the curve.
            Scheme::Ecdsa(_) => !is_tls13 || kind == key.kind,
            Scheme::Pss(..) | Scheme::Ed25519 => kind == key.kind,
        };
        if !is_allowed || key.verify(scheme, message, signature.signature()).is_err() {
            return Err(CertificateError::BadSignature.into());
        }
        self.trust.note_holder(der);
        Ok(HandshakeSignatureValid::assertion())
    }
}

fn parse(der: &[u8]) -> Result<Certificate<'_>, CertificateError> {
    Certificate::parse(der).filter(|certificate| certificate.encoded.len() == der.len()).ok_or(CertificateError::BadEncoding)
}

pub(crate) fn check_host(server: &Certificate<'_>, name: &ServerName<'_>) -> Result<(), Refusal> {
    if server.is_for_host(&name.to_str()) {
        return Ok(());
    }
    let presented = [server.host_names(), server.alt_names(AltName::Ip)].concat();
    Err(CertificateError::NotValidForNameContext { expected: name.to_owned(), presented }.into())
}

fn schemes() -> Vec<SignatureScheme> {
    HANDSHAKE_SCHEMES.iter().map(|(name, ..)| *name).collect()
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        offered: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let server = parse(der)?;
        self.verify_in_handshake(&server, offered, now)?;
        if self.checks_host {
            check_host(&server, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], der: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Proof {
        self.verify_proof(message, der, signature, false)
    }

    fn verify_tls13_signature(&self, message: &[u8], der: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Proof {
        self.verify_proof(message, der, signature, true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.hints
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        offered: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify_in_handshake(&parse(der)?, offered, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], der: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Proof {
        self.verify_proof(message, der, signature, false)
    }

    fn verify_tls13_signature(&self, message: &[u8], der: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Proof {
        self.verify_proof(message, der, signature, true)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        schemes()
    }
}
