//! Decides whether a peer's certificate is trusted, by searching for a valid path to the trust store and checking it for revocation.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, DistinguishedName};

use crate::certificate::Certificate;
use crate::downloads::Downloads;
use crate::lists::Lists;
use crate::path::{self, Purpose};
use crate::refusal::Refusal;

/// The size limit for the CA names sent to a client, because Java rejects handshake messages over 32 KiB. Above the limit no names are
/// sent, and the client offers whichever certificate it has.
const HINT_BYTES_MAX: usize = 30_000;
/// The maximum length of a peer's chain, as in Java.
pub(crate) const CHAIN_MAX: usize = 10;
/// How many of a peer's certificates are searched for issuers. Some programs send their whole trust store after the chain.
const OFFERED_MAX: usize = 32;
/// Limits the path search, because a peer can send many CAs with the same name. Each search step costs 1, and so does each certificate in a
/// complete path.
const WORK_MAX: usize = 100;
/// The interval for polling a download.
pub(crate) const POLL_PAUSE: Duration = Duration::from_millis(20);

/// What a check does while a revocation list is being downloaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waiting {
    /// Uses the cached list, or returns [`Refusal::Pending`] if there is none.
    Never,
    /// Returns [`Refusal::Pending`], and the caller retries.
    ByCaller,
    /// Blocks until the download ends.
    Blocking,
}

/// A certificate of the trust store.
#[derive(Debug)]
pub(crate) struct Entry {
    pub der: Vec<u8>,
    subject: Vec<String>,
    /// Whether the entry is a trust anchor. Only CAs qualify, so that the holder of an ordinary trusted certificate cannot issue
    /// certificates for other identities.
    is_anchor: bool,
    /// Whether a peer's certificate, or this server's, has been accepted because of this entry.
    pub is_used: AtomicBool,
}

#[derive(Debug, Default)]
pub(crate) struct Trust {
    pub entries: Vec<Entry>,
    pub lists: Lists,
    /// Set if `crl=true`, which requires a revocation list for each certificate.
    pub downloads: Option<Downloads>,
    /// The CA names that are sent to a client to help it select a certificate.
    pub hints: Vec<DistinguishedName>,
}

impl Trust {
    pub(crate) fn new(trusted: &[Certificate<'_>], lists: Lists, downloads: Option<Downloads>, previous: &Self) -> Self {
        let entry = |certificate: &Certificate<'_>| Entry {
            der: certificate.encoded.to_vec(),
            subject: certificate.subject.parts.clone(),
            is_anchor: certificate.is_ca() && !lists.name(certificate),
            is_used: previous.entry(certificate.encoded).is_some_and(|old| old.is_used.load(Relaxed)).into(),
        };
        let entries = trusted.iter().map(entry).collect();
        let mut names: Vec<&[u8]> = trusted.iter().map(|one| if one.is_ca() { one.subject.encoded } else { one.issuer.encoded }).collect();
        if names.iter().map(|name| name.len() + 2).sum::<usize>() > HINT_BYTES_MAX {
            names.clear();
        }
        Self { entries, lists, downloads, hints: names.iter().map(|name| name.to_vec().into()).collect() }
    }

