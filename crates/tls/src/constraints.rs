//! Checks name constraints (RFC 5280, section 4.2.1.10). A name or constraint that cannot be decoded or compared counts as a violation.

use std::net::{IpAddr, Ipv6Addr};

use crate::asn1::{CONTEXT, Element, Reader, SEQUENCE};
use crate::certificate::{ALT_NAMES, AltName, Certificate};
use crate::name::Name;

pub(crate) const NAME_CONSTRAINTS: &str = "2.5.29.30";

const EMAIL: u8 = AltName::Email as u8;
const DNS: u8 = AltName::Dns as u8;
const URI: u8 = AltName::Uri as u8;
const IP: u8 = AltName::Ip as u8;
const DIRECTORY: u8 = CONTEXT + 4;
/// The tag bits that identify the type of a name.
const KIND_BITS: u8 = 0x1f;
/// The limit on the number of names multiplied by the number of constraints, for one certificate and one CA.
const COMPARISONS_MAX: usize = 100_000;

/// Whether the common name is checked as a host when the certificate has no alternative name of that type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommonName {
    Host,
    Text,
}

/// A `GeneralName`: its tag and content.
type General<'a> = (u8, &'a [u8]);

/// Whether the constraints of `ca`, if it has any, permit all names of `certificate`.
pub(crate) fn permits(ca: &Certificate<'_>, certificate: &Certificate<'_>, common_name: CommonName) -> bool {
    ca.extension(NAME_CONSTRAINTS).is_none_or(|value| evaluate(value, certificate, common_name) == Some(true))
}

fn evaluate(mut value: Reader<'_>, certificate: &Certificate<'_>, common_name: CommonName) -> Option<bool> {
    let mut fields = value.sequence()?;
    let permitted = subtrees(fields.enter(CONTEXT))?;
    let excluded = subtrees(fields.enter(CONTEXT + 1))?;
    let names = names(certificate, common_name)?;
    if !fields.is_empty() || names.len() * (permitted.len() + excluded.len()) > COMPARISONS_MAX {
        return None;
    }
    for (tag, name) in &names {
        let is_same_kind = |(kind, _): &&General<'_>| kind & KIND_BITS == tag & KIND_BITS;
        for &(kind, base) in excluded.iter().filter(is_same_kind) {
            if kind != *tag || is_within(kind, name, base)? || (kind == DNS && wildcard_reaches(name, base)) {
                return Some(false);
            }
        }
        let mut bases = permitted.iter().filter(is_same_kind).peekable();
        if bases.peek().is_some() && !bases.any(|&(kind, base)| kind == *tag && is_within(kind, name, base) == Some(true)) {
            return Some(false);
        }
    }
    Some(true)
}

fn subtrees(list: Option<Reader<'_>>) -> Option<Vec<General<'_>>> {
    let mut list = list.unwrap_or(Reader(&[]));
    let mut bases = Vec::new();
    while !list.is_empty() {
        let mut subtree = list.sequence()?;
        let Element { tag, content, .. } = subtree.any()?;
        // RFC 5280 allows no maximum, and only the minimum 0.
        matches!(subtree.0, [] | [0x80, 1, 0]).then_some(())?;
        bases.push((tag, content));
    }
    Some(bases)
}

/// The subject and the alternative names. Like Java, this adds the subject's e-mail addresses if there are no alternative names.
fn names(certificate: &Certificate<'_>, common_name: CommonName) -> Option<Vec<(u8, Vec<u8>)>> {
    let subject = &certificate.subject;
    let mut names = Vec::new();
    match certificate.extension(ALT_NAMES) {
        Some(mut value) => {
            let mut list = value.sequence()?;
            while !list.is_empty() {
                names.push(list.any().map(|name| (name.tag, name.content.to_vec()))?);
            }
        }
        None => names.extend(subject.emails.iter().map(|email| (EMAIL, email.to_vec()))),
    }
    // Host name verification accepts `::ffff:10.0.0.1` for the host 10.0.0.1, so the constraints must permit both forms.
    let ipv6 = names.iter().filter(|(tag, _)| *tag == IP).filter_map(|(_, name)| <[u8; 16]>::try_from(name.as_slice()).ok());
    let mapped: Vec<_> = ipv6.filter_map(|octets| Ipv6Addr::from(octets).to_ipv4_mapped()).collect();
    names.extend(mapped.iter().map(|address| (IP, address.octets().to_vec())));
    if common_name == CommonName::Host {
        match subject.common_name.as_deref().and_then(|name| name.parse().ok()) {
            Some(_) if names.iter().any(|(tag, _)| *tag == IP) => {}
            Some(IpAddr::V4(address)) => names.push((IP, address.octets().to_vec())),
            Some(IpAddr::V6(address)) => names.push((IP, address.octets().to_vec())),
            None => names.extend(certificate.host_in_common_name().map(|host| (DNS, host.as_bytes().to_vec()))),
        }
    }
    if !subject.parts.is_empty() {
        names.push((DIRECTORY, subject.encoded.to_vec()));
    }
    Some(names)
}

/// Whether `name` is within the subtree `base`. Returns `None` if they cannot be compared.
fn is_within(kind: u8, name: &[u8], base: &[u8]) -> Option<bool> {
    Some(match kind {
        DIRECTORY => {
            let parse = |der| Name::parse(Reader(der).take(SEQUENCE)?);
            parse(name)?.parts.starts_with(&parse(base)?.parts)
        }
        IP => {
            let (network, mask) = matches!(base.len(), 8 | 32).then(|| base.split_at(base.len() / 2))?;
            name.len() == mask.len() && (0..mask.len()).all(|at| (name[at] ^ network[at]) & mask[at] == 0)
        }
        DNS => {
            let name = host(name)?;
            let base = host(base)?;
            base.is_empty() || is_host_within(&name, &base) || name.ends_with(&format!(".{base}"))
        }
        EMAIL => {
            let name = host(name)?;
            let base = host(base)?;
            let (_, domain) = name.rsplit_once('@')?;
            base.is_empty() || name == base || is_host_within(domain, &base)
        }
        URI => {
            let authority = str::from_utf8(name).ok()?.split_once("://")?.1.split(['/', '?', '#']).next()?;
            let name = authority.rsplit('@').next()?.split(':').next().filter(|name| !name.is_empty() && !name.contains(['[', '%']))?;
            let base = host(base)?;
            base.is_empty() || is_host_within(&host(name.as_bytes())?, &base)
        }
        _ => return None,
    })
}

/// Normalizes a host name for matching: converts it to lower case and removes a trailing dot.
fn host(bytes: &[u8]) -> Option<String> {
    let text = str::from_utf8(bytes).ok().filter(|text| text.is_ascii())?;
    Some(text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase())
}

/// A `base` that starts with a dot matches its subdomains. Any other `base` matches exactly one host.
fn is_host_within(name: &str, base: &str) -> bool {
    if base.starts_with('.') { name.ends_with(base) } else { name == base }
}

/// Whether a name such as `*.example.org` is valid for the host `base`.
fn wildcard_reaches(name: &[u8], base: &[u8]) -> bool {
    crate::certificate::matches_host(&String::from_utf8_lossy(name), &String::from_utf8_lossy(base))
}
