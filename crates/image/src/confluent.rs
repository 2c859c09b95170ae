//! The variables of `confluentinc/cp-zookeeper`, as its scripts of version 7.9 read them.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use paddock_console::guarded;

use crate::Stop;
use crate::container::Container;
use crate::translation::{DataDirs, Demand, EXTRA, Translation, words};

/// The configuration file, which is rewritten at every start.
pub(crate) const FILE: &str = "/etc/kafka/zookeeper.properties";
/// The configuration template. Users extend or replace it to set keys that have no variable.
const TEMPLATE: &str = "/etc/confluent/docker/zookeeper.properties.template";
const PREFIX: &str = "ZOOKEEPER_";

/// Each variable name without its prefix, and its key. The image has no general naming rule, and ignores all other variables.
const KEYS: [(&str, &str); 38] = [
    ("CLIENT_PORT", "clientPort"),
    ("CLIENT_PORT_ADDRESS", "clientPortAddress"),
    ("CLIENT_PORT_UNIFICATION", "client.portUnification"),
    ("SECURE_CLIENT_PORT", "secureClientPort"),
    ("TICK_TIME", "tickTime"),
    ("INIT_LIMIT", "initLimit"),
    ("SYNC_LIMIT", "syncLimit"),
    ("MIN_SESSION_TIMEOUT", "minSessionTimeout"),
    ("MAX_SESSION_TIMEOUT", "maxSessionTimeout"),
    ("CNX_TIMEOUT", "cnxTimeout"),
    ("MAX_CLIENT_CNXNS", "maxClientCnxns"),
    ("GLOBAL_OUTSTANDING_LIMIT", "globalOutstandingLimit"),
    ("JUTE_MAX_BUFFER", "jute.maxbuffer"),
    ("SNAP_COUNT", "snapCount"),
    ("PRE_ALLOC_SIZE", "preAllocSize"),
    ("FORCE_SYNC", "forceSync"),
    ("SYNC_ENABLED", "syncEnabled"),
    ("FSYNC_WARNING_THRESHOLDMS", "fsync.warningthresholdms"),
    ("AUTOPURGE_PURGE_INTERVAL", "autopurge.purgeInterval"),
    ("AUTOPURGE_SNAP_RETAIN_COUNT", "autopurge.snapRetainCount"),
    ("TRACE_FILE", "traceFile"),
    ("ELECTION_ALG", "electionAlg"),
    ("LEADER_SERVES", "leaderServes"),
    ("QUORUM_LISTEN_ON_ALL_IPS", "quorumListenOnAllIPs"),
    ("CLIENT_CNXN_SOCKET", "clientCnxnSocket"),
    ("SERVER_CNXN_SOCKET", "serverCnxnSocket"),
    ("SERVER_CNXN_FACTORY", "serverCnxnFactory"),
    ("SKIP_ACL", "skipACL"),
    ("AUTH_PROVIDER_SASL", "authProvider.sasl"),
    ("AUTH_PROVIDER_X509", "authProvider.x509"),
    ("X509_AUTHENTICATION_PROVIDER_SUPER_USER", "X509AuthenticationProvider.superUser"),
    ("SSL_AUTH_PROVIDER", "ssl.authProvider"),
    ("SSL_QUORUM", "sslQuorum"),
    ("ADMIN_ENABLE_SERVER", "admin.enableServer"),
    ("ADMIN_SERVER_ADDRESS", "admin.serverAddress"),
    ("ADMIN_SERVER_PORT", "admin.serverPort"),
    ("ADMIN_IDLE_TIMEOUT", "admin.idleTimeout"),
    ("ADMIN_COMMAND_URL", "admin.commandURL"),
];
/// Like `KEYS`, for the prefixes `SSL_` (`ssl.`) and `SSL_QUORUM_` (`ssl.quorum.`). The misspelling `OCPS` comes from the image.
const TLS_KEYS: [(&str, &str); 14] = [
    ("KEYSTORE_LOCATION", "keyStore.location"),
    ("KEYSTORE_PASSWORD", "keyStore.password"),
    ("KEYSTORE_TYPE", "keyStore.type"),
    ("TRUSTSTORE_LOCATION", "trustStore.location"),
    ("TRUSTSTORE_PASSWORD", "trustStore.password"),
    ("TRUSTSTORE_TYPE", "trustStore.type"),
    ("CLIENT_AUTH", "clientAuth"),
    ("HOSTNAME_VERIFICATION", "hostnameVerification"),
    ("ENABLED_PROTOCOLS", "enabledProtocols"),
    ("CIPHER_SUITES", "ciphersuites"),
    ("CRL", "crl"),
    ("OCPS", "ocsp"),
    ("CONTEXT_SUPPLIER_CLASS", "context.supplier.class"),
    ("HANDSHAKE_DETECTION_TIMEOUT_MILLIS", "handshakeDetectionTimeoutMillis"),
];
/// Lists with `;` between their entries, which are numbered from 1.
const LISTS: [(&str, &str); 3] = [("ZOOKEEPER_SERVERS", "server"), ("ZOOKEEPER_GROUPS", "group"), ("ZOOKEEPER_WEIGHTS", "weight")];
const ID: &str = "ZOOKEEPER_SERVER_ID";
const LOG_LEVEL: &str = "ZOOKEEPER_LOG4J_ROOT_LOGLEVEL";
/// The variables that Kafka's start script gives to the JVM, in its order.
const FLAG_VARIABLES: [&str; 6] =
    ["KAFKA_HEAP_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_JMX_OPTS", "KAFKA_LOG4J_OPTS", "KAFKA_OPTS", "EXTRA_ARGS"];

