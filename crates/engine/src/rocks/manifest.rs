//! Validates RocksDB's MANIFEST file before the database is opened, and lists the tables that it names.
//!
//! RocksDB treats a record that extends past the end of the file as a write torn by a crash. A flipped bit in a length field would
//! therefore make it open an older state and delete the newer files. RocksDB's `db/log_format.h` defines the format.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use crate::EngineError;

const BLOCK_BYTES: usize = 32768;
/// Checksum, length and type.
const HEADER_BYTES: usize = 7;

/// Returns the content of the current manifest, if it is intact.
pub(super) fn read(dir: &Path) -> Result<Vec<u8>, EngineError> {
    let read = |name: &str| {
        fs::read(dir.join(name)).map_err(|error| match error.kind() {
            ErrorKind::NotFound if name == "CURRENT" && !has_tables(dir) => EngineError::Missing,
            ErrorKind::NotFound => EngineError::Corrupt(format!("the file {name} is missing")),
            _ => EngineError::Io(format!("{name}: {error}")),
        })
    };
    let current = read("CURRENT")?;
    let number = str::from_utf8(&current).ok().and_then(|text| text.strip_prefix("MANIFEST-")?.trim_end().parse::<u64>().ok());
    let number = number.ok_or_else(|| EngineError::Corrupt("the file CURRENT names no manifest".to_owned()))?;
    let name = format!("MANIFEST-{number:06}");
    let bytes = read(&name)?;
    if bytes.chunks(BLOCK_BYTES).any(is_corrupt) {
        return Err(EngineError::Corrupt(format!("a record of {name} does not match its checksum")));
    }
    Ok(bytes)
}

/// Returns the numbers of the tables in the newest state of an intact manifest, or `None` if it has an unknown kind of edit.
pub(super) fn tables(manifest: &[u8]) -> Option<BTreeSet<u64>> {
    const FULL: u8 = 1;
    const LAST: u8 = 4;
    let mut tables = BTreeSet::new();
    let mut changes = Vec::new();
    let mut edit = Vec::new();
    for mut block in manifest.chunks(BLOCK_BYTES) {
        while let Some((header, rest)) = block.split_first_chunk::<HEADER_BYTES>()
            && let Some((fragment, rest)) = rest.split_at_checked(u16::from_le_bytes([header[4], header[5]]).into())
        {
            block = rest;
            edit.extend_from_slice(fragment);
            // The edits of an atomic group apply only together.
            if matches!(header[6], FULL | LAST) && read_edit(&std::mem::take(&mut edit), &mut changes)? == 0 {
                for (number, is_added) in changes.drain(..) {
                    if is_added {
                        tables.insert(number);
                    } else {
                        tables.remove(&number);
                    }
                }
            }
        }
    }
    Some(tables)
}

/// Appends the tables that an edit removes (false) and adds (true) to `changes`, and returns how many more edits its atomic group has.
/// RocksDB's `db/version_edit.cc` defines the format.
fn read_edit(mut edit: &[u8], changes: &mut Vec<(u64, bool)>) -> Option<u64> {
    const IGNORABLE: u64 = 1 << 13;
    const END_OF_TABLE: u64 = 1;
    let edit = &mut edit;
    let mut remaining = 0;
    while !edit.is_empty() {
        match number(edit)? {
            2..=4 | 9 | 10 | 200 | 203 => drop(number(edit)?),
            300 => remaining = number(edit)?,
            5 => number(edit).and_then(|_level| skip_text(edit))?,
            6 => changes.push((number(edit).and_then(|_level| number(edit))?, false)),
            103 => {
                changes.push((number(edit).and_then(|_level| number(edit))?, true));
                let _bytes = number(edit)?;
                let _keys = [skip_text(edit)?, skip_text(edit)?];
                let _sequence_numbers = [number(edit)?, number(edit)?];
                while number(edit)? != END_OF_TABLE {
                    skip_text(edit)?;
                }
            }
            tag if tag == 1 || tag == 201 || tag & IGNORABLE != 0 => skip_text(edit)?,
            _ => return None,
        }
    }
    Some(remaining)
}

fn number(bytes: &mut &[u8]) -> Option<u64> {
    let length = bytes.iter().take(10).position(|byte| byte & 0x80 == 0)? + 1;
    Some(bytes.split_off(..length)?.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}

fn skip_text(bytes: &mut &[u8]) -> Option<()> {
    let length = usize::try_from(number(bytes)?).ok()?;
    bytes.split_off(..length).map(drop)
}

fn has_tables(dir: &Path) -> bool {
    fs::read_dir(dir).into_iter().flatten().flatten().any(|file| file.path().extension().is_some_and(|extension| extension == "sst"))
}

fn is_corrupt(mut block: &[u8]) -> bool {
    while let Some(header) = block.first_chunk::<HEADER_BYTES>().filter(|_| block.iter().any(|&byte| byte != 0)) {
        let stored = u32::from_le_bytes([header[0], header[1], header[2], header[3]]);
        let length = usize::from(u16::from_le_bytes([header[4], header[5]]));
        let mut sums = checksums(&block[HEADER_BYTES - 1..]);
        // The record extends past the end of the data. If a prefix matches its checksum, the length is corrupt; otherwise the write was
        // torn.
        let Some(rest) = block.get(HEADER_BYTES + length..) else { return sums.any(|sum| sum == stored) };
        if sums.nth(length) != Some(stored) {
            return true;
        }
        block = rest;
    }
    false
}

/// The masked CRC-32C of each prefix.
fn checksums(bytes: &[u8]) -> impl Iterator<Item = u32> {
    bytes.iter().scan(u32::MAX, |crc, &byte| {
        *crc = (0..8).fold(*crc ^ u32::from(byte), |crc, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78));
        Some((!*crc).rotate_right(15).wrapping_add(0xa282_ead8))
    })
}
