//! Parses X.509 certificates of any version (RFC 5280), and matches host names against them.

use std::net::IpAddr;

use crate::asn1::{BIT_STRING, BOOLEAN, CONTEXT, INTEGER, OCTET_STRING, Reader, SEQUENCE, date};
use crate::name::Name;
use crate::signature::Signed;

pub(crate) const KEY_USAGE: &str = "2.5.29.15";
pub(crate) const ALT_NAMES: &str = "2.5.29.17";
pub(crate) const BASIC_CONSTRAINTS: &str = "2.5.29.19";
pub(crate) const EXTENDED_KEY_USAGE: &str = "2.5.29.37";
const NETSCAPE_TYPE: &str = "2.16.840.1.113730.1.1";
/// Bits in the first byte of the key usage.
const DIGITAL_SIGNATURE: u8 = 0x80;
pub(crate) const CERTIFICATE_SIGNING: u8 = 0x04;
pub(crate) const CRL_SIGNING: u8 = 0x02;
const ANY_USAGE: &str = "2.5.29.37.0";
/// serverAuth, and the two "server gated cryptography" usages that Java accepts in its place.
const SERVER_USAGES: [&str; 4] = ["1.3.6.1.5.5.7.3.1", "1.3.6.1.4.1.311.10.3.3", "2.16.840.1.113730.4.1", ANY_USAGE];
const CLIENT_USAGES: [&str; 2] = ["1.3.6.1.5.5.7.3.2", ANY_USAGE];

const EXTENSIONS_MAX: usize = 100;

/// The side of a handshake that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Server,
    Client,
}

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

