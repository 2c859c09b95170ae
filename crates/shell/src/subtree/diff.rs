//! `diff`: the differences between two subtrees, with the exit codes of diff(1).

use std::cmp::Ordering;
use std::sync::atomic;

use paddock_console::notation::add_data;
use paddock_proto::error_code::ErrorCode;
use serde_json::{Map, Value, json};

use super::acl_text;
use super::place::RemoteSubtree;
use super::walk::{Extent, Walk, WalkStep, Znode};
use crate::command::{Command, CommandClass, Kind, flag, required};
use crate::context::Context;
use crate::failure::{At, Failure};
use crate::options::Call;
use crate::output::{Output, printable};

/// Exit code when the subtrees could not be compared.
const TROUBLE: u8 = 2;

pub(super) const DIFF: Command = Command {
    name: "diff",
    class: CommandClass::Ordinary,
    help: "Compare two subtrees, also on other servers: host:port/path. Exit code 0: same, 1: different, 2: error",
    flags: &[flag("values", "Print the data that differ"), flag("no-acl", "Compare the data only")],
    arguments: &[required("first", Kind::RemotePath), required("second", Kind::RemotePath)],
    run,
};

/// One side of the comparison.
struct Side {
    place: RemoteSubtree,
    walk: Walk,
    next: Option<Znode>,
}

impl Side {
    fn open(context: &Context, call: &Call, index: usize) -> Result<Self, Failure> {
        let place = RemoteSubtree::open(context, call, index)?;
        let extent = Extent { data: true, acl: !call.has("no-acl"), without_system: true, ..Extent::default() };
        let walk = Walk::new(&place.full_path(), extent);
        let mut side = Self { place, walk, next: None };
        side.advance()?;
        if side.next.is_none() {
            return Err(Failure::Refused { code: ErrorCode::NO_NODE, path: side.place.name });
        }
        Ok(side)
    }

    /// Returns the next znode, and reads ahead to the following one. Skips ephemeral znodes.
    fn advance(&mut self) -> Result<Option<Znode>, Failure> {
        let next = loop {
            match self.walk.next(&mut self.place.session).at(&self.place.name)? {
                None => break None,
                Some(WalkStep::Znode(znode)) if znode.stat.ephemeral_owner != 0 => {}
                Some(WalkStep::Znode(znode)) => break Some(znode),
                Some(WalkStep::Refused { path, code }) => return Err(Failure::Refused { code, path: self.place.named(&path) }),
            }
        };
        Ok(std::mem::replace(&mut self.next, next))
    }
}

fn run(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    match compare(context, call, output) {
        Ok(0) => Ok(()),
        // Only differences are printed, so a closed pipe also means that there is one.
        Ok(_) | Err(Failure::Unread) => Err(Failure::Code(1)),
        Err(Failure::Stopped) => Err(Failure::Stopped),
        Err(failure) => Err(Failure::WithCode(TROUBLE, Box::new(failure))),
    }
}

/// Prints the differences, and returns how many there are.
fn compare(context: &Context, call: &Call, output: &mut Output) -> Result<u64, Failure> {
    let mut first = Side::open(context, call, 0)?;
    let mut second = Side::open(context, call, 1)?;
    let mut count = 0;
    let mut first_masked = None;
    output.end_with_reader();
    output.list();
    loop {
        if context.interrupted.load(atomic::Ordering::Relaxed) {
            return Err(Failure::Stopped);
        }
        let (old, new) = match (&first.next, &second.next) {
            (None, None) => break,
            (Some(one), Some(other)) => match order(&one.path, &other.path) {
                Ordering::Less => (first.advance()?, None),
                Ordering::Equal => (first.advance()?, second.advance()?),
                Ordering::Greater => (None, second.advance()?),
            },
            (Some(_), None) => (first.advance()?, None),
            (None, Some(_)) => (None, second.advance()?),
        };
        count += u64::from(report(old.as_ref(), new.as_ref(), call.has("values"), output)?);
        if let (Some(old), Some(new), None) = (&old, &new, &first_masked)
            && old.acl.iter().chain(new.acl.iter()).any(acl_text::is_masked)
        {
            first_masked = Some(first.place.named(&old.path));
        }
    }
    if let Some(path) = first_masked {
        let reason = format!(
            "Cannot compare the ACL of {path}: the server shows password hashes only to clients with the permission `a` (admin). Give \
             such credentials with addauth, or use --no-acl"
        );
        if count == 0 {
            return Err(Failure::Prevented(reason));
        }
        output.note(reason);
    }
    Ok(count)
}

/// The order of a walk: parents first, siblings by name.
fn order(one: &str, other: &str) -> Ordering {
    // Drop empty components, so that the root sorts first.
    one.split('/').filter(|name| !name.is_empty()).cmp(other.split('/').filter(|name| !name.is_empty()))
}

/// Prints how a znode differs, if it does.
fn report(old: Option<&Znode>, new: Option<&Znode>, with_values: bool, output: &mut Output) -> Result<bool, Failure> {
    let (sign, differs) = match (old, new) {
        (Some(old), Some(new)) => {
            let data = (old.data != new.data).then_some("data");
            let acl = (!acl_text::is_same(&old.acl, &new.acl)).then_some("acl");
            ('!', data.into_iter().chain(acl).collect::<Vec<_>>())
        }
        (Some(_), None) => ('<', vec!["first"]),
        (None, _) => ('>', vec!["second"]),
    };
    let Some(path) = old.or(new).map(|znode| znode.path.as_str()).filter(|_| !differs.is_empty()) else { return Ok(false) };
    output.item(|| {
        let key = if sign == '!' { "differs" } else { "only" };
        let value = if sign == '!' { json!(differs) } else { json!(differs[0]) };
        let mut object = Map::from_iter([("path".to_owned(), json!(path)), (key.to_owned(), value)]);
        for (side, znode) in [("first", old), ("second", new)].into_iter().filter(|_| with_values) {
            if let Some(znode) = znode {
                let mut data = Map::new();
                add_data(&mut data, znode.data.as_deref());
                object.insert(side.to_owned(), Value::Object(data));
            }
        }
        object.into()
    })?;
    output.line(if sign == '!' { format!("! {path}  ({})", differs.join(", ")) } else { format!("{sign} {path}") })?;
    if with_values && differs != ["acl"] {
        for (sign, znode) in [('<', old), ('>', new)] {
            for line in znode.and_then(|znode| znode.data.as_deref()).into_iter().flat_map(|data| data.split(|byte| *byte == b'\n')) {
                output.line(format!("    {sign} {}", printable(line)))?;
            }
        }
    }
    if with_values && differs.contains(&"acl") {
        for (sign, znode) in [('<', old), ('>', new)] {
            output.line(format!("    {sign} acl {}", znode.map_or_else(String::new, |znode| acl_text::list(&znode.acl))))?;
        }
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_in_the_order_of_a_walk() {
        let mut paths = ["/b", "/a.b", "/a/c", "/", "/a", "/a/b/c", "/a/b"];
        paths.sort_by(|one, other| order(one, other));
        assert_eq!(paths, ["/", "/a", "/a/b", "/a/b/c", "/a/c", "/a.b", "/b"]);
    }
}
