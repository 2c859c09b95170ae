//! Why a certificate is not trusted.

use std::fmt;
use std::sync::Arc;

use rustls::{CertificateError, OtherError};

use crate::certificate::Certificate;
use crate::signature::{KEY_KINDS, SignatureFault};

/// The reason for rejecting a certificate. Its text completes the sentence "the certificate ...", and includes the remedy.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(crate) enum Refusal {
    /// A cause for which TLS has an alert of its own.
    #[error(fmt = write_standard)]
    Standard(CertificateError),
    /// The chain breaks a rule of RFC 5280.
    #[error("{0}")]
    Invalid(String),
    /// ZooKeeper may accept the chain, and Paddock does not.
    #[error("{0}")]
    Unsupported(String),
    /// There is no usable revocation list.
    #[error("{0}")]
    UnknownStatus(String),
    /// This machine cannot get a usable revocation list from the distribution point.
    #[error("{0}")]
    DownloadFailed(String),
    /// A revocation list is being downloaded.
    #[error("cannot be checked until its revocation list is downloaded; try again")]
    Pending,
}

impl Refusal {
    pub(crate) fn invalid(certificate: &Certificate<'_>, what: &str) -> Self {
        Self::Invalid(format!("is not valid: \"{}\" {what}", certificate.subject.text))
    }

    pub(crate) fn of_signature(fault: SignatureFault, certificate: &Certificate<'_>) -> Self {
        match fault {
            SignatureFault::Wrong => CertificateError::BadSignature.into(),
            SignatureFault::UnsupportedKey => Self::Unsupported(format!(
                "depends on the CA \"{}\", whose key is of an unsupported kind; use a CA with {KEY_KINDS}",
                certificate.issuer.text
            )),
            SignatureFault::UnsupportedAlgorithm => Self::Unsupported(format!(
                "is signed with an unsupported algorithm, such as SHA-1; issue \"{}\" with SHA-256, SHA-384 or SHA-512",
                certificate.subject.text
            )),
        }
    }

    /// Ranks how far validation got. If several paths fail, the error with the highest rank is the most useful one to report.
    pub(crate) fn progress(&self) -> u8 {
        match self {
            Self::Standard(CertificateError::UnknownIssuer) => 0,
            Self::Standard(CertificateError::BadSignature) => 1,
            Self::Pending => 3,
            _ => 2,
        }
    }
}

impl From<CertificateError> for Refusal {
    fn from(error: CertificateError) -> Self {
        Self::Standard(error)
    }
}

impl From<Refusal> for rustls::Error {
    fn from(refusal: Refusal) -> Self {
        Self::InvalidCertificate(match refusal {
            Refusal::Standard(error) => error,
            other => CertificateError::Other(OtherError(Arc::new(other))),
        })
    }
}

fn write_standard(standard: &CertificateError, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str(match standard {
        CertificateError::UnknownIssuer => {
            "is from an unknown CA; add the CA to the trust store, or intermediates to the key store. The quorum's trust store is only \
             for the CAs of servers"
        }
        CertificateError::Expired => "has expired, or a certificate in its chain has; renew it",
        CertificateError::NotValidYet => "is not valid yet; check the clocks",
        CertificateError::Revoked => "is revoked; its holder needs a new one",
        CertificateError::BadSignature => "has a bad signature; look for another CA of the same name",
        CertificateError::InvalidPurpose => {
            "has the wrong key usage; it needs digitalSignature, and serverAuth or clientAuth (an ensemble member needs both, or a second \
             certificate in ssl.quorum.client.keyStore.location)"
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let host = expected.to_str();
            let names = presented.join(", ");
            return write!(f, "is for [{names}], not for {host}; use one of these names, or add {host} to its subject alternative names");
        }
        CertificateError::Other(other) => return write!(f, "{other}"),
        other => return write!(f, "is not valid ({other}); examine it with `openssl verify`"),
    })
}
