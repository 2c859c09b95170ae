//! A znode cache that a background thread keeps current through watches. The cache supplies the data for rendered templates, for the
//! agent's copy of znodes on disk, and for `paddock watch`.
//!
//! The cache has its own session, so that large reads never delay a master's lease renewal. It connects when the first znode is requested.
//! Each subscription has its own snapshot and freshness, so that one subscription's busy znodes cannot hold back the others.
//! Only the difference between two complete snapshots is published, and a subscriber takes all of it at once.

use std::collections::BTreeMap;
use std::os::unix::net::UnixDatagram;
use std::sync::Arc;
use std::thread::{self, Thread};
use std::time::Duration;

use paddock_client::event::Event;
use paddock_client::session::{Session, SessionError};
use paddock_znode_cache::cache::Cache;
use paddock_znode_cache::{batch, watch_check};
use parking_lot::Mutex;

use crate::ensemble::{Ensemble, is_auth_failure};
use crate::records::lease::Lease;
use crate::records::snapshot::{ChangeSet, Replaced, Snapshot, Want, Wants};
use crate::records::view::View;
use crate::session::reader::Reader;
use crate::session::renewals::Renewals;
use crate::system::clock::Moment;
use crate::system::process::wait_readable;

const RECONNECT_PAUSE: Duration = Duration::from_millis(200);
/// The minimum time between a subscription's snapshots, which batches bursts of watch events.
const BURST_PAUSE: Duration = Duration::from_millis(100);
/// How often unreadable znodes are tried again.
const ERROR_RETRY: Duration = Duration::from_secs(5);
/// How often the server's watches are reconciled with the caches.
const WATCH_CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// The longest time between two reads of the roles. No watch reports that a holder has stopped renewing its lease.
const ROLES_INTERVAL: Duration = Duration::from_secs(1);
pub(crate) const TOO_FAST: &str =
    "its znodes change faster than a consistent snapshot can be read; watch fewer znodes, or write them less often";

/// How long the latest snapshot of a subscription counts as current.
#[derive(Clone, Default)]
pub(crate) struct MirrorState {
    /// When the snapshot becomes stale unless another `sync` confirms it.
    pub fresh_until: Moment,
    /// Why the snapshot cannot be updated.
    pub error: Option<String>,
    /// Whether the servers have refused the credentials.
    pub is_denied: bool,
    /// Whether `error` comes from the connection.
    is_disconnected: bool,
}

impl MirrorState {
    pub(crate) fn why_stale(&self) -> &str {
        self.error.as_deref().unwrap_or("no answer from a quorum")
    }
}

/// The handle through which other threads subscribe to znodes.
pub(crate) struct Mirror {
    subscriptions: Mutex<Vec<Arc<Subscription>>>,
    wake_sender: Arc<UnixDatagram>,
}

/// The latest snapshot of a subscription.
#[derive(Default)]
struct PublishedSnapshot {
    state: MirrorState,
    /// The difference from the snapshot that the subscriber has.
    changes: ChangeSet,
    view: Option<Arc<View>>,
}

/// The znodes that one thread wants, and their changes.
pub(crate) struct Subscription {
    thread: Thread,
    wants: Mutex<Wants>,
    published: Mutex<PublishedSnapshot>,
    wake_sender: Arc<UnixDatagram>,
}

impl Subscription {
    pub(crate) fn state(&self) -> MirrorState {
        self.published.lock().state.clone()
    }

    /// Advances the subscriber's snapshot to the latest one, and returns the state that belongs to it.
    pub(crate) fn update(&self, snapshot: &mut Snapshot) -> (MirrorState, Replaced) {
        let mut published = self.published.lock();
        snapshot.view.clone_from(&published.view);
        let state = published.state.clone();
        let changes = std::mem::take(&mut published.changes);
        drop(published);
        (state, snapshot.entries.apply(changes))
    }

