//! How much memory this process may use.

use std::fs;
use std::path::Path;
use std::sync::OnceLock;

use procfs::process::{LimitValue, Limits};
use procfs::{FromRead, Meminfo};

/// The lowest memory limit of this process, cached at the first call. `None` if the system reports no limit.
#[must_use]
pub fn limit_bytes() -> Option<u64> {
    static LIMIT: OnceLock<Option<u64>> = OnceLock::new();
    *LIMIT.get_or_init(|| limit_below(Path::new("/")))
}

/// The host's memory, if no cgroup or `ulimit` keeps this process from using all of it.
pub(super) fn unrestricted_bytes() -> Option<u64> {
    static BYTES: OnceLock<Option<u64>> = OnceLock::new();
    *BYTES.get_or_init(|| limit_bytes().filter(|&limit| Some(limit) == host_bytes(Path::new("/"))))
}

/// Prefers `/proc/meminfo`, where LXC shows a container's limit. systemd's `ProcSubset=pid` hides that file.
fn host_bytes(root: &Path) -> Option<u64> {
    Meminfo::from_file(root.join("proc/meminfo")).ok().map(|memory| memory.mem_total).or_else(|| {
        let system = rustix::system::sysinfo();
        u64::try_from(u128::from(system.totalram) * u128::from(system.mem_unit)).ok().filter(|&bytes| bytes > 0)
    })
}

/// The host's memory, or the lowest limit of the process, its cgroup and the cgroup's ancestors. `root` holds `proc` and `sys`.
fn limit_below(root: &Path) -> Option<u64> {
    let read = |file: &Path| fs::read_to_string(root.join(file)).unwrap_or_default();
    let mut found = Vec::from_iter(host_bytes(root));
    for line in read(Path::new("proc/self/cgroup")).lines() {
        let (mount, group, files) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("sys/fs/cgroup", group, &["memory.max", "memory.high"][..]),
            [_, names, group] if names.split(',').any(|name| name == "memory") => {
                ("sys/fs/cgroup/memory", group, &["memory.limit_in_bytes"][..])
            }
            _ => continue,
        };
        // Include the mount point itself, which is the process's cgroup inside a container.
        for dir in Path::new(group.trim_start_matches('/')).ancestors() {
            let dir = Path::new(mount).join(dir);
            found.extend(files.iter().filter_map(|file| read(&dir.join(file)).trim().parse::<u64>().ok()));
            // A container cannot see its parent cgroups, but cgroup v1 reports their lowest limit here.
            let statistics = read(&dir.join("memory.stat"));
            found.extend(statistics.lines().find_map(|line| line.strip_prefix("hierarchical_memory_limit ")?.parse::<u64>().ok()));
        }
    }
    if let Ok(limits) = Limits::from_file(root.join("proc/self/limits")) {
        // `ulimit -v` and `ulimit -d` limit address space, including unused stack and allocator reservations, so count only half of them.
        for limit in [limits.max_address_space, limits.max_data_size] {
            if let LimitValue::Value(bytes) = limit.soft_limit {
                found.push(bytes / 2);
            }
        }
    }
    found.into_iter().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// This machine's `file`, with each of `lines` in place of the line that has the same name.
    fn edited(file: &str, lines: &[(&str, &str)]) -> String {
        let edit = |line: &str| match lines.iter().find(|(name, _)| line.starts_with(name)) {
            Some((name, value)) => format!("{name}    {value}\n"),
            None => format!("{line}\n"),
        };
        fs::read_to_string(file).unwrap().lines().map(edit).collect()
    }

    fn limit(groups: &str, limits: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        let meminfo = edited("/proc/meminfo", &[("MemTotal:", "1000 kB")]);
        for (file, text) in [("proc/meminfo", meminfo.as_str()), ("proc/self/cgroup", groups)].iter().chain(limits) {
            fs::create_dir_all(root.path().join(file).parent().unwrap()).unwrap();
            fs::write(root.path().join(file), text).unwrap();
        }
        limit_below(root.path())
    }

    #[test]
    fn the_lowest_limit_applies() {
        assert_eq!(limit("0::/a\n", &[("sys/fs/cgroup/a/memory.max", "max\n")]), Some(1_024_000));
        assert_eq!(limit("0::/a/b\n", &[("sys/fs/cgroup/a/b/memory.max", "900\n"), ("sys/fs/cgroup/a/memory.max", "700\n")]), Some(700));
        assert_eq!(limit("0::/a\n", &[("sys/fs/cgroup/a/memory.max", "900\n"), ("sys/fs/cgroup/a/memory.high", "600\n")]), Some(600));
        assert_eq!(limit("3:cpu:/x\n2:memory:/docker/1\n", &[("sys/fs/cgroup/memory/memory.limit_in_bytes", "500\n")]), Some(500));
    }

    #[test]
    fn half_of_the_soft_address_space_limit_applies() {
        let of = |data: &str, all: &str| {
            let data = format!("{data}    unlimited    bytes");
            let all = format!("{all}    9000    bytes");
            let text = edited("/proc/self/limits", &[("Max data size", &data), ("Max address space", &all)]);
            limit("", &[("proc/self/limits", &text)])
        };
        assert_eq!([of("unlimited", "unlimited"), of("800", "unlimited"), of("800", "600")], [Some(1_024_000), Some(400), Some(300)]);
    }

    #[test]
    fn the_limit_of_a_hidden_parent_cgroup_counts() {
        let of = |bytes: u64| {
            let text = format!("rss 1\nhierarchical_memory_limit {bytes}\nhierarchical_memsw_limit 2\n");
            limit("9:memory:/ecs/task/container\n", &[("sys/fs/cgroup/memory/memory.stat", &text)])
        };
        assert_eq!([of(500), of((1 << 63) - 4096)], [Some(500), Some(1_024_000)]);
    }

    #[test]
    fn limits_are_found_without_meminfo() {
        assert_eq!(limit("0::/\n", &[("proc/meminfo", ""), ("sys/fs/cgroup/memory.max", "700\n")]), Some(700));
        assert!(limit("", &[("proc/meminfo", "")]) > Some(32 << 20));
    }
}
