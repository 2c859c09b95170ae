//! The entry point of the image, which takes the variables and paths of the official ZooKeeper image, of Confluent's and of Bitnami's.
//!
//! ```text
//! style      which of the three images a container was written for
//! official, confluent, bitnami    its variables as a translation: lines of zoo.cfg, id, logins
//! plan       the translation, checked against the files that are there; `show` prints it
//! enter      becomes the user, writes the files, and runs the command
//! ```

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod bitnami;
mod confluent;
mod container;
mod enter;
mod files;
mod official;
mod plan;
mod root_acl;
mod show;
mod style;
#[cfg(test)]
mod tests;
mod translation;
mod user;

pub use enter::{Arguments, enter};
pub use show::show;

/// Why a container does not start.
#[derive(Debug)]
struct Stop {
    why: String,
    /// The exit status, with the same meaning as for `paddock server`.
    code: u8,
}

impl Stop {
    fn system(why: impl Into<String>) -> Self {
        Self { why: why.into(), code: 1 }
    }

    fn configuration(why: impl Into<String>) -> Self {
        Self { why: why.into(), code: 2 }
    }

    fn data(why: impl Into<String>) -> Self {
        Self { why: why.into(), code: 3 }
    }

    fn report(&self) -> std::process::ExitCode {
        paddock_console::fail(&self.why, self.code)
    }
}

fn say(text: impl std::fmt::Display) {
    paddock_console::message(format_args!("paddock: {text}"));
}
