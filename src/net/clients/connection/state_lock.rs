//! Lock of a connection's state. Debug builds check that a thread takes it after the locks of the replica, the tree and the table of
//! connections, and holds one at a time.
//!
//! The lock of the watches is no part of this: a read takes it behind the state, but only while it holds the tree's lock for reading, and
//! others take both only while they hold that for writing.

use std::ops::{Deref, DerefMut};

use parking_lot::{Mutex, MutexGuard};

use super::State;

#[cfg(debug_assertions)]
thread_local! {
    static IS_LOCKED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// In debug builds: panics if this thread has locked the state of a connection.
pub(in crate::net::clients) fn assert_not_locked() {
    #[cfg(debug_assertions)]
    assert!(!IS_LOCKED.get(), "the state of a connection is locked last");
}

/// The state of one connection.
pub(in crate::net::clients) struct StateLock(pub(super) Mutex<State>);

/// The locked state of one connection.
pub(in crate::net::clients) struct LockedState<'a> {
    state: MutexGuard<'a, State>,
    #[cfg(debug_assertions)]
    _mark: LockMarker,
}

impl StateLock {
    pub(in crate::net::clients) fn lock(&self) -> LockedState<'_> {
        assert_not_locked();
        LockedState {
            state: self.0.lock(),
            #[cfg(debug_assertions)]
            _mark: LockMarker::new(),
        }
    }
}

impl Deref for LockedState<'_> {
    type Target = State;

    fn deref(&self) -> &State {
        &self.state
    }
}

impl DerefMut for LockedState<'_> {
    fn deref_mut(&mut self) -> &mut State {
        &mut self.state
    }
}

/// Exists while this thread has locked a state.
#[cfg(debug_assertions)]
struct LockMarker;

#[cfg(debug_assertions)]
impl LockMarker {
    fn new() -> Self {
        IS_LOCKED.set(true);
        Self
    }
}

#[cfg(debug_assertions)]
impl Drop for LockMarker {
    fn drop(&mut self) {
        IS_LOCKED.set(false);
    }
}
