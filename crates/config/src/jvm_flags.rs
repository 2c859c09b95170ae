//! System properties (`-D`) in the environment variables that a JVM and the start scripts of ZooKeeper and Kafka read.

use std::collections::BTreeMap;

use paddock_console::size;
use paddock_properties::flags::{self, Reading, SERVER_VARIABLES};

use super::error::{Problem, Reason};
use super::notice::{Level, Notice, Origin};

/// Set by `bin/zkEnv.sh` to `PLACE: TEXT` if a line of `zookeeper-env.sh` or `java.env` has failed.
const FILE_FAULT: &str = "PADDOCK_ENV_FAULT";
/// Variables that other start scripts, such as Debian's and Kafka's, put on the command line, and `zkServer.sh` does not.
const UNREAD: [&str; 6] = ["JAVA_OPTS", "JVM_OPTS", "EXTRA_ARGS", "KAFKA_HEAP_OPTS", "KAFKA_JMX_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS"];
/// Variables with the heap size in MiB, from which ZooKeeper's and Bitnami's scripts make `-Xmx`.
const HEAP_SIZES: [&str; 2] = ["ZK_SERVER_HEAP", "ZOO_HEAP_SIZE"];

const NO_AGENT: &str = "Paddock runs no Java agent; instead of a JMX exporter, scrape /metrics of the AdminServer or of metricsProvider";
const NO_JMX: &str = "Paddock has no JMX; the four-letter word mntr and /metrics have its values";
const NO_JAVA_LOG: &str = "the log goes to standard error; set paddock.logLevel, and paddock.audit.file for the audit log";
const NO_JAVA_TLS: &str = "TLS is configured only by the ssl.* and ssl.quorum.* keys";
/// Prefixes of unsupported JVM flags that an operator may rely on, each with an explanation. For `-Xmx`, see [`Flags::heap`].
const WITHOUT_EFFECT: [(&str, &str); 14] = [
    ("-javaagent", NO_AGENT),
    ("-agentlib", NO_AGENT),
    ("-agentpath", NO_AGENT),
    ("-Dcom.sun.management.jmxremote.port", NO_JMX),
    ("-Dcom.sun.management.config.file", NO_JMX),
    ("-Dlogback.configurationFile", NO_JAVA_LOG),
    ("-Dlog4j.configuration", NO_JAVA_LOG),
    ("-Djavax.net.ssl.", NO_JAVA_TLS),
    ("-Djdk.tls.", NO_JAVA_TLS),
    ("-Dcom.sun.net.ssl.checkRevocation", "set ssl.crl=true and ssl.quorum.crl=true to refuse revoked certificates"),
    ("-Djava.security.properties", "limit TLS with ssl.enabledProtocols and ssl.ciphersuites, and the same keys of ssl.quorum"),
    ("-Djava.security.manager", "limit the process with its systemd unit or its container"),
    ("-Djdk.net.hosts.file", "host names are resolved by the operating system"),
    ("-Dsun.net.spi.nameservice", "host names are resolved by the operating system"),
];

/// Properties that Java reads without the prefix `zookeeper.`, so that a line of `zoo.cfg`, which gets the prefix, has no effect there.
const UNPREFIXED: [&str; 4] = ["jute.maxbuffer", "readonlymode.enabled", paddock_sasl::JAAS_KEY, paddock_sasl::KRB5_KEY];
/// Properties that start with this text are treated like those in `UNPREFIXED`.
const UNPREFIXED_BEGINNING: &str = "znode.container.";
/// ZooKeeper reads this property with the `zookeeper.` prefix, and falls back to the name without it.
const FSYNC_WARNING: &str = "fsync.warningthresholdms";

/// Keys that `QuorumPeerConfig.parseProperties` reads by name, so that a property with their name has no effect.
const OF_FILE_ALONE: [&str; 30] = [
    "autopurge.purgeInterval",
    "autopurge.snapRetainCount",
    "clientPort",
    "clientPortAddress",
    "clientPortListenBacklog",
    "connectToLearnerMasterLimit",
    "dataDir",
    "dataLogDir",
    "dynamicConfigFile",
    "electionAlg",
    "initLimit",
    "localSessionsEnabled",
    "localSessionsUpgradingEnabled",
    "maxClientCnxns",
    "maxSessionTimeout",
    "minSessionTimeout",
    "observerMasterPort",
    "oraclePath",
    "peerType",
    "portUnification",
    "quorumListenOnAllIPs",
    "reconfigEnabled",
    "secureClientPort",
    "secureClientPortAddress",
    "sslQuorum",
    "sslQuorumReloadCertFiles",
    "standaloneEnabled",
    "syncEnabled",
    "syncLimit",
    "tickTime",
];
/// Keys with these prefixes are treated like those in `OF_FILE_ALONE`.
const BEGINNINGS_OF_FILE_ALONE: [&str; 7] =
    ["server.", "group", "weight", "quorum.auth.", "quorum.cnxn.", "jvm.pause.", "metricsProvider."];

