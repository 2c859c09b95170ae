//! Finds JVM flags of the local server process that its successor would not inherit.
//!
//! Such flags come from a systemd unit or an edited start script, which no other check reads.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::{Path, PathBuf};

use paddock_config as config;
use procfs::process::{Process, all_processes};

use super::args::{Plan, Target};
use super::finding::{Level, Report};
use super::protections::is_accepted;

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
/// The values that disable a protection which is on by default.
const WEAKENING: [(&str, &str); 5] = [
    ("skipACL", "yes"),
    ("ssl.clientAuth", "none"),
    ("ssl.clientAuth", "want"),
    ("ssl.hostnameVerification", "false"),
    ("ssl.quorum.clientHostnameVerification", "false"),
];

/// Warns that the flags cannot be compared, because no visible server process runs with `file`.
pub(crate) fn report_invisible(file: &Path, report: &mut Report) {
    let text = format!(
        "not checked: no visible server runs with {}, so a protection that only a flag enables may be lost. Run the check as the \
         server's user, on its host or in its container, with the file that the server was started with",
        file.display()
    );
    report.add(Level::Caution, ABOUT, text);
}

/// Reports each setting of the JVM that Paddock would not get from the configuration `file` or from `environment`.
pub(crate) fn judge(jvm: &RunningJvm, file: &Path, environment: &[(String, String)], plan: &Plan, report: &mut Report) {
    let Ok(examined) = config::examine(file, environment) else { return };
    if !examined.values.contains_key(MEMORY) && !examined.notices.iter().any(|notice| notice.key == MEMORY) {
        judge_heap(file, &jvm.arguments, report);
    }
    // `settings` reports the flags that `environment` has too.
    let given = config::jvm_properties(environment);
    let options = jvm.arguments.iter().filter(|argument| !argument.starts_with("-D")).filter_map(|argument| argument.split('=').next());
    let options = options.filter(|option| !config::has_jvm_option(environment, option)).map(str::to_owned);
    let properties = jvm.properties.keys().filter(|name| !given.contains_key(*name)).map(|name| format!("-D{name}"));
    for flag in options.chain(properties) {
        if let Some(why) = config::why_flag_is_ignored(&flag) {
            report.add(Level::Caution, ABOUT, format!("ZooKeeper runs with {flag}, which Paddock ignores: {why}"));
        }
    }
    if jvm.variables.is_empty() {
        let text = "not checked: flags in the environment of ZooKeeper's process, such as JAVA_TOOL_OPTIONS. Run the check as its user";
        report.add(Level::Caution, ABOUT, text);
    }
    compare(jvm, file, environment, plan, report);
}

/// Reports the flags of the running `process` that its successor would not get from `file` and `environment`, and the reverse if that
/// disables a protection. No value is printed, because any may be a password.
pub(crate) fn compare(process: &RunningJvm, file: &Path, environment: &[(String, String)], plan: &Plan, report: &mut Report) {
    let Ok(examined) = config::examine(file, environment) else { return };
    let Ok(lines) = config::examine(file, &[]) else { return };
    let (old, new) = if plan.target == Target::Paddock { ("ZooKeeper", "Paddock") } else { ("Paddock", "ZooKeeper") };
    let given = config::jvm_properties(environment);
    // In both products, a line of the file overrides a property with the prefix `zookeeper.`.
    let key_of =
        |name: &'_ str| config::key_of_property(name).filter(|key| *key == name || !lines.values.contains_key(*key)).map(str::to_owned);
    let mut add = |key: &str, protects: bool, text: String| {
        if protects && !is_accepted(key, &plan.accepted_keys) {
            report.add(Level::Stop, ABOUT, format!("{text}, or pass --accept-key {key}"));
        } else {
            report.add(Level::Caution, ABOUT, text);
        }
    };
    let mut has_autocreate_variable = false;
    for (name, value) in &process.properties {
        // Skip keys that `config::remark` warns about, such as log.dir, because they would have no effect anyway. `protections` reports
        // those that are unknown.
        let Some(key) = key_of(name).filter(|key| config::remark(key, value).is_none()) else { continue };
        match if plan.target == Target::Paddock { examined.values.get(&key) } else { given.get(name) } {
            _ if plan.target == Target::Java && key.starts_with("paddock.") => {}
            Some(next) if process.means_the_same(value, next) => {}
            Some(_) => {
                let text = format!("{old} runs with -D{name}, but {new} would get another value: make the two agree");
                add(&key, config::is_security_key(&key) || key.starts_with("superUser"), text);
            }
            None if key == "datadir.autocreate" && process.variable(NO_AUTOCREATE).is_some() => has_autocreate_variable = true,
            None => {
                let text = format!("{old} runs with -D{name}, which {new} would not get: add it to JVMFLAGS in java.env");
                add(&key, is_protection(&key, value), text);
            }
        }
    }
    for (name, value) in given.iter().filter(|(name, _)| !process.properties.contains_key(*name)) {
        if let Some(key) = key_of(name).filter(|key| is_weakening(key, value)) {
            add(&key, true, format!("{new} would get -D{name}, which disables a protection that {old} runs with: remove the flag"));
        }
    }
    if has_autocreate_variable {
        let text = format!("-Dzookeeper.datadir.autocreate comes from {NO_AUTOCREATE}, which {new}'s zkServer.sh also reads");
        report.add(Level::Fact, ABOUT, text);
    }
}

