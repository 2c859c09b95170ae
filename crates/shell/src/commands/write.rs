//! Commands that change znodes: create, delete, deleteall, rmr, set, setAcl.

use std::io::{self, Read};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jute::{Decode, Encode, Reader};
use paddock_client::frames::encode_request;
use paddock_client::session::{ANY_VERSION, Session, SessionError};
use paddock_proto::create_mode;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::{DeleteRequest, SetAclRequest};
use paddock_proto::records::data::{Acl, Stat};
use serde_json::{Value, json};

use crate::command::{Argument, Command, CommandClass, Flag, Kind, flag, flag_with, legacy, optional, required};
use crate::context::Context;
use crate::failure::{At, Failure, unless};
use crate::options::{Call, check_path};
use crate::output::Output;
use crate::subtree::listing;
use crate::text::{parse_acl, stat_json};

/// The maximum size of a value read from a file. Servers accept one megabyte by default, but can be configured to accept more.
const VALUE_BYTES_MAX: u64 = 64 << 20;
/// Maximum time to live (`EphemeralType.TTL`): 40 bits.
const TTL_MAX: i64 = (1 << 40) - 1;
/// Znodes that `deleteall` deletes with one request, and that `setAcl -R` changes between two checks for Ctrl-C.
const BATCH: usize = 1_000;
/// The maximum size of the paths in one `deleteall` request, well below the servers' default limit of one megabyte.
const BATCH_BYTES: usize = 256 << 10;

const STAT: Flag = flag("s", "Print the stat too");
const FILE: Flag = flag_with("file", "file", Kind::File, "Take the data from a file, byte for byte; - is standard input");
const OLD_VERSION: Argument = legacy("version", Kind::Number).or_flag("v");

pub(crate) const COMMANDS: &[Command] = &[
    Command {
        name: "create",
        class: CommandClass::Ordinary,
        help: "Create a znode",
        flags: &[
            flag("s", "Sequential: add a number to the name"),
            flag("e", "Ephemeral: the znode is deleted when the session ends"),
            flag("c", "Container: the servers delete the znode after its last child is deleted"),
            flag("p", "Create missing parents too: persistent, empty, and with the same ACL"),
            flag_with("t", "ttl", Kind::Number, "TTL in ms: the znode is deleted if it has no children and is unmodified for this long"),
            FILE,
        ],
        arguments: &[required("path", Kind::Path), optional("data", Kind::Text).or_empty().or_flag("file"), optional("acl", Kind::Acl)],
        run: create,
    },
    Command {
        name: "delete",
        class: CommandClass::Ordinary,
        help: "Delete a znode without children",
        flags: &[flag_with("v", "version", Kind::Number, "Only if the data has this version")],
        arguments: &[required("path", Kind::Path), OLD_VERSION],
        run: delete,
    },
    Command {
        name: "deleteall",
        class: CommandClass::Ordinary,
        help: "Delete a znode and all its descendants, with their data, without asking for confirmation",
        flags: &[flag_with("b", "size", Kind::Number, "Number of znodes to delete per request")],
        arguments: &[required("path", Kind::Path)],
        run: delete_all,
    },
    Command {
        name: "rmr",
        class: CommandClass::Ordinary,
        help: "Delete a znode and all its descendants, with their data (the name of deleteall in ZooKeeper 3.4 and 3.5)",
        flags: &[],
        arguments: &[required("path", Kind::Path)],
        run: delete_all,
    },
    Command {
        name: "set",
        class: CommandClass::Ordinary,
        help: "Replace the data of a znode",
        flags: &[
            STAT,
            flag_with("v", "version", Kind::Number, "Only if the data has this version"),
            flag("b", "The data is given as base64"),
            FILE,
        ],
        arguments: &[required("path", Kind::Path), required("data", Kind::Text).or_empty().or_flag("file"), OLD_VERSION],
        run: set,
    },
    Command {
        name: "setAcl",
        class: CommandClass::Ordinary,
        help: "Replace the ACL of a znode",
        flags: &[
            STAT,
            flag_with("v", "version", Kind::Number, "Only if the ACL has this version"),
            flag("R", "Replace the ACL of every znode in the subtree"),
        ],
        arguments: &[required("path", Kind::Path), required("acl", Kind::Acl)],
        run: set_acl,
    },
];

/// Returns the expected version, from `-v` or from ZooKeeper 3.4's argument number `index`.
fn version(call: &Call, index: usize) -> Result<i32, Failure> {
    match call.argument(index) {
        Some(word) => word.parse().map_err(|_| Failure::Message(format!("version {word:?}: not a whole number in range"))),
        None => Ok(call.number("v")?.unwrap_or(ANY_VERSION)),
    }
}

