//! Finds JVM flags of the local ZooKeeper process that Paddock would not inherit.
//!
//! Such flags come from a systemd unit or an edited start script, which no other check reads.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use paddock_config as config;

use super::finding::{Level, Report};

const ABOUT: &str = "JVM flags";
const MEMORY: &str = "paddock.memory";
/// Bigtop's wrapper sets this variable before it runs zkServer.sh.
const NO_AUTOCREATE: &str = "ZOO_DATADIR_AUTOCREATE_DISABLE";
const MAIN_CLASSES: [&str; 2] = ["org.apache.zookeeper.server.quorum.QuorumPeerMain", "org.apache.zookeeper.server.ZooKeeperServerMain"];
/// Without the value `true` of these keys, a server would admit clients that it now refuses. `ssl.` stands for `ssl.quorum.` too.
const PROTECTING_SWITCHES: [&str; 7] = [
    "sessionRequireClientSASLAuth",
    "enforce.auth.enabled",
    "ssl.crl",
    "ssl.ocsp",
    "ssl.clientHostnameVerification",
    "admin.forceHttps",
    "admin.needClientAuth",
];
/// The same for any value of these keys.
const PROTECTING_VALUES: [&str; 3] = ["ssl.server.trustStore.location", "ssl.enabledProtocols", "ssl.ciphersuites"];

/// Reports each setting of the JVM, if neither its configuration `file` nor `environment` has it.
pub fn judge(jvm: &RunningJvm, file: &Path, environment: &[(String, String)], report: &mut Report) {
    let Ok(examined) = config::examine(file, environment) else { return };
    if !examined.values.contains_key(MEMORY) && !examined.notices.iter().any(|notice| notice.key == MEMORY) {
        judge_heap(file, &jvm.arguments, report);
    }
    for flag in jvm.arguments.iter().filter_map(|argument| argument.split('=').next()) {
        if flag.starts_with("-javaagent:") && !config::has_jvm_option(environment, flag) {
            report.add(Level::Caution, ABOUT, format!("ZooKeeper runs with {flag}; Paddock runs no Java agent, and has its own /metrics"));
        }
    }
    for (name, value) in &jvm.properties {
        let Some(key) = config::key_of_property(name) else { continue };
        // Skip keys that `config::remark` warns about, such as log.dir, because they would have no effect anyway. `protections` reports
        // those that are unknown.
        if examined.values.contains_key(key) || config::remark(key, value).is_some() {
            continue;
        }
        if key == "datadir.autocreate" && jvm.variable(NO_AUTOCREATE).is_some() {
            report.add(Level::Fact, ABOUT, format!("-D{name} comes from {NO_AUTOCREATE}, which Paddock's zkServer.sh also reads"));
        } else {
            let level = if is_protection(key, value) { Level::Stop } else { Level::Caution };
            report.add(level, ABOUT, format!("ZooKeeper runs with -D{name}, which Paddock would not get: add it to JVMFLAGS in java.env"));
        }
    }
}

fn is_protection(key: &str, value: &str) -> bool {
    let key = key.replace("ssl.quorum.", "ssl.");
    (PROTECTING_SWITCHES.contains(&&*key) && value.eq_ignore_ascii_case("true"))
        || (PROTECTING_VALUES.contains(&&*key) && !value.is_empty())
}

/// Reports the warning that a server would log if it inherited the JVM's heap limit.
fn judge_heap(file: &Path, arguments: &[String], report: &mut Report) {
    let Some(flag) = arguments.iter().rfind(|flag| flag.starts_with("-Xmx") || flag.starts_with("-XX:MaxHeapSize=")) else { return };
    let Ok(examined) = config::examine(file, &[("JVMFLAGS".to_owned(), flag.clone())]) else { return };
    for notice in examined.notices.iter().filter(|notice| notice.key == MEMORY) {
        report.add(Level::Caution, ABOUT, format!("{MEMORY} {}", notice.text));
    }
}

