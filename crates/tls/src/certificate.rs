//! The fields of an X.509 certificate of any version (RFC 5280), and the hosts that it is for.

use std::net::IpAddr;

use crate::asn1::{BIT_STRING, BOOLEAN, CONTEXT, INTEGER, OCTET_STRING, Reader, SEQUENCE};
use crate::name::Name;

pub const KEY_USAGE: &str = "2.5.29.15";
pub const ALT_NAMES: &str = "2.5.29.17";
pub const BASIC_CONSTRAINTS: &str = "2.5.29.19";
/// Bits in the first byte of the key usage.
pub const DIGITAL_SIGNATURE: u8 = 0x80;
pub const CERTIFICATE_SIGNING: u8 = 0x04;

const EXTENSIONS_MAX: usize = 100;

/// A kind of subject alternative name, with its tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AltName {
    /// An e-mail address.
    Email = 0x81,
    /// A host name.
    Dns = 0x82,
    /// A URI, such as a SPIFFE id.
    Uri = 0x86,
    /// An IP address.
    Ip = 0x87,
}

#[derive(Clone, Debug)]
pub struct Extension<'a> {
    pub oid: String,
    pub value: &'a [u8],
    pub encoded: &'a [u8],
}

/// The extensions in `list`, none of which may come twice.
pub fn extensions(mut list: Reader<'_>) -> Option<Vec<Extension<'_>>> {
    let mut found: Vec<Extension<'_>> = Vec::new();
    while !list.is_empty() {
        let encoded = list.any()?.encoded;
        let (oid, mut rest) = Reader(encoded).identified()?;
        if found.len() == EXTENSIONS_MAX || found.iter().any(|other| other.oid == oid) {
            return None;
        }
        rest.take(BOOLEAN);
        found.push(Extension { oid, value: rest.content(OCTET_STRING)?, encoded });
    }
    Some(found)
}

/// A decoded certificate. Decoding says nothing about trust.
#[derive(Clone, Debug)]
pub struct Certificate<'a> {
    pub(crate) encoded: &'a [u8],
    /// The `TBSCertificate`.
    pub(crate) signed: &'a [u8],
    /// Its fields from the serial number to the public key, which all versions have.
    pub(crate) basic_fields: &'a [u8],
    /// The signature's algorithm and value.
    pub(crate) signature: &'a [u8],
    pub(crate) serial: &'a [u8],
    pub(crate) issuer: Name<'a>,
    pub(crate) subject: Name<'a>,
    pub(crate) not_before: i64,
    pub(crate) not_after: i64,
    /// The `SubjectPublicKeyInfo`.
    pub(crate) public_key: &'a [u8],
    pub(crate) extensions: Vec<Extension<'a>>,
    is_version_1: bool,
}

