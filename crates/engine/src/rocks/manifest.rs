//! Validates RocksDB's MANIFEST file before the database is opened.
//!
//! RocksDB treats a record that extends past the end of the file as a write torn by a crash. A flipped bit in a length field would
//! therefore make it open an older state and delete the newer files. RocksDB's `db/log_format.h` defines the format.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use crate::EngineError;

const BLOCK_BYTES: usize = 32768;
/// Checksum, length and type.
const HEADER_BYTES: usize = 7;

pub(super) fn check(dir: &Path) -> Result<(), EngineError> {
    let read = |name: &str| {
        fs::read(dir.join(name)).map_err(|error| match error.kind() {
            ErrorKind::NotFound if name == "CURRENT" && !has_tables(dir) => EngineError::Missing,
            ErrorKind::NotFound => EngineError::Damaged(format!("the file {name} is missing")),
            _ => EngineError::Io(format!("{name}: {error}")),
        })
    };
    let current = read("CURRENT")?;
    let number = str::from_utf8(&current).ok().and_then(|text| text.strip_prefix("MANIFEST-")?.trim_end().parse::<u64>().ok());
    let number = number.ok_or_else(|| EngineError::Damaged("the file CURRENT names no manifest".to_owned()))?;
    let name = format!("MANIFEST-{number:06}");
    if read(&name)?.chunks(BLOCK_BYTES).any(is_damaged) {
        return Err(EngineError::Damaged(format!("a record of {name} does not match its checksum")));
    }
    Ok(())
}

fn has_tables(dir: &Path) -> bool {
    fs::read_dir(dir).into_iter().flatten().flatten().any(|file| file.path().extension().is_some_and(|extension| extension == "sst"))
}

fn is_damaged(mut block: &[u8]) -> bool {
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
