//! Parses a subtree argument: `/path` on the shell's own servers, or `host:port/path` on another ensemble.

use std::sync::atomic::Ordering;

use paddock_client::session::Session;
use paddock_proto::error_code::ErrorCode;

use super::walk::{Extent, Walk, WalkStep, Znode, full_path};
use crate::context::Context;
use crate::failure::{At, Failure};
use crate::options::{Call, check_path};
use crate::output::Output;

/// A subtree, and a dedicated session with its ensemble.
pub(super) struct RemoteSubtree {
    pub(super) session: Session,
    /// The text that the user typed.
    pub(super) name: String,
    /// The path without the server address, relative to the session's chroot.
    pub(super) path: String,
}

impl RemoteSubtree {
    /// Parses argument number `index`, and connects to its ensemble.
    ///
    /// # Errors
    /// When the path is invalid, or no server is available.
    pub(super) fn open(context: &Context, call: &Call, index: usize) -> Result<Self, Failure> {
        let name = call.argument(index).ok_or(Failure::Usage(call.command))?;
        let slash = paddock_client::servers::path_start(name).ok_or_else(|| {
            Failure::Message(format!("{name}: a slash is missing; a subtree is /path, or host:port/path on another server"))
        })?;
        let (server, path) = name.split_at(slash);
        check_path(path)?;
        let server = if server.is_empty() { context.server() } else { server.to_owned() };
        Ok(Self { session: context.open(&server)?, name: name.to_owned(), path: path.to_owned() })
    }

    /// The full path of its root.
    pub(super) fn full_path(&self) -> String {
        self.session.full_path(&self.path)
    }

    /// Converts a path relative to the subtree into the path that the user sees.
    pub(super) fn named(&self, path: &str) -> String {
        full_path(&self.path, path)
    }

    /// Calls `each` for every znode. Prints a note for each unreadable znode, and fails at the end if there were any.
    ///
    /// # Errors
    /// When `each` fails, or the subtree does not exist or cannot be read.
    pub(super) fn walk(
        &mut self,
        context: &Context,
        extent: Extent,
        output: &mut Output,
        mut each: impl FnMut(Znode, &mut Output) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut walk = Walk::new(&self.full_path(), extent);
        let mut is_missing = true;
        let mut refused = 0_u64;
        while let Some(step) = walk.next(&mut self.session).at(&self.name)? {
            is_missing = false;
            if context.interrupted.load(Ordering::Relaxed) {
                return Err(Failure::Stopped);
            }
            match step {
                WalkStep::Znode(znode) => each(znode, output)?,
                WalkStep::Refused { path, code } => {
                    refused += 1;
                    output.note(Failure::Refused { code, path: self.named(&path) }.to_string());
                }
            }
        }
        match refused {
            _ if is_missing => Err(Failure::Refused { code: ErrorCode::NO_NODE, path: self.name.clone() }),
            0 => Ok(()),
            _ => Err(Failure::Prevented(format!("{refused} znodes could not be read; give credentials with addauth"))),
        }
    }
}
