//! Parses certificate revocation lists (CRLs) of versions 1 and 2 (RFC 5280, section 5), and the distribution points in certificates.

use crate::asn1::{CONTEXT, INTEGER, Reader, SEQUENCE, date};
use crate::certificate::{AltName, CRL_SIGNING, Certificate, extensions};
use crate::name::Name;
use crate::signature::{SignatureFault, Signed};

const NUMBER: &str = "2.5.29.20";
const REASON: &str = "2.5.29.21";
const DELTA: &str = "2.5.29.27";
const SCOPE: &str = "2.5.29.28";
/// Marks an entry for a certificate of another issuer.
const CERTIFICATE_ISSUER: &str = "2.5.29.29";
const DISTRIBUTION_POINTS: &str = "2.5.29.31";
/// The clock skew of a CA that Java tolerates, in seconds.
const CLOCK_SKEW: i64 = 900;

/// The serial numbers that one CA has revoked. Decoding says nothing about the signature.
#[derive(Clone, Debug)]
pub struct Crl {
    pub(crate) der: Vec<u8>,
    pub(crate) issuer: String,
    issuer_parts: Vec<String>,
    pub(crate) this_update: i64,
    pub(crate) next_update: Option<i64>,
    /// The CRL number, without leading zeros.
    number: Option<Vec<u8>>,
    /// The `IssuingDistributionPoint`, with which a CA divides its certificates among several lists.
    scope: Option<Vec<u8>>,
    /// Whether this is a delta CRL or has an unknown critical extension. Such a list can revoke a certificate, but cannot prove that a
    /// certificate is not revoked.
    is_partial: bool,
    /// The revoked serial numbers, sorted for binary search.
    serials: Vec<Vec<u8>>,
}

impl Crl {
    /// Decodes a list; `None` if it is malformed or has entries of other issuers.
    pub fn parse(der: &[u8]) -> Option<Self> {
        let (_, mut fields) = signed(der)?;
        let issuer = Name::parse(fields.take(SEQUENCE)?)?;
        let this_update = fields.time()?;
        let next_update = fields.time();
        let mut entries = fields.sequence().unwrap_or(Reader(&[]));
        let mut serials = Vec::new();
        let mut is_partial = false;
        while !entries.is_empty() {
            let mut entry = entries.sequence()?;
            serials.push(entry.content(INTEGER)?.to_vec());
            entry.time()?;
            for extension in if entry.is_empty() { Vec::new() } else { extensions(entry.sequence()?)? } {
                (extension.oid != CERTIFICATE_ISSUER).then_some(())?;
                is_partial |= extension.is_critical && extension.oid != REASON;
            }
        }
        serials.sort_unstable();
        let own = if fields.is_empty() { Vec::new() } else { extensions(fields.enter(CONTEXT)?.sequence()?)? };
        let value = |oid| own.iter().find(|extension| extension.oid == oid).map(|extension| extension.value);
        is_partial |= own.iter().any(|one| one.oid == DELTA || (one.is_critical && ![SCOPE, NUMBER].contains(&one.oid.as_str())));
        let number = value(NUMBER).and_then(|value| Reader(value).content(INTEGER));
        fields.is_empty().then(|| Self {
            der: der.to_vec(),
            issuer: issuer.text,
            issuer_parts: issuer.parts,
            this_update,
            next_update,
            number: number.map(|digits| digits.iter().copied().skip_while(|&digit| digit == 0).collect()),
            scope: value(SCOPE).map(<[u8]>::to_vec),
            is_partial,
            serials,
        })
    }

    /// Whether `certificate` is on the list.
    pub(crate) fn revokes(&self, certificate: &Certificate<'_>) -> bool {
        self.is_from(&certificate.issuer) && self.serials.binary_search_by(|serial| serial.as_slice().cmp(certificate.serial)).is_ok()
    }

    /// Compares only the issuer's name, and does not check the signature.
    pub(crate) fn is_from(&self, issuer: &Name<'_>) -> bool {
        self.issuer_parts == issuer.parts
    }

