//! The word `envi`: the environment of the process, with Java's names.

use std::env;
use std::fmt::{self, Write};

use nix::unistd::{Uid, User};
use procfs::process::Process;
use procfs::{Current, Meminfo};

/// The entries that `envi` prints after the version, in order. The JVM keys have placeholder values, because tools expect them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Environment {
    entries: Vec<(&'static str, String)>,
}

impl Environment {
    /// An environment of these entries.
    #[must_use]
    pub(crate) fn new(entries: Vec<(&'static str, String)>) -> Self {
        Self { entries }
    }

    /// Names and values.
    #[must_use]
    pub(crate) fn entries(&self) -> &[(&'static str, String)] {
        &self.entries
    }

    /// The environment of this process (`org.apache.zookeeper.Environment.list`). In `os.memory.*`, `free` is the system's available
    /// memory, `max` is its total memory, and `total` is this process's resident memory.
    #[must_use]
    pub(crate) fn of_process() -> Self {
        let system = rustix::system::uname();
        let text = |value: &std::ffi::CStr| value.to_string_lossy().into_owned();
        let mebibytes = |bytes: Option<u64>| format!("{}MB", bytes.unwrap_or(0) >> 20);
        let memory = Meminfo::current().ok();
        let own_pages = Process::myself().and_then(|process| process.statm()).ok();
        Self::new(vec![
            ("host.name", text(system.nodename())),
            ("java.version", "none".to_owned()),
            ("java.vendor", "Paddock".to_owned()),
            ("java.home", String::new()),
            ("java.class.path", String::new()),
            ("java.library.path", String::new()),
            ("java.io.tmpdir", env::temp_dir().display().to_string()),
            ("java.compiler", "<NA>".to_owned()),
            ("os.name", text(system.sysname())),
            ("os.arch", java_architecture().to_owned()),
            ("os.version", text(system.release())),
            ("user.name", user_name()),
            ("user.home", env::home_dir().map_or_else(|| "?".to_owned(), |home| home.display().to_string())),
            ("user.dir", env::current_dir().map_or_else(|_| String::new(), |dir| dir.display().to_string())),
            ("os.memory.free", mebibytes(memory.as_ref().and_then(|memory| memory.mem_available))),
            ("os.memory.max", mebibytes(memory.as_ref().map(|memory| memory.mem_total))),
            ("os.memory.total", mebibytes(own_pages.map(|pages| pages.resident * procfs::page_size()))),
        ])
    }
}

/// Writes the response to `envi`.
///
/// # Errors
/// Only those of `out`.
pub(crate) fn write_environment(out: &mut String, version: &str, environment: &Environment) -> fmt::Result {
    writeln!(out, "Environment:\nzookeeper.version={version}")?;
    environment.entries.iter().try_for_each(|(key, value)| writeln!(out, "{key}={value}"))
}

/// Java's name for the CPU architecture.
fn java_architecture() -> &'static str {
    match env::consts::ARCH {
        "x86_64" => "amd64",
        "x86" => "i386",
        other => other,
    }
}

/// The user's name: from the user database by user id, then from the environment, `?` when neither knows, as in Java.
fn user_name() -> String {
    let user = User::from_uid(Uid::current()).ok().flatten();
    user.map(|user| user.name).or_else(|| env::var("USER").ok()).unwrap_or_else(|| "?".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys, in order, as a 3.9.6 server prints them.
    const KEYS: &str = "host.name java.version java.vendor java.home java.class.path java.library.path java.io.tmpdir java.compiler \
        os.name os.arch os.version user.name user.home user.dir os.memory.free os.memory.max os.memory.total";

    #[test]
    fn the_environment_lists_every_key_in_order() {
        let environment = Environment::of_process();
        let keys: Vec<_> = environment.entries.iter().map(|(key, _)| *key).collect();
        assert_eq!(keys, KEYS.split_whitespace().collect::<Vec<_>>());
        let max = &environment.entries[15].1;
        assert!(max.strip_suffix("MB").and_then(|n| n.parse::<u64>().ok()).is_some_and(|n| n > 0), "{max}");
    }
}
