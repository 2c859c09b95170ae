//! The variables of `bitnami/zookeeper`, as its scripts for ZooKeeper 3.9 read them. The defaults are those of its last free image.

use std::fs;

use crate::Stop;
use crate::container::Container;
use crate::translation::{DataDirs, Demand, EXTRA, Translation};

/// The configuration file. An existing file is not overwritten.
pub(crate) const FILE: &str = "/opt/bitnami/zookeeper/conf/zoo.cfg";
/// Older versions of the image refused to start unless this was `yes` or authentication was configured.
pub(crate) const ANONYMOUS: &str = "ALLOW_ANONYMOUS_LOGIN";
const AUTH: &str = "ZOO_ENABLE_AUTH";
const QUORUM_AUTH: &str = "ZOO_ENABLE_QUORUM_AUTH";
const TLS: &str = "ZOO_TLS_CLIENT_ENABLE";
const QUORUM_TLS: &str = "ZOO_TLS_QUORUM_ENABLE";
const FIPS: &str = "ZOO_FIPS_MODE";
/// `ZOO_CFG_a_b=x` sets `a.b=x`.
const ANY_KEY: &str = "ZOO_CFG_";
const NETTY: &str = "org.apache.zookeeper.server.NettyServerCnxnFactory";

/// Where the value of a key comes from.
enum Source {
    /// A variable, or this default.
    Text(&'static str, &'static str),
    /// A variable with yes or no, or this default.
    Switch(&'static str, bool),
    /// An optional variable. The key is omitted if it is not set.
    Optional(&'static str),
    /// A variable that must be set.
    Required(&'static str),
    Fixed(&'static str),
}

use Source::{Fixed, Optional, Required, Switch, Text};

type Keys = &'static [(&'static str, Source)];

const KEYS: Keys = &[
    ("clientPort", Text("ZOO_PORT_NUMBER", "2181")),
    ("tickTime", Text("ZOO_TICK_TIME", "2000")),
    ("initLimit", Text("ZOO_INIT_LIMIT", "10")),
    ("syncLimit", Text("ZOO_SYNC_LIMIT", "5")),
    ("maxSessionTimeout", Text("ZOO_MAX_SESSION_TIMEOUT", "40000")),
    ("maxCnxns", Text("ZOO_MAX_CNXNS", "0")),
    ("maxClientCnxns", Text("ZOO_MAX_CLIENT_CNXNS", "60")),
    ("preAllocSize", Text("ZOO_PRE_ALLOC_SIZE", "65536")),
    ("snapCount", Text("ZOO_SNAPCOUNT", "100000")),
    ("autopurge.purgeInterval", Text("ZOO_AUTOPURGE_INTERVAL", "0")),
    ("autopurge.snapRetainCount", Text("ZOO_AUTOPURGE_RETAIN_COUNT", "3")),
    ("4lw.commands.whitelist", Text("ZOO_4LW_COMMANDS_WHITELIST", "srvr, mntr")),
    ("reconfigEnabled", Switch("ZOO_RECONFIG_ENABLED", false)),
    ("quorumListenOnAllIPs", Switch("ZOO_LISTEN_ALLIPS_ENABLED", false)),
    ("peerType", Optional("ZOO_PEER_TYPE")),
    ("admin.enableServer", Switch("ZOO_ENABLE_ADMIN_SERVER", true)),
    ("admin.serverAddress", Optional("ZOO_ADMIN_SERVER_ADDRESS")),
    ("admin.serverPort", Text("ZOO_ADMIN_SERVER_PORT_NUMBER", "8080")),
];

/// Each feature's yes/no variable, the security requirement that it implies, and the keys that it sets.
const FEATURES: [(&str, Option<Demand>, Keys); 5] = [
    (
        TLS,
        Some(Demand::Tls),
        &[
            ("secureClientPort", Text("ZOO_TLS_PORT_NUMBER", "3181")),
            ("serverCnxnFactory", Fixed(NETTY)),
            ("ssl.clientAuth", Text("ZOO_TLS_CLIENT_AUTH", "need")),
            ("ssl.keyStore.location", Required("ZOO_TLS_CLIENT_KEYSTORE_FILE")),
            ("ssl.keyStore.password", Optional("ZOO_TLS_CLIENT_KEYSTORE_PASSWORD")),
            ("ssl.keyStore.type", Optional("ZOO_TLS_CLIENT_KEYSTORE_TYPE")),
            ("ssl.trustStore.location", Required("ZOO_TLS_CLIENT_TRUSTSTORE_FILE")),
            ("ssl.trustStore.password", Optional("ZOO_TLS_CLIENT_TRUSTSTORE_PASSWORD")),
            ("ssl.trustStore.type", Optional("ZOO_TLS_CLIENT_TRUSTSTORE_TYPE")),
        ],
    ),
    (
        QUORUM_TLS,
        Some(Demand::QuorumTls),
        &[
            ("sslQuorum", Fixed("true")),
            ("serverCnxnFactory", Fixed(NETTY)),
            ("ssl.quorum.clientAuth", Text("ZOO_TLS_QUORUM_CLIENT_AUTH", "need")),
            ("ssl.quorum.keyStore.location", Required("ZOO_TLS_QUORUM_KEYSTORE_FILE")),
            ("ssl.quorum.keyStore.password", Optional("ZOO_TLS_QUORUM_KEYSTORE_PASSWORD")),
            ("ssl.quorum.keyStore.type", Optional("ZOO_TLS_QUORUM_KEYSTORE_TYPE")),
            ("ssl.quorum.trustStore.location", Required("ZOO_TLS_QUORUM_TRUSTSTORE_FILE")),
            ("ssl.quorum.trustStore.password", Optional("ZOO_TLS_QUORUM_TRUSTSTORE_PASSWORD")),
            ("ssl.quorum.trustStore.type", Optional("ZOO_TLS_QUORUM_TRUSTSTORE_TYPE")),
        ],
    ),
    (AUTH, Some(Demand::Login), &[("authProvider.1", Fixed(SASL_PROVIDER)), ("requireClientAuthScheme", Fixed("sasl"))]),
    (
        QUORUM_AUTH,
        Some(Demand::QuorumLogin),
        &[
            ("quorum.auth.enableSasl", Fixed("true")),
            ("quorum.auth.learnerRequireSasl", Fixed("true")),
            ("quorum.auth.serverRequireSasl", Fixed("true")),
            ("quorum.auth.learner.saslLoginContext", Fixed("QuorumLearner")),
            ("quorum.auth.server.saslLoginContext", Fixed("QuorumServer")),
        ],
    ),
    (
        "ZOO_ENABLE_PROMETHEUS_METRICS",
        None,
        &[
            ("metricsProvider.className", Fixed("org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider")),
            ("metricsProvider.httpPort", Text("ZOO_PROMETHEUS_METRICS_PORT_NUMBER", "7000")),
            ("metricsProvider.exportJvmInfo", Fixed("true")),
        ],
    ),
];

/// The class that turns the scheme `sasl` on.
pub(crate) const SASL_PROVIDER: &str = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider";

/// The variables for the two JAAS sections that the variable `switch` enables.
struct Logins {
    switch: &'static str,
    /// The section for outgoing authentication, and the variables with its user and password.
    own: [&'static str; 3],
    /// The section for incoming authentication, and the variables with its accepted users and passwords.
    accepted: [&'static str; 3],
}

const LOGINS: [Logins; 2] = [
    Logins {
        switch: AUTH,
        own: ["Client", "ZOO_CLIENT_USER", "ZOO_CLIENT_PASSWORD"],
        accepted: ["Server", "ZOO_SERVER_USERS", "ZOO_SERVER_PASSWORDS"],
    },
    Logins {
        switch: QUORUM_AUTH,
        own: ["QuorumLearner", "ZOO_QUORUM_LEARNER_USER", "ZOO_QUORUM_LEARNER_PASSWORD"],
        accepted: ["QuorumServer", "ZOO_QUORUM_SERVER_USERS", "ZOO_QUORUM_SERVER_PASSWORDS"],
    },
];

/// The supported variables that the tables above do not list.
const OTHERS: [&str; 8] =
    ["ZOO_SERVER_ID", "ZOO_SERVERS", "ZOO_DATA_LOG_DIR", "ZOO_LOG_LEVEL", "ZOO_HEAP_SIZE", "ZOO_HC_TIMEOUT", FIPS, ANONYMOUS];

/// All variables with a fixed name. Each has a second form, `NAME_FILE`.
fn names() -> impl Iterator<Item = &'static str> {
    let of_keys = KEYS.iter().chain(FEATURES.iter().flat_map(|(_, _, keys)| *keys)).filter_map(|(_, source)| match source {
        Text(name, _) | Switch(name, _) | Optional(name) | Required(name) => Some(*name),
        Fixed(_) => None,
    });
    let of_logins = LOGINS.iter().flat_map(|logins| [logins.own[1], logins.own[2], logins.accepted[1], logins.accepted[2]]);
    of_keys.chain(of_logins).chain(FEATURES.iter().map(|(switch, ..)| *switch)).chain(OTHERS)
}

/// Whether the image reads this variable.
pub(crate) fn knows(name: &str) -> bool {
    (name.starts_with(ANY_KEY) && name != EXTRA) || names().any(|known| name == known || name.strip_suffix("_FILE") == Some(known))
}

/// Resolves each `NAME_FILE` variable by reading its file. Also returns the variables whose files are unreadable, with the errors.
fn with_files(container: &Container) -> (Container, Vec<(&'static str, String)>) {
    let mut resolved = container.clone();
    let mut unreadable = Vec::new();
    for name in names().chain(["JVMFLAGS"]) {
        let Some(file) = container.get(&format!("{name}_FILE")) else { continue };
        match fs::File::open(file).and_then(paddock_properties::secret::read) {
            Ok(text) => drop(resolved.variables.insert(name.to_owned(), text)),
            Err(error) => unreadable.push((name, format!("cannot read {file}, which {name}_FILE names: {error}"))),
        }
    }
    (resolved, unreadable)
}

fn is_yes(value: &str) -> bool {
    ["yes", "true", "1"].iter().any(|yes| value.eq_ignore_ascii_case(yes))
}

/// Ignores quotes, because Compose's list syntax keeps them in `NAME="no"`.
fn is_no(value: &str) -> bool {
    ["no", "false", "0", "off", ""].iter().any(|no| value.trim_matches(['"', '\'']).eq_ignore_ascii_case(no))
}

fn is_on(container: &Container, name: &str) -> bool {
    container.get(name).is_some_and(is_yes)
}

fn list<'a>(container: &'a Container, name: &str) -> Vec<&'a str> {
    container.get(name).unwrap_or_default().split([',', ';', ' ', '\t', '\n']).filter(|entry| !entry.is_empty()).collect()
}

pub(crate) fn dirs(container: &Container) -> DataDirs {
    let (container, _) = with_files(container);
    DataDirs::new(container.path("/bitnami/zookeeper/data"), container.get("ZOO_DATA_LOG_DIR").map(|dir| container.resolve(dir)))
}

/// The variables that request an ensemble, authentication or TLS.
pub(crate) fn demands(container: &Container) -> Vec<(&'static str, Demand)> {
    let (container, _) = with_files(container);
    let switched = FEATURES.iter().filter(|(switch, ..)| is_on(&container, switch));
    let mut found: Vec<_> = switched.filter_map(|(switch, demand, _)| Some((*switch, (*demand)?))).collect();
    if list(&container, "ZOO_SERVERS").iter().filter(|entry| entry.contains(':') && !entry.contains('=')).count() > 1 {
        found.push(("ZOO_SERVERS", Demand::Members));
    }
    found
}

/// Translates the variables as Bitnami's scripts do. If `has_file` is set, a configuration file exists and none is generated.
pub(crate) fn translate(container: &Container, has_file: bool) -> Result<Translation, Stop> {
    let (container, unreadable) = &with_files(container);
    let id = container.get("ZOO_SERVER_ID").unwrap_or("1");
    let mut made = Translation { id: Some(id.to_owned()), ..Translation::default() };
    for (name, why) in unreadable {
        // An unreadable store password is only a warning, because Bitnami's chart names these files even when it mounts none. A store that
        // does need the password fails to open later.
        if !name.ends_with("STORE_PASSWORD") {
            return Err(Stop::configuration(why));
        }
        made.notes.push(why.clone());
    }
    check_switches(container)?;
    made.set_log_level(container, "ZOO_LOG_LEVEL");
    made.exports.extend(container.get("JVMFLAGS").map(|flags| ("JVMFLAGS", flags.to_owned())));
    made.exports.push(("ZOO_LOG_DIR", container.path("/opt/bitnami/zookeeper/logs").display().to_string()));
    if is_on(container, AUTH) && id.trim().parse() == Ok(1) {
        made.owners = accounts(container, &LOGINS[0])?;
    }
    if !has_file {
        configure(container, &mut made)?;
    }
    Ok(made)
}

/// Rejects security switches that are neither yes nor no. Bitnami's image treats other values as no, and would run unprotected.
fn check_switches(container: &Container) -> Result<(), Stop> {
    for (name, ..) in FEATURES.iter().filter(|(_, demand, _)| demand.is_some()) {
        if let Some(value) = container.get(name).filter(|value| !is_yes(value) && !is_no(value)) {
            return Err(Stop::configuration(format!("{name} must be yes or no, without quotes, but is {value:?}")));
        }
    }
    if container.get(ANONYMOUS).is_some_and(is_no) && !is_on(container, AUTH) {
        return Err(Stop::configuration(format!("{ANONYMOUS}=no needs {AUTH}=yes, with ZOO_SERVER_USERS and ZOO_SERVER_PASSWORDS")));
    }
    if is_on(container, FIPS) && is_on(container, AUTH) {
        return Err(Stop::configuration(format!("{FIPS}=yes forbids DIGEST-MD5, which {AUTH}=yes needs: set {FIPS}=no")));
    }
    Ok(())
}

fn configure(container: &Container, made: &mut Translation) -> Result<(), Stop> {
    let dirs = dirs(container);
    made.set("dataDir", dirs.data.display());
    if dirs.log != dirs.data {
        made.set("dataLogDir", dirs.log.display());
    }
    set_keys(container, "", KEYS, made)?;
    for (id, address) in members(container)? {
        made.set(&format!("server.{id}"), format_args!("{address};{}", container.get("ZOO_PORT_NUMBER").unwrap_or("2181")));
    }
    let set_features = |switches: &dyn Fn(&str) -> bool, made: &mut Translation| {
        let mut chosen = FEATURES.iter().filter(|(switch, ..)| switches(switch) && is_on(container, switch));
        chosen.try_for_each(|(switch, _, keys)| set_keys(container, switch, keys, made))
    };
    // `ZOO_CFG_*` variables override the TLS keys, but not the authentication and metrics keys.
    let is_of_tls = |switch: &str| [TLS, QUORUM_TLS].contains(&switch);
    set_features(&is_of_tls, made)?;
    for (name, value) in container.variables.iter().filter(|(name, _)| *name != EXTRA) {
        name.strip_prefix(ANY_KEY).inspect(|key| made.set(&key.replace('_', "."), value));
    }
    set_features(&|switch| !is_of_tls(switch), made)?;
    made.add_words(container.get(EXTRA).unwrap_or_default());
    for logins in LOGINS.iter().filter(|logins| is_on(container, logins.switch)) {
        made.jaas.get_or_insert_default().push_str(&sections(container, logins)?);
    }
    if is_on(container, FIPS) {
        made.flags.push("-Dzookeeper.fips-mode=true".to_owned());
    }
    Ok(())
}

fn set_keys(container: &Container, switch: &str, keys: Keys, made: &mut Translation) -> Result<(), Stop> {
    for (key, source) in keys {
        match *source {
            Text(name, default) => made.set(key, container.get(name).unwrap_or(default)),
            Switch(name, default) => made.set(key, container.get(name).map_or(default, is_yes)),
            Optional(name) => container.get(name).into_iter().for_each(|value| made.set(key, value)),
            Required(name) => made.set(key, required(container, switch, name)?),
            Fixed(value) => made.set(key, value),
        }
    }
    Ok(())
}

fn required<'a>(container: &'a Container, switch: &str, name: &str) -> Result<&'a str, Stop> {
    container.get(name).ok_or_else(|| Stop::configuration(format!("{switch}=yes needs {name}")))
}

