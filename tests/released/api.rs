//! Checks that code using each release's public items still compiles. `make-api` in this directory generates the code, which never runs.

// Each line is there only to be checked by the compiler, and some use items that have been deprecated since.
#![allow(unused, deprecated, irrefutable_let_patterns, clippy::all)]

/// An argument of a type that the program cannot name.
fn any<T>() -> T {
    unreachable!("the functions of the program are never called")
}

include!("511c716/api.rs.in");
include!("7cfd61f9/api.rs.in");
include!("4c90948f/api.rs.in");
