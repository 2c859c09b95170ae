//! The causes of connection failures on which callers branch. A cause travels inside the `io::Error`, beside its message, so that no
//! decision depends on the wording.

use std::io;

use paddock_tls::rustls::{self, AlertDescription as Alert};

/// Why a connection that was accepted has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionCause {
    /// The server closed the connection during the TLS handshake.
    ClosedInHandshake,
    /// The server answered the TLS handshake with another protocol.
    NotTls,
    /// The server sent a TLS alert that a missing or unacceptable client certificate can cause.
    CertificateAlert,
    /// The server sent any other TLS alert.
    OtherAlert,
    /// TLS failed on this side, for example because the server's certificate is not trusted.
    TlsFailed,
    /// The response to an HTTP request is not HTTP.
    NotHttp,
    /// The server reacted to a four-letter word as a TLS port reacts to plaintext.
    MayRequireTls,
}

#[derive(Debug, thiserror::Error)]
#[error("{message}")]
struct CausedError {
    cause: ConnectionCause,
    message: String,
}

impl ConnectionCause {
    /// Returns the cause that `error` carries, even if other `io::Error`s wrap it.
    #[must_use]
    pub fn of(error: &io::Error) -> Option<Self> {
        let inner = error.get_ref()?;
        inner.downcast_ref::<CausedError>().map(|error| error.cause).or_else(|| Self::of(inner.downcast_ref()?))
    }

    /// Creates an error that carries this cause, and prints as `message`.
    #[must_use]
    pub fn error(self, message: impl Into<String>) -> io::Error {
        let is_of_tls = self == Self::ClosedInHandshake || self.is_tls_refusal();
        let kind = if is_of_tls { io::ErrorKind::InvalidData } else { io::ErrorKind::Other };
        io::Error::new(kind, CausedError { cause: self, message: message.into() })
    }

    /// Whether one side has refused the TLS handshake. The server is then running and responsive.
    #[must_use]
    pub fn is_tls_refusal(self) -> bool {
        matches!(self, Self::NotTls | Self::CertificateAlert | Self::OtherAlert | Self::TlsFailed)
    }

    /// Whether the server reacted to a TLS handshake as a plaintext port does.
    #[must_use]
    pub fn is_plaintext_port(self) -> bool {
        matches!(self, Self::ClosedInHandshake | Self::NotTls)
    }

    pub(crate) fn of_tls(error: &rustls::Error) -> Self {
        match error {
            rustls::Error::InvalidMessage(_) => Self::NotTls,
            rustls::Error::AlertReceived(
                Alert::BadCertificate
                | Alert::BadCertificateHashValue
                | Alert::BadCertificateStatusResponse
                | Alert::CertificateExpired
                | Alert::CertificateRequired
                | Alert::CertificateRevoked
                | Alert::CertificateUnknown
                | Alert::CertificateUnobtainable
                | Alert::DecryptError
                | Alert::HandshakeFailure
                | Alert::NoCertificate
                | Alert::ProtocolVersion
                | Alert::UnknownCA
                | Alert::UnsupportedCertificate,
            ) => Self::CertificateAlert,
            rustls::Error::AlertReceived(_) => Self::OtherAlert,
            _ => Self::TlsFailed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::SessionError;
    use crate::transport::{closed_in_handshake, refusal};

    #[test]
    fn access_is_denied_by_the_cause_and_not_by_the_message() {
        let is_denied = |source| SessionError::CannotConnect { servers: String::new(), last: String::new(), source }.is_access_denied();
        assert!(is_denied(ConnectionCause::TlsFailed.error("reworded")));
        assert!(is_denied(io::Error::other(ConnectionCause::CertificateAlert.error("reworded"))));
        assert!(!is_denied(ConnectionCause::ClosedInHandshake.error("TLS: reworded")));
        assert!(!is_denied(io::Error::other("TLS: the peer refused the connection")));
    }

    #[test]
    fn a_closed_connection_is_not_a_tls_refusal() {
        let not_tls = rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType);
        let alert = rustls::Error::AlertReceived(Alert::InternalError);
        let refusals = [not_tls, alert, rustls::Error::DecryptError].map(|error| (refusal(error), true));
        for (error, is_refusal) in refusals.into_iter().chain([(closed_in_handshake(), false)]) {
            let cause = ConnectionCause::of(&error).expect("a cause");
            assert_eq!(cause.is_tls_refusal(), is_refusal, "{error}");
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        }
    }

    #[test]
    fn every_alert_that_mentions_a_certificate_names_the_option() {
        for number in 0..=u8::MAX {
            let message = refusal(rustls::Error::AlertReceived(number.into())).to_string();
            let explanation = message.strip_suffix(". Commands take their certificate from --tls-cert, and the agent from tls.cert");
            assert_eq!(explanation.unwrap_or(&message).contains("certificate"), explanation.is_some(), "{message}");
        }
    }
}
