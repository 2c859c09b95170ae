//! Commands about watches: addWatch, printwatches, removewatches.

use paddock_client::watches::Kind as WatchKind;
use paddock_proto::error_code::ErrorCode;
use serde_json::json;

use crate::command::{Command, CommandClass, Kind, flag, flag_with, optional, required};
use crate::context::{Context, watcher};
use crate::failure::{At, Failure};
use crate::options::Call;
use crate::output::Output;

const MODES: &[&str] = &["PERSISTENT", "PERSISTENT_RECURSIVE"];

pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "addWatch",
        class: CommandClass::ZkCliRead,
        help: "Watch a znode or subtree until the watch is removed",
        flags: &[flag_with("m", "mode", Kind::OneOf(MODES), "PERSISTENT for the znode, or PERSISTENT_RECURSIVE (the default)")],
        arguments: &[required("path", Kind::Path)],
        run: add,
    },
    Command {
        name: "printwatches",
        class: CommandClass::Ordinary,
        help: "Turn the printing of watch events on or off",
        flags: &[],
        arguments: &[optional("on|off", Kind::OneOf(&["on", "off"]))],
        run: print,
    },
    Command {
        name: "removewatches",
        class: CommandClass::Ordinary,
        help: "Remove the watches on a znode",
        flags: &[
            flag("c", "Remove child watches"),
            flag("d", "Remove data watches").alternative(),
            flag("a", "Remove all watches (the default)").alternative(),
            flag("p", "Remove the persistent watch").alternative(),
            flag("r", "Remove the persistent recursive watch").alternative(),
            flag("l", "Remove the watches locally if no server is connected"),
        ],
        arguments: &[required("path", Kind::Path)],
        run: remove,
    },
];

fn add(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let is_recursive = match call.value("m").map(str::to_ascii_uppercase).as_deref() {
        None | Some("PERSISTENT_RECURSIVE") => true,
        Some("PERSISTENT") => false,
        Some(other) => return Err(Failure::Message(format!("-m {other:?}: takes {}", MODES.join(" or ")))),
    };
    let path = call.path(0)?;
    context.session()?.add_watch(path, is_recursive).at(path)?;
    output.json(|| json!({ "path": path, "mode": MODES[usize::from(is_recursive)] }))
}

fn print(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    match call.argument(0) {
        Some("on") => context.print_watches(true),
        Some("off") => context.print_watches(false),
        Some(other) => return Err(Failure::Message(format!("{other:?}: takes on or off"))),
        None => output.line(format!("printwatches is {}", if context.prints_watches() { "on" } else { "off" }))?,
    }
    output.json(|| json!({ "printwatches": context.prints_watches() }))
}

fn remove(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let kind = match ["c", "d", "p", "r"].into_iter().find(|name| call.has(name)) {
        Some("c") => Some(WatchKind::Children),
        Some("d") => Some(WatchKind::Data),
        Some("p") => Some(WatchKind::Persistent),
        Some("r") => Some(WatchKind::PersistentRecursive),
        _ => None,
    };
    let path = call.path(0)?;
    let mut session = context.session()?;
    let mut numbers: Vec<i32> = session.watches_on(path).into_iter().map(WatchKind::number).collect();
    numbers.dedup();
    let all = numbers.len();
    numbers.retain(|number| kind.is_none_or(|kind| kind.number() == *number));
    // Servers before ZooKeeper 3.9 cannot remove persistent watches by their kind.
    let kind = kind.filter(|_| numbers.len() < all);
    if numbers.is_empty() {
        return Err(Failure::Refused { code: ErrorCode::NO_WATCHER, path: path.to_owned() });
    }
    let is_lost = session.server().is_none();
    if call.has("l") && is_lost {
        session.forget_watches(path, kind);
    } else {
        session.remove_watches(path, kind).at(path)?;
    }
    drop(session);
    for number in numbers {
        let name = match number {
            1 => "ChildWatchRemoved",
            2 => "DataWatchRemoved",
            _ => "PersistentWatchRemoved",
        };
        context.print_event(&watcher("SyncConnected", name, path, -1));
    }
    output.json(|| json!({ "path": path }))
}
