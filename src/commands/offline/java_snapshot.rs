//! ZooKeeper's `SnapshotFormatter` and `SnapshotRecursiveSummary`: their arguments, their output and their exit codes.
//!
//! Differences: znodes and sessions come in the order of the file, in `-json` and in the summary by name, where ZooKeeper has the order of a hash
//! table; a file may be larger than memory, and a corrupt one is an error with its offset.

use std::collections::HashMap;
use std::ffi::OsString;
use std::io;
use std::path::Path;

use super::failure::{INVALID_INVOCATION, OK, ToolError};
use super::outline::{Outline, ROOT};
use super::printer::Printer;
use super::summary::outline;
use super::verify::zxid_in_name;
use crate::console;
use crate::proto::records::data::StatPersisted;
use crate::storage::{EachStat, FileSystem, SnapshotVisitor, compression_of, read_snapshot};
use crate::times::Times;

const FORMATTER_USAGE: &str = "\
USAGE: SnapshotFormatter [-d|-json] snapshot_file
       -d dump the data for each znode
       -json dump znode info in json format";

const SUMMARY_USAGE: &str = "\
USAGE:
SnapshotRecursiveSummary  <snapshot_file>  <starting_node>  <max_depth>

snapshot_file:    the snapshot
starting_node:    the path of the znode at which the summary begins
max_depth:        levels below it that are printed; 0: all. All levels are counted.";

/// `SnapshotFormatter`.
pub(super) fn format(fs: &dyn FileSystem, arguments: &[OsString], printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let (options, files): (Vec<_>, Vec<_>) = arguments.iter().partition(|argument| *argument == "-d" || *argument == "-json");
    let dumps_data = options.iter().any(|option| *option == "-d");
    let is_json = options.iter().any(|option| *option == "-json");
    let [file] = files[..] else {
        console::message(FORMATTER_USAGE);
        return Ok(INVALID_INVOCATION);
    };
    let file = Path::new(file);
    if dumps_data && is_json {
        console::message("Cannot specify both data dump (-d) and json mode (-json) in same call");
        return Ok(INVALID_INVOCATION);
    }
    if !file.is_file() {
        console::message(format_args!("File '{}' does not exist, or is no file.", file.display()));
        return Ok(INVALID_INVOCATION);
    }
    if is_json {
        print_json(&outline(fs, file)?, printer)?;
    } else {
        print_details(fs, file, dumps_data, printer)?;
    }
    Ok(OK)
}

/// Reads the file twice, because the output starts with the number of znodes.
fn print_details(fs: &dyn FileSystem, file: &Path, dumps_data: bool, printer: &mut Printer<'_>) -> Result<(), ToolError> {
    let compression = compression_of(fs, file)?;
    let mut count = 0_u64;
    // Ignore errors here. The second pass reports corruption after it has printed the preceding znodes.
    let _ = read_snapshot(fs, file, compression, &mut EachStat(|_| count += 1));
    // ZooKeeper's table of znodes has the root twice.
    printer.print(&format!("ZNode Details (count={}):\n", count + 1))?;
    let last_zxid = zxid_in_name(file).map_or(-1, |zxid| zxid.0);
    let mut details =
        Details { printer, dumps_data, times: Times::local(), sessions: Vec::new(), owned: HashMap::new(), last_zxid, failed: Ok(()) };
    let read = read_snapshot(fs, file, compression, &mut details);
    details.failed?;
    read?;
    let mut end = "----\nSession Details (sid, timeout, ephemeralCount):\n".to_owned();
    for (id, timeout_ms) in &details.sessions {
        end += &format!("{id:#016x}, {timeout_ms}, {}\n", details.owned.get(id).copied().unwrap_or_default());
    }
    let last_zxid = details.last_zxid;
    printer.print(&format!("{end}----\nLast zxid: 0x{last_zxid:x}\n"))?;
    Ok(())
}

struct Details<'a, 'b> {
    printer: &'a mut Printer<'b>,
    dumps_data: bool,
    times: Times,
    sessions: Vec<(i64, i32)>,
    /// Number of ephemerals of each owner.
    owned: HashMap<i64, u64>,
    last_zxid: i64,
    failed: io::Result<()>,
}

