//! The last successful answer for each DNS name, and the threads that look names up.
//!
//! A lookup blocks a thread and cannot be cancelled. A caller that times out leaves it running, and the next caller uses its result. A name
//! has at most one lookup at a time, and names and threads are limited, so resource use stays bounded however long DNS hangs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Debug;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::LOOKUP_LIMIT;

/// The minimum interval between two lookups of one name.
pub const LOOKUP_PAUSE: Duration = Duration::from_millis(250);
/// How long a lookup may run before a blocking caller uses the last answer instead, which may be stale.
pub(crate) const HEAD_START: Duration = Duration::from_millis(250);

/// One kind of DNS lookup, with the limits of its cache.
pub trait Source: Send + Sync + 'static {
    /// The result of a successful lookup.
    type Answer: Clone + Debug + Send;

    /// The maximum number of names that are not pinned.
    const NAMES_MAX: usize = 256;
    /// The maximum number of concurrent lookups of names that are not pinned.
    const THREADS_MAX: usize = 32;
    /// The maximum number of concurrent lookups of pinned names.
    const PINNED_THREADS_MAX: usize = 32;

    /// Looks up `name`. It may block.
    ///
    /// # Errors
    /// When the lookup fails, and the last answer should stay in use.
    fn look_up(&self, name: &str) -> io::Result<Self::Answer>;

    /// Whether `answer` says that the name does not exist. Such an answer never replaces an earlier one, because resolvers also give it
    /// during a DNS outage, for example with `hosts: files dns myhostname`.
    fn is_negative(_answer: &Self::Answer) -> bool {
        false
    }

    /// Called after the result of a lookup is stored.
    fn stored(&self, _name: &str, _before: &Entry<Self::Answer>, _after: &Entry<Self::Answer>, _is_pinned: bool) {}

    /// Describes a failure to start a thread.
    fn explain_spawn_failure(error: &io::Error) -> String {
        format!("cannot start a thread for the lookup: {error}")
    }
}

/// What is known about one name.
#[derive(Clone, Debug)]
pub struct Entry<T> {
    /// The result of the last successful lookup.
    pub answer: Option<T>,
    /// Why the last lookup failed, if it did.
    pub failure: Option<String>,
    /// When the unfinished lookup was requested, if there is one.
    pub pending_since: Option<Instant>,
    /// When the last lookup ended.
    pub ended: Option<Instant>,
}

impl<T> Default for Entry<T> {
    fn default() -> Self {
        Self { answer: None, failure: None, pending_since: None, ended: None }
    }
}

/// A cache of DNS answers, filled by background threads.
#[derive(Debug)]
pub struct NameCache<S: Source> {
    source: S,
    table: Mutex<Table<S::Answer>>,
    ended: Condvar,
}

#[derive(Debug)]
pub(crate) struct Table<T> {
    pinned: BTreeSet<String>,
    pub(crate) entries: BTreeMap<String, Entry<T>>,
    pinned_queue: Queue,
    other_queue: Queue,
}

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<String>,
    threads: usize,
}

impl<T> Table<T> {
    fn queue(&mut self, is_pinned: bool) -> &mut Queue {
        if is_pinned { &mut self.pinned_queue } else { &mut self.other_queue }
    }

    /// Returns `None` if the table is full and every name that could be evicted has a lookup pending.
    fn find_or_add(&mut self, name: &str, names_max: usize) -> Option<&mut Entry<T>> {
        if !self.entries.contains_key(name) && !self.pinned.contains(name) {
            let others = || self.entries.iter().filter(|(name, _)| !self.pinned.contains(*name));
            if others().count() >= names_max {
                let idle = others().filter(|(_, entry)| entry.pending_since.is_none());
                let oldest = idle.min_by_key(|(_, entry)| entry.ended).map(|(name, _)| name.clone())?;
                self.entries.remove(&oldest);
            }
        }
        Some(self.entries.entry(name.to_owned()).or_default())
    }
}

impl<S: Source> NameCache<S> {
    /// Creates an empty cache. It has threads only while lookups are pending.
    pub fn new(source: S) -> Arc<Self> {
        let table =
            Table { pinned: BTreeSet::new(), entries: BTreeMap::new(), pinned_queue: Queue::default(), other_queue: Queue::default() };
        Arc::new(Self { source, table: Mutex::new(table), ended: Condvar::new() })
    }

