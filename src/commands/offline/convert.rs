//! `paddock snapshot convert`: a snapshot with another compression, or as the JSON file that `paddock cli import` reads.

use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::Arc;

use rustix::fs::Mode;
use rustix::process::umask;
use serde_json::{Map, Value, json};

use super::args::{Form, SnapshotConvert};
use super::failure::{OK, ToolError};
use super::printer::{Printer, json_line, one_line};
use super::snapshot_print::{Acls, OPEN};
use super::verify::zxid_in_name;
use super::znode_text::kind;
use crate::console::new_file::NewFile;
use crate::notation::add_data;
use crate::proto::path::is_within;
use crate::proto::records::data::StatPersisted;
use crate::shell::subtree::{UnimpliedCounters, end_of_export};
use crate::storage::{
    Compression, FileSystem, IoContext, RealFileSystem, Sections, SnapshotAclEntry, SnapshotVisitor, SnapshotWriter, compression_of,
    copy_snapshot, read_snapshot, snapshot_name, umask_for_copy,
};
use crate::tree::stat::OwnerKind;

/// Writes the converted file, and prints its path.
pub(super) fn run(fs: &dyn FileSystem, arguments: &SnapshotConvert, printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let SnapshotConvert { file, to, output, without_digest, json } = arguments;
    let zxid = zxid_in_name(file).ok_or_else(|| {
        ToolError::Arguments("the name of the snapshot must be snapshot.ZXID: the zxid determines where log replay starts".to_owned())
    })?;
    let compression = match to {
        Form::Plain => Some(Compression::None),
        Form::Gz => Some(Compression::Gzip),
        Form::Snappy => Some(Compression::Snappy),
        Form::Json => None,
    };
    let suffix = if compression.is_none() { ".json" } else { "" };
    let target = output.join(snapshot_name(zxid, compression.unwrap_or_default()) + suffix);
    if target.exists() {
        return Err(ToolError::Arguments(format!("{} exists: choose another directory with --output", target.display())));
    }
    let original = compression_of(fs, file)?;
    let denied = Mode::from_raw_mode(umask_for_copy(file));
    let inherited = umask(denied);
    umask(inherited | denied);
    match compression {
        Some(compression) => {
            let writer = SnapshotWriter::new(Arc::new(RealFileSystem), output, zxid, compression)?;
            let keep = |sections| if *without_digest { Sections { digest: None, last_zxid: None } } else { sections };
            copy_snapshot(fs, file, original, writer, keep)?;
        }
        None => write_json(fs, file, original, &target)?,
    }
    let name = target.to_string_lossy();
    printer.print(&if *json { json_line(&json!({ "file": name })) } else { format!("{}\n", one_line(&name)) })?;
    Ok(OK)
}

/// Exports all znodes except ephemeral znodes and the `/zookeeper` subtree.
fn write_json(fs: &dyn FileSystem, file: &Path, compression: Compression, target: &Path) -> Result<(), ToolError> {
    let output = BufWriter::new(NewFile::beside(target, 0o666).context("create", target)?);
    let mut export =
        SnapshotExport { output, acls: Acls::default(), counters: UnimpliedCounters::default(), is_empty: true, failed: Ok(()) };
    export.write_all(fs, file, compression)?;
    Ok(export.output.get_ref().replace(target).context("write", target)?)
}

struct SnapshotExport {
    output: BufWriter<NewFile>,
    acls: Acls,
    counters: UnimpliedCounters,
    is_empty: bool,
    failed: std::io::Result<()>,
}

impl SnapshotExport {
    fn write_all(&mut self, fs: &dyn FileSystem, file: &Path, compression: Compression) -> Result<(), ToolError> {
        self.output.write_all(b"{\"version\": 1, \"source\": \"/\", \"znodes\": [")?;
        let read = read_snapshot(fs, file, compression, self);
        std::mem::replace(&mut self.failed, Ok(()))?;
        read?;
        self.output.write_all(end_of_export(&std::mem::take(&mut self.counters).finish()).as_bytes())?;
        Ok(self.output.flush()?)
    }
}

impl SnapshotVisitor for SnapshotExport {
    fn acl(&mut self, id: i64, entries: Vec<SnapshotAclEntry>) -> Result<(), String> {
        self.acls.put(id, &entries);
        Ok(())
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, acl: i64, stat: StatPersisted) -> Result<(), String> {
        let kind = kind(stat.ephemeral_owner);
        if is_within(path, "/zookeeper") || matches!(kind, OwnerKind::Ephemeral(_)) {
            return Ok(());
        }
        let path = if path.is_empty() { "/" } else { path };
        self.counters.add(path, stat.cversion.try_into().unwrap_or(0));
        let mut object = Map::new();
        object.insert("path".to_owned(), json!(path));
        if data.is_some() {
            add_data(&mut object, data);
        }
        let acl = self.acls.get(acl);
        if acl != [OPEN] {
            object.insert("acl".to_owned(), acl.into());
        }
        match kind {
            OwnerKind::Container => object.insert("container".to_owned(), true.into()),
            OwnerKind::Ttl(ms) => object.insert("ttl".to_owned(), ms.into()),
            OwnerKind::None | OwnerKind::Ephemeral(_) => None,
        };
        let separator = if self.is_empty { "\n" } else { ",\n" };
        self.is_empty = false;
        let line = json_line(&Value::Object(object));
        self.failed = write!(self.output, "{separator}{}", line.trim_end());
        if self.failed.is_ok() { Ok(()) } else { Err("the output cannot be written".to_owned()) }
    }
}