impl<'a> Certificate<'a> {
    /// Decodes the certificate at the start of `der`.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let whole = Reader(der).take(SEQUENCE)?;
        let mut outer = Reader(whole.content);
        let signed = outer.take(SEQUENCE)?;
        let mut fields = Reader(signed.content);
        let is_version_1 = fields.take(CONTEXT).is_none();
        let start = fields.0;
        let serial = fields.content(INTEGER)?;
        fields.sequence()?;
        let issuer = Name::parse(fields.take(SEQUENCE)?)?;
        let mut validity = fields.sequence()?;
        let subject = Name::parse(fields.take(SEQUENCE)?)?;
        let public_key = fields.take(SEQUENCE)?.encoded;
        let basic_fields = &start[..start.len() - fields.0.len()];
        // The unique ids of version 2.
        fields.take(0x81);
        fields.take(0x82);
        let extensions = if fields.is_empty() { Vec::new() } else { extensions(fields.enter(CONTEXT + 3)?.sequence()?)? };
        fields.is_empty().then_some(Self {
            encoded: whole.encoded,
            signed: signed.encoded,
            basic_fields,
            signature: outer.0,
            serial,
            issuer,
            subject,
            not_before: validity.time()?,
            not_after: validity.time()?,
            public_key,
            extensions,
            is_version_1,
        })
    }

    /// The subject in the form of RFC 2253, as Java writes it: the identity for `x509` ACLs.
    pub fn subject(&self) -> String {
        self.subject.text.clone()
    }

    /// The subject alternative names of one kind, in the certificate's order.
    pub fn alt_names(&self, kind: AltName) -> Vec<String> {
        let text = |bytes: &[u8]| match kind {
            AltName::Ip => address(bytes).map(|address| address.to_string()),
            _ => str::from_utf8(bytes).ok().map(str::to_owned),
        };
        self.encoded_alt_names(kind).filter_map(text).collect()
    }

    /// Whether the certificate is for a host name or an IP address, by Java's rules for HTTPS: an address needs an alternative name of
    /// that kind, and the common name counts only if no alternative name is a host name.
    pub fn is_for_host(&self, host: &str) -> bool {
        if let Some(wanted) = parse_address(host) {
            return self.encoded_alt_names(AltName::Ip).any(|bytes| address(bytes) == Some(wanted));
        }
        self.host_names().iter().any(|pattern| matches_host(pattern, host))
    }

    pub(crate) fn host_names(&self) -> Vec<String> {
        self.host_in_common_name().map_or_else(|| self.alt_names(AltName::Dns), |name| vec![name.to_owned()])
    }

    /// The common name, if it counts as a host name.
    pub(crate) fn host_in_common_name(&self) -> Option<&str> {
        let name = self.subject.common_name.as_deref().filter(|_| self.encoded_alt_names(AltName::Dns).next().is_none())?;
        (!name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.*".contains(&byte))).then_some(name)
    }

    fn encoded_alt_names(&self, kind: AltName) -> impl Iterator<Item = &'a [u8]> {
        let mut names = self.extension(ALT_NAMES).and_then(|mut value| value.sequence());
        std::iter::from_fn(move || names.as_mut()?.any()).filter(move |name| name.tag == kind as u8).map(|name| name.content)
    }

    pub(crate) fn extension(&self, oid: &str) -> Option<Reader<'a>> {
        self.extensions.iter().find(|extension| extension.oid == oid).map(|extension| Reader(extension.value))
    }

    pub(crate) fn allows(&self, usage: u8) -> bool {
        self.extension(KEY_USAGE).is_none_or(|mut value| matches!(value.content(BIT_STRING), Some([_, bits, ..]) if bits & usage != 0))
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.issuer.text == self.subject.text
    }

    /// Whether it may issue certificates. Version 1 cannot say so; there, roots may.
    pub(crate) fn is_ca(&self) -> bool {
        let flag = self.extension(BASIC_CONSTRAINTS).and_then(|mut value| value.sequence()?.content(BOOLEAN));
        (matches!(flag, Some([1..=255])) && self.allows(CERTIFICATE_SIGNING)) || (self.is_version_1 && self.is_self_issued())
    }

    /// Why the certificate is not valid at `now`, with the remedy.
    pub(crate) fn check_time(&self, now: i64) -> Result<(), String> {
        let subject = &self.subject.text;
        if now > self.not_after {
            Err(format!("the certificate \"{subject}\" expired at {}; renew it", date(self.not_after)))
        } else if now < self.not_before {
            Err(format!("the certificate \"{subject}\" is not valid before {}; check the clock, or wait", date(self.not_before)))
        } else {
            Ok(())
        }
    }
}

pub fn date(seconds: i64) -> String {
    jiff::Timestamp::from_second(seconds).map_or_else(|_| seconds.to_string(), |time| time.to_string())
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(|v6| IpAddr::from(v6).to_canonical())).ok()
}

/// `host` as an address, which may have brackets and a zone.
pub fn parse_address(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).split('%').next()?.parse().ok().map(|address: IpAddr| address.to_canonical())
}

/// A `*` counts in the first label only, and never stands for a dot (RFC 6125, section 6.4.3).
fn matches_host(pattern: &str, host: &str) -> bool {
    let [pattern, host] = [pattern, host].map(|name| name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase());
    if let (Some((first, domain)), Some((label, host_domain))) = (pattern.split_once('.'), host.split_once('.'))
        && let Some((start, end)) = first.split_once('*')
    {
        return domain == host_domain && !label.is_empty() && label.strip_prefix(start).is_some_and(|rest| rest.ends_with(end));
    }
    !host.is_empty() && pattern == host
}
