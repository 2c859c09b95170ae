//! Parses the arguments of `paddock backup`, and resolves them to a source.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches, Subcommand};

use super::sources::in_step::Access;
use super::sources::leader::LeaderSearch;
use super::state::SnapshotSections;
use crate::client::admin_server::Address;
use crate::client::connect_args::{ConnectArguments, SessionArguments};
use crate::client::servers;
use crate::client::target::{self, Usage};
use crate::client::transport::Transport;
use crate::commands::locate::{ADMIN_VARIABLE, client_port, first_reachable, named_address};
use crate::commands::outcome::{BackupError, Result};
use crate::commands::server_files::ServerFiles;
use crate::config;
use crate::console::duration;
use crate::storage::RecoveryOptions;
use crate::storage::directory::is_of_member;

/// By default, a backup includes the log since the third newest snapshot, because a server retains three snapshots by default.
const HISTORY_DEFAULT: usize = 3;

const SERVER_HELP: &str = "Source: the ensemble with these client addresses. Its leader sends the data over its quorum port";

const EXAMPLES: &str = "\
EXAMPLES
  Nightly, on the host of a server:
    paddock backup --keep 7 s3://backups/zookeeper
  From monitoring, to detect a corrupt or missed backup:
    paddock backup verify --max-age 26h s3://backups/zookeeper
  An ensemble, from any host:
    paddock backup --server zk1:2181,zk2:2181,zk3:2181 /var/backups/zookeeper
  A standalone Paddock or ZooKeeper 3.9 server, from any host through its AdminServer:
    paddock backup --admin-server http://zk1:8080 /var/backups/zookeeper

Each backup is a subdirectory of FOLDER. It appears when it is complete and verified, and `paddock restore` restores it. A local backup is
a data directory from which Paddock and ZooKeeper can start.

A backup for an object store is first written to TMPDIR or /var/tmp. The store is configured by the variables of its own tools, such as
AWS_REGION. See docs/operating/object-stores.md.

A standalone server without an AdminServer can only be backed up on its own machine, by --config or --data-dir.

With --config, the backup fails if the ensemble member reports on its client port that it is not in sync with the leader. A stopped
member may lack acknowledged writes: its backup is written, but deletes no other backup, and the exit code is 3.

With --server, the TLS options apply to both client and quorum ports. If their TLS settings differ, use --quorum.

Exit codes: 0 done, 1 failed, 2 wrong arguments, 3 written from a stopped member.";

/// Backs up a Paddock or ZooKeeper server or ensemble, running or stopped.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES, args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(group = clap::ArgGroup::new("source").args(["config", "data_dir", "quorum"]))]
#[command(mut_arg("server", |arg| arg.value_name("HOST:PORT,…").help(SERVER_HELP)))]
pub struct Arguments {
    #[command(subcommand)]
    pub(super) command: Option<BackupCommand>,
    /// Holds the backups: a directory, which is created if necessary, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    #[arg(id = "folder", value_name = "FOLDER", required = true)]
    pub(crate) dir: Option<PathBuf>,
    /// Source: the data directories in this zoo.cfg. It takes precedence over --admin-server.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Source: this data directory (dataDir).
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// With --data-dir: the directory of the transaction log (dataLogDir) [default: the one of the server's last run].
    #[arg(long, value_name = "DIR", requires = "data_dir", conflicts_with_all = ["config", "quorum", "admin_server"])]
    pub(crate) data_log_dir: Option<PathBuf>,
    /// Source: the ensemble with these quorum addresses. Use it if the configured addresses cannot be reached from here.
    #[arg(long, value_name = "HOST:PORT,…")]
    pub(crate) quorum: Option<String>,
    /// Source: the AdminServer of Paddock or ZooKeeper 3.9, through its `snapshot` command. The first reachable URL is used.
    #[arg(long, value_name = "URL,…", conflicts_with_all = ["data_dir", "quorum"])]
    pub(crate) admin_server: Option<String>,
    /// After a successful backup, permanently deletes all but the N newest backups of the same server or ensemble in FOLDER. An older
    /// backup is kept if it may have writes that were lost since, as after a restore, a recovery or a wipe.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) keep: Option<u32>,
    /// Accepts the backup of a stopped ensemble member, although it may lack acknowledged writes: exits with 0, and applies --keep.
    #[arg(long)]
    pub(crate) accept_stale: bool,
    #[command(flatten)]
    pub(crate) history: HistoryOption,
    /// Prints the result as JSON.
    #[arg(long)]
    pub(crate) json: bool,
    /// The connection options.
    #[command(flatten)]
    pub(crate) connect: ConnectArguments,
}