/// The local ZooKeeper process.
pub struct RunningJvm {
    /// The arguments before the main class.
    arguments: Vec<String>,
    /// The process's environment, which is empty if another user owns the process.
    variables: Vec<(String, String)>,
    /// The system properties from the arguments, from `@` files, and from the variables that a JVM reads itself.
    pub properties: BTreeMap<String, String>,
}

impl RunningJvm {
    /// The JVM that runs with `file`, if such a process can be seen.
    pub fn find(file: &Path) -> Option<Self> {
        let file = file.canonicalize().ok()?;
        fs::read_dir("/proc").ok()?.flatten().find_map(|process| {
            let mut arguments = words(&process.path().join("cmdline"));
            let main = arguments.iter().position(|word| MAIN_CLASSES.contains(&word.as_str()))?;
            let folder = process.path().join("cwd");
            let named = folder.join(arguments.get(main + 1)?).canonicalize().ok()?;
            arguments.truncate(main);
            (named == file).then(|| Self::new(arguments, &words(&process.path().join("environ")), &folder))
        })
    }

    fn new(arguments: Vec<String>, environ: &[String], folder: &Path) -> Self {
        let pair = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let variables: Vec<_> = environ.iter().filter_map(|entry| entry.split_once('=')).map(pair).collect();
        let of_variable = |name: &str| config::jvm_properties(&Vec::from_iter(variables.iter().filter(|found| found.0 == name).cloned()));
        let mut properties = of_variable("JAVA_TOOL_OPTIONS");
        properties.extend(of_variable("JDK_JAVA_OPTIONS"));
        for argument in &arguments {
            if let Some(flag) = argument.strip_prefix("-D") {
                properties.extend([pair(flag.split_once('=').unwrap_or((flag, "")))]);
            } else if let Some(file) = argument.strip_prefix('@') {
                properties.extend(config::jvm_properties(&[pair(("JDK_JAVA_OPTIONS", &format!("\"@{}\"", folder.join(file).display())))]));
            }
        }
        properties.extend(of_variable("_JAVA_OPTIONS"));
        Self { arguments, variables, properties }
    }

    /// The value of an environment variable, unless it is empty.
    pub fn variable(&self, name: &str) -> Option<&str> {
        self.variables.iter().find(|(found, value)| found == name && !value.is_empty()).map(|(_, value)| value.as_str())
    }

    pub fn property(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(String::as_str)
    }
}

/// Reads a file of `/proc` whose entries end with a zero byte.
fn words(file: &Path) -> Vec<String> {
    fs::read(file).unwrap_or_default().split(|byte| *byte == 0).map(|word| String::from_utf8_lossy(word).into_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_come_from_arguments_files_and_the_jvms_own_variables() {
        let folder = tempfile::tempdir().expect("a folder");
        fs::write(folder.path().join("flags"), "-Dfile=1").expect("writable");
        let arguments = ["-Dargument=a b", "-Dtool=argument", "-Dlast=argument", "@flags"].map(str::to_owned);
        let environ = ["JAVA_TOOL_OPTIONS=-Dtool=1 -Dvariable=1", "_JAVA_OPTIONS=-Dlast=1", "JVMFLAGS=-Dunread=1"].map(str::to_owned);
        let jvm = RunningJvm::new(arguments.into(), &environ, folder.path());
        let found: Vec<String> = jvm.properties.iter().map(|(name, value)| format!("{name}={value}")).collect();
        assert_eq!(found, ["argument=a b", "file=1", "last=1", "tool=argument", "variable=1"]);
    }

    #[test]
    fn a_protection_that_only_the_jvm_has_stops_the_migration() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        for (flag, is_go) in
            [("ssl.quorum.crl=true", false), ("ssl.crl=false", true), ("ssl.enabledProtocols=TLSv1.3", false), ("snapCount=9", true)]
        {
            let mut report = Report::default();
            judge(&RunningJvm::new(vec![format!("-Dzookeeper.{flag}")], &[], Path::new("/")), file.path(), &[], &mut report);
            assert!(report.is_go() == is_go && report.to_string().contains("would not get"), "{report}");
        }
    }
}
