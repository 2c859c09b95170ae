//! Certificate policies along a path (RFC 5280, sections 6.1.3 to 6.1.5).
//!
//! ZooKeeper accepts any policy, so it matters only whether the valid policy tree is empty. This module therefore keeps only the deepest
//! level of the tree, whose size is bounded by the size of the certificates.

use std::collections::BTreeSet;

use crate::asn1::Reader;
use crate::certificate::Certificate;

pub(crate) const POLICIES: &str = "2.5.29.32";
pub(crate) const MAPPINGS: &str = "2.5.29.33";
pub(crate) const CONSTRAINTS: &str = "2.5.29.36";
pub(crate) const INHIBIT_ANY: &str = "2.5.29.54";
const ANY_POLICY: &str = "2.5.29.32.0";

const MALFORMED: &str = "has a malformed certificate policy extension";

/// The policy state during path validation. Each counter is the number of certificates that may follow before its rule takes effect.
pub(crate) struct Policies {
    /// The policies that remain valid if the next certificate asserts them.
    expected: BTreeSet<String>,
    until_required: u32,
    until_no_mapping: u32,
    until_no_any: u32,
}

impl Policies {
    /// The state before the first of `count` certificates.
    pub(crate) fn new(count: usize) -> Self {
        let never = count as u32 + 1;
        Self { expected: [ANY_POLICY.to_owned()].into(), until_required: never, until_no_mapping: never, until_no_any: never }
    }

    /// Processes the next certificate, in order from the CA to the peer. The error text is meant to follow the certificate's name.
    pub(crate) fn add(&mut self, certificate: &Certificate<'_>, is_last: bool) -> Result<(), &'static str> {
        let is_new_key_of_ca = !is_last && certificate.is_self_issued();
        let mut own = own_policies(certificate)?;
        let has_any = own.remove(ANY_POLICY) && (self.until_no_any > 0 || is_new_key_of_ca);
        own.retain(|policy| self.expected.contains(policy) || self.expected.contains(ANY_POLICY));
        if has_any {
            own.append(&mut self.expected);
        }
        self.expected = own;
        let is_required_already = self.until_required == 0;
        let has_none = self.expected.is_empty();
        if !is_last {
            self.map(certificate).ok_or(MALFORMED)?;
        }
        if !is_new_key_of_ca {
            for count in [&mut self.until_required, &mut self.until_no_mapping, &mut self.until_no_any] {
                *count = count.saturating_sub(1);
            }
        }
        self.constrain(certificate).ok_or(MALFORMED)?;
        if has_none && (is_required_already || (is_last && self.until_required == 0)) {
            return Err("has none of the certificate policies that its CAs require");
        }
        Ok(())
    }

    fn map(&mut self, ca: &Certificate<'_>) -> Option<()> {
        let Some(mut value) = ca.extension(MAPPINGS) else { return Some(()) };
        let mut list = value.sequence()?;
        let mut replaced = BTreeSet::new();
        let mut replacements = BTreeSet::new();
        while !list.is_empty() {
            let (from, mut rest) = list.identified().filter(|(from, _)| from != ANY_POLICY)?;
            let to = rest.oid().filter(|to| to != ANY_POLICY)?;
            if self.until_no_mapping > 0 && (self.expected.contains(&from) || self.expected.contains(ANY_POLICY)) {
                replacements.insert(to);
            }
            replaced.insert(from);
        }
        self.expected.retain(|policy| !replaced.contains(policy));
        self.expected.append(&mut replacements);
        Some(())
    }

    fn constrain(&mut self, certificate: &Certificate<'_>) -> Option<()> {
        if let Some(mut value) = certificate.extension(CONSTRAINTS) {
            let mut fields = value.sequence()?;
            for (tag, count) in [(0x80, &mut self.until_required), (0x81, &mut self.until_no_mapping)] {
                if fields.0.first() == Some(&tag) {
                    *count = fields.number_with(tag)?.min(*count);
                }
            }
            fields.is_empty().then_some(())?;
        }
        if let Some(mut value) = certificate.extension(INHIBIT_ANY) {
            self.until_no_any = value.number()?.min(self.until_no_any);
        }
        Some(())
    }
}

fn own_policies(certificate: &Certificate<'_>) -> Result<BTreeSet<String>, &'static str> {
    let mut policies = BTreeSet::new();
    let Some(extension) = certificate.extensions.iter().find(|extension| extension.oid == POLICIES) else { return Ok(policies) };
    let mut list = Reader(extension.value).sequence().ok_or(MALFORMED)?;
    while !list.is_empty() {
        let (policy, qualifiers) = list.identified().ok_or(MALFORMED)?;
        // Qualifiers are notices for humans, which a program cannot honor. Java also rejects them in a critical extension.
        if extension.is_critical && !qualifiers.is_empty() && policy != ANY_POLICY {
            return Err("has a critical policy with qualifiers; issue it with policies that are not critical");
        }
        policies.insert(policy);
    }
    Ok(policies)
}
