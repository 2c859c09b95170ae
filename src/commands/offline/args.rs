//! Arguments of `paddock log`, `paddock snapshot` and `paddock repair`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use crate::ids::Zxid;

const LOG_EXAMPLES: &str = "\
EXAMPLES
  paddock log print data/version-2/log.1
  paddock log print --path /app --from 0x200000001 data/version-2/log.*
  paddock log verify data/version-2/log.*

The files may come from Paddock or ZooKeeper 3.4 to 3.9. A server may be running: nothing is locked or changed.

Exit codes: 0 success, 1 a file is corrupt, 2 wrong arguments, 3 a file cannot be read.";

const SNAPSHOT_EXAMPLES: &str = "\
EXAMPLES
  paddock snapshot print data/version-2/snapshot.0 /zookeeper
  paddock snapshot verify data/version-2/snapshot.*
  paddock snapshot compare backup/snapshot.1a data/version-2/snapshot.2b
  paddock snapshot summary data/version-2/snapshot.0 / --depth 1
  paddock snapshot convert data/version-2/snapshot.0 --to gz --output .
  paddock snapshot take --config zoo.cfg

The files may come from Paddock or ZooKeeper 3.4 to 3.9; plain, .gz or .snappy. A server may be running: only `take` changes its files.

Exit codes: 0 success, 1 a file is corrupt or the trees differ, 2 wrong arguments, 3 a file cannot be read or written.";

const REPAIR_EXAMPLES: &str = "\
EXAMPLES
  paddock repair data                   explains, and asks before it changes anything
  paddock repair --config zoo.cfg --yes

Stop the server first. Each file is copied to a repair-N directory before it is changed, and the result is verified by loading it.

A member of an ensemble whose other members are healthy needs no repair: with --refetch its snapshots and logs are moved away, and it gets
everything from the leader when it is started. Writes that only this member has are lost.

A recovering member cannot vote, and waits for other members. If they are permanently lost, this command ends the wait, even while the
member runs. Acknowledged writes that only the absent members have are lost:
  paddock repair --config zoo.cfg --give-up --yes --accept-loss

If most hosts are permanently lost, stop a surviving member and continue with its data alone. Keep the lost hosts off afterwards:
  paddock repair --config zoo.cfg --force-new-ensemble

Exit codes: 0 a server can start on these files, 1 it cannot or would not serve, 2 wrong arguments, 3 a file cannot be read or written.";

/// Prints and checks transaction logs.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = LOG_EXAMPLES)]
pub struct LogArguments {
    /// The action.
    #[command(subcommand)]
    pub(crate) action: LogAction,
}

/// An action of `paddock log`.
#[derive(Subcommand, Clone, Debug)]
pub(crate) enum LogAction {
    /// Prints one transaction per line.
    Print(LogPrint),
    /// Checks every record, and that no transaction is missing between them.
    Verify(Verify),
    /// Takes the arguments of ZooKeeper's TxnLogToolkit and prints what it prints.
    #[command(hide = true, disable_help_flag = true)]
    Toolkit(JavaArguments),
}