    pub(crate) fn entry(&self, der: &[u8]) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.der == der)
    }

    /// Whether a CA of the trust store has the subject of `ca`.
    pub(crate) fn has_subject(&self, ca: &Certificate<'_>) -> bool {
        self.entries.iter().any(|entry| entry.is_anchor && entry.subject == ca.subject.parts)
    }

    /// Marks the entry for `der` as used. Call this only once possession of the private key is proven, because anyone can present a
    /// certificate.
    pub(crate) fn note_holder(&self, der: &[u8]) {
        if let Some(entry) = self.entry(der) {
            entry.is_used.store(true, Relaxed);
        }
    }

    /// Checks that `peer` is trusted. `offered` contains the other certificates that the peer sent, in any order.
    pub(crate) fn verify(
        &self,
        peer: &Certificate<'_>,
        offered: &[CertificateDer<'_>],
        purpose: Purpose,
        waiting: Waiting,
    ) -> Result<(), Refusal> {
        // Accept a certificate that is itself in the trust store, which is how ZooKeeper's guide sets up ensembles. Java makes no other
        // checks on such a certificate, not even of its validity period.
        if self.entry(peer.encoded).is_some() {
            return if self.lists.name(peer) { Err(CertificateError::Revoked.into()) } else { Ok(()) };
        }
        let offered: Vec<_> = offered.iter().take(OFFERED_MAX).filter_map(|der| Certificate::parse(der)).collect();
        let mut search = Search { trust: self, offered: &offered, purpose, waiting, work_left: WORK_MAX };
        search.extend(&[peer])
    }

    /// `path` must already be validated, and must end with a trusted CA.
    fn check_revocation(&self, path: &[&Certificate<'_>], waiting: Waiting) -> Result<(), Refusal> {
        let mut unlisted = Vec::new();
        for (certificate, issuer) in path.iter().zip(&path[1..]) {
            if !self.lists.clear(certificate, issuer)? {
                unlisted.push((certificate, issuer));
            }
        }
        // If a configured list covers the peer's certificate, assume that the files contain every list that the administrator wants
        // checked, and download nothing.
        let is_peer_unlisted = unlisted.first().is_some_and(|(first, _)| first.encoded == path[0].encoded);
        let Some(downloads) = self.downloads.as_ref().filter(|_| is_peer_unlisted) else { return Ok(()) };
        let deadline = Instant::now() + crate::fetch::TIME_MAX + Duration::from_secs(1);
        loop {
            // Start at the trusted CA, so that URLs chosen by a revoked CA are never fetched.
            let outcome = unlisted.iter().rev().try_for_each(|(one, issuer)| downloads.clear(one, issuer, waiting != Waiting::Never));
            if outcome != Err(Refusal::Pending) || waiting != Waiting::Blocking || Instant::now() > deadline {
                return outcome;
            }
            std::thread::sleep(POLL_PAUSE);
        }
    }
}

/// A depth-first search for a certification path, by issuer name. Signatures are verified only once a path reaches the trust store.
struct Search<'a> {
    trust: &'a Trust,
    offered: &'a [Certificate<'a>],
    purpose: Purpose,
    waiting: Waiting,
    work_left: usize,
}

impl Search<'_> {
    /// Succeeds if `path`, which starts with the peer's certificate, can be extended to a valid path.
    fn extend(&mut self, path: &[&Certificate<'_>]) -> Result<(), Refusal> {
        let issuer = &path[path.len() - 1].issuer.parts;
        let mut refusal = Refusal::from(CertificateError::UnknownIssuer);
        let mut note = |new: Refusal| {
            if new.progress() > refusal.progress() {
                refusal = new;
            }
        };
        for entry in self.trust.entries.iter().filter(|entry| entry.subject == *issuer) {
            let Some(anchor) = Certificate::parse(&entry.der).filter(|_| self.spend(path.len())) else { break };
            if !entry.is_anchor {
                if anchor.is_version_1 && !anchor.is_ca() && path[path.len() - 1].signed.verify_certificate(anchor.public_key).is_ok() {
                    let text = format!("is from an unknown CA: \"{}\" is of version 1; trust its root instead", anchor.subject.text);
                    note(Refusal::Unsupported(text));
                }
                continue;
            }
            let whole = [path, &[&anchor]].concat();
            match path::validate(&whole, self.purpose).and_then(|()| self.trust.check_revocation(&whole, self.waiting)) {
                Ok(()) => {
                    entry.is_used.store(true, Relaxed);
                    return Ok(());
                }
                Err(new) => note(new),
            }
        }
        for ca in self.offered.iter().filter(|ca| ca.subject.parts == *issuer && path.len() < CHAIN_MAX) {
            if path.iter().all(|link| link.encoded != ca.encoded) && self.spend(1) {
                match self.extend(&[path, &[ca]].concat()) {
                    Ok(()) => return Ok(()),
                    Err(new) => note(new),
                }
            }
        }
        Err(refusal)
    }

    fn spend(&mut self, work: usize) -> bool {
        self.work_left = self.work_left.saturating_sub(work);
        self.work_left > 0
    }
}
