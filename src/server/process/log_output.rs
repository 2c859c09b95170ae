//! Writes log messages to standard error on a separate thread, so that a stalled reader of standard error cannot block the server.

use std::io::{self, Write};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use super::logging::{is_json, write_record};

/// Maximum number of queued lines. Further ones are dropped and counted.
const LINES_MAX: usize = 4096;
/// How long an exiting process waits for its queued log lines to be written.
const LAST_LINES: Duration = Duration::from_secs(1);
/// How long [`finish_log`] waits before retrying while the queue is full.
const RETRY: Duration = Duration::from_millis(10);

/// `None` if the system refused the thread. Lines are then written directly, so that the operator learns why the server cannot start.
static LINES: OnceLock<Option<SyncSender<Line>>> = OnceLock::new();
static LOST: AtomicU64 = AtomicU64::new(0);
static QUEUED: AtomicUsize = AtomicUsize::new(0);

enum Line {
    Text(Vec<u8>),
    /// A flush request. The thread replies on the channel once all earlier lines are written.
    Mark(SyncSender<()>),
}

/// A writer that queues log lines for standard error without blocking.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogOutput;

impl Write for LogOutput {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let Some(lines) = LINES.get_or_init(start) else { return io::stderr().write(line) };
        QUEUED.fetch_add(1, Relaxed);
        if lines.try_send(Line::Text(line.to_vec())).is_err() {
            QUEUED.fetch_sub(1, Relaxed);
            LOST.fetch_add(1, Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The current and the maximum number of log lines waiting to be written to standard error.
pub(in crate::server) fn queue() -> (usize, usize) {
    (QUEUED.load(Relaxed), LINES_MAX)
}

fn start() -> Option<SyncSender<Line>> {
    let (sender, lines) = sync_channel(LINES_MAX);
    thread::Builder::new().name("log output".to_owned()).spawn(move || write_all(&lines)).ok()?;
    Some(sender)
}

/// Writes lines until the process ends. A line that cannot be written is dropped.
fn write_all(lines: &Receiver<Line>) {
    let mut output = io::stderr();
    while let Ok(line) = lines.recv() {
        let _ = match line {
            Line::Text(text) => {
                QUEUED.fetch_sub(1, Relaxed);
                output.write_all(&text)
            }
            Line::Mark(waits) => waits.send(()).map_err(io::Error::other),
        };
        let lost = LOST.swap(0, Relaxed);
        if lost > 0 {
            let text = format!("{lost} lines of the log are missing here: standard error was not read in time");
            if is_json() {
                write_record(tracing::Level::WARN, &text);
            } else {
                let _ = writeln!(output, "{text}");
            }
        }
    }
}

/// Waits until all queued lines are written, but no longer than a second. Returns whether they are. Call it before the process ends.
pub fn finish_log() -> bool {
    let Some(Some(lines)) = LINES.get() else { return true };
    let deadline = Instant::now() + LAST_LINES;
    let (written, waits) = sync_channel(1);
    let mut mark = Line::Mark(written);
    while let Err(TrySendError::Full(again)) = lines.try_send(mark) {
        if Instant::now() >= deadline {
            return false;
        }
        mark = again;
        thread::sleep(RETRY);
    }
    waits.recv_timeout(deadline.saturating_duration_since(Instant::now())).is_ok()
}
