//! Tests that an installed ZooKeeper's settings either reach Paddock or produce a warning, through `paddock switch` and the scripts.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::launcher::PADDOCK;

/// Installs Paddock behind two symlinks, and a stub of ZooKeeper. The invalid `tickTime` makes a server exit after reporting its settings.
const INSTALL: &str = r#"mkdir -p first links zk/bin zk/conf etc
    cp -R "$SOURCE/bin" first; ln "$BINARY" first/bin/paddock || cp "$BINARY" first/bin/paddock
    ln -s first current; ln -s ../current/bin/paddock links/paddock
    echo 'exit 1' >zk/bin/zkServer.sh; chmod +x zk/bin/zkServer.sh; chmod 700 .
    printf 'dataDir=%s/data\nclientPort=0\ntickTime=x\n' "$PWD" >etc/zoo.cfg"#;

struct Host(TempDir);

impl Host {
    fn new() -> Self {
        let host = Self(TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).expect("a temporary directory"));
        host.run(INSTALL);
        host
    }

    /// Returns the standard output and standard error of a shell script.
    fn run(&self, script: &str) -> String {
        let mut shell = Command::new("/bin/sh");
        shell.arg("-c").arg(format!("exec 2>&1; PATH=$PWD/links:$PATH\n{script}")).current_dir(&self.0);
        let output = shell.env("SOURCE", env!("CARGO_MANIFEST_DIR")).env("BINARY", PADDOCK).output().expect("the shell runs");
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    #[track_caller]
    fn prints(&self, script: &str, part: &str, is_expected: bool) {
        let output = self.run(script);
        assert_eq!(output.contains(part), is_expected, "{part} in {script}:\n{output}");
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).expect("the directory is writable");
    }
}

#[test]
fn the_scripts_survive_an_upgrade_through_a_link() {
    for command in ["paddock", "current/bin/paddock", "cd current/bin; ./paddock"] {
        let host = Host::new();
        host.prints(&format!("root=$PWD; {command} switch \"$root/zk\" --yes"), "/current/bin/paddock", true);
        host.prints("mv first second; ln -sfn second current; zk/bin/zkServer.sh version", "Apache ZooKeeper, version", true);
    }
}

#[test]
fn the_environment_file_beside_zoo_cfg_is_read_or_reported_as_ignored() {
    let host = Host::new();
    host.write("etc/environment", "JAVA_OPTS=-Dzookeeper.paddock.store=marker\n");
    host.prints("paddock switch zk --config-dir etc --yes", "does not read", true);
    host.prints("echo ZOOMAIN=a >>etc/environment; paddock switch zk --yes", "does not read", false);
    let start = "zk/bin/zkServer.sh start-foreground etc/zoo.cfg";
    host.prints(start, "marker", true);
    host.prints(&format!("ZOOCFGDIR=zk/conf {start}"), "marker", true);
    host.prints(start, "are ignored", false);
    host.prints(&format!("echo A=1 >>zk/conf/java.env; {start}"), "pass --config etc", true);
    host.prints("zk/bin/zkServer.sh --config etc start-foreground", "are ignored", false);
}

