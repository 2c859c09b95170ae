//! Selects protocol versions and cipher suites by their Java names.

use std::sync::LazyLock;

use rustls::crypto::{CipherSuiteCommon, CryptoProvider, aws_lc_rs};
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion, Tls12CipherSuite};

use crate::options::{Error, Options};

pub(crate) type Versions = Vec<&'static SupportedProtocolVersion>;

/// Copies of the rustls TLS 1.2 suites without a record limit, as in Java and OpenSSL. TLS 1.2 has no key update, so rustls would close a
/// connection after 2^24 AES-GCM records, which on a busy leader connection would cause an election every few hours. TLS 1.3 keeps the
/// limit, and updates its keys instead.
static TLS12_SUITES: LazyLock<Vec<Tls12CipherSuite>> = LazyLock::new(|| {
    let unlimited = |suite: &SupportedCipherSuite| match *suite {
        SupportedCipherSuite::Tls12(suite) => {
            Some(Tls12CipherSuite { common: CipherSuiteCommon { confidentiality_limit: u64::MAX, ..suite.common }, ..*suite })
        }
        SupportedCipherSuite::Tls13(_) => None,
    };
    aws_lc_rs::DEFAULT_CIPHER_SUITES.iter().filter_map(unlimited).collect()
});

/// Returns the suites that `options` allow, and the protocol versions that have at least one of them. Lists written for Java often include
/// CBC suites, so an unsupported name causes only a warning as long as a supported suite remains.
pub(crate) fn choose(options: &Options, warnings: &mut Vec<String>) -> Result<(CryptoProvider, Versions), Error> {
    let mut versions = versions(options, warnings)?;
    let mut provider = aws_lc_rs::default_provider();
    let tls13 = provider.cipher_suites.iter().copied().filter(|suite| suite.tls13().is_some());
    let all: Vec<_> = tls13.chain(TLS12_SUITES.iter().map(SupportedCipherSuite::Tls12)).collect();
    let mut offered: Vec<_> = all.iter().copied().filter(|suite| versions.contains(&suite.version())).collect();
    if !options.cipher_suites.is_empty() {
        let find = |suites: &[SupportedCipherSuite], name: &str| suites.iter().copied().find(|suite| java_name(suite) == name.trim());
        let choice = offered.iter().map(java_name).collect::<Vec<_>>().join(", ");
        let complaint =
            |names: &[String]| options.error("ciphersuites", &format!("not offered: {}; choose from {choice}", names.join(", ")));
        let unknown: Vec<_> = options.cipher_suites.iter().filter(|name| find(&all, name).is_none()).cloned().collect();
        offered = options.cipher_suites.iter().filter_map(|name| find(&offered, name)).collect();
        if offered.is_empty() {
            return Err(complaint(&options.cipher_suites));
        } else if !unknown.is_empty() {
            warnings.push(complaint(&unknown).to_string());
        }
    }
    versions.retain(|&version| offered.iter().any(|suite| suite.version() == version));
    provider.cipher_suites = offered;
    Ok((provider, versions))
}

fn java_name(suite: &SupportedCipherSuite) -> String {
    suite.suite().as_str().unwrap_or_default().replace("TLS13_", "TLS_")
}

fn versions(options: &Options, warnings: &mut Vec<String>) -> Result<Versions, Error> {
    let complaint = |key, names: &str| options.error(key, &format!("not offered: {names}; use TLSv1.3 or TLSv1.2"));
    if options.protocols.is_empty() {
        let name = options.protocol.as_deref().unwrap_or_default().trim();
        return match name.to_ascii_uppercase().as_str() {
            "" | "TLS" | "SSL" | "TLSV1.3" => Ok(vec![&TLS13, &TLS12]),
            "TLSV1.2" => Ok(vec![&TLS12]),
            _ => Err(complaint("protocol", name)),
        };
    }
    let mut versions = Vec::new();
    let mut unknown = Vec::new();
    for name in &options.protocols {
        match name.trim() {
            "TLSv1.3" => versions.push(&TLS13),
            "TLSv1.2" => versions.push(&TLS12),
            other => unknown.push(other),
        }
    }
    let complaint = complaint("enabledProtocols", &unknown.join(", "));
    if versions.is_empty() {
        return Err(complaint);
    } else if !unknown.is_empty() {
        warnings.push(complaint.to_string());
    }
    Ok(versions)
}
