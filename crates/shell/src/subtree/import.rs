//! `import`: the znodes of an export, written below a path.

use std::fs::File;
use std::io::{self, Read, Seek, Write};

use paddock_client::session::Options;

use super::counters::CounterMap;
use super::json_reader;
use super::place::RemoteSubtree;
use super::record::ZnodeRecord;
use super::report::{self, Reporter, TRANSFER_FLAGS};
use super::survey::SubtreeCheck;
use super::transfer::{self, ZnodeSource};
use crate::command::{Command, CommandClass, Kind, optional, required};
use crate::context::Context;
use crate::failure::Failure;
use crate::options::Call;
use crate::output::Output;

pub(super) const IMPORT: Command = Command {
    name: "import",
    class: CommandClass::Prerequisite,
    help: "Create the znodes of a JSON file, or of standard input, below a path",
    flags: TRANSFER_FLAGS,
    arguments: &[required("path", Kind::RemotePath), optional("file", Kind::File)],
    run,
};

/// The znodes of a file.
struct JsonFile {
    file: File,
    /// The name for messages.
    name: String,
    /// See `json_reader::read`.
    text_bytes_max: usize,
}

impl JsonFile {
    /// Opens the input. A pipe is copied to a temporary file, because the input is read more than once. This happens before the session is
    /// opened, so that a slow pipe cannot make the session expire.
    fn open(name: Option<&str>, text_bytes_max: usize) -> Result<Self, String> {
        let (name, file) = match name {
            None | Some("-") => ("standard input".to_owned(), None),
            Some(name) => (name.to_owned(), Some(paddock_console::guarded::open(name).map_err(|error| format!("{name}: {error}"))?)),
        };
        let file = match file {
            Some(file) if file.metadata().is_ok_and(|metadata| metadata.is_file()) => Ok(file),
            Some(pipe) => checked_copy(pipe, text_bytes_max),
            None => checked_copy(io::stdin().lock(), text_bytes_max),
        };
        Ok(Self { file: file.map_err(|why| format!("{name}: {why}"))?, name, text_bytes_max })
    }
}

/// Validates a stream while copying it to a temporary file, and stops at the first error.
fn checked_copy(stream: impl Read, text_bytes_max: usize) -> Result<File, String> {
    let copy = tempfile::tempfile().map_err(|error| format!("cannot create a temporary file: {error}"))?;
    let mut check = SubtreeCheck::default();
    json_reader::read(Tee { stream, copy: &copy }, text_bytes_max, &mut |record| check.add(&record))?;
    Ok(copy)
}

/// A reader that copies what it reads.
struct Tee<'a, R> {
    stream: R,
    copy: &'a File,
}

impl<R: Read> Read for Tee<'_, R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.stream.read(out)?;
        let written = self.copy.write_all(&out[..count]);
        written.map_err(|error| io::Error::other(format!("cannot copy it to a temporary file: {error}; give a file, or set TMPDIR")))?;
        Ok(count)
    }
}

impl ZnodeSource for JsonFile {
    fn read(&mut self, each: &mut dyn FnMut(ZnodeRecord) -> Result<(), String>) -> Result<CounterMap, String> {
        self.file.rewind().map_err(|error| format!("{}: {error}", self.name))?;
        json_reader::read(&self.file, self.text_bytes_max, each).map_err(|why| format!("{}: {why}", self.name))
    }
}

fn run(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let rules = report::rules(call);
    // Allow for the largest value that `export` can read, plus the overhead of base64.
    let text_bytes_max = context.frame_bytes_max().max(Options::default().frame_bytes_max) / 2 * 3;
    let mut file = JsonFile::open(call.argument(1), text_bytes_max).map_err(Failure::Message)?;
    let mut place = RemoteSubtree::open(context, call, 0)?;
    let path = place.full_path();
    let outcome = transfer::run(&mut file, &mut place.session, &path, rules, &mut Reporter::new(context, output));
    report::finish(outcome, &place.name, None, rules, output)
}