    /// Checks that `ca` signed this list (RFC 5280, section 6.3.3, steps f and g). The error text completes the sentence "the list ...".
    pub(crate) fn verify(&self, ca: &Certificate<'_>) -> Result<(), &'static str> {
        if !self.is_from(&ca.subject) {
            return Err("was issued by another CA");
        }
        match signed(&self.der).map_or(Err(SignatureFault::Wrong), |(signed, _)| signed.verify_list(ca.public_key)) {
            Ok(()) if ca.allows(CRL_SIGNING) => Ok(()),
            Ok(()) => Err("is signed by a CA whose key usage lacks cRLSign"),
            Err(SignatureFault::Wrong) => Err("does not have the signature of that CA"),
            Err(_) => Err("is signed with an unsupported algorithm"),
        }
    }

    /// Whether `certificate` would be on this list if it were revoked (RFC 5280, section 6.3.3, step b).
    pub(crate) fn covers(&self, certificate: &Certificate<'_>) -> bool {
        !self.is_partial && self.scope.as_ref().is_none_or(|scope| is_in_scope(scope, certificate) == Some(true))
    }

    /// Whether both lists have the same issuer, scope and kind, so that the newer one replaces the older one.
    pub(crate) fn is_same_series(&self, other: &Self) -> bool {
        self.issuer_parts == other.issuer_parts && self.scope == other.scope && self.is_partial == other.is_partial
    }

    /// Compares the issue times. CRL numbers only break ties, because some CAs reset their counter when they move to another machine.
    pub(crate) fn is_older_than(&self, other: &Self) -> bool {
        match (&self.number, &other.number) {
            (Some(own), Some(others)) if self.this_update == other.this_update => (own.len(), own) < (others.len(), others),
            _ => self.this_update < other.this_update,
        }
    }

    /// Checks that the list is not dated in the future. The error text completes the sentence "the list ...".
    pub(crate) fn check_issued(&self, now: i64) -> Result<(), String> {
        if self.this_update > now + CLOCK_SKEW { Err(format!("is dated {}, in the future", date(self.this_update))) } else { Ok(()) }
    }

    /// Checks that the list is neither overdue nor dated in the future. The error text completes the sentence "the list ...".
    pub(crate) fn check_current(&self, now: i64) -> Result<(), String> {
        match self.next_update {
            Some(due) if due + CLOCK_SKEW < now => Err(format!("was due for an update at {}", date(due))),
            _ => self.check_issued(now),
        }
    }
}

/// Returns the signed structure of a list, and a reader positioned at its issuer field.
fn signed(der: &[u8]) -> Option<(Signed<'_>, Reader<'_>)> {
    let mut outer = Reader(der).sequence()?;
    let data = outer.take(SEQUENCE)?;
    let mut fields = Reader(data.content);
    fields.take(INTEGER);
    Some((Signed::new(data.encoded, fields.take(SEQUENCE)?.encoded, outer), fields))
}

fn is_in_scope(scope: &[u8], certificate: &Certificate<'_>) -> Option<bool> {
    let mut fields = Reader(scope).sequence()?;
    let is_named = match fields.enter(CONTEXT) {
        Some(mut name) => {
            let points = distribution_points(certificate);
            urls(name.enter(CONTEXT)?).any(|url| points.contains(&url))
        }
        None => true,
    };
    let is_for_peers_only = fields.flag(0x81);
    let is_for_cas_only = fields.flag(0x82);
    let is_for_some_reasons_only = fields.take(0x83).is_some();
    let _is_indirect = fields.flag(0x84);
    let is_for_attributes_only = fields.flag(0x85);
    let is_other_kind = if certificate.path_length_limit().is_some() { is_for_peers_only } else { is_for_cas_only };
    Some(is_named && !is_other_kind && !is_for_some_reasons_only && !is_for_attributes_only && fields.is_empty())
}

/// The URLs of the complete lists that the issuer of `certificate` signs itself.
pub(crate) fn distribution_points<'a>(certificate: &Certificate<'a>) -> Vec<&'a str> {
    let mut list = certificate.extension(DISTRIBUTION_POINTS).and_then(|mut value| value.sequence());
    let points = std::iter::from_fn(|| list.as_mut()?.sequence());
    // Skip a distribution point with further fields, which restrict it to certain revocation reasons or name a different signer.
    points.filter_map(|mut point| point.enter(CONTEXT)?.enter(CONTEXT).filter(|_| point.is_empty())).flat_map(urls).collect()
}

fn urls(mut names: Reader<'_>) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || names.any())
        .filter(|name| name.tag == AltName::Uri as u8)
        .filter_map(|name| str::from_utf8(name.content).ok())
}