/// The ids and addresses of `HOST:PORT:PORT[:ROLE][::ID]`. A single entry means a standalone server.
fn members(container: &Container) -> Result<Vec<(String, &str)>, Stop> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let entries = list(container, "ZOO_SERVERS");
    let has_ids = entries.iter().any(|entry| entry.rsplit_once("::").is_some_and(|(_, id)| is_number(id)));
    let mut members = Vec::new();
    for (entry, place) in entries.iter().zip(1..) {
        let (address, id) = match entry.rsplit_once("::") {
            Some((address, id)) if has_ids => (address, id.to_owned()),
            _ if has_ids => (*entry, String::new()),
            _ => (*entry, place.to_string()),
        };
        let ports = address.trim_end_matches(":observer").trim_end_matches(":participant");
        if !is_number(&id) || !matches!(ports.rsplitn(3, ':').collect::<Vec<_>>()[..], [a, b, _] if is_number(a) && is_number(b)) {
            let form = if has_ids { "HOST:2888:3888::ID" } else { "HOST:2888:3888" };
            return Err(Stop::configuration(format!("each entry of ZOO_SERVERS must be like {form}, but one entry is {entry:?}")));
        }
        members.push((id, address));
    }
    Ok(if members.len() > 1 { members } else { Vec::new() })
}

