//! `paddock snapshot print`: a line for each znode and session, in the order of the file, while it is read.

use std::collections::HashMap;
use std::io;

use serde_json::{Map, Value, json};

use super::args::SnapshotPrint;
use super::failure::{OK, ToolError};
use super::printer::{Printer, json_line, one_line};
use super::znode_text::{self, kind};
use crate::notation::{acl_entry, add_data};
use crate::proto::path::is_within;
use crate::proto::records::data::StatPersisted;
use crate::storage::{FileSystem, SnapshotAclEntry, SnapshotVisitor, compression_of, read_snapshot};
use crate::times::Times;
use crate::tree::stat::OwnerKind;

/// The default ACL, which the text output omits.
pub(super) const OPEN: &str = "world:anyone:cdrwa";

/// A snapshot's ACLs by id. The id -1 stands for the open ACL, and is not stored in the file.
#[derive(Default)]
pub(super) struct Acls(HashMap<i64, Vec<String>>);

impl Acls {
    pub(super) fn put(&mut self, id: i64, entries: &[SnapshotAclEntry]) {
        let text = |(perms, scheme, id): &SnapshotAclEntry| acl_entry(*perms, scheme.as_deref(), id.as_deref());
        self.0.insert(id, entries.iter().map(text).collect());
    }

    /// The entries of an ACL.
    pub(super) fn get(&self, id: i64) -> Vec<String> {
        if id == -1 { vec![OPEN.to_owned()] } else { self.0.get(&id).cloned().unwrap_or_default() }
    }
}

/// Prints the snapshot. If it is corrupt, everything before the corruption is printed.
pub(super) fn run(fs: &dyn FileSystem, arguments: &SnapshotPrint, printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let compression = compression_of(fs, &arguments.file)?;
    let mut lines = Lines { arguments, printer, times: Times::local(), acls: Acls::default(), found: false, failed: Ok(()) };
    let read = read_snapshot(fs, &arguments.file, compression, &mut lines);
    // Report an output error first, because it also makes the read fail.
    lines.failed?;
    read?;
    if lines.found { Ok(OK) } else { Err(ToolError::Arguments(format!("there is no znode {}", one_line(&arguments.path)))) }
}

struct Lines<'a, 'b> {
    arguments: &'a SnapshotPrint,
    printer: &'a mut Printer<'b>,
    times: Times,
    acls: Acls,
    found: bool,
    failed: io::Result<()>,
}

impl Lines<'_, '_> {
    fn print(&mut self, line: &str) -> Result<(), String> {
        self.failed = self.printer.print(line);
        if self.failed.is_ok() { Ok(()) } else { Err("the output cannot be written".to_owned()) }
    }

    fn text(&self, path: &str, data: Option<&[u8]>, acl: i64, stat: &StatPersisted) -> String {
        let time = self.times.own(stat.mtime);
        let bytes = data.map_or(0, <[u8]>::len);
        let mut line = format!("0x{:x}  {time}  version {}  {bytes} bytes  {}", stat.mzxid, stat.version, one_line(path));
        line += &match kind(stat.ephemeral_owner) {
            OwnerKind::None => String::new(),
            OwnerKind::Container => "  container".to_owned(),
            OwnerKind::Ttl(ms) => format!("  lives {ms} ms"),
            OwnerKind::Ephemeral(session) => format!("  ephemeral of 0x{session:x}"),
        };
        let acl = self.acls.get(acl).join(",");
        if acl != OPEN {
            line += &format!("  {}", one_line(&acl));
        }
        if self.arguments.data {
            line += &format!("\n    {}", znode_text::data(data));
        }
        line + "\n"
    }

    fn json(&self, path: &str, data: Option<&[u8]>, acl: i64, stat: &StatPersisted) -> String {
        let hex = |number: i64| Value::from(format!("0x{number:x}"));
        let mut object = Map::new();
        let mut put = |key: &str, value: Value| object.insert(key.to_owned(), value);
        put("path", path.into());
        put("dataLength", data.map_or(0, <[u8]>::len).into());
        put("acl", self.acls.get(acl).into());
        put("czxid", hex(stat.czxid));
        put("mzxid", hex(stat.mzxid));
        put("pzxid", hex(stat.pzxid));
        put("ctime", stat.ctime.into());
        put("mtime", stat.mtime.into());
        put("version", stat.version.into());
        put("cversion", stat.cversion.into());
        put("aversion", stat.aversion.into());
        put("ephemeralOwner", hex(stat.ephemeral_owner));
        if self.arguments.data {
            add_data(&mut object, data);
        }
        json_line(&Value::Object(object))
    }
}

impl SnapshotVisitor for Lines<'_, '_> {
    fn session(&mut self, id: i64, timeout_ms: i32) {
        // Sessions are printed only if the whole tree is requested.
        if self.failed.is_err() || self.arguments.path != "/" {
            return;
        }
        let id = format!("0x{id:x}");
        let line = match self.arguments.json {
            true => json_line(&json!({ "session": id, "timeout": timeout_ms })),
            false => format!("session {id}  timeout {timeout_ms} ms\n"),
        };
        let _ = self.print(&line);
    }

    fn acl(&mut self, id: i64, entries: Vec<SnapshotAclEntry>) -> Result<(), String> {
        self.acls.put(id, &entries);
        if self.failed.is_ok() { Ok(()) } else { Err("the output cannot be written".to_owned()) }
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: StatPersisted) -> Result<(), String> {
        if !is_within(path, &self.arguments.path) {
            return Ok(());
        }
        self.found = true;
        let path = if path.is_empty() { "/" } else { path };
        let line = if self.arguments.json { self.json(path, data, acl, &stat) } else { self.text(path, data, acl, &stat) };
        self.print(&line)
    }
}
