//! Tells systemd's journal the level of each log line, so that `journalctl -p` can select warnings and errors.
//!
//! The journal removes a prefix such as `<3>` from a line, and records it as the priority. Any other destination gets no prefix.

use std::io::{self, Write};

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

/// Whether standard error is the journal. The variable alone does not prove it, because a process with a redirected output inherits it.
#[must_use]
pub fn logs_to_journal() -> bool {
    let Ok(stream) = std::env::var("JOURNAL_STREAM") else { return false };
    rustix::fs::fstat(io::stderr()).is_ok_and(|file| stream == format!("{}:{}", file.st_dev, file.st_ino))
}

pub(super) fn priority(level: Level) -> &'static str {
    match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        Level::INFO => "<6>",
        _ => "<7>",
    }
}

/// Adds the journal's priorities to a log output that leads to standard error.
#[derive(Debug)]
pub(super) struct WithPriority<M> {
    output: M,
    is_journal: bool,
}

impl<M> WithPriority<M> {
    /// Wraps `output`.
    pub(super) fn new(output: M) -> Self {
        Self { output, is_journal: logs_to_journal() }
    }
}

impl<'a, M: MakeWriter<'a>> MakeWriter<'a> for WithPriority<M> {
    type Writer = PrefixedLines<M::Writer>;

    fn make_writer(&'a self) -> Self::Writer {
        PrefixedLines { output: self.output.make_writer(), prefix: None }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Self::Writer {
        PrefixedLines { output: self.output.make_writer(), prefix: self.is_journal.then_some(priority(*event.level())) }
    }
}

/// The writer of one log event, which arrives in a single write.
#[derive(Debug)]
pub(super) struct PrefixedLines<W> {
    output: W,
    prefix: Option<&'static str>,
}

impl<W: Write> Write for PrefixedLines<W> {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        let Some(prefix) = self.prefix else { return self.output.write_all(text).map(|()| text.len()) };
        let parts: Vec<_> = text.split_inclusive(|byte| *byte == b'\n').flat_map(|line| [prefix.as_bytes(), line]).collect();
        self.output.write_all(&parts.concat()).map(|()| text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}
