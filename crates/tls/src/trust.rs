//! The decision whether a peer's certificate is trusted.

use std::sync::Arc;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use rustls::{CertificateError, DistinguishedName, OtherError};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

use crate::certificate::{CERTIFICATE_SIGNING, Certificate, DIGITAL_SIGNATURE};
use crate::crl::Crl;
use crate::leaf::{Leaf, Original};

/// Java refuses handshake messages over 32 KiB. Without hints a client offers whatever certificate it has.
const HINT_BYTES_MAX: usize = 30_000;

#[derive(Debug)]
pub struct Trust {
    /// The trust store. A peer that presents one of these needs no issuer: ZooKeeper's guide sets up ensembles in this way.
    certificates: Vec<Vec<u8>>,
    /// The CAs among them. The holder of any other must not be able to issue certificates in others' names.
    anchors: Vec<TrustAnchor<'static>>,
    crls: Vec<Crl>,
    /// The names by which a client chooses its certificate.
    pub hints: Vec<DistinguishedName>,
    pub algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    pub fn new(trusted: &[Certificate<'_>], crls: Vec<Crl>, algorithms: WebPkiSupportedAlgorithms) -> Self {
        let anchors = trusted
            .iter()
            .filter(|certificate| certificate.is_ca() && !crls.iter().any(|crl| crl.revokes(certificate)))
            .filter_map(|certificate| Some(webpki::anchor_from_trusted_cert(&certificate.encoded.into()).ok()?.to_owned()))
            .collect();
        let mut names: Vec<&[u8]> = trusted.iter().map(|one| if one.is_ca() { one.subject.encoded } else { one.issuer.encoded }).collect();
        if names.iter().map(|name| name.len() + 2).sum::<usize>() > HINT_BYTES_MAX {
            names.clear();
        }
        let hints = names.iter().map(|name| name.to_vec().into()).collect();
        Self { certificates: trusted.iter().map(|one| one.encoded.to_vec()).collect(), anchors, crls, hints, algorithms }
    }

    pub fn verify(
        &self,
        peer: &Certificate<'_>,
        chain: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(), CertificateError> {
        let seconds = now.as_secs().cast_signed();
        if seconds > peer.not_after {
            return Err(CertificateError::Expired);
        } else if seconds < peer.not_before {
            return Err(CertificateError::NotValidYet);
        } else if self.is_revoked(peer) {
            return Err(CertificateError::Revoked);
        } else if self.certificates.iter().any(|trusted| trusted == peer.encoded) {
            return Ok(());
        } else if !peer.allows(DIGITAL_SIGNATURE) {
            return Err(CertificateError::InvalidPurpose);
        }
        let leaf = Leaf::new(peer).ok_or(CertificateError::BadEncoding)?;
        let originals: Vec<_> = self.algorithms.all.iter().map(|&algorithm| Original { leaf: &leaf, algorithm }).collect();
        let algorithms: Vec<_> = originals.iter().map(|original| original as &dyn SignatureVerificationAlgorithm).collect();
        let copy = EndEntityCert::try_from(&leaf.copy).map_err(refusal)?;
        let check = |path: &VerifiedPath<'_>| self.check_intermediates(path);
        copy.verify_for_usage(&algorithms, &self.anchors, chain, now, usage, None, Some(&check)).map(drop).map_err(refusal)
    }

    fn is_revoked(&self, certificate: &Certificate<'_>) -> bool {
        self.crls.iter().any(|crl| crl.revokes(certificate))
    }

    fn check_intermediates(&self, path: &VerifiedPath<'_>) -> Result<(), webpki::Error> {
        path.intermediate_certificates().try_for_each(|intermediate| match Certificate::parse(&intermediate.der()) {
            None => Err(webpki::Error::BadDer),
            Some(ca) if self.is_revoked(&ca) => Err(webpki::Error::CertRevoked),
            Some(ca) if !ca.allows(CERTIFICATE_SIGNING) => Err(webpki::Error::EndEntityUsedAsCa),
            Some(_) => Ok(()),
        })
    }
}

/// rustls chooses the alert for the peer by the variant.
pub fn refusal(error: webpki::Error) -> CertificateError {
    match error {
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::CertExpired { .. } => CertificateError::Expired,
        webpki::Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
        webpki::Error::CertRevoked => CertificateError::Revoked,
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        webpki::Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    }
}
