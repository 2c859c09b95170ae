//! ZooKeeper's `SnapshotComparer`: its arguments, its output and its exit codes.
//!
//! Differences: in interactive mode `/` names the root, which ZooKeeper does not find, and the end of the input ends the tool without a stack trace.

use std::cmp::Ordering;
use std::ffi::OsString;
use std::io::{self, BufRead};
use std::iter;
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::Parser;

use super::failure::{INVALID_INVOCATION, OK, ToolError};
use super::outline::{Outline, ROOT};
use super::printer::Printer;
use crate::console;
use crate::storage::{FileSystem, compression_of, read_snapshot};

const USAGE: &str = "\
usage: SnapshotComparer
 -b,--bytes <BYTETHRESHOLD>   (Required) Prints znodes whose data, with that below them, differs by more bytes.
 -d,--debug                   Prints each comparison.
 -i,--interactive             Asks which level or which znode to print.
 -l,--left <LEFT>             (Required) The left snapshot file.
 -n,--nodes <NODETHRESHOLD>   (Required) Prints znodes whose number of descendants differs by more.
 -r,--right <RIGHT>           (Required) The right snapshot file.";

const QUESTION: &str = "\
- Press enter to move to print current depth layer;
- Type a number to jump to and print all nodes at a given depth;
- Enter an ABSOLUTE path to print the immediate subtree of a node. Path must start with '/'.
";

#[derive(Parser)]
#[command(disable_help_flag = true, no_binary_name = true)]
struct ComparerOptions {
    #[arg(short, long)]
    left: PathBuf,
    #[arg(short, long)]
    right: PathBuf,
    #[arg(short, long, allow_hyphen_values = true)]
    bytes: i32,
    #[arg(short, long, allow_hyphen_values = true)]
    nodes: i32,
    #[arg(short, long)]
    debug: bool,
    #[arg(short, long)]
    interactive: bool,
}

pub(super) fn run(fs: &dyn FileSystem, arguments: &[OsString], printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let options = match ComparerOptions::try_parse_from(arguments) {
        Ok(options) => options,
        Err(error) => {
            console::message(error.to_string().lines().next().unwrap_or_default());
            printer.print(USAGE)?;
            printer.print("\n")?;
            return Ok(INVALID_INVOCATION);
        }
    };
    printer.print("Successfully parsed options!\n")?;
    let left = SizedTree::read(fs, &options.left, printer)?;
    let right = SizedTree::read(fs, &options.right, printer)?;
    left.print(printer)?;
    right.print(printer)?;
    let mut comparison = Comparison { left, right, options, printer };
    if comparison.options.interactive {
        comparison.ask()?
    } else {
        comparison.compare_all()?
    }
    comparison.printer.print("All layers compared.\n")?;
    Ok(OK)
}

struct SizedTree {
    outline: Outline,
    /// The znodes of each depth, sorted by path.
    levels: Vec<Vec<u32>>,
}

impl SizedTree {
    fn read(fs: &dyn FileSystem, file: &Path, printer: &mut Printer<'_>) -> Result<Self, ToolError> {
        let began = Instant::now();
        let mut outline = Outline::new();
        read_snapshot(fs, file, compression_of(fs, file)?, &mut outline)?;
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let seconds = began.elapsed().as_secs_f64();
        printer.print_as_java(&format!("Deserialized snapshot in {name} in {seconds:.6} seconds\n"))?;
        let began = Instant::now();
        outline.finish();
        let levels = levels(&outline);
        printer.print(&format!("Processed data tree in {:.6} seconds\n", began.elapsed().as_secs_f64()))?;
        Ok(Self { outline, levels })
    }

