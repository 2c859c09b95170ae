//! The archiver's main loop, which reads the change feed and writes log segments. Base snapshots and retention run on separate threads so
//! that they never delay the log. All state needed to resume after a crash must be in the archive itself.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Relaxed, Release};
use std::sync::{Arc, Once};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use signal_hook::consts::{SIGINT, SIGTERM};

use super::args::ArchiveArguments;
use super::base::{LocalSnapshot, StoredSnapshot};
use super::catalog::{self, ArchiveLine, Base, LineId, MARKER};
use super::clock_check::{ClockCheck, RequestTimes};
use super::feed::{self, FeedCursor, MemberCopy};
use super::metrics::{ArchiveMetrics, ArchiveTask, TASK_NAMES};
use super::owner::{self, Succession};
use super::retention::{Pruned, RetentionLimits};
use super::steady_clock::SteadyClock;
use super::store::ObjectStore;
use super::tail::LineTail;
use super::{log, retention};
use crate::commands::locate::feed_members::{FeedFailure, FeedFault, FeedMembers};
use crate::commands::outcome::{BackupError, Result};
use crate::ids::Zxid;
use crate::times::now_ms;

/// The longest pause before the next request, after a small page or a failure.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// After a page of this size the next one is read at once.
const BUSY_PAGE_BYTES: usize = 512 << 10;
/// A new base snapshot is due when the stored log since the last base reaches both this size and `LOG_PER_BASE` times the base's size.
const LOG_BYTES_PER_BASE_MIN: u64 = 256 << 20;
const LOG_PER_BASE: u64 = 4;
/// The initial backoff after a failed base snapshot. It doubles, because snapshots are expensive for a member.
const BASE_PAUSE_FIRST: Duration = Duration::from_secs(1);
const BASE_PAUSE_MAX: Duration = Duration::from_secs(600);
const RETENTION_PERIOD_MAX: Duration = Duration::from_secs(3600);
/// The interval at which a persistent failure is logged again.
const REPEAT_PERIOD: Duration = Duration::from_secs(60);

struct Archiver<'a> {
    arguments: &'a ArchiveArguments,
    store: Arc<ObjectStore>,
    members: FeedMembers,
    /// The current read timeout for the change feed.
    silence_max: Duration,
    metrics: Arc<ArchiveMetrics>,
    phase: ArchiverPhase,
    /// `None` until the archive has been read.
    clock: Option<SteadyClock>,
    clock_check: ClockCheck,
    /// Whether the feed has been read successfully. Until then, a configuration error is fatal. Afterwards, the archiver keeps retrying.
    has_worked: bool,
    upload: Option<JoinHandle<Result<StoredSnapshot>>>,
    next_base: Instant,
    base_pause: Duration,
    retention: Option<JoinHandle<Upkeep>>,
    next_retention: Instant,
    /// For each failing task, the time of its first failure and of its last log message.
    failing: [Option<(Instant, Instant)>; TASK_NAMES.len()],
}

enum ArchiverPhase {
    /// The archive has not been read yet, or has changed.
    Joining,
    Succeeding(Box<Succession>),
    Beginning(LineId),
    Following(Box<LineTail>),
}

/// The result of the retention thread.
struct Upkeep {
    /// The timeline that the archiver was writing, and the ids of the members' data copies that contain that timeline's history.
    copies: Option<(LineId, Vec<String>)>,
    /// The newest timeline (a gapless sequence of txns) in the archive after expired objects were deleted, or the error from the cleanup.
    newest: Result<ArchiveLine>,
    /// Whether the timeline that the archiver was writing had a base snapshot when the retention thread started.
    had_base: bool,
}

