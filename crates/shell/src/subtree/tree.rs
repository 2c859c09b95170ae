//! `tree`: prints a subtree as a tree diagram.

use serde_json::json;

use super::place::RemoteSubtree;
use super::walk::Extent;
use crate::command::{Command, CommandClass, Kind, flag, flag_with, required};
use crate::context::Context;
use crate::failure::Failure;
use crate::options::Call;
use crate::output::Output;

pub(super) const TREE: Command = Command {
    name: "tree",
    class: CommandClass::Ordinary,
    help: "Draw a subtree",
    flags: &[flag_with("L", "levels", Kind::Number, "Maximum depth below the path"), flag("s", "Print the size of each znode's data too")],
    arguments: &[required("path", Kind::RemotePath)],
    run,
};

fn run(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let mut place = RemoteSubtree::open(context, call, 0)?;
    let extent = Extent { depth: call.number("L")?, ..Extent::default() };
    let root = place.path.clone();
    // Whether the ancestors of a znode, from the first level on, are the last children of their parents.
    let mut last = Vec::new();
    output.end_with_reader();
    output.list();
    place.walk(context, extent, output, |znode, output| {
        let depth = znode.depth();
        let full = super::walk::full_path(&root, &znode.path);
        output.item(|| {
            let is_ephemeral = znode.stat.ephemeral_owner != 0;
            json!({ "path": full, "dataLength": znode.stat.data_length, "numChildren": znode.stat.num_children, "ephemeral": is_ephemeral })
        })?;
        let mut line = String::new();
        if depth > 0 {
            last.truncate(depth - 1);
            line.extend(last.iter().map(|is_last| if *is_last { "    " } else { "│   " }));
            line.push_str(if znode.is_last { "└── " } else { "├── " });
            last.push(znode.is_last);
        }
        line.push_str(if depth == 0 { &full } else { znode.path.rsplit('/').next().unwrap_or_default() });
        if call.has("s") {
            line.push_str(&format!(" ({})", znode.stat.data_length));
        }
        output.line(line)
    })
}
