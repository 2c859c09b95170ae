//! Commands that read znodes: get, getAcl, getAllChildrenNumber, getEphemerals, ls, ls2, stat.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use paddock_console::notation::{add_data, perms};
use paddock_proto::error_code::ErrorCode;
use serde_json::{Map, Value, json};

use crate::command::{Argument, Command, CommandClass, Flag, Kind, flag, legacy, optional, required};
use crate::context::Context;
use crate::failure::{At, Failure};
use crate::options::Call;
use crate::output::Output;
use crate::subtree::listing;
use crate::text::{acl_json, hex_dump, print_stat, stat_json};

const STAT: Flag = flag("s", "Print the stat too");
/// In ZooKeeper 3.4, any word after the path sets a watch.
const PATH_AND_WATCH: &[Argument] = &[required("path", Kind::Path), legacy("watch", Kind::Text).or_empty()];

pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "get",
        class: CommandClass::ZkCliRead,
        help: "Print the data of a znode",
        flags: &[
            STAT,
            flag("w", "Watch the znode for changes"),
            flag("b", "Print the data as base64; takes precedence over --raw"),
            flag("x", "Print the data as a hex dump; takes precedence over -b and --raw"),
            flag("raw", "Print the raw bytes, without a trailing newline"),
        ],
        arguments: PATH_AND_WATCH,
        run: get,
    },
    Command {
        name: "getAcl",
        class: CommandClass::ZkCliRead,
        help: "Print the ACL of a znode",
        flags: &[STAT],
        arguments: &[required("path", Kind::Path)],
        run: get_acl,
    },
    Command {
        name: "getAllChildrenNumber",
        class: CommandClass::ZkCliRead,
        help: "Count the znodes below a znode",
        flags: &[],
        arguments: &[required("path", Kind::Path)],
        run: count,
    },
    Command {
        name: "getEphemerals",
        class: CommandClass::ZkCliRead,
        help: "List the ephemeral znodes of this session",
        flags: &[],
        arguments: &[optional("path", Kind::Path)],
        run: ephemerals,
    },
    Command {
        name: "ls",
        class: CommandClass::ZkCliRead,
        help: "List the children of a znode",
        flags: &[
            STAT,
            flag("w", "Watch for changes to the children"),
            flag("R", "List the whole subtree, one path per line and without stats"),
        ],
        arguments: PATH_AND_WATCH,
        run: ls,
    },
    Command {
        name: "ls2",
        class: CommandClass::ZkCliRead,
        help: "List the children of a znode with its stat (the name of ls -s in ZooKeeper 3.4 and 3.5)",
        flags: &[],
        arguments: PATH_AND_WATCH,
        run: ls2,
    },
    Command {
        name: "stat",
        class: CommandClass::ZkCliRead,
        help: "Print the stat of a znode",
        flags: &[flag("w", "Watch the znode for changes")],
        arguments: PATH_AND_WATCH,
        run: stat,
    },
];

/// Whether to set a watch, requested either by `-w` or by the deprecated argument after the path.
fn watches(call: &Call, output: &mut Output) -> bool {
    let is_old_form = call.argument(1).is_some();
    if is_old_form {
        let name = call.command.name;
        let flags = if name == "get" { "[-s] [-w]" } else { "[-w]" };
        output.note(format!("'{name} path [watch]' has been deprecated. Please use '{name} {flags} path' instead."));
    }
    call.has("w") || is_old_form
}

fn get(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let watch = watches(call, output);
    let path = call.path(0)?;
    let (data, stat) = context.session()?.get(path, watch).at(path)?;
    match data.as_deref() {
        _ if output.is_json() => {}
        None if call.has("raw") => {}
        None => output.line("null")?,
        Some(data) if call.has("x") => output.line(hex_dump(data))?,
        Some(data) if call.has("b") => output.line(STANDARD.encode(data))?,
        Some(data) if call.has("raw") => output.bytes(data)?,
        Some(data) => output.value(data)?,
    }
    super::print_asked_stat(call, &stat, output)?;
    output.json(|| {
        let mut object = Map::from_iter([("path".to_owned(), path.into())]);
        match data.as_deref().filter(|_| call.has("b")) {
            Some(data) => drop(object.insert("base64".to_owned(), STANDARD.encode(data).into())),
            None => add_data(&mut object, data.as_deref()),
        }
        object.insert("stat".to_owned(), stat_json(&stat));
        object.into()
    })
}

fn get_acl(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let path = call.path(0)?;
    let (acl, stat) = context.session()?.acl_and_stat(path).at(path)?;
    for entry in &acl {
        let scheme = entry.id.scheme.as_deref().unwrap_or_default();
        let id = entry.id.id.as_deref().unwrap_or_default();
        output.line(format!("'{scheme},'{id}\n: {}", perms(entry.perms)))?;
    }
    super::print_asked_stat(call, &stat, output)?;
    output.json(|| json!({ "path": path, "acl": acl_json(&acl), "stat": stat_json(&stat) }))
}

fn count(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let path = call.path(0)?;
    let answer = context.session()?.count_descendants(path).at(path);
    let number = match answer {
        // ZooKeeper 3.5 does not know this request.
        Err(Failure::Refused { code: ErrorCode::UNIMPLEMENTED, .. }) => {
            let mut number = -1;
            listing::visit(context, path, false, |_| {
                number += 1;
                Ok(())
            })?;
            number
        }
        answer => answer?,
    };
    output.line(number.to_string())?;
    output.json(|| json!({ "path": path, "descendants": number }))
}

fn ephemerals(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let path = if call.argument(0).is_none() { "/" } else { call.path(0)? };
    let mut paths = context.session()?.ephemerals(path).at(path)?;
    paths.sort_unstable();
    output.line(format!("[{}]", paths.join(", ")))?;
    output.json(|| Value::from(paths))
}

fn ls(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let watch = watches(call, output);
    let path = call.path(0)?;
    if call.has("R") {
        output.end_with_reader();
        return listing::visit(context, path, watch, |path| {
            output.line(path)?;
            output.item(|| path.into())
        });
    }
    list_children(context, path, watch, call.has("s"), output)
}

fn ls2(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    list_children(context, call.path(0)?, call.argument(1).is_some(), true, output)
}

fn list_children(context: &Context, path: &str, watch: bool, with_stat: bool, output: &mut Output) -> Result<(), Failure> {
    let (mut children, stat) = if with_stat || output.is_json() {
        let (children, stat) = context.session()?.children_and_stat(path, watch).at(path)?;
        (children, Some(stat))
    } else {
        (context.session()?.children(path, watch).at(path)?, None)
    };
    children.sort_unstable();
    output.line(format!("[{}]", children.join(", ")))?;
    if let Some(stat) = &stat {
        print_stat(stat, output)?;
    }
    output.json(|| json!({ "path": path, "children": children, "stat": stat.as_ref().map(stat_json) }))
}

fn stat(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let watch = watches(call, output);
    let path = call.path(0)?;
    let missing = || Failure::Refused { code: ErrorCode::NO_NODE, path: path.to_owned() };
    let stat = context.session()?.exists(path, watch).at(path)?.ok_or_else(missing)?;
    print_stat(&stat, output)?;
    output.json(|| stat_json(&stat))
}