pub(super) fn run(arguments: &ArchiveArguments) -> Result<()> {
    let members = FeedMembers::locate(&arguments.admin, &arguments.config)?;
    let store = Arc::new(ObjectStore::for_archiver(arguments.target.as_deref().expect("clap demands a target"))?);
    let metrics = Arc::new(ArchiveMetrics { interval: arguments.interval, complete_ms: now_ms().into(), ..ArchiveMetrics::default() });
    *metrics.current.lock() = Some(Instant::now());
    let _http = arguments.metrics.map(|address| metrics.serve(address)).transpose()?;
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGTERM, SIGINT] {
        // Exit immediately on a second signal, because a clean shutdown blocks if the archive's storage hangs.
        signal_hook::flag::register_conditional_shutdown(signal, 1, Arc::clone(&stop)).map_err(BackupError::new)?;
        signal_hook::flag::register(signal, Arc::clone(&stop)).map_err(BackupError::new)?;
    }
    log::info(format_args!("Paddock {} is starting to archive to {store}", env!("CARGO_PKG_VERSION")));
    let now = Instant::now();
    let mut archiver = Archiver {
        arguments,
        store,
        members,
        silence_max: feed::SILENCE_FIRST,
        metrics,
        phase: ArchiverPhase::Joining,
        clock: None,
        clock_check: ClockCheck::default(),
        has_worked: false,
        upload: None,
        next_base: now,
        base_pause: BASE_PAUSE_FIRST,
        retention: None,
        next_retention: now,
        failing: Default::default(),
    };
    while !stop.load(Relaxed) {
        if !archiver.step()? {
            thread::sleep(arguments.interval.min(PAUSE_MAX));
        }
    }
    archiver.finish()
}

