//! The disk store's `identity` file, which names the database and server that the store belongs to. Startup checks this file first, because
//! opening the storage engine already modifies the store.

use std::path::Path;

use super::error::{IoContext, StorageError};
use super::fs::FileSystem;
use super::inventory;
use super::whole_file;
use crate::tree::disk::FORMAT_VERSION;

/// The name of the file that records which database and server a disk store belongs to.
pub(crate) const IDENTITY_NAME: &str = inventory::IDENTITY;
const IDENTITY_BYTES_MAX: usize = 4096;
const STANDALONE: &str = "standalone";

/// The database and server that a disk store belongs to, stored as `key=value` lines in the store's `identity` file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StoreIdentity {
    pub(crate) database: u64,
    /// The server id, or `None` for a standalone server.
    pub(crate) server: Option<i64>,
    /// The highest generation (the number of the store's data subdirectory) that `paddock.store` has named. A `paddock.store` with a lower
    /// number is a stale copy.
    pub(crate) generation: u64,
}

impl StoreIdentity {
    pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Self>, StorageError> {
        let path = dir.join(IDENTITY_NAME);
        if !fs.exists(&path).context("look for", &path)? {
            return Ok(None);
        }
        let bytes = whole_file::read(fs, &path, IDENTITY_BYTES_MAX)?;
        let text = String::from_utf8_lossy(&bytes);
        let field = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('=')).map(str::trim);
        let format = field("format").and_then(|format| format.parse().ok());
        if let Some(newer) = format.filter(|format| *format > FORMAT_VERSION) {
            return Err(StorageError::newer_store(&path, newer));
        }
        let parsed = format.and_then(|_| {
            let server = if field("server")? == STANDALONE { None } else { Some(field("server")?.parse().ok()?) };
            Some(Self {
                database: u64::from_str_radix(field("database")?, 16).ok()?,
                server,
                generation: field("generation")?.parse().ok()?,
            })
        });
        let problem = "found a damaged file, expected the lines format, database, server and generation";
        parsed
            .map(Some)
            .ok_or_else(|| StorageError::store_corrupt(&path, problem, "Correct it: version-2/paddock.store has the same numbers"))
    }

    pub(crate) fn write(&self, fs: &dyn FileSystem, dir: &Path) -> Result<(), StorageError> {
        let Self { database, server, generation } = self;
        let server = server.map_or_else(|| STANDALONE.to_owned(), |id| id.to_string());
        let text = format!("format={FORMAT_VERSION}\ndatabase={database:x}\nserver={server}\ngeneration={generation}\n");
        whole_file::write(fs, &dir.join(IDENTITY_NAME), text.as_bytes())
    }
}
