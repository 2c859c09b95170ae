//! Parses krb5.conf for realms, their KDCs, and the few defaults that this crate uses. If a key is repeated, the first value wins.

use std::path::{Path, PathBuf};
use std::time::Duration;

use paddock_console::named_files;

use crate::crypto::Enctype;
use crate::principal::Principal;
use crate::{Error, Options, Result, bail, files};

/// Limits the number of files read, which stops include cycles.
const FILES_MAX: usize = 100;
const DEPTH_MAX: usize = 8;
/// Bounds memory use, because each relation stores a copy of the names of its enclosing sections.
const NAME_BYTES_MAX: usize = 255;
const RELATIONS_MAX: usize = 50_000;
/// Java's defaults of `kdc_timeout` and `max_retries`.
const KDC_TIMEOUT_MS: u32 = 30_000;
const KDC_ATTEMPTS: u32 = 3;
/// The lower bound for `kdc_timeout`. Heimdal reads a value without a unit as seconds, so a shared file may contain a number such as 3.
const KDC_TIMEOUT_MS_MIN: u32 = 1000;

/// The timeout per attempt, and the number of attempts, for one KDC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Timeouts {
    pub each: Duration,
    pub attempts: u32,
}

#[derive(Default)]
pub(crate) struct Config {
    /// The file names, for messages.
    pub source: String,
    /// The path of each relation (section, subsections and key), and its value.
    relations: Vec<(Vec<String>, String)>,
    files_read: usize,
    flag_realm: Option<String>,
    flag_kdcs: Vec<String>,
}

impl Config {
    /// Loads krb5.conf and applies the JVM's realm flags. The file is optional if those flags are set.
    pub(crate) fn of(options: &Options) -> Result<Self> {
        let path = options.krb5_conf.as_deref();
        let Some(flags) = &options.realm_flags else { return Self::load(path) };
        let config = match path {
            Some(path) if named_files::metadata(path).is_err() => Self { source: path.display().to_string(), ..Self::default() },
            _ => Self::load(path)?,
        };
        Ok(Self { flag_realm: Some(flags.realm.clone()), flag_kdcs: split_flag(&flags.kdcs), ..config })
    }

    /// Loads `path`, or else the default files. The default files may be missing, because an acceptor works without them.
    pub(crate) fn load(path: Option<&Path>) -> Result<Self> {
        let defaults = std::env::var("KRB5_CONFIG").unwrap_or_else(|_| "/etc/krb5.conf".into());
        let mut config = Self { source: path.map_or(defaults.clone(), |path| path.display().to_string()), ..Self::default() };
        match path {
            Some(path) => config.read(path)?,
            None => defaults
                .split(':')
                .map(Path::new)
                .filter(|path| named_files::metadata(path).is_ok_and(|file| file.is_file()))
                .try_for_each(|path| config.read(path))?,
        }
        Ok(config)
    }

    fn read(&mut self, path: &Path) -> Result<()> {
        self.files_read += 1;
        if self.files_read > FILES_MAX {
            bail!("{} includes more than {FILES_MAX} files; check whether {} includes itself", self.source, path.display());
        }
        self.parse(path, &String::from_utf8_lossy(&files::read("the Kerberos configuration", path)?), Self::include)
    }

    fn include(&mut self, path: &Path) -> Result<()> {
        if !path.is_dir() {
            return self.read(path);
        }
        let entries = path.read_dir().map_err(|error| Error::new(format!("cannot read the directory {}: {error}", path.display())))?;
        let counts = |name: &str| {
            name.ends_with(".conf") && !name.starts_with('.') || name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
        };
        let entries = entries.flatten().filter(|entry| counts(&entry.file_name().to_string_lossy()));
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(|path| path.is_file()).collect();
        paths.sort();
        paths.iter().try_for_each(|path| self.read(path))
    }