/// Arguments of `paddock log print`.
#[derive(Args, Clone, Debug)]
pub(crate) struct LogPrint {
    /// Log files, in the order in which they are to be printed.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Only transactions from this zxid on.
    #[arg(long, value_name = "ZXID", value_parser = parse_zxid)]
    pub from: Option<Zxid>,
    /// Only transactions up to this zxid.
    #[arg(long, value_name = "ZXID", value_parser = parse_zxid)]
    pub to: Option<Zxid>,
    /// Only transactions that change this znode or one below it.
    #[arg(long, value_name = "PATH")]
    pub path: Option<String>,
    /// Only transactions of this session.
    #[arg(long, value_name = "ID", value_parser = parse_long)]
    pub session: Option<i64>,
    /// Print the data too, not only its length.
    #[arg(long)]
    pub data: bool,
    /// Print one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `paddock log verify` and `paddock snapshot verify`.
#[derive(Args, Clone, Debug)]
pub(crate) struct Verify {
    /// Files to be checked.
    #[arg(required = true, value_name = "FILE")]
    pub files: Vec<PathBuf>,
    /// Print one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

/// Prints, checks, compares and converts snapshots.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = SNAPSHOT_EXAMPLES)]
pub struct SnapshotArguments {
    /// The action.
    #[command(subcommand)]
    pub(crate) action: SnapshotAction,
}

/// An action of `paddock snapshot`.
#[derive(Subcommand, Clone, Debug)]
pub(crate) enum SnapshotAction {
    /// Prints znodes and sessions, in the order of the file.
    Print(SnapshotPrint),
    /// Checks every checksum, and that the znodes form a tree. Given a data directory, checks its disk store.
    Verify(Verify),
    /// Writes a snapshot of a disk store beside its log, for the memory store or ZooKeeper. The server may be running.
    Take(SnapshotTake),
    /// Compares two trees: data, ACL and stat of each znode.
    Compare(SnapshotCompare),
    /// Prints the number of znodes and the bytes of data below each znode.
    Summary(SnapshotSummary),
    /// Converts a snapshot to another compression format, or to JSON.
    Convert(SnapshotConvert),
    /// Takes the arguments of ZooKeeper's SnapshotFormatter and prints what it prints.
    #[command(hide = true, disable_help_flag = true)]
    Toolkit(JavaArguments),
    /// Takes the arguments of ZooKeeper's SnapshotComparer and prints what it prints.
    #[command(hide = true, disable_help_flag = true)]
    Comparer(JavaArguments),
    /// Takes the arguments of ZooKeeper's SnapshotRecursiveSummary and prints what it prints.
    #[command(hide = true, disable_help_flag = true)]
    RecursiveSummary(JavaArguments),
}

/// Arguments of `paddock snapshot take`.
#[derive(Args, Clone, Debug)]
pub(crate) struct SnapshotTake {
    /// The server's dataDir.
    #[arg(value_name = "DIRECTORY", required_unless_present = "config", conflicts_with = "config")]
    pub data_dir: Option<PathBuf>,
    /// The server's zoo.cfg, for its directories and its snapshot format.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Take the snapshot even if the server must delete the only snapshot that `paddock undo` can start from.
    #[arg(long)]
    pub discard_history: bool,
    /// Print a JSON object.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `paddock snapshot print`.
#[derive(Args, Clone, Debug)]
pub(crate) struct SnapshotPrint {
    /// The snapshot.
    pub file: PathBuf,
    /// Only this znode and those below it.
    #[arg(default_value = "/")]
    pub path: String,
    /// Print the data too, not only its length.
    #[arg(long)]
    pub data: bool,
    /// Print one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `paddock snapshot compare`.
#[derive(Args, Clone, Debug)]
pub(crate) struct SnapshotCompare {
    /// The older snapshot.
    pub left: PathBuf,
    /// The newer snapshot.
    pub right: PathBuf,
    /// Only this znode and those below it.
    #[arg(default_value = "/")]
    pub path: String,
    /// Ignore zxids, times and versions: trees of other servers with the same content are equal.
    #[arg(long)]
    pub ignore_stat: bool,
    /// Print one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of `paddock snapshot summary`.
#[derive(Args, Clone, Debug)]
pub(crate) struct SnapshotSummary {
    /// The snapshot.
    pub file: PathBuf,
    /// The znode at which the summary begins.
    #[arg(default_value = "/")]
    pub path: String,
    /// How many levels below it are printed.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub depth: u32,
    /// Print one JSON object per line.
    #[arg(long)]
    pub json: bool,
}

/// The form in which a snapshot is written.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Form {
    /// Not compressed. The only format that ZooKeeper 3.4 and 3.5 read.
    Plain,
    /// gzip.
    Gz,
    /// Snappy.
    Snappy,
    /// A JSON export of the znodes, without ephemeral znodes and /zookeeper.
    Json,
}

/// Arguments of `paddock snapshot convert`.
#[derive(Args, Clone, Debug)]
pub(crate) struct SnapshotConvert {
    /// The snapshot.
    pub file: PathBuf,
    /// The format of the new file.
    #[arg(long, value_enum, value_name = "FORM")]
    pub to: Form,
    /// The output directory. The file is named after its zxid and format, and must not exist yet.
    #[arg(long, value_name = "DIR", default_value = ".")]
    pub output: PathBuf,
    /// Leave out digest and last zxid at the end of the file. ZooKeeper 3.4 and 3.5 skip them, but 3.6 to 3.9 with `digest.enabled=false`
    /// cannot load a snapshot that has a digest. Every version with every setting reads one without them.
    #[arg(long)]
    pub without_digest: bool,
    /// Prints the name of the new file as JSON.
    #[arg(long)]
    pub json: bool,
}

/// Arguments of one of ZooKeeper's own tools, as its script gets them.
#[derive(Args, Clone, Debug)]
pub(crate) struct JavaArguments {
    /// All arguments.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub arguments: Vec<OsString>,
}

/// Diagnoses and repairs data files that prevent a server from starting.
///
/// It reports any data loss before it changes a file.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = REPAIR_EXAMPLES)]
pub struct RepairArguments {
    /// The data directory of a stopped server (`dataDir`).
    #[arg(value_name = "DIR", required_unless_present = "config", conflicts_with = "config")]
    pub(crate) data_dir: Option<PathBuf>,
    /// The transaction log directory (`dataLogDir`) [default: the one of the server's last run].
    #[arg(long, value_name = "DIR", conflicts_with = "config")]
    pub(crate) log_dir: Option<PathBuf>,
    /// Take both directories from the server's zoo.cfg.
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Repair without asking, unless acknowledged transactions would be lost.
    #[arg(long, short)]
    pub(crate) yes: bool,
    /// With --yes: repair even if acknowledged transactions are lost. Run without --yes first to see what would be lost.
    #[arg(long, requires = "yes")]
    pub(crate) accept_loss: bool,
    /// Move snapshots and logs away, so that this ensemble member copies all data from the leader. Use it only if the other members are
    /// healthy: writes that only this member has are lost. Without other voters, all data is lost, so --yes needs --accept-loss.
    #[arg(long)]
    pub(crate) refetch: bool,
    /// Accept data loss, so that this ensemble member (running or stopped) stops waiting for absent members. The most up-to-date running
    /// replica becomes leader. Acknowledged writes that no running member can read are lost. A diverged member loses its own data instead,
    /// and copies the data of the other members.
    #[arg(id = "give_up", long = "give-up", requires = "config", conflicts_with_all = ["refetch", "data_dir", "log_dir"])]
    pub(crate) stop_waiting: bool,
    /// Make this stopped server the only member, because most hosts of its ensemble are permanently lost. Rewrites the server lines in
    /// zoo.cfg. Acknowledged writes that this server lacks are lost, and all sessions end. Refuses while a quorum is reachable.
    #[arg(long, requires = "config", conflicts_with_all = ["refetch", "data_dir", "log_dir", "give_up"])]
    pub(crate) force_new_ensemble: bool,
    /// Let this server (running or stopped) serve with the server lines in zoo.cfg, although other voters wrote its data. Acknowledged
    /// writes that only the removed servers have are lost. Changes no configuration file. Refuses while a quorum of removed servers
    /// is reachable.
    #[arg(long, requires = "config", conflicts_with_all = ["refetch", "data_dir", "log_dir", "give_up", "force_new_ensemble"])]
    pub(crate) accept_membership: bool,
    /// Print the report as JSON.
    #[arg(long)]
    pub(crate) json: bool,
}

/// A zxid as the tools print it, with 0x; other numbers are decimal.
fn parse_zxid(text: &str) -> Result<Zxid, String> {
    parse_long(text).map(Zxid)
}

/// A number of 64 bits: hexadecimal with 0x, else decimal.
fn parse_long(text: &str) -> Result<i64, String> {
    let parsed = match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(hex) if !hex.starts_with(['+', '-']) => u64::from_str_radix(hex, 16).ok().map(u64::cast_signed),
        Some(_) => None,
        None => text.parse().ok(),
    };
    parsed.ok_or_else(|| "a number is expected: hexadecimal with 0x, or decimal".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_as_they_are_printed() {
        for (text, number) in [("0x10", 16), ("16", 16), ("0xffffffffffffffff", -1), ("-1", -1), ("0X1a", 26)] {
            assert_eq!(parse_long(text), Ok(number), "{text}");
        }
        for text in ["", "0x", "0x-1", "1a", "0x10000000000000000", "9223372036854775808"] {
            assert!(parse_long(text).is_err(), "{text}");
        }
    }
}