    fn print(&self, printer: &mut Printer<'_>) -> io::Result<()> {
        let count = self.outline.len();
        let bytes = self.outline.total_bytes(ROOT);
        let depth = self.levels.len();
        printer.print(&format!("Node count: {count}\nTotal size: {bytes}\nMax depth: {depth}\n"))?;
        for (depth, level) in self.levels.iter().enumerate() {
            printer.print(&format!("Count of nodes at depth {depth}: {}\n", level.len()))?;
        }
        printer.print("\n")
    }

    /// Returns the subtree's data size and number of descendants, as signed numbers so that they can be subtracted.
    fn sizes(&self, id: u32) -> (i64, i64) {
        (self.outline.total_bytes(id) as i64, self.outline.below(id) as i64)
    }
}

/// Returns the znodes at each depth, sorted by path. Full paths need not be built: sorting by path is the same as sorting by the parent's
/// path with a trailing slash, and then by name.
fn levels(outline: &Outline) -> Vec<Vec<u32>> {
    let mut levels = vec![vec![ROOT]];
    let mut parents = vec![ROOT];
    loop {
        let mut level = Vec::new();
        let mut next_parents = Vec::new();
        for &parent in &parents {
            let mut children = java_children(outline, parent);
            level.extend_from_slice(&children);
            let with_slash = |id: u32| outline.name(id).encode_utf16().chain(iter::once(u16::from(b'/')));
            children.sort_by(|&one, &other| with_slash(one).cmp(with_slash(other)));
            next_parents.extend(children);
        }
        if level.is_empty() {
            return levels;
        }
        levels.push(level);
        parents = next_parents;
    }
}

fn java_children(outline: &Outline, id: u32) -> Vec<u32> {
    let mut children = outline.children(id).to_vec();
    children.sort_by(|&one, &other| java_order(outline.name(one), outline.name(other)));
    children
}

/// Compares like Java's `String.compareTo`.
fn java_order(one: &str, other: &str) -> Ordering {
    one.encode_utf16().cmp(other.encode_utf16())
}

struct Comparison<'a, 'b> {
    left: SizedTree,
    right: SizedTree,
    options: ComparerOptions,
    printer: &'a mut Printer<'b>,
}

impl Comparison<'_, '_> {
    fn depth(&self) -> usize {
        self.left.levels.len().max(self.right.levels.len())
    }

    fn print_thresholds(&mut self) -> io::Result<()> {
        let ComparerOptions { bytes, nodes, .. } = self.options;
        self.printer.print(&format!(
            "Printing analysis for nodes difference larger than {bytes} bytes or node count difference larger than {nodes}.\n"
        ))
    }

    fn compare_all(&mut self) -> io::Result<()> {
        self.print_thresholds()?;
        (0..self.depth()).try_for_each(|depth| self.compare_level(depth))
    }

    fn ask(&mut self) -> io::Result<()> {
        let mut depth = 0;
        while depth < self.depth() {
            self.printer.print(&format!("Current depth is {depth}\n{QUESTION}"))?;
            self.printer.flush()?;
            let mut line = String::new();
            if io::stdin().lock().read_line(&mut line)? == 0 {
                return Ok(());
            }
            let input = line.trim_end_matches(['\n', '\r']);
            self.print_thresholds()?;
            let most = self.depth() - 1;
            match input.parse::<i32>().map(usize::try_from) {
                _ if input.is_empty() => {
                    self.compare_level(depth)?;
                    depth += 1;
                }
                _ if input.starts_with('/') => self.compare_subtree(input)?,
                Ok(Ok(chosen)) if chosen <= most => {
                    depth = chosen;
                    self.compare_level(depth)?;
                }
                Ok(_) => {
                    self.printer.print(&format!("Depth must be in range [0, {most}]\n"))?;
                    continue;
                }
                Err(_) => self.printer.print_as_java(&format!(
                    "Input {input} is not valid. Depth must be in range [0, {most}]. Path must be an absolute path which starts with '/'.\n"
                ))?,
            }
            self.printer.print("\n")?;
        }
        Ok(())
    }

