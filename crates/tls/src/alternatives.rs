//! Verifies a peer against several trust stores or host names, of which one must match.
//!
//! Each trust store keeps its own revocation lists. The stores are never merged, so no other port trusts more than before.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use crate::configs::server_name;
use crate::verifier::Verifier;

type Proof = Result<HandshakeSignatureValid, Error>;

#[derive(Debug)]
pub(crate) struct AnyOf {
    /// Never empty.
    verifiers: Vec<Verifier>,
    hints: Vec<DistinguishedName>,
    /// Names of the same server. A connection to one of them accepts a certificate for any of them.
    aliases: Vec<ServerName<'static>>,
}

impl AnyOf {
    /// `verifiers` must not be empty.
    pub(crate) fn for_servers(verifiers: Vec<Verifier>, aliases: &[String]) -> Self {
        Self { verifiers, hints: Vec::new(), aliases: aliases.iter().filter_map(|name| server_name(name).ok()).collect() }
    }

    pub(crate) fn for_clients(verifiers: [Verifier; 2]) -> Self {
        let hints = verifiers.iter().flat_map(|verifier| verifier.trust.hints.clone()).collect();
        Self { verifiers: verifiers.into(), hints, aliases: Vec::new() }
    }
}

/// The first success, or else the first error from a store that knows the issuer. A revocation ends the search.
fn first_success<T>(outcomes: impl Iterator<Item = Result<T, Error>>) -> Result<T, Error> {
    let unknown = Error::from(CertificateError::UnknownIssuer);
    let mut reported = unknown.clone();
    for outcome in outcomes {
        match outcome {
            Ok(_) | Err(Error::InvalidCertificate(CertificateError::Revoked)) => return outcome,
            Err(error) if reported == unknown => reported = error,
            Err(_) => {}
        }
    }
    Err(reported)
}

impl ServerCertVerifier for AnyOf {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        offered: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let dialed = [name.to_owned()];
        let names = if self.aliases.contains(&dialed[0]) { &self.aliases[..] } else { &dialed[..] };
        let pairs = self.verifiers.iter().flat_map(|verifier| names.iter().map(move |name| (verifier, name)));
        first_success(pairs.map(|(verifier, name)| verifier.verify_server_cert(der, offered, name, ocsp_response, now)))
    }

    fn verify_tls12_signature(&self, message: &[u8], der: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Proof {
        ServerCertVerifier::verify_tls12_signature(&self.verifiers[0], message, der, signature)
    }

    fn verify_tls13_signature(&self, message: &[u8], der: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Proof {
        ServerCertVerifier::verify_tls13_signature(&self.verifiers[0], message, der, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ServerCertVerifier::supported_verify_schemes(&self.verifiers[0])
    }
}

impl ClientCertVerifier for AnyOf {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        offered: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        first_success(self.verifiers.iter().map(|verifier| verifier.verify_client_cert(der, offered, now)))
    }

    fn verify_tls12_signature(&self, message: &[u8], der: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Proof {
        ClientCertVerifier::verify_tls12_signature(&self.verifiers[0], message, der, signature)
    }

    fn verify_tls13_signature(&self, message: &[u8], der: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Proof {
        ClientCertVerifier::verify_tls13_signature(&self.verifiers[0], message, der, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ClientCertVerifier::supported_verify_schemes(&self.verifiers[0])
    }
}
