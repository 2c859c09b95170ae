//! Wakes the standby thread, which takes over polling when the event loop's active thread is busy or blocked. The kernel detects that
//! condition, so the standby needs no periodic wake-ups.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use rustix::event::epoll::{self, CreateFlags, Event, EventData, EventFlags};
use rustix::event::{EventfdFlags, eventfd};
use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime};

const NO_DATA: EventData = EventData::new_u64(0);

/// An epoll instance that watches a timer, an eventfd (`bell`) and the loop's own epoll instance. The timer and the eventfd are
/// edge-triggered, so they never need to be read.
pub(crate) struct Alarm {
    epoll: OwnedFd,
    timer: OwnedFd,
    bell: OwnedFd,
    sockets: OwnedFd,
}

impl Alarm {
    /// `sockets` is the epoll instance of the loop.
    pub(crate) fn new(sockets: impl AsFd) -> io::Result<Self> {
        let alarm = Self {
            epoll: epoll::create(CreateFlags::CLOEXEC)?,
            timer: timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?,
            bell: eventfd(0, EventfdFlags::CLOEXEC)?,
            sockets: sockets.as_fd().try_clone_to_owned()?,
        };
        for source in [&alarm.timer, &alarm.bell] {
            epoll::add(&alarm.epoll, source, NO_DATA, EventFlags::IN | EventFlags::ET)?;
        }
        epoll::add(&alarm.epoll, &alarm.sockets, NO_DATA, EventFlags::empty())?;
        Ok(alarm)
    }

    /// Blocks until the alarm fires or a signal arrives.
    pub(crate) fn wait(&self) {
        let _ = epoll::wait(&self.epoll, &mut [Event { flags: EventFlags::empty(), data: NO_DATA }; 3], None);
    }

    /// Fires the alarm immediately.
    pub(crate) fn ring(&self) {
        rustix::io::write(&self.bell, &1_u64.to_ne_bytes()).expect("an open eventfd takes a write");
    }

    /// Fires the alarm after this delay. Zero cancels the timer.
    pub(crate) fn set_timer(&self, after: Duration) {
        let time = Itimerspec { it_interval: Timespec::default(), it_value: after.try_into().expect("a short time") };
        timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &time).expect("an open timer takes a time");
    }

    /// Sets whether the loop's next socket event fires the alarm.
    pub(crate) fn watch_sockets(&self, is_on: bool) {
        let flags = if is_on { EventFlags::IN | EventFlags::ONESHOT } else { EventFlags::empty() };
        epoll::modify(&self.epoll, &self.sockets, NO_DATA, flags).expect("it was added");
    }
}
