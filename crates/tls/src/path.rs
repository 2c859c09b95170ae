//! Validates one certification path from a trusted CA to a peer's certificate (RFC 5280, section 6.1), following Java's behavior.
//!
//! webpki is not used, because it rejects chains that ZooKeeper accepts: those with version 1 certificates, policies, or name constraints
//! on subjects. Like Java, this module checks neither the validity period of a trusted CA nor the extended key usage of any CA.

use rustls::CertificateError;

use crate::certificate::{self, CERTIFICATE_SIGNING, Certificate, Role};
use crate::constraints::{self, CommonName};
use crate::policies::{self, Policies};
use crate::refusal::Refusal;

/// The extensions that may be critical. Each is checked here.
const SUPPORTED_EXTENSIONS: [&str; 9] = [
    certificate::KEY_USAGE,
    certificate::EXTENDED_KEY_USAGE,
    certificate::ALT_NAMES,
    certificate::BASIC_CONSTRAINTS,
    constraints::NAME_CONSTRAINTS,
    policies::POLICIES,
    policies::MAPPINGS,
    policies::CONSTRAINTS,
    policies::INHIBIT_ANY,
];

/// The role and time for which a certificate is validated.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Purpose {
    pub role: Role,
    /// Whether the certificate's common name may be used as a host name.
    pub names_host: bool,
    /// The validation time in Unix seconds.
    pub now: i64,
}

/// `path` starts with the peer's certificate and ends with the trusted CA. Each certificate's issuer must be the next one's subject.
pub(crate) fn validate(path: &[&Certificate<'_>], purpose: Purpose) -> Result<(), Refusal> {
    let [peer, .., anchor] = path else { return Err(CertificateError::UnknownIssuer.into()) };
    let chain = &path[..path.len() - 1];
    // Start at the trusted CA, so that no public key is used before its certificate has been verified.
    for (certificate, issuer) in chain.iter().zip(&path[1..]).rev() {
        certificate.signed.verify_certificate(issuer.public_key).map_err(|fault| Refusal::of_signature(fault, certificate))?;
    }
    let mut policies = Policies::new(chain.len());
    for (depth, certificate) in chain.iter().enumerate().rev() {
        check_certificate(certificate, purpose.now)?;
        policies.add(certificate, depth == 0).map_err(|what| Refusal::invalid(certificate, what))?;
        if depth > 0 {
            check_issuer(certificate, &chain[1..depth])?;
            check_names(certificate, &chain[..depth], CommonName::Host).map_err(Refusal::Invalid)?;
        }
    }
    if !peer.is_for_role(purpose.role) {
        return Err(CertificateError::InvalidPurpose.into());
    }
    // Java ignores the name constraints of a trusted CA. Apply them as RFC 5937 and OpenSSL do, because the CA's owner relies on them.
    let common_name = if purpose.names_host { CommonName::Host } else { CommonName::Text };
    check_names(anchor, chain, common_name).map_err(Refusal::Unsupported)
}

fn check_certificate(certificate: &Certificate<'_>, now: i64) -> Result<(), Refusal> {
    if now > certificate.not_after {
        return Err(CertificateError::Expired.into());
    } else if now < certificate.not_before {
        return Err(CertificateError::NotValidYet.into());
    }
    match certificate.extensions.iter().find(|extension| extension.is_critical && !SUPPORTED_EXTENSIONS.contains(&extension.oid.as_str())) {
        Some(unknown) => Err(Refusal::invalid(certificate, &format!("has the unknown critical extension {}", unknown.oid))),
        None => Ok(()),
    }
}

/// `below` are the CAs between `ca` and the peer's certificate.
fn check_issuer(ca: &Certificate<'_>, below: &[&Certificate<'_>]) -> Result<(), Refusal> {
    let Some(cas_max) = ca.path_length_limit().filter(|_| ca.allows(CERTIFICATE_SIGNING)) else {
        return Err(Refusal::invalid(ca, "is not a CA; it needs CA:TRUE and keyCertSign"));
    };
    if below.iter().filter(|lower| !lower.is_self_issued()).count() > cas_max as usize {
        return Err(Refusal::invalid(ca, "has more CAs below it than its path length allows"));
    }
    Ok(())
}

/// Checks the name constraints of `ca` against `below`, which starts with the peer's certificate. Self-issued intermediate certificates,
/// which CAs use for key rollover, are exempt (RFC 5280, section 6.1.3).
fn check_names(ca: &Certificate<'_>, below: &[&Certificate<'_>], common_name: CommonName) -> Result<(), String> {
    for (depth, certificate) in below.iter().enumerate().filter(|(depth, certificate)| *depth == 0 || !certificate.is_self_issued()) {
        if !constraints::permits(ca, certificate, if depth == 0 { common_name } else { CommonName::Text }) {
            let subject = &certificate.subject.text;
            return Err(format!("is not valid: \"{subject}\" has a name outside the name constraints of \"{}\"", ca.subject.text));
        }
    }
    Ok(())
}
