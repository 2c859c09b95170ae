//! `du`: which children of a znode hold the most data.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use serde_json::json;

use super::place::RemoteSubtree;
use super::walk::Extent;
use crate::command::{Command, CommandClass, Kind, flag_with, required};
use crate::context::Context;
use crate::failure::Failure;
use crate::options::Call;
use crate::output::Output;

/// The default number of children to list.
const LISTED: usize = 20;

pub(super) const DU: Command = Command {
    name: "du",
    class: CommandClass::Ordinary,
    help: "Print bytes and znodes below a path, and below its largest children",
    flags: &[flag_with("n", "count", Kind::Number, "Number of children to list (default 20)")],
    arguments: &[required("path", Kind::RemotePath)],
    run,
};

/// Bytes and znodes of a subtree.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Total {
    bytes: u64,
    znodes: u64,
}

impl Total {
    fn add(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.znodes += other.znodes;
    }
}

/// The largest subtrees so far.
struct Largest {
    count: usize,
    heap: BinaryHeap<Reverse<(Total, String)>>,
}

impl Largest {
    fn add(&mut self, total: Total, path: String) {
        if total.znodes > 0 {
            self.heap.push(Reverse((total, path)));
        }
        if self.heap.len() > self.count {
            self.heap.pop();
        }
    }
}

fn run(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let mut largest = Largest { count: call.number("n")?.unwrap_or(LISTED), heap: BinaryHeap::new() };
    let mut place = RemoteSubtree::open(context, call, 0)?;
    let mut all = Total::default();
    let mut child = Total::default();
    let mut name = String::new();
    let walked = place.walk(context, Extent::default(), output, |znode, _| {
        let own = Total { bytes: u64::from(znode.stat.data_length.unsigned_abs()), znodes: 1 };
        all.add(own);
        if znode.depth() == 1 {
            largest.add(std::mem::take(&mut child), std::mem::replace(&mut name, znode.path));
        }
        if !name.is_empty() {
            child.add(own);
        }
        Ok(())
    });
    // Print partial results if only some znodes were unreadable.
    if all.znodes == 0 || matches!(walked, Err(Failure::Stopped)) {
        return walked;
    }
    largest.add(child, name);
    output.line(format!("{:>14} {:>10}  path", "bytes", "znodes"))?;
    let lines = largest.heap.into_sorted_vec().into_iter().map(|Reverse((total, path))| (total, place.named(&path)));
    for (total, path) in lines.chain([(all, place.path.clone())]) {
        output.line(format!("{:>14} {:>10}  {path}", total.bytes, total.znodes))?;
        output.item(|| json!({ "path": path, "bytes": total.bytes, "znodes": total.znodes }))?;
    }
    walked
}
