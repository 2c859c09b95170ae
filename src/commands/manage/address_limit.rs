//! Lets a server start under `ulimit -v` or `ulimit -d`, which also count address space that is reserved but unused.
//!
//! glibc reserves 64 MiB per thread and mimalloc 1 GiB at a time, until no space is left for a stack. Both read their settings from the
//! environment before `main`, so the process re-executes itself with adjusted variables.

use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::{Resource, getrlimit};

use crate::console;

const SMALL_RESERVATIONS: [(&str, &str); 2] = [("MALLOC_ARENA_MAX", "1"), ("MIMALLOC_ARENA_RESERVE", "32MiB")];

/// Re-executes the binary with small reservations. Returns if the address space is unlimited, if the variables are already set, or if the
/// exec fails.
pub fn fit_into_address_limit() {
    let is_limited = [Resource::As, Resource::Data].into_iter().any(|resource| getrlimit(resource).current.is_some());
    let missing: Vec<_> = SMALL_RESERVATIONS.into_iter().filter(|(name, _)| std::env::var_os(name).is_none()).collect();
    if !is_limited || missing.is_empty() {
        return;
    }
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let error = std::env::current_exe().map_or_else(|error| error, |own| Command::new(own).arg0(name).args(arguments).envs(missing).exec());
    console::message(format_args!("paddock: cannot re-execute the binary: {error}; under ulimit -v or -d set MALLOC_ARENA_MAX=1"));
}
