//! An installed ZooKeeper: its layout, and the files by which its server is started.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use procfs::process::{Process, all_processes};

use super::{at, dpkg, exists, read, scripts, step};
use crate::commands::manage::env_files;
use crate::config;
use crate::console::identity::{self, User};
use crate::console::{bounded, guarded, trust};
use crate::migrate::Release;

/// The usual ZooKeeper directories of Bigtop, Ambari's stacks, Debian, and the ZooKeeper and Kafka tarballs.
const USUAL_DIRS: [&str; 6] = [
    "/usr/lib/zookeeper",
    "/usr/bigtop/current/zookeeper-server",
    "/usr/hdp/current/zookeeper-server",
    DEBIAN_DIR,
    "/opt/zookeeper",
    "/opt/kafka",
];
const DEBIAN_DIR: &str = "/usr/share/zookeeper";
pub(crate) const DEBIAN_CONF: &str = "/etc/zookeeper/conf";
const DEBIAN_INIT_SCRIPT: &str = "/etc/init.d/zookeeper";
/// Only some releases of the `zookeeperd` package include a systemd unit.
const DEBIAN_UNIT: &str = "/lib/systemd/system/zookeeper.service";
const DEBIAN_DROP_IN: &str = "/etc/systemd/system/zookeeper.service.d/paddock.conf";
const NAMED_CONFS: &str = ".paddock-config-dirs";
/// Confluent's packages name Kafka's scripts without `.sh`.
const KAFKA_NAMES: [&str; 2] = [scripts::OF_KAFKA, "zookeeper-server-start"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Layout {
    /// Apache's tarball, and Bigtop and Ambari, whose wrappers call its scripts.
    Apache,
    /// The service runs Java itself, and `zkEnv.sh` is a link to `conf/environment`.
    Debian,
    Kafka,
}

#[derive(Debug)]
pub(crate) struct Installation {
    pub layout: Layout,
    /// The canonical path of the script directory.
    pub bin: PathBuf,
    /// The canonical configuration directories: all that were ever passed to `--config-dir`, followed by the installation's own.
    pub confs: Vec<PathBuf>,
    /// The content that the file `named_confs` should have.
    pub named: Vec<u8>,
    /// Each script, with the name of the Paddock script that replaces it. The first one starts the server.
    pub scripts: Vec<(PathBuf, &'static str)>,
    /// The files that define the service, each with its replacement text. dpkg treats them as conffiles, which cannot be diverted.
    pub services: Vec<(PathBuf, &'static str)>,
    pub is_of_dpkg: bool,
}

impl Installation {
    /// Finds the installation in `dir`, or else the only installation in the usual directories.
    pub(crate) fn find(dir: Option<&Path>, conf: Option<&Path>) -> io::Result<Self> {
        let bin = match dir {
            Some(dir) => bin_of(dir).ok_or_else(|| {
                let names = format!("neither bin/{} nor bin/{}", scripts::OF_ZOOKEEPER[0], scripts::OF_KAFKA);
                io::Error::other(format!("{} has {names}: specify the directory in which ZooKeeper or Kafka is installed", dir.display()))
            })??,
            None => only_usual_bin()?,
        };
        if read(&bin.join("zkEnv.sh"))?.is_some_and(|text| String::from_utf8_lossy(&text).contains("PADDOCK_ENV_READ")) {
            return Err(io::Error::other(format!("{} has Paddock's own scripts: specify ZooKeeper's directory", bin.display())));
        }
        let mut scripts: Vec<_> = scripts::OF_ZOOKEEPER.iter().map(|name| (bin.join(name), *name)).collect();
        let (layout, dirs) = if !is_script(&scripts[0].0) {
            scripts = KAFKA_NAMES.iter().map(|name| (bin.join(name), scripts::OF_KAFKA)).collect();
            (Layout::Kafka, vec!["../config", "../etc/kafka", "../../etc/kafka"])
        } else if bin.parent() == Some(Path::new(DEBIAN_DIR)) && !bin.join("zkEnv.sh").symlink_metadata().is_ok_and(|env| env.is_file()) {
            (Layout::Debian, vec![DEBIAN_CONF])
        } else {
            (Layout::Apache, vec!["../conf", "../etc/zookeeper"])
        };
        scripts.retain(|(path, _)| is_script(path));
        let given = conf.map(|conf| guarded::canonicalize(conf).map_err(at(conf))).transpose()?;
        let named: BTreeSet<_> = earlier_confs(&bin.join(NAMED_CONFS), given.as_deref())?.into_iter().chain(given).collect();
        let own = dirs.iter().map(|dir| bin.join(dir)).find_map(|path| Some((path.canonicalize().ok()?, path)));
        let own = match own.filter(|(own, _)| !named.contains(own)) {
            // Only this layout writes to the directory.
            Some((_, path)) if layout == Layout::Apache => Some(
                guarded::canonicalize(&path).map_err(|error| io::Error::other(format!("{}: {error} with --config-dir", path.display())))?,
            ),
            other => other.map(|(own, _)| own),
        };
        let confs = named.iter().cloned().chain(own).collect();
        let named = named.iter().flat_map(|path| [path.as_os_str().as_bytes(), b"\0"].concat()).collect();
        let services = if layout == Layout::Debian { debian_services() } else { Vec::new() };
        let is_of_dpkg = scripts.first().is_some_and(|(path, _)| dpkg::owns(path));
        Ok(Self { layout, bin, confs, named, scripts, services, is_of_dpkg })
    }

    /// The ZooKeeper releases of the installed jars, which have names such as `zookeeper-3.4.6.2.6.5.0-292.jar`.
    pub(crate) fn releases(&self) -> BTreeSet<Release> {
        let dirs: &[&str] = match self.layout {
            Layout::Apache => &["..", "../lib", "../share/zookeeper"],
            Layout::Debian => &["/usr/share/java"],
            Layout::Kafka => &["../libs", "../share/java/kafka"],
        };
        let release_of = |entry: fs::DirEntry| -> Option<Release> {
            let name = entry.file_name();
            let version = name.to_str()?.strip_prefix("zookeeper-")?.strip_suffix(".jar")?;
            Vec::from_iter(version.split(['.', '-']).take(3)).join(".").parse().ok()
        };
        dirs.iter().filter_map(|dir| fs::read_dir(self.bin.join(dir)).ok()).flatten().flatten().filter_map(release_of).collect()
    }

    /// Whether an earlier switch has replaced the start script. The saved copy survives an update of ZooKeeper, but not a rollback.
    pub(crate) fn was_switched(&self) -> bool {
        self.scripts.first().is_some_and(|(path, _)| exists(&step::kept(path)))
    }

    /// The file that lists the directories passed to `--config-dir`, so that a rollback finds all of them.
    pub(crate) fn named_confs(&self) -> PathBuf {
        self.bin.join(NAMED_CONFS)
    }

    /// The `java.env` files that ZooKeeper's scripts source before they start Java. Symlinks are skipped, because their targets may be
    /// shared with other software.
    pub(crate) fn java_envs(&self) -> impl Iterator<Item = PathBuf> {
        self.confs.iter().map(|conf| conf.join("java.env")).filter(|path| self.layout == Layout::Apache && !path.is_symlink())
    }

    pub(crate) fn effect_of_update(&self) -> &'static str {
        if self.is_of_dpkg {
            "A package upgrade updates only the saved ZooKeeper scripts, and Paddock stays in place."
        } else if self.java_envs().next().is_some() {
            "An update brings ZooKeeper's scripts back. They read java.env, which hands over to Paddock."
        } else {
            "An update brings the old scripts back, which start ZooKeeper: run this command again before the next start."
        }
    }

    /// The environment files that Paddock reads. Those of a named directory come last, so that their values take precedence.
    pub(crate) fn env_files(&self) -> impl Iterator<Item = PathBuf> {
        let files = self.confs.iter().rev().flat_map(|conf| env_files::names_in(conf).into_iter().map(|name| conf.join(name)));
        files.chain((self.layout == Layout::Debian).then(|| "/etc/default/zookeeper".into()))
    }

    /// The files that may give ZooKeeper flags that Paddock does not get. Some may not exist.
    pub(crate) fn bypassed_scripts(&self) -> impl Iterator<Item = PathBuf> {
        let sourced = match self.layout {
            Layout::Apache => &["zkEnv.sh", "../libexec/zkEnv.sh"][..],
            Layout::Debian => &[],
            Layout::Kafka => &["kafka-run-class.sh", "kafka-run-class"],
        };
        let replaced = self.scripts.iter().take(1).chain(&self.services).map(|(path, _)| path.clone());
        sourced.iter().map(|name| self.bin.join(name)).chain(replaced)
    }

    /// The saved copy of Debian's init script, if the package was purged. Restoring the copy would bring back a removed service.
    pub(crate) fn orphaned_copy(&self) -> Option<PathBuf> {
        let script = Path::new(DEBIAN_INIT_SCRIPT);
        (self.layout == Layout::Debian && !exists(script)).then(|| step::kept(script))
    }

    /// Fails if a script that will no longer run contains a setting, which could be the one that requires authentication.
    pub(crate) fn check_edited_flags(&self) -> io::Result<()> {
        let mut known = BTreeSet::new();
        for file in self.env_files() {
            known.extend(settings_in(&file)?);
        }
        for script in self.bypassed_scripts() {
            if let Some(name) = settings_in(&script)?.difference(&known).next() {
                let file =
                    self.confs.first().map_or("java.env beside the configuration (--config-dir)".into(), |conf| conf.join("java.env"));
                let remedy = format!("copy the flag into {}, as SERVER_JVMFLAGS=\"$SERVER_JVMFLAGS -D{name}=VALUE\"", file.display());
                return Err(io::Error::other(format!("{} sets -D{name}, which Paddock would not get: {remedy}", script.display())));
            }
        }
        Ok(())
    }

    /// Returns the process id of a running Paddock server that these scripts started.
    pub(crate) fn running_paddock(&self) -> Option<String> {
        // `Process::cmdline` fails if any argument, such as the path of zoo.cfg, is not UTF-8.
        let is_server = |process: &Process| {
            let mut words = Vec::new();
            let is_read = process.open_relative("cmdline").is_ok_and(|mut file| io::Read::read_to_end(&mut file, &mut words).is_ok());
            is_read && words.split(|byte| *byte == 0).nth(1) == Some(b"server")
        };
        let bin_dir = |process: &Process| Path::new(process.environ().ok()?.get(OsStr::new("PADDOCK_ZOOBINDIR"))?).canonicalize().ok();
        let mut servers = all_processes().ok()?.flatten().filter(is_server);
        servers.find(|process| bin_dir(process).is_some_and(|dir| dir == self.bin)).map(|process| process.pid.to_string())
    }
}

/// Reads the list of directories. If another user can write the list, root accepts only that user's directories and `given`.
fn earlier_confs(list: &Path, given: Option<&Path>) -> io::Result<Vec<PathBuf>> {
    let file = match guarded::open_with(list, fs::File::options().read(true)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        opened => opened.map_err(at(list))?,
    };
    let author = trust::untrusted_writer(&file.metadata()?).filter(|_| identity::is_protected());
    let bytes = bounded::read(&file, bounded::SETTINGS_BYTES_MAX).map_err(at(list))?;
    let check = |path: &Path| {
        let dir = guarded::canonicalize(path).map_err(at(path))?;
        let owner = User::owning(&guarded::metadata(&dir)?).map(|owner| owner.uid);
        match author.filter(|author| Some(author.uid) != owner && given != Some(&dir)) {
            Some(author) => Err(io::Error::other(format!(
                "user {} can write {}, which names another user's directory: if {} is right, pass it with --config-dir",
                author.uid,
                list.display(),
                dir.display()
            ))),
            None => Ok(dir),
        }
    };
    bytes.split(|byte| *byte == 0).map(|path| Path::new(OsStr::from_bytes(path))).filter(|path| path.exists()).map(check).collect()
}

fn is_script(path: &Path) -> bool {
    exists(path) || exists(&step::kept(path))
}

/// `dir` may also be `bin` itself.
fn bin_of(dir: &Path) -> Option<io::Result<PathBuf>> {
    let has_script = |bin: &PathBuf| KAFKA_NAMES.iter().chain(&scripts::OF_ZOOKEEPER[..1]).any(|name| is_script(&bin.join(name)));
    [dir.join("bin"), dir.to_owned()].into_iter().find(has_script).map(|bin| guarded::canonicalize(&bin).map_err(at(&bin)))
}

fn only_usual_bin() -> io::Result<PathBuf> {
    let found: BTreeSet<PathBuf> = USUAL_DIRS.iter().filter_map(|dir| bin_of(Path::new(dir))).collect::<io::Result<_>>()?;
    let names: Vec<_> = found.iter().map(|bin| bin.display().to_string()).collect();
    match found.first() {
        Some(bin) if found.len() == 1 => Ok(bin.clone()),
        Some(_) => Err(io::Error::other(format!("found ZooKeeper scripts in {}: specify one of these directories", names.join(" and ")))),
        None => Err(io::Error::other(format!("there is no ZooKeeper in {}: specify its directory", USUAL_DIRS.join(", ")))),
    }
}

fn debian_services() -> Vec<(PathBuf, &'static str)> {
    let mut services = Vec::new();
    if exists(Path::new(DEBIAN_INIT_SCRIPT)) {
        services.push((DEBIAN_INIT_SCRIPT.into(), include_str!("zookeeper.init")));
    }
    if [DEBIAN_UNIT, DEBIAN_DROP_IN].iter().any(|path| exists(Path::new(path))) {
        services.push((DEBIAN_DROP_IN.into(), scripts::DROP_IN));
    }
    services
}

/// Returns the names of the `-D` flags in a script that affect Paddock. `datadir.autocreate` is excluded, because Paddock's scripts set it
/// as ZooKeeper's do.
fn settings_in(script: &Path) -> io::Result<BTreeSet<String>> {
    let text = String::from_utf8_lossy(&read(script)?.unwrap_or_default()).into_owned();
    // Skip `echo` lines, because ZooKeeper's script prints example TLS flags.
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#') && !line.starts_with("echo "));
    let flags = lines.flat_map(|line| line.split("-D").skip(1)).filter_map(|flag| flag.split_once('='));
    let counts = |(name, rest): &(&str, &str)| {
        let value = rest.split([' ', '\t', '"', '\'']).next().unwrap_or_default();
        // The value may be a shell variable, so also try typical values. The key has an effect if any is accepted without a remark.
        let has_effect = |key| [value, "true", "1048576"].iter().any(|value| config::remark(key, value).is_none());
        config::key_of_property(name).is_some_and(|key| key != "datadir.autocreate" && has_effect(key))
    };
    Ok(flags.filter(counts).map(|(name, _)| name.to_owned()).collect())
}
