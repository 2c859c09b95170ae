//! Translates the environment variables of the official `zookeeper` image. `compat-tests/packages/environments.jsonl` records the output of
//! that image's entry point.

use std::path::{Path, PathBuf};

use paddock_config::{holds_data, holds_logs, holds_snapshots, look_nearby};

use crate::container::Container;
use crate::translation::{DataDirs, Demand, EXTRA, Translation, words};

/// Variable, key and default, in the order of the lines.
const KEYS: [(&str, &str, &str); 10] = [
    ("ZOO_DATA_DIR", "dataDir", "/data"),
    ("ZOO_DATA_LOG_DIR", "dataLogDir", "/datalog"),
    ("ZOO_TICK_TIME", "tickTime", "2000"),
    ("ZOO_INIT_LIMIT", "initLimit", "5"),
    ("ZOO_SYNC_LIMIT", "syncLimit", "2"),
    ("ZOO_AUTOPURGE_SNAPRETAINCOUNT", "autopurge.snapRetainCount", "3"),
    ("ZOO_AUTOPURGE_PURGEINTERVAL", "autopurge.purgeInterval", "0"),
    ("ZOO_MAX_CLIENT_CNXNS", "maxClientCnxns", "60"),
    ("ZOO_STANDALONE_ENABLED", "standaloneEnabled", "true"),
    ("ZOO_ADMINSERVER_ENABLED", "admin.enableServer", "true"),
];
/// The other variables, and their defaults.
const OTHERS: [(&str, &str); 6] = [
    ("ZOO_MY_ID", ""),
    ("ZOO_SERVERS", ""),
    ("ZOO_4LW_COMMANDS_WHITELIST", ""),
    ("ZOO_LOG4J_PROP", ""),
    ("ZOO_CONF_DIR", "/conf"),
    ("ZOO_LOG_DIR", "/logs"),
];

/// The id of a server without `ZOO_MY_ID`.
pub(crate) const DEFAULT_ID: &str = "1";

fn default_of(name: &str) -> Option<&'static str> {
    KEYS.iter().map(|(name, _, default)| (*name, *default)).chain(OTHERS).find(|(known, _)| *known == name).map(|(_, default)| default)
}

fn value<'a>(container: &'a Container, name: &str) -> &'a str {
    container.raw(name).or_else(|| default_of(name)).unwrap_or_default()
}

/// Whether the image reads this variable.
pub(crate) fn knows(name: &str) -> bool {
    default_of(name).is_some()
}

/// Whether a variable has the image's default value, and so does not indicate a choice by the user.
pub(crate) fn is_default(name: &str, value: &str) -> bool {
    default_of(name) == Some(value)
}

/// The directory that one of the variables names.
pub(crate) fn directory(container: &Container, name: &str) -> PathBuf {
    container.resolve(value(container, name))
}

/// The `zoo.cfg` that `zkServer.sh` reads, if there is one.
pub(crate) fn existing_file(container: &Container) -> Option<PathBuf> {
    let of_scripts = container.get("ZOOCFGDIR").map(|dir| Path::new(dir).join(container.get("ZOOCFG").unwrap_or("zoo.cfg")));
    of_scripts.into_iter().chain([directory(container, "ZOO_CONF_DIR").join("zoo.cfg")]).find(|file| file.exists())
}

fn named_dirs(container: &Container) -> DataDirs {
    DataDirs::new(directory(container, "ZOO_DATA_DIR"), Some(directory(container, "ZOO_DATA_LOG_DIR")))
}

/// Finds the data directories if the volume uses another common layout, such as `/data/data`.
pub(crate) fn found_dirs(container: &Container) -> Option<DataDirs> {
    let named = named_dirs(container);
    let log = if holds_data(&named.log) { &named.data } else { &named.log };
    let directories = look_nearby(&named.data, log).err()?.dirs;
    let dirs =
        directories.iter().map(|directory| directory.parent().filter(|_| directory.ends_with("version-2"))).collect::<Option<Vec<_>>>()?;
    let having = |holds: fn(&Path) -> bool| dirs.iter().copied().filter(|dir| holds(dir)).collect::<Vec<_>>();
    match (&having(holds_snapshots)[..], &having(holds_logs)[..], holds_logs(&named.log)) {
        ([data], [], true) => Some(DataDirs::new(data, Some(named.log.clone()))),
        ([data], [], false) => Some(DataDirs::new(data, None)),
        ([data], [log], false) => Some(DataDirs::new(data, Some(log.into()))),
        _ => None,
    }
}

/// The directories of a server without a `zoo.cfg` of its own.
pub(crate) fn dirs(container: &Container) -> DataDirs {
    found_dirs(container).unwrap_or_else(|| named_dirs(container))
}

/// The variables that request an ensemble.
pub(crate) fn demands(container: &Container) -> Vec<(&'static str, Demand)> {
    let count = words(value(container, "ZOO_SERVERS")).filter(|word| word.starts_with("server.")).count();
    Vec::from_iter((count > 1).then_some(("ZOO_SERVERS", Demand::Members)))
}

/// Translates the variables as the official image's entry point does.
pub(crate) fn translate(container: &Container) -> Translation {
    let mut made = Translation { id: container.get("ZOO_MY_ID").map(str::to_owned), ..Translation::default() };
    for (name, key, _) in KEYS {
        made.set(key, value(container, name));
    }
    if let Some(found) = found_dirs(container) {
        made.set("dataDir", found.data.display());
        made.set("dataLogDir", found.log.display());
    }
    made.add_words(container.get("ZOO_SERVERS").unwrap_or("server.1=localhost:2888:3888;2181"));
    if let Some(allowed) = container.get("ZOO_4LW_COMMANDS_WHITELIST") {
        made.lines.push(format!("4lw.commands.whitelist={allowed}"));
    }
    made.add_words(value(container, EXTRA));
    made
}