impl Archiver<'_> {
    /// Runs one step of the current phase. Returns true if the next step should run without a pause.
    fn step(&mut self) -> Result<bool> {
        let is_busy = match self.phase {
            ArchiverPhase::Joining => return self.join(),
            ArchiverPhase::Succeeding(_) => return self.succeed(),
            ArchiverPhase::Beginning(line) => self.begin(line)?,
            ArchiverPhase::Following(_) => self.follow()?,
        };
        self.attend_to_retention();
        Ok(is_busy)
    }

    /// Counts and logs a task's failure, or logs that the task has recovered.
    fn note<T>(&mut self, task: ArchiveTask, result: std::result::Result<T, impl std::fmt::Display>) -> Option<T> {
        let failing = &mut self.failing[task as usize];
        let name = TASK_NAMES[task as usize];
        let now = Instant::now();
        match &result {
            Ok(_) => {
                failing.take().into_iter().for_each(|(since, _)| log::info(format_args!("{name}: works again after {:.0?}", now - since)))
            }
            Err(error) => {
                self.metrics.failures[task as usize].fetch_add(1, Relaxed);
                if failing.is_none_or(|(_, logged)| now - logged >= REPEAT_PERIOD) {
                    log::warn(format_args!("{name}: {error}"));
                    *failing = Some((failing.map_or(now, |(since, _)| since), now));
                }
            }
        }
        result.ok()
    }

    /// Records the result of a request to the target. An error is fatal only at startup, and only if it is not transient.
    fn note_target<T>(&mut self, result: Result<T>) -> Result<Option<T>> {
        match result {
            Err(error) if !self.has_worked && !matches!(error, BackupError::Unavailable(_)) => Err(error),
            result => Ok(self.note(ArchiveTask::Write, result)),
        }
    }

    fn join(&mut self) -> Result<bool> {
        let found = self.open_target();
        let Some(mut phase) = self.note_target(found)? else { return Ok(false) };
        self.members.forget_failures();
        if let ArchiverPhase::Following(tail) = &mut phase {
            // Compare the ids of the members' data copies. A matching log is not enough, because a clone made after the last archived txn
            // matches too.
            let is_own = |member: &MemberCopy| member.id.is_none() || tail.copies.has(member);
            match if tail.copies.0.is_empty() { Some(true) } else { self.find_member(is_own)? } {
                None => return Ok(false),
                Some(true) => {
                    log::info(format_args!("resuming timeline {}/{} after transaction {}", self.store, tail.line, tail.cursor.zxid))
                }
                Some(false) => {
                    return self.end_line(
                        tail.line,
                        "none of these members has a data directory that the archive was written from".into(),
                        None,
                    );
                }
            }
            tail.interval = self.arguments.interval;
            tail.clock = self.clock;
            self.metrics.gap_ms.store(tail.gap_ms, Relaxed);
            tail.restorable_ms().into_iter().for_each(|time_ms| self.metrics.complete_ms.store(time_ms, Release));
        }
        self.phase = phase;
        Ok(true)
    }

    /// Whether any member satisfies `passes`. Returns `None` if no member does, but some did not answer.
    fn find_member(&mut self, passes: impl Fn(&MemberCopy) -> bool) -> Result<Option<bool>> {
        let mut have_all_answered = true;
        for _ in 0..self.members.all().len() {
            match feed::probe(&mut self.members, &mut self.silence_max) {
                Ok(member) if passes(&member) => return Ok(Some(true)),
                Ok(_) => self.members.turn_to_next(),
                Err(failure) => have_all_answered &= self.note_read::<()>(Err(failure))?.is_some(),
            }
        }
        Ok(have_all_answered.then_some(false))
    }

    /// Stops writing `line`, and starts checking whether a new timeline may begin. See [`Succession`] for `purged`.
    fn end_line(&mut self, line: LineId, why: String, purged: Option<Zxid>) -> Result<bool> {
        let succession = Succession::new(&self.store, line, why, purged);
        self.phase =
            self.note_target(succession)?.map_or(ArchiverPhase::Joining, |succession| ArchiverPhase::Succeeding(succession.into()));
        Ok(false)
    }

    /// Starts the next timeline once the archive is known to belong to this ensemble, and no archiver is writing the previous timeline.
    fn succeed(&mut self) -> Result<bool> {
        let ArchiverPhase::Succeeding(last) = std::mem::replace(&mut self.phase, ArchiverPhase::Joining) else { return Ok(true) };
        let Some(has_grown) = self.note_target(last.has_grown(&self.store))? else { return Ok(false) };
        match has_grown {
            // Retry instead of failing, because the new data may be the final write of a second archiver of this ensemble.
            true if self.has_worked => return Ok(false),
            true => return Err(owner::still_written(&self.store, last.line, &last.why)),
            false => {}
        }
        let proves_same_ensemble = match last.has_waited() {
            false => None,
            true if self.arguments.take_over == Some(last.line) => Some(true),
            true => self.find_member(|member| last.proves_same_ensemble(member))?,
        };
        self.phase = match proves_same_ensemble {
            None => ArchiverPhase::Succeeding(last),
            Some(false) => return Err(owner::foreign(&self.store, last.line, &last.why)),
            Some(true) => {
                log::warn(format_args!("the archive has a gap: {}. A new timeline begins", last.why));
                ArchiverPhase::Beginning(last.line.next())
            }
        };
        Ok(false)
    }

    /// Initializes the archive if necessary, and finds the position from which to continue.
    fn open_target(&mut self) -> Result<ArchiverPhase> {
        let store = &*self.store;
        let marker = catalog::marker_text();
        if !catalog::is_archive(store)? {
            // Another archiver may have just written the marker.
            if let Some(name) = store.any_name("")?.filter(|_| !catalog::is_archive(store).unwrap_or(false)) {
                return Err(BackupError::new(format!(
                    "{store} is not an archive, and already holds {name}. Use an empty directory or prefix"
                )));
            }
            store.create(MARKER, marker.as_bytes())?;
        }
        match store.create(MARKER, marker.as_bytes()) {
            Ok(is_written) if is_written || store.lacks_conditions() => {
                log::warn(format_args!("{store} does not support conditional writes (create if absent): never run two archivers on it"));
            }
            // Continue even if the target is full, so that retention can free space.
            Ok(_) | Err(BackupError::Unavailable(_)) => {}
            Err(error) => return Err(error),
        }
        let newest = catalog::line_before(store, None)?;
        let recorded = newest.as_ref().map(|line| SteadyClock::resume(store, line, now_ms())).transpose()?;
        // The archive's reading is behind this process's after failed writes, and ahead after another archiver has run for longer.
        self.clock = self.clock.into_iter().chain(recorded).max_by_key(|clock| clock.now_ms()).or(Some(SteadyClock::at(now_ms())));
        let Some(line) = newest else { return Ok(ArchiverPhase::Beginning(LineId(1))) };
        match LineTail::resume(store, &line) {
            Ok(tail) => Ok(ArchiverPhase::Following(Box::new(tail))),
            Err(BackupError::Corrupt(why)) => Ok(ArchiverPhase::Succeeding(Succession::new(store, line.id, why, None)?.into())),
            Err(error) => Err(error),
        }
    }

    /// Records the result of a feed request. An error is fatal if the feed has never been read and all members refuse the request.
    fn note_read<T>(&mut self, result: std::result::Result<T, FeedFailure>) -> Result<Option<T>> {
        match result {
            Err(failure) if !self.has_worked && self.members.all_are(FeedFault::Refused) => Err(BackupError::new(failure)),
            result => Ok(self.note(ArchiveTask::Read, result)),
        }
    }

    /// Starts a timeline with a snapshot. The log is archived during the snapshot's upload, because members may purge it soon.
    fn begin(&mut self, line: LineId) -> Result<bool> {
        if Instant::now() < self.next_base {
            return Ok(false);
        }
        let probe = feed::probe(&mut self.members, &mut self.silence_max);
        if self.note_read(probe)?.is_none() {
            return Ok(false);
        }
        match LocalSnapshot::fetch(&self.members.current()).and_then(|snapshot| self.begin_at(line, snapshot)) {
            Err(error @ BackupError::Other(_)) if !self.has_worked => return Err(error),
            Err(error) => self.base_failed(&error),
            Ok(()) => return Ok(true),
        }
        Ok(false)
    }

    fn begin_at(&mut self, line: LineId, snapshot: LocalSnapshot) -> Result<()> {
        let zxid = snapshot.id.zxid;
        // A failure discards the snapshot. The adaptive timeout would never grow here, because each attempt begins with a successful probe.
        let mut silence_max = feed::SILENCE_MAX;
        let page = feed::read(&mut self.members, FeedCursor { zxid, head: None }, &mut silence_max);
        let page = page.map_err(|failure| BackupError::Unavailable(failure.to_string()))?;
        let takes_over = self.arguments.take_over.is_some_and(|previous| previous.next() == line);
        let cursor = FeedCursor { zxid, head: page.anchor };
        let Some(mut tail) = LineTail::create(&self.store, line, cursor, page.copy.as_deref(), takes_over)? else {
            self.phase = ArchiverPhase::Joining;
            return Ok(());
        };
        tail.interval = self.arguments.interval;
        tail.clock = self.clock;
        self.next_retention = Instant::now();
        log::info(format_args!("starting timeline {}/{line} at transaction {zxid}", self.store));
        self.metrics.gap_ms.store(tail.gap_ms, Relaxed);
        self.phase = ArchiverPhase::Following(Box::new(tail));
        let store = Arc::clone(&self.store);
        self.upload = Some(thread::spawn(move || snapshot.upload(&store, line)));
        Ok(())
    }

    fn base_failed(&mut self, error: &BackupError) {
        self.note::<()>(ArchiveTask::Base, Err(error));
        self.members.turn_to_next();
        self.next_base = Instant::now() + self.base_pause;
        self.base_pause = (2 * self.base_pause).min(BASE_PAUSE_MAX);
    }

    fn follow(&mut self) -> Result<bool> {
        let ArchiverPhase::Following(mut tail) = std::mem::replace(&mut self.phase, ArchiverPhase::Joining) else { return Ok(true) };
        self.attend_to_base(&mut tail);
        let mut is_busy = !tail.is_full() && self.read(&mut tail)? >= BUSY_PAGE_BYTES;
        let gap = feed::gap(&self.members);
        if tail.is_due() || (gap.is_some() && tail.has_unsaved_progress()) {
            let written = self.write(&mut tail);
            if let Err(BackupError::Corrupt(why)) = &written {
                log::warn(why);
                return Ok(false);
            }
            is_busy &= self.note(ArchiveTask::Write, written).is_some() || tail.progress_error.is_some();
        }
        // After a gap, store the buffered txns before ending the timeline, because the members no longer have them.
        let Some(why) = gap.filter(|_| !tail.has_unsaved_progress()) else {
            self.phase = ArchiverPhase::Following(tail);
            return Ok(is_busy);
        };
        self.members.forget_failures();
        // If this process has already read the timeline from these members, they were rolled back and are not a clone.
        self.end_line(tail.line, why, (!tail.is_confirmed).then_some(tail.cursor.zxid))
    }

    /// Reads the next page of the change feed into `tail`, and returns its size in bytes.
    fn read(&mut self, tail: &mut LineTail) -> Result<usize> {
        let asked = Instant::now();
        let asked_ms = now_ms();
        let page = feed::read(&mut self.members, tail.cursor, &mut self.silence_max);
        let Some(page) = self.note_read(page)? else { return Ok(0) };
        tail.members = self.members.names();
        tail.add(&page, asked, asked_ms);
        if let Some(warning) = self.clock_check.add(&page, RequestTimes { asked, asked_ms, answered: Instant::now() }) {
            log::warn(warning);
        }
        self.has_worked = true;
        Ok(page.records.len())
    }

    fn write(&mut self, tail: &mut LineTail) -> Result<()> {
        let bytes = tail.write(&self.store)?;
        self.metrics.written_bytes.fetch_add(bytes, Relaxed);
        if let Some(stored) = tail.finish_base(&self.store)? {
            log::info(format_args!("stored a base snapshot at transaction {}: {} bytes", stored.id.zxid, stored.bytes));
            self.metrics.written_bytes.fetch_add(stored.bytes, Relaxed);
            self.note(ArchiveTask::Base, Ok::<(), &str>(()));
            self.base_pause = BASE_PAUSE_FIRST;
        }
        if let Some(time_ms) = tail.restorable_ms() {
            self.metrics.complete_ms.store(time_ms, Release);
            tail.stored_current.into_iter().for_each(|current| *self.metrics.current.lock() = Some(current));
            self.metrics.has_stored.fetch_or(bytes > 0 || tail.progress_error.is_none(), Release);
        }
        tail.progress_error.as_ref().map_or(Ok(()), |why| Err(BackupError::new(why)))
    }

    fn attend_to_base(&mut self, tail: &mut LineTail) {
        match self.upload.take_if(|upload| upload.is_finished()).map(|upload| upload.join().expect("a panic ends the process")) {
            Some(Ok(stored)) => tail.offer_base(stored),
            Some(Err(error)) => self.base_failed(&error),
            None => {}
        }
        let is_due = |(base, bytes): (Base, u64)| {
            let is_old = tail.is_base_old(self.arguments.base_interval, now_ms());
            tail.cursor.zxid > base.snapshot.zxid && (is_old || tail.log_bytes >= LOG_BYTES_PER_BASE_MIN.max(LOG_PER_BASE * bytes))
        };
        let stores_log = self.failing[ArchiveTask::Write as usize].is_none() || tail.progress_error.is_some();
        let works = tail.is_confirmed && stores_log && self.failing[ArchiveTask::Read as usize].is_none();
        if works && self.upload.is_none() && !tail.has_offered_base() && Instant::now() >= self.next_base && tail.base.is_none_or(is_due) {
            let member = self.members.current();
            let store = Arc::clone(&self.store);
            let line = tail.line;
            self.upload = Some(thread::spawn(move || LocalSnapshot::fetch(&member)?.upload(&store, line)));
        }
    }

    fn attend_to_retention(&mut self) {
        if let Some(finished) = self.retention.take_if(|thread| thread.is_finished()) {
            let Upkeep { copies, newest, had_base } = finished.join().expect("a panic ends the process");
            let newest = self.note(ArchiveTask::Retention, newest);
            if let (ArchiverPhase::Following(tail), Some((line, copies))) = (&mut self.phase, copies)
                && tail.line == line
            {
                tail.copies.add(copies.iter().map(String::as_str));
                // The timeline or its base snapshots may have been deleted, or another archiver may have started a later timeline.
                if newest.is_some_and(|newest| newest.id != line || (had_base && newest.bases.is_empty())) {
                    self.phase = ArchiverPhase::Joining;
                }
            }
        }
        let own = match &self.phase {
            ArchiverPhase::Following(tail) if tail.is_confirmed => Some((tail.line, tail.cursor, tail.base.is_some())),
            // Also prune before starting a timeline, because the target may be full. A new archive has nothing to prune.
            ArchiverPhase::Beginning(line) if *line > LineId(1) => None,
            _ => return,
        };
        if let Some(clock) = self.clock.filter(|_| self.retention.is_none() && Instant::now() >= self.next_retention) {
            let store = Arc::clone(&self.store);
            let members = self.members.all().to_vec();
            let keep = self.arguments.keep.0;
            self.next_retention =
                Instant::now() + keep.map_or(Duration::MAX, |keep| keep / 4).min(self.arguments.base_interval).min(RETENTION_PERIOD_MAX);
            self.retention = Some(thread::spawn(move || Upkeep {
                copies: own.map(|(line, cursor, _)| (line, feed::copies_at(&members, cursor))),
                newest: prune(&store, keep, clock).and_then(|()| Ok(catalog::line_before(&store, None)?.unwrap_or_default())),
                had_base: own.is_some_and(|(.., has_base)| has_base),
            }));
        }
    }

    /// Reads and stores one last page before shutdown.
    fn finish(mut self) -> Result<()> {
        if let ArchiverPhase::Following(mut tail) = std::mem::replace(&mut self.phase, ArchiverPhase::Joining) {
            self.read(&mut tail)?;
            if tail.has_unsaved_progress() {
                self.write(&mut tail)?;
            }
            log::info(format_args!("stopped after transaction {}", tail.cursor.zxid));
        }
        Ok(())
    }
}