    /// Replaces the wanted znodes.
    pub(crate) fn want(&self, wants: &Wants) {
        let mut old = self.wants.lock();
        if *old != *wants {
            old.clone_from(wants);
            let _ = self.wake_sender.send(&[0]);
        }
    }

    fn disconnect(&self, error: &SessionError) {
        let state = &mut self.published.lock().state;
        // Keep only the first error of an outage, so that the outage is logged once.
        if !state.is_disconnected || (is_auth_failure(error) && !state.is_denied) {
            state.error = Some(error.to_string());
            state.is_denied = is_auth_failure(error);
            state.is_disconnected = true;
            self.thread.unpark();
        }
    }
}

impl Mirror {
    /// Creates the znode cache, and starts the thread that keeps the cache current until the process exits.
    pub(crate) fn start(ensemble: Ensemble) -> Result<Arc<Self>, String> {
        let start = || {
            let (wake_sender, wake_receiver) = UnixDatagram::pair()?;
            wake_sender.set_nonblocking(true)?;
            wake_receiver.set_nonblocking(true)?;
            let mirror = Arc::new(Self { subscriptions: Mutex::default(), wake_sender: Arc::new(wake_sender) });
            let own = Arc::clone(&mirror);
            thread::Builder::new().name("mirror".to_owned()).spawn(move || own.run(&ensemble, &wake_receiver)).map(|_| mirror)
        };
        start().map_err(|error| format!("cannot start to watch znodes: {error}"))
    }

    /// Adds a subscription for the calling thread, which is unparked on each new snapshot or error, and when its data is fresh again.
    pub(crate) fn subscribe(&self) -> Arc<Subscription> {
        let new = Arc::new(Subscription {
            thread: thread::current(),
            wants: Mutex::default(),
            published: Mutex::default(),
            wake_sender: Arc::clone(&self.wake_sender),
        });
        self.subscriptions.lock().push(Arc::clone(&new));
        let _ = self.wake_sender.send(&[0]);
        new
    }

    /// Unparks all threads that have subscribed to znodes.
    pub(crate) fn wake(&self) {
        self.subscriptions.lock().iter().for_each(|subscription| subscription.thread.unpark());
    }

    fn run(&self, ensemble: &Ensemble, wake_receiver: &UnixDatagram) {
        while self.subscriptions.lock().iter().all(|subscription| subscription.wants.lock().is_empty()) {
            wait_readable(&[wake_receiver], Duration::from_secs(3600));
            drain(wake_receiver);
        }
        let mut kept: Option<Session> = None;
        let mut renewals = Renewals::for_command();
        let mut confirmed_until = Moment(0);
        let mut feeds = Vec::new();
        loop {
            let began = Moment::now();
            let session = match &mut kept {
                Some(session) => session.reconnect(ensemble.timeout).map(|()| session),
                none => ensemble.open_for_lease(None).map(|session| none.insert(session)),
            };
            let Err(error) =
                session.and_then(|session| self.follow(session, wake_receiver, &mut feeds, &mut renewals, &mut confirmed_until));
            feeds = feeds.into_iter().map(Feed::disconnected).collect();
            // Also start a new session after a long outage, because a restored ensemble rejects a client with a higher zxid indefinitely.
            if matches!(error, SessionError::Expired(_)) || Moment::now() > confirmed_until + ensemble.timeout {
                kept = None;
            }
            self.subscriptions.lock().iter().for_each(|subscription| subscription.disconnect(&error));
            thread::sleep((began + RECONNECT_PAUSE).remaining());
        }
    }

