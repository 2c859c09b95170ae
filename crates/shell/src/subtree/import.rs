//! `import`: the znodes of an export, written below a path.

use std::fs::File;
use std::io::{self, Seek};

use super::json_reader;
use super::place::RemoteSubtree;
use super::record::ZnodeRecord;
use super::report::{self, Reporter, TRANSFER_FLAGS};
use super::transfer::{self, ZnodeSource};
use crate::command::{Command, Kind, optional, required};
use crate::context::Context;
use crate::failure::Failure;
use crate::options::Call;
use crate::output::Output;

pub(super) const IMPORT: Command = Command {
    name: "import",
    usage: "[--overwrite | --keep] [--dry-run] path [file]",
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
}

impl JsonFile {
    /// Opens a file. What can be read only once is copied to a temporary file first.
    fn open(name: Option<&str>) -> Result<Self, String> {
        let (name, file) = match name {
            None | Some("-") => ("standard input".to_owned(), None),
            Some(name) => (name.to_owned(), Some(File::open(name).map_err(|error| format!("{name}: {error}"))?)),
        };
        let bad = |error: io::Error| format!("{name}: {error}");
        let file = match file {
            Some(file) if file.metadata().map_err(bad)?.is_file() => file,
            other => {
                let mut copy = tempfile::tempfile().map_err(|error| format!("cannot create a temporary file: {error}"))?;
                match other {
                    Some(mut pipe) => io::copy(&mut pipe, &mut copy),
                    None => io::copy(&mut io::stdin().lock(), &mut copy),
                }
                .map_err(bad)?;
                copy
            }
        };
        Ok(Self { file, name })
    }
}

impl ZnodeSource for JsonFile {
    fn read(&mut self, each: &mut dyn FnMut(ZnodeRecord) -> Result<(), String>) -> Result<(), String> {
        self.file.rewind().map_err(|error| format!("{}: {error}", self.name))?;
        json_reader::read(&self.file, each).map_err(|why| format!("{}: {why}", self.name))
    }
}

fn run(context: &Context, call: &Call, output: &mut Output) -> Result<(), Failure> {
    let rules = report::rules(call)?;
    let mut file = JsonFile::open(call.argument(1)).map_err(Failure::Message)?;
    let mut place = RemoteSubtree::open(context, call, 0)?;
    let path = place.full_path();
    let outcome = transfer::run(&mut file, &mut place.session, &path, rules, &mut Reporter::new(context, output));
    report::finish(outcome, &place.name, None, rules, output)
}
