//! Repeats a check until it passes, and tells the operator meanwhile what is missing.

use std::thread;
use std::time::{Duration, Instant};

use super::say;

/// The time that an ensemble gets to finish an election, before a failed check counts.
pub(super) const ELECTION_LIMIT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(250);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the first success of `attempt`, or its last error once `limit` has passed or the command `is_interrupted`.
pub(super) fn repeat<T>(
    limit: Duration,
    is_interrupted: impl Fn() -> bool,
    mut attempt: impl FnMut() -> Result<T, String>,
) -> Result<T, String> {
    let began = Instant::now();
    let mut reported = began;
    loop {
        let why = match attempt() {
            Ok(result) => return Ok(result),
            Err(why) => why,
        };
        if began.elapsed() >= limit || is_interrupted() {
            return Err(why);
        }
        if reported.elapsed() >= REPORT_INTERVAL {
            say(&format!("Still waiting after {} s: {why}", began.elapsed().as_secs()));
            reported = Instant::now();
        }
        thread::sleep(PAUSE);
    }
}
