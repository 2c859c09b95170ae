//! The settings on which the members of an ensemble must agree, in the form in which members announce them.
//!
//! Members of different releases compare these values, so the form of a released value must never change. A secret has no form: members
//! announce only whether it is set, because even a hash would allow guessing it.

use std::collections::BTreeSet;
use std::fmt;

use crate::{Administrator, ClientAuth, Config, DigestAlgorithm, IdentitySource};

/// Which members must agree on a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agreement {
    /// Observers may differ, because only the leader uses the key, or because a distant site needs other timeouts.
    Voters,
    /// All members.
    Members,
    /// All members, because the key controls ACLs or authentication.
    Security,
}

/// An effective value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SharedValue {
    /// A number.
    Number(i64),
    /// Any other value.
    Text(String),
}

/// A key on which members must agree, with this server's value.
#[derive(Clone, Debug)]
pub struct SharedSetting {
    /// The key's name.
    pub key: String,
    /// Which members must agree.
    pub agreement: Agreement,
    /// This server's value.
    pub value: SharedValue,
}

pub(super) struct SharedKey {
    pub(super) agreement: Agreement,
    pub(super) value: fn(&Config) -> SharedValue,
}

/// The settings that the table of keys marks.
#[must_use]
pub fn shared_settings(config: &Config) -> Vec<SharedSetting> {
    let setting = |key: &super::Key| {
        let shared = key.shared.as_ref()?;
        Some(SharedSetting { key: key.spellings().next()?, agreement: shared.agreement, value: (shared.value)(config) })
    };
    super::all().filter_map(setting).collect()
}

/// Gives the closures of the table their parameter type.
pub(super) fn value_of<T: Into<SharedValue>>(config: &Config, value: fn(&Config) -> T) -> SharedValue {
    value(config).into()
}

pub(super) fn presence(is_set: bool) -> &'static str {
    if is_set { "set" } else { "unset" }
}

pub(super) fn extra_bytes(Config { limits, .. }: &Config) -> i64 {
    limits.record_bytes_max() as i64 - i64::from(limits.jute_max_buffer_bytes)
}

/// The optional schemes, whichever keys have enabled them.
pub(super) fn providers(Config { auth, sasl, tls, .. }: &Config) -> BTreeSet<String> {
    let schemes = [("ensemble", auth.ensemble_scheme), ("sasl", sasl.has_scheme), ("x509", tls.has_x509_scheme())];
    schemes.into_iter().filter(|(_, is_enabled)| *is_enabled).map(|(name, _)| name.to_owned()).collect()
}

/// The administrators without their password hashes. Networks are left out, because a list may name each member's own address.
pub(super) fn administrators(Config { http, .. }: &Config) -> BTreeSet<String> {
    let name = |entry: &Administrator| match entry {
        Administrator::User(user) if user.0.starts_with("digest:") => user.0.rsplit_once(':').map(|(name, _)| name.to_owned()),
        Administrator::User(user) => Some(user.0.clone()),
        Administrator::Network(..) => None,
    };
    http.administrators.iter().filter_map(name).collect()
}

impl fmt::Display for SharedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Text(text) => text.fmt(f),
        }
    }
}

macro_rules! conversions {
    ($($name:ident: $type:ty => $value:expr;)+) => {
        $(impl From<$type> for SharedValue {
            fn from($name: $type) -> Self {
                $value
            }
        })+
    };
}

conversions! {
    number: i64 => Self::Number(number);
    number: i32 => Self::Number(number.into());
    number: u32 => Self::Number(number.into());
    number: Option<u64> => Self::Number(number.map_or(0, u64::cast_signed));
    is_on: bool => Self::Text(is_on.to_string());
    text: String => Self::Text(text);
    text: &str => Self::Text(text.to_owned());
    text: Option<String> => Self::Text(text.unwrap_or_else(|| "unset".to_owned()));
    names: BTreeSet<String> => (!names.is_empty()).then(|| Vec::from_iter(names).join(",")).into();
    names: Option<BTreeSet<String>> => names.unwrap_or_default().into();
    mode: ClientAuth => Self::from(match mode {
        ClientAuth::Need => "need",
        ClientAuth::Want => "want",
        ClientAuth::None => "none",
    });
    source: IdentitySource => Self::from(match source {
        IdentitySource::Subject => "subject",
        IdentitySource::Dns => "dns",
        IdentitySource::Uri => "uri",
        IdentitySource::Email => "email",
        IdentitySource::Ip => "ip",
    });
    algorithm: DigestAlgorithm => Self::from(match algorithm {
        DigestAlgorithm::Sha1 => "SHA1",
        DigestAlgorithm::Sha224 => "SHA-224",
        DigestAlgorithm::Sha256 => "SHA-256",
        DigestAlgorithm::Sha384 => "SHA-384",
        DigestAlgorithm::Sha512 => "SHA-512",
        DigestAlgorithm::Sha3x224 => "SHA3-224",
        DigestAlgorithm::Sha3x256 => "SHA3-256",
        DigestAlgorithm::Sha3x384 => "SHA3-384",
        DigestAlgorithm::Sha3x512 => "SHA3-512",
    });
}