impl SnapshotVisitor for Details<'_, '_> {
    fn session(&mut self, id: i64, timeout_ms: i32) {
        self.sessions.push((id, timeout_ms));
    }

    fn znode(&mut self, path: &str, data: Option<&[u8]>, _: i64, stat: StatPersisted) -> Result<(), String> {
        if stat.ephemeral_owner != 0 {
            *self.owned.entry(stat.ephemeral_owner).or_default() += 1;
        }
        self.last_zxid = self.last_zxid.max(stat.mzxid).max(stat.pzxid);
        let data = match self.dumps_data {
            true => format!("data = {}", base64::Engine::encode(&base64::engine::general_purpose::STANDARD, data.unwrap_or_default())),
            false => format!("dataLength = {}", data.map_or(0, <[u8]>::len)),
        };
        let text = format!(
            "----\n{}\n  cZxid = {:#016x}\n  ctime = {}\n  mZxid = {:#016x}\n  mtime = {}\n  pZxid = {:#016x}\n  cversion = {}\n  \
             dataVersion = {}\n  aclVersion = {}\n  ephemeralOwner = {:#016x}\n  {data}\n",
            if path.is_empty() { "/" } else { path },
            stat.czxid,
            self.times.long(stat.ctime),
            stat.mzxid,
            self.times.long(stat.mtime),
            stat.pzxid,
            stat.cversion,
            stat.version,
            stat.aversion,
            stat.ephemeral_owner,
        );
        self.failed = self.printer.print_as_java(&text);
        if self.failed.is_ok() { Ok(()) } else { Err("the output cannot be written".to_owned()) }
    }
}

/// The JSON form of the disk usage viewer ncdu.
fn print_json(outline: &Outline, printer: &mut Printer<'_>) -> io::Result<()> {
    let now_ms = crate::times::now_ms();
    printer.print(&format!("[1,0,{{\"progname\":\"SnapshotFormatter.java\",\"progver\":\"0.01\",\"timestamp\":{now_ms}}}"))?;
    let mut inode = 1000_u64;
    // `Some` is a znode to print, and `None` closes a parent's list of children.
    let mut waiting = vec![Some(ROOT)];
    while let Some(next) = waiting.pop() {
        let Some(id) = next else {
            printer.print("]")?;
            continue;
        };
        inode += 1;
        let name = serde_json::Value::from(if id == ROOT { "/" } else { outline.name(id) });
        let bytes = outline.data_bytes(id);
        let children = outline.children(id);
        let open = if children.is_empty() { "" } else { "[" };
        printer.print_as_java(&format!(",{open}{{\"name\":{name},\"asize\":{bytes},\"dsize\":{bytes},\"dev\":0,\"ino\":{inode}}}"))?;
        if !children.is_empty() {
            waiting.push(None);
            waiting.extend(children.iter().rev().copied().map(Some));
        }
    }
    printer.print("]")
}

/// `SnapshotRecursiveSummary`.
pub(super) fn summarize(fs: &dyn FileSystem, arguments: &[OsString], printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let parsed = match arguments {
        [file, top, depth] => depth.to_str().and_then(|depth| depth.parse::<i32>().ok()).map(|depth| (file, top.to_string_lossy(), depth)),
        _ => None,
    };
    let Some((file, top, depth)) = parsed else {
        console::message(SUMMARY_USAGE);
        return Ok(INVALID_INVOCATION);
    };
    let outline = outline(fs, Path::new(file))?;
    let start = outline.find(&top).ok_or_else(|| ToolError::Arguments(format!("there is no znode {top}")))?;
    let mut waiting = vec![(start, 0_i32)];
    while let Some((id, level)) = waiting.pop() {
        let children = outline.children(id);
        if children.is_empty() || (depth != 0 && level > depth) {
            continue;
        }
        let tab = "--".repeat(level as usize);
        let path = outline.path(id);
        let path = if path.is_empty() { "/" } else { &path };
        let below = outline.below(id);
        let bytes = outline.total_bytes(id);
        printer.print_as_java(&format!("{tab} {path}\n{tab}   children: {below}\n{tab}   data: {bytes}\n"))?;
        waiting.extend(children.iter().rev().map(|&child| (child, level + 1)));
    }
    printer.print("\n")?;
    Ok(OK)
}
