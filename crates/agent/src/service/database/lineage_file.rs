//! Stores what `lineage` knows about a database, so that a restart of the agent or the host forgets nothing. A thread writes the file,
//! because a slow disk must not delay the master's health check. Deleting the file declares the data a copy of the holder's.

use std::path::PathBuf;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Database, swap};
use crate::records::position::Position;
use crate::system::clock::Moment;

/// How often a position that merely advances is saved.
const POSITION_INTERVAL: Duration = Duration::from_secs(60);

/// Why a database's GTIDs may not describe its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Taint {
    #[error("a commit was aborted while the binary log could not be written")]
    FailedLogWrite,
    #[error("the database's GTID position has gone backwards")]
    Regression,
    #[error("the database has crashed with non-transactional tables")]
    Crash,
    #[error("the host has crashed without sync-binlog=1 or innodb-flush-log-at-trx-commit=1")]
    PowerFailure,
    #[error("the database has had a replication filter")]
    Filter,
    #[error("the agent's record of the database is unreadable")]
    Unreadable,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    /// The lineage. `None` until this host has seen the holder's.
    pub id: Option<u64>,
    /// Why `id` is new. Cleared once this host has published `id` as holder.
    pub taint: Option<Taint>,
    pub position: Position,
    pub server_started: String,
    /// A binary log file that the server has written since `server_started`.
    pub log_file: String,
    /// The id of the boot in which the server did not sync its commits.
    pub weak_boot: Option<String>,
    /// Whether the server has crashed, and the engines of its tables are not known yet.
    pub has_crashed: bool,
    /// Describes the replication filters, unless the configuration accepts their loss.
    pub filter: Option<String>,
    pub has_skipped_rows: bool,
    /// Whether the errant transactions may come from clients that `read_only` did not stop.
    pub has_privileged_writes: bool,
}

#[derive(Default)]
pub(super) struct LineageFile {
    pub record: Record,
    is_loaded: bool,
    /// What the file contains.
    saved: Option<Record>,
    writer: Option<JoinHandle<Result<Record, String>>>,
    written_at: Moment,
    /// Why the last write has failed.
    pub error: Option<String>,
}

impl LineageFile {
    pub(crate) fn finish_write(&mut self) {
        match self.writer.take().and_then(|writer| writer.join().ok()) {
            Some(Ok(record)) => {
                self.saved = Some(record);
                self.error = None;
            }
            Some(Err(why)) => self.error = Some(why),
            None => {}
        }
    }
}

impl Drop for LineageFile {
    fn drop(&mut self) {
        self.finish_write();
    }
}

impl Database {
    fn lineage_path(&self) -> PathBuf {
        self.state_file("lineage.json")
    }

    /// Reads the file at the first call. Later calls notice that `setup` or an operator has deleted it.
    pub(super) fn load_lineage(&mut self) {
        let path = self.lineage_path();
        let file = &mut self.lineage.file;
        if !std::mem::replace(&mut file.is_loaded, true) && path.exists() {
            file.saved = std::fs::read(&path).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
            match file.saved.clone() {
                Some(record) => file.record = record,
                None => self.distrust(Taint::Unreadable),
            }
        } else if file.saved.is_some() && path.try_exists().is_ok_and(|exists| !exists) {
            file.finish_write();
            file.saved = None;
            file.record = Record::default();
        }
    }

    /// Starts to write the record if it has changed.
    pub(super) fn save_lineage(&mut self) {
        let path = self.lineage_path();
        let file = &mut self.lineage.file;
        if file.writer.as_ref().is_some_and(|writer| !writer.is_finished()) {
            return;
        }
        file.finish_write();
        let record = file.record.clone();
        let has_only_advanced = |saved: &Record| {
            record.position.covers(&saved.position) && *saved == Record { position: saved.position.clone(), ..record.clone() }
        };
        let pause = match &file.saved {
            Some(saved) if *saved == record => return,
            _ if file.error.is_some() => self.role.timeout,
            Some(saved) if has_only_advanced(saved) => POSITION_INTERVAL,
            _ => Duration::ZERO,
        };
        if Moment::now() >= file.written_at + pause {
            file.written_at = Moment::now();
            let write = move || swap::write_durably(&path, &serde_json::json!(record).to_string()).map(|()| record);
            match thread::Builder::new().name("lineage".to_owned()).spawn(write) {
                Ok(writer) => file.writer = Some(writer),
                Err(error) => file.error = Some(format!("cannot start a thread that saves the database's state: {error}")),
            }
        }
    }

    /// Forgets the old data, which a copy of the holder's has replaced.
    pub(super) fn forget_lineage(&mut self) -> Result<(), String> {
        // Dropping the old value waits for its write.
        self.lineage = super::lineage::Lineage::default();
        swap::remove_durably(&self.lineage_path())
    }
}
