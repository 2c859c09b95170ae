//! Checks that an ensemble member has all acknowledged writes before its data directory is backed up.
//!
//! Only a `sync` proves this, because a partitioned member keeps serving for a while and a healthy one may lag. If no session can be
//! opened, `srvr` and a Paddock server's files still reveal a member that has no leader.

use std::thread;
use std::time::{Duration, Instant};

use crate::client::cause::ConnectionCause;
use crate::client::servers::Host;
use crate::client::session::{Session, SessionError};
use crate::client::transport::Transport;
use crate::client::words::{self, Answer};
use crate::commands::backup::args::DataPaths;
use crate::commands::outcome::{BackupError, Result};
use crate::ids::Zxid;
use crate::server::is_without_leader;
use crate::storage::directory::{WAITING_NAME, is_in_use, waiting_line};
use crate::storage::{LOCK_NAME, RealFileSystem};

/// Time that a member gets to finish an election.
const ELECTION_WAIT: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 5 });
const PAUSE: Duration = Duration::from_millis(250);
/// Time limit of the session.
const SYNC_TIMEOUT: Duration = Duration::from_secs(15);

/// How up to date a backup source is known to be.
pub(crate) enum Currency {
    /// Every write that was acknowledged so far is at or before this txn.
    Reaches(Zxid),
    /// The source may lack acknowledged writes. The text explains why this could not be checked.
    Unknown(String),
    /// The source may lack acknowledged writes, and is stopped or does not answer. The text says which address was tried.
    Stopped(String),
}

/// How to connect to a member's client port, or the reason why that is impossible.
pub(crate) type Access = std::result::Result<(Host, Transport), String>;

/// Fails if the member is known to be out of sync with the leader.
pub(crate) fn check(source: &DataPaths, access: &Access) -> Result<Currency> {
    let started = Instant::now();
    loop {
        match check_once(source, access) {
            Ok(currency) => return Ok(currency),
            Err(_) if started.elapsed() < ELECTION_WAIT => thread::sleep(PAUSE),
            Err(why) => {
                return Err(BackupError::new(format!(
                    "this member is not in sync with a leader, and may lack acknowledged writes: {why}. Back up another member, or the \
                     ensemble with --server. To save these files as they are, copy version-2 and back up the copy with --data-dir"
                )));
            }
        }
    }
}

/// Checks the member once. The error explains why it is out of sync.
fn check_once(source: &DataPaths, access: &Access) -> std::result::Result<Currency, String> {
    let by_files = |otherwise| match waiting_line(&source.data_dir) {
        Some(line) => Err(format!("{} says: {line}", source.data_dir.join(WAITING_NAME).display())),
        None if is_without_leader(&source.options().snap_dir) => Err("it runs without a leader".to_owned()),
        None => otherwise,
    };
    let (host, transport) = match access {
        Ok(access) => access,
        Err(why) if source.config_file.is_some() && has_stopped(source) => {
            return by_files(Ok(Currency::Stopped(format!("it is stopped, and {why}"))));
        }
        Err(why) => return by_files(Ok(Currency::Unknown(why.clone()))),
    };
    let without_service = || match words::ask_host_with_cause(host, transport, "srvr") {
        (Answer::Text(text), _) if is_read_only(&text) => Some(Err(format!("{host} is in read-only mode"))),
        (Answer::NotServing, _) if source.leader_serves => Some(Err(format!("{host} runs, but does not serve"))),
        (Answer::NotServing, _) => {
            Some(Ok(Currency::Unknown(format!("{host} accepts no clients, and may be a leader with leaderServes=no"))))
        }
        (Answer::None(why), cause) if cause.is_some_and(ConnectionCause::is_tls_refusal) => {
            Some(Ok(Currency::Unknown(format!("{host} requires the TLS options of a client, such as --tls-cert: {why}"))))
        }
        (Answer::None(why), Some(_)) => Some(Ok(Currency::Unknown(format!("{host} accepts connections, but cannot be asked: {why}")))),
        (Answer::None(why), None) => Some(Ok(Currency::Stopped(format!("it is stopped, or {host} does not answer: {why}")))),
        (Answer::Text(_) | Answer::NotAllowed, _) => None,
    };
    if let Some(found) = without_service() {
        return by_files(found);
    }
    let deadline = Instant::now() + SYNC_TIMEOUT;
    match sync(host, transport, deadline) {
        // Until an epoch's first txn, a server reports a zxid with counter 0, which is in no log.
        Ok(zxid) => Ok(Currency::Reaches(if zxid.counter() == 0 { Zxid::ZERO } else { zxid })),
        Err(error) if Instant::now() >= deadline => Err(format!("{host} has not answered a sync in {} s: {error}", SYNC_TIMEOUT.as_secs())),
        // A partitioned member can close connections while `srvr` still shows its role. A missing login gets an error reply instead.
        Err(error @ (SessionError::NoSession { .. } | SessionError::ConnectionLost { .. })) if source.leader_serves => {
            by_files(without_service().unwrap_or_else(|| Err(error.to_string())))
        }
        Err(error) => by_files(without_service().unwrap_or_else(|| {
            Ok(Currency::Unknown(format!(
                "the member refuses a sync request, and may require the SASL options, such as --sasl-kerberos: {error}"
            )))
        })),
    }
}

/// Whether a Paddock server has used the data directory, and no longer locks it. ZooKeeper has no lock file.
fn has_stopped(source: &DataPaths) -> bool {
    source.options().snap_dir.join(LOCK_NAME).exists() && is_in_use(&RealFileSystem, &source.data_dir).is_ok_and(|is_in_use| !is_in_use)
}

/// Reads the mode from a response to `srvr`, whose format is ZooKeeper's.
fn is_read_only(srvr: &str) -> bool {
    srvr.contains("Mode: read-only")
}

/// The last txn of the member after a `sync`.
fn sync(host: &Host, transport: &Transport, deadline: Instant) -> std::result::Result<Zxid, SessionError> {
    let options = crate::client::target::session_options(transport, deadline);
    let mut session = Session::open(std::slice::from_ref(host), options)?;
    session.sync("/")?;
    let zxid = session.ticket().last_zxid;
    // Ignore a failed close, because the session expires anyway.
    let _ = session.close();
    Ok(zxid)
}