    /// Serves all subscriptions on one connection. Each round reads a limited batch for every subscription that has changed.
    fn follow(
        &self,
        session: &mut Session,
        wake_receiver: &UnixDatagram,
        feeds: &mut Vec<Feed>,
        renewals: &mut Renewals,
        confirmed_until: &mut Moment,
    ) -> Result<std::convert::Infallible, SessionError> {
        let socket = session.socket();
        let mut lease = sync(session)?;
        let mut retry_at = Moment::now() + ERROR_RETRY;
        let mut check_at = Moment::now() + WATCH_CHECK_INTERVAL;
        loop {
            if drain(wake_receiver) || feeds.is_empty() {
                feeds.extend(self.subscriptions.lock()[feeds.len()..].iter().cloned().map(Feed::new));
                feeds.iter_mut().for_each(Feed::update_wants);
            }
            if Moment::now() >= sync_at(feeds, lease) {
                lease = sync(session)?;
                feeds.iter_mut().for_each(|feed| feed.is_changed |= feed.root.is_some());
            }
            if Moment::now() >= retry_at {
                retry_at = Moment::now() + ERROR_RETRY;
                feeds.iter_mut().for_each(|feed| feed.is_changed |= feed.cache.forget_errors());
            }
            if Moment::now() >= check_at {
                check_at = Moment::now() + WATCH_CHECK_INTERVAL;
                check_watches(session, feeds)?;
            }
            take_events(session, feeds)?;
            let began = Moment::now();
            let mut keys = Vec::new();
            for feed in feeds.iter_mut().filter(|feed| feed.is_due(began)) {
                feed.read_roles(session, renewals, lease.sent)?;
                keys.extend(feed.cache.batch());
            }
            batch::read_for_all(session, &mut Vec::from_iter(feeds.iter_mut().map(|feed| &mut feed.cache)), keys)?;
            // Only the events before the last response count. Later ones, which are still in the socket, belong to the next snapshot.
            while let Some(event) = session.next_event() {
                feeds.iter_mut().for_each(|feed| feed.forget(&event, true));
            }
            *confirmed_until = lease.off_at();
            feeds.iter_mut().for_each(|feed| feed.publish(lease, began));
            take_events(session, feeds)?;
            let next = feeds.iter().filter(|feed| feed.is_changed).map(|feed| feed.rest_until).fold(sync_at(feeds, lease), Moment::min);
            match &socket {
                Some(socket) => wait_readable(&[wake_receiver, socket], next.remaining()),
                None => wait_readable(&[wake_receiver], next.remaining().min(BURST_PAUSE)),
            };
        }
    }
}

fn sync(session: &mut Session) -> Result<Lease, SessionError> {
    let lease = Lease { sent: Moment::now(), timeout: session.timeout() };
    session.sync("/").map(|()| lease)
}

fn sync_at(feeds: &[Feed], last: Lease) -> Moment {
    if feeds.iter().any(|feed| feed.root.is_some()) { last.renew_at().min(last.sent + ROLES_INTERVAL) } else { last.renew_at() }
}

/// Applies the events that have arrived. This ends, because each watch fires once.
fn take_events(session: &mut Session, feeds: &mut [Feed]) -> Result<(), SessionError> {
    while let Some(event) = session.wait(Duration::ZERO)? {
        feeds.iter_mut().for_each(|feed| feed.forget(&event, false));
    }
    Ok(())
}

/// A subscription that has lost an event reads all its znodes again, because an ACL change usually affects more than the sampled ones.
fn check_watches(session: &mut Session, feeds: &mut [Feed]) -> Result<(), SessionError> {
    let mut outdated = Vec::new();
    for feed in feeds.iter_mut() {
        outdated.push(watch_check::find_outdated(session, &mut feed.cache)?);
    }
    take_events(session, feeds)?;
    for (feed, keys) in feeds.iter_mut().zip(outdated) {
        if keys.iter().any(|(path, part)| feed.cache.is_current(path, *part)) {
            feed.forget(&Event::Missed, false);
        }
    }
    let roots = Vec::from_iter(feeds.iter().filter_map(|feed| feed.root.clone()));
    watch_check::remove_unwanted(session, &mut Vec::from_iter(feeds.iter_mut().map(|feed| &mut feed.cache)), &roots)
}

/// Empties the wake-up socket. Returns whether a wake-up was pending.
fn drain(wake_receiver: &UnixDatagram) -> bool {
    std::iter::from_fn(|| wake_receiver.recv(&mut [0]).ok()).count() > 0
}