impl AltName {
    fn text(self, bytes: &[u8]) -> Option<String> {
        match self {
            Self::Ip => address(bytes).map(|address| address.to_string()),
            _ => str::from_utf8(bytes).ok().map(str::to_owned),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Extension<'a> {
    pub oid: String,
    pub value: &'a [u8],
    pub is_critical: bool,
}

/// Parses the extensions in `list`. Returns `None` if one is malformed or duplicated, or if there are too many.
pub(crate) fn extensions(mut list: Reader<'_>) -> Option<Vec<Extension<'_>>> {
    let mut found: Vec<Extension<'_>> = Vec::new();
    while !list.is_empty() {
        let (oid, mut rest) = list.identified()?;
        if found.len() == EXTENSIONS_MAX || found.iter().any(|other| other.oid == oid) {
            return None;
        }
        let is_critical = rest.flag(BOOLEAN);
        found.push(Extension { oid, value: rest.content(OCTET_STRING)?, is_critical });
    }
    Some(found)
}

/// A decoded certificate. Decoding says nothing about trust.
#[derive(Clone, Debug)]
pub struct Certificate<'a> {
    pub(crate) encoded: &'a [u8],
    pub(crate) signed: Signed<'a>,
    pub(crate) serial: &'a [u8],
    pub(crate) issuer: Name<'a>,
    pub(crate) subject: Name<'a>,
    pub(crate) not_before: i64,
    pub(crate) not_after: i64,
    /// The `SubjectPublicKeyInfo`.
    pub(crate) public_key: &'a [u8],
    pub(crate) extensions: Vec<Extension<'a>>,
    pub(crate) is_version_1: bool,
}

impl<'a> Certificate<'a> {
    /// Decodes the certificate at the start of `der`.
    pub fn parse(der: &'a [u8]) -> Option<Self> {
        let whole = Reader(der).take(SEQUENCE)?;
        let mut outer = Reader(whole.content);
        let signed = outer.take(SEQUENCE)?;
        let mut fields = Reader(signed.content);
        let is_version_1 = fields.take(CONTEXT).is_none();
        let serial = fields.content(INTEGER)?;
        let algorithm = fields.take(SEQUENCE)?.encoded;
        let issuer = Name::parse(fields.take(SEQUENCE)?)?;
        let mut validity = fields.sequence()?;
        let subject = Name::parse(fields.take(SEQUENCE)?)?;
        let public_key = fields.take(SEQUENCE)?.encoded;
        // Skip the issuer and subject unique IDs, which version 2 introduced.
        fields.take(0x81);
        fields.take(0x82);
        let extensions = if fields.is_empty() { Vec::new() } else { extensions(fields.enter(CONTEXT + 3)?.sequence()?)? };
        fields.is_empty().then_some(Self {
            encoded: whole.encoded,
            signed: Signed::new(signed.encoded, algorithm, outer),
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
        self.encoded_alt_names(kind).filter_map(|bytes| kind.text(bytes)).collect()
    }

    /// The first subject alternative name that is a host name, a URI, an e-mail address or an IP address.
    pub fn first_alt_name(&self) -> Option<String> {
        let kind = |tag| [AltName::Email, AltName::Dns, AltName::Uri, AltName::Ip].into_iter().find(|kind| *kind as u8 == tag);
        let mut names = self.extension(ALT_NAMES)?.sequence()?;
        std::iter::from_fn(|| names.any()).find_map(|name| kind(name.tag)?.text(name.content))
    }

    /// Whether the certificate is valid for a host name or IP address, by Java's rules for HTTPS. An address must match an IP alternative
    /// name. The common name is used only if there is no DNS alternative name.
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

    /// Whether the key usage extension is absent or has the bit `usage`.
    pub(crate) fn allows(&self, usage: u8) -> bool {
        self.has_bit(KEY_USAGE, usage)
    }

    fn has_bit(&self, oid: &str, bit: u8) -> bool {
        self.extension(oid).is_none_or(|mut value| matches!(value.content(BIT_STRING), Some([_, bits, ..]) if bits & bit != 0))
    }

    /// Whether key usage, extended key usage and Netscape's type allow `role`.
    pub(crate) fn is_for_role(&self, role: Role) -> bool {
        let (usages, netscape_bit) = match role {
            Role::Server => (SERVER_USAGES.as_slice(), 0x40),
            Role::Client => (CLIENT_USAGES.as_slice(), 0x80),
        };
        let has_usage = self.extension(EXTENDED_KEY_USAGE).is_none_or(|mut value| {
            let mut list = value.sequence();
            std::iter::from_fn(|| list.as_mut()?.oid()).any(|usage| usages.contains(&usage.as_str()))
        });
        has_usage && self.allows(DIGITAL_SIGNATURE) && self.has_bit(NETSCAPE_TYPE, netscape_bit)
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.issuer.parts == self.subject.parts
    }

    /// The path length constraint, or `u32::MAX` if it is unlimited. `None` unless the certificate has `CA:TRUE`.
    pub(crate) fn path_length_limit(&self) -> Option<u32> {
        let mut fields = self.extension(BASIC_CONSTRAINTS)?.sequence()?;
        fields.flag(BOOLEAN).then_some(())?;
        if fields.is_empty() { Some(u32::MAX) } else { fields.number() }
    }

    /// Whether this certificate may issue others. A version 1 certificate has no extensions, so it counts as a CA if it is self-issued.
    pub(crate) fn is_ca(&self) -> bool {
        (self.path_length_limit().is_some() && self.allows(CERTIFICATE_SIGNING)) || (self.is_version_1 && self.is_self_issued())
    }

    /// Checks that the certificate is valid at `now`. The error includes the remedy.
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

fn address(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or_else(|_| <[u8; 16]>::try_from(bytes).map(|v6| IpAddr::from(v6).to_canonical())).ok()
}

/// Parses `host` as an IP address, ignoring brackets and an IPv6 zone.
pub(crate) fn parse_address(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).split('%').next()?.parse().ok().map(|address: IpAddr| address.to_canonical())
}

/// Whether `host` matches `pattern`. A `*` is a wildcard only in the first label, and never matches a dot (RFC 6125, section 6.4.3).
pub(crate) fn matches_host(pattern: &str, host: &str) -> bool {
    let [pattern, host] = [pattern, host].map(|name| name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase());
    if let (Some((first, domain)), Some((label, host_domain))) = (pattern.split_once('.'), host.split_once('.'))
        && let Some((start, end)) = first.split_once('*')
    {
        return domain == host_domain && !label.is_empty() && label.strip_prefix(start).is_some_and(|rest| rest.ends_with(end));
    }
    !host.is_empty() && pattern == host
}
