//! Detects and decodes the encodings in which editors save text files.

use encoding_rs::{Encoding, UTF_8};

/// A byte-order mark in UTF-8.
const MARK: &[u8] = b"\xef\xbb\xbf";

/// The bytes of a file without byte-order marks. UTF-16 with a mark becomes UTF-8, so that a file means the same in both encodings.
///
/// Byte order marks are removed from the start of every line, because files are often concatenated. NUL bytes are also removed: they can
/// pad a file after a power failure, and accompany each ASCII character in UTF-16 without a mark.
pub fn decode(bytes: &[u8]) -> Vec<u8> {
    let decoded = match Encoding::for_bom(bytes) {
        // An odd last byte is dropped, such as the newline that `echo >> FILE` appends.
        Some((encoding, _)) if encoding != UTF_8 => Some(encoding.decode_with_bom_removal(&bytes[..bytes.len() & !1]).0),
        _ => None,
    };
    let text: Vec<u8> = decoded.as_deref().map_or(bytes, str::as_bytes).iter().copied().filter(|byte| *byte != 0).collect();
    let mut clean = Vec::with_capacity(text.len());
    let mut rest = &text[..];
    while let Some((&byte, following)) = rest.split_first() {
        let begins_line = clean.last().is_none_or(|last| matches!(last, b'\n' | b'\r'));
        if let Some(unmarked) = rest.strip_prefix(MARK).filter(|_| begins_line) {
            rest = unmarked;
        } else {
            clean.push(byte);
            rest = following;
        }
    }
    clean
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_text_is_still_decoded() {
        assert_eq!(decode(b"\xff\xfea\0\n"), b"a");
        assert_eq!(decode(b"\xfe\xff\xd8\0\0a"), "\u{fffd}a".as_bytes());
        assert_eq!(decode(b"\xef\xbb\xbf\xe4"), b"\xe4", "ISO 8859-1 after a mark of UTF-8");
    }
}