fn is_weakening(key: &str, value: &str) -> bool {
    WEAKENING.iter().any(|(name, weak)| [key, &key.replace("ssl.quorum.", "ssl.")].contains(name) && value.eq_ignore_ascii_case(weak))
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

/// The local ZooKeeper process, or the Paddock process in its place, which reads JVM flags from its environment.
pub(crate) struct RunningJvm {
    /// The arguments before the main class.
    arguments: Vec<String>,
    /// The process's environment, which is empty if another user owns the process.
    pub variables: Vec<(String, String)>,
    /// The working directory.
    dir: PathBuf,
    /// The system properties from the arguments, from `@` files, and from the variables that a JVM reads itself.
    pub properties: BTreeMap<String, String>,
}

impl RunningJvm {
    /// The JVM that runs with `file`, if such a process can be seen.
    pub(crate) fn find(file: &Path) -> Option<Self> {
        let file = file.canonicalize().ok()?;
        all_processes().ok()?.flatten().find_map(|process| {
            let mut arguments = words(&process, "cmdline")?;
            let main = arguments.iter().position(|word| MAIN_CLASSES.contains(&word.as_str()))?;
            let dir = working_directory(&process);
            let named = dir.join(arguments.get(main + 1)?).canonicalize().ok()?;
            arguments.truncate(main);
            (named == file).then(|| Self::new(arguments, &words(&process, "environ").unwrap_or_default(), &dir))
        })
    }

    /// The Paddock server that runs with `file`, if such a process and its environment can be seen.
    pub(crate) fn find_paddock(file: &Path) -> Option<Self> {
        let file = file.canonicalize().ok()?;
        all_processes().ok()?.flatten().find_map(|process| {
            let arguments = words(&process, "cmdline")?;
            let dir = working_directory(&process);
            let is_file = |word: &String| dir.join(word).canonicalize().is_ok_and(|named| named == file);
            if arguments.get(1)? != "server" || !arguments[2..].iter().any(is_file) {
                return None;
            }
            let found = Self::new(Vec::new(), &words(&process, "environ")?, &dir);
            Some(Self { properties: config::jvm_properties(&found.variables), ..found })
        })
    }

    /// Whether this process's `value` and its successor's are the same text, the same boolean, or names of the same file.
    fn means_the_same(&self, value: &str, next: &str) -> bool {
        let file = |name: &str| self.dir.join(name).canonicalize().ok();
        value == next
            || ["true", "false"].iter().any(|word| value.eq_ignore_ascii_case(word) && next.eq_ignore_ascii_case(word))
            || file(value).is_some_and(|own| Some(own) == file(next))
    }

    fn new(arguments: Vec<String>, environ: &[String], dir: &Path) -> Self {
        let pair = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let variables: Vec<_> = environ.iter().filter_map(|entry| entry.split_once('=')).map(pair).collect();
        let of_variable = |name: &str| config::jvm_properties(&Vec::from_iter(variables.iter().filter(|found| found.0 == name).cloned()));
        let mut properties = of_variable("JAVA_TOOL_OPTIONS");
        properties.extend(of_variable("JDK_JAVA_OPTIONS"));
        for argument in &arguments {
            if let Some(flag) = argument.strip_prefix("-D") {
                properties.extend([pair(flag.split_once('=').unwrap_or((flag, "")))]);
            } else if let Some(file) = argument.strip_prefix('@') {
                properties.extend(config::jvm_properties(&[pair(("JDK_JAVA_OPTIONS", &format!("\"@{}\"", dir.join(file).display())))]));
            }
        }
        properties.extend(of_variable("_JAVA_OPTIONS"));
        Self { arguments, variables, dir: dir.to_owned(), properties }
    }

    /// The value of an environment variable, unless it is empty.
    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.iter().find(|(found, value)| found == name && !value.is_empty()).map(|(_, value)| value.as_str())
    }

    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(String::as_str)
    }
}

