//! Finds JVM flags of the local ZooKeeper process that Paddock would not inherit.
//!
//! Such flags come from a systemd unit or an edited start script, which no other check reads.

use std::fs;
use std::path::{Path, PathBuf};

use paddock_config as config;

use super::finding::{Level, Report};

const ABOUT: &str = "JVM flags";
const MEMORY: &str = "paddock.memory";
/// Bigtop's wrapper sets this variable before it runs zkServer.sh.
const NO_AUTOCREATE: &str = "ZOO_DATADIR_AUTOCREATE_DISABLE";
const MAIN_CLASSES: [&str; 2] = ["org.apache.zookeeper.server.quorum.QuorumPeerMain", "org.apache.zookeeper.server.ZooKeeperServerMain"];
/// If these keys were lost, a server that now requires authentication would serve every client.
const PROTECTIONS: [&str; 2] = ["sessionRequireClientSASLAuth", "enforce.auth.enabled"];

/// Reports each setting on the command line of the JVM that runs with `file`, if neither the file nor `environment` has it.
pub fn judge(file: &Path, environment: &[(String, String)], report: &mut Report) {
    let Some((process, arguments)) = command_line(file) else { return };
    let Ok(examined) = config::examine(file, environment) else { return };
    if !examined.values.contains_key(MEMORY) && !examined.notices.iter().any(|notice| notice.key == MEMORY) {
        judge_heap(file, &arguments, report);
    }
    for argument in &arguments {
        let (flag, value) = argument.split_once('=').unwrap_or((argument, ""));
        if flag.starts_with("-javaagent:") && !config::has_jvm_option(environment, flag) {
            report.add(Level::Caution, ABOUT, format!("ZooKeeper runs with {flag}; Paddock runs no Java agent, and has its own /metrics"));
        }
        let Some(key) = flag.strip_prefix("-D").and_then(config::key_of_property) else { continue };
        // Skip keys that `config::remark` warns about, such as log.dir, because they would have no effect anyway.
        if examined.values.contains_key(key) || config::remark(key, value).is_some() {
            continue;
        }
        if key == "datadir.autocreate" && has_variable(&process, NO_AUTOCREATE) {
            report.add(Level::Fact, ABOUT, format!("{flag} comes from {NO_AUTOCREATE}, which Paddock's zkServer.sh also reads"));
        } else {
            let level = if PROTECTIONS.contains(&key) && value.eq_ignore_ascii_case("true") { Level::Stop } else { Level::Caution };
            report.add(level, ABOUT, format!("ZooKeeper runs with {flag}, which Paddock would not get: add it to JVMFLAGS in java.env"));
        }
    }
}

/// Reports the warning that a server would log if it inherited the JVM's heap limit.
fn judge_heap(file: &Path, arguments: &[String], report: &mut Report) {
    let Some(flag) = arguments.iter().rfind(|flag| flag.starts_with("-Xmx") || flag.starts_with("-XX:MaxHeapSize=")) else { return };
    let Ok(examined) = config::examine(file, &[("JVMFLAGS".to_owned(), flag.clone())]) else { return };
    for notice in examined.notices.iter().filter(|notice| notice.key == MEMORY) {
        report.add(Level::Caution, ABOUT, format!("{MEMORY} {}", notice.text));
    }
}

/// Whether the variable is set and not empty in the process with this directory in `/proc`.
fn has_variable(process: &Path, name: &str) -> bool {
    let bytes = fs::read(process.join("environ")).unwrap_or_default();
    bytes.split(|byte| *byte == 0).any(|entry| matches!(entry.strip_prefix(name.as_bytes()), Some([b'=', _, ..])))
}

/// The JVM's directory in `/proc`, and its arguments before the main class. `None` if no such process can be seen.
fn command_line(file: &Path) -> Option<(PathBuf, Vec<String>)> {
    let file = file.canonicalize().ok()?;
    fs::read_dir("/proc").ok()?.flatten().find_map(|process| {
        let bytes = fs::read(process.path().join("cmdline")).ok()?;
        let mut words: Vec<String> = bytes.split(|byte| *byte == 0).map(|word| String::from_utf8_lossy(word).into_owned()).collect();
        let main = words.iter().position(|word| MAIN_CLASSES.contains(&word.as_str()))?;
        let named = process.path().join("cwd").join(words.get(main + 1)?).canonicalize().ok()?;
        words.truncate(main);
        (named == file).then(|| (process.path(), words))
    })
}