/// A system property that sets a configuration key.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Flag {
    /// Its key in `zoo.cfg`.
    pub(super) key: String,
    pub(super) text: String,
    /// Where it was set.
    pub(super) variable: &'static str,
    /// Whether the property overrides a `zoo.cfg` line, because ZooKeeper would ignore that line.
    pub(super) wins: bool,
}

/// The properties of an environment.
#[derive(Debug, Default)]
pub(super) struct Flags {
    /// The properties that take effect. Later ones override earlier ones.
    pub(super) flags: Vec<Flag>,
    /// All properties by their names, whether ZooKeeper reads them or not.
    pub(super) all: BTreeMap<String, String>,
    /// Notices about flags that have no effect, or an unexpected one.
    pub(super) notices: Vec<Notice>,
    /// Errors that prevented some flags from being read.
    pub(super) problems: Vec<Problem>,
    /// The variable that would limit a JVM's heap, and that limit in bytes.
    pub(super) heap: Option<(&'static str, u64)>,
}

/// Returns the environment variables of this process. Invalid UTF-8 is replaced, so that it cannot prevent startup.
#[must_use]
pub fn environment() -> Vec<(String, String)> {
    std::env::vars_os().map(|(name, value)| (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned())).collect()
}

/// Reads the properties of all variables in `environment`.
pub(super) fn read(environment: &[(String, String)]) -> Flags {
    let mut found = Flags::default();
    let mut fallbacks = Vec::new();
    if let Some((place, text)) = value(environment, FILE_FAULT).and_then(|fault| fault.split_once(": ")) {
        found.refuse(Origin::File(place.into()), text.to_owned());
    }
    for variable in HEAP_SIZES {
        value(environment, variable).into_iter().for_each(|mib| found.take_heap(variable, &format!("-Xmx{mib}m")));
    }
    for variable in UNREAD {
        value(environment, variable).unwrap_or_default().split_ascii_whitespace().for_each(|word| found.take_heap(variable, word));
    }
    for variable in SERVER_VARIABLES {
        match flags::read(variable, value(environment, variable).unwrap_or_default()) {
            Ok(reading) => found.take(variable, reading, &mut fallbacks),
            Err(why) => found.refuse(Origin::Flag { variable }, why),
        }
    }
    found.flags.splice(0..0, fallbacks);
    for variable in UNREAD {
        let is_missed = |word: &str| ["-Dzookeeper.", "-Djute.", "-Djava.security.", "-javaagent"].iter().any(|flag| word.contains(flag));
        let mut words = value(environment, variable).unwrap_or_default().split_ascii_whitespace();
        if words.any(|word| is_missed(word) && !is_read(environment, word)) {
            found.warn(variable, "has no effect, as with zkServer.sh: move its -D flags to SERVER_JVMFLAGS".to_owned());
        }
    }
    if value(environment, "JMXPORT").is_some_and(|port| !port.is_empty()) {
        found.warn("JMXPORT", format!("has no effect: {NO_JMX}"));
    }
    found
}

/// Whether a notice about `environment` says that ZooKeeper would get other flags than Paddock.
#[must_use]
pub fn is_flag_difference(notice: &Notice, environment: &[(String, String)]) -> bool {
    let Origin::Flag { variable } = notice.origin else { return false };
    let reading = flags::read(variable, value(environment, variable).unwrap_or_default());
    reading.is_ok_and(|reading| reading.difference.as_ref() == Some(&notice.text))
}

/// Whether the variables that the server reads have a JVM option that starts with `name`, such as `-javaagent:exporter.jar`.
#[must_use]
pub fn has_jvm_option(environment: &[(String, String)], name: &str) -> bool {
    let read = |variable| flags::read(variable, value(environment, variable).unwrap_or_default()).ok();
    SERVER_VARIABLES.into_iter().filter_map(read).flat_map(|reading| reading.options).any(|option| option.starts_with(name))
}

/// Explains why Paddock ignores this JVM flag, if an operator may rely on the flag.
#[must_use]
pub fn why_flag_is_ignored(flag: &str) -> Option<&'static str> {
    WITHOUT_EFFECT.iter().find(|(beginning, _)| flag.starts_with(beginning)).map(|(_, why)| *why)
}

