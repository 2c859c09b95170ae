//! ZooKeeper's `TxnLogToolkit`: its arguments, its output and its exit codes.
//!
//! Differences: a record that cannot be decoded is an error with its offset instead of a stack trace; no preallocated zeros are written behind the
//! records of a new file; if a file cannot be chopped, none is left, and the exit code is 1.

use std::ffi::OsString;
use std::io::{self, BufRead, BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::Parser;
use clap::error::ErrorKind;

use super::failure::{CORRUPT, INVALID_INVOCATION, OK, ToolError};
use super::java_txn;
use super::printer::Printer;
use crate::console;
use crate::console::guarded;
use crate::ids::Zxid;
use crate::storage::{FileSystem, LogEnd, LogReader, RawEntry, RawRecord};
use crate::times::Times;

const USAGE: &str = "\
usage: TxnLogToolkit [-dhrvc] <txn_log_file_name> (-z <zxid>)
 -c,--chop         Writes the transactions up to a zxid to a new file.
 -d,--dump         Prints all transactions (default).
 -h,--help         Prints this text.
 -r,--recover      Writes a new file in which the checksums are right.
 -v,--verbose      With -r: prints all transactions, not only those with a wrong checksum.
 -y,--yes          With -r: corrects all checksums without asking.
 -z,--zxid <arg>   With -c: the last zxid of the new file.
";

#[derive(Parser)]
#[command(disable_help_flag = true, no_binary_name = true)]
struct ToolkitOptions {
    #[arg(short, long)]
    help: bool,
    #[arg(short, long)]
    recover: bool,
    #[arg(short, long)]
    verbose: bool,
    #[arg(short, long)]
    dump: bool,
    #[arg(short, long)]
    yes: bool,
    #[arg(short, long)]
    chop: bool,
    #[arg(short, long, allow_hyphen_values = true)]
    zxid: Option<String>,
    files: Vec<PathBuf>,
}

/// The log that these arguments name. A copy is written beside it.
pub(crate) fn toolkit_file(arguments: &[OsString]) -> Option<PathBuf> {
    ToolkitOptions::try_parse_from(arguments).ok()?.files.into_iter().next()
}

pub(super) fn run(fs: &dyn FileSystem, arguments: &[OsString], printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let options = match ToolkitOptions::try_parse_from(arguments) {
        Ok(options) => options,
        Err(error) => {
            let unknown = if error.kind() == ErrorKind::UnknownArgument { "Unrecognized option" } else { "Wrong arguments" };
            console::message(format_args!("{unknown}: {}\n", error.to_string().lines().next().unwrap_or_default()));
            printer.print(USAGE)?;
            return Ok(CORRUPT);
        }
    };
    let Some(file) = options.files.first().filter(|_| !options.help) else {
        printer.print(USAGE)?;
        return Ok(if options.help { OK } else { CORRUPT });
    };
    if !file.exists() {
        console::message(format_args!("File doesn't exist or not readable: {}", file.display()));
        return Ok(CORRUPT);
    }
    let mut log = LogReader::open(fs, file)?;
    let Some(header) = log.header()? else {
        console::message(format_args!("Invalid magic number for {}", file.file_name().unwrap_or_default().display()));
        return Ok(INVALID_INVOCATION);
    };
    let dbid = header.dbid;
    let version = header.version;
    printer.print(&format!("ZooKeeper Transactional Log File with dbid {dbid} txnlog format version {version}\n"))?;
    match options.zxid.as_deref().filter(|_| options.chop) {
        Some(zxid) => chop(&mut log, file, decode_zxid(zxid)?, printer),
        None => Dump { times: Times::local(), options: &options, fixed: None, fixed_count: 0 }.run(&mut log, file, printer),
    }
}

/// `Long.decode`: decimal, hexadecimal with 0x or #, octal with a leading 0.
fn decode_zxid(text: &str) -> Result<Zxid, ToolError> {
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let hex = ["0x", "0X", "#"].into_iter().find_map(|prefix| digits.strip_prefix(prefix));
    let parsed = match (hex, digits.strip_prefix('0')) {
        (Some(hex), _) => i64::from_str_radix(hex, 16),
        (None, Some(octal)) if !octal.is_empty() => i64::from_str_radix(octal, 8),
        _ => digits.parse(),
    };
    let number = parsed.map_err(|_| ToolError::Arguments(format!("{text:?} is not a valid zxid")))?;
    Ok(Zxid(if text.starts_with('-') { -number } else { number }))
}

/// Prints a log. With `--recover`, also writes a copy with corrected checksums.
struct Dump<'a> {
    times: Times,
    options: &'a ToolkitOptions,
    fixed: Option<NewLog>,
    fixed_count: u64,
}

