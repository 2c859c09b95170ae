//! Tests switch plans on the Apache tarball and Kafka layouts. `compat-tests/managers` covers dpkg and running servers.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use super::installation::{Installation, Layout};
use super::plan;
use super::scripts::Paddock;
use super::step::{FileStep, kept, unfinished};

/// Imitates ZooKeeper's `zkServer.sh`, which sources `java.env` and sets its own flags.
const SERVER: &str = "#!/bin/sh\nZOOBINDIR=${0%/*}\n. \"$ZOOBINDIR/../conf/java.env\"\n# -Djute.maxbuffer=1\n\
                      echo -Dzookeeper.superUser=x >/dev/null\n\
                      A=1 echo java -Dzookeeper.log.dir=x -Dzookeeper.datadir.autocreate=false -Dzookeeper.jmx.log4j.disable=$JMXLOG4J\n";

struct Site {
    root: TempDir,
    paddock: Paddock,
}

impl Site {
    /// Installs a fake Paddock `zkServer.sh` that prints its arguments, in a directory whose name contains shell metacharacters.
    fn new(files: &[(&str, &str)]) -> Self {
        let root = TempDir::new().unwrap();
        let own = root.path().join("it's $HOME `a` \"b\"");
        let site = Self { paddock: Paddock::new(&own.join("paddock"), &own).unwrap(), root };
        site.put(own.join("zkServer.sh"), "printf '%s|' paddock \"${PADDOCK##*/}\" \"${PADDOCK_ZOOBINDIR##*/}\" \"$@\"\n");
        files.iter().for_each(|(name, text)| site.put(name, text));
        site
    }

    fn apache() -> Self {
        let site = Self::new(&[("bin/zkServer.sh", SERVER), ("bin/real", "cli"), ("lib/zookeeper.jar", "jar"), ("conf/java.env", "A=1")]);
        symlink("real", site.path("bin/zkCli.sh")).unwrap();
        site
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.root.path().join(name)
    }

