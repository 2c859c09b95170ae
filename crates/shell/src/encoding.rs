//! Converts a UTF-8 or UTF-16 file, with or without a byte order mark, to UTF-8.

use std::io::{self, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// Bytes decoded at a time.
const CHUNK_BYTES: usize = 64 << 10;

/// The encoding and the length of the byte order mark. UTF-16 without a mark is detected by a zero byte in its first character.
fn detect(head: &[u8]) -> (&'static Encoding, usize) {
    Encoding::for_bom(head).unwrap_or(match head {
        [1..=0xff, 0, ..] => (UTF_16LE, 0),
        [0, 1..=0xff, ..] => (UTF_16BE, 0),
        _ => (UTF_8, 0),
    })
}

/// Whether a file with these first bytes is UTF-16.
pub(crate) fn is_utf_16(head: &[u8]) -> bool {
    detect(head).0 != UTF_8
}

/// Returns a reader that yields UTF-8 without a byte order mark.
///
/// # Errors
/// When the first bytes cannot be read.
pub(crate) fn utf_8<'a>(mut input: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut head = Vec::new();
    input.by_ref().take(3).read_to_end(&mut head)?;
    let (encoding, mark) = detect(&head);
    let rest = Cursor::new(head.split_off(mark)).chain(input);
    if encoding == UTF_8 {
        return Ok(Box::new(rest));
    }
    Ok(Box::new(Utf16 { input: rest, decoder: Some(encoding.new_decoder_without_bom_handling()), text: Cursor::default() }))
}

/// A reader that turns UTF-16 into UTF-8. Malformed text is an error, because a replacement character would change a znode's data.
struct Utf16<R> {
    input: R,
    /// `None` after the end of the file.
    decoder: Option<Decoder>,
    text: Cursor<String>,
}

impl<R: Read> Utf16<R> {
    /// Decodes the next bytes; `true` at the end of the file.
    fn fill(&mut self) -> io::Result<bool> {
        let Some(decoder) = &mut self.decoder else { return Ok(true) };
        let mut bytes = Vec::new();
        let is_end = self.input.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut bytes)? == 0;
        let mut text = String::with_capacity(decoder.max_utf8_buffer_length_without_replacement(bytes.len()).expect("a chunk is small"));
        let (result, _) = decoder.decode_to_string_without_replacement(&bytes, &mut text, is_end);
        self.decoder.take_if(|_| is_end);
        if result != DecoderResult::InputEmpty {
            let problem =
                if is_end { "is UTF-16 and ends in the middle of a character" } else { "is not valid UTF-16: unpaired surrogate found" };
            return Err(io::Error::new(io::ErrorKind::InvalidData, format!("the text {problem}")));
        }
        self.text = Cursor::new(text);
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
