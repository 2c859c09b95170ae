//! `find`: the znodes of a subtree that meet all conditions.

use glob::Pattern;
use memchr::memmem::Finder;
use serde_json::json;

use super::place::RemoteSubtree;
use super::walk::{Extent, Znode};
use crate::command::{Command, CommandClass, Kind, flag, flag_with, required};
use crate::context::Context;
use crate::failure::Failure;
use crate::options::Call;
use crate::output::Output;
use crate::text::stat_json;

pub(super) const FIND: Command = Command {
    name: "find",
    class: CommandClass::Ordinary,
    help: "List the znodes of a subtree that meet all conditions",
    flags: &[
        flag_with("name", "pattern", Kind::Text, "The znode name matches this glob: * any text, ? any character, [ab] a or b"),
        flag_with("value", "text", Kind::Text, "The data contains this text"),
        flag("ephemeral", "The znode is ephemeral"),
        flag("leaf", "The znode has no children"),
        flag_with("larger", "bytes", Kind::Number, "The data is larger than this many bytes"),
        flag_with("L", "levels", Kind::Number, "Maximum depth below the path"),
    ],
    arguments: &[required("path", Kind::RemotePath)],
    run,
};

/// The conditions that a znode must meet.
struct Conditions<'a> {
    name: Option<Pattern>,
    value: Option<Finder<'a>>,
    is_ephemeral: bool,
    is_leaf: bool,
    larger: Option<i32>,
}

impl Conditions<'_> {
    fn met_by(&self, znode: &Znode, root: &str) -> bool {
        let path = if znode.path == "/" { root } else { &znode.path };
        self.name.as_ref().is_none_or(|pattern| pattern.matches(path.rsplit('/').next().unwrap_or_default()))
            && self.larger.is_none_or(|bytes| znode.stat.data_length > bytes)
            && (!self.is_ephemeral || znode.stat.ephemeral_owner != 0)
            && (!self.is_leaf || znode.stat.num_children == 0)
            && self.value.as_ref().is_none_or(|text| text.find(znode.data.as_deref().unwrap_or_default()).is_some())
    }
}

fn run(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let pattern = call.value("name").map(Pattern::new).transpose();
    let conditions = Conditions {
        name: pattern.map_err(|error| Failure::Message(format!("--name {:?}: {error}", call.value("name").unwrap_or_default())))?,
        value: call.value("value").map(Finder::new),
        is_ephemeral: call.has("ephemeral"),
        is_leaf: call.has("leaf"),
        larger: call.number("larger")?,
    };
    let mut place = RemoteSubtree::open(context, call, 0)?;
    let extent = Extent { data: conditions.value.is_some(), depth: call.number("L")?, ..Extent::default() };
    let root = place.path.clone();
    output.end_with_reader();
    output.list();
    place.walk(context, extent, output, |znode, output| {
        if !conditions.met_by(&znode, &root) {
            return Ok(());
        }
        let path = super::walk::full_path(&root, &znode.path);
        output.item(|| json!({ "path": path, "stat": stat_json(&znode.stat) }))?;
        output.line(path)
    })
}
