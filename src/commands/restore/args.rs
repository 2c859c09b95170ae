//! Parses the arguments of `paddock restore`, and resolves them to a restore point and a target.

use std::path::PathBuf;

use clap::Args;

use super::subtree::SubtreeArguments;
use crate::commands::backup::args::DataPaths;
use crate::commands::history::options::unambiguous_time_option;
use crate::commands::outcome::{BackupError, Result};
use crate::history::{Moment, parse_zxid};

const RESTORE_EXAMPLES: &str = "\
EXAMPLES
  One subtree, while the ensemble runs (docs/operating/deleted.md):
    paddock restore --config /etc/paddock/zoo.cfg --path /app --to-time \"10 minutes ago\"       from the log of this member
    paddock restore /var/backups/zookeeper --server zk1:2181 --path /app --into /app.old
  All data (docs/operating/disaster-recovery.md):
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
    /// An archive, a backup, or a directory of backups (the newest backup that covers the requested point is used), on a disk or in an
    /// object store. With --path, it can also be a data directory or the URL of a member's AdminServer.
    #[arg(value_name = "SOURCE", required_unless_present = "path")]
    pub(crate) backup: Option<PathBuf>,
    /// Restores into the data directories in this zoo.cfg. With --path, restores into that running server, and reads its log if no SOURCE
    /// is given.
    #[arg(long, value_name = "FILE", conflicts_with = "data_dir")]
    pub(crate) config: Option<PathBuf>,
    /// Restores into this data directory (dataDir). It is created if it does not exist.
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// With --data-dir: the directory of the transaction log (dataLogDir), if it is separate.
    #[arg(long, value_name = "DIR", requires = "data_dir", conflicts_with = "config")]
    pub(crate) data_log_dir: Option<PathBuf>,
    /// Leaves out every transaction after this one: hexadecimal with 0x, else decimal.
    #[arg(long, value_name = "ZXID", conflicts_with = "to_time")]
    pub(crate) to_zxid: Option<String>,
    /// Leaves out this transaction, and every one after it.
    #[arg(long, value_name = "ZXID", conflicts_with_all = ["to_time", "to_zxid"])]
    pub(crate) before_zxid: Option<String>,
    /// Leaves out every transaction after this time: 2026-12-21T09:30:00Z, any time that Paddock prints, 09:25, or "10 minutes ago". A date
    /// with a time needs a zone, unless this machine is on UTC.
    #[arg(long, value_name = "TIME")]
    pub(crate) to_time: Option<String>,
    /// Lets clients resume the backup's sessions, and skips no epochs. This is safe only if the servers were stopped before the backup and
    /// have not run since, as in a move to new hosts. By default all sessions end, so that clients notice lost locks. The members still
    /// wait for every voter.
    #[arg(long, conflicts_with_all = ["to_time", "to_zxid", "before_zxid"])]
    pub(crate) keep_sessions: bool,
    /// Lets a majority of restored members discard the newer writes of the other members. --to-time and --before-zxid imply this if they
    /// leave out a transaction. Otherwise restored members serve only after every voter has answered, and none has newer writes.
    #[arg(long, conflicts_with = "keep_sessions")]
    pub(crate) rollback: bool,
    /// Prints the result as JSON.
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) subtree: SubtreeArguments,
}

impl RestoreArguments {
    /// Whether the command writes into running servers, instead of into data directories.
    pub(crate) fn is_of_subtree(&self) -> bool {
        self.subtree.path.is_some()
    }

    /// Returns the restore point that `--to-zxid`, `--before-zxid` or `--to-time` selects.
    pub(crate) fn moment(&self) -> Result<Moment> {
        let wrong = |option: &str, text: &str, why: &str| BackupError::Arguments(format!("{option} {text}: {why}"));
        match (&self.to_zxid, &self.before_zxid, &self.to_time) {
            (Some(text), ..) => parse_zxid(text.trim()).map(Moment::Zxid).map_err(|why| wrong("--to-zxid", text, why)),
            (_, Some(text), _) => parse_zxid(text.trim()).map(Moment::Before).map_err(|why| wrong("--before-zxid", text, why)),
            (.., Some(text)) => unambiguous_time_option("--to-time", text).map(|(_, last_ms)| Moment::Time(last_ms)),
            (None, None, None) => Ok(Moment::End),
        }
    }

    pub(crate) fn target(&self) -> Result<DataPaths> {
        let given = DataPaths::given(self.config.as_deref(), self.data_dir.as_deref(), self.data_log_dir.as_deref())?;
        given.ok_or_else(|| BackupError::Arguments("no data directory is given".to_owned()))
    }
}
