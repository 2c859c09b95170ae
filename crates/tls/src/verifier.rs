//! The verifiers that rustls calls in a handshake: trust, host name, and the proof that the peer has the key.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use webpki::KeyUsage;

use crate::certificate::{AltName, Certificate};
use crate::leaf::Leaf;
use crate::trust::Trust;

type Proof = Result<HandshakeSignatureValid, Error>;

fn parse(der: &[u8]) -> Result<Certificate<'_>, CertificateError> {
    Certificate::parse(der).filter(|certificate| certificate.encoded.len() == der.len()).ok_or(CertificateError::BadEncoding)
}

fn proof_in_tls12(trust: &Trust, message: &[u8], der: &[u8], signature: &DigitallySignedStruct) -> Proof {
    let leaf = Leaf::new(&parse(der)?).ok_or(CertificateError::BadEncoding)?;
    verify_tls12_signature(message, &leaf.copy, signature, &trust.algorithms)
}

fn proof_in_tls13(trust: &Trust, message: &[u8], der: &[u8], signature: &DigitallySignedStruct) -> Proof {
    verify_tls13_signature_with_raw_key(message, &parse(der)?.public_key.into(), signature, &trust.algorithms)
}

#[derive(Debug)]
pub struct ServerVerifier {
    pub trust: Arc<Trust>,
    pub verify_name: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let server = parse(der)?;
        self.trust.verify(&server, chain, KeyUsage::server_auth(), now)?;
        if self.verify_name && !server.is_for_host(&name.to_str()) {
            let presented = [server.host_names(), server.alt_names(AltName::Ip)].concat();
            return Err(CertificateError::NotValidForNameContext { expected: name.to_owned(), presented }.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], der: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Proof {
        proof_in_tls12(&self.trust, message, der, signature)
    }

    fn verify_tls13_signature(&self, message: &[u8], der: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Proof {
        proof_in_tls13(&self.trust, message, der, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

#[derive(Clone, Debug)]
pub struct ClientVerifier {
    pub trust: Arc<Trust>,
    pub mandatory: bool,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.hints
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.verify(&parse(der)?, chain, KeyUsage::client_auth(), now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], der: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Proof {
        proof_in_tls12(&self.trust, message, der, signature)
    }

    fn verify_tls13_signature(&self, message: &[u8], der: &CertificateDer<'_>, signature: &DigitallySignedStruct) -> Proof {
        proof_in_tls13(&self.trust, message, der, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}
