//! Principal names, as text (RFC 1964, section 2.1.1) and in messages.

use std::fmt;

use crate::der::{self, Fields};
use crate::{Result, bail};

const NT_PRINCIPAL: i64 = 1;
const NT_SRV_INST: i64 = 2;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Principal {
    pub components: Vec<String>,
    pub realm: String,
}

impl Principal {
    /// The realm is empty if `text` has none.
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let mut components = Vec::new();
        let mut part = String::new();
        let mut in_realm = false;
        let mut characters = text.chars();
        while let Some(character) = characters.next() {
            match character {
                '\\' => part.push(characters.next().unwrap_or('\\')),
                '/' | '@' if !in_realm => {
                    components.push(std::mem::take(&mut part));
                    in_realm = character == '@';
                }
                _ => part.push(character),
            }
        }
        if part.is_empty() || components.iter().any(String::is_empty) || in_realm && part.contains(['@', '/']) {
            bail!("{text:?} is not a Kerberos principal; write name@REALM or service/host@REALM");
        }
        if !in_realm {
            components.push(std::mem::take(&mut part));
        }
        Ok(Self { components, realm: part })
    }

    /// The ticket-granting service of `realm`, as the KDC of `issuer` knows it.
    pub(crate) fn ticket_granting(realm: &str, issuer: &str) -> Self {
        Self { components: vec!["krbtgt".into(), realm.into()], realm: issuer.into() }
    }

    /// For a ticket-granting service, the realm whose KDC accepts its tickets.
    pub(crate) fn granting_realm(&self) -> Option<&str> {
        match &self.components[..] {
            [service, realm] if service == "krbtgt" => Some(realm),
            _ => None,
        }
    }

    /// Compares names case-insensitively, as Active Directory and Java's key lookup do. Avoids building strings, because an unauthenticated
    /// peer can send a name with 30,000 components, which is compared with every keytab entry.
    pub(crate) fn eq_ignore_case(&self, other: &Self) -> bool {
        self.realm.eq_ignore_ascii_case(&other.realm)
            && self.components.len() == other.components.len()
            && self.components.iter().zip(&other.components).all(|(own, other)| own.eq_ignore_ascii_case(other))
    }

    /// Decodes a principal whose realm is in field number `realm`. In all messages that this crate reads, the name is in the next field.
    pub(crate) fn decode(fields: Fields, realm: u8) -> Option<Self> {
        let components = fields.fields(realm + 1)?.strings(1).filter(|components| !components.is_empty())?;
        Some(Self { components, realm: fields.string(realm)? })
    }

    pub(crate) fn encode_name(&self) -> Vec<u8> {
        let kind = if self.granting_realm().is_some() { NT_SRV_INST } else { NT_PRINCIPAL };
        let components: Vec<_> = self.components.iter().map(|component| der::string(component)).collect();
        der::sequence(&[(0, der::integer(kind)), (1, der::list(&components))])
    }
}

/// Separators within a component are escaped, so that two principals never have the same text.
impl fmt::Display for Principal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let escape = |part: &String| part.replace('\\', r"\\").replace('/', r"\/").replace('@', r"\@");
        write!(out, "{}@{}", self.components.iter().map(escape).collect::<Vec<_>>().join("/"), escape(&self.realm))
    }
}