    /// The source of the answers.
    pub fn source(&self) -> &S {
        &self.source
    }

    /// Replaces the pinned names. They are never evicted, and have their own threads, so that other names cannot delay their lookups.
    pub fn pin(&self, names: BTreeSet<String>) {
        self.table.lock().pinned = names;
    }

    /// The pinned names.
    pub fn pinned(&self) -> BTreeSet<String> {
        self.table.lock().pinned.clone()
    }

    /// Returns what is known about `name`, without starting a lookup.
    pub fn entry(&self, name: &str) -> Option<Entry<S::Answer>> {
        self.table.lock().entries.get(name).cloned()
    }

    /// Looks up `name` and waits for the answer. If the lookup is slow or fails, returns the last answer.
    pub fn get(self: &Arc<Self>, name: &str) -> Option<S::Answer> {
        self.get_before(name, Instant::now() + LOOKUP_LIMIT)
    }

    /// Like [`Self::get`], but waits only until `deadline`.
    pub(crate) fn get_before(self: &Arc<Self>, name: &str, deadline: Instant) -> Option<S::Answer> {
        self.start(name);
        self.wait(|table| {
            let entry = table.entries.get(name)?;
            Some(deadline.min(entry.pending_since? + if entry.answer.is_some() { HEAD_START } else { LOOKUP_LIMIT }))
        });
        self.entry(name)?.answer
    }

    /// Waits while `until` returns a future time. It is called again whenever a lookup ends.
    pub(crate) fn wait(&self, until: impl Fn(&Table<S::Answer>) -> Option<Instant>) {
        let mut table = self.table.lock();
        while let Some(deadline) = until(&table).filter(|deadline| Instant::now() < *deadline) {
            self.ended.wait_until(&mut table, deadline);
        }
    }

    /// Starts to look up `name`, unless a lookup is pending or has just ended.
    pub fn start(self: &Arc<Self>, name: &str) {
        let mut table = self.table.lock();
        let is_pinned = table.pinned.contains(name);
        let Some(entry) = table.find_or_add(name, S::NAMES_MAX) else { return };
        if entry.pending_since.is_some() || entry.ended.is_some_and(|ended| ended.elapsed() < LOOKUP_PAUSE) {
            return;
        }
        entry.pending_since = Some(Instant::now());
        let queue = table.queue(is_pinned);
        queue.waiting.push_back(name.to_owned());
        if queue.threads >= if is_pinned { S::PINNED_THREADS_MAX } else { S::THREADS_MAX } {
            return;
        }
        queue.threads += 1;
        drop(table);
        let cache = Arc::clone(self);
        if let Err(error) = std::thread::Builder::new().name("look-up".to_owned()).spawn(move || cache.look_up_queued(is_pinned)) {
            self.handle_spawn_failure(is_pinned, &error);
        }
    }

    fn look_up_queued(&self, is_pinned: bool) {
        loop {
            let name = {
                let mut table = self.table.lock();
                let queue = table.queue(is_pinned);
                let Some(name) = queue.waiting.pop_front() else {
                    queue.threads -= 1;
                    return;
                };
                name
            };
            self.store(&name, self.source.look_up(&name).map_err(|error| error.to_string()));
        }
    }

    /// Fails the queued lookups, unless another thread is still serving the same queue.
    fn handle_spawn_failure(&self, is_pinned: bool, error: &io::Error) {
        let left = {
            let mut table = self.table.lock();
            let queue = table.queue(is_pinned);
            queue.threads -= 1;
            if queue.threads > 0 { VecDeque::new() } else { std::mem::take(&mut queue.waiting) }
        };
        left.iter().for_each(|name| self.store(name, Err(S::explain_spawn_failure(error))));
    }

    fn store(&self, name: &str, result: Result<S::Answer, String>) {
        let mut table = self.table.lock();
        let is_pinned = table.pinned.contains(name);
        let Some(entry) = table.entries.get_mut(name) else { return };
        let failure = result.as_ref().err().cloned();
        let answer = result.ok().filter(|answer| entry.answer.is_none() || !S::is_negative(answer)).or_else(|| entry.answer.clone());
        let after = Entry { answer, failure, pending_since: None, ended: Some(Instant::now()) };
        let before = std::mem::replace(entry, after.clone());
        drop(table);
        self.ended.notify_all();
        self.source.stored(name, &before, &after, is_pinned);
    }
}
