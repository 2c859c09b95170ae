//! `cp`: a subtree copied to another path or to another ensemble.

use paddock_client::session::Session;
use paddock_proto::error_code::ErrorCode;

use super::acl_text;
use super::counters::{CounterMap, UnimpliedCounters};
use super::place::RemoteSubtree;
use super::record::ZnodeRecord;
use super::report::{self, Reporter, TRANSFER_FLAGS};
use super::restore::plan::counter_of;
use super::transfer::{self, ZnodeSource};
use super::walk::{Extent, Walk, WalkStep, Znode};
use crate::command::{Command, CommandClass, Kind, required};
use crate::context::Context;
use crate::failure::Failure;
use crate::options::Call;
use crate::output::Output;

pub(super) const CP: Command = Command {
    name: "cp",
    class: CommandClass::Prerequisite,
    help: "Copy a subtree with its ACLs, also from or to another server: host:port/path",
    flags: TRANSFER_FLAGS,
    arguments: &[required("from", Kind::RemotePath), required("to", Kind::RemotePath)],
    run,
};

/// The znodes of a subtree. Ephemeral ones are left out.
pub(super) struct Subtree {
    session: Session,
    /// Full path of the root.
    root: String,
    /// The path for messages.
    name: String,
    extent: Extent,
    /// What the last `read` left out.
    pub(super) omissions: Omissions,
}

/// The znodes that a read of a live subtree has left out.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct Omissions {
    pub(super) ephemerals: u64,
    /// See `Walk::vanished`. A znode that was never read may also have been ephemeral.
    pub(super) vanished: u64,
    /// Whether the root was deleted during the read, and perhaps recreated.
    pub(super) lacks_root: bool,
}

impl Omissions {
    pub(super) fn warning(self) -> Option<String> {
        (self.vanished > 0).then(|| format!("at least {} znodes were deleted while the source was read, and are left out", self.vanished))
    }

    /// Fails if the subtree was deleted as a whole, so that the result is an arbitrary part of it.
    pub(super) fn check(self) -> Result<(), Failure> {
        if self.lacks_root {
            return Err(report::incomplete("the source was deleted while it was read, so any of its znodes may be missing".to_owned()));
        }
        Ok(())
    }
}

impl Subtree {
    pub(super) fn new(place: RemoteSubtree) -> Self {
        let extent = Extent { data: true, acl: true, without_system: true, ..Extent::default() };
        Self { root: place.full_path(), session: place.session, name: place.path, extent, omissions: Omissions::default() }
    }

    /// The path for messages.
    pub(super) fn name(&self) -> &str {
        &self.name
    }
}

impl ZnodeSource for Subtree {
    fn read(&mut self, each: &mut dyn FnMut(ZnodeRecord) -> Result<(), String>) -> Result<CounterMap, String> {
        let mut walk = Walk::new(&self.root, self.extent);
        let mut counters = UnimpliedCounters::default();
        let mut ephemerals = 0;
        let mut root_czxid = None;
        while let Some(step) = walk.next(&mut self.session).map_err(|error| error.to_string())? {
            let znode = match step {
                WalkStep::Znode(znode) => znode,
                WalkStep::Refused { path, code } => {
                    return Err(Failure::Refused { code, path: super::walk::full_path(&self.name, &path) }.to_string());
                }
            };
            root_czxid.get_or_insert(znode.stat.czxid);
            if znode.stat.ephemeral_owner == 0 {
                counters.add(&znode.path, counter_of(&znode.stat));
                each(record(znode, &self.name)?)?;
            } else {
                ephemerals += 1;
            }
        }
        let root_czxid = root_czxid.ok_or_else(|| Failure::Refused { code: ErrorCode::NO_NODE, path: self.name.clone() }.to_string())?;
        // Unlike a single request, a walk retries after a connection loss.
        let lacks_root = match Walk::new(&self.root, Extent::default()).next(&mut self.session).map_err(|error| error.to_string())? {
            Some(WalkStep::Znode(root)) => root.stat.czxid != root_czxid,
            Some(WalkStep::Refused { .. }) => false,
            None => true,
        };
        self.omissions = Omissions { ephemerals, vanished: walk.vanished, lacks_root };
        Ok(counters.finish())
    }
}

/// Converts a znode in the subtree `root` to a record.
///
/// # Errors
/// When the server hides a part of its ACL.
pub(super) fn record(znode: Znode, root: &str) -> Result<ZnodeRecord, String> {
    if znode.acl.iter().any(acl_text::is_masked) {
        return Err(format!(
            "{}: the server shows the password hashes of its ACL only to clients with the permission `a` (admin); give such credentials, \
             or those of the super user, with addauth",
            super::walk::full_path(root, &znode.path)
        ));
    }
    Ok(ZnodeRecord::of(znode))
}

fn run(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let rules = report::rules(call);
    let mut from = RemoteSubtree::open(context, call, 0)?;
    let mut to = RemoteSubtree::open(context, call, 1)?;
    let source = from.full_path();
    let target = to.full_path();
    let is_inside = target != source && target.starts_with(&format!("{}/", source.trim_end_matches('/')));
    if is_inside && from.name.starts_with('/') && to.name.starts_with('/') {
        return Err(Failure::Message(format!("{target} is inside {source}: a subtree cannot be copied into itself")));
    }
    // Two connection strings may refer to the same ensemble, so exclude the znodes that the copy itself creates.
    from.session.exists("/", false)?;
    let newest = from.session.ticket().last_zxid.0;
    let mut subtree = Subtree::new(from);
    subtree.extent.created_until = is_inside.then_some(newest);
    let outcome = transfer::run(&mut subtree, &mut to.session, &target, rules, &mut Reporter::new(context, output));
    report::finish(outcome, &to.name, Some(subtree.omissions), rules, output)
}
