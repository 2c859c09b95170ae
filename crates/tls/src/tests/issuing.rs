//! Issues certificates and revocation lists in memory, for cases that need dates relative to now or that openssl refuses to write.
//!
//! Each name has one Ed25519 key, which is derived from the name.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};

use crate::Crl;
use crate::asn1::{BIT_STRING, BOOLEAN, CONTEXT, INTEGER, OCTET_STRING, OID, SEQUENCE, SET, date, encode, now};

pub(crate) const DAY: i64 = 86_400;
/// The last arcs of the extension identifiers under 2.5.29.
pub(crate) const KEY_USAGE: u8 = 15;
pub(crate) const ALT_NAMES: u8 = 17;
pub(crate) const BASIC_CONSTRAINTS: u8 = 19;
pub(crate) const CRL_NUMBER: u8 = 20;
pub(crate) const REASON: u8 = 21;
pub(crate) const INVALIDITY_DATE: u8 = 24;
pub(crate) const DELTA: u8 = 27;
pub(crate) const SCOPE: u8 = 28;
pub(crate) const CERTIFICATE_ISSUER: u8 = 29;
pub(crate) const NAME_CONSTRAINTS: u8 = 30;
pub(crate) const POLICIES: u8 = 32;
pub(crate) const EXTENDED_KEY_USAGE: u8 = 37;
pub(crate) const TRUE: &[u8] = &[BOOLEAN, 1, 0xff];
const ED25519: &[u8] = &[SEQUENCE, 5, OID, 3, 0x2b, 0x65, 0x70];
const UTF8_STRING: u8 = 0x0c;
const GENERALIZED_TIME: u8 = 0x18;

/// Wraps `content` in one element for each of `tags`, outermost first.
pub(crate) fn nested(tags: &[u8], content: &[u8]) -> Vec<u8> {
    tags.iter().rfold(content.to_vec(), |inner, &tag| encode(tag, &[&inner]))
}

pub(crate) fn extension(arc: u8, is_critical: bool, value: &[u8]) -> Vec<u8> {
    encode(SEQUENCE, &[&[OID, 3, 0x55, 0x1d, arc], if is_critical { TRUE } else { &[] }, &nested(&[OCTET_STRING], value)])
}

/// A distinguished name that has only a common name, of the string type `tag`.
pub(crate) fn common_name(tag: u8, value: &[u8]) -> Vec<u8> {
    nested(&[SEQUENCE, SET], &encode(SEQUENCE, &[&[OID, 3, 0x55, 4, 3], &nested(&[tag], value)]))
}

/// The key of `name` in PKCS#8 format.
pub(crate) fn private_key(name: &str) -> Vec<u8> {
    encode(SEQUENCE, &[&[INTEGER, 1, 0], ED25519, &nested(&[OCTET_STRING, OCTET_STRING], digest(&SHA256, name.as_bytes()).as_ref())])
}

fn key_pair(name: &str) -> Ed25519KeyPair {
    Ed25519KeyPair::from_pkcs8_maybe_unchecked(&private_key(name)).expect("a key")
}

fn time(seconds: i64) -> Vec<u8> {
    nested(&[GENERALIZED_TIME], date(seconds).replace(['-', ':', 'T'], "").as_bytes())
}

fn sign(issuer: &str, fields: &[&[u8]]) -> Vec<u8> {
    let data = encode(SEQUENCE, fields);
    encode(SEQUENCE, &[&data, ED25519, &encode(BIT_STRING, &[&[0], key_pair(issuer).sign(&data).as_ref()])])
}

/// A certificate before it is signed. Its default serial number is its subject's name.
pub(crate) struct Draft<'a> {
    pub subject: &'a str,
    serial: &'a str,
    days: [i64; 2],
    extensions: Vec<u8>,
}

pub(crate) fn leaf(subject: &str) -> Draft<'_> {
    Draft { subject, serial: subject, days: [-100, 100], extensions: Vec::new() }
}

pub(crate) fn ca(subject: &str) -> Draft<'_> {
    leaf(subject).with(BASIC_CONSTRAINTS, true, &nested(&[SEQUENCE], TRUE))
}

impl Draft<'_> {
    pub(crate) fn with(mut self, arc: u8, is_critical: bool, value: &[u8]) -> Self {
        self.extensions.extend(extension(arc, is_critical, value));
        self
    }

    pub(crate) fn serial(self, serial: &'static str) -> Self {
        Self { serial, ..self }
    }

    /// Sets the validity period, in days from now.
    pub(crate) fn valid(self, from: i64, until: i64) -> Self {
        Self { days: [from, until], ..self }
    }

    pub(crate) fn by(self, issuer: &str) -> Vec<u8> {
        let version = nested(&[CONTEXT, INTEGER], &[2]);
        let serial = nested(&[INTEGER], self.serial.as_bytes());
        let names = [issuer, self.subject].map(|name| common_name(UTF8_STRING, name.as_bytes()));
        let validity = nested(&[SEQUENCE], &self.days.map(|days| time(now() + days * DAY)).concat());
        let key = encode(SEQUENCE, &[ED25519, &encode(BIT_STRING, &[&[0], key_pair(self.subject).public_key().as_ref()])]);
        let extensions = nested(&[CONTEXT + 3, SEQUENCE], &self.extensions);
        sign(issuer, &[&version, &serial, ED25519, &names[0], &validity, &names[1], &key, &extensions])
    }
}

/// A list in which the CA `root` revokes `gone`. Its next update is due ten days after `issued`.
pub(crate) fn revocation_list(issued: i64, entry_extensions: &[u8], extensions: &[u8]) -> Option<Crl> {
    let entry = encode(SEQUENCE, &[&nested(&[INTEGER], b"gone"), &time(issued), &nested(&[SEQUENCE], entry_extensions)]);
    let issuer = common_name(UTF8_STRING, b"root");
    let dates = [issued, issued + 10 * DAY].map(time).concat();
    let extensions = nested(&[CONTEXT, SEQUENCE], extensions);
    Crl::parse(&sign("root", &[&[INTEGER, 1, 1], ED25519, &issuer, &dates, &nested(&[SEQUENCE], &entry), &extensions]))
}
