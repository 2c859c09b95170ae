//! Checks that code using each release's public items still compiles. `make-api` in this directory generates the code, which never runs.
//!
//! An error in `api.rs.in` would also occur in a user's program, so change the library and not that file. An error in a `match *exhaustive`
//! means that a released type has gained a field, a variant or `#[non_exhaustive]`. Put the addition into a new type instead.

// Each line is there only to be checked by the compiler, and some use items that have been deprecated since.
#![allow(unused, deprecated, irrefutable_let_patterns, clippy::all)]

/// An argument of a type that the program cannot name.
fn any<T>() -> T {
    unreachable!("the functions of the program are never called")
}

include!("api.rs.in");
