//! Kerberos 5 (RFC 4120) as the SASL mechanism GSSAPI (RFC 4752), without a security layer, which ZooKeeper does not use.
//!
//! A server has an [`Acceptor`], which needs a keytab and never contacts the KDC. A client has an [`Initiator`], which gets tickets
//! from the KDC. All calls block.

mod acceptor;
mod clock;
mod config;
mod crypto;
mod der;
mod files;
#[doc(hidden)]
pub mod fuzz;
mod gss;
mod initiator;
mod kdc;
mod keytab;
mod login;
mod messages;
mod name_rules;
mod principal;
mod replay;
#[cfg(test)]
mod tests;
mod ticket_cache;
mod transport;

use std::fmt::{self, Write};
use std::path::PathBuf;

pub use acceptor::{Acceptor, ServerExchange, ServerStep};
pub use initiator::{ClientExchange, Initiator};
pub use name_rules::NameRules;

/// The options of Java's `Krb5LoginModule`.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The own name; the realm may be left out. For an acceptor, `*` stands for every name in the keytab.
    pub principal: Option<String>,
    /// Default: `KRB5_KTNAME`, `default_keytab_name` of krb5.conf, `/etc/krb5.keytab`.
    pub keytab: Option<PathBuf>,
    /// Whether keys are read from the keytab.
    pub use_keytab: bool,
    /// Default: `KRB5CCNAME`, a file that `default_ccache_name` of krb5.conf names, `/tmp/krb5cc_UID`.
    pub ticket_cache: Option<PathBuf>,
    /// Whether the ticket cache is tried, before the keytab.
    pub use_ticket_cache: bool,
    /// Default: `KRB5_CONFIG`, `/etc/krb5.conf`.
    pub krb5_conf: Option<PathBuf>,
}

/// A failure with its cause and remedy, displayed as one line without secrets.
#[derive(Clone, Debug)]
pub struct Error(String);

type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// Messages quote names that a peer chose.
    const CHARACTERS_MAX: usize = 2000;

    const NO_KDC: &str = "no KDC of the realm";

    /// Whether no KDC answered, which says nothing about the credentials.
    #[must_use]
    pub fn is_kdc_unreachable(&self) -> bool {
        self.0.starts_with(Self::NO_KDC)
    }

    fn malformed(what: &str) -> Self {
        Self(format!("{what} is malformed"))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut characters = self.0.chars().take(Self::CHARACTERS_MAX);
        characters.try_for_each(|c| if c.is_control() { write!(out, "{}", c.escape_default()) } else { out.write_char(c) })
    }
}

impl std::error::Error for Error {}

/// Returns an [`Error`] with a formatted message.
macro_rules! bail {
    ($($format:tt)*) => { return Err($crate::Error(format!($($format)*))) };
}
use bail;
