//! System properties (`-D`) in the environment variables that a JVM and the start scripts of ZooKeeper and Kafka read.

use std::collections::BTreeMap;

use paddock_properties::flags::properties;

/// The variables: a property of a later one wins. `JAVA_TOOL_OPTIONS` and `JDK_JAVA_OPTIONS` stand before the command line that the scripts
/// make, `_JAVA_OPTIONS` behind it.
const VARIABLES: [Variable; 6] = [
    Variable { name: "JAVA_TOOL_OPTIONS", is_of_script: false },
    Variable { name: "JDK_JAVA_OPTIONS", is_of_script: false },
    Variable { name: "KAFKA_OPTS", is_of_script: true },
    Variable { name: "SERVER_JVMFLAGS", is_of_script: true },
    Variable { name: "JVMFLAGS", is_of_script: true },
    Variable { name: "_JAVA_OPTIONS", is_of_script: false },
];

struct Variable {
    name: &'static str,
    /// A shell reads it, with backslashes; a JVM knows only quotes.
    is_of_script: bool,
}

/// Properties that Java reads without the prefix `zookeeper.`, so that a line of `zoo.cfg`, which gets the prefix, has no effect there.
const UNPREFIXED: [&str; 4] = ["jute.maxbuffer", "readonlymode.enabled", paddock_sasl::JAAS_KEY, paddock_sasl::KRB5_KEY];
/// The same for all properties with this beginning.
const UNPREFIXED_BEGINNING: &str = "znode.container.";
/// It is read with the prefix, and without where that is not set.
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
/// Beginnings of further ones.
const BEGINNINGS_OF_FILE_ALONE: [&str; 7] =
    ["server.", "group", "weight", "quorum.auth.", "quorum.cnxn.", "jvm.pause.", "metricsProvider."];

/// A property that counts.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Flag {
    /// Its key in `zoo.cfg`.
    pub(super) key: String,
    /// Its value.
    pub(super) text: String,
    /// Where it was set.
    pub(super) variable: &'static str,
    /// Whether it wins over a line of `zoo.cfg`, as in Java, where such a line has no effect.
    pub(super) wins: bool,
}

/// The properties of an environment.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Flags {
    /// Those that count; a later one wins.
    pub(super) flags: Vec<Flag>,
    /// For each variable what is to be said of those that do not count.
    pub(super) ignored: BTreeMap<&'static str, String>,
}

/// The variables of this process. One that is not UTF-8 is no reason not to start: its odd bytes are replaced.
#[must_use]
pub fn environment() -> Vec<(String, String)> {
    std::env::vars_os().map(|(name, value)| (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned())).collect()
}

/// Reads the properties of all variables in `environment`.
pub(super) fn read(environment: &[(String, String)]) -> Flags {
    let (mut found, mut fallbacks) = (Flags::default(), Vec::new());
    for variable in &VARIABLES {
        let mut ignored = Vec::new();
        for (_, text) in environment.iter().filter(|(name, _)| name == variable.name) {
            for (name, text) in properties(text, variable.is_of_script) {
                let flag = |key: &str, wins| Flag { key: key.to_owned(), text: text.clone(), variable: variable.name, wins };
                match meaning(&name) {
                    Meaning::Key(key) => found.flags.push(flag(key, false)),
                    Meaning::Winner => found.flags.push(flag(&name, true)),
                    Meaning::Fallback => fallbacks.push(flag(&name, false)),
                    Meaning::Ignored if !ignored.contains(&name) => ignored.push(name),
                    Meaning::Ignored | Meaning::Foreign => {}
                }
            }
        }
        if !ignored.is_empty() {
            let remark = format!("JVM flags {} have no effect, as in ZooKeeper: set the keys in zoo.cfg", ignored.join(", "));
            found.ignored.insert(variable.name, remark);
        }
    }
    found.flags.splice(0..0, fallbacks);
    found
}

/// All properties by their names, whether ZooKeeper reads them or not.
pub(super) fn all(environment: &[(String, String)]) -> BTreeMap<String, String> {
    let of = |variable: &Variable| Some(properties(&environment.iter().find(|(name, _)| name == variable.name)?.1, variable.is_of_script));
    VARIABLES.iter().filter_map(of).flatten().collect()
}

/// Whether ZooKeeper reads this key of `zoo.cfg` by name, and makes no property of it.
pub(super) fn is_parser_key(key: &str) -> bool {
    OF_FILE_ALONE.contains(&key) || BEGINNINGS_OF_FILE_ALONE.iter().any(|beginning| key.starts_with(beginning))
}

/// What a property is to ZooKeeper.
enum Meaning<'a> {
    /// The same as this key in `zoo.cfg`.
    Key(&'a str),
    /// More than the key of its name in `zoo.cfg`.
    Winner,
    /// Less than the same property with the prefix.
    Fallback,
    /// Nothing, though a key has this name.
    Ignored,
    /// Nothing.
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
    fn variables_count_in_the_order_in_which_a_jvm_reads_them() {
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
                     -Dzookeeper.fsync.warningthresholdms=3 -Dfsync.warningthresholdms=4 -Dzookeeper.multiAddress.enabled=true -DtickTime=5";
        let found = read_from(&[("JVMFLAGS", flags)]);
        let counting: Vec<_> = found.flags.iter().map(|flag| (flag.key.as_str(), flag.text.as_str(), flag.wins)).collect();
        let expected = [
            ("fsync.warningthresholdms", "4", false),
            ("jute.maxbuffer", "2", true),
            ("fsync.warningthresholdms", "3", false),
            ("multiAddress.enabled", "true", false),
        ];
        assert_eq!(counting, expected);
        let remark = &found.ignored["JVMFLAGS"];
        assert!(remark.contains(" zookeeper.tickTime, zookeeper.server.1, zookeeper.jute.maxbuffer have no effect"), "{remark}");
    }
}