    /// Writes a new file, as a package manager does.
    fn put(&self, name: impl AsRef<Path>, text: &str) {
        let new = self.path("new");
        fs::write(&new, text).unwrap();
        fs::set_permissions(&new, Permissions::from_mode(0o750)).unwrap();
        fs::create_dir_all(self.path(&name).parent().unwrap()).unwrap();
        fs::rename(new, self.path(name)).unwrap();
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn plan(&self, to_paddock: bool) -> std::io::Result<Vec<FileStep>> {
        let installation = Installation::find(Some(self.root.path()), None)?;
        if to_paddock { plan::to_paddock(&installation, &self.paddock) } else { plan::to_java(&installation) }
    }

    fn switch(&self, to_paddock: bool) {
        self.plan(to_paddock).unwrap().iter().for_each(|step| step.take().unwrap());
        assert_eq!(self.plan(to_paddock).unwrap().len(), 0);
    }

    /// Inode, mode, time and content of each file.
    fn files(&self) -> BTreeMap<PathBuf, (u64, u32, i64, Vec<u8>)> {
        let entries = ["bin", "conf", "lib"].into_iter().flat_map(|dir| self.path(dir).read_dir().unwrap()).flatten();
        let state = |path: &Path, about: fs::Metadata| (about.ino(), about.mode(), about.mtime_nsec(), fs::read(path).unwrap());
        entries.map(|entry| (entry.path(), state(&entry.path(), entry.metadata().unwrap()))).collect()
    }

    fn start(&self) -> String {
        let output = Command::new("/bin/sh").arg(self.path("bin/zkServer.sh")).args(["start", "a b"]).output().unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }
}

#[test]
fn switch_and_rollback_both_succeed_after_a_kill_at_any_step() {
    let count = Site::apache().plan(true).unwrap().len();
    assert_eq!(count, 6);
    for done in 0..=count {
        for (first, second) in [(true, true), (true, false), (false, true), (false, false)] {
            let site = Site::apache();
            let before = site.files();
            if !first {
                site.switch(true);
            }
            site.plan(first).unwrap().iter().take(done).for_each(|step| step.take().unwrap());
            fs::write(unfinished(&site.path("bin/zkServer.sh")), "half").unwrap();
            site.switch(second);
            assert_eq!(site.text("bin/zkCli.sh").contains("paddock"), second);
            assert_eq!(site.text("bin/real"), "cli");
            site.switch(false);
            assert_eq!(site.files(), before, "{done} {first} {second}");
        }
    }
}

#[test]
fn the_switch_survives_a_zookeeper_update_and_rollback_restores_the_updated_script() {
    for switches_again in [false, true] {
        let site = Site::apache();
        site.switch(true);
        assert_eq!(site.start(), "paddock|paddock|bin|start|a b|");
        let newer = SERVER.replace("echo java", "echo newer");
        site.put("bin/zkServer.sh", &newer);
        assert_eq!(site.start(), "paddock|paddock|bin|start|a b|");
        if switches_again {
            site.switch(true);
        }
        site.switch(false);
        assert!(site.start().starts_with("newer"));
        assert!(!kept(&site.path("bin/zkServer.sh")).exists());
    }
}

#[test]
fn java_env_keeps_its_mode_and_edits_and_is_removed_only_if_the_switch_created_it() {
    let site = Site::apache();
    site.switch(true);
    assert_eq!(site.path("conf/java.env").metadata().unwrap().mode() & 0o777, 0o750);
    site.put("conf/java.env", &format!("B=2\n{}\nC=3\n", site.text("conf/java.env")));
    site.switch(false);
    assert_eq!(site.text("conf/java.env"), "B=2\nA=1\nC=3\n");
    fs::remove_file(site.path("conf/java.env")).unwrap();
    site.switch(true);
    site.switch(false);
    assert_eq!(site.path("conf").read_dir().unwrap().count(), 0);
}

#[test]
fn rollback_restores_a_custom_configuration_directory() {
    let site = Site::apache();
    site.put("other/java.env", "B=2");
    let before = site.files();
    let installation = Installation::find(Some(site.root.path()), Some(&site.path("other"))).unwrap();
    plan::to_paddock(&installation, &site.paddock).unwrap().iter().for_each(|step| step.take().unwrap());
    assert!(site.text("other/java.env").contains("exec") && site.plan(true).unwrap().is_empty());
    site.switch(false);
    assert_eq!((site.text("other/java.env"), site.files()), ("B=2".into(), before));
}

#[test]
fn a_flag_in_an_edited_script_stops_the_switch_until_paddock_gets_it() {
    for flag in ["java.security.auth.login.config=/x", "jute.maxbuffer=$SIZE", "zookeeper.sessionRequireClientSASLAuth=true"] {
        let script = format!("export KAFKA_OPTS=\"-Dlog4j.configuration=x -D{flag}\"\n");
        let site = Site::new(&[("bin/zookeeper-server-start.sh", &script), ("config/zookeeper.properties", "")]);
        assert_eq!(Installation::find(Some(&site.path("bin")), None).unwrap().layout, Layout::Kafka);
        let error = site.plan(true).unwrap_err().to_string();
        assert!(error.contains(flag.split('=').next().unwrap()) && error.contains("config/java.env"), "{error}");
        site.put("config/java.env", &format!("SERVER_JVMFLAGS=-D{flag}\n"));
        site.switch(true);
    }
}

#[test]
fn an_unsupported_installation_is_refused_with_the_reason() {
    let error = |site: &Site, to_paddock| site.plan(to_paddock).unwrap_err().to_string();
    assert!(error(&Site::new(&[]), true).contains("has neither bin/zkServer.sh"));
    let own = Site::new(&[("bin/zkServer.sh", ""), ("bin/zkEnv.sh", include_str!("../../../../bin/zkEnv.sh"))]);
    assert!(error(&own, true).contains("Paddock's own scripts"));
    let site = Site::apache();
    site.switch(true);
    fs::remove_file(kept(&site.path("bin/zkServer.sh"))).unwrap();
    assert!(error(&site, false).contains("install ZooKeeper again"));
    site.put("conf/java.env", &site.text("conf/java.env").replace("# End", "# Other"));
    assert!(error(&site, false).contains("delete the rest"));
}

#[test]
fn an_unknown_security_key_stops_only_the_first_switch() {
    for (name, text) in [("conf/zoo.cfg", "ssl.future=1"), ("conf/java.env", "SERVER_JVMFLAGS=\"$A -Dzookeeper.ssl.future=$B\"")] {
        let site = Site::apache();
        let check = |accepted: &[String]| super::check_protections(&Installation::find(Some(site.root.path()), None)?, accepted);
        site.put("conf/zookeeper-env.sh", "JVMFLAGS='-Dzookeeper.client.secure=true -Dzookeeper.sasl.client.canonicalize.hostname=false'");
        assert_eq!(check(&[]).unwrap(), "");
        site.put(name, text);
        assert!(check(&[]).unwrap_err().to_string().contains("ssl.future"));
        assert_eq!(check(&["ssl.future".to_owned()]).unwrap(), "");
        site.switch(true);
        assert!(check(&[]).unwrap().starts_with("Warning: Paddock would ignore the unknown key ssl.future"));
    }
}
