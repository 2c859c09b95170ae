//! Holds the decoded keys, trust store and revocation lists for one set of options, and reports when they expire.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::asn1::{date, hex, now};
use crate::certificate::{Certificate, Role};
use crate::crl::{Crl, distribution_points};
use crate::files::{File, Files};
use crate::key::{Keys, OwnKey};
use crate::lists::{Context, Lists};
use crate::options::{Error, Options};
use crate::trust::Trust;

/// The longest time before its expiry at which a certificate is reported.
const WARNING_SECONDS_MAX: i64 = 14 * 86_400;

/// When a certificate in use expires, or a revocation list is due for its update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// `key`, `trust` or `crl`.
    pub store: &'static str,
    /// The file that contains the certificate or revocation list.
    pub file: PathBuf,
    /// The subject of a certificate, or the issuer of a list.
    pub subject: String,
    /// The serial number in hex; empty for a list.
    pub serial: String,
    /// The expiry time in Unix seconds.
    pub not_after: i64,
}

impl Expiry {
    fn of(store: &'static str, file: Option<&crate::Store>, certificate: &Certificate<'_>) -> Self {
        let file = file.map(|file| file.path.clone()).unwrap_or_default();
        Self { store, file, subject: certificate.subject(), serial: hex(certificate.serial), not_after: certificate.not_after }
    }

    /// Keeps the latest date for each store, subject and serial number.
    pub(crate) fn distinct(all: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut distinct: Vec<Self> = Vec::new();
        for new in all {
            match distinct.iter_mut().find(|old| (old.store, &old.serial, &old.subject) == (new.store, &new.serial, &new.subject)) {
                Some(old) => old.not_after = old.not_after.max(new.not_after),
                None => distinct.push(new),
            }
        }
        distinct
    }

    /// Describes the problem if the date has passed.
    #[must_use]
    pub fn overdue(&self) -> Option<String> {
        let Self { file, subject, serial, not_after, .. } = self;
        (*not_after < now()).then(|| {
            format!("a certificate or revocation list in use has expired: renew {subject} (serial {serial}) in {}", file.display())
        })
    }
}

/// Who uses the stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum User {
    /// One of Paddock's commands.
    Client,
    /// A server's client port.
    Server,
    /// An ensemble member that its peers reach at these hosts. It acts as both client and server, and its peers are assumed to have a
    /// similar trust store.
    Member(Vec<String>),
}

