//! Tells the operator what a switch changes besides the scripts: the log files, the memory limit, the AdminServer, and lost protections.
//!
//! The command runs as root, also with `--dry-run`, so it searches the installation's scripts instead of running them. A systemd unit can
//! set further variables. `paddock migrate check` finds their flags in the running JVM.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::installation::{Installation, Layout};
use super::scripts::Paddock;
use super::step::kept;
use crate::config::{self, Examined};
use crate::console::guarded;
use crate::migrate::{self, admin_commands_warnings};

/// The lines that follow the list of changes.
pub(crate) fn text(installation: &Installation, paddock: &Paddock) -> String {
    let words = script_words(installation);
    let examined = examine(installation, &words);
    let mut lines = vec![installation.effect_of_update().to_owned(), paddock.dependency(), server_log(installation.layout, &words)];
    lines.push(audit_log(examined.as_ref()));
    if !installation.named.is_empty() && installation.layout != Layout::Kafka {
        lines.push("Pass the --config-dir directory to zkServer.sh with --config, so that the script reads its environment files.".into());
    }
    for conf in &installation.confs {
        let file = conf.join("environment");
        if file.is_file() && !installation.env_files().any(|read| read == file) {
            lines.push(format!("Warning: Paddock does not read {}; copy its JVM flags to SERVER_JVMFLAGS in java.env.", file.display()));
        }
    }
    let http = examined.as_ref().map(|examined| &examined.config.http);
    lines.extend(
        admin_commands_warnings(installation.releases().first().copied(), http).iter().map(|warning| format!("Warning: {warning}.")),
    );
    match examined {
        Some(examined) => {
            let notices = examined.notices.iter().filter(|notice| notice.key == "paddock.memory");
            lines.extend(notices.map(|notice| format!("Warning: {} {}", notice.key, notice.text)));
        }
        None => lines.push("Warning: found no readable zoo.cfg; pass --config-dir. -Xmx has no effect, so set paddock.memory.".into()),
    }
    lines.join("\n") + "\n"
}

/// The words of the start scripts and then of the environment files, without quotes, comment lines and the flags for clients.
fn script_words(installation: &Installation) -> Vec<String> {
    let files = installation.bypassed_scripts().flat_map(|path| [kept(&path), path]).chain(installation.env_files());
    let texts: Vec<_> =
        files.filter_map(|file| Some(String::from_utf8_lossy(&guarded::read(file).ok()?).replace(['"', '\''], ""))).collect();
    let lines = texts.iter().flat_map(|text| text.lines()).filter(|line| !line.contains("CLIENT_JVMFLAGS="));
    lines.flat_map(|line| line.split_whitespace().take_while(|word| !word.starts_with('#'))).map(str::to_owned).collect()
}

/// Reads the server's configuration, with those flags in `words` that affect the notes.
fn examine(installation: &Installation, words: &[String]) -> Option<Examined> {
    let flag = |word: &String| match word.strip_prefix("ZK_SERVER_HEAP=") {
        // ZooKeeper's default has the form `${ZK_SERVER_HEAP:-1000}`.
        Some(mib) => Some(format!("-Xmx{}m", mib.trim_matches(|c: char| !c.is_ascii_digit()))),
        None => {
            let start =
                ["-Xmx", "-XX:MaxHeapSize=", "-Dzookeeper.audit.", "-Dzookeeper.paddock."].iter().find_map(|flag| word.find(flag))?;
            Some(word[start..].trim_end_matches(['}', ';', ')', '\\']).to_owned())
        }
    };
    let environment = [("JVMFLAGS".to_owned(), words.iter().filter_map(flag).collect::<Vec<_>>().join(" "))];
    config_files(installation).find_map(|file| config::examine(&file, &environment).ok())
}

fn config_files(installation: &Installation) -> impl Iterator<Item = PathBuf> {
    let name = if installation.layout == Layout::Kafka { "zookeeper.properties" } else { "zoo.cfg" };
    installation.confs.iter().map(move |conf| conf.join(name))
}

/// Describes the settings in the configuration files, the scripts and the running JVM that may protect ZooKeeper, but not Paddock.
pub(crate) fn lost_protections(installation: &Installation, accepted: &[String]) -> BTreeSet<String> {
    let words = script_words(installation);
    let flags = words.iter().filter_map(|word| word.split_once("-D")).map(|(_, flag)| flag.trim_end_matches(['}', ';', ')', '\\']));
    let properties: BTreeMap<String, String> = flags
        .map(|flag| flag.split_once('=').unwrap_or((flag, "")))
        // The value of a shell variable is unknown, so assume that it enables the setting.
        .map(|(name, value)| (name.to_owned(), if value.contains('$') { "true" } else { value }.to_owned()))
        .collect();
    let release = installation.releases().last().copied();
    // Flags may enable TLS, and must be checked even if no configuration file is found.
    let known = properties.iter().filter(|(name, _)| name.starts_with("zookeeper.ssl.")).map(|(name, _)| format!("-D{name}=true"));
    let environment = [("JVMFLAGS".to_owned(), known.collect::<Vec<_>>().join(" "))];
    let files = config_files(installation).chain([PathBuf::from("/dev/null")]);
    let examined = files.filter_map(|file| Some((config::examine(&file, &environment).ok()?, file)));
    examined.flat_map(|(examined, file)| migrate::lost_protections(&file, &examined, properties.clone(), release, accepted)).collect()
}

/// Describes where `bin/zkServer.sh` or `bin/zookeeper-server-start.sh` sends the server log.
fn server_log(layout: Layout, words: &[String]) -> String {
    if layout == Layout::Kafka {
        return "The server log goes to standard error, or with -daemon to zookeeper.out in LOG_DIR. Log4j settings have no effect.".into();
    }
    let dir = words.iter().rev().find_map(|word| word.strip_prefix("ZOO_LOG_DIR=")).filter(|dir| dir.starts_with('/'));
    format!(
        "The server log goes to {}/zookeeper.log if ROLLINGFILE logging is enabled. Otherwise it goes to the .out file in that \
         directory, or with start-foreground to standard error.",
        dir.unwrap_or("$ZOO_LOG_DIR")
    )
}

fn audit_log(examined: Option<&Examined>) -> String {
    let place = match examined.map(|Examined { config: settings, .. }| settings.logs.audit_path(&settings.storage.data_dir)) {
        Some(Some(file)) => file.display().to_string(),
        Some(None) => "standard output".to_owned(),
        None => "zookeeper_audit.log in dataDir".to_owned(),
    };
    let condition = if examined.is_some_and(|examined| examined.config.logs.audit_enabled) { "" } else { ", if enabled," };
    format!("The audit log{condition} goes to {place}, regardless of Java's logging configuration. paddock.audit.file sets this path.")
}