#[derive(Subcommand, Clone, Debug)]
pub(super) enum BackupCommand {
    /// Lists the backups of each source, oldest first.
    List(BackupLocation),
    /// Reads every backup as a restore would. Fails if one is corrupt, or if there is none.
    Verify {
        #[command(flatten)]
        place: BackupLocation,
        /// Also fails if the newest usable backup of a server or ensemble is older than this, such as 26h.
        #[arg(long, value_name = "TIME", value_parser = duration::parse)]
        max_age: Option<Duration>,
    },
}

// No doc comment: clap would show it as the description of the command.
#[derive(Args, Clone, Debug)]
pub(super) struct BackupLocation {
    /// A directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX, or one backup in it.
    #[arg(id = "folder", value_name = "FOLDER")]
    pub(super) dir: PathBuf,
    /// Prints the result as JSON.
    #[arg(long)]
    pub(super) json: bool,
}

/// The value of `--history`; `None` if the option is not given.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct HistoryOption(Option<usize>);

impl HistoryOption {
    /// The number of snapshots that the copied log reaches back.
    pub(super) fn snapshots(self) -> usize {
        self.0.unwrap_or(HISTORY_DEFAULT)
    }

    /// Whether the operator asked for the log explicitly.
    pub(super) fn is_requested(self) -> bool {
        self.0.is_some_and(|snapshots| snapshots > 0)
    }
}