/// The mirror thread's state of one subscription.
struct Feed {
    subscription: Arc<Subscription>,
    cache: Cache,
    /// The agents' root znode, if the subscription wants the roles.
    root: Option<String>,
    reader: Reader,
    /// The roles, unless an event has arrived since they were read.
    roles: Option<View>,
    /// Whether `roles` cannot tell yet if a holder is active.
    is_undecided: bool,
    /// Whether the published snapshot is outdated.
    is_changed: bool,
    rest_until: Moment,
    /// When a change first overtook the reads for the next snapshot.
    overtaken_at: Option<Moment>,
}

impl Feed {
    fn new(subscription: Arc<Subscription>) -> Self {
        Self {
            subscription,
            cache: Cache::default(),
            root: None,
            reader: Reader::default(),
            roles: None,
            is_undecided: false,
            is_changed: true,
            rest_until: Moment(0),
            overtaken_at: None,
        }
    }

    /// Prepares for a new connection. The cache is emptied but kept, because it knows what the subscriber has been told.
    fn disconnected(mut self) -> Self {
        self.cache.forget(&Event::Missed);
        Self { cache: self.cache, root: self.root, ..Self::new(self.subscription) }
    }

    fn update_wants(&mut self) {
        let wants = self.subscription.wants.lock();
        if *wants != *self.cache.wants() {
            self.root = wants.iter().find_map(|want| if let Want::View(root) = want { Some(root.clone()) } else { None });
            self.cache.want(wants.clone());
            self.is_changed = true;
            self.rest_until = Moment(0);
        }
    }

    fn is_due(&self, now: Moment) -> bool {
        self.is_changed && now >= self.rest_until
    }

    fn forget(&mut self, event: &Event, is_during_read: bool) {
        self.reader.forget(event);
        if self.cache.forget(event) || self.root.is_some() {
            self.roles = None;
            self.is_changed = true;
            self.overtaken_at = self.overtaken_at.or(is_during_read.then(Moment::now));
        }
    }

    fn read_roles(&mut self, session: &mut Session, renewals: &mut Renewals, synced: Moment) -> Result<(), SessionError> {
        let Some(root) = &self.root else { return Ok(()) };
        let roles = renewals.apply(self.reader.roles(session, root, &BTreeMap::new())?, synced);
        self.is_undecided = renewals.is_undecided();
        self.roles = Some(View { roles, ..View::default() });
        Ok(())
    }

    fn next_snapshot(&mut self) -> Option<(ChangeSet, Option<Arc<View>>)> {
        let view = if self.root.is_some() { Some(self.roles.take()?) } else { None };
        Some((self.cache.complete()?, view.filter(|_| !self.is_undecided).map(Arc::new)))
    }

    /// Publishes a new snapshot or confirms the last one, after the round of reads that `began` under `lease`.
    fn publish(&mut self, lease: Lease, began: Moment) {
        let now = Moment::now();
        let new = if self.is_due(began) { self.next_snapshot() } else { None };
        let published = &mut *self.subscription.published.lock();
        let state = &mut published.state;
        let is_news = new.is_some() || state.fresh_until <= now;
        if let Some((changes, view)) = new {
            published.changes.append(changes);
            published.view = view;
            self.is_changed = false;
            self.rest_until = now + BURST_PAUSE;
            self.overtaken_at = None;
        }
        if !self.is_changed {
            *state = MirrorState { fresh_until: lease.off_at(), ..MirrorState::default() };
            if is_news {
                self.subscription.thread.unpark();
            }
        } else if self.overtaken_at.is_some_and(|since| now.since(since) >= lease.timeout / 6) {
            // The snapshot stays fresh for longer than this, so the cause is known by the time that the subscriber reports it.
            if std::mem::take(&mut state.is_disconnected) | state.error.replace(TOO_FAST.to_owned()).is_none() {
                state.is_denied = false;
                self.subscription.thread.unpark();
            }
        }
    }
}
