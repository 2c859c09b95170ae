//! Reads the lines of standard input without the line editor: a script, or what a user types on a plain terminal.

use std::io::{self, BufRead, BufReader, Read};

use super::encoding;

/// Maximum length of a line: a znode's data has a megabyte at most, unless servers are configured otherwise.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// The lines of standard input.
pub(crate) struct InputLines {
    /// The decoder for a UTF-16 script. Other input has no buffer of its own, because `import` may read the rest of it.
    decoded: Option<BufReader<Box<dyn Read>>>,
}

impl InputLines {
    /// Prepares to read. For a script, this waits for the first bytes, which show the encoding.
    ///
    /// # Errors
    /// When standard input cannot be read.
    pub(crate) fn open(is_script: bool) -> io::Result<Self> {
        let is_utf_16 = is_script && encoding::is_utf_16(io::stdin().lock().fill_buf()?);
        let decoded = is_utf_16.then(|| encoding::utf_8(io::stdin())).transpose()?;
        Ok(Self { decoded: decoded.map(BufReader::new) })
    }

    /// Returns the next line without a byte order mark or line feed, or `None` at the end of the input.
    ///
    /// # Errors
    /// When standard input cannot be read, or the line is too long.
    pub(crate) fn read(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut line = Vec::new();
        let length = match &mut self.decoded {
            Some(decoded) => decoded.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?,
            None => io::stdin().lock().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?,
        };
        if length as u64 == LINE_BYTES_MAX {
            return Err(io::Error::other(format!("a line has more than {LINE_BYTES_MAX} bytes")));
        }
        line.pop_if(|byte| *byte == b'\n');
        Ok((length > 0).then(|| line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&line).to_vec()))
    }
}