/// The users that may log in, with their passwords.
fn accounts(container: &Container, logins: &Logins) -> Result<Vec<(String, String)>, Stop> {
    let [_, of_users, of_passwords] = logins.accepted;
    let users = list(container, of_users);
    let passwords = list(container, of_passwords);
    if users.is_empty() || users.len() != passwords.len() {
        return Err(Stop::configuration(format!(
            "{}=yes needs users in {of_users}, and as many passwords in {of_passwords}; there are {} and {}. Separate the entries with \
             commas, semicolons or spaces. To run without authentication, remove {0}",
            logins.switch,
            users.len(),
            passwords.len()
        )));
    }
    Ok(users.into_iter().map(str::to_owned).zip(passwords.into_iter().map(str::to_owned)).collect())
}

fn sections(container: &Container, logins: &Logins) -> Result<String, Stop> {
    let quote = |text: &str| format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n").replace('\r', r"\r"));
    let section = |name: &str, options: Vec<(String, &str)>| {
        // In a value, `${` would begin the name of a property.
        let line = |(option, value): &(String, &str)| format!("\n    {}={}", quote(option), quote(&value.replace("${", "${$}{")));
        let options: Vec<_> = options.iter().map(line).collect();
        format!("{name} {{\n    org.apache.zookeeper.server.auth.DigestLoginModule required{};\n}};\n", options.concat())
    };
    let accounts = accounts(container, logins)?;
    let mut text = section(logins.accepted[0], accounts.iter().map(|(user, password)| (format!("user_{user}"), &**password)).collect());
    let [name, user, password] = logins.own;
    // The Client section is optional, because only the shell in the container reads it.
    if logins.switch == QUORUM_AUTH || container.get(user).and(container.get(password)).is_some() {
        let user = required(container, logins.switch, user)?;
        text += &section(name, vec![("username".to_owned(), user), ("password".to_owned(), required(container, logins.switch, password)?)]);
    }
    Ok(text)
}
