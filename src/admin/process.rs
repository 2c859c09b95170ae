//! Reads this process's file descriptor count, memory use and CPU time from the operating system.

use rustix::param::{clock_ticks_per_second, page_size};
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
    let read = |file| std::fs::read_to_string(file).unwrap_or_default();
    let number = |text: Option<&str>| text.and_then(|text| text.parse().ok()).unwrap_or(f64::NAN);
    let process = read("/proc/self/stat");
    let system = read("/proc/stat");
    // Numbered as in proc_pid_stat(5). The second field is a name in parentheses, which may hold spaces.
    let field = |at: usize| number(process.rsplit_once(") ").and_then(|(_, rest)| rest.split(' ').nth(at - 3)));
    let booted = number(system.lines().find_map(|line| line.strip_prefix("btime ")));
    let ticks = clock_ticks_per_second() as f64;
    [
        ("process_cpu_seconds_total", (field(14) + field(15)) / ticks),
        ("process_start_time_seconds", booted + field(22) / ticks),
        ("process_open_fds", open_file_descriptors() as f64),
        ("process_max_fds", max_file_descriptors() as f64),
        ("process_virtual_memory_bytes", field(23)),
        ("process_resident_memory_bytes", field(24) * page_size() as f64),
    ]
}

/// A value in mebibytes from a file of `/proc` with lines like `VmRSS:  1234 kB`; 0 when it is not there.
pub(crate) fn proc_mebibytes(file: &str, key: &str) -> u64 {
    std::fs::read_to_string(file).map_or(0, |text| kibibytes_in(&text, key) / 1024)
}

fn kibibytes_in(text: &str, key: &str) -> u64 {
    let value = text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':'));
    value.and_then(|rest| rest.split_whitespace().next()?.parse().ok()).unwrap_or(0)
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
    fn values_of_proc_files_are_found() {
        let text = "VmRSSX:\t 9 kB\nVmRSS:\t  204800 kB\nBad: x\n";
        assert_eq!(kibibytes_in(text, "VmRSS"), 204_800);
        assert_eq!(kibibytes_in(text, "Bad"), 0);
        assert_eq!(kibibytes_in(text, "None"), 0);
        assert!(proc_mebibytes("/proc/meminfo", "MemTotal") > 0);
        assert_eq!(proc_mebibytes("/proc/no-such-file", "MemTotal"), 0);
    }
}