/// Returns the data for a znode, from `--file` or from the argument after the path.
fn data(context: &Context, call: &Call) -> Result<Option<Vec<u8>>, Failure> {
    let Some(file) = call.value("file") else { return Ok(call.argument(1).map(|text| text.as_bytes().to_vec())) };
    let wrong = |why: &str| Failure::Message(format!("--file {file}: {why}"));
    let input: Box<dyn Read> = match file {
        "-" if !context.is_one_shot() => {
            return Err(wrong("standard input is already used for commands; name a file, or give one command only"));
        }
        "-" => Box::new(io::stdin()),
        file => Box::new(paddock_console::guarded::open(file).map_err(|error| wrong(&error.to_string()))?),
    };
    let mut data = Vec::new();
    let length = input.take(VALUE_BYTES_MAX + 1).read_to_end(&mut data).map_err(|error| wrong(&error.to_string()))?;
    if length as u64 > VALUE_BYTES_MAX { Err(wrong(&format!("more than {VALUE_BYTES_MAX} bytes"))) } else { Ok(Some(data)) }
}

fn create(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let wrong = |why: &str| Err(Failure::Message(why.to_owned()));
    let sequential = call.has("s");
    let ephemeral = call.has("e");
    let container = call.has("c");
    let ttl: Option<i64> = call.number("t").map_err(|_| Failure::Message("-t argument must be a long value".to_owned()))?;
    if container && (sequential || ephemeral) {
        return wrong("-c cannot be combined with -s or -e. Containers cannot be ephemeral or sequential.");
    }
    match ttl {
        Some(_) if ephemeral => return wrong("TTLs cannot be used with Ephemeral znodes"),
        Some(_) if container => return wrong("TTLs cannot be used with Container znodes"),
        Some(ttl) if !(1..=TTL_MAX).contains(&ttl) => return wrong(&format!("ttl must be positive and cannot be larger than: {TTL_MAX}")),
        _ => {}
    }
    // The sequence number completes a path that ends with a slash.
    let prefix = call.argument(0).filter(|path| sequential && check_path(&format!("{path}1")).is_ok());
    let path = prefix.map_or_else(|| call.path(0), Ok)?;
    let data = data(context, call)?;
    let acl = parse_acl(call.argument(2).unwrap_or("world:anyone:cdrwa"))?;
    let mode = match (ephemeral, sequential) {
        _ if container => create_mode::CONTAINER,
        (false, false) => create_mode::PERSISTENT,
        (false, true) => create_mode::PERSISTENT_SEQUENTIAL,
        (true, false) => create_mode::EPHEMERAL,
        (true, true) => create_mode::EPHEMERAL_SEQUENTIAL,
    };
    let mut session = context.session()?;
    let create = |session: &mut Session| match ttl {
        Some(ttl) => session.create_with_ttl(path, data.as_deref(), &acl, sequential, ttl).at(path),
        None => session.create(path, data.as_deref(), &acl, mode).at(path),
    };
    let created = match create(&mut session) {
        Err(Failure::Refused { code: ErrorCode::NO_NODE, .. }) if call.has("p") => {
            create_parents(&mut session, path, &acl)?;
            create(&mut session)?
        }
        Err(failure @ Failure::Refused { code: ErrorCode::NO_NODE, .. }) if output.is_for_person() => {
            let missing = ancestors(path).find(|ancestor| matches!(session.exists(ancestor, false), Ok(None)));
            let named = |missing| Failure::Prevented(format!("Node does not exist: {missing}; `create -p` creates missing parents"));
            return Err(missing.map_or(failure, named));
        }
        outcome => outcome?,
    };
    drop(session);
    if ephemeral && context.is_one_shot() {
        context.leave_session();
    }
    output.note(format!("Created {created}"));
    output.json(|| json!({ "path": created }))
}

/// The paths above a znode, from the top down and without the root.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/').skip(1).map(|(slash, _)| &path[..slash])
}

