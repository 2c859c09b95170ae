//! The commands of the binary. They are defined in the library, so that `manage::identity` can match on them.

use clap::Subcommand;

use super::locate::WithServerOptions;
use super::{archive, backup, ensemble, history, manage, offline, restore};
use crate::{bench, manual, shell};

#[expect(missing_docs, reason = "clap would show doc comments in place of the help of the program and of each command")]
#[derive(Subcommand)]
// Only the selected command builds its options. The doc comment of its argument struct is its description.
#[command(defer = true)]
pub enum ProgramCommand {
    /// Runs a server.
    ///
    /// SIGHUP reloads its configuration, and SIGTERM or SIGINT stops it.
    /// Before an ensemble member stops, it transfers leadership and drains its client connections, which takes a few seconds.
    /// A second signal stops the server immediately.
    ///
    /// FILE is a zoo.cfg. Without FILE, the server listens on port 2181 and keeps its data in ./data.
    /// `-Dzookeeper.KEY=VALUE` in the environment variables SERVER_JVMFLAGS, JVMFLAGS, KAFKA_OPTS and JAVA_TOOL_OPTIONS sets a key, as with
    /// ZooKeeper; the file takes precedence. zookeeper-env.sh and java.env in ZOOCFGDIR, or in FILE's directory, are read first.
    /// RUST_LOG sets the log level, e.g. RUST_LOG=debug. PADDOCK_LOG_FORMAT=json writes the log as JSON.
    ///
    /// Exit codes: 0 stopped, 1 unexpected error, 2 bad arguments or configuration, 3 data directory cannot be used,
    /// 14 election port cannot be used.
    Server {
        /// Either one zoo.cfg, or: port, data directory, tick time in ms, connections per client address.
        #[arg(value_name = "FILE")]
        arguments: Vec<String>,
        /// Ignored arguments, for tools that look for ZooKeeper in the process list. zkServer.sh passes "java" and the main class.
        #[arg(long, value_name = "WORD", num_args = 1..)]
        in_place_of: Vec<String>,
    },
    Dev(paddock_dev::Arguments),
    Bench(Box<WithServerOptions<bench::Arguments>>),
    Agent(paddock_agent::Arguments),
    #[command(flatten)]
    Tool(WithServerOptions<paddock_agent::Tool>),
    Backup(Box<WithServerOptions<backup::Arguments>>),
    Archive(Box<WithServerOptions<archive::ArchiveArguments>>),
    Restore(Box<restore::RestoreArguments>),
    Undo(Box<history::UndoArguments>),
    History(WithServerOptions<history::HistoryArguments>),
    Changes(WithServerOptions<history::ChangesArguments>),
    Migrate(WithServerOptions<offline::MigrateArguments>),
    Switch(manage::Switch),
    Cli(Box<WithServerOptions<shell::Arguments>>),
    Status(WithServerOptions<manage::Status>),
    Top(Box<WithServerOptions<manage::Top>>),
    Sessions(WithServerOptions<manage::Sessions>),
    ExpireSession(WithServerOptions<manage::ExpireSession>),
    Config(manage::ShowSettings),
    Purge(manage::Purge),
    Scrub(WithServerOptions<manage::Scrub>),
    TransferLeader(WithServerOptions<manage::TransferLeader>),
    Reload(WithServerOptions<manage::Reload>),
    Member(Box<ensemble::MemberArguments>),
    Restart(Box<ensemble::RestartArguments>),
    Initialize(manage::Initialize),
    EntryPoint(paddock_image::Arguments),
    /// Prints the version of Paddock, and the version of ZooKeeper that clients see.
    Version {
        /// Prints the optional features instead: disk-store, or nothing.
        #[arg(long)]
        features: bool,
        /// Prints the versions and the features as JSON.
        #[arg(long)]
        json: bool,
    },
    Completions(manual::Completions),
    Man(manual::Pages),
    Log(offline::LogArguments),
    Snapshot(offline::SnapshotArguments),
    Repair(offline::RepairArguments),
}
