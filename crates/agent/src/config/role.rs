//! Parses the `[role.NAME]` tables of the configuration. Each table describes a service that only one host may be master of at a time.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::section::Section;
use crate::records::names::{self, Address};
use crate::system::process::Program;

const COMMON_KEYS: &[&str] = &[
    "recipe",
    "path",
    "address",
    "peers",
    "prefer",
    "failback",
    "max_lag",
    "rebuild",
    "hook_timeout",
    "rebuild_timeout",
    "last_resort",
    "site_failover",
    "site_failover_delay",
    "lossless",
];
const DATABASE_KEYS: &[&str] = &["socket", "defaults_file", "password_file", "client", "statements", "stop", "start", "copy_dir"];
const TLS_KEYS: &[&str] = &["tls_ca", "tls_cert", "tls_key", "tls_verify"];
const MARIADB_KEYS: &[&str] = &["dump", "copy_port", "administrators"];
/// The default port on which the agent receives a copy of a peer's MariaDB files. Galera uses this port for state transfers, so many
/// firewalls between database hosts already allow it.
const COPY_PORT: u16 = 4444;
const HOOKS: &[&str] = &["promote", "demote", "fence", "follow", "position", "rejoin", "rebuild", "check"];
/// The minimum session timeout for an agent that manages a database. A scheduled SQL event checks once a second whether the master's lease
/// has expired. The event must get to run between the expiry, at 1/2 of the timeout, and the forced stop of the database, at 3/4.
const DATABASE_TIMEOUT_MIN: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flavor {
    MariaDb,
    MySql,
}

impl Flavor {
    /// Returns the database product that the configuration key `recipe` names: `mariadb` or `mysql`.
    pub(crate) fn of(recipe: &str) -> Self {
        if recipe == "mysql" { Self::MySql } else { Self::MariaDb }
    }
}

/// How a host verifies the TLS certificate of the peer from which it replicates or copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Verify {
    /// Verifies the certificate chain, and that the certificate contains the peer's name or address.
    Name,
    Certificate,
    Nothing,
}

/// The TLS settings for connections to a peer's database. Unused paths are empty.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tls {
    pub ca: String,
    pub cert: String,
    pub key: String,
    pub verify: Verify,
}

/// The settings with which the agent manages a MariaDB or MySQL server.
#[derive(Clone, Debug)]
pub(crate) struct DatabaseSettings {
    pub flavor: Flavor,
    pub socket: PathBuf,
    pub defaults_file: Option<PathBuf>,
    /// Holds the password of the replication user.
    pub password_file: PathBuf,
    pub client: String,
    pub dump: String,
    pub statements: Option<PathBuf>,
    /// The commands that stop and start the database server, in that order.
    pub control: Option<(Program, Program)>,
    pub copy_dir: Option<PathBuf>,
    pub copy_port: u16,
    /// The accounts, as `USER@HOST`, that may bypass `read_only`.
    pub administrators: Vec<String>,
    /// If `None`, the agent uses the TLS settings that it found in the existing replication setup.
    pub tls: Option<Tls>,
}

#[derive(Clone, Debug)]
pub(crate) enum Recipe {
    /// This host only watches which host is the service's master, and cannot become master itself.
    Observe,
    /// Patroni manages the service's failover, and the agent only reads Patroni's znodes. `member` is this host's name in Patroni.
    Patroni {
        member: Option<String>,
    },
    Hooks(BTreeMap<&'static str, Program>),
    Database(Box<DatabaseSettings>),
}

/// The configuration of one role. A role is the right to be a service's master, and at most one host holds it at a time.
#[derive(Clone, Debug)]
pub(crate) struct Role {
    pub(crate) name: String,
    pub(crate) path: String,
    pub(crate) recipe: Recipe,
    pub(crate) address: Option<Address>,
    pub(crate) peers: Vec<Address>,
    pub(crate) prefer: Option<String>,
    pub(crate) failback: bool,
    /// Whether the holder leaves a site in which a `same_site` service has had no healthy host for `site_failover_delay`.
    pub(crate) site_failover: bool,
    pub(crate) site_failover_delay: Duration,
    /// Whether commits wait for the standby. That is possible only in a pair of databases.
    pub(crate) lossless: bool,
    /// The key `lossless`, as written.
    lossless_key: Option<bool>,
    pub(crate) rebuilds_itself: bool,
    pub(crate) max_lag: Duration,
    /// The session timeout, from which all lease deadlines are derived.
    pub(crate) timeout: Duration,
    pub(crate) hook_timeout: Duration,
    pub(crate) rebuild_timeout: Duration,
    /// The command that the agent's watchdog process runs if stopping the service by force fails or hangs.
    pub(crate) last_resort: Option<Program>,
}

impl Role {
    /// The database client's option file, which can make the client load a plugin.
    pub(crate) fn defaults_file(&self) -> Option<&std::path::Path> {
        let Recipe::Database(settings) = &self.recipe else { return None };
        settings.defaults_file.as_deref()
    }

