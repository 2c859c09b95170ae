//! `paddock snapshot summary`: znodes and bytes of data below each znode, down to a depth.

use serde_json::json;

use super::args::SnapshotSummary;
use super::failure::{OK, ToolError};
use super::outline::Outline;
use super::printer::{Printer, json_line, one_line};
use crate::storage::{FileSystem, compression_of, read_snapshot};

pub(super) fn outline(fs: &dyn FileSystem, file: &std::path::Path) -> Result<Outline, ToolError> {
    let mut outline = Outline::new();
    read_snapshot(fs, file, compression_of(fs, file)?, &mut outline)?;
    outline.finish();
    Ok(outline)
}

/// Prints the summary, the largest siblings first.
pub(super) fn run(fs: &dyn FileSystem, arguments: &SnapshotSummary, printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let outline = outline(fs, &arguments.file)?;
    let missing = || ToolError::Arguments(format!("there is no znode {}", one_line(&arguments.path)));
    let top = outline.find(&arguments.path).ok_or_else(missing)?;
    if !arguments.json {
        printer.print("   znodes          bytes  path\n")?;
    }
    let mut waiting = vec![(top, 0)];
    while let Some((id, level)) = waiting.pop() {
        let path = outline.path(id);
        let znodes = outline.below(id) + 1;
        let bytes = outline.total_bytes(id);
        let path = if path.is_empty() { "/" } else { &path };
        printer.print(&match arguments.json {
            true => json_line(&json!({ "path": path, "znodes": znodes, "dataBytes": bytes })),
            false => format!("{znodes:9}  {bytes:13}  {}\n", one_line(path)),
        })?;
        if level < arguments.depth {
            let mut children = outline.children(id).to_vec();
            children.sort_by_key(|&child| (outline.total_bytes(child), outline.below(child)));
            waiting.extend(children.into_iter().map(|child| (child, level + 1)));
        }
    }
    Ok(OK)
}
