//! Certificate revocation lists of versions 1 and 2 (RFC 5280, section 5).
//!
//! A list is a file of the administrator's, like the trust store, and can only take trust away; so its signature is not checked. webpki's
//! reader refuses version 1, which `openssl ca -gencrl` writes by default.

use crate::asn1::{CONTEXT, INTEGER, Reader, SEQUENCE};
use crate::certificate::{Certificate, extensions};
use crate::name::Name;

/// Marks an entry for a certificate of another issuer.
const CERTIFICATE_ISSUER: &str = "2.5.29.29";

/// The serial numbers that one CA has revoked.
#[derive(Clone, Debug)]
pub struct Crl {
    pub(crate) issuer: String,
    pub(crate) next_update: Option<i64>,
    /// Sorted.
    serials: Vec<Vec<u8>>,
}

impl Crl {
    /// Decodes a list; `None` if it is malformed or has entries of other issuers.
    pub fn parse(der: &[u8]) -> Option<Self> {
        let mut fields = Reader(der).sequence()?.sequence()?;
        fields.take(INTEGER);
        fields.sequence()?;
        let issuer = Name::parse(fields.take(SEQUENCE)?)?.text;
        fields.time()?;
        let next_update = fields.time();
        let (mut entries, mut serials) = (fields.sequence().unwrap_or(Reader(&[])), Vec::new());
        while !entries.is_empty() {
            let mut entry = entries.sequence()?;
            serials.push(entry.content(INTEGER)?.to_vec());
            entry.time()?;
            if !entry.is_empty() && extensions(entry.sequence()?)?.iter().any(|extension| extension.oid == CERTIFICATE_ISSUER) {
                return None;
            }
        }
        serials.sort_unstable();
        fields.take(CONTEXT);
        fields.is_empty().then_some(Self { issuer, next_update, serials })
    }

    /// Whether `certificate` is on the list.
    pub fn revokes(&self, certificate: &Certificate<'_>) -> bool {
        self.issuer.eq_ignore_ascii_case(&certificate.issuer.text)
            && self.serials.binary_search_by(|serial| serial.as_slice().cmp(certificate.serial)).is_ok()
    }
}
