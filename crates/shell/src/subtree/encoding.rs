//! Converts a UTF-8 or UTF-16 file, with or without a byte order mark, to UTF-8.

use std::io::{self, Cursor, Read};

/// Bytes decoded at a time.
const CHUNK_BYTES: usize = 64 << 10;

/// Converts two bytes to a UTF-16 code unit.
type Unit = fn([u8; 2]) -> u16;

/// Returns a reader that yields UTF-8 without a byte order mark. UTF-16 without a mark is detected by a zero byte in its first character.
///
/// # Errors
/// When the first bytes cannot be read.
pub(super) fn utf_8<'a>(mut input: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut head = Vec::new();
    input.by_ref().take(3).read_to_end(&mut head)?;
    let (mark, unit): (usize, Option<Unit>) = match head[..] {
        [0xef, 0xbb, 0xbf] => (3, None),
        [0xff, 0xfe, ..] => (2, Some(u16::from_le_bytes)),
        [0xfe, 0xff, ..] => (2, Some(u16::from_be_bytes)),
        [1..=0xff, 0, ..] => (0, Some(u16::from_le_bytes)),
        [0, 1..=0xff, ..] => (0, Some(u16::from_be_bytes)),
        _ => (0, None),
    };
    let rest = Cursor::new(head.split_off(mark)).chain(input);
    Ok(match unit {
        None => Box::new(rest),
        Some(unit) => Box::new(Utf16 { input: rest, unit, bytes: Vec::new(), text: Cursor::default() }),
    })
}

/// A reader that turns UTF-16 into UTF-8.
struct Utf16<R> {
    input: R,
    unit: Unit,
    /// Bytes that do not form a complete character yet.
    bytes: Vec<u8>,
    text: Cursor<Vec<u8>>,
}

impl<R: Read> Utf16<R> {
    /// Decodes the next bytes; `true` at the end of the file.
    fn fill(&mut self) -> io::Result<bool> {
        let is_end = self.input.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut self.bytes)? == 0;
        let mut units: Vec<u16> = self.bytes.as_chunks().0.iter().copied().map(self.unit).collect();
        let is_torn = self.bytes.len() % 2 == 1;
        let is_half = matches!(units.last(), Some(0xd800..=0xdbff)) && !is_end;
        units.truncate(units.len() - usize::from(is_half));
        self.bytes.drain(..units.len() * 2);
        if is_end && is_torn {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the text is UTF-16 and ends in the middle of a character"));
        }
        let text: Result<String, _> = char::decode_utf16(units).collect();
        let text = text.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, format!("the text is not valid UTF-16: {error}")))?;
        self.text = Cursor::new(text.into_bytes());
        Ok(is_end)
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        // A chunk may end in the middle of a character, and so yield no text.
        while self.text.position() == self.text.get_ref().len() as u64 {
            if self.fill()? {
                break;
            }
        }
        self.text.read(out)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(bytes: &[u8]) -> io::Result<String> {
        let mut text = String::new();
        utf_8(bytes)?.read_to_string(&mut text)?;
        Ok(text)
    }

    #[test]
    fn all_encodings_give_the_same_text() {
        // Longer than a chunk, with a surrogate pair across its end.
        let text = format!("{{{}\u{1f600}\u{e4}\r\n}}", "x".repeat(CHUNK_BYTES / 2 - 2));
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            little.clone(),
            big.clone(),
            [b"\xff\xfe", &little[..]].concat(),
            [b"\xfe\xff", &big[..]].concat(),
        ] {
            assert!(decoded(&bytes).expect("is read") == text, "{:?}", &bytes[..4]);
        }
        assert_eq!(decoded(b"").expect("is read"), "");
        assert_eq!(decoded(b"{").expect("is read"), "{");
    }

    #[test]
    fn torn_utf_16_is_refused() {
        assert!(decoded(b"\xff\xfe{\0}").expect_err("torn").to_string().contains("middle of a character"));
        assert!(decoded(b"\xff\xfe\0\xd8}\0").expect_err("half a pair").to_string().contains("not valid UTF-16"));
    }
}
