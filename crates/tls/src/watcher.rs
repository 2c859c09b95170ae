//! The thread that refreshes the TLS stores of all clients in this process, and reports their problems.
//!
//! Connections never read the files themselves, so a hung disk cannot delay the reconnect that a lease depends on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use crate::asn1::now;
use crate::client::ClientStores;
use crate::options::{Options, Store};
use crate::renewable::Refresh;
use crate::stores::Expiry;

const INTERVAL: Duration = Duration::from_secs(1);

static WATCHED: Mutex<Watched> = Mutex::new(Watched { stores: Vec::new(), has_thread: false });
static REPORTER: OnceLock<fn(StoreNotice<'_>)> = OnceLock::new();

struct Watched {
    stores: Vec<Weak<ClientStores>>,
    has_thread: bool,
}

/// A line for a program's log.
#[derive(Clone, Copy, Debug)]
pub enum StoreNotice<'a> {
    /// Changed files are now in use.
    Renewed(&'a str),
    /// One of [`ClientStores::problems`] has appeared.
    Problem(&'a str),
}

/// Sends all notices to `reporter`, unless an earlier call has chosen another. Without a call, nothing is reported.
pub fn report_to(reporter: fn(StoreNotice<'_>)) {
    let _ = REPORTER.set(reporter);
}

/// Refreshes `stores` every second, until the result is dropped.
pub fn watch(stores: ClientStores) -> Arc<ClientStores> {
    let stores = Arc::new(stores);
    let mut watched = WATCHED.lock();
    watched.stores.retain(|stores| stores.strong_count() > 0);
    watched.stores.push(Arc::downgrade(&stores));
    if !watched.has_thread {
        let started = thread::Builder::new().name("certificates".to_owned()).spawn(run);
        watched.has_thread = started.is_ok();
        if let Err(error) = started {
            report(StoreNotice::Problem(&format!("renewed certificates need a restart, because a thread cannot start: {error}")));
        }
    }
    stores
}

/// Returns the watched stores that [`ClientStores::load`] has loaded with these arguments. They work even while their files do not.
pub fn find(options: &Options, more_trusted: &[Store], aliases: &[String]) -> Option<Arc<ClientStores>> {
    all().into_iter().find(|stores| stores.was_loaded_with(options, more_trusted, aliases))
}

/// The distinct problems of all watched stores.
pub fn problems() -> BTreeSet<String> {
    all().iter().flat_map(|stores| stores.problems()).collect()
}

/// For each kind of [`Expiry::store`], the seconds until the earliest expiry in any watched store. They are negative afterwards.
pub fn seconds_left() -> BTreeMap<&'static str, i64> {
    let mut earliest = BTreeMap::new();
    for Expiry { store, not_after, .. } in all().iter().flat_map(|stores| stores.expiries()) {
        let left = not_after - now();
        earliest.entry(store).and_modify(|least| *least = left.min(*least)).or_insert(left);
    }
    earliest
}

fn all() -> Vec<Arc<ClientStores>> {
    WATCHED.lock().stores.iter().filter_map(Weak::upgrade).collect()
}

fn report(notice: StoreNotice<'_>) {
    if let Some(reporter) = REPORTER.get() {
        reporter(notice);
    }
}

fn run() {
    let mut reported = BTreeSet::new();
    loop {
        thread::sleep(INTERVAL);
        let renewed = all().into_iter().filter(|stores| stores.refresh() == Refresh::Renewed);
        for text in renewed.map(|stores| describe_renewal(&stores)).collect::<BTreeSet<_>>() {
            report(StoreNotice::Renewed(&text));
        }
        let problems = problems();
        problems.difference(&reported).for_each(|text| report(StoreNotice::Problem(text)));
        reported = problems;
    }
}

fn describe_renewal(stores: &ClientStores) -> String {
    let own = stores.expiries().into_iter().find(|expiry| expiry.store == "key");
    let own = own.map(|Expiry { subject, serial, .. }| format!("; the client certificate is \"{subject}\" (serial {serial})"));
    format!("certificates renewed{}", own.unwrap_or_default())
}
