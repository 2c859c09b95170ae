//! Holds the configured certificate revocation lists (CRLs), and decides when a new list replaces an old one.
//!
//! These files are usually fetched over plain HTTP. Any list may therefore revoke a certificate, but only a newer list signed by the CA may
//! lift a revocation. If the CA is in no store, its list is verified when a peer presents that CA.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::certificate::Certificate;
use crate::crl::Crl;
use crate::files::File;
use crate::options::{Error, Options};
use crate::refusal::Refusal;

/// The maximum number of lists that stay in force after they were removed from the files.
const RETAINED_MAX: usize = 16;
/// The maximum number of failed signature checks that are cached per list.
const FAILED_SIGNERS_MAX: usize = 16;

#[derive(Debug)]
struct List {
    crl: Crl,
    /// The certificate of the CA that signed this list, once the signature has been verified.
    signer: OnceLock<Vec<u8>>,
    /// The public keys of CAs that have the issuer's name but did not sign this list. They are cached because a list can be megabytes long,
    /// which is too much to hash in every handshake.
    failed_signers: Mutex<Vec<Vec<u8>>>,
}

impl List {
    fn signer(&self) -> Option<Certificate<'_>> {
        Certificate::parse(self.signer.get()?)
    }

    fn is_signed_by(&self, ca: &Certificate<'_>) -> bool {
        if let Some(signer) = self.signer() {
            return signer.public_key == ca.public_key && self.crl.is_from(&ca.subject);
        }
        let mut failed_signers = self.failed_signers.lock();
        if !self.crl.is_from(&ca.subject) || failed_signers.iter().any(|key| key == ca.public_key) {
            return false;
        }
        let is_signed = self.crl.verify(ca).is_ok();
        if is_signed {
            self.signer.get_or_init(|| ca.encoded.to_vec());
        } else if failed_signers.len() < FAILED_SIGNERS_MAX {
            failed_signers.push(ca.public_key.to_vec());
        }
        is_signed
    }

    fn has_signer_of(&self, other: &Self) -> bool {
        self.crl.der == other.crl.der || other.signer().is_some_and(|ca| self.is_signed_by(&ca))
    }
}

/// The inputs for validating new lists.
pub(crate) struct Context<'a> {
    pub options: &'a Options,
    pub trusted: &'a [Certificate<'a>],
    pub previous: &'a Lists,
    pub now: i64,
}

#[derive(Debug, Default)]
pub(crate) struct Lists {
    /// The lists that the files currently contain.
    current: Vec<Arc<List>>,
    retained: Vec<Arc<List>>,
}

impl Lists {
    /// Adds the lists of one file, or refuses the file.
    pub(crate) fn add(&mut self, file: &File, crls: Vec<Crl>, context: &Context<'_>) -> Result<(), Error> {
        for crl in crls {
            let list = List { crl, signer: OnceLock::new(), failed_signers: Mutex::default() };
            let error = |what: &str| file.error(context.options, &format!("the revocation list of \"{}\" {what}", list.crl.issuer));
            if let Err(what) = list.crl.check_issued(context.now) {
                return Err(error(&format!("{what}; check the clocks")).temporary());
            }
            let named: Vec<_> = context.trusted.iter().filter(|ca| list.crl.is_from(&ca.subject)).collect();
            if !named.iter().any(|ca| list.is_signed_by(ca))
                && let Some(what) = named.iter().find_map(|ca| list.crl.verify(ca).err())
            {
                return Err(error(&format!("{what}; fetch it again, or add the certificate of its signer to the trust store")));
            }
            self.current.push(Arc::new(list));
        }
        Ok(())
    }

    /// Compares the added lists with the previous ones, and retains each previous list that has no verified successor. Returns warnings.
    pub(crate) fn succeed(&mut self, file: &File, context: &Context<'_>) -> Result<Vec<String>, Error> {
        let mut warnings = Vec::new();
        for old in context.previous.retained.iter().chain(&context.previous.current) {
            let error = |what: &str| file.error(context.options, &format!("the revocation list of \"{}\" {what}", old.crl.issuer));
            let series: Vec<_> = self.current.iter().filter(|new| new.crl.is_same_series(&old.crl)).collect();
            let successors: Vec<_> = series.iter().filter(|new| new.has_signer_of(old)).collect();
            if successors.is_empty() {
                if old.signer.get().is_some() || series.is_empty() {
                    warnings.push(error("has no replacement signed by that CA; the old list stays in force until a restart").to_string());
                }
                self.retained.push(old.clone());
            } else if successors.iter().all(|new| new.crl.is_older_than(&old.crl)) {
                return Err(error("is older than the one in use; fetch the newest"));
            } else if old.crl.check_current(context.now).is_ok()
                && let Some(Err(what)) = successors.iter().map(|new| new.crl.check_current(context.now)).min()
            {
                return Err(error(&format!("{what}; fetch the newest")));
            }
        }
        self.retained.sort_by_key(|list| list.signer.get().is_none());
        self.retained.truncate(RETAINED_MAX);
        Ok(warnings)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.current.is_empty()
    }

    fn all(&self) -> impl Iterator<Item = &Arc<List>> {
        self.current.iter().chain(&self.retained)
    }

    /// Whether any list revokes `certificate`, regardless of its signature. Used for certificates that are trusted without their issuer.
    pub(crate) fn name(&self, certificate: &Certificate<'_>) -> bool {
        self.all().any(|list| list.crl.revokes(certificate))
    }

    /// Fails if `issuer` has revoked `certificate`. Otherwise returns whether a list from `issuer` covers the certificate.
    pub(crate) fn clear(&self, certificate: &Certificate<'_>, issuer: &Certificate<'_>) -> Result<bool, Refusal> {
        let (own, others): (Vec<_>, Vec<_>) =
            self.all().filter(|list| list.crl.is_from(&issuer.subject)).partition(|list| list.is_signed_by(issuer));
        if own.iter().any(|list| list.crl.revokes(certificate)) {
            return Err(rustls::CertificateError::Revoked.into());
        }
        if own.is_empty() && others.iter().any(|list| list.signer.get().is_none()) {
            let ca = &issuer.subject.text;
            let text = format!("cannot be checked: the revocation list of \"{ca}\" does not have the signature of that CA; fetch it again");
            return Err(Refusal::UnknownStatus(text));
        }
        Ok(own.iter().any(|list| list.crl.covers(certificate)))
    }
}
