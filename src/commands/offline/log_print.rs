//! `paddock log print`: a line for each transaction.

use std::fmt::Write;

use serde_json::{Map, Value, json};

use super::args::LogPrint;
use super::failure::{CORRUPT, OK, ToolError};
use super::printer::{Printer, json_line, one_line};
use super::znode_text::{self};
use crate::console;
use crate::notation::add_data;
use crate::proto::op_code::OpCode;
use crate::proto::path::is_within;
use crate::proto::txn::{Body, Txn};
use crate::storage::{FileSystem, LogEnd, LogEntry, LogReader};
use crate::times::Times;

/// Prints the files. Reports corruption on standard error, and continues with the next file.
pub(super) fn run(fs: &dyn FileSystem, arguments: &LogPrint, printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let times = Times::local();
    let mut code = OK;
    for file in &arguments.files {
        let mut log = LogReader::open(fs, file)?;
        let name = one_line(&file.to_string_lossy()).into_owned();
        if !log.has_magic()? {
            console::error(format_args!("{name} is not a transaction log: it does not begin with ZKLG"));
            code = CORRUPT;
            continue;
        }
        loop {
            let (offset, payload) = match log.read_next()? {
                LogEntry::Record { offset, payload, .. } => (offset, payload),
                LogEntry::End(LogEnd::Clean { .. }) => break,
                LogEntry::End(LogEnd::Broken { offset, reason }) => {
                    if !log.has_grown_at(offset)? {
                        console::error(format_args!("{name} is corrupt at byte {offset}: {reason}"));
                        code = CORRUPT;
                    }
                    break;
                }
            };
            match Txn::decode(payload) {
                Ok(txn) if is_wanted(&txn, arguments) => match print(&txn, arguments, &times, printer) {
                    Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => return Ok(code),
                    printed => printed?,
                },
                Ok(_) => {}
                Err(error) => {
                    console::error(format_args!("{name}: the record at byte {offset} is not a valid transaction: {error}"));
                    code = CORRUPT;
                }
            }
        }
    }
    Ok(code)
}

fn is_wanted(txn: &Txn<'_>, arguments: &LogPrint) -> bool {
    let zxid = txn.header.zxid;
    arguments.from.is_none_or(|from| zxid >= from.0)
        && arguments.to.is_none_or(|to| zxid <= to.0)
        && arguments.session.is_none_or(|session| txn.header.client_id == session)
        && arguments.path.as_ref().is_none_or(|top| changes_within(&txn.body, top))
}

fn changes_within(body: &Body<'_>, top: &str) -> bool {
    match body {
        Body::Multi(ops) => ops.iter().any(|(_, body)| changes_within(body, top)),
        Body::CloseSession(Some(txn)) => txn.paths2_delete.iter().flatten().flatten().any(|path| is_within(path, top)),
        body => path_of(body).is_some_and(|path| is_within(path, top)),
    }
}

fn path_of<'a>(body: &'a Body<'_>) -> Option<&'a str> {
    match body {
        Body::Create(txn) => txn.path.as_deref(),
        Body::CreateContainer(txn) => txn.path.as_deref(),
        Body::CreateTtl(txn) => txn.path.as_deref(),
        Body::Delete(txn) => txn.path.as_deref(),
        Body::SetData(txn) => txn.path.as_deref(),
        Body::SetAcl(txn) => txn.path.as_deref(),
        Body::Check(txn) => txn.path.as_deref(),
        Body::CreateSession(_) | Body::CloseSession(_) | Body::Error(_) | Body::Multi(_) => None,
    }
}

fn print(txn: &Txn<'_>, arguments: &LogPrint, times: &Times, printer: &mut Printer<'_>) -> std::io::Result<()> {
    let header = &txn.header;
    if arguments.json {
        let mut object = change(OpCode(header.type_), &txn.body, arguments.data);
        object.insert("zxid".to_owned(), format!("0x{:x}", header.zxid).into());
        object.insert("session".to_owned(), format!("0x{:x}", header.client_id).into());
        object.insert("cxid".to_owned(), header.cxid.into());
        object.insert("time".to_owned(), header.time.into());
        if let Some(digest) = txn.digest {
            object.insert("digest".to_owned(), format!("0x{:x}", digest.tree_digest).into());
        }
        return printer.print(&json_line(&Value::Object(object)));
    }
    let mut line = format!("0x{:x}  {}  0x{:x}  ", header.zxid, times.own(header.time), header.client_id);
    push_change(&mut line, OpCode(header.type_), &txn.body, arguments.data);
    line.push('\n');
    printer.print(&line)
}

