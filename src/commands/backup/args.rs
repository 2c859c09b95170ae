//! Parses the arguments of `paddock backup` and `paddock restore`, and resolves them to a backup source or a restore target.

use std::fmt;
use std::path::{Path, PathBuf};

use clap::Args;

use super::past::go_back::SubtreeArguments;
use super::sources::in_step::Access;
use super::sources::leader::LeaderSearch;
use super::state::SnapshotSections;
use super::{BackupError, Result, now_ms};
use crate::client::admin_server::Address;
use crate::client::connect_args::{ConnectArguments, SessionArguments};
use crate::client::servers;
use crate::client::target::{self, Usage};
use crate::client::transport::Transport;
use crate::commands::locate::{ADMIN_VARIABLE, client_port, first_reachable, named_address};
use crate::history::records::quoted;
use crate::history::{Moment, parse_zxid};
use crate::storage::RecoveryOptions;
use crate::storage::directory::is_of_member;
use crate::times::Times;
use crate::{config, console, proto};

/// By default, a backup includes the log since the third newest snapshot, because a server retains three snapshots by default.
const HISTORY_DEFAULT: usize = 3;

const SERVER_HELP: &str = "Source: the ensemble with these client addresses. Its leader sends the data over its quorum port";

const EXAMPLES: &str = "\
EXAMPLES
  Nightly, on the host of a running or stopped server:
    paddock backup --config /etc/paddock/zoo.cfg --keep 7 /var/backups/zookeeper
  An ensemble, from any host:
    paddock backup --server zk1:2181,zk2:2181,zk3:2181 /var/backups/zookeeper
  A standalone Paddock or ZooKeeper 3.9 server, from any host through its AdminServer:
    paddock backup --admin-server http://zk1:8080 /var/backups/zookeeper

Each backup is a subdirectory of FOLDER. It appears when it is complete and verified, and is a data directory from which Paddock and
ZooKeeper can start. `paddock restore` restores it.

A standalone server without an AdminServer can only be backed up on its own machine, by --config or --data-dir.

With --config, the backup fails if the ensemble member reports on its client port that it is not in sync with the leader.

Without a source, PADDOCK_SERVER is used for --server, or else PADDOCK_ADMIN_SERVER for --admin-server.

With --server, the TLS options apply to both client and quorum ports. If their TLS settings differ, use --quorum.

Exit codes: 0 done, 1 failed, 2 wrong arguments.";

/// Backs up a Paddock or ZooKeeper server or ensemble, running or stopped.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES)]
#[command(group = clap::ArgGroup::new("source").args(["config", "data_dir", "quorum"]))]
#[command(mut_arg("server", |arg| arg.value_name("HOST:PORT,…").help(SERVER_HELP)))]
pub struct Arguments {
    /// The directory that holds the backups. It is created if it does not exist.
    pub folder: PathBuf,
    /// Source: the data directories in this zoo.cfg. It takes precedence over --admin-server.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Source: this data directory (dataDir).
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// With --data-dir: the directory of the transaction log (dataLogDir), if it is separate.
    #[arg(long, value_name = "DIR", requires = "data_dir")]
    pub data_log_dir: Option<PathBuf>,
    /// Source: the ensemble with these quorum addresses. Use it if the configured addresses cannot be reached from here.
    #[arg(long, value_name = "HOST:PORT,…")]
    pub quorum: Option<String>,
    /// Source: the AdminServer of Paddock or ZooKeeper 3.9, through its `snapshot` command. The first reachable URL is used.
    #[arg(long, value_name = "URL,…", conflicts_with_all = ["data_dir", "quorum"])]
    pub admin_server: Option<String>,
    /// After a successful backup, permanently deletes all but the N newest backups in FOLDER. An older backup is kept if it may have
    /// writes that were lost since, as after a restore or a recovery.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub keep: Option<u32>,
    /// From a data directory: the log since the Nth newest snapshot is included, so that the backup can be restored to any transaction since
    /// then. 0 leaves it out.
    #[arg(long, value_name = "N", default_value_t = HISTORY_DEFAULT)]
    pub history: usize,
    /// Prints the result as JSON.
    #[arg(long)]
    pub json: bool,
    /// The connection options.
    #[command(flatten)]
    pub connect: ConnectArguments,
}

