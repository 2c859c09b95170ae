//! Loads and validates the agent's TOML configuration. Unknown keys are rejected, so that a typo cannot silently disable a setting.
//!
//! A new key needs its name in its table's list of keys, and a field that the table's parser fills. The top level is
//! [`Config`], `[serve.NAME]` is [`Serve`], and the other tables are in `role.rs` and `output.rs`.

pub(crate) mod addresses;
pub(crate) mod output;
pub(crate) mod role;
pub(crate) mod section;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use paddock_client::sasl_args::SaslArguments;
use paddock_client::servers;
use paddock_client::tls_args::TlsArguments;
use paddock_client::transport::Transport;
use paddock_console::named_files;
use paddock_proto::records::data::Acl;

use crate::config::output::Outputs;
use crate::config::role::Role;
use crate::config::section::Section;
use crate::ensemble::{Ensemble, acl_for, split_writer};
use crate::records::TIMEOUTS;
use crate::records::names;
use crate::system::process::Program;

const FILE_BYTES_MAX: u64 = 1 << 20;
const DEFAULT_DIR: &str = "/var/lib/paddock-agent";
const CHECK_KEYS: &[&str] = &["check_interval", "check_timeout", "check_fall", "check_rise"];
const KEYS: &[&str] = &[
    "servers",
    "session_timeout",
    "name",
    "site",
    "addresses",
    "listen",
    "dir",
    "run_dir",
    "root",
    "proof",
    "auth_file",
    "writers",
    "tls",
    "sasl",
    "role",
    "serve",
    "render",
    "copy",
    "dns",
];

/// A `[serve.NAME]` table: the conditions under which this host may run a service.
pub(crate) struct Serve {
    /// The names of the services (`[role.NAME]` tables) that must have an active master on some host.
    pub needs: Vec<String>,
    /// Whether the masters of the services in `needs` must be in this host's site (data center).
    pub same_site: bool,
    pub check: Option<ServiceCheck>,
}

/// The health check of a service.
pub(crate) struct ServiceCheck {
    pub(crate) program: Program,
    /// The time between the starts of two runs.
    pub(crate) interval: Duration,
    pub(crate) timeout: Duration,
    /// The number of consecutive failures that make a healthy service unhealthy.
    pub(crate) fall: u64,
    /// The number of consecutive passes that make an unhealthy service healthy.
    pub(crate) rise: u64,
}

/// A validated configuration.
pub(crate) struct Config {
    /// The path of the configuration file.
    pub file: PathBuf,
    /// The file's content when it was loaded.
    pub text: String,
    /// The settings for connecting to the ensemble.
    pub ensemble: Ensemble,
    /// This host's name.
    pub name: String,
    /// This host's site (data center).
    pub site: Option<String>,
    /// The IP addresses that this host advertises. If empty, the agent uses the local address of its connection to the ensemble.
    pub addresses: Vec<IpAddr>,
    /// The address of the HTTP listener.
    pub listen: SocketAddr,
    /// The directory for state that must survive a reboot.
    pub dir: PathBuf,
    /// The directory for the session and lease files, which are valid only until a reboot.
    pub run_dir: PathBuf,
    /// The parent of the znodes `roles` and `hosts`.
    pub root: String,
    /// Whether the agent always renews its lease by writing to a znode, even if a `sync` request would prove that these servers have a
    /// quorum.
    pub always_writes: bool,
    /// The `[role.NAME]` tables. Each describes a service that only one host may be master of at a time.
    pub roles: BTreeMap<String, Role>,
    /// The `[serve.NAME]` tables. Each gives the conditions under which this host may run a service.
    pub(crate) serves: BTreeMap<String, Serve>,
    pub(crate) outputs: Outputs,
    /// The ACL for znodes that the agent creates.
    pub(crate) acl: Vec<Acl<'static>>,
}

