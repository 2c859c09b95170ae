//! Remembers the parents that are close to their last sequence number, for the finding `sequence-exhaustion`. Nothing else depends on it.
//!
//! Every member notes a parent when it applies or replays a sequential create, so a leader change loses nothing. After a snapshot is
//! loaded, the next such create notes the parent again. A high cversion alone is no reason, because other creates never fail.

use parking_lot::Mutex;

use super::path;

/// A parent is reported from this sequence number on, which leaves 7 % of the numbers.
const REPORTED_FROM: i32 = 2_000_000_000;
/// A parent is forgotten after this time without a sequential create, because the application has probably moved to another parent.
const IDLE_SECONDS_MAX: u64 = 24 * 3600;
const PARENTS_MAX: usize = 16;

struct EndingSequence {
    parent: String,
    numbers_left: i32,
    idle_seconds: u64,
}

/// The most recently used parents, oldest first.
#[derive(Default)]
pub(crate) struct EndingSequences(Mutex<Vec<EndingSequence>>);

impl EndingSequences {
    /// `parent_cversion` is the parent's cversion after the create.
    #[inline]
    pub(super) fn created(&self, path: &str, parent_cversion: i32) {
        if parent_cversion > REPORTED_FROM {
            self.note_if_sequential(path, parent_cversion);
        }
    }

    /// A txn does not say whether its create was sequential, but the name does.
    #[cold]
    fn note_if_sequential(&self, path: &str, parent_cversion: i32) {
        if let Some((parent, _)) = path::split(path).filter(|(_, name)| name.ends_with(&(parent_cversion - 1).to_string())) {
            self.note(parent, i32::MAX - parent_cversion);
        }
    }

    /// Records an attempt to create a sequential znode below `parent`.
    #[cold]
    pub(crate) fn note(&self, parent: &str, numbers_left: i32) {
        let parent = if parent.is_empty() { "/" } else { parent };
        let mut all = self.0.lock();
        all.retain(|known| known.parent != parent);
        if all.len() == PARENTS_MAX {
            all.remove(0);
        }
        all.push(EndingSequence { parent: parent.to_owned(), numbers_left, idle_seconds: 0 });
    }

    #[inline]
    pub(super) fn deleted(&mut self, path: &str) {
        let all = self.0.get_mut();
        if !all.is_empty() {
            all.retain(|known| known.parent != path);
        }
    }

    /// Returns each parent with the count of its remaining numbers. `seconds` have passed since the previous call.
    pub(crate) fn poll(&self, seconds: u64) -> Vec<(String, i32)> {
        let mut all = self.0.lock();
        all.iter_mut().for_each(|known| known.idle_seconds += seconds);
        all.retain(|known| known.idle_seconds <= IDLE_SECONDS_MAX);
        all.iter().map(|known| (known.parent.clone(), known.numbers_left)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_parents_are_forgotten_and_never_hide_an_active_one() {
        let sequences = EndingSequences::default();
        (0..100).for_each(|index| sequences.note(&format!("/{index}"), 9));
        assert_eq!(sequences.poll(IDLE_SECONDS_MAX).len(), PARENTS_MAX);
        sequences.note("/active", 8);
        assert_eq!(sequences.poll(1), [("/active".to_owned(), 8)]);
    }
}
