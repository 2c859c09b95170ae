//! Sizes the server's thread pools, and explains a failure to start a thread.
//!
//! Each thread keeps a stack and allocator pages, which count against the memory limit. A container without a CPU limit sees all cores of
//! its host, so the default pool size must not grow with them.

use std::num::NonZeroUsize;
use std::path::Path;
use std::{env, fs, io, thread};

use rustix::process::{Resource, getrlimit};
use tokio::runtime::Builder;

/// The largest default for `paddock.threads`.
const THREADS_MAX: u64 = 8;
/// Under heavy load, eight threads per pool hold about 20 MiB more than two, which a small server needs for its data.
const MEMORY_BYTES_PER_THREAD: u64 = 128 << 20;

/// Prepares a runtime with `configured` workers, or the default number. Each client event loop gets as many threads.
pub(crate) fn runtime(configured: Option<u32>, memory_bytes: Option<u64>) -> Builder {
    // Before `paddock.threads` existed, this variable was the only way to set the size.
    let inherited = env::var("TOKIO_WORKER_THREADS").ok().and_then(|count| count.parse().ok()).map(NonZeroUsize::get);
    let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let affordable = (memory_bytes.unwrap_or(u64::MAX) / MEMORY_BYTES_PER_THREAD).clamp(2, THREADS_MAX);
    let mut builder = Builder::new_multi_thread();
    builder.worker_threads(configured.map(|count| count as usize).or(inherited).unwrap_or(cores.min(affordable as usize)));
    builder
}

/// The text of `error`, followed by the thread limits if it is the error with which the kernel refuses a thread.
pub(crate) fn explain(error: &io::Error) -> String {
    if error.kind() != io::ErrorKind::WouldBlock {
        return error.to_string();
    }
    let limits = [getrlimit(Resource::Nproc).current, pids_max(Path::new("/"))];
    let [user, cgroup] = limits.map(|limit| limit.map_or("no limit found".to_owned(), |limit| limit.to_string()));
    format!(
        "the system refuses another thread: {error}. Raise ulimit -u ({user}) or the cgroup's pids.max ({cgroup}), which TasksMax and \
         --pids-limit set, or lower paddock.threads"
    )
}

/// The lowest task limit of this process's cgroup and its visible ancestors. `root` holds `proc` and `sys`.
fn pids_max(root: &Path) -> Option<u64> {
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).ok()?;
    let (mount, rest) =
        [("pids", ":pids:/"), ("", "0::/")].into_iter().find_map(|(mount, mark)| Some((mount, groups.split_once(mark)?.1)))?;
    let limit =
        |group: &Path| fs::read_to_string(root.join("sys/fs/cgroup").join(mount).join(group).join("pids.max")).ok()?.trim().parse().ok();
    Path::new(rest.lines().next()?).ancestors().filter_map(limit).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_task_limit_is_found_in_both_cgroup_versions() {
        for (groups, file, text, expected) in [
            ("0::/a/b\n", "a/pids.max", "100\n", Some(100)),
            ("8:pids:/\n0::/a\n", "pids/pids.max", "50\n", Some(50)),
            ("0::/\n", "pids.max", "max\n", None),
        ] {
            let root = tempfile::tempdir().unwrap();
            for (path, text) in [(root.path().join("proc/self/cgroup"), groups), (root.path().join("sys/fs/cgroup").join(file), text)] {
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            assert_eq!(pids_max(root.path()), expected, "{groups}");
        }
    }
}