    pub(crate) fn parse(name: &str, section: &Section<'_>, root: &str, timeout: Duration) -> Result<Self, String> {
        let peer = |text: &String| Address::parse(text).map_err(|why| section.error("peers", format!("{text:?} is {why}")));
        let time = |key, seconds| match section.duration(key)? {
            Some(Duration::ZERO) => Err(section.error(key, "must be more than 0")),
            time => Ok(time.unwrap_or(Duration::from_secs(seconds))),
        };
        let recipe = recipe(section)?;
        let is_database = matches!(recipe, Recipe::Database(_));
        let peers: Vec<Address> = section.strings("peers")?.unwrap_or_default().iter().map(peer).collect::<Result<_, _>>()?;
        let lossless_key = section.boolean("lossless")?;
        let role = Self {
            recipe,
            lossless: is_database && lossless_key.unwrap_or(peers.len() == 1),
            lossless_key,
            name: name.to_owned(),
            path: section.parsed("path", names::znode)?.unwrap_or(format!("{root}/roles/{name}")),
            address: section.parsed("address", Address::parse)?,
            peers,
            prefer: section.parsed("prefer", names::name)?,
            failback: section.boolean("failback")? == Some(true),
            site_failover: section.boolean("site_failover")? != Some(false),
            site_failover_delay: time("site_failover_delay", 30)?,
            rebuilds_itself: section.choice("rebuild", &["manual", "auto"])? == Some("auto"),
            max_lag: time("max_lag", 10)?,
            timeout,
            hook_timeout: time("hook_timeout", 30)?,
            rebuild_timeout: time("rebuild_timeout", 86_400)?,
            last_resort: section.program("last_resort")?,
        };
        let lacks_rebuild = matches!(&role.recipe, Recipe::Hooks(hooks) if !hooks.contains_key("rebuild"));
        let faults = [
            (role.failback && role.prefer.is_none(), "failback", "requires the key prefer, which names the site to fail back to"),
            (
                role.peers.iter().any(|peer| Some(peer) == role.address.as_ref()),
                "peers",
                "contains this host's own address; list only the other hosts",
            ),
            (is_database && role.address.is_none(), "address", "missing; write the host:port at which others reach this database"),
            (is_database && role.peers.is_empty(), "peers", "missing; list the addresses of the other databases"),
            (is_database && timeout < DATABASE_TIMEOUT_MIN, "recipe", "a database needs a session_timeout of 6s or more"),
            (
                role.lossless && role.peers.len() > 1,
                "lossless",
                "requires exactly one peer, because the database does not report which standby acknowledged a commit",
            ),
            (role.rebuilds_itself && lacks_rebuild, "rebuild", "\"auto\" requires a rebuild hook"),
            (matches!(role.recipe, Recipe::Patroni { .. }) && !section.has("path"), "path", "missing; write Patroni's /NAMESPACE/SCOPE"),
        ];
        faults.into_iter().find(|fault| fault.0).map_or(Ok(role), |(_, key, why)| Err(section.error(key, why)))
    }

    /// Whether the agent can make this host the service's master.
    pub(crate) fn is_candidate(&self) -> bool {
        matches!(self.recipe, Recipe::Hooks(_) | Recipe::Database(_))
    }

    /// Whether the service has replicated data, so that a standby must have caught up with the master before it takes over.
    pub(crate) fn has_data(&self) -> bool {
        !matches!(&self.recipe, Recipe::Hooks(hooks) if !hooks.contains_key("position"))
    }

    /// Whether a failover can lose acknowledged writes, and the configuration has not accepted that.
    pub(crate) fn has_manual_failover(&self) -> bool {
        self.is_candidate() && self.has_data() && !self.lossless && self.lossless_key != Some(false)
    }

    /// Whether commits wait for the standby without a key that says so.
    pub(crate) fn is_lossless_by_default(&self) -> bool {
        self.lossless && self.lossless_key.is_none()
    }

    /// Whether the configuration accepts that a failover loses acknowledged writes.
    pub(crate) fn accepts_loss(&self) -> bool {
        self.lossless_key == Some(false)
    }

    /// Whether commits wait for the standby, if its agent reports `standby_lossless`. A standby that reports `false` acknowledges nothing,
    /// and could never take over from a lossless master. Without the key, the master therefore does as the standby does. That also keeps
    /// the failover of a pair in which only the master has been upgraded from version 0.9.0.
    pub(crate) fn is_lossless_beside(&self, standby_lossless: Option<bool>) -> bool {
        self.lossless && (self.lossless_key.is_some() || standby_lossless != Some(false))
    }

    /// How long the service may keep running after the end of its lease, if no `fence` hook can stop it by force.
    pub(crate) fn unfenced_time(&self) -> Option<Duration> {
        matches!(&self.recipe, Recipe::Hooks(hooks) if hooks.contains_key("demote") && !hooks.contains_key("fence"))
            .then_some(self.hook_timeout)
    }

