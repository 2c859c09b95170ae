//! Bounded queue of lines, and the thread that writes them: no caller waits for the disk, and every lost event is reported.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};
use std::{io, mem, thread};

use jiff::Timestamp;
use jiff::tz::TimeZone;
use parking_lot::{Condvar, Mutex};

use crate::event::{Event, Format, Outcome};
use crate::file::LogFile;

/// The queue size at which events are dropped. The writer thread can hold the same amount again.
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// Pause after a write, in which the next batch gathers without waking the thread.
const GATHER: Duration = Duration::from_millis(5);
/// Pause after a failed write.
const RETRY: Duration = Duration::from_millis(200);
/// Time after which written lines are synced.
const SYNC_DELAY: Duration = Duration::from_secs(1);
/// The minimum interval between log messages about a persistent failure.
const REMINDER: Duration = Duration::from_secs(10);
/// How long an exiting process waits for the remaining lines to be written.
const LAST_LINES: Duration = Duration::from_secs(3);

#[derive(Default)]
struct Queue {
    lines: String,
    format: Format,
    /// The local time zone, which is looked up when the writer thread starts.
    zone: Option<TimeZone>,
    /// The number of events that were dropped after those in `lines`.
    dropped: u64,
    drops_reported: Option<Instant>,
    /// The file to switch to, and how many bytes of `lines` still belong in the current file.
    next_file: Option<(LogFile, usize)>,
    /// Set while a caller waits for all lines to become durable.
    is_finishing: bool,
}

impl Queue {
    fn push(&mut self, event: &Event<'_>) {
        if let Some(zone) = &self.zone {
            event.append(&mut self.lines, self.format, Timestamp::now(), zone);
        }
    }

    /// Appends an `eventsDropped` line if events were dropped.
    fn push_gap(&mut self) {
        if self.dropped > 0 {
            let count = mem::take(&mut self.dropped).to_string();
            self.push(&Event {
                operation: "eventsDropped",
                fields: &[("count", Some(&count))],
                outcome: Outcome::Failure,
                ..Event::default()
            });
        }
    }
}

/// The names that a log uses for its thread and in error messages.
#[derive(Clone, Copy)]
pub struct Names {
    /// The thread name, at most 15 bytes long.
    pub thread: &'static str,
    /// The name of the log.
    pub log: &'static str,
    /// The name of the log's events, in the plural.
    pub events: &'static str,
    /// The advice to give when the log cannot be written.
    pub remedy: &'static str,
}

impl Default for Names {
    fn default() -> Self {
        Self {
            thread: "audit log",
            log: "audit log",
            events: "audit events",
            remedy: "free disk space, or reload with another paddock.audit.file",
        }
    }
}

#[derive(Default)]
struct Shared {
    names: Names,
    queue: Mutex<Queue>,
    work: Condvar,
    finished: Condvar,
}

/// The audit log of a process. It is off at first.
#[derive(Default)]
pub struct AuditLog {
    is_on: AtomicBool,
    shared: Arc<Shared>,
}

impl AuditLog {
    /// Creates a log for events other than audit events, with different names in its messages.
    #[must_use]
    pub fn named(names: Names) -> Self {
        Self { shared: Arc::new(Shared { names, ..Shared::default() }), ..Self::default() }
    }