    pub(crate) fn parse(&mut self, path: &Path, text: &str, include: fn(&mut Self, &Path) -> Result<()>) -> Result<()> {
        if text.contains('\0') {
            bail!("{} is not a text file; save it as UTF-8", path.display());
        }
        let mut scope: Vec<String> = Vec::new();
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let lines = text.split(['\n', '\r']).map(str::trim).zip(1u64..);
        let mut lines = lines.filter(|(line, _)| !line.is_empty() && !line.starts_with(['#', ';'])).peekable();
        while let Some((line, number)) = lines.next() {
            if let Some(("include" | "includedir", name)) = line.split_once([' ', '\t']) {
                include(self, Path::new(name.trim()))?;
            } else if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                scope = vec![section.trim().to_ascii_lowercase()];
            } else if scope.is_empty() {
                // MIT Kerberos and Java ignore everything before the first section.
            } else if line.starts_with('}') && scope.len() > 1 {
                scope.pop();
            } else if let Some((key, value)) = line.split_once('=') {
                scope.push(key.trim().trim_end_matches('*').into());
                if scope.len() > DEPTH_MAX || scope.iter().any(|name| name.len() > NAME_BYTES_MAX) || self.relations.len() >= RELATIONS_MAX
                {
                    bail!("{}, line {number}: a name is too long, or there are too many keys or open braces", path.display());
                }
                let value = without_comment(value).trim();
                if !(value.starts_with('{') || value.is_empty() && lines.next_if(|(next, _)| *next == "{").is_some()) {
                    self.relations.push((scope.clone(), value.trim_matches('"').into()));
                    scope.pop();
                }
            } else {
                bail!("{}, line {number}: expected [section], key = value, or the }} of an open {{", path.display());
            }
        }
        Ok(())
    }

    fn values(&self, key: &[&str]) -> Vec<&str> {
        self.relations.iter().filter(|(name, value)| name == key && !value.is_empty()).map(|(_, value)| value.as_str()).collect()
    }

    pub(crate) fn libdefault(&self, key: &str) -> Option<&str> {
        self.values(&["libdefaults", key]).first().copied()
    }

    pub(crate) fn default_realm(&self) -> Option<&str> {
        self.flag_realm.as_deref().or(self.libdefault("default_realm"))
    }

    /// The KDCs under `[realms]`.
    pub(crate) fn kdcs(&self, realm: &str) -> Vec<&str> {
        let lines = self.values(&["realms", realm, "kdc"]);
        lines.into_iter().flat_map(|line| line.split([' ', '\t', ','])).filter(|kdc| !kdc.is_empty()).collect()
    }

    pub(crate) fn flag_kdcs(&self) -> &[String] {
        &self.flag_kdcs
    }

    pub(crate) fn is_realm_of_flags(&self, realm: &str) -> bool {
        !self.flag_kdcs.is_empty() && self.flag_realm.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(realm))
    }

    /// Whether KDCs that are not listed are looked for in DNS, as they are by default in Java and MIT Kerberos.
    pub(crate) fn searches_dns(&self) -> bool {
        let switch = |key| match self.libdefault(key)?.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Some(true),
            "false" | "no" | "off" | "0" => Some(false),
            _ => None,
        };
        switch("dns_lookup_kdc").or(switch("dns_fallback")).unwrap_or(true)
    }

    /// Fails if no request could ever find a KDC of the realm.
    pub(crate) fn check_has_kdc(&self, realm: &str) -> Result<()> {
        if self.kdcs(realm).is_empty() && self.flag_kdcs.is_empty() && !self.searches_dns() { Err(self.no_kdc(realm)) } else { Ok(()) }
    }

    pub(crate) fn no_kdc(&self, realm: &str) -> Error {
        let dns = if self.searches_dns() { "DNS has no SRV record for a KDC" } else { "disables the DNS lookup" };
        let remedy = "check its spelling, or add kdc = HOST under [realms]";
        Error::new(format!("{} names no KDC for the realm {realm}, and {dns}; {remedy}", self.source))
    }

    /// As in Java, the realm's values override those in `[libdefaults]`. A value that is not a positive number is ignored.
    pub(crate) fn timeouts(&self, realm: &str) -> Timeouts {
        let read = |key, parse: fn(&str) -> Option<u32>| {
            let texts = [self.values(&["realms", realm, key]).first().copied(), self.libdefault(key)];
            texts.into_iter().flatten().filter_map(parse).find(|number| *number > 0)
        };
        let milliseconds = read("kdc_timeout", |text| match text.strip_suffix('s') {
            Some(seconds) => seconds.parse::<u32>().ok()?.checked_mul(1000),
            None => text.parse().ok(),
        });
        Timeouts {
            each: Duration::from_millis(milliseconds.unwrap_or(KDC_TIMEOUT_MS).max(KDC_TIMEOUT_MS_MIN).into()),
            attempts: read("max_retries", |text| text.parse().ok()).unwrap_or(KDC_ATTEMPTS),
        }
    }

    /// Returns the realm of the longest match for `host` in `[domain_realm]`.
    pub(crate) fn realm_of_host(&self, host: &str) -> Option<&str> {
        let domains = host.match_indices('.').flat_map(|(at, _)| [&host[at..], &host[at + 1..]]);
        std::iter::once(host).chain(domains).find_map(|name| self.values(&["domain_realm", name]).first().copied())
    }

    /// Adds the default realm to a name that has none.
    pub(crate) fn principal(&self, text: &str) -> Result<Principal> {
        let mut principal = Principal::parse(text)?;
        if principal.realm.is_empty() {
            let Some(realm) = self.default_realm() else {
                bail!("the principal {text} has no realm; write {text}@REALM, or set default_realm in {}", self.source);
            };
            principal.realm = realm.into();
        }
        Ok(principal)
    }

    /// Reads a duration from `[libdefaults]`, in seconds.
    pub(crate) fn seconds(&self, key: &str, default: i64) -> Result<i64> {
        let Some(text) = self.libdefault(key) else { return Ok(default) };
        let invalid = || Error::new(format!("{}: {key} = {text} is not a duration; write it like 300, 5m or 24h", self.source));
        parse_duration(text).map(i64::from).ok_or_else(invalid)
    }

    /// Returns the supported types in `permitted_enctypes`. Fails if there are none.
    pub(crate) fn enctypes(&self) -> Result<Vec<Enctype>> {
        let mut permitted = Vec::new();
        for word in self.libdefault("permitted_enctypes").unwrap_or("default").to_ascii_lowercase().split([' ', '\t', ',']) {
            let name = word.trim_start_matches(['+', '-']);
            for enctype in Enctype::ALL.into_iter().filter(|one| matches!(name, "default" | "aes") || one.names().contains(&name)) {
                if word.starts_with('-') {
                    permitted.retain(|other| *other != enctype);
                } else if !permitted.contains(&enctype) {
                    permitted.push(enctype);
                }
            }
        }
        if permitted.is_empty() {
            bail!("{}: permitted_enctypes has no AES type, and no other is supported; add aes256-cts-hmac-sha1-96", self.source);
        }
        Ok(permitted)
    }
}

