//! What backups and archives in an object store have in common: their locations, the client's limits, and the compression of objects.

use std::io::{Read, Write};
use std::path::Path;
use std::sync::Once;
use std::time::Duration;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use paddock_objects::{FORMS, Limits, Objects};

use crate::commands::outcome::{BackupError, Result};

/// The maximum size of an object, compressed or not. It allows for a txn far above any usual `jute.maxbuffer`.
pub(crate) const OBJECT_BYTES_MAX: usize = 256 << 20;
/// Larger files are stored in parts of this size, so that memory use does not grow with the tree.
pub(crate) const PART_BYTES: u64 = 8 << 20;
/// The limits of a command that runs once. It retries for a long time, because a failed backup or restore must start over.
pub(crate) const COMMAND_LIMITS: Limits = Limits { patience: Duration::from_secs(180), bytes_max: OBJECT_BYTES_MAX, notice };

fn notice(why: &str) {
    static ONCE: Once = Once::new();
    let seconds = COMMAND_LIMITS.patience.as_secs();
    ONCE.call_once(|| crate::console::message(format_args!("paddock: {why}. Each request is retried for up to {seconds} s")));
}

impl From<paddock_objects::Error> for BackupError {
    fn from(error: paddock_objects::Error) -> Self {
        match error {
            paddock_objects::Error::Unavailable(text) => Self::Unavailable(text),
            paddock_objects::Error::Refused(text) => Self::Other(text),
        }
    }
}

/// Whether an argument is meant as a URL, even if it lacks a slash. As a path, it would name a local directory such as `s3:`.
pub(crate) fn is_url(text: &str) -> bool {
    let Some((scheme, rest)) = text.split_once(':') else { return false };
    let is_scheme = scheme.starts_with(|c: char| c.is_ascii_alphabetic()) && scheme.chars().all(|c| c.is_ascii_alphanumeric() || c == '+');
    is_scheme && (rest.starts_with('/') || ["s3", "gs", "az"].iter().any(|store| scheme.eq_ignore_ascii_case(store)))
}

/// Whether a location is not a local path.
pub(super) fn is_remote(location: &Path) -> bool {
    let text = location.to_string_lossy();
    is_url(&text) || (text.contains("://") && !text.starts_with(['/', '.']))
}

/// Creates the client for `location` without sending a request. Returns `None` if the location is a local path.
pub(crate) fn client(location: &Path, limits: Limits) -> Result<Option<Objects>> {
    if !is_remote(location) {
        return Ok(None);
    }
    let text = location.to_string_lossy();
    if !text.contains("://") {
        return Err(BackupError::Arguments(format!("the location must be a directory, {FORMS}")));
    }
    let environment = std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    Objects::new(&text, environment, limits).map(Some).map_err(BackupError::Arguments)
}

pub(crate) fn compress(pieces: &[&[u8]]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    pieces.iter().try_for_each(|piece| encoder.write_all(piece)).and_then(|()| encoder.finish()).expect("memory takes everything")
}

pub(crate) fn decompress(object: &[u8]) -> std::result::Result<Vec<u8>, String> {
    let mut content = Vec::new();
    GzDecoder::new(object).take(OBJECT_BYTES_MAX as u64).read_to_end(&mut content).map_err(|error| error.to_string())?;
    if content.len() < OBJECT_BYTES_MAX { Ok(content) } else { Err("it exceeds the maximum size of an object".to_owned()) }
}
