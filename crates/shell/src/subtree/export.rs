//! `export`: a subtree as JSON, into a file or to standard output.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;

use glob::{MatchOptions, Pattern};
use paddock_console::guarded;
use paddock_console::new_file::NewFile;
use serde_json::json;

use super::copy::Subtree;
use super::json_writer::JsonWriter;
use super::place::RemoteSubtree;
use super::record::{ZnodeKind, ZnodeRecord};
use super::report::Reporter;
use super::transfer::ZnodeSource;
use crate::command::{Command, CommandClass, Kind, flag, flag_with, optional, required};
use crate::context::Context;
use crate::failure::Failure;
use crate::interrupt;
use crate::options::Call;
use crate::output::Output;

/// Bytes collected before they are written.
const BUFFER_BYTES: usize = 256 << 10;
/// The number of znodes between checks of whether to report progress.
const PROGRESS_EVERY: u64 = 1_000;

pub(super) const EXPORT: Command = Command {
    name: "export",
    class: CommandClass::Prerequisite,
    help: "Write a subtree with its ACLs as JSON, which import reads; ephemeral znodes are left out",
    flags: &[
        flag("force", "Overwrite an existing file; its contents are lost"),
        flag_with(
            "container",
            "pattern",
            Kind::Text,
            "Mark znodes as containers if their path within the subtree matches; servers do not report which znodes are containers",
        ),
    ],
    arguments: &[required("path", Kind::RemotePath), optional("file", Kind::File)],
    run,
};

fn run(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let containers = call.value("container").map(ContainerMarker::new).transpose();
    let containers = containers.map_err(|error| Failure::Message(format!("--container: {error}")))?;
    let file = call.argument(1).filter(|name| *name != "-");
    let is_forced = call.has("force");
    if let Some(name) = file.filter(|name| !is_forced && fs::metadata(name).is_ok_and(|found| found.is_file())) {
        return Err(exists(name));
    }
    let place = RemoteSubtree::open(context, call, 0)?;
    let source = place.name.clone();
    let mut export = Export { subtree: Subtree::new(place), containers, reporter: Reporter::new(context, output) };
    let znodes = match file {
        None => export.write_to_output(output),
        Some(name) => export.write_file(name, is_forced),
    }?;
    let omissions = export.subtree.omissions;
    for warning in export.containers.and_then(|containers| containers.warning()).into_iter().chain(omissions.warning()) {
        output.warn(&warning);
    }
    let left_out = match omissions.ephemerals {
        0 => String::new(),
        count => format!(", {count} ephemeral znodes left out"),
    };
    output.note(format!("{source}: {znodes} znodes written to {}{left_out}", file.unwrap_or("standard output")));
    if let Some(file) = file {
        output.json(|| json!({ "path": source, "file": file, "znodes": znodes, "ephemerals": omissions.ephemerals }))?;
    }
    omissions.check()
}

fn exists(name: &str) -> Failure {
    Failure::Message(format!("{name} exists; --force replaces it"))
}

/// Marks the znodes that `--container` selects.
struct ContainerMarker {
    pattern: Pattern,
    marked: u64,
    /// The number of znodes that stay persistent because they have data.
    spared: u64,
}

impl ContainerMarker {
    fn new(pattern: &str) -> Result<Self, glob::PatternError> {
        Ok(Self { pattern: Pattern::new(pattern)?, marked: 0, spared: 0 })
    }

    /// Servers delete containers by themselves. A znode with data must therefore not become one only because `*` also matches a slash.
    fn mark(&mut self, record: &mut ZnodeRecord) {
        if !self.pattern.matches(&record.path) {
            return;
        }
        let by_name = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
        if record.data.as_ref().is_none_or(Vec::is_empty) || self.pattern.matches_with(&record.path, by_name) {
            record.kind = ZnodeKind::Container;
            self.marked += 1;
        } else {
            self.spared += 1;
        }
    }

    fn warning(&self) -> Option<String> {
        match (self.marked, self.spared) {
            (0, 0) => Some("--container matched no znode. The pattern is relative to the exported path".to_owned()),
            (_, 0) => None,
            (_, spared) => Some(format!(
                "{spared} deeper znodes have data, so --container left them persistent. A pattern that ends in /** marks them too"
            )),
        }
    }
}

/// The state of a running export.
struct Export {
    subtree: Subtree,
    containers: Option<ContainerMarker>,
    reporter: Reporter,
}

impl Export {
    /// Writes the znodes as they are read, and returns their count.
    fn write(&mut self, output: impl Write) -> Result<u64, Failure> {
        let mut json = JsonWriter::new(BufWriter::with_capacity(BUFFER_BYTES, output), self.subtree.name()).map_err(unwritten)?;
        let containers = &mut self.containers;
        let reporter = &mut self.reporter;
        let mut znodes = 0_u64;
        let mut failure = None;
        let read = self.subtree.read(&mut |mut record| {
            if let Some(containers) = containers {
                containers.mark(&mut record);
            }
            znodes += 1;
            if znodes.is_multiple_of(PROGRESS_EVERY) {
                reporter.progress(znodes, None);
            }
            let written = if reporter.is_interrupted() { Err(Failure::Stopped) } else { json.add(&record).map_err(unwritten) };
            written.map_err(|error| {
                failure = Some(error);
                String::new()
            })
        });
        match (read, failure) {
            (_, Some(failure)) => Err(failure),
            (Err(why), None) => Err(Failure::Message(why)),
            (Ok(counters), None) => {
                json.finish(&counters).map_err(unwritten)?;
                Ok(znodes)
            }
        }
    }

    fn write_to_output(&mut self, output: &mut Output) -> Result<u64, Failure> {
        output.end_with_reader();
        let znodes = self.write(Pipe(output))?;
        output.flush()?;
        Ok(znodes)
    }

    /// Writes the file atomically, so that it appears only when it is complete.
    fn write_file(&mut self, name: &str, is_forced: bool) -> Result<u64, Failure> {
        let bad = |error: io::Error| Failure::Message(format!("{name}: {error}"));
        // Write directly to a pipe or device. For a symbolic link, replace its target.
        let path = match fs::metadata(name) {
            Ok(found) if !found.is_file() => return self.write(guarded::open_with(name, File::options().write(true)).map_err(bad)?),
            Ok(_) => guarded::target_of(Path::new(name)).map_err(bad)?,
            Err(_) => Path::new(name).to_path_buf(),
        };
        // After Ctrl-C, the temporary file must be removed before the process ends.
        interrupt::postponed(|| {
            let mut file = NewFile::beside(&path, 0o600).map_err(bad)?;
            let znodes = self.write(&mut file)?;
            let kept = if is_forced { file.replace(&path) } else { file.add(&path) };
            kept.map_err(|error| if error.kind() == io::ErrorKind::AlreadyExists { exists(name) } else { bad(error) })?;
            Ok(znodes)
        })
    }
}

/// Converts a write error. A `Pipe` passes the failures of standard output through it.
fn unwritten(error: io::Error) -> Failure {
    error.downcast().unwrap_or_else(|error| Failure::Message(format!("cannot write the export: {error}")))
}

/// Adapts a command's standard output to `Write`.
struct Pipe<'a>(&'a mut Output);

impl Write for Pipe<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.document(bytes).map(|()| bytes.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
