//! Reads a whole file into memory, up to a limit. A wrong path may name a huge file, or a device or pipe that never ends.
//!
//! The limit applies to the bytes that arrive, because devices and pipes report no size. A longer file is an error, and is never truncated.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

use crate::size;

/// The limit for a file with settings, such as `zoo.cfg`.
pub const SETTINGS_BYTES_MAX: u64 = 1 << 20;
/// The limit for a file whose kind has no lower limit.
pub const FILE_BYTES_MAX: u64 = 64 << 20;

/// Reads `source` to its end.
///
/// # Errors
/// When reading fails, and with `FileTooLarge` if `source` has more than `bytes_max`.
pub fn read(source: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if source.take(bytes_max.saturating_add(1)).read_to_end(&mut bytes)? as u64 > bytes_max {
        let text = format!("it has more than {}. Check that the path names the right file", size::format(bytes_max));
        return Err(io::Error::new(ErrorKind::FileTooLarge, text));
    }
    Ok(bytes)
}

/// Like [`read`], for UTF-8.
///
/// # Errors
/// As for [`read`], and when the bytes are not UTF-8.
pub fn read_text(source: impl Read, bytes_max: u64) -> io::Result<String> {
    String::from_utf8(read(source, bytes_max)?).map_err(|_| io::Error::new(ErrorKind::InvalidData, "it is not valid UTF-8"))
}

/// [`std::fs::read`], up to [`FILE_BYTES_MAX`].
///
/// # Errors
/// As for [`read`].
pub fn read_file(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    read(File::open(path)?, FILE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_read_whole_or_not_at_all() {
        assert_eq!(read(&b"1234"[..], 4).expect("within the limit"), b"1234");
        assert_eq!(read(&b"12345"[..], 4).expect_err("too long").kind(), ErrorKind::FileTooLarge);
        assert!(read(io::repeat(0), SETTINGS_BYTES_MAX).expect_err("endless").to_string().contains("more than 1 MiB"));
    }
}