#[test]
fn the_switch_names_both_logs() {
    let host = Host::new();
    host.run(r#"cp etc/zoo.cfg zk/conf; echo "ZOO_LOG_DIR='$PWD/out' JVMFLAGS=-Dzookeeper.audit.enable=true" >zk/conf/zookeeper-env.sh"#);
    for part in ["/out/zookeeper.log", "The audit log goes to", "/data/zookeeper_audit.log"] {
        host.prints("paddock switch zk --yes", part, true);
    }
    host.write("zk/conf/logback.xml", "\t<appender-ref ref=\"ROLLINGFILE\"/>\n");
    host.prints("zk/bin/zkServer.sh start-foreground 2>/dev/null; cat out/zookeeper.log", "tickTime", true);
    host.prints(
        "KAFKA_LOG4J_OPTS=-Dlog4j.configuration=a first/bin/zookeeper-server-start.sh etc/zoo.cfg",
        "-Dlog4j.configuration has no",
        true,
    );
}

#[test]
fn a_heap_limit_gets_a_warning_unless_another_limit_exists() {
    let host = Host::new();
    // Inside a cgroup with a memory limit, no command may warn.
    let limit = paddock::config::MemoryPlan::of(&paddock::config::Config::default()).memory_bytes.expect("Linux reports it");
    let is_unrestricted = host.run("grep MemTotal /proc/meminfo").contains(&format!(" {} kB", limit / 1024));
    host.write("zk/bin/zkEnv.sh", "ZK_SERVER_HEAP=\"${ZK_SERVER_HEAP:-1000}\"\nexport CLIENT_JVMFLAGS=-Xmx64m\n");
    host.run("cp etc/zoo.cfg zk/conf");
    let commands = ["paddock switch zk --yes", "zk/bin/zkServer.sh start-foreground", "paddock config zk/conf/zoo.cfg"];
    commands[..2].iter().for_each(|command| host.prints(command, "paddock.memory=1250MiB", is_unrestricted));
    host.write("zk/conf/zookeeper-env.sh", "export SERVER_JVMFLAGS=\"-Xmx256m\"\n");
    commands.iter().for_each(|command| host.prints(command, "paddock.memory=384MiB", is_unrestricted));
    host.prints("ulimit -d 2000000; paddock config zk/conf/zoo.cfg", "-Xmx", false);
    host.run("echo paddock.memory=384MiB >>zk/conf/zoo.cfg");
    commands.iter().for_each(|command| host.prints(command, "-Xmx", false));
}

#[test]
fn unquoted_flags_in_debians_environment_take_effect() {
    let host = Host::new();
    for (line, warns) in [
        ("JAVA_OPTS=-Xms1g FLAG", true),
        ("export JAVA_OPTS=$JAVA_OPTS\tFLAG -Xms1g # more\n", true),
        ("JAVA_OPTS=-Xms1g FLAG || true\n", true),
        ("JAVA_OPTS=-Xms1g FLAG\r\n", true),
        ("JAVA_OPTS='-Xms1g FLAG'\n", false),
        ("JAVA_OPTS=\"-Xms1g FLAG\"\n", false),
        ("JAVA_OPTS=FLAG OTHER=1 # -a\n", false),
    ] {
        host.write("etc/environment", &format!("ZOOMAIN=a\n{}", line.replace("FLAG", "-Dzookeeper.snapCount=77")));
        let output = host.run("paddock config etc/zoo.cfg; paddock config etc/zoo.cfg snapCount");
        assert!(output.ends_with("\n77\n") && !output.contains("has failed"), "{line}: {output}");
        assert_eq!(output.contains("environment:2: warning"), warns, "{line}: {output}");
    }
    host.write("etc/environment", "ZOOMAIN=a\nJAVA_OPTS=-Xms1g -Xmx1g\n. ./missing\n");
    host.prints("paddock config etc/zoo.cfg", "etc/environment:3: has failed", true);
}

#[test]
fn a_zookeeper_before_3_9_gets_the_lines_that_disable_snapshot_and_restore() {
    let host = Host::new();
    let switch = "paddock switch zk --config-dir etc --dry-run";
    let lines = "admin.snapshot.enabled=false and admin.restore.enabled=false";
    host.prints(&format!("mkdir zk/lib; touch zk/lib/zookeeper-3.9.6.jar zk/lib/zookeeper-jute-3.9.6.jar; {switch}"), lines, false);
    host.prints(&format!("touch zk/lib/zookeeper-3.8.4.7.1-2.jar; {switch}"), lines, true);
    host.prints(&format!("printf 'admin.%s.enabled=false\\n' snapshot restore >>etc/zoo.cfg; {switch}"), lines, false);
}