    /// Whether events are written.
    #[inline]
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.is_on.load(Relaxed)
    }

    /// Writes the events from now on to `file`.
    ///
    /// # Errors
    /// When the thread cannot be started.
    pub fn turn_on(&self, file: LogFile, format: Format) -> io::Result<()> {
        let zone = TimeZone::system();
        let mut queue = self.shared.queue.lock();
        if queue.zone.is_none() {
            let writer = Writer { shared: Arc::clone(&self.shared), file, sync_at: None };
            thread::Builder::new().name(self.shared.names.thread.to_owned()).spawn(move || writer.run())?;
        } else {
            queue.next_file = Some((file, queue.lines.len()));
            self.shared.work.notify_one();
        }
        queue.zone = Some(zone);
        queue.format = format;
        self.is_on.store(true, Relaxed);
        Ok(())
    }

    /// Ignores the events from now on. Queued ones are still written.
    pub fn turn_off(&self) {
        self.is_on.store(false, Relaxed);
    }

    /// Queues an event if the log is on. False if the queue is full and it is dropped.
    #[must_use]
    pub fn record(&self, event: &Event<'_>) -> bool {
        if !self.is_on() {
            return true;
        }
        let mut queue = self.shared.queue.lock();
        if queue.lines.len() >= QUEUE_BYTES_MAX {
            queue.dropped += 1;
            if is_reminder_due(&mut queue.drops_reported) {
                let Names { events, log, .. } = self.shared.names;
                tracing::error!(count = queue.dropped, "{events} are dropped: the disk of the {log} is too slow, or full");
            }
            return false;
        }
        queue.push(event);
        drop(queue);
        self.shared.work.notify_one();
        true
    }

    /// Length and limit of the queue, bytes.
    #[must_use]
    pub fn queue(&self) -> (usize, usize) {
        (self.shared.queue.lock().lines.len(), QUEUE_BYTES_MAX)
    }

    /// Waits until all lines are durable, for a few seconds at most. Call it before the process ends.
    pub fn finish(&self) {
        let mut queue = self.shared.queue.lock();
        queue.is_finishing = queue.zone.is_some();
        self.shared.work.notify_one();
        if self.shared.finished.wait_while_for(&mut queue, |queue| queue.is_finishing, LAST_LINES).timed_out() {
            let Names { events, log, .. } = self.shared.names;
            tracing::error!("the last {events} may be lost: the disk of the {log} is too slow, or full");
        }
    }
}

fn is_reminder_due(last: &mut Option<Instant>) -> bool {
    let is_due = last.is_none_or(|last| last.elapsed() >= REMINDER);
    if is_due {
        *last = Some(Instant::now());
    }
    is_due
}

/// State of the thread.
struct Writer {
    shared: Arc<Shared>,
    file: LogFile,
    /// `None` while all written lines are synced.
    sync_at: Option<Instant>,
}

impl Writer {
    fn run(mut self) {
        loop {
            let mut queue = self.shared.queue.lock();
            let is_idle = |queue: &mut Queue| queue.lines.is_empty() && queue.next_file.is_none() && !queue.is_finishing;
            self.shared.work.wait_while_until(&mut queue, is_idle, self.sync_at.unwrap_or_else(|| Instant::now() + REMINDER));
            queue.push_gap();
            let lines = mem::take(&mut queue.lines);
            let next_file = queue.next_file.take();
            let is_finishing = queue.is_finishing;
            drop(queue);
            let written = next_file.map_or(0, |(file, bytes)| self.switch_to(file, &lines.as_bytes()[..bytes]));
            self.write(&lines.as_bytes()[written..]);
            if is_finishing || self.sync_at.is_some_and(|at| at <= Instant::now()) {
                self.sync();
            }
            if is_finishing {
                self.shared.queue.lock().is_finishing = false;
                self.shared.finished.notify_all();
            }
            thread::sleep(GATHER);
        }
    }

    /// Writes `last` to the current file, then switches to `file`. Returns the number of bytes written; the rest goes to the new file.
    fn switch_to(&mut self, file: LogFile, last: &[u8]) -> usize {
        let mut rest = last;
        if self.file.write(&mut rest).is_ok() {
            self.sync();
        }
        self.file = file;
        last.len() - rest.len()
    }

    /// Retries until all lines are written. Switches to a new file if a reload provides one.
    fn write(&mut self, mut lines: &[u8]) {
        if lines.is_empty() {
            return;
        }
        let mut reported = None;
        while let Err(error) = self.file.write(&mut lines) {
            if is_reminder_due(&mut reported) {
                let Names { log, remedy, .. } = self.shared.names;
                tracing::error!(%error, "cannot write the {log}, events wait in memory: {remedy}");
            }
            thread::sleep(RETRY);
            let next_file = self.shared.queue.lock().next_file.take();
            if let Some((file, _)) = next_file {
                self.file = file;
            }
        }
        if reported.is_some() {
            tracing::info!("the {} is writable again", self.shared.names.log);
        }
        self.sync_at.get_or_insert_with(|| Instant::now() + SYNC_DELAY);
    }

    fn sync(&mut self) {
        self.sync_at = None;
        if let Err(error) = self.file.sync() {
            tracing::error!(%error, "cannot sync the {}: its last lines may be lost", self.shared.names.log);
        }
    }
}