/// Returns the data that a change writes: `None` if the txn type has no data, and `Some(None)` for null data.
fn data_of<'a>(body: &'a Body<'_>) -> Option<Option<&'a [u8]>> {
    match body {
        Body::Create(txn) => Some(txn.data.as_deref()),
        Body::CreateContainer(txn) => Some(txn.data.as_deref()),
        Body::CreateTtl(txn) => Some(txn.data.as_deref()),
        Body::SetData(txn) => Some(txn.data.as_deref()),
        Body::Delete(_)
        | Body::SetAcl(_)
        | Body::CreateSession(_)
        | Body::CloseSession(_)
        | Body::Check(_)
        | Body::Error(_)
        | Body::Multi(_) => None,
    }
}

fn acl_of(body: &Body<'_>) -> Option<Vec<String>> {
    match body {
        Body::Create(txn) => Some(znode_text::acl(txn.acl.as_deref())),
        Body::CreateContainer(txn) => Some(znode_text::acl(txn.acl.as_deref())),
        Body::CreateTtl(txn) => Some(znode_text::acl(txn.acl.as_deref())),
        Body::SetAcl(txn) => Some(znode_text::acl(txn.acl.as_deref())),
        Body::Delete(_)
        | Body::SetData(_)
        | Body::CreateSession(_)
        | Body::CloseSession(_)
        | Body::Check(_)
        | Body::Error(_)
        | Body::Multi(_) => None,
    }
}

fn push_change(line: &mut String, op: OpCode, body: &Body<'_>, with_data: bool) {
    line.push_str(op.name());
    if let Some(path) = path_of(body) {
        let _ = write!(line, " {}", one_line(path));
    }
    if let Some(data) = data_of(body) {
        let _ =
            if with_data { write!(line, " {}", znode_text::data(data)) } else { write!(line, " {} bytes", data.map_or(0, <[u8]>::len)) };
    }
    let _ = match body {
        Body::Create(txn) if txn.ephemeral => write!(line, " ephemeral"),
        Body::CreateTtl(txn) => write!(line, " for {} ms", txn.ttl),
        Body::SetAcl(txn) => write!(line, " {}", one_line(&znode_text::acl(txn.acl.as_deref()).join(","))),
        Body::CreateSession(txn) => write!(line, " {} ms", txn.time_out),
        Body::Error(txn) => write!(line, " {}", txn.err),
        Body::CloseSession(Some(txn)) => {
            txn.paths2_delete.iter().flatten().flatten().try_for_each(|path| write!(line, " {}", one_line(path)))
        }
        Body::Multi(ops) => {
            for (index, (op, body)) in ops.iter().enumerate() {
                line.push_str(if index == 0 { ": " } else { "; " });
                push_change(line, *op, body, with_data);
            }
            Ok(())
        }
        Body::Create(_) | Body::CreateContainer(_) | Body::Delete(_) | Body::SetData(_) | Body::CloseSession(None) | Body::Check(_) => {
            Ok(())
        }
    };
}

fn change(op: OpCode, body: &Body<'_>, with_data: bool) -> Map<String, Value> {
    let mut object = Map::new();
    let mut put = |key: &str, value: Value| drop(object.insert(key.to_owned(), value));
    put("type", op.name().into());
    if let Some(path) = path_of(body) {
        put("path", path.into());
    }
    if let Some(acl) = acl_of(body) {
        put("acl", acl.into());
    }
    if let Some(data) = data_of(body) {
        put("dataLength", data.map_or(0, <[u8]>::len).into());
    }
    match body {
        Body::Create(txn) if txn.ephemeral => put("ephemeral", true.into()),
        Body::CreateTtl(txn) => put("ttl", txn.ttl.into()),
        Body::SetData(txn) => put("version", txn.version.into()),
        Body::SetAcl(txn) => put("version", txn.version.into()),
        Body::CreateSession(txn) => put("timeout", txn.time_out.into()),
        Body::Error(txn) => put("error", txn.err.into()),
        Body::CloseSession(Some(txn)) => put("deleted", json!(txn.paths2_delete.iter().flatten().flatten().collect::<Vec<_>>())),
        Body::Multi(ops) => put("ops", ops.iter().map(|(op, body)| Value::Object(change(*op, body, with_data))).collect()),
        Body::Create(_) | Body::CreateContainer(_) | Body::Delete(_) | Body::CloseSession(None) | Body::Check(_) => {}
    }
    if let Some(data) = data_of(body).filter(|_| with_data) {
        add_data(&mut object, data);
    }
    object
}