    fn compare_level(&mut self, depth: usize) -> io::Result<()> {
        self.printer.print(&format!("Analysis for depth {depth}\n"))?;
        let level = |tree: &mut SizedTree| tree.levels.get_mut(depth).map(std::mem::take).unwrap_or_default();
        let left = level(&mut self.left);
        let right = level(&mut self.right);
        self.compare(&left, &right)?;
        for (tree, level) in [(&mut self.left, left), (&mut self.right, right)] {
            if let Some(place) = tree.levels.get_mut(depth) {
                *place = level;
            }
        }
        Ok(())
    }

    fn compare_subtree(&mut self, path: &str) -> io::Result<()> {
        self.printer.print_as_java(&format!("Analysis for node {path}\n"))?;
        let children = |tree: &SizedTree| tree.outline.find(path).map(|id| java_children(&tree.outline, id));
        match (children(&self.left), children(&self.right)) {
            (None, None) => self.printer.print_as_java(&format!("Path {path} is neither found in left tree nor right tree.\n")),
            (left, right) => self.compare(&left.unwrap_or_default(), &right.unwrap_or_default()),
        }
    }

    /// Compares two sorted lists.
    fn compare(&mut self, left: &[u32], right: &[u32]) -> io::Result<()> {
        let mut left = left.iter().copied();
        let mut right = right.iter().copied();
        let path = |tree: &SizedTree, id: Option<u32>| id.map(|id| (id, tree.outline.path(id)));
        let mut one = path(&self.left, left.next());
        let mut other = path(&self.right, right.next());
        loop {
            let order = match (&one, &other) {
                (None, None) => return Ok(()),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some((_, one)), Some((_, other))) => {
                    let order = java_order(one, other);
                    if self.options.debug {
                        let text = ["left is less", "same", "right is less"][(order as i8 + 1) as usize];
                        self.printer.print_as_java(&format!("Comparing {one} to {other}\n{text}\n"))?;
                    }
                    order
                }
            };
            let one_taken = if order.is_le() { std::mem::replace(&mut one, path(&self.left, left.next())) } else { None };
            let other_taken = if order.is_ge() { std::mem::replace(&mut other, path(&self.right, right.next())) } else { None };
            match (one_taken, other_taken) {
                (Some((one, path)), Some((other, _))) => self.print_both(&path, self.left.sizes(one), self.right.sizes(other))?,
                (Some((one, path)), None) => self.print_one("left", &path, self.left.sizes(one))?,
                (None, Some((other, path))) => self.print_one("right", &path, self.right.sizes(other))?,
                (None, None) => {}
            }
        }
    }

    fn is_large(&self, bytes: i64, nodes: i64) -> bool {
        bytes > i64::from(self.options.bytes) || nodes > i64::from(self.options.nodes)
    }

    fn print_one(&mut self, side: &str, path: &str, (bytes, nodes): (i64, i64)) -> io::Result<()> {
        if self.is_large(bytes, nodes) {
            let text = format!("Node {path} found only in {side} tree. Descendant size: {bytes}. Descendant count: {nodes}\n");
            self.printer.print_as_java(&text)
        } else if self.options.debug || self.options.interactive {
            self.printer.print_as_java(&format!("Filtered {side} node {path} of size {bytes}\n"))
        } else {
            Ok(())
        }
    }

    fn print_both(&mut self, path: &str, left: (i64, i64), right: (i64, i64)) -> io::Result<()> {
        let bytes = right.0 - left.0;
        let nodes = right.1 - left.1;
        if self.is_large(bytes.abs(), nodes.abs()) {
            self.printer.print_as_java(&format!("Node {path} found in both trees. Delta: {bytes} bytes, {nodes} descendants\n"))
        } else if self.options.debug || self.options.interactive {
            self.printer.print_as_java(&format!("Filtered node {path} of left size {}, right size {}\n", left.0, right.0))
        } else {
            Ok(())
        }
    }
}