/// All system properties in the variables that the server reads, by their full names.
#[must_use]
pub fn jvm_properties(environment: &[(String, String)]) -> BTreeMap<String, String> {
    read(environment).all
}

/// The key of `zoo.cfg` that a system property sets, if any.
#[must_use]
pub fn key_of_property(property: &str) -> Option<&str> {
    match meaning(property) {
        Meaning::Key(key) => Some(key),
        Meaning::Winner | Meaning::Fallback => Some(property),
        Meaning::Ignored | Meaning::Foreign => None,
    }
}

fn value<'a>(environment: &'a [(String, String)], variable: &str) -> Option<&'a str> {
    environment.iter().find(|(name, _)| name == variable).map(|(_, text)| text.as_str())
}

/// Whether `word` occurs in one of the variables that the server reads.
fn is_read(environment: &[(String, String)], word: &str) -> bool {
    SERVER_VARIABLES.iter().any(|variable| value(environment, variable).is_some_and(|text| text.contains(word)))
}

impl Flags {
    fn take(&mut self, variable: &'static str, reading: Reading, fallbacks: &mut Vec<Flag>) {
        self.warn_about_ignored_flags(variable, &reading);
        reading.options.iter().for_each(|option| self.take_heap(variable, option));
        reading.difference.into_iter().chain(reading.warnings).for_each(|text| self.warn(variable, text));
        let mut ignored = Vec::new();
        for (name, text) in reading.properties {
            let flag = |key: &str, wins| Flag { key: key.to_owned(), text: text.clone(), variable, wins };
            match meaning(&name) {
                Meaning::Key(key) => self.flags.push(flag(key, false)),
                Meaning::Winner => self.flags.push(flag(&name, true)),
                Meaning::Fallback => fallbacks.push(flag(&name, false)),
                Meaning::Ignored if !ignored.contains(&name) => ignored.push(name.clone()),
                Meaning::Ignored | Meaning::Foreign => {}
            }
            self.all.insert(name, text);
        }
        if !ignored.is_empty() {
            self.warn(variable, format!("JVM flags {} have no effect, as in ZooKeeper: set the keys in zoo.cfg", ignored.join(", ")));
        }
    }

    fn take_heap(&mut self, variable: &'static str, option: &str) {
        if let Some(Ok(bytes)) = option.strip_prefix("-Xmx").or(option.strip_prefix("-XX:MaxHeapSize=")).map(size::parse) {
            self.heap = Some((variable, bytes));
        }
    }

    /// Warns about flags that have no effect. Shows only their names, because the arguments of a Java agent may contain a password.
    fn warn_about_ignored_flags(&mut self, variable: &'static str, reading: &Reading) {
        let options = reading.options.iter().filter_map(|option| option.split('=').next()).map(str::to_owned);
        let names: Vec<String> = options.chain(reading.properties.iter().map(|(name, _)| format!("-D{name}"))).collect();
        for (beginning, why) in WITHOUT_EFFECT {
            for name in names.iter().filter(|name| name.starts_with(beginning)) {
                self.warn(variable, format!("{name} has no effect: {why}"));
            }
        }
    }

    fn warn(&mut self, variable: &'static str, text: String) {
        self.notices.push(Notice { level: Level::Warn, origin: Origin::Flag { variable }, key: String::new(), text });
    }

    fn refuse(&mut self, origin: Origin, why: String) {
        self.problems.push(Problem { origin, key: String::new(), value: None, reason: Reason::Environment(why) });
    }
}

/// Whether ZooKeeper's parser reads this `zoo.cfg` key directly, instead of converting it to a system property.
pub(super) fn is_parser_key(key: &str) -> bool {
    OF_FILE_ALONE.contains(&key) || BEGINNINGS_OF_FILE_ALONE.iter().any(|beginning| key.starts_with(beginning))
}

/// How ZooKeeper treats a system property.
enum Meaning<'a> {
    /// Equivalent to this key in `zoo.cfg`.
    Key(&'a str),
    /// Overrides the `zoo.cfg` key of the same name.
    Winner,
    /// Used only if the same property with the `zookeeper.` prefix is not set.
    Fallback,
    /// Has no effect, although a `zoo.cfg` key has this name.
    Ignored,
    /// Unrelated to ZooKeeper's configuration.
    Foreign,
}

