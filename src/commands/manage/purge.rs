//! `paddock purge`: removes the old snapshots and logs of a server, running or not.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;

use super::{INVALID_INVOCATION, examine};
use crate::admin::top::printable_json;
use crate::commands::server_files::ServerFiles;
use crate::config::Config;
use crate::console;
use crate::storage::directory;
use crate::storage::kept_history::KeptHistory;
use crate::storage::{FileSystem, FilesLock, RealFileSystem, RecoveryOptions, Retention, StoreLink, list_snapshots, purge as purge_files};
use crate::times::{Times, now_ms};

/// The smallest number of snapshots to keep, as in ZooKeeper.
const COUNT_MIN: usize = 3;

const EXAMPLES: &str = "\
EXAMPLES
  paddock purge /etc/paddock/zoo.cfg -n 3
  paddock purge /var/lib/zookeeper -n 5
  paddock purge /disk2/log /var/lib/zookeeper -n 3       dataLogDir first

The newest COUNT intact snapshots are kept, along with every log file that one of them needs.
With a disk store and no snapshot schedule, at least COUNT log files before the store are kept; older snapshots are deleted.
The history that `paddock undo` needs is lost with the files. autopurge.purgeInterval in zoo.cfg purges from within the server,
and keeps one day of history (paddock.historyAge).";

/// Deletes old snapshots and transaction logs, and with them the ability to restore older states. The server may be running.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct Purge {
    /// The dataDir of one server; or its dataLogDir and dataDir; or its zoo.cfg, as with --config.
    #[arg(value_name = "DIRECTORY", num_args = 0..=2, required_unless_present = "config")]
    pub(super) directories: Vec<PathBuf>,
    /// The server's zoo.cfg, for its directories; DIRECTORY takes precedence.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Number of snapshots to keep, at least 3.
    #[arg(short = 'n', long, value_name = "COUNT")]
    count: usize,
    /// Prints the result as JSON.
    #[arg(long)]
    json: bool,
}

impl Purge {
    /// The `zoo.cfg` that names the directories, unless the command line does.
    #[must_use]
    pub fn zoo_cfg(&self) -> Option<&Path> {
        match &self.directories[..] {
            [] => self.config.as_deref(),
            [file] if file.is_file() => Some(file),
            _ => None,
        }
    }
}

/// Removes the files and prints their names.
pub fn purge(arguments: &Purge) -> ExitCode {
    if arguments.count < COUNT_MIN {
        super::bare_error("count should be greater than or equal to 3");
        return ExitCode::from(INVALID_INVOCATION);
    }
    let mut history_age_ms = Config::new(Path::new("."), 0).storage.history_age_ms;
    let opened = match (arguments.zoo_cfg(), &arguments.directories[..]) {
        (Some(file), _) => {
            let Some(storage) = examine(file).map(|examined| examined.config.storage) else { return ExitCode::FAILURE };
            history_age_ms = storage.history_age_ms;
            ServerFiles::open(&storage.data_dir, Some(&storage.data_log_dir))
        }
        (None, [data_dir]) => ServerFiles::open(data_dir, None),
        (None, [log_dir, data_dir, ..]) => ServerFiles::open(data_dir, Some(log_dir)),
        (None, []) => return ExitCode::from(INVALID_INVOCATION),
    };
    let server = match opened.and_then(ServerFiles::require_log_dir) {
        Ok(server) => server,
        Err(why) => return console::fail(why, ExitCode::FAILURE),
    };
    let options = server.options();
    let history_start = || KeptHistory::since(&RealFileSystem, &options.snap_dir, &options.log_dir).ok();
    let before = history_start();
    let removed = match remove(&server, arguments.count) {
        Ok(removed) => removed,
        Err(why) => return console::fail(why, ExitCode::FAILURE),
    };
    let changed = history_start().filter(|after| !removed.is_empty() && Some(*after) != before);
    if let Some(warning) = changed.and_then(|start_ms| history_warning(start_ms, history_age_ms)) {
        console::message(format_args!("paddock: warning: {warning}"));
    }
    if arguments.json {
        let paths = Vec::from_iter(removed.iter().map(|(path, _)| path.to_string_lossy()));
        return console::finish(printable_json(&serde_json::json!({ "removed": paths })), ExitCode::SUCCESS);
    }
    let lines = Vec::from_iter(removed.iter().map(|(path, date)| format!("Removing file: {date}\t{}\n", path.display())));
    console::finish(lines.concat(), ExitCode::SUCCESS)
}

