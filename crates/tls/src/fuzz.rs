//! Fuzzing entry points for the code that runs after signature verification, which mutated input would never reach otherwise.

use crate::certificate::{Certificate, Role};
use crate::constraints::{CommonName, permits};
use crate::crl::{Crl, distribution_points};
use crate::fetch::Url;
use crate::lists::Lists;
use crate::path::Purpose;
use crate::policies::Policies;
use crate::signature::{HANDSHAKE_SCHEMES, PublicKey};
use crate::trust::{Trust, Waiting};

/// Limits the work per input, because each element can require a signature verification.
const ELEMENTS_MAX: usize = 6;

/// Fuzzes chain validation. `data` is a concatenation of certificates and revocation lists. The first certificate is the peer's, and the
/// last is the trust anchor. Nothing is downloaded.
pub fn chain(data: &[u8]) {
    let mut rest = crate::asn1::Reader(data);
    let elements: Vec<_> = std::iter::from_fn(|| rest.any()).map(|element| element.encoded).take(ELEMENTS_MAX).collect();
    let certificates: Vec<_> = elements.iter().filter_map(|der| Certificate::parse(der)).collect();
    let lists: Vec<_> = elements.iter().filter_map(|der| Crl::parse(der)).collect();
    let Some(peer) = certificates.first() else { return };
    let Some(anchor) = certificates.last() else { return };
    let mut policies = Policies::new(certificates.len());
    for (depth, certificate) in certificates.iter().enumerate().rev() {
        let _ = policies.add(certificate, depth == 0);
        assert!(permits(certificate, peer, CommonName::Text) || !permits(certificate, peer, CommonName::Host), "a name lifts a constraint");
        certificate.is_for_role(Role::Server);
        distribution_points(certificate).into_iter().for_each(|url| drop(Url::parse(url)));
        for list in &lists {
            let _ = (list.revokes(certificate), list.covers(certificate), list.verify(certificate), list.check_current(0));
            assert!(!(list.is_older_than(&lists[0]) && lists[0].is_older_than(list)));
        }
    }
    if let Some(key) = PublicKey::parse(peer.public_key) {
        assert!(HANDSHAKE_SCHEMES.iter().all(|&(_, scheme, _)| key.verify(scheme, data, b"no signature").is_err()));
    }
    let trust = Trust::new(std::slice::from_ref(anchor), Lists::default(), None, &Trust::default());
    let offered: Vec<_> = elements.iter().map(|&der| der.into()).collect();
    let _ = trust.verify(peer, &offered, Purpose { role: Role::Client, names_host: true, now: peer.not_before }, Waiting::Never);
}

/// Fuzzes the parser for distribution point URLs.
pub fn download(data: &[u8]) {
    if let Some(Url::Http { authority, path }) = Url::parse(&String::from_utf8_lossy(data)) {
        assert!(!format!("{authority}{path}").contains([' ', '\r', '\n']), "the request would have another form");
    }
}
