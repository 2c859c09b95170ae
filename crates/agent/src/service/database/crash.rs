//! Finds out whether the server has crashed, even while no agent was running. A clean shutdown ends the binary log file with a `Stop`
//! event, and a rotation ends it with a `Rotate` event. A closed file that ends in any other way was in use during a crash.

use super::dialect::literal;
use super::{Call, Database};

const HEADER_BYTES: u64 = 19;
const CHECKSUM_BYTES: u64 = 4;
/// A `Rotate` event has an offset of this size, and the name of the next file.
const OFFSET_BYTES: u64 = 8;
/// MySQL's event offsets do not count the header of an encrypted file.
const ENCRYPTION_HEADER_BYTES: u64 = 512;
/// The number of closed files that are examined, because each delays the health check.
const FILES_MAX: usize = 4;

struct LogFile {
    name: String,
    bytes: u64,
}

impl Database {
    fn log_files(&self, call: &Call<'_>) -> Result<Vec<LogFile>, String> {
        let mut files = Vec::new();
        self.each_line("SHOW BINARY LOGS", call, &mut |line| {
            let mut columns = line.split('\t');
            let name = columns.next().unwrap_or_default().to_owned();
            let bytes: u64 = columns.next().and_then(|bytes| bytes.parse().ok()).unwrap_or(0);
            let header = if columns.next() == Some("Yes") { ENCRYPTION_HEADER_BYTES } else { 0 };
            files.push(LogFile { name, bytes: bytes.saturating_sub(header) });
            Ok(())
        })?;
        Ok(files)
    }

    fn ends_with(&self, file: &LogFile, kind: &str, event_bytes: u64, call: &Call<'_>) -> bool {
        let statement = format!("SHOW BINLOG EVENTS IN {} FROM {} LIMIT 1", literal(&file.name), file.bytes.saturating_sub(event_bytes));
        let mut is_found = false;
        // The statement fails if no event begins at that offset.
        let _ = self.each_line(&statement, call, &mut |line| {
            is_found |= line.split('\t').nth(2) == Some(kind);
            Ok(())
        });
        is_found
    }

    /// Whether the server may have crashed since it wrote to the binary log file `last_seen`.
    pub(super) fn has_crashed_since(&self, last_seen: &str, call: &Call<'_>) -> bool {
        let Ok(files) = self.log_files(call) else { return true };
        let first = files.iter().position(|file| file.name == last_seen).unwrap_or(files.len().saturating_sub(2));
        files[first..].array_windows().rev().take(FILES_MAX).any(|[file, next]| {
            let endings = [("Stop", HEADER_BYTES), ("Rotate", HEADER_BYTES + OFFSET_BYTES + next.name.len() as u64)];
            let ends_cleanly = |checksum: u64| endings.iter().any(|(kind, bytes)| self.ends_with(file, kind, bytes + checksum, call));
            ![CHECKSUM_BYTES, 0].into_iter().any(ends_cleanly)
        })
    }
}
