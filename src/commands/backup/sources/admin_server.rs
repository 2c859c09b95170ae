//! Takes a backup through the `snapshot` command of ZooKeeper's AdminServer.
//!
//! The command returns a fuzzy snapshot without a log, so concurrent writes may be only partly included. The snapshot's last section shows
//! whether there were any.

use std::fmt;
use std::io::Write;
use std::path::Path;
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::client::admin_server::{Address, Exchange};
use crate::commands::backup::directory::Partial;
use crate::commands::backup::manifest::SavedEpochs;
use crate::commands::backup::names::SourceNames;
use crate::commands::backup::replay::Workspace;
use crate::commands::backup::state::LoadedState;
use crate::commands::backup::{Completeness, SourceDetails};
use crate::commands::locate::{AdminFailure, explain};
use crate::commands::outcome::{BackupError, Result};
use crate::config::Members;
use crate::history::parse_zxid;
use crate::ids::Zxid;
use crate::storage::directory::VERSION_DIR;

/// The server writes its snapshot before it sends the first byte.
const SILENCE_MAX: Duration = Duration::from_secs(300);
/// The read timeout for a report.
const REPORT_SILENCE_MAX: Duration = Duration::from_secs(15);
/// The number of attempts to get a snapshot without concurrent writes.
const ATTEMPTS: u32 = 5;
/// The pause between attempts. ZooKeeper rejects a snapshot request within 0.3 s of the previous one.
const PAUSE: Duration = Duration::from_millis(if cfg!(test) { 0 } else { 500 });

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DownloadError {
    #[error("{0} refuses a snapshot so soon after the last one: try later")]
    TooSoon(String),
    /// The server sent no snapshot, or an incomplete one.
    #[error("{0}")]
    Server(String),
    /// The local file cannot be written.
    #[error(transparent)]
    File(BackupError),
}

pub(crate) fn fetch(address: &Address, partial: &Partial) -> Result<SourceDetails> {
    let path = partial.received().snap_dir.join("answer");
    let workspace = Workspace::bounded(Some(partial.path()))?;
    let mut attempt = 1;
    loop {
        match download(address, &path) {
            Ok(begun) => {
                let (state, differs) = LoadedState::of_snapshot(&path, begun, &workspace)?;
                let last = state.summary().last;
                // During concurrent writes, the digest in a ZooKeeper snapshot may not match its znodes.
                if last == begun && differs && attempt == ATTEMPTS {
                    return Err(BackupError::new(format!("{address} sent a snapshot with a digest mismatch: back up another server")));
                }
                if (last == begun && !differs) || attempt == ATTEMPTS {
                    let notes = if last == begun { Vec::new() } else { vec![note(begun, last)] };
                    let completeness = if last == begun { Completeness::Complete } else { Completeness::Fuzzy };
                    let names = names(address, &state);
                    return Ok(SourceDetails { state, epochs: SavedEpochs::default(), names, completeness, notes });
                }
            }
            Err(DownloadError::TooSoon(_)) if attempt < ATTEMPTS => {}
            Err(failure) => return Err(BackupError::new(failure)),
        }
        attempt += 1;
        thread::sleep(PAUSE);
    }
}

/// Asks the server for its host and directory, because a URL may lead to another server each time. The URL is used instead if a proxy
/// passes only the `snapshot` command.
fn names(address: &Address, state: &LoadedState) -> SourceNames {
    let report = |command| {
        let (_, body) = Exchange::open(address, "GET", command, REPORT_SILENCE_MAX).and_then(Exchange::finish).ok()?;
        serde_json::from_slice::<Value>(&body).ok()
    };
    let configuration = report("configuration").unwrap_or_default();
    let environment = report("environment").unwrap_or_default();
    // A standalone ZooKeeper server keeps listing the members of an ensemble whose data it has taken over.
    let members = if configuration["server_id"] == 0 { Members::default() } else { state.members() };
    let Some((host, snap_dir)) = environment["host.name"].as_str().zip(configuration["data_dir"].as_str()) else {
        return SourceNames::new(&members, address.to_string(), None);
    };
    let data_dir = snap_dir.strip_suffix(VERSION_DIR).and_then(|dir| dir.strip_suffix('/')).unwrap_or(snap_dir);
    SourceNames::new(&members, host.to_owned(), Some(data_dir.to_owned()))
}

fn note(begun: Zxid, ended: Zxid) -> String {
    format!(
        "clients wrote while the server took its snapshot: everything up to transaction {begun} is in the backup, and transactions up to \
         {ended} may be included only in part. `paddock backup --config FILE` on the machine of the server has no such gap"
    )
}

/// Downloads a snapshot into a file. Returns the zxid at which the server began to write it.
pub(crate) fn download(address: &Address, path: &Path) -> std::result::Result<Zxid, DownloadError> {
    let failed = |why: &dyn fmt::Display| DownloadError::Server(format!("{address} sent no snapshot: {why}"));
    let unreachable = |error| failed(&explain(address, AdminFailure::Connection(&error)));
    let mut exchange = Exchange::open(address, "GET", "snapshot?streaming=true", SILENCE_MAX).map_err(unreachable)?;
    let head = exchange.head().map_err(unreachable)?;
    match head.status {
        200 => {}
        429 => return Err(DownloadError::TooSoon(address.to_string())),
        503 => return Err(failed(&"admin.snapshot.enabled=false, or the server is not serving requests")),
        _ => {
            while exchange.read().unwrap_or(false) {}
            let if_unknown = "it does not have the `snapshot` command. ZooKeeper has it from 3.9 on";
            return Err(failed(&explain(address, AdminFailure::response(&head, &exchange.input, if_unknown))));
        }
    }
    let begun = head.get("last_zxid").and_then(|text| parse_zxid(text).ok());
    let begun = begun.ok_or_else(|| failed(&"the response has no last_zxid header. ZooKeeper has the command `snapshot` from 3.9 on"))?;
    let mut file =
        crate::console::guarded::create(path, 0o666).map_err(|error| DownloadError::File(BackupError::io("create", path, &error)))?;
    let mut bytes = 0;
    loop {
        file.write_all(&exchange.input).map_err(|error| DownloadError::File(BackupError::io("write", path, &error)))?;
        bytes += exchange.input.len() as u64;
        exchange.input.clear();
        if !exchange.read().map_err(|error| failed(&error))? {
            break;
        }
    }
    match head.get("snapshot_size").and_then(|size| size.parse::<u64>().ok()) {
        Some(size) if bytes != size => Err(failed(&format!("the connection ended after {bytes} of {size} bytes"))),
        _ => Ok(begun),
    }
}