fn create_parents(session: &mut Session, path: &str, acl: &[Acl<'_>]) -> Result<(), Failure> {
    for ancestor in ancestors(path) {
        // Check for existence first: without create permission, creating an existing znode fails with NO_AUTH instead of NODE_EXISTS.
        if matches!(session.exists(ancestor, false), Ok(None)) {
            unless(ErrorCode::NODE_EXISTS, session.create(ancestor, Some(b""), acl, create_mode::PERSISTENT).at(ancestor))?;
        }
    }
    Ok(())
}

fn delete(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let path = call.path(0)?;
    let version = version(call, 1)?;
    if call.argument(1).is_some() {
        output.note("'delete path [version]' has been deprecated. Please use 'delete [-v version] path' instead.");
    }
    context.session()?.delete(path, version).at(path)?;
    output.json(|| json!({ "path": path }))
}

fn delete_all(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let path = call.path(0)?;
    let size = call.number::<i32>("b").map_err(|_| Failure::Message("-b argument must be an int value".to_owned()))?;
    let size = size.map_or(BATCH, |size| size.max(1) as usize);
    if context.session()?.full_path(path) == "/" {
        return Err(Failure::Message("The root znode cannot be deleted, so nothing was deleted; name a subtree".to_owned()));
    }
    let mut paths = listing::paths(context, path)?;
    // The listing has parents first, but children must be deleted first.
    paths.reverse();
    let mut start = 0;
    let mut deleted = 0;
    let mut refused = None;
    while start < paths.len() {
        // `flush` fails after Ctrl-C, which stops the command between two requests.
        output.flush()?;
        let mut bytes = 0;
        let end = paths[start..].iter().take(size).take_while(|path| {
            bytes += path.len();
            bytes <= BATCH_BYTES || bytes == path.len()
        });
        let end = start + end.count();
        match delete_batch(context, &paths[start..end])? {
            ErrorCode::OK => deleted += end - start,
            code => refused = refused.or(Some(code)),
        }
        start = end;
    }
    match refused {
        None => output.json(|| json!({ "path": path, "deleted": deleted })),
        Some(code) => Err(Failure::Prevented(format!(
            "Failed to delete some node(s) in the subtree!\n{} of {} znodes are left: {code}",
            paths.len() - deleted,
            paths.len()
        ))),
    }
}

/// Deletes the znodes atomically. If one of them no longer exists, deletes them one by one instead.
fn delete_batch(context: &Context, paths: &[String]) -> Result<ErrorCode, Failure> {
    let mut session = context.session()?;
    match session.delete_all(paths)? {
        ErrorCode::NO_NODE => {}
        code => return Ok(code),
    }
    let mut outcome = ErrorCode::OK;
    let request = |path: String| DeleteRequest { path: Some(path.into()), version: ANY_VERSION };
    write_each(&mut session, paths, OpCode::DELETE, request, |code, _| {
        if outcome == ErrorCode::OK && code != ErrorCode::NO_NODE {
            outcome = code;
        }
    })?;
    Ok(outcome)
}

/// Pipelines one write per path. `request` receives the path with the chroot, and `answered` each reply's code and body, in order.
fn write_each<R: Encode>(
    session: &mut Session,
    paths: &[String],
    op: OpCode,
    request: impl Fn(String) -> R,
    mut answered: impl FnMut(ErrorCode, &[u8]),
) -> Result<(), SessionError> {
    let requests: Vec<R> = paths.iter().map(|path| request(session.full_path(path))).collect();
    let encode = |index: u64, out: &mut Vec<u8>, xid| encode_request(out, xid, op, |out| requests[index as usize].encode(out));
    session.pipeline(requests.len() as u64, encode, |_, reply| answered(reply.err, reply.body))
}

fn set(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let path = call.path(0)?;
    let version = version(call, 2)?;
    let mut data = data(context, call)?;
    if call.has("b") {
        let text = data.unwrap_or_default();
        let decoded = STANDARD
            .decode(text.trim_ascii_end())
            .map_err(|error| Failure::Message(format!("-b: the data is not valid base64: {error}")))?;
        data = Some(decoded);
    }
    let stat = context.session()?.set(path, data.as_deref(), version).at(path)?;
    super::print_asked_stat(call, &stat, output)?;
    output.json(|| json!({ "path": path, "stat": stat_json(&stat) }))
}

fn set_acl(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let path = call.path(0)?;
    let acl = parse_acl(call.argument(1).unwrap_or_default())?;
    let version = call.number("v")?.unwrap_or(ANY_VERSION);
    if !call.has("R") {
        let stat = context.session()?.set_acl(path, &acl, version).at(path)?;
        super::print_asked_stat(call, &stat, output)?;
        return output.json(|| json!({ "path": path, "stat": stat_json(&stat) }));
    }
    // List the subtree first, because the new ACL may forbid listing.
    let paths = listing::paths(context, path)?;
    output.list();
    let mut refused = None;
    for batch in paths.chunks(BATCH) {
        // `flush` fails after Ctrl-C.
        output.flush()?;
        let mut answers = Vec::with_capacity(batch.len());
        let request = |path: String| SetAclRequest { path: Some(path.into()), acl: Some(acl.clone()), version };
        let outcome = write_each(&mut *context.session()?, batch, OpCode::SET_ACL, request, |code, body| {
            answers.push(match code {
                ErrorCode::OK => Stat::decode(&mut Reader::new(body)).map_err(|_| ErrorCode::MARSHALLING_ERROR),
                code => Err(code),
            });
        });
        // Report the confirmed changes even if the connection broke afterwards.
        for (path, answer) in batch.iter().zip(answers) {
            match answer {
                Ok(stat) => {
                    super::print_asked_stat(call, &stat, output)?;
                    output.item(|| Value::from(path.as_str()))?;
                }
                Err(ErrorCode::NO_NODE) => {}
                Err(code) => refused = refused.or(Some(Failure::Refused { code, path: path.clone() })),
            }
        }
        outcome?;
    }
    refused.map_or(Ok(()), Err)
}