fn meaning(property: &str) -> Meaning<'_> {
    let is_unprefixed = |name: &str| UNPREFIXED.contains(&name) || name.starts_with(UNPREFIXED_BEGINNING);
    let is_of_file_alone =
        |name: &str| OF_FILE_ALONE.contains(&name) || BEGINNINGS_OF_FILE_ALONE.iter().any(|beginning| name.starts_with(beginning));
    match property.strip_prefix("zookeeper.") {
        Some(key) if is_unprefixed(key) || is_of_file_alone(key) => Meaning::Ignored,
        Some(key) => Meaning::Key(key),
        None if is_unprefixed(property) => Meaning::Winner,
        None if property == FSYNC_WARNING => Meaning::Fallback,
        None => Meaning::Foreign,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_from(variables: &[(&str, &str)]) -> Flags {
        let owned: Vec<_> = variables.iter().map(|(name, text)| ((*name).to_owned(), (*text).to_owned())).collect();
        read(&owned)
    }

    #[test]
    fn variables_have_the_same_precedence_as_in_a_jvm() {
        let flag = |value: u32| format!("-Dzookeeper.snapCount={value}");
        let names = ["_JAVA_OPTIONS", "JVMFLAGS", "SERVER_JVMFLAGS", "KAFKA_OPTS", "JDK_JAVA_OPTIONS", "JAVA_TOOL_OPTIONS"];
        let texts: Vec<String> = (0..6).map(flag).collect();
        let variables: Vec<(&str, &str)> = names.into_iter().zip(texts.iter().map(String::as_str)).collect();
        for first in 0..names.len() {
            let last = read_from(&variables[first..]).flags.pop().expect("a flag");
            assert_eq!((last.variable, last.text), (names[first], first.to_string()));
        }
    }

    #[test]
    fn a_flag_means_what_it_means_in_java() {
        let flags = "-Dzookeeper.tickTime=1 -Dzookeeper.server.1=a:1:2 -Dzookeeper.jute.maxbuffer=1 -Djute.maxbuffer=2 -Duser.dir=/ \
                     -Dzookeeper.fsync.warningthresholdms=3 -Dfsync.warningthresholdms=4 \
                     -Dzookeeper.multiAddress.enabled=true -DtickTime=5";
        let found = read_from(&[("JVMFLAGS", flags)]);
        let counting: Vec<_> = found.flags.iter().map(|flag| (flag.key.as_str(), flag.text.as_str(), flag.wins)).collect();
        let expected = [
            ("fsync.warningthresholdms", "4", false),
            ("jute.maxbuffer", "2", true),
            ("fsync.warningthresholdms", "3", false),
            ("multiAddress.enabled", "true", false),
        ];
        assert_eq!(counting, expected);
        let remark = &found.notices[0].text;
        assert!(remark.contains(" zookeeper.tickTime, zookeeper.server.1, zookeeper.jute.maxbuffer have no effect"), "{remark}");
    }

    #[test]
    fn a_setting_without_effect_is_named_without_its_arguments() {
        let flags = "-Xmx1g -XX:+UseG1GC -javaagent:/opt/exporter.jar=7000:secret -Djdk.tls.client.protocols=TLSv1.3";
        let found = read_from(&[("KAFKA_OPTS", flags), ("JAVA_OPTS", "-Dzookeeper.snapCount=9"), ("JVM_OPTS", "-Xss1m"), ("JMXPORT", "9")]);
        let lines: Vec<String> = found.notices.iter().map(Notice::to_string).collect();
        let beginnings = ["KAFKA_OPTS: -javaagent:/opt/exporter.jar has no", "KAFKA_OPTS: -Djdk.tls.client.", "JAVA_OPTS: ", "JMXPORT: "];
        assert_eq!(lines.len(), beginnings.len(), "{lines:?}");
        for (line, beginning) in lines.iter().zip(beginnings) {
            assert!(line.starts_with(&format!("environment variable {beginning}")) && !line.contains("secret"), "{line}");
        }
    }

    #[test]
    fn the_last_heap_limit_wins() {
        for (variable, text) in [("JVMFLAGS", "-Xmx1g -Xmx256M"), ("KAFKA_HEAP_OPTS", "-XX:MaxHeapSize=262144k"), ("ZOO_HEAP_SIZE", "256")]
        {
            assert_eq!(read_from(&[("ZK_SERVER_HEAP", "1000"), (variable, text)]).heap, Some((variable, 256 << 20)));
        }
        assert_eq!(read_from(&[("JVMFLAGS", "-Xms1g -Xmx"), ("CLIENT_JVMFLAGS", "-Xmx1g"), ("ZK_SERVER_HEAP", "")]).heap, None);
    }
}