const RESTORE_EXAMPLES: &str = "\
EXAMPLES
  One subtree, while the ensemble runs (docs/operating/deleted.md):
    paddock restore --config /etc/paddock/zoo.cfg --path /app --to-time \"10 minutes ago\"       from the log of this member
    paddock restore /var/backups/zookeeper --server zk1:2181 --path /app --into /app.old
  All data (docs/operating/backup.md):
    paddock restore /var/backups/zookeeper --config /etc/paddock/zoo.cfg                       the newest backup in the directory
    paddock restore /var/backups/zookeeper --data-dir data --to-time 2026-12-21T09:30:00Z

For all data the server must be stopped, and its data moved away. For an ensemble, restore the same backup, to the same transaction, on
every member. Writes made after the restored transaction are lost.

Exit codes: 0 done, 1 failed, 2 wrong arguments.";

/// Restores a backup into an empty data directory, or one subtree into a live ensemble.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = RESTORE_EXAMPLES)]
#[command(group = clap::ArgGroup::new("target").required(true).multiple(true).args(["config", "data_dir", "path"]))]
#[command(mut_arg("server", |arg| arg.value_name("HOST:PORT,…").help("The servers to restore the subtree into")))]
pub struct RestoreArguments {
    /// An archive, a backup, or a directory of backups (the newest backup that covers the requested point is used). With --path, it can
    /// also be a data directory or the URL of a member's AdminServer.
    #[arg(value_name = "SOURCE", required_unless_present = "path")]
    pub backup: Option<PathBuf>,
    /// Restores into the data directories in this zoo.cfg. With --path, restores into that running server, and reads its log if no SOURCE
    /// is given.
    #[arg(long, value_name = "FILE", conflicts_with = "data_dir")]
    pub config: Option<PathBuf>,
    /// Restores into this data directory (dataDir). It is created if it does not exist.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// With --data-dir: the directory of the transaction log (dataLogDir), if it is separate.
    #[arg(long, value_name = "DIR", requires = "data_dir")]
    pub data_log_dir: Option<PathBuf>,
    /// Leaves out every transaction after this one: hexadecimal with 0x, else decimal.
    #[arg(long, value_name = "ZXID", conflicts_with = "to_time")]
    pub to_zxid: Option<String>,
    /// Leaves out this transaction, and every one after it.
    #[arg(long, value_name = "ZXID", conflicts_with_all = ["to_time", "to_zxid"])]
    pub before_zxid: Option<String>,
    /// Leaves out every transaction after this time: 2026-12-21T09:30:00Z, any time that Paddock prints, 09:25, or "10 minutes ago". Date
    /// and time without a zone are UTC.
    #[arg(long, value_name = "TIME")]
    pub to_time: Option<String>,
    /// Lets clients resume the backup's sessions, and skips no epochs. This is safe only if the servers were stopped before the backup and
    /// have not run since, as in a move to new hosts. By default all sessions end, so that clients notice lost locks.
    #[arg(long, conflicts_with_all = ["to_time", "to_zxid", "before_zxid", "path"])]
    pub keep_sessions: bool,
    /// Lets a majority of restored members discard the newer writes of the other members. A point before the source's last transaction
    /// implies this. Otherwise restored members wait if they reach a voter that may have newer writes.
    #[arg(long, conflicts_with_all = ["keep_sessions", "path"])]
    pub rollback: bool,
    /// Prints the result as JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub(super) subtree: SubtreeArguments,
}

/// Parses the path of a znode.
pub(super) fn znode_path(text: &str) -> std::result::Result<String, &'static str> {
    let why = "not the path of a znode: it must begin with a slash, must not end with one, and must not have an empty segment";
    proto::path::is_valid(text).then(|| text.to_owned()).ok_or(why)
}

/// Parses a time option into the first and last millisecond that it covers. Prints a warning if the user may have meant local time.
pub(super) fn time_option(option: &str, text: &str) -> Result<(i64, i64)> {
    let times = Times::local();
    let span = times.read(text, now_ms()).map_err(|why| BackupError::Arguments(format!("{option} {text}: {why}")))?;
    if let Some(warning) = times.zone_warning(text) {
        console::message(format_args!("paddock: warning: {option} {warning}"));
    }
    Ok(span)
}

