//! The event loop's handlers, timers and run queue. For fairness, handlers run in rounds, and each runs at most once per round.

use std::collections::{BTreeSet, VecDeque};
use std::time::Instant;

use crate::handler::{Handler, Next, Ready};

#[derive(Default)]
struct Slot {
    /// `None` while the handler is running, or if the slot is free.
    handler: Option<Box<dyn Handler>>,
    ready: Ready,
    /// Whether the handler is queued in a round, or will be queued when its current run ends.
    is_due: bool,
    timer: Option<Instant>,
}

/// All handlers of an event loop.
#[derive(Default)]
pub(crate) struct RunQueue {
    slots: Vec<Slot>,
    free: Vec<usize>,
    timers: BTreeSet<(Instant, usize)>,
    /// Slots of this round that have not run yet.
    pub(crate) round: VecDeque<usize>,
    /// Slots that became due since this round began.
    pub(crate) next_round: VecDeque<usize>,
}

impl RunQueue {
    /// A new slot. It counts as running until [`Self::put_back`].
    pub(crate) fn reserve(&mut self) -> usize {
        let index = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot::default());
            self.slots.len() - 1
        });
        self.slots[index] = Slot::default();
        index
    }

    /// Frees the slot of a handler that was running.
    pub(crate) fn release(&mut self, index: usize) {
        self.set_timer(index, None);
        self.free.push(index);
    }

    /// Records events for a slot. Returns true if the caller must add the slot to a round.
    fn mark(&mut self, index: usize, ready: Ready) -> bool {
        let Some(slot) = self.slots.get_mut(index) else { return false };
        slot.ready.add(ready);
        !std::mem::replace(&mut slot.is_due, true) && slot.handler.is_some()
    }

    /// Schedules a handler for the next round, unless it is already scheduled.
    pub(crate) fn schedule(&mut self, index: usize, ready: Ready) {
        if self.mark(index, ready) {
            self.next_round.push_back(index);
        }
    }

    /// Begins a round. Sockets with events come first: most of the other handlers have just run.
    pub(crate) fn begin_round(&mut self, events: impl Iterator<Item = (usize, Ready)>, now: Instant) {
        for (index, ready) in events {
            if self.mark(index, ready) {
                self.round.push_back(index);
            }
        }
        while let Some(&(_, index)) = self.timers.first().filter(|(time, _)| *time <= now) {
            self.set_timer(index, None);
            self.schedule(index, Ready::default());
        }
        self.round.append(&mut self.next_round);
    }

    /// Takes the handler of a slot from a round, to run it.
    pub(crate) fn take(&mut self, index: usize) -> (Box<dyn Handler>, Ready) {
        let slot = &mut self.slots[index];
        slot.is_due = false;
        (slot.handler.take().expect("a slot is in a round once, and not while it runs"), std::mem::take(&mut slot.ready))
    }

    /// Returns a handler to its slot after a run, and schedules it according to `next`.
    pub(crate) fn put_back(&mut self, index: usize, handler: Box<dyn Handler>, next: Next) {
        let slot = &mut self.slots[index];
        slot.handler = Some(handler);
        slot.is_due |= next == Next::Again;
        if slot.is_due {
            self.next_round.push_back(index);
        }
        if let Next::Wait(timer) = next {
            self.set_timer(index, timer);
        }
    }

    /// Moves a timer to a later time.
    pub(crate) fn postpone(&mut self, index: usize, time: Instant) {
        if self.slots[index].timer.is_some_and(|timer| timer < time) {
            self.set_timer(index, Some(time));
        }
    }

    fn set_timer(&mut self, index: usize, timer: Option<Instant>) {
        let former = std::mem::replace(&mut self.slots[index].timer, timer);
        if former == timer {
            return;
        }
        if let Some(time) = former {
            self.timers.remove(&(time, index));
        }
        self.timers.extend(timer.map(|time| (time, index)));
    }

    /// The time of the earliest timer.
    pub(crate) fn first_timer(&self) -> Option<Instant> {
        self.timers.first().map(|&(time, _)| time)
    }

    /// Takes all handlers that are not running. No round may follow.
    pub(crate) fn take_all(&mut self) -> Vec<Box<dyn Handler>> {
        self.slots.iter_mut().filter_map(|slot| slot.handler.take()).collect()
    }
}