/// Reads a UTF-8 file of at most 1 MiB, and strips any byte order mark.
pub(crate) fn read_text(file: &Path) -> Result<String, String> {
    let bytes = named_files::read_settings(file, FILE_BYTES_MAX).map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    let text = String::from_utf8(bytes).map_err(|_| format!("{} is not UTF-8; save it in that encoding", file.display()))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Reads a password or credentials, without surrounding whitespace.
pub(crate) fn read_secret(file: &Path) -> Result<String, String> {
    let text = named_files::open(file).and_then(paddock_properties::secret::read);
    text.map(|text| text.trim().to_owned()).map_err(|error| format!("cannot read {}: {error}", file.display()))
}

/// Reads a TOML file. The parser keeps CRLF in multi-line strings, where a shell would take the CR as part of each line's last word.
pub(crate) fn read_toml(file: &Path) -> Result<String, String> {
    read_text(file).map(|text| text.replace("\r\n", "\n"))
}

/// The key `dir` of a file that is otherwise invalid, or its default if that key is unreadable too.
pub(crate) fn dir_despite_errors(file: &Path) -> PathBuf {
    let text = read_toml(file).unwrap_or_default();
    // A syntax error can hide the lines after it from the parser, so each line above the first table is also parsed alone.
    let top_lines = text.lines().take_while(|line| !line.trim_start().starts_with('['));
    let mut parts = [text.as_str()].into_iter().chain(top_lines);
    parts.find_map(|part| Section::parse(file, part).ok()?.path("dir").ok()?).unwrap_or(DEFAULT_DIR.into())
}

impl Config {
    /// Reads and checks a file.
    pub(crate) fn load(file: &Path) -> Result<Self, String> {
        let text = read_toml(file)?;
        let top = Section::parse(file, &text)?;
        top.allow(KEYS)?;
        let ensemble = ensemble(&top)?;
        let listen = |text: &str| text.parse().map_err(|_| format!("{text:?} is not an IP address and a port, such as 0.0.0.0:8123"));
        let ip = |text: &String| text.parse().map_err(|_| top.error("addresses", format!("{text:?} is not an IP address")));
        Ok(Self {
            name: host_name(&top)?,
            site: top.parsed("site", names::name)?,
            addresses: top.strings("addresses")?.unwrap_or_default().iter().map(ip).collect::<Result<_, _>>()?,
            listen: top.parsed("listen", listen)?.unwrap_or(([127, 0, 0, 1], 8123).into()),
            dir: top.path("dir")?.unwrap_or(DEFAULT_DIR.into()),
            run_dir: run_dir(&top)?,
            root: root(&top)?,
            always_writes: top.choice("proof", &["auto", "write"])? == Some("write"),
            roles: roles(&top)?,
            serves: serves(&top)?,
            outputs: Outputs::parse(&top, read_text)?,
            acl: acl(&top, &ensemble)?,
            ensemble,
            file: file.to_owned(),
            text: text.clone(),
        })
    }

    /// Formats an error with the file and line of a top-level key, for problems that are found after loading.
    pub(crate) fn error(&self, key: &str, why: &str) -> String {
        Section::parse(&self.file, &self.text).map_or_else(|error| error, |top| top.error(key, why))
    }

    /// Returns a warning if the agent authenticates with SASL, but creates znodes that every client can change.
    pub(crate) fn missing_writers(&self) -> Option<String> {
        let top = Section::parse(&self.file, &self.text).ok()?;
        let why =
            "every client can change the agents' znodes; list all agents' identities in writers, and update existing znodes with setAcl -R";
        (top.has("sasl") && !top.has("writers") && !top.has("auth_file")).then(|| top.error("sasl", why))
    }

    /// Fails if the servers granted a different session timeout than the configured one, from which all lease deadlines are derived.
    pub(crate) fn check_timeout(&self, granted: Duration) -> Result<(), String> {
        let asked = self.ensemble.timeout;
        let (word, key) = if asked < granted { ("shorter", "minSessionTimeout") } else { ("longer", "maxSessionTimeout") };
        let why = format!("{asked:?} is {word} than the ensemble allows; write \"{granted:?}\", or change {key} on the servers");
        if asked == granted { Ok(()) } else { Err(self.error("session_timeout", &why)) }
    }

    /// Summarizes the settings that must be unchanged for a restarted agent to resume the previous ZooKeeper session without a failover.
    pub(crate) fn identity(&self) -> String {
        let roles: Vec<String> = self.roles.values().filter(|role| role.is_candidate()).map(Role::identity).collect();
        let site = self.site.as_deref().unwrap_or_default();
        let timeout = self.ensemble.timeout.as_millis();
        format!("{} {site} {timeout} {}{} {}", self.name, self.ensemble.chroot, self.root, roles.join(" "))
    }

    /// Whether this configuration may continue the session of one with `identity`. The two may differ in a database's `lossless`.
    pub(crate) fn continues(&self, identity: &str) -> bool {
        let without_lossless = |identity: &str| identity.replace(" true true", " false true");
        without_lossless(&self.identity()) == without_lossless(identity)
    }
}

pub(crate) fn host_name(top: &Section<'_>) -> Result<String, String> {
    let own = || names::name(rustix::system::uname().nodename().to_string_lossy().split('.').next().unwrap_or_default());
    top.parsed("name", names::name)?
        .map_or_else(own, Ok)
        .map_err(|why| top.error("name", format!("set this key, because the system's host name is {why}")))
}

pub(crate) fn run_dir(top: &Section<'_>) -> Result<PathBuf, String> {
    Ok(top.path("run_dir")?.or(top.path("dir")?).unwrap_or("/run/paddock-agent".into()))
}

pub(crate) fn root(top: &Section<'_>) -> Result<String, String> {
    Ok(top.parsed("root", names::znode)?.unwrap_or("/paddock".to_owned()))
}

fn timeout(top: &Section<'_>) -> Result<Duration, String> {
    let timeout = top.duration("session_timeout")?.unwrap_or(Duration::from_secs(6));
    if TIMEOUTS.contains(&timeout) { Ok(timeout) } else { Err(top.error("session_timeout", "must be between 1s and 10m")) }
}

pub(crate) fn ensemble(top: &Section<'_>) -> Result<Ensemble, String> {
    let servers = top.parsed("servers", |text| servers::parse_unexpanded(text).map_err(|error| error.to_string()))?;
    let (hosts, chroot) = servers.ok_or_else(|| top.error("servers", "missing; write servers = \"zk1,zk2,zk3\" above the first table"))?;
    let mut auth = Vec::new();
    if let Some(file) = top.path("auth_file")? {
        let text = read_secret(&file).map_err(|why| top.error("auth_file", why))?;
        let credentials = text.strip_prefix("digest:").filter(|rest| rest.contains(':') && !rest.contains('\n'));
        let credentials = credentials.ok_or_else(|| top.error("auth_file", "the file must have one line, digest:USER:PASSWORD"))?;
        auth.push(("digest".to_owned(), credentials.to_owned()));
    }
    Ok(Ensemble { hosts, chroot, timeout: timeout(top)?, auth, transport: with_sasl(top, transport(top)?)? })
}

/// Returns the ACL for new znodes. Enabling SASL restricts access only if the key `writers` is also set. With Kerberos each host has its
/// own principal, so a creator-only ACL would lock out all other hosts.
fn acl(top: &Section<'_>, ensemble: &Ensemble) -> Result<Vec<Acl<'static>>, String> {
    let Some(writers) = top.strings("writers")? else {
        return Ok(ensemble.acl());
    };
    let ids = writers.iter().map(|text| split_writer(text));
    let ids = ids.collect::<Option<Vec<_>>>().filter(|ids| !ids.is_empty());
    ids.map(|ids| acl_for(&ids)).ok_or_else(|| top.error("writers", "list one or more as SCHEME:ID, such as \"sasl:db1\""))
}

fn with_sasl(top: &Section<'_>, transport: Transport) -> Result<Transport, String> {
    let Some(sasl) = top.table("sasl")? else { return Ok(transport) };
    sasl.allow(&["user", "password_file", "kerberos", "keytab", "service", "jaas", "section"])?;
    let arguments = SaslArguments {
        sasl_user: sasl.string("user")?,
        sasl_password: None,
        sasl_password_file: sasl.path("password_file")?,
        sasl_kerberos: sasl.boolean("kerberos")?.unwrap_or(false),
        sasl_keytab: sasl.path("keytab")?,
        sasl_service: sasl.string("service")?,
        sasl_jaas: sasl.path("jaas")?,
        sasl_section: sasl.string("section")?,
    };
    arguments
        .add_to(transport)
        .map_err(|why| top.error("sasl", why.replace("--sasl-password-", "sasl.password_").replace("--sasl-", "sasl.")))
}

fn transport(top: &Section<'_>) -> Result<Transport, String> {
    let Some(tls) = top.table("tls")? else { return Ok(Transport::default()) };
    tls.allow(&["ca", "cert", "key", "crl", "password_file", "ca_password_file"])?;
    let arguments = TlsArguments {
        tls: Some(true),
        tls_ca: tls.path("ca")?,
        tls_cert: tls.path("cert")?,
        tls_key: tls.path("key")?,
        tls_crl: tls.path("crl")?,
        tls_password_file: tls.path("password_file")?,
        tls_ca_password_file: tls.path("ca_password_file")?,
        ..TlsArguments::default()
    };
    arguments.transport().map_err(|why| top.error("tls", why.replace("--tls-", "tls.")))
}

pub(crate) fn roles(top: &Section<'_>) -> Result<BTreeMap<String, Role>, String> {
    let mut roles = BTreeMap::<String, Role>::new();
    for (name, section) in top.named_tables("role")? {
        let role = Role::parse(&name, &section, &root(top)?, timeout(top)?)?;
        let own = &role.path;
        let is_below = |a: &str, b: &str| Path::new(a).starts_with(b);
        if let Some(other) = roles.values().find(|other| is_below(own, &other.path) || is_below(&other.path, own)) {
            return Err(section.error("path", format!("role {} uses {} already; give each role a path of its own", other.name, other.path)));
        } else if role.prefer.is_some() && !top.has("site") {
            return Err(section.error("prefer", "requires this host's site; set the top-level key site"));
        }
        roles.insert(name, role);
    }
    Ok(roles)
}

fn serves(top: &Section<'_>) -> Result<BTreeMap<String, Serve>, String> {
    let mut serves = BTreeMap::new();
    for (name, section) in top.named_tables("serve")? {
        section.allow(&[&["needs", "same_site", "check"], CHECK_KEYS].concat())?;
        let needs = section.strings("needs")?.unwrap_or_default();
        let same_site = section.boolean("same_site")? == Some(true);
        if let Some(why) = needs.iter().find_map(|role| names::name(role).err()) {
            return Err(section.error("needs", why));
        } else if same_site && (!top.has("site") || needs.is_empty()) {
            return Err(section.error("same_site", "requires the top-level key site, and at least one role in needs"));
        } else if top.table("role")?.is_some_and(|roles| roles.has(&name)) {
            return Err(top.error("serve", format!("{name} is also the name of a role, and may-serve takes both; rename one")));
        }
        serves.insert(name, Serve { needs, same_site, check: service_check(&section)? });
    }
    Ok(serves)
}

pub(crate) fn service_check(section: &Section<'_>) -> Result<Option<ServiceCheck>, String> {
    let Some(program) = section.program("check")? else {
        let unused = CHECK_KEYS.iter().find(|key| section.has(key));
        return unused.map_or(Ok(None), |key| Err(section.error(key, "requires the key check, a command that tests the service")));
    };
    let time = |key, seconds| match section.duration(key)? {
        Some(time) if time < Duration::from_millis(100) => Err(section.error(key, "must be at least 100ms")),
        time => Ok(time.unwrap_or(Duration::from_secs(seconds))),
    };
    let count = |key| match section.number(key)? {
        Some(0) => Err(section.error(key, "must be at least 1")),
        count => Ok(count.unwrap_or(3)),
    };
    Ok(Some(ServiceCheck {
        program,
        interval: time("check_interval", 1)?,
        timeout: time("check_timeout", 2)?,
        fall: count("check_fall")?,
        rise: count("check_rise")?,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_line_ends_do_not_reach_a_multi_line_hook() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("agent.toml");
        let text = "servers = 'zk'\nname = 'a'\n[role.r.hooks]\ndemote = \"a\\r\"\npromote = '''\nb\nc\n'''\n";
        std::fs::write(&file, text.replace('\n', "\r\n")).unwrap();
        assert_eq!(Config::load(&file).unwrap().text, text);
    }

    #[test]
    fn the_directory_is_found_despite_a_syntax_error() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("agent.toml");
        for error in ["servers = zk1:2181,zk2", "name = \"a", "just words", "a = 1\na = 2"] {
            for text in [format!("{error}\ndir = '/state'\n"), format!("dir = '/state'\n[[render]]\n{error}\n")] {
                std::fs::write(&file, &text).unwrap();
                assert_eq!(dir_despite_errors(&file), Path::new("/state"), "{text}");
            }
        }
        std::fs::write(&file, "just words\n[[copy]]\ndir = '/copy'\n").unwrap();
        assert_eq!(dir_despite_errors(&file), Path::new(DEFAULT_DIR));
    }
}
