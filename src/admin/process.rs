//! Reads this process's file descriptor count, memory use and CPU time from the operating system.

use procfs::process::{Process, Stat};
use procfs::{CurrentSI, KernelStats, page_size, ticks_per_second};
use rustix::process::{Resource, getrlimit};

/// The number of open file descriptors, or -1 if it is unavailable.
pub(crate) fn open_file_descriptors() -> i64 {
    // Since Linux 6.2, the directory's size is the count, which saves listing one entry per connection.
    if let Ok(count @ 1..) = std::fs::metadata("/proc/self/fd").map(|dir| dir.len()) {
        return count as i64;
    }
    // Exclude the descriptor that the listing itself uses.
    std::fs::read_dir("/proc/self/fd").map_or(-1, |entries| entries.count() as i64 - 1)
}

/// How many file descriptors this process may have; `i64::MAX` without a limit.
pub(crate) fn max_file_descriptors() -> i64 {
    getrlimit(Resource::Nofile).current.map_or(i64::MAX, |limit| i64::try_from(limit).unwrap_or(i64::MAX))
}

/// The name and value of each standard Prometheus process metric. An unavailable value is NaN.
pub(super) fn standard_metrics() -> [(&'static str, f64); 6] {
    let stat = Process::myself().and_then(|process| process.stat()).ok();
    let field = |read: fn(&Stat) -> u64| stat.as_ref().map_or(f64::NAN, |stat| read(stat) as f64);
    // Unlike `procfs::boot_time_secs`, this is not cached, so it follows a step of the wall clock.
    let booted = KernelStats::current().map_or(f64::NAN, |kernel| kernel.btime as f64);
    let ticks = ticks_per_second() as f64;
    [
        ("process_cpu_seconds_total", field(|stat| stat.utime + stat.stime) / ticks),
        ("process_start_time_seconds", booted + field(|stat| stat.starttime) / ticks),
        ("process_open_fds", open_file_descriptors() as f64),
        ("process_max_fds", max_file_descriptors() as f64),
        ("process_virtual_memory_bytes", field(|stat| stat.vsize)),
        ("process_resident_memory_bytes", field(|stat| stat.rss * page_size())),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_opened_file_is_counted() {
        // Other tests open files too, so many are opened here.
        let before = open_file_descriptors();
        let files: Vec<_> = (0..200).map(|_| std::fs::File::open("/proc/self/stat").expect("Linux has it")).collect();
        let after = open_file_descriptors();
        assert!(before > 0 && after >= before + 100, "{before} {after}");
        assert!(after < max_file_descriptors());
        drop(files);
    }

    #[test]
    fn all_standard_metrics_are_available() {
        for (name, value) in standard_metrics() {
            assert!(value >= 0.0, "{name} is {value}");
        }
    }
}