impl FromArgMatches for HistoryOption {
    fn from_arg_matches(matches: &ArgMatches) -> std::result::Result<Self, clap::Error> {
        Ok(Self(matches.get_one("history").copied().filter(|_| matches.value_source("history") == Some(ValueSource::CommandLine))))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> std::result::Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for HistoryOption {
    fn augment_args(command: Command) -> Command {
        static DEFAULT: LazyLock<String> = LazyLock::new(|| HISTORY_DEFAULT.to_string());
        let help = "From a data directory: the log since the Nth newest snapshot is included, so that the backup can be restored to any \
                    transaction since then. 0 leaves it out";
        let option = Arg::new("history").long("history").value_name("N").value_parser(clap::value_parser!(usize));
        command.arg(option.default_value(DEFAULT.as_str()).help(help))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

/// The data directories of a server.
#[derive(Clone, Debug, Default)]
pub(crate) struct DataPaths {
    pub(crate) data_dir: PathBuf,
    pub(crate) data_log_dir: PathBuf,
    /// Whether the log directory was specified, instead of defaulting to the data directory.
    pub(crate) is_log_dir_given: bool,
    /// The configuration file and the audit log, either of which may be inside a data directory.
    pub(crate) other_files: Vec<PathBuf>,
    pub(crate) config_file: Option<PathBuf>,
    /// The directory of the disk store, if the configuration enables it.
    pub(crate) store_dir: Option<PathBuf>,
    /// Number of `server` lines in the configuration.
    pub(crate) member_count: usize,
    /// Whether the server is a member of an ensemble; `None` without a configuration.
    pub(crate) is_member: Option<bool>,
    /// The members in the configuration. They are empty for a standalone server, and `None` without a configuration.
    pub(super) members: Option<config::Members>,
    settings: Option<Box<config::Config>>,
    /// Whether the leader accepts clients (`leaderServes`).
    pub(crate) leader_serves: bool,
    /// Whether a log without a snapshot is accepted (`snapshot.trust.empty`).
    pub(crate) trust_empty: bool,
    pub(crate) form: SnapshotSections,
}

impl DataPaths {
    pub(crate) fn new(data_dir: &Path, data_log_dir: Option<&Path>) -> Self {
        Self {
            data_dir: data_dir.to_path_buf(),
            data_log_dir: data_log_dir.unwrap_or(data_dir).to_path_buf(),
            is_log_dir_given: data_log_dir.is_some(),
            leader_serves: true,
            ..Self::default()
        }
    }

    /// Reads the directories from a zoo.cfg, even if the file has settings that only ZooKeeper accepts.
    pub(crate) fn of_config(file: &Path) -> Result<Self> {
        let examined = config::examine(file, &config::environment()).map_err(BackupError::new)?;
        let config::Config { storage, ensemble, logs, .. } = &examined.config;
        if storage.data_dir.as_os_str().is_empty() {
            return Err(BackupError::new(format!("{} has no dataDir", file.display())));
        }
        let paths = Self {
            is_log_dir_given: true,
            other_files: [file.to_path_buf()].into_iter().chain(logs.audit_path(&storage.data_dir)).collect(),
            config_file: Some(file.to_path_buf()),
            store_dir: storage.store.on_disk.then(|| storage.store_dir()),
            is_member: Some(ensemble.is_member),
            leader_serves: ensemble.leader_serves,
            member_count: examined.members.servers.len(),
            trust_empty: storage.trust_empty_snapshot,
            form: SnapshotSections {
                with_digest: storage.digest_enabled,
                with_last_zxid: storage.serialize_last_processed_zxid,
                ..Default::default()
            },
            ..Self::new(&storage.data_dir, Some(&storage.data_log_dir))
        };
        let members = if ensemble.is_member { examined.members } else { config::Members::default() };
        Ok(Self { members: Some(members), settings: Some(Box::new(examined.config)), ..paths })
    }

    pub(crate) fn given(config: Option<&Path>, data_dir: Option<&Path>, data_log_dir: Option<&Path>) -> Result<Option<Self>> {
        match (config, data_dir) {
            (Some(file), _) => Self::of_config(file).map(Some),
            (None, Some(data_dir)) => Ok(Some(Self::new(data_dir, data_log_dir))),
            (None, None) => Ok(None),
        }
    }

    /// Opens the directories of a server that has data, as opposed to the target of a restore.
    pub(crate) fn open(&self) -> Result<ServerFiles> {
        Ok(ServerFiles::open(&self.data_dir, self.is_log_dir_given.then_some(&self.data_log_dir))?.require_log_dir()?)
    }

    /// The data directory, or its closest ancestor that exists.
    pub(crate) fn existing_dir(&self) -> Option<PathBuf> {
        std::path::absolute(&self.data_dir).ok()?.ancestors().find(|dir| dir.is_dir()).map(Path::to_owned)
    }

    pub(crate) fn options(&self) -> RecoveryOptions {
        let is_member = self.is_member == Some(true);
        RecoveryOptions { is_member, ..RecoveryOptions::new(&self.data_dir, &self.data_log_dir, self.trust_empty) }
    }

    /// Returns the address and transport for connecting to the server's client port, or the reason why that is impossible.
    pub(crate) fn access(&self, connect: &ConnectArguments, usage: Usage<'_>) -> Access {
        let mut connect = connect.clone();
        // With TLS options, existing invocations rely on a certificate for any host name being accepted from the local server.
        connect.tls.tls_any_host = connect.tls.is_on();
        client_port(self.settings.as_ref().ok_or("its client port is unknown without --config")?, &connect, usage)
    }

    /// Whether the data belongs to an ensemble member. Without a configuration, this is inferred from the data directory.
    pub(crate) fn is_of_member(&self) -> bool {
        self.is_member.unwrap_or_else(|| is_of_member(&self.data_dir))
    }
}

/// The source from which a backup reads its data.
pub(crate) enum BackupSource {
    Directory(Box<DataPaths>),
    /// The transports for the client ports and for the quorum ports.
    Ensemble(LeaderSearch, Transport, Transport),
    AdminServer(Address),
}

impl BackupSource {
    /// Returns the optional snapshot sections that the source's servers expect.
    pub(crate) fn form(&self) -> SnapshotSections {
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
    /// The target of a new backup. After an option, clap takes the name of a subcommand for the target.
    pub(super) fn location(&self) -> Result<&Path> {
        let dir = self.dir.as_deref().ok_or_else(|| BackupError::Arguments("give the FOLDER that holds the backups".to_owned()))?;
        match dir.to_str().filter(|name| matches!(*name, "list" | "verify" | "help")) {
            Some(name) => Err(BackupError::Arguments(format!(
                "`{name}` is a subcommand, and must directly follow `paddock backup`. For a directory with that name, write ./{name}"
            ))),
            None => Ok(dir),
        }
    }

    pub(crate) fn source(&self) -> Result<BackupSource> {
        let hosts = |text: &str| match servers::parse(text) {
            Ok((hosts, _)) => Ok(hosts),
            Err(error) => Err(BackupError::Arguments(error.to_string())),
        };
        let has_other_source = self.config.is_some() || self.data_dir.is_some() || self.quorum.is_some() || self.admin_server.is_some();
        if has_other_source && self.connect.has_server_option() {
            return Err(BackupError::Arguments("--server cannot be used with another source".to_owned()));
        }
        if let Some(directories) = DataPaths::given(self.config.as_deref(), self.data_dir.as_deref(), self.data_log_dir.as_deref())? {
            let data_log_dir = directories.open()?.data_log_dir;
            return Ok(BackupSource::Directory(DataPaths { data_log_dir, ..directories }.into()));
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
                let why = "name the server: give --config, --server, --admin-server, --data-dir or --quorum";
                return Err(BackupError::Arguments(why.to_owned()));
            }
        })
    }
}