impl User {
    pub(crate) fn roles(&self) -> &'static [Role] {
        match self {
            Self::Client => &[Role::Client],
            Self::Server => &[Role::Server],
            Self::Member(_) => &[Role::Server, Role::Client],
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Stores {
    pub keys: Arc<Keys>,
    pub trust: Arc<Trust>,
    /// Lines for the log.
    pub warnings: Vec<String>,
    /// The expiry date of each entry of `trust`.
    entry_expiries: Vec<Expiry>,
    list_expiries: Vec<Expiry>,
}

impl Stores {
    /// Decodes and checks the files. New revocation lists must not be older than those in `previous`.
    pub(crate) fn decode(options: &Options, files: &Files, user: &User, previous: &Trust) -> Result<Self, Error> {
        let mut stores = Self::default();
        if let Some(file) = &files.key_store {
            stores.keys = Arc::new(Keys::read(options, file, files.key.as_ref())?);
        } else if files.key.is_some() {
            return Err(options.error("keyStore.location", "not set; name the file with the certificate of the private key"));
        }
        let mut contents = files.trust_store.as_ref().map(|file| file.decode(options)).transpose()?.unwrap_or_default();
        // A client also trusts the certificates of key entries, so that a command can use a server's key store to connect to that server.
        // This is safe because a client accepts no connections.
        if *user == User::Client {
            contents.trusted.append(&mut contents.of_keys);
        }
        let trusted: Vec<_> = contents.trusted.iter().filter_map(|der| Certificate::parse(der)).collect();
        let context = Context { options, trusted: &trusted, previous: &previous.lists, now: now() };
        let mut lists = Lists::default();
        if let Some(file) = &files.trust_store {
            stores.note_trusted(options, file, &trusted)?;
            stores.note_lists(options, file, &contents.crls);
            lists.add(file, contents.crls, &context)?;
        }
        if let Some(file) = &files.crl {
            let crls = file.decode(options)?.crls;
            if crls.is_empty() {
                return Err(file.error(options, "the file has no revocation list; fetch the CA's list, as PEM or DER"));
            }
            stores.note_lists(options, file, &crls);
            lists.add(file, crls, &context)?;
        }
        if let Some(file) = files.crl.as_ref().or(files.trust_store.as_ref()) {
            stores.warnings.extend(lists.succeed(file, &context)?);
        }
        let names_point = |own: &OwnKey| own.chain().iter().any(|certificate| !distribution_points(certificate).is_empty());
        if options.require_crl && lists.is_empty() && !stores.keys.0.iter().any(names_point) {
            let text = format!(
                "peers whose certificates name no distribution point are refused; for them, keep the CA's list in a file and name it in {}",
                options.name("crl.location")
            );
            stores.warnings.push(options.error("crl", &text).to_string());
        }
        let downloads = options.require_crl.then(|| previous.downloads.clone().unwrap_or_default());
        stores.trust = Arc::new(Trust::new(&trusted, lists, downloads, previous));
        Ok(stores)
    }

    fn note_trusted(&mut self, options: &Options, file: &File, trusted: &[Certificate<'_>]) -> Result<(), Error> {
        if trusted.is_empty() {
            let text = "the file has no trusted certificate; add that of the CA, or a peer's own, with `keytool -importcert`: the \
                        certificates of a key do not count";
            return Err(file.error(options, text));
        }
        for certificate in trusted {
            self.entry_expiries.push(Expiry::of("trust", options.trust_store.as_ref(), certificate));
            if let Err(text) = certificate.check_time(now()) {
                self.warnings.push(file.error(options, &format!("{text}. It is trusted for as long as it is in this file")).to_string());
            }
        }
        Ok(())
    }

    fn note_lists(&mut self, options: &Options, file: &File, crls: &[Crl]) {
        for crl in crls {
            let Some(not_after) = crl.next_update else { continue };
            if not_after < now() {
                let text =
                    format!("the revocation list of \"{}\" was due for an update at {}; fetch a new one", crl.issuer, date(not_after));
                self.warnings.push(file.error(options, &text).to_string());
            }
            let subject = crl.issuer.clone();
            self.list_expiries.push(Expiry { store: "crl", file: file.path.clone(), subject, serial: String::new(), not_after });
        }
    }

    /// The key that would be presented to a peer with the trust store `peer`.
    pub(crate) fn key_for(&self, role: Role, peer: &Trust) -> Option<&OwnKey> {
        let hints: Vec<&[u8]> = peer.hints.iter().filter(|_| role == Role::Client).map(AsRef::as_ref).collect();
        self.keys.best(role, &hints)
    }

    /// The expiry dates of the chain that [`Self::key_for`] selects. Omits expired CAs that the peer does not need.
    pub(crate) fn key_expiries(&self, options: &Options, role: Role, peer: &Trust) -> Vec<Expiry> {
        let now = now();
        let chain = self.key_for(role, peer).map(OwnKey::chain).unwrap_or_default();
        let is_needed = |ca: &Certificate<'_>| {
            let has_valid_twin = chain.iter().any(|twin| twin.subject.parts == ca.subject.parts && twin.not_after >= now);
            ca.not_after >= now || !(ca.is_self_issued() || has_valid_twin || peer.has_subject(ca))
        };
        let needed = chain.iter().take(1).chain(chain.iter().skip(1).filter(|ca| is_needed(ca)));
        needed.map(|certificate| Expiry::of("key", options.key_store.as_ref(), certificate)).collect()
    }

    /// The expiry dates of the trust store and the revocation lists. Omits expired CAs that nothing depends on, which are common in CA
    /// bundles and after a CA rotation.
    pub(crate) fn trust_expiries(&self) -> Vec<Expiry> {
        let now = now();
        let has_valid = self.entry_expiries.iter().any(|expiry| expiry.not_after >= now);
        self.trust_expiries_with(|unused| unused.not_after >= now || !has_valid)
    }

    /// The expiry dates of the revocation lists, of the trust store's entries in use, and of the unused entries that `keeps` selects.
    pub(crate) fn trust_expiries_with(&self, keeps: impl Fn(&Expiry) -> bool) -> Vec<Expiry> {
        let entries = self.entry_expiries.iter().zip(&self.trust.entries);
        let kept = entries.filter(|(expiry, entry)| entry.is_used.load(Relaxed) || keeps(expiry)).map(|(expiry, _)| expiry);
        kept.chain(&self.list_expiries).cloned().collect()
    }

    /// See [`crate::Tls::expiry_warning`].
    pub(crate) fn expiry_warning(&self, Expiry { store, file, subject, serial, not_after }: &Expiry) -> Option<String> {
        let remaining = not_after - now();
        if !(0..WARNING_SECONDS_MAX).contains(&remaining) {
            return None;
        }
        let trusted = self.trust.entries.iter().filter(|entry| entry.is_used.load(Relaxed));
        let in_use: Vec<Certificate<'_>> = match *store {
            "key" => self.keys.0.iter().flat_map(OwnKey::chain).collect(),
            "trust" => trusted.filter_map(|entry| Certificate::parse(&entry.der)).collect(),
            _ => return None,
        };
        let certificate = in_use.iter().find(|it| it.not_after == *not_after && hex(it.serial) == *serial)?;
        let has_successor = *store == "trust" && self.entry_expiries.iter().any(|it| it.subject == *subject && it.not_after > *not_after);
        (!has_successor && remaining < (not_after - certificate.not_before) / 10).then(|| {
            format!("the certificate \"{subject}\" (serial {serial}) in {} expires at {}. Renew it", file.display(), date(*not_after))
        })
    }
}