/// Splits the value of `java.security.krb5.kdc`. Java splits it at colons, and so cannot express a port. This function treats a number as
/// the port of the preceding host.
pub(crate) fn split_flag(text: &str) -> Vec<String> {
    let mut kdcs: Vec<String> = Vec::new();
    for part in text.split([':', ' ', '\t', ',']).filter(|part| !part.is_empty()) {
        match kdcs.last_mut() {
            Some(host) if part.parse::<u16>().is_ok() && !host.contains(':') => *host = format!("{host}:{part}"),
            _ => kdcs.push(part.into()),
        }
    }
    kdcs
}

fn without_comment(value: &str) -> &str {
    value.match_indices(['#', ';']).map(|(at, _)| &value[..at]).find(|before| before.ends_with([' ', '\t'])).unwrap_or(value)
}

/// Parses `300`, `h:m[:s]` or `1d 2h 3m 4s` into seconds.
fn parse_duration(text: &str) -> Option<u32> {
    let add = |sum: u32, count: &str, unit: u32| sum.checked_add(count.trim().parse::<u32>().ok()?.checked_mul(unit)?);
    if text.contains(':') {
        return text.splitn(3, ':').zip([3600, 60, 1]).try_fold(0, |sum, (count, unit)| add(sum, count, unit));
    }
    text.split_inclusive(['d', 'h', 'm', 's']).try_fold(0, |sum, part| {
        let mut units = [("d", 86_400), ("h", 3600), ("m", 60), ("s", 1), ("", 1)].into_iter();
        units.find_map(|(suffix, unit)| add(sum, part.strip_suffix(suffix)?, unit))
    })
}