impl Dump<'_> {
    fn run(mut self, log: &mut LogReader, file: &Path, printer: &mut Printer<'_>) -> Result<u8, ToolError> {
        let fixed = file.with_added_extension("fixed");
        if self.options.recover {
            if fixed.exists() {
                console::message(format_args!("Recovery file {} already exists or not writable", fixed.display()));
                return Ok(CORRUPT);
            }
            self.fixed = Some(NewLog::create(&fixed, file)?);
        }
        let mut count = 0_u64;
        loop {
            let record = match log.read_raw()? {
                RawEntry::Record(record) => record,
                RawEntry::End(end) => {
                    if let LogEnd::Broken { offset, reason } = end {
                        console::message(format_args!("{}: no transaction at byte {offset}: {reason}", file.display()));
                    }
                    break;
                }
            };
            if !self.record(&record, file, printer)? {
                return Ok(OK);
            }
            if record.has_end != Some(true) {
                // Keep the recovery file, which holds the txns before the partial record.
                self.fixed.map_or(Ok(()), NewLog::finish)?;
                console::message("Last transaction was partial.");
                return Ok(CORRUPT);
            }
            count += 1;
        }
        printer.print(&format!("EOF reached after {count} txns.\n"))?;
        if let Some(written) = self.fixed {
            written.finish()?;
            let path = fixed.display();
            let count = self.fixed_count;
            printer.print(&format!("Recovery file {path} has been written with {count} fixed CRC error(s)\n"))?;
        }
        Ok(OK)
    }

    /// Prints a record, and with `--recover` copies it. Returns false if the user aborted.
    fn record(&mut self, record: &RawRecord<'_>, file: &Path, printer: &mut Printer<'_>) -> Result<bool, ToolError> {
        let mut line = String::new();
        let decoded = java_txn::append(&mut line, record.payload, &self.times);
        let mut checksum = record.stored;
        if checksum != u64::from(record.checksum) {
            let is_fixed = self.options.recover && self.options.yes;
            let prefix = if is_fixed { "CRC FIXED - " } else { "CRC ERROR - " };
            printer.print_as_java(&format!("{prefix}{line}"))?;
            let answer = if self.options.recover && !is_fixed { ask(printer)? } else { Confirmation::No };
            if matches!(answer, Confirmation::Abort) {
                console::message("Recovery aborted.");
                return Ok(false);
            }
            if is_fixed || matches!(answer, Confirmation::Yes) {
                checksum = u64::from(record.checksum);
                self.fixed_count += 1;
            }
        }
        if let Err(error) = decoded {
            let path = file.display();
            let offset = record.offset;
            return Err(ToolError::Arguments(format!("{path}: the record at byte {offset} is not a valid transaction: {error}")));
        }
        if !self.options.recover || self.options.verbose {
            printer.print_as_java(&line)?;
        }
        if let Some(fixed) = self.fixed.as_mut().filter(|_| record.has_end == Some(true)) {
            fixed.add(record, checksum)?;
        }
        Ok(true)
    }
}

enum Confirmation {
    Yes,
    No,
    Abort,
}

fn ask(printer: &mut Printer<'_>) -> Result<Confirmation, ToolError> {
    loop {
        printer.print("Would you like to fix it (Yes/No/Abort) ? ")?;
        printer.flush()?;
        let mut line = String::new();
        if io::stdin().lock().read_line(&mut line)? == 0 {
            return Ok(Confirmation::Abort);
        }
        match line.trim_start().chars().next().map(|c| c.to_ascii_uppercase()) {
            Some('Y') => return Ok(Confirmation::Yes),
            Some('N') => return Ok(Confirmation::No),
            Some('A') => return Ok(Confirmation::Abort),
            _ => {}
        }
    }
}