/// Each variable with its key.
fn keys() -> impl Iterator<Item = (String, String)> {
    let groups = [("", "", &KEYS[..]), ("SSL_", "ssl.", &TLS_KEYS), ("SSL_QUORUM_", "ssl.quorum.", &TLS_KEYS)];
    groups
        .into_iter()
        .flat_map(|(group, keys, rows)| rows.iter().map(move |(name, key)| (format!("{PREFIX}{group}{name}"), format!("{keys}{key}"))))
}

/// Whether the image reads this variable.
pub(crate) fn knows(name: &str) -> bool {
    name.starts_with(PREFIX)
        && ([ID, LOG_LEVEL].contains(&name) || LISTS.iter().any(|(list, _)| *list == name) || keys().any(|(known, _)| known == name))
}

/// Whether a variable has the value used in most examples. Users also copy such settings into definitions for the other images.
pub(crate) fn is_usual(name: &str, value: &str) -> bool {
    [("ZOOKEEPER_CLIENT_PORT", "2181"), ("ZOOKEEPER_TICK_TIME", "2000"), (ID, "1")].contains(&(name, value))
}

/// Whether a client port is set. The image does not start without one.
pub(crate) fn has_port(container: &Container) -> bool {
    ["ZOOKEEPER_CLIENT_PORT", "ZOOKEEPER_SECURE_CLIENT_PORT"].iter().any(|name| container.get(name).is_some())
}

pub(crate) fn dirs(container: &Container) -> DataDirs {
    DataDirs::new(container.path("/var/lib/zookeeper/data"), Some(container.path("/var/lib/zookeeper/log")))
}

/// Fails if the data directories are empty mount points that Confluent's image left in a volume mounted above them. That image declares
/// both as volumes, so its data is in anonymous volumes. Such mount points are recognized by their owner and mode, which differ from those
/// that this image creates.
pub(crate) fn check_mount_points(container: &Container) -> Result<(), Stop> {
    let is_left = |dir: &PathBuf| {
        let is_foreign = |found: fs::Metadata| found.mode() & 0o002 == 0 && (found.uid() == 0 || found.mode() & 0o020 != 0);
        let is_empty = dir.read_dir().is_ok_and(|mut entries| entries.next().is_none());
        is_empty && container.keeps(dir) && !container.volumes.contains(dir) && dir.metadata().is_ok_and(is_foreign)
    };
    let DataDirs { data, log } = dirs(container);
    if !is_left(&data) || !is_left(&log) {
        return Ok(());
    }
    Err(Stop::data(format!(
        "{} and {} are empty directories on which Confluent's image has mounted anonymous volumes, so the data is probably in those \
         volumes: use the image paddock:confluent, or mount the volumes at the same paths. To start without the old data, remove both \
         directories",
        data.display(),
        log.display()
    )))
}

