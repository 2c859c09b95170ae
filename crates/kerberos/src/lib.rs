//! Kerberos 5 (RFC 4120) as the SASL mechanism GSSAPI (RFC 4752), without a security layer, which ZooKeeper does not use.
//!
//! A server has an [`Acceptor`], which needs a keytab and no KDC. A client has an [`Initiator`], which gets tickets
//! from the KDC. All calls block.

mod acceptor;
mod clock;
mod config;
mod crypto;
mod der;
mod dns;
mod error;
mod files;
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

use std::path::PathBuf;

pub use acceptor::{Acceptor, ServerExchange, ServerStep};
pub use error::{Error, ErrorKind};
pub use initiator::{ClientExchange, Initiator};
pub use name_rules::NameRules;

/// The maximum token size in bytes. Active Directory tickets list the user's groups, and can exceed 64 KiB.
pub const TOKEN_BYTES_MAX: usize = 128 << 10;

/// The options of Java's `Krb5LoginModule`, and the JVM flags that it reads.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The local principal, with an optional realm. For an acceptor, `service/*` matches that service on every host in the keytab, and `*`
    /// does the same for the default service.
    pub principal: Option<String>,
    /// The keytab file. Defaults to `KRB5_KTNAME`, then `default_keytab_name` in krb5.conf, then `/etc/krb5.keytab`.
    pub keytab: Option<PathBuf>,
    /// Whether keys are read from the keytab.
    pub use_keytab: bool,
    /// The ticket cache. Defaults to `KRB5CCNAME`, then `default_ccache_name` in krb5.conf if it is a file, then `/tmp/krb5cc_UID`.
    pub ticket_cache: Option<PathBuf>,
    /// Whether the ticket cache is tried, before the keytab.
    pub use_ticket_cache: bool,
    /// The Kerberos configuration file. Defaults to `KRB5_CONFIG`, then `/etc/krb5.conf`.
    pub krb5_conf: Option<PathBuf>,
    /// A default realm and its KDCs, which override those of krb5.conf.
    pub realm_flags: Option<RealmFlags>,
}

/// The values of `java.security.krb5.realm` and `java.security.krb5.kdc`.
#[derive(Clone, Debug)]
pub struct RealmFlags {
    /// The default realm.
    pub realm: String,
    /// The realm's KDCs, separated by colons.
    pub kdcs: String,
}

impl Options {
    /// The default realm, if the flags or krb5.conf name one.
    pub fn default_realm(&self) -> Result<Option<String>> {
        Ok(config::Config::of(self)?.default_realm().map(str::to_owned))
    }
}

type Result<T> = std::result::Result<T, Error>;

/// Returns an [`Error`] with a formatted message.
macro_rules! bail {
    ($($format:tt)*) => { return Err($crate::Error::new(format!($($format)*))) };
}
use bail;