/// The data directories of a server.
#[derive(Clone, Debug, Default)]
pub(super) struct DataPaths {
    pub(super) data_dir: PathBuf,
    pub(super) data_log_dir: PathBuf,
    /// Whether the log directory was specified, instead of defaulting to the data directory.
    pub(super) is_log_dir_given: bool,
    /// The configuration file and the audit log, either of which may be inside a data directory.
    pub(super) other_files: Vec<PathBuf>,
    pub(super) config_file: Option<PathBuf>,
    /// The directory of the disk store, if the configuration enables it.
    pub(super) store_dir: Option<PathBuf>,
    /// Number of `server` lines in the configuration.
    pub(super) member_count: usize,
    /// Whether the server is a member of an ensemble; `None` without a configuration.
    pub(super) is_member: Option<bool>,
    settings: Option<Box<config::Config>>,
    /// Whether the leader accepts clients (`leaderServes`).
    pub(super) leader_serves: bool,
    /// Whether a log without a snapshot is accepted (`snapshot.trust.empty`).
    pub(super) trust_empty: bool,
    pub(super) form: SnapshotSections,
}

impl DataPaths {
    pub(super) fn new(data_dir: &Path, data_log_dir: Option<&Path>) -> Self {
        Self {
            data_dir: data_dir.to_path_buf(),
            data_log_dir: data_log_dir.unwrap_or(data_dir).to_path_buf(),
            is_log_dir_given: data_log_dir.is_some(),
            leader_serves: true,
            ..Self::default()
        }
    }

    /// Reads the directories from a zoo.cfg, even if the file has settings that only ZooKeeper accepts.
    pub(super) fn of_config(file: &Path) -> Result<Self> {
        let examined = config::examine(file, &config::environment()).map_err(BackupError::new)?;
        let config::Config { storage, ensemble, logs, .. } = &examined.config;
        if storage.data_dir.as_os_str().is_empty() {
            return Err(BackupError::new(format!("{} has no dataDir", file.display())));
        }
        Ok(Self {
            is_log_dir_given: true,
            other_files: [file.to_path_buf()].into_iter().chain(logs.audit_path(&storage.data_dir)).collect(),
            config_file: Some(file.to_path_buf()),
            store_dir: storage.store.on_disk.then(|| storage.store_dir()),
            is_member: Some(ensemble.is_member),
            settings: Some(examined.config.clone().into()),
            leader_serves: ensemble.leader_serves,
            member_count: examined.members.servers.len(),
            trust_empty: storage.trust_empty_snapshot,
            form: SnapshotSections {
                with_digest: storage.digest_enabled,
                with_last_zxid: storage.serialize_last_processed_zxid,
                ..Default::default()
            },
            ..Self::new(&storage.data_dir, Some(&storage.data_log_dir))
        })
    }

    fn given(config: Option<&Path>, data_dir: Option<&Path>, data_log_dir: Option<&Path>) -> Result<Option<Self>> {
        match (config, data_dir) {
            (Some(file), _) => Self::of_config(file).map(Some),
            (None, Some(data_dir)) => Ok(Some(Self::new(data_dir, data_log_dir))),
            (None, None) => Ok(None),
        }
    }

    pub(super) fn options(&self) -> RecoveryOptions {
        let is_member = self.is_member == Some(true);
        RecoveryOptions { is_member, ..RecoveryOptions::new(&self.data_dir, &self.data_log_dir, self.trust_empty) }
    }

    /// Returns the address and transport for connecting to the server's client port, or the reason why that is impossible.
    pub(super) fn access(&self, connect: &ConnectArguments, usage: Usage<'_>) -> Access {
        let mut connect = connect.clone();
        // With TLS options, existing invocations rely on a certificate for any host name being accepted from the local server.
        connect.tls.tls_any_host = connect.tls.is_on();
        client_port(self.settings.as_ref().ok_or("its client port is unknown without --config")?, &connect, usage)
    }

    /// Whether the data belongs to an ensemble member. Without a configuration, this is inferred from the data directory.
    pub(super) fn is_of_member(&self) -> bool {
        self.is_member.unwrap_or_else(|| is_of_member(&self.data_dir))
    }
}

/// The source from which a backup reads its data.
pub(super) enum BackupSource {
    Directory(Box<DataPaths>),
    /// The transports for the client ports and for the quorum ports.
    Ensemble(LeaderSearch, Transport, Transport),
    AdminServer(Address),
}

impl BackupSource {
    /// Returns the optional snapshot sections that the source's servers expect.
    pub(super) fn form(&self) -> SnapshotSections {
        match self {
            Self::Directory(directories) => directories.form,
            _ => SnapshotSections::default(),
        }
    }
}

impl fmt::Display for BackupSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(directories) => {
                let path = std::path::absolute(&directories.data_dir).unwrap_or_else(|_| directories.data_dir.clone());
                write!(f, "data directory {}", path.display())
            }
            Self::Ensemble(ensemble, ..) => write!(f, "ensemble {ensemble}"),
            Self::AdminServer(address) => write!(f, "AdminServer {address}"),
        }
    }
}

