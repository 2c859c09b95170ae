//! Makes the allocator return freed memory to the kernel immediately when memory is low. Its usual delay saves page faults, but under many
//! large requests it retains more memory than all buffers together.

use std::ffi::c_long;
use std::sync::LazyLock;

use mimalloc::sys::{mi_option_page_max_reclaim, mi_option_purge_delay};

use super::{SPARE_BYTES, gauge, look_interval};
use crate::config::MemoryPlan;
use crate::server::clock::until_next;

/// How long the allocator keeps freed memory before returning it to the kernel, as configured at startup.
static USUAL_DELAY_MS: LazyLock<c_long> = LazyLock::new(|| mimalloc::option_get(mi_option_purge_delay));

/// How many partly used pages of one size class a thread may keep for itself. mimalloc's default is unlimited.
const PAGES_PER_THREAD_MAX: c_long = 4;

/// Makes partly used pages available to all threads. Only a page's owner can fill or release it, but any thread may apply txns.
pub(in crate::server) fn share_pages() {
    mimalloc::option_set(mi_option_page_max_reclaim, PAGES_PER_THREAD_MAX);
}

/// Makes the allocator return freed memory to the kernel without delay while memory is low. Returns the resident bytes afterwards.
pub(super) fn pace(plan: &MemoryPlan, resident: impl Fn() -> usize) -> usize {
    let memory_bytes = plan.memory_bytes.unwrap_or(u64::MAX);
    let usual_ms = *USUAL_DELAY_MS;
    let bytes = resident();
    let is_tight = bytes as u64 > (memory_bytes / 3).max(memory_bytes.saturating_sub(SPARE_BYTES));
    let delay_ms = if is_tight { 0 } else { usual_ms };
    if mimalloc::option_get(mi_option_purge_delay) == delay_ms {
        return bytes;
    }
    // When memory becomes low, release what is already freed, because the new delay applies only to memory that is freed later.
    mimalloc::collect(is_tight);
    mimalloc::option_set(mi_option_purge_delay, delay_ms);
    resident()
}

/// Returns memory to the kernel that has been free for long enough. The allocator has no thread, so an idle server would retain it.
pub(super) fn collect() {
    mimalloc::collect(false);
}

/// Periodically returns freed memory to the kernel during startup, until the server's regular memory measurements take over.
pub(in crate::server) async fn keep_pace(plan: MemoryPlan) {
    let Ok(measure_and_pace) = gauge(plan) else { return };
    loop {
        measure_and_pace();
        collect();
        tokio::time::sleep(until_next(look_interval(&plan))).await;
    }
}
