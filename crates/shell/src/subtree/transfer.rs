//! Transfer of znodes from a file or a subtree to a path of a server: everything is checked first, then written.

use std::fmt::Write as _;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use paddock_client::session::{Session, SessionError};

use super::counters::{CounterMap, CounterRaiser};
use super::record::ZnodeRecord;
use super::report::Reporter;
use super::survey::SubtreeCheck;
use super::target::{BatchError, Destination, Existing, WriteCounts};
use crate::interrupt;

/// The limits on the number and total size of the znodes in one batch.
const BATCH_COUNT: usize = 5_000;
const BATCH_BYTES: usize = 4 << 20;
/// Batches that are read ahead.
const BATCHES_AHEAD: usize = 2;
/// Attempts to write a batch, each on a new connection.
const ATTEMPTS: usize = 5;
/// The maximum number of differences listed in an error.
const LISTED_MAX: usize = 10;

/// A source of znodes. It must support being read more than once.
pub(super) trait ZnodeSource: Send {
    /// Calls `each` for every znode, parents first, and stops at the first error. Returns the sequence counters that the
    /// znodes do not imply.
    ///
    /// # Errors
    /// When `each` fails, or the source is invalid or unreadable.
    fn read(&mut self, each: &mut dyn FnMut(ZnodeRecord) -> Result<(), String>) -> Result<CounterMap, String>;
}

/// The options of a transfer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rules {
    /// What happens to znodes that exist.
    pub(super) existing: Existing,
    /// Everything is checked and nothing written.
    pub(super) dry_run: bool,
    /// Whether the transfer succeeds even if a sequence counter cannot be restored.
    pub(super) skips_counters: bool,
}

/// The result of a transfer.
pub(super) struct Transferred {
    pub(super) tally: WriteCounts,
    /// A warning for each sequence counter that cannot be restored.
    pub(super) low_counters: Vec<String>,
}

/// Checks all znodes of the source, then writes them below `path`, a full path.
///
/// # Errors
/// When a check or a write fails. Some znodes may have been written.
pub(super) fn run(
    source: &mut dyn ZnodeSource,
    session: &mut Session,
    path: &str,
    rules: Rules,
    reporter: &mut Reporter,
) -> Result<Transferred, String> {
    let mut survey = SubtreeCheck::default();
    let mut counters = CounterRaiser::new(path, rules.dry_run);
    let mut bytes = 0;
    let recorded = source.read(&mut |record| {
        if rules.dry_run {
            counters.add(&record.path);
        }
        bytes += record.bytes();
        if survey.count.is_multiple_of(BATCH_COUNT as u64) || bytes >= BATCH_BYTES {
            bytes = 0;
            check_interrupt(reporter)?;
            keep_alive(session)?;
        }
        survey.add(&record)
    })?;
    survey.check_counters(&recorded)?;
    let mut target = Destination::new(session, path, rules.existing).map_err(|error| error.to_string())?;
    if !survey.has_root && !target.exists() {
        return Err(format!("{path} does not exist, and the source has no znode \"/\" to create it from"));
    }
    target.try_out(session, &survey)?;
    if target.exists() && rules.existing == Existing::Refuse {
        refuse_differences(source, session, &target, reporter)?;
    }
    if target.may_refuse_overwrites() {
        in_batches(source, &mut |batch| {
            check_interrupt(reporter)?;
            target.check_overwrites(session, &batch).map_err(|error| format!("nothing was written: {error}"))
        })?;
    }
    let all = survey.count;
    drop(survey);
    if rules.dry_run {
        return Ok(Transferred { tally: WriteCounts::default(), low_counters: counters.raise(session, recorded) });
    }
    // Finishing the current batch leaves no temporary ACL behind.
    let written = interrupt::postponed(|| {
        in_batches(source, &mut |batch| {
            check_interrupt(reporter)?;
            write(&mut target, session, &batch, reporter)?;
            batch.iter().for_each(|record| counters.add(&record.path));
            reporter.progress(target.done(), Some(all));
            Ok(())
        })
    });
    let recorded = written.and_then(|recorded| check_interrupt(reporter).map(|()| recorded)).map_err(|why| {
        let bound = if target.has_lost_replies { "at least " } else { "" };
        format!("{why}\n{bound}{} of {all} znodes are written to {path}; run the same command again to resume", target.done())
    })?;
    Ok(Transferred { tally: target.tally, low_counters: counters.raise(session, recorded) })
}