    /// Summarizes the settings that must not change while this host is the service's master. `lossless` may change, and is included only so
    /// that version 0.9.0 resumes the session after a downgrade.
    pub(crate) fn identity(&self) -> String {
        let address = self.address.as_ref().map(Address::to_string).unwrap_or_default();
        let is_database = matches!(self.recipe, Recipe::Database(_));
        format!("{} {} {address} {} {is_database}", self.name, self.path, is_database && self.lossless_key == Some(true))
    }
}

fn database(section: &Section<'_>, recipe: &str) -> Result<DatabaseSettings, String> {
    let flavor = Flavor::of(recipe);
    section.allow(&[COMMON_KEYS, DATABASE_KEYS, TLS_KEYS, if flavor == Flavor::MariaDb { MARIADB_KEYS } else { &[] }].concat())?;
    if section.has("stop") != section.has("start") {
        return Err(section.error(if section.has("stop") { "start" } else { "stop" }, "missing; a physical copy needs both stop and start"));
    }
    let port = section.number("copy_port")?.map_or(Some(COPY_PORT), |port| port.try_into().ok().filter(|port| *port != 0));
    let administrators = section.strings("administrators")?.unwrap_or_default();
    if let Some(name) =
        administrators.iter().find(|name| name.rsplit_once('@').is_none_or(|(_, host)| host.is_empty() || host.contains('\'')))
    {
        return Err(
            section.error("administrators", format!("{name:?} is not an account; write USER@HOST without quotes, as in dba@10.0.%"))
        );
    }
    Ok(DatabaseSettings {
        administrators,
        flavor,
        socket: section.path("socket")?.unwrap_or("/run/mysqld/mysqld.sock".into()),
        defaults_file: section.path("defaults_file")?,
        password_file: section.path("password_file")?.unwrap_or("/etc/paddock/replication.password".into()),
        client: section.string("client")?.unwrap_or(recipe.to_owned()),
        dump: section.string("dump")?.unwrap_or("mariadb-dump".to_owned()),
        statements: section.path("statements")?,
        control: section.program("stop")?.zip(section.program("start")?),
        copy_dir: section.path("copy_dir")?,
        copy_port: port.ok_or_else(|| section.error("copy_port", "must be a port from 1 to 65535"))?,
        tls: tls(section, flavor)?,
    })
}

fn tls(section: &Section<'_>, flavor: Flavor) -> Result<Option<Tls>, String> {
    if !TLS_KEYS.iter().any(|key| section.has(key)) {
        return Ok(None);
    }
    // The database server also reads the TLS files, and has a different working directory than the agent.
    let path = |key| match section.path(key)? {
        Some(path) => std::path::absolute(path).map(|path| path.to_string_lossy().into_owned()).map_err(|why| section.error(key, why)),
        None => Ok(String::new()),
    };
    let verify = match section.choice("tls_verify", &["name", "certificate", "nothing"])? {
        Some("certificate") => Verify::Certificate,
        Some("nothing") => Verify::Nothing,
        _ => Verify::Name,
    };
    let ca = if verify == Verify::Nothing { String::new() } else { path("tls_ca")? };
    let tls = Tls { ca, cert: path("tls_cert")?, key: path("tls_key")?, verify };
    let faults = [
        (
            tls.ca.is_empty() && verify != Verify::Nothing,
            "tls_ca",
            "missing; set it to the file of the CA that signed the peer's certificate",
        ),
        (tls.cert.is_empty() && !tls.key.is_empty(), "tls_cert", "missing; tls_key needs it"),
        (tls.key.is_empty() && !tls.cert.is_empty(), "tls_key", "missing; tls_cert needs it"),
        (
            flavor == Flavor::MariaDb && verify == Verify::Certificate,
            "tls_verify",
            "MariaDB cannot verify a certificate without its host name; use \"name\" or \"nothing\"",
        ),
    ];
    faults.into_iter().find(|fault| fault.0).map_or(Ok(Some(tls)), |(_, key, why)| Err(section.error(key, why)))
}

fn recipe(section: &Section<'_>) -> Result<Recipe, String> {
    match section.choice("recipe", &["mariadb", "mysql", "patroni"])? {
        Some(recipe @ ("mariadb" | "mysql")) => Ok(Recipe::Database(Box::new(database(section, recipe)?))),
        Some(_) => {
            section.allow(&["recipe", "path", "member", "max_lag"])?;
            Ok(Recipe::Patroni { member: section.parsed("member", names::name)? })
        }
        None => {
            section.allow(&[COMMON_KEYS, &["hooks"]].concat())?;
            let mut hooks = BTreeMap::new();
            let Some(table) = section.table("hooks")? else {
                return Ok(if section.has("address") { Recipe::Hooks(hooks) } else { Recipe::Observe });
            };
            table.allow(HOOKS)?;
            for hook in HOOKS {
                hooks.extend(table.program(hook)?.map(|program| (*hook, program)));
            }
            if table.has("promote") && !table.has("demote") {
                return Err(table.error("demote", "missing; a promote hook requires a demote hook that stops the service"));
            }
            Ok(Recipe::Hooks(hooks))
        }
    }
}