/// A log file being written. It is removed if it is dropped before `finish`.
struct NewLog {
    output: BufWriter<std::fs::File>,
    path: PathBuf,
    is_finished: bool,
}

impl NewLog {
    /// Creates the file with the header of the log `like`. Fails if the file exists.
    fn create(path: &Path, like: &Path) -> io::Result<Self> {
        let mut header = [0; 16];
        io::Read::read_exact(&mut guarded::open(like)?, &mut header)?;
        let output = BufWriter::new(guarded::create_new(path, 0o666 & !crate::storage::umask_for_copy(like))?);
        let mut new = Self { output, path: path.to_owned(), is_finished: false };
        new.output.write_all(&header)?;
        Ok(new)
    }

    fn add(&mut self, record: &RawRecord<'_>, checksum: u64) -> io::Result<()> {
        self.output.write_all(&checksum.to_be_bytes())?;
        self.output.write_all(&(record.payload.len() as u32).to_be_bytes())?;
        self.output.write_all(record.payload)?;
        self.output.write_all(b"B")
    }

    fn finish(mut self) -> io::Result<()> {
        self.output.flush()?;
        self.output.get_ref().sync_all()?;
        self.is_finished = true;
        Ok(())
    }
}

impl Drop for NewLog {
    fn drop(&mut self) {
        if !self.is_finished {
            let _ = guarded::remove_file(&self.path);
        }
    }
}

/// Copies the records up to `zxid` into a new file beside the log (`LogChopper`).
fn chop(log: &mut LogReader, file: &Path, zxid: Zxid, printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let name = format!("{}.chopped{}", file.file_name().unwrap_or_default().to_string_lossy(), zxid.0);
    let mut new = NewLog::create(&file.with_file_name(name), file)?;
    let mut count = 0_u64;
    let mut last = None;
    let mut has_zxid = false;
    let failed = format!("Got exception: Failed to chop {}\n", file.file_name().unwrap_or_default().display());
    loop {
        let RawEntry::Record(record) = log.read_raw()? else {
            printer.print(&format!("EOF reached after {count} txns.\n{failed}"))?;
            return Ok(CORRUPT);
        };
        if record.stored != u64::from(record.checksum) {
            printer.print(&format!("Got exception: CRC doesn't match {} vs {}\n", record.stored, record.checksum))?;
            return Ok(CORRUPT);
        }
        let found = crate::proto::txn::Txn::decode(record.payload).map(|txn| Zxid(txn.header.zxid));
        let Some(found) = found.ok().filter(|_| record.has_end == Some(true)) else {
            printer.print("Last transaction was partial.\nGot exception: Last transaction was partial.\n")?;
            return Ok(CORRUPT);
        };
        has_zxid |= found == zxid;
        if let Some(last) = last.replace(found) {
            note_gap(last, found, printer)?;
        }
        if found > zxid {
            if count == 0 || !has_zxid {
                printer.print(&format!("This log does not contain zxid {:x}\n{failed}", zxid.0))?;
                return Ok(CORRUPT);
            }
            printer.print(&format!("Chopping at {:x} new log has {count} records\n", zxid.0))?;
            new.finish()?;
            return Ok(OK);
        }
        new.add(&record, record.stored)?;
        count += 1;
    }
}

fn note_gap(last: Zxid, found: Zxid, printer: &mut Printer<'_>) -> io::Result<()> {
    let kind = match found.epoch() == last.epoch() {
        true if found != last.next() => "intra",
        false if found.counter() != 1 => "inter",
        _ => return Ok(()),
    };
    printer.print(&format!("There is {kind}-epoch gap between {:x} and {:x}\n", last.0, found.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zxids_are_read_as_java_reads_them() {
        for (text, zxid) in [("10", 10), ("0x10", 16), ("#10", 16), ("010", 8), ("0", 0), ("-0x1", -1)] {
            assert_eq!(decode_zxid(text).expect(text), Zxid(zxid));
        }
        assert!(decode_zxid("1a").is_err() && decode_zxid("").is_err());
    }
}
