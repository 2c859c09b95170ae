//! Arguments of `paddock archive`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};

use super::catalog::LineId;
use super::retention::KEEP_MAX;
use crate::commands::locate::{AdminArguments, ConfigOption};
use crate::console::duration;

const PERIOD_MIN: Duration = Duration::from_millis(100);

const EXAMPLES: &str = "\
EXAMPLES
  paddock archive --admin-server zk1:8081,zk2:8081,zk3:8081 --keep 30d /mnt/archive/zookeeper
  paddock archive list /mnt/archive/zookeeper
  paddock restore /mnt/archive/zookeeper --config zoo.cfg --to-time 2026-12-21T09:30:00Z

--admin-server names the paddock.archive.port of all members. The variable PADDOCK_ADMIN_AUTHORIZATION holds the credentials for
paddock.archive.readerDigest, such as \"digest archiver:PASSWORD\". AdminServers with admin.changes.enabled=true work too.

Object stores are configured by the variables of their own tools, such as AWS_REGION, AWS_ENDPOINT_URL, GOOGLE_APPLICATION_CREDENTIALS and
AZURE_STORAGE_ACCOUNT_NAME. Without keys, the role of the pod or machine is used. See docs/operating/object-stores.md.

Exit codes: 0 done or stopped, 1 failed, 2 wrong arguments.";

/// Copies every transaction of an ensemble to a directory or an object store, for point-in-time recovery.
///
/// `paddock restore` can restore the data from the archive as of any second that it covers.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES, args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct ArchiveArguments {
    #[command(subcommand)]
    pub(super) command: Option<ArchiveCommand>,
    /// A directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX. It holds one ensemble's archive, and may hold backups.
    #[arg(required = true)]
    pub(super) target: Option<PathBuf>,
    #[command(flatten)]
    pub(super) config: ConfigOption,
    /// Interval between writes to the target. If the ensemble is destroyed, about this much of the latest writes is lost.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = period)]
    pub(super) interval: Duration,
    /// Interval between base snapshots, from which a restore replays the log.
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = period)]
    pub(super) base_interval: Duration,
    #[command(flatten)]
    pub(super) keep: GivenKeep,
    /// Takes over the archive of another ensemble, after a restore or data loss. Give the archive's last timeline, such as line-000001. The
    /// old ensemble's timelines can be deleted once they pass the retention period. Has no effect once a later timeline exists.
    #[arg(long, value_name = "TIMELINE", value_parser = timeline)]
    pub(super) take_over: Option<LineId>,
    /// Serves /metrics for Prometheus and /health/ready on this address, such as 0.0.0.0:7001.
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub(super) metrics: Option<SocketAddr>,
    #[command(flatten)]
    pub(super) admin: AdminArguments,
}

impl ArchiveArguments {
    /// Whether the command is the archiver, which logs, as opposed to a subcommand, which reports.
    #[must_use]
    pub fn is_archiver(&self) -> bool {
        self.command.is_none()
    }

    /// Whether the command rebuilds the tree, for which it may need a temporary disk store.
    #[must_use]
    pub fn rebuilds_tree(&self) -> bool {
        matches!(self.command, Some(ArchiveCommand::Verify(_)))
    }
}

// No doc comment: clap would show it as the description of the command.
#[derive(Args)]
struct KeepOption {
    /// Retention period, such as 30d, or `forever`. Older snapshots and logs are permanently deleted, so earlier points in time can no
    /// longer be restored. The archive stores this setting, so the default applies only to a new archive. Only the time during
    /// which an archiver runs counts, so short runs from cron delete almost nothing.
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = retention)]
    keep: Duration,
}

/// The value of `--keep`, or `None` if it was not given on the command line.
#[derive(Clone, Debug)]
pub(super) struct GivenKeep(pub(super) Option<Duration>);

impl FromArgMatches for GivenKeep {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self(matches.get_one("keep").copied().filter(|_| matches.value_source("keep") == Some(ValueSource::CommandLine))))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|given| self.0 = given.0.or(self.0))
    }
}

impl Args for GivenKeep {
    fn augment_args(command: Command) -> Command {
        KeepOption::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        KeepOption::augment_args_for_update(command)
    }
}

#[derive(Subcommand, Clone, Debug)]
pub(super) enum ArchiveCommand {
    /// Shows the periods to which an archive can be restored.
    List(ArchiveLocation),
    /// Reads the whole archive, replays it, and compares the digests. Fails if anything is corrupt or missing.
    Verify(ArchiveLocation),
}

#[derive(Args, Clone, Debug)]
pub(super) struct ArchiveLocation {
    /// A directory, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
    pub(super) archive: PathBuf,
    /// Prints the result as JSON.
    #[arg(long)]
    pub(super) json: bool,
}

fn timeline(text: &str) -> Result<LineId, &'static str> {
    LineId::parse(text).ok_or("write the name of the last timeline in `paddock archive list`, such as line-000001")
}

fn period(text: &str) -> Result<Duration, String> {
    Some(duration::parse(text)?)
        .filter(|period| *period >= PERIOD_MIN)
        .ok_or_else(|| format!("the minimum interval is {}ms", PERIOD_MIN.as_millis()))
}

fn retention(text: &str) -> Result<Duration, String> {
    /// Up to this number, the unit `m` probably means months, and reading it as minutes would erase the archive.
    const MONTHS_MAX: f64 = 24.0;
    if let Some(minutes) =
        text.trim().strip_suffix('m').and_then(|number| number.trim().parse::<f64>().ok()).filter(|number| *number > MONTHS_MAX)
    {
        crate::console::message(format_args!(
            "paddock: warning: --keep {text} is read as minutes; write {minutes}min, or {minutes}mo for months"
        ));
        return duration::parse_with(text, None, KEEP_MAX);
    }
    match text {
        "forever" => Ok(KEEP_MAX),
        // A retention of 0 is ambiguous: it means "keep everything" in some programs, and "keep nothing" in others.
        _ => Some(duration::parse_retention(text, KEEP_MAX)?)
            .filter(|keep| !keep.is_zero())
            .ok_or_else(|| "write a time such as 7d, or forever".to_owned()),
    }
}