/// Describes a history that a purge has cut to less than `age_ms`. `start_ms` is its new start, or `None` if no snapshot is left.
fn history_warning(start_ms: Option<i64>, age_ms: u64) -> Option<String> {
    let Some(start_ms) = start_ms else {
        let text = "the last snapshot was deleted with its log, so the disk store is now this server's only copy of the tree, and most \
                    deletions cannot be undone. Run `paddock snapshot take`, or set paddock.storeSnapshotInterval";
        return Some(text.to_owned());
    };
    let now_ms = now_ms().max(0).unsigned_abs();
    (now_ms.saturating_sub(start_ms.unsigned_abs()) < age_ms).then(|| {
        format!(
            "deletions before {} can no longer be undone. To keep the history for paddock.historyAge, set autopurge.purgeInterval \
             instead of scheduling this command. If you need no history, set paddock.historyAge=0 and pass --config",
            Times::local().own(start_ms)
        )
    })
}

/// Purges the files, and returns the path and the date of each removed file.
fn remove(server: &ServerFiles, count: usize) -> Result<Vec<(PathBuf, String)>, String> {
    let RecoveryOptions { snap_dir, log_dir, .. } = server.options();
    let data_dir = &server.data_dir;
    let fs: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
    let is_running = |dir| directory::is_in_use(fs.as_ref(), dir).ok();
    if snap_dir != log_dir && is_running(&server.data_log_dir) == Some(true) && is_running(data_dir) == Some(false) {
        let [log, data] = [&server.data_log_dir, data_dir].map(|dir| dir.display());
        return Err(format!("{log} is the dataLogDir of a running server, whose dataDir is not {data}. Give that server's zoo.cfg"));
    }
    let lacks_snapshots = list_snapshots(fs.as_ref(), &snap_dir).is_ok_and(|snapshots| snapshots.is_empty());
    if snap_dir == log_dir && server.has_logs() && lacks_snapshots && matches!(StoreLink::in_use(fs.as_ref(), &snap_dir), Ok(None)) {
        let dir = data_dir.display();
        return Err(format!("{dir} has transaction logs but no snapshot. If it is a dataLogDir, give the server's dataDir or zoo.cfg"));
    }
    let files = FilesLock::new(Arc::clone(&fs), snap_dir.clone());
    let excludes_processes = files.lock().map_err(|error| error.to_string())?.excludes_processes();
    if !excludes_processes && directory::is_in_use(fs.as_ref(), data_dir).map_err(|error| error.to_string())? {
        let dir = data_dir.display();
        return Err(format!(
            "{dir}: a server is running, and the directory cannot be locked: another process holds the lock, or the file \
             system does not support locks. Set autopurge.purgeInterval in the server's zoo.cfg instead"
        ));
    }
    let dates = dates(&[&log_dir, &snap_dir]);
    let removed =
        purge_files(fs.as_ref(), &snap_dir, &log_dir, Retention::of_snapshots(count), &files).map_err(|error| error.to_string())?;
    let date = |path: &PathBuf| dates.iter().find(|(dated, _)| dated == path).map_or_else(String::new, |(_, date)| date.clone());
    Ok(removed.iter().map(|path| (path.clone(), date(path))).collect())
}

/// The files of the directories and when each was written.
fn dates(dirs: &[&Path]) -> Vec<(PathBuf, String)> {
    let entries = dirs.iter().filter_map(|dir| dir.read_dir().ok()).flatten().flatten();
    entries.filter_map(|entry| Some((entry.path(), date(entry.metadata().ok()?.modified().ok()?)?))).collect()
}

/// Formats a modification time as ZooKeeper's script does.
fn date(time: SystemTime) -> Option<String> {
    let since = time.duration_since(UNIX_EPOCH).ok()?;
    Some(Times::local().medium(i64::try_from(since.as_millis()).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_history_below_its_configured_age_causes_a_warning() {
        const HOUR_MS: u64 = 3_600_000;
        let start_ms = now_ms() - 2 * HOUR_MS as i64;
        assert_eq!([0, 1, 3].map(|hours| history_warning(Some(start_ms), hours * HOUR_MS).is_some()), [false, false, true]);
        assert!(history_warning(None, 0).is_some_and(|text| text.contains("only copy")));
    }
}
