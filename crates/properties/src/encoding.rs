//! Detects and decodes the encodings in which editors save text files.

use std::borrow::Cow;

/// A byte-order mark in UTF-8.
const MARK: &[u8] = b"\xef\xbb\xbf";

/// The bytes of a file without byte-order marks. UTF-16 with a mark becomes UTF-8, so that a file means the same in both encodings.
///
/// Byte order marks are removed from the start of every line, because files are often concatenated. NUL bytes are also removed: they can
/// pad a file after a power failure, and accompany each ASCII character in UTF-16 without a mark.
pub fn decode(bytes: &[u8]) -> Vec<u8> {
    let text = match bytes {
        [0xff, 0xfe, units @ ..] => Cow::Owned(utf_16(units, u16::from_le_bytes)),
        [0xfe, 0xff, units @ ..] => Cow::Owned(utf_16(units, u16::from_be_bytes)),
        _ => Cow::Borrowed(bytes),
    };
    let text: Vec<u8> = text.iter().copied().filter(|byte| *byte != 0).collect();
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

fn utf_16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Vec<u8> {
    let units = bytes.as_chunks().0.iter().copied().map(unit);
    char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)).collect::<String>().into_bytes()
}
