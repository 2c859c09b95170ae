//! Cause and remedy of a failed handshake.

use std::io;

use rustls::{AlertDescription as Alert, CertificateError, Error};

use crate::options::one_line;

/// One line about an error of a TLS connection. Errors of the socket keep their text.
pub fn explain(error: &io::Error) -> String {
    let Some(cause) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) else { return error.to_string() };
    one_line(&match cause {
        Error::InvalidCertificate(fault) => format!("the peer's certificate {}", certificate_fault(fault)),
        Error::NoCertificatesPresented => "the peer sent no certificate; give it one from a CA of the trust store".to_owned(),
        Error::InvalidMessage(_) => "the peer does not speak TLS; check the port, and that TLS is on at both ends".to_owned(),
        Error::PeerIncompatible(why) => format!(
            "no protocol version, cipher suite or signature algorithm in common ({why:?}); the peer needs TLS 1.3, or TLS 1.2 with ECDHE \
             and GCM or ChaCha20: CBC suites are not offered"
        ),
        Error::AlertReceived(alert) => format!("the peer refused the connection ({alert:?}); {}", alert_remedy(*alert)),
        other => other.to_string(),
    })
}

fn alert_remedy(alert: Alert) -> &'static str {
    match alert {
        Alert::CertificateRequired => "it needs a client certificate",
        Alert::CertificateExpired => "our certificate has expired by its clock: renew it",
        Alert::CertificateRevoked => "our certificate is revoked: get a new one",
        Alert::UnknownCA | Alert::DecryptError => "add the CA of our certificate to its trust store",
        Alert::BadCertificate | Alert::CertificateUnknown | Alert::UnsupportedCertificate => {
            "it needs a certificate from us that is valid, from a CA that it trusts, and for the host name that it expects"
        }
        Alert::ProtocolVersion | Alert::HandshakeFailure => "compare protocols and cipher suites, and see whether it needs a certificate",
        _ => "its log has the cause",
    }
}

fn certificate_fault(fault: &CertificateError) -> String {
    match fault {
        CertificateError::UnknownIssuer => "is from an unknown CA; add the CA to the trust store, or intermediates to the peer's key store",
        CertificateError::Expired => "has expired, or one of its chain has; renew it",
        CertificateError::NotValidYet => "is not valid yet; check the clocks",
        CertificateError::Revoked => "is revoked; the peer needs a new one",
        CertificateError::BadSignature => "has a bad signature; look for another CA of the same name, or an RSA key under 2048 bits",
        CertificateError::InvalidPurpose => "is not for this use; it needs digitalSignature, and serverAuth or clientAuth (a member both)",
        CertificateError::NotValidForNameContext { expected, presented } => {
            let (host, names) = (expected.to_str(), presented.join(", "));
            return format!("is for [{names}], not for {host}; use one of these names, or add {host} to its subject alternative names");
        }
        CertificateError::Other(other) => match other.0.downcast_ref() {
            Some(
                webpki::Error::UnsupportedSignatureAlgorithmContext(_) | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_),
            ) => "is signed with an unsupported algorithm, such as SHA-1, DSA or P-521; issue it with SHA-256 and RSA, P-256 or P-384",
            _ => return format!("is not valid ({other}); examine it with `openssl verify`"),
        },
        other => return format!("is not valid ({other}); examine it with `openssl verify`"),
    }
    .to_owned()
}