/// Only `--keep` changes the retention that the archive has recorded.
fn prune(store: &ObjectStore, wanted: Option<Duration>, clock: SteadyClock) -> Result<()> {
    let recorded = retention::recorded(store)?;
    let keep = wanted.or(recorded).map_or_else(|| retention::harmless(store, now_ms()), Ok)?;
    let is_new = recorded.map(|recorded| recorded.as_millis()) != Some(keep.as_millis());
    if is_new {
        let before = recorded.map(|recorded| format!(" (set by --keep; previously {})", retention::words(recorded))).unwrap_or_default();
        log::info(format_args!("the retention of {store} is now {}{before}", retention::words(keep)));
    }
    // Report a failure only after pruning, because this write fails on a full target.
    let noted = if is_new { retention::record(store, keep) } else { Ok(()) };
    let keep_ms = keep.as_millis() as i64;
    let limits = RetentionLimits { from_ms: now_ms() - keep_ms, steady_from_ms: clock.now_ms().saturating_sub(keep_ms), now_ms: now_ms() };
    let Pruned { removed, has_overdue } = retention::prune(store, limits)?;
    if has_overdue {
        static ONCE: Once = Once::new();
        ONCE.call_once(|| {
            log::warn(format_args!(
                "{store} keeps history that is more than twice as old as its retention of {}, because only the time during which an \
                 archiver runs counts. Run the archiver continuously, or shorten --keep. If it does run continuously, check the clock",
                retention::words(keep)
            ));
        });
    }
    if removed > 0 {
        log::info(format_args!("removed {removed} old objects"));
    }
    noted
}
