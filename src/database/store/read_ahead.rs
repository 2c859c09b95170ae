//! Prefetches the znodes that a batch of txns needs, on several threads, while the server is not yet serving clients.

use bytes::Bytes;

use crate::proto::txn::Txn;
use crate::replica::Shared;
use crate::tree::disk::Fetch;

/// The minimum number of znodes that justifies starting another thread.
const ZNODES_PER_THREAD: usize = 64;
/// The number of txns whose znodes are prefetched at a time.
const TXNS_AT_ONCE: usize = 10_000;

/// Splits a fetch across threads and runs it. Returns the parts for the caller to add to the cache.
pub(crate) fn run_in_parts(fetch: Fetch, threads_max: usize) -> Vec<Fetch> {
    let threads = fetch.len().div_ceil(ZNODES_PER_THREAD).min(threads_max);
    let mut parts = fetch.split(threads);
    if let Some((own, others)) = parts.split_first_mut() {
        std::thread::scope(|scope| {
            for part in others {
                scope.spawn(|| part.run());
            }
            own.run();
        });
    }
    parts
}

/// Prefetches the znodes that these txns need, as far as they fit in the cache.
pub(crate) fn read_ahead(shared: &Shared, payloads: &[Bytes], threads_max: usize) {
    for payloads in payloads.chunks(TXNS_AT_ONCE) {
        let mut fetch = Fetch::default();
        for txn in payloads.iter().flat_map(|payload| Txn::decode(payload)) {
            shared.tree.read().need_for_txn(&txn, &mut fetch);
        }
        run_in_parts(fetch, threads_max).into_iter().for_each(|part| shared.tree.write().admit(part));
    }
}
