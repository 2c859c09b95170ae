//! The interface between the event loop and its handlers.

use std::time::Instant;

use mio::event::Event;

/// Handles the events of one socket. It runs on one thread at a time, but not always on the same thread.
pub trait Handler: Send {
    /// Does a bounded amount of work. `ready` is what has happened since the last call began.
    fn run(&mut self, ready: Ready) -> Next;
}

/// When a handler runs again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// At its next event or wake-up, or at this time if that is earlier.
    Wait(Option<Instant>),
    /// In the next round, after the other ready handlers.
    Again,
    /// Never. The handler is dropped, and closing its socket stops further events.
    Done,
}

/// The events of a handler. They are edge-triggered, so each is reported once. An event may be spurious if it was meant for an earlier
/// handler in the same slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Ready {
    /// A read would not block.
    pub is_readable: bool,
    /// The peer has closed its side, so the input ends after the buffered bytes. No further event reports this.
    pub is_read_closed: bool,
    /// A write would not block: see [`crate::Registration::await_writable`].
    pub is_writable: bool,
    /// [`crate::Registration::wake`] was called.
    pub is_woken: bool,
}

impl Ready {
    pub(crate) fn of(event: &Event) -> Self {
        let is_read_closed = event.is_read_closed() || event.is_error();
        let is_writable = event.is_writable() || event.is_write_closed() || event.is_error();
        Self { is_readable: event.is_readable() || is_read_closed, is_read_closed, is_writable, is_woken: false }
    }

    /// Adds the events of `other`.
    #[inline]
    pub fn add(&mut self, other: Self) {
        self.is_readable |= other.is_readable;
        self.is_read_closed |= other.is_read_closed;
        self.is_writable |= other.is_writable;
        self.is_woken |= other.is_woken;
    }
}