impl Arguments {
    /// Whether the operator asked for the log. This struct cannot gain a field that tells the default from the same number.
    pub(super) fn asks_for_history(&self) -> bool {
        let is_given = || std::env::args_os().any(|word| word.as_encoded_bytes().starts_with(b"--history"));
        self.history > 0 && (self.history != HISTORY_DEFAULT || is_given())
    }

    pub(super) fn source(&self) -> Result<BackupSource> {
        let hosts = |text: &str| match servers::parse(text) {
            Ok((hosts, _)) => Ok(hosts),
            Err(error) => Err(BackupError::Arguments(error.to_string())),
        };
        let has_other_source = self.config.is_some() || self.data_dir.is_some() || self.quorum.is_some() || self.admin_server.is_some();
        if has_other_source && self.connect.has_server_option() {
            return Err(BackupError::Arguments("--server cannot be used with another source".to_owned()));
        }
        if let Some(directories) = DataPaths::given(self.config.as_deref(), self.data_dir.as_deref(), self.data_log_dir.as_deref())? {
            return Ok(BackupSource::Directory(directories.into()));
        }
        let variable = std::env::var(ADMIN_VARIABLE).ok().filter(|_| self.connect.server.is_none());
        Ok(match (&self.connect.server, &self.quorum, self.admin_server.as_ref().or(variable.as_ref())) {
            (_, Some(quorum), _) => BackupSource::Ensemble(
                LeaderSearch::Quorum(hosts(quorum)?),
                Transport::default(),
                self.connect.transport().map_err(BackupError::Arguments)?,
            ),
            (_, _, Some(urls)) => {
                let session = SessionArguments { connect: self.connect.clone(), ..target::from_variables() };
                BackupSource::AdminServer(named_address(first_reachable(urls, &session), &session)?)
            }
            (Some(servers), ..) => {
                let hosts = hosts(servers)?;
                let to_clients = target::transport(&self.connect, &hosts, None, Usage::Znodes).map_err(BackupError::Arguments)?;
                // The SASL credentials and the JVM flags are meant for the client port.
                let to_leader = self.connect.tls.transport().map_err(BackupError::Arguments)?;
                BackupSource::Ensemble(LeaderSearch::Clients(hosts), to_clients, to_leader)
            }
            _ => {
                return Err(missing_source("give a source: --config, --data-dir, --server, --quorum or --admin-server"));
            }
        })
    }
}

/// The error for a command without a source. It names the zoo.cfg of the container image or the package, but does not use that file,
/// because a backup of another server than the intended one would look like a success.
pub(super) fn missing_source(message: &str) -> BackupError {
    let folder = |name| std::env::var_os(name).map(PathBuf::from);
    let folders = [folder("ZOOCFGDIR"), folder("ZOO_DATA_DIR").map(|data| data.join("conf")), Some("/etc/paddock".into())];
    let file = folders.into_iter().flatten().map(|folder| folder.join("zoo.cfg")).find(|file| file.is_file());
    let hint = file.map(|file| format!(". For the server on this host, add --config {}", quoted(&file.to_string_lossy())));
    BackupError::Arguments(format!("{message}{}", hint.unwrap_or_default()))
}

impl RestoreArguments {
    /// Whether the command writes into running servers, instead of into data directories.
    pub(crate) fn is_of_subtree(&self) -> bool {
        self.subtree.path.is_some()
    }

    /// Returns the restore point that `--to-zxid`, `--before-zxid` or `--to-time` selects.
    pub(super) fn moment(&self) -> Result<Moment> {
        let wrong = |option: &str, text: &str, why: &str| BackupError::Arguments(format!("{option} {text}: {why}"));
        match (&self.to_zxid, &self.before_zxid, &self.to_time) {
            (Some(text), ..) => parse_zxid(text.trim()).map(Moment::Zxid).map_err(|why| wrong("--to-zxid", text, why)),
            (_, Some(text), _) => parse_zxid(text.trim()).map(Moment::Before).map_err(|why| wrong("--before-zxid", text, why)),
            (.., Some(text)) => time_option("--to-time", text).map(|(_, last_ms)| Moment::Time(last_ms)),
            (None, None, None) => Ok(Moment::End),
        }
    }

    pub(super) fn target(&self) -> Result<DataPaths> {
        let given = DataPaths::given(self.config.as_deref(), self.data_dir.as_deref(), self.data_log_dir.as_deref())?;
        given.ok_or_else(|| BackupError::Arguments("no data directory is given".to_owned()))
    }
}
