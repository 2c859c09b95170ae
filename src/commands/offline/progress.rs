//! Progress of a tool that reads large files, shown on a terminal.

use std::io::{self, IsTerminal};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::console;
use crate::storage::{FileSystem, Purpose, RealFileSystem, WatchedFileSystem};

/// The delay before the progress line appears, and between its updates.
const INTERVAL: Duration = Duration::from_millis(500);

/// The progress line, which is erased when this value is dropped.
struct ProgressLine {
    next: Instant,
    is_shown: bool,
}

impl Drop for ProgressLine {
    fn drop(&mut self) {
        if self.is_shown {
            console::progress("");
        }
    }
}

/// Returns the real file system, wrapped to show read progress if standard error is a terminal. Set `prints` if the tool prints while it
/// reads. Progress is then shown only if standard output is redirected.
pub(super) fn file_system(prints: bool) -> Box<dyn FileSystem> {
    if !io::stderr().is_terminal() || (prints && io::stdout().is_terminal()) {
        return Box::new(RealFileSystem);
    }
    let line = Mutex::new(ProgressLine { next: Instant::now() + INTERVAL, is_shown: false });
    let show = move |path: &Path, len: u64, offset: u64| {
        let Some(mut line) = line.try_lock().filter(|line| line.next <= Instant::now()) else { return };
        line.next = Instant::now() + INTERVAL;
        line.is_shown = true;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let percent = offset.saturating_mul(100).checked_div(len).unwrap_or(100);
        console::progress(format_args!("{}: {percent} % of {}", super::printer::one_line(&name), console::size::format(len)));
    };
    Box::new(WatchedFileSystem(Arc::new(RealFileSystem), Purpose::Progress(Arc::new(show))))
}