/// Writes a batch, and retries after a connection loss.
fn write(target: &mut Destination, session: &mut Session, batch: &[ZnodeRecord], reporter: &mut Reporter) -> Result<(), String> {
    let mut attempt = 1;
    loop {
        match target.write(session, batch) {
            Err(BatchError::Session(error @ SessionError::ConnectionLost { .. })) if attempt < ATTEMPTS => {
                reporter.notice(&format!("{error}; connecting again"));
                attempt += 1;
            }
            outcome => return outcome.map_err(|error| error.to_string()),
        }
    }
}

/// Fails if any target znode exists and differs from the source. Runs before the first write.
fn refuse_differences(
    source: &mut dyn ZnodeSource,
    session: &mut Session,
    target: &Destination,
    reporter: &Reporter,
) -> Result<(), String> {
    let mut listed = String::new();
    let mut count = 0;
    in_batches(source, &mut |batch| {
        check_interrupt(reporter)?;
        for (path, what) in target.differences(session, &batch).map_err(|error| error.to_string())? {
            if count < LISTED_MAX {
                let _ = write!(listed, "\n  {path} has {what}");
            }
            count += 1;
        }
        Ok(())
    })?;
    match count {
        0 => Ok(()),
        _ => {
            let more = if count > LISTED_MAX { format!("\n  and {} more", count - LISTED_MAX) } else { String::new() };
            Err(format!(
                "nothing was written: {count} znodes exist and differ{listed}{more}\n--overwrite replaces them (their current data and \
                 ACLs are lost), --keep leaves them unchanged"
            ))
        }
    }
}

/// Passes the znodes to `handle` in batches, while another thread reads ahead.
fn in_batches(source: &mut dyn ZnodeSource, handle: &mut dyn FnMut(Vec<ZnodeRecord>) -> Result<(), String>) -> Result<CounterMap, String> {
    thread::scope(|scope| {
        let (sender, batches) = sync_channel(BATCHES_AHEAD);
        let reader = scope.spawn(move || send_batches(source, &sender));
        let handled = batches.into_iter().try_for_each(handle);
        let read = reader.join().map_err(|_| "internal error: the thread that reads the source znodes panicked".to_owned())?;
        // Prefer the handler's error, because it also makes the reader fail with a less useful one.
        handled.and(read)
    })
}

fn send_batches(source: &mut dyn ZnodeSource, sender: &SyncSender<Vec<ZnodeRecord>>) -> Result<CounterMap, String> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    let send = |batch| sender.send(batch).map_err(|_| "stopped".to_owned());
    let counters = source.read(&mut |record| {
        bytes += record.bytes();
        batch.push(record);
        if batch.len() >= BATCH_COUNT || bytes >= BATCH_BYTES {
            bytes = 0;
            send(std::mem::take(&mut batch))?;
        }
        Ok(())
    })?;
    send(batch).map(|()| counters)
}

fn check_interrupt(reporter: &Reporter) -> Result<(), String> {
    if reporter.is_interrupted() { Err("interrupted".to_owned()) } else { Ok(()) }
}

/// Sends a ping if one is due.
fn keep_alive(session: &mut Session) -> Result<(), String> {
    match session.wait(Duration::ZERO) {
        // A lost connection is not an error here, because the next request reconnects.
        Ok(_) | Err(SessionError::ConnectionLost { .. }) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}
