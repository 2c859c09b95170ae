//! Commands on whole subtrees: `export`, `import`, `cp`, `diff`, `tree`, `find`, `du`, `edit`, `watch`.
//!
//! ```text
//!   walk (a server) ──┬──► tree, find, du, diff, watch
//!                     ├──► listing ──► ls -R, setAcl -R and deleteall, in the shell's own session
//!                     └──► record ──► json_writer ──► a file
//!   json_reader (a file) ──► record ──► transfer: survey, then target (a server)
//! ```
//!
//! Each command opens its own sessions (`place`), so that it can work on another ensemble and its watches stay separate from the shell's.

mod acl_text;
mod copy;
mod counters;
mod diff;
mod du;
mod edit;
mod export;
#[cfg(test)]
mod fake;
mod find;
mod import;
mod json_cursor;
mod json_reader;
mod json_writer;
pub(crate) mod listing;
mod names;
mod overwrite;
mod place;
mod read_op;
mod record;
mod report;
pub mod restore;
mod survey;
mod target;
mod transfer;
mod tree;
mod walk;
mod watch;

pub use counters::UnimpliedCounters;
pub use json_writer::end_of_export;

use super::command::Command;

/// Usage examples, each with the name of its command.
pub(crate) const EXAMPLES: &[(&str, &str)] = &[
    ("cp", "cp /app /app-copy"),
    ("cp", "cp --overwrite zk1:2181/app zk2:2181/app        from one ensemble to another"),
    ("diff", "diff --values /app zk2:2181/app"),
    ("du", "du /                                           which subtree is the largest"),
    ("edit", "edit /app/config.json"),
    ("export", "export /app app.json"),
    ("export", "export --container '/locks/*' /app app.json     the pattern is relative to the exported path"),
    ("find", "find --name '*.json' /app"),
    ("find", "find --ephemeral /                             all ephemeral znodes"),
    ("import", "import --dry-run /app app.json                 only check"),
    ("import", "import /app app.json"),
    ("tree", "tree -L 2 -s /app"),
    ("watch", "watch --values /app"),
    ("watch", "watch -n 1 /app/ready                          wait for a change"),
];

/// The commands.
pub(crate) const COMMANDS: &[Command] =
    &[copy::CP, diff::DIFF, du::DU, edit::EDIT, export::EXPORT, find::FIND, import::IMPORT, tree::TREE, watch::WATCH];
