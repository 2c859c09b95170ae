//! Arguments of `paddock archive`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use crate::console::duration;
use crate::locate::{AdminArguments, ConfigOption};

const PERIOD_MIN: Duration = Duration::from_millis(100);
const KEEP_MAX: Duration = Duration::from_secs(100 * 366 * 86_400);

const EXAMPLES: &str = "\
EXAMPLES
  paddock archive --admin-server zk1:8080,zk2:8080,zk3:8080 /mnt/archive/zookeeper
  paddock archive list /mnt/archive/zookeeper
  paddock restore /mnt/archive/zookeeper --config zoo.cfg --to-time 2026-12-21T09:30:00Z

The members need admin.changes.enabled=true. The variable PADDOCK_ADMIN_AUTHORIZATION has the login, such as \"digest super:PASSWORD\".

S3 is set up by variables: AWS_ENDPOINT_URL, which has no default, AWS_REGION, and either AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or
AWS_SHARED_CREDENTIALS_FILE. docs/operating/archive.md has the others.

Exit codes: 0 done or stopped, 1 failed, 2 wrong arguments.";

/// Copies every transaction of an ensemble to a folder or to S3, for point-in-time recovery.
///
/// From there `paddock restore` gets the state of any second.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES, args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct ArchiveArguments {
    #[command(subcommand)]
    pub(super) command: Option<ArchiveCommand>,
    /// A folder, or s3://BUCKET/PREFIX. It holds the archive of one ensemble and nothing else.
    #[arg(required = true)]
    pub(super) target: Option<PathBuf>,
    #[command(flatten)]
    pub(super) config: ConfigOption,
    /// Time between two writes to the target. A disaster loses about this much.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = period)]
    pub(super) interval: Duration,
    /// Time between two bases: snapshots, from which a restore replays the log.
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = period)]
    pub(super) base_interval: Duration,
    /// How far back a restore must reach, such as 30d, or `forever`. What is not needed for that is removed.
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = retention)]
    pub(super) keep: Duration,
    /// Serves /metrics for Prometheus on this address, such as 0.0.0.0:7001.
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub(super) metrics: Option<SocketAddr>,
    #[command(flatten)]
    pub(super) admin: AdminArguments,
}

#[derive(Subcommand, Clone, Debug)]
pub(super) enum ArchiveCommand {
    /// Shows the periods to which an archive can be restored.
    List(ArchiveLocation),
    /// Reads the whole archive, replays it, and compares the digests. Fails if anything is damaged or missing.
    Verify(ArchiveLocation),
}

#[derive(Args, Clone, Debug)]
pub(super) struct ArchiveLocation {
    /// A folder, or s3://BUCKET/PREFIX.
    pub(super) archive: PathBuf,
    /// Prints the result as JSON.
    #[arg(long)]
    pub(super) json: bool,
}

fn period(text: &str) -> Result<Duration, String> {
    Some(duration::parse(text)?).filter(|period| *period >= PERIOD_MIN).ok_or_else(|| format!("the shortest time is {PERIOD_MIN:?}"))
}

fn retention(text: &str) -> Result<Duration, String> {
    match text {
        "forever" => Ok(KEEP_MAX),
        // Some programs take 0 for "keep all", and others for "keep nothing".
        _ => Some(duration::parse_retention(text, KEEP_MAX)?)
            .filter(|keep| !keep.is_zero())
            .ok_or_else(|| "write a time such as 7d, or forever".to_owned()),
    }
}
