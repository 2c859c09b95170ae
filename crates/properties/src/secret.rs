//! Reads the files that hold passwords and other credentials, so that a secret is the same whichever editor has saved it.
//!
//! Spaces are kept, because they can be part of a password. The caller opens the file, because it knows whose permissions apply.

use std::io::{self, Read};

use paddock_console::size;

use crate::encoding;

const BYTES_MAX: u64 = 1 << 20;

/// Returns the text of a file in UTF-8 or UTF-16, without byte order marks, and with a line feed for each line end.
///
/// # Errors
/// When the file cannot be read, is too large, or has another encoding.
pub fn read_lines(file: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    if file.take(BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > BYTES_MAX {
        return Err(io::Error::other(format!("it has over {}, which is too much for a secret", size::format(BYTES_MAX))));
    }
    let text = String::from_utf8(encoding::decode(&bytes)).map_err(|_| io::Error::other("it is not UTF-8; save it in that encoding"))?;
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

/// Like [`read_lines`], without the final line ends.
///
/// # Errors
/// As for [`read_lines`].
pub fn read(file: impl Read) -> io::Result<String> {
    read_lines(file).map(|text| text.trim_end_matches('\n').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_does_not_depend_on_the_editor() {
        const SECRET: &str = " pä\\ß ${x} ";
        for end in ["", "\n", "\r\n", "\r", "\r\n\r\n"] {
            let marked = format!("\u{feff}{SECRET}{end}");
            let wide = |unit: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(unit).collect::<Vec<u8>>();
            for bytes in [format!("{SECRET}{end}").into(), marked.clone().into(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
                assert_eq!(read(&bytes[..]).expect("text"), SECRET, "{bytes:?}");
            }
        }
        assert_eq!(read(&b"one\r\ntwo\r\n"[..]).expect("text"), "one\ntwo");
    }

    #[test]
    fn an_endless_file_or_another_encoding_is_an_error() {
        assert!(read(io::repeat(0)).is_err_and(|error| error.to_string().contains("too much for a secret")));
        assert!(read(&b"p\xe4ss"[..]).is_err_and(|error| error.to_string().contains("not UTF-8")));
    }
}