/// The variables that request an ensemble or TLS.
pub(crate) fn demands(container: &Container) -> Vec<(&'static str, Demand)> {
    let asks = |(name, demand): &(&str, Demand)| {
        container.get(name).is_some_and(|value| match demand {
            Demand::Members => value.contains(';'),
            Demand::QuorumTls => value.eq_ignore_ascii_case("true"),
            _ => true,
        })
    };
    let all = [
        ("ZOOKEEPER_SERVERS", Demand::Members),
        ("ZOOKEEPER_SECURE_CLIENT_PORT", Demand::Tls),
        ("ZOOKEEPER_SSL_QUORUM", Demand::QuorumTls),
    ];
    all.into_iter().filter(asks).collect()
}

/// Translates the log level and the JVM flags, but does not generate the configuration file.
pub(crate) fn translate_process(container: &Container) -> Translation {
    let mut made = Translation::default();
    made.set_log_level(container, LOG_LEVEL);
    let all = FLAG_VARIABLES.iter().flat_map(|name| words(container.get(name).unwrap_or_default()).map(move |word| (*name, word)));
    // Take only `-D` flags from the other variables, which also contain JVM and script options such as `-name zookeeper`.
    let flags: Vec<_> = all.filter(|(name, word)| *name == "KAFKA_OPTS" || word.starts_with("-D")).map(|(_, word)| word).collect();
    if !flags.is_empty() {
        made.exports.push(("KAFKA_OPTS", flags.join(" ")));
    }
    made
}

/// Translates the variables as Confluent's scripts do.
pub(crate) fn translate(container: &Container) -> Result<Translation, Stop> {
    if !has_port(container) {
        return Err(Stop::configuration("set ZOOKEEPER_CLIENT_PORT or ZOOKEEPER_SECURE_CLIENT_PORT, as for Confluent's image"));
    }
    let mut made = Translation { id: container.get(ID).map(str::to_owned), ..translate_process(container) };
    let dirs = dirs(container);
    made.set("dataDir", dirs.data.display());
    made.set("dataLogDir", dirs.log.display());
    for (name, key) in keys() {
        container.raw(&name).inspect(|value| made.set(&key, value));
    }
    if container.get("ZOOKEEPER_SERVERS").is_some() {
        if made.id.is_none() {
            return Err(Stop::configuration(format!(
                "ZOOKEEPER_SERVERS needs {ID}: set it to this server's position in the list, starting at 1"
            )));
        }
        made.set("initLimit", container.get("ZOOKEEPER_INIT_LIMIT").unwrap_or("10"));
        made.set("syncLimit", container.get("ZOOKEEPER_SYNC_LIMIT").unwrap_or("5"));
    }
    for (name, key) in LISTS {
        for (entry, number) in container.get(name).into_iter().flat_map(|list| list.split(';')).zip(1..) {
            made.set(&format!("{key}.{number}"), entry);
        }
    }
    made.lines.extend(template_lines(container)?);
    made.add_words(container.get(EXTRA).unwrap_or_default());
    // Do not report names with _SERVICE_ or _TCP, which Kubernetes generates for services.
    let is_ignored = |name: &&String| name.starts_with(PREFIX) && !knows(name) && !name.contains("_SERVICE_") && !name.contains("_TCP");
    let ignored: Vec<_> = container.variables.keys().filter(is_ignored).map(String::as_str).collect();
    if !ignored.is_empty() {
        made.notes.push(format!(
            "these variables are ignored, as in Confluent's image: {}; use {EXTRA} to set other zoo.cfg keys",
            ignored.join(", ")
        ));
    }
    Ok(made)
}

fn template_lines(container: &Container) -> Result<Vec<String>, Stop> {
    let file = container.path(TEMPLATE);
    if !file.exists() {
        return Ok(Vec::new());
    }
    let text = guarded::read_to_string(&file).map_err(|error| Stop::configuration(format!("cannot read {TEMPLATE}: {error}")))?;
    if ["{{", "{%", "{#"].iter().any(|tag| text.contains(tag)) {
        return Err(Stop::configuration(format!(
            "{TEMPLATE} has Jinja tags, which this image does not support: keep only KEY=VALUE lines in the file, or move them to {EXTRA}"
        )));
    }
    Ok(text.lines().map(str::to_owned).collect())
}