/// The link is not resolved, because its target may be a path in another mount namespace.
fn working_directory(process: &Process) -> PathBuf {
    format!("/proc/{}/cwd", process.pid).into()
}

/// Reads a file whose entries end with a zero byte. `Process::cmdline` would fail for a JVM with an argument that is not UTF-8.
fn words(process: &Process, file: &str) -> Option<Vec<String>> {
    let mut bytes = Vec::new();
    process.open_relative(file).ok()?.read_to_end(&mut bytes).ok()?;
    Some(bytes.split(|byte| *byte == 0).map(|word| String::from_utf8_lossy(word).into_owned()).collect())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::fixtures;
    use super::*;

    #[test]
    fn properties_come_from_arguments_files_and_the_jvms_own_variables() {
        let dir = tempfile::tempdir().expect("a folder");
        fs::write(dir.path().join("flags"), "-Dfile=1").expect("writable");
        let arguments = ["-Dargument=a b", "-Dtool=argument", "-Dlast=argument", "@flags"].map(str::to_owned);
        let environ = ["JAVA_TOOL_OPTIONS=-Dtool=1 -Dvariable=1", "_JAVA_OPTIONS=-Dlast=1", "JVMFLAGS=-Dunread=1"].map(str::to_owned);
        let jvm = RunningJvm::new(arguments.into(), &environ, dir.path());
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
            judge(
                &RunningJvm::new(vec![format!("-Dzookeeper.{flag}")], &[], Path::new("/")),
                file.path(),
                &[],
                &fixtures::plan(Target::Paddock),
                &mut report,
            );
            assert!(report.is_go() == is_go && report.to_string().contains("would not get"), "{report}");
        }
    }

    #[test]
    fn the_values_of_flags_are_compared_and_never_printed() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("zoo.cfg");
        fs::write(&file, "ssl.crl=true").expect("writable");
        let absolute = format!("ssl.trustStore.location={}", file.display());
        for (own, next, expected) in [
            ("enforce.auth.enabled=true", "enforce.auth.enabled=false", Some(Level::Stop)),
            ("ssl.trustStore.location=other", &absolute, Some(Level::Stop)),
            ("ssl.keyStore.password=hidden1", "ssl.keyStore.password=hidden2", Some(Level::Stop)),
            ("log.dir=/a", "skipACL=yes", Some(Level::Stop)),
            ("snapCount=5", "snapCount=6", Some(Level::Caution)),
            ("ssl.protocol=TLSv1.3", "ssl.protocol=TLSv1.2", Some(Level::Caution)),
            ("ssl.trustStore.location=zoo.cfg", &absolute, None),
            ("enforce.auth.enabled=TRUE", "enforce.auth.enabled=true", None),
            ("ssl.crl=true", "ssl.crl=false", None),
            ("skipACL=yes", "skipACL=yes", None),
        ] {
            for target in [Target::Paddock, Target::Java] {
                let process = RunningJvm::new(vec![format!("-Dzookeeper.{own}")], &[], dir.path());
                let plan = Plan { accepted_keys: vec!["ssl.protocol".to_owned()], ..fixtures::plan(target) };
                let mut report = Report::default();
                compare(&process, &file, &[("SERVER_JVMFLAGS".to_owned(), format!("-Dzookeeper.{next}"))], &plan, &mut report);
                assert_eq!(report.findings.iter().map(|finding| finding.level).max(), expected, "{own}: {report}");
                assert!(!report.to_string().contains("hidden"), "{report}");
            }
        }
    }

    #[test]
    fn flags_that_paddock_ignores_and_an_unreadable_environment_are_named() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let flags = ["-Djava.security.properties=/hidden", "-Djdk.tls.server.protocols=TLSv1.3", "-Duser.dir=/"];
        let warnings = |environ: &[String], environment: &[(String, String)]| {
            let jvm = RunningJvm::new(flags.map(str::to_owned).into(), environ, Path::new("/"));
            let mut report = Report::default();
            judge(&jvm, file.path(), environment, &fixtures::plan(Target::Paddock), &mut report);
            report.to_string()
        };
        let report = warnings(&[], &[]);
        for part in ["-Djava.security.properties, which", "-Djdk.tls.server.protocols, which", "JAVA_TOOL_OPTIONS", "warnings: 3"] {
            assert!(report.contains(part), "{report}");
        }
        assert_eq!(warnings(&["LANG=C".to_owned()], &[("JVMFLAGS".to_owned(), flags.join(" "))]), "go\n");
    }
}
