//! Reads and writes ASN.1 elements (X.690). The reader accepts BER, which Bouncy Castle and NSS use for PKCS#12, and the writer produces
//! DER. The Kerberos crate also uses this module, including its clock and its cursor for other binary formats.

use data_encoding::{HEXLOWER, HEXLOWER_PERMISSIVE};
use jiff::civil::DateTime;
use jiff::tz::Offset;

/// The tag of a BOOLEAN.
pub(crate) const BOOLEAN: u8 = 0x01;
/// The tag of an INTEGER.
pub const INTEGER: u8 = 0x02;
/// The tag of a BIT STRING.
pub const BIT_STRING: u8 = 0x03;
/// The tag of an OCTET STRING.
pub const OCTET_STRING: u8 = 0x04;
/// The tag of an OBJECT IDENTIFIER.
pub(crate) const OID: u8 = 0x06;
/// The tag of a SEQUENCE.
pub const SEQUENCE: u8 = 0x30;
/// The tag of a SET.
pub(crate) const SET: u8 = 0x31;
/// The constructed tag `[0]`; add `n` for `[n]`.
pub const CONTEXT: u8 = 0xa0;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const CONSTRUCTED: u8 = 0x20;

/// The maximum nesting of indefinite-length elements, which are parsed recursively.
const DEPTH_MAX: usize = 16;

/// One encoded value.
#[derive(Clone, Copy, Debug)]
pub struct Element<'a> {
    /// The identifier octet.
    pub tag: u8,
    /// The bytes after the length.
    pub content: &'a [u8],
    /// Tag, length and content.
    pub(crate) encoded: &'a [u8],
}

/// The elements that are still to be read. Methods return `None` for malformed input.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    /// Whether all elements have been read.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads the next element, whatever its tag.
    pub fn any(&mut self) -> Option<Element<'a>> {
        self.at_depth(0)
    }

    fn at_depth(&mut self, depth: usize) -> Option<Element<'a>> {
        let (&[tag, length], rest) = self.0.split_first_chunk()?;
        let (content, rest) = match length {
            _ if tag & 0x1f == 0x1f => return None,
            0..0x80 => rest.split_at_checked(length.into())?,
            0x80 if tag & CONSTRUCTED != 0 && depth < DEPTH_MAX => {
                let mut inner = Reader(rest);
                while !inner.0.starts_with(&[0, 0]) {
                    inner.at_depth(depth + 1)?;
                }
                (&rest[..rest.len() - inner.0.len()], &inner.0[2..])
            }
            0x81..=0x84 => {
                let (digits, rest) = rest.split_at_checked((length & 0x7f).into())?;
                rest.split_at_checked(digits.iter().fold(0, |sum, &digit| sum << 8 | usize::from(digit)))?
            }
            _ => return None,
        };
        let encoded = &self.0[..self.0.len() - rest.len()];
        self.0 = rest;
        Some(Element { tag, content, encoded })
    }

    /// Reads the next element if it has `tag`. Otherwise consumes nothing, so that callers can use it for optional fields.
    pub(crate) fn take(&mut self, tag: u8) -> Option<Element<'a>> {
        if self.0.first() == Some(&tag) { self.any() } else { None }
    }

    /// Reads the content of the next element, which must have this tag.
    pub fn content(&mut self, tag: u8) -> Option<&'a [u8]> {
        Some(self.take(tag)?.content)
    }

    /// Like [`Self::content`], but returns a reader of the nested elements.
    pub fn enter(&mut self, tag: u8) -> Option<Self> {
        self.content(tag).map(Reader)
    }

    /// Returns a reader of the elements in the next SEQUENCE.
    pub fn sequence(&mut self) -> Option<Self> {
        self.enter(SEQUENCE)
    }

    /// Reads a sequence that starts with an object identifier. Returns the identifier in dotted form, and a reader for the rest.
    pub(crate) fn identified(&mut self) -> Option<(String, Self)> {
        let mut inner = self.sequence()?;
        Some((inner.oid()?, inner))
    }

    /// An object identifier in dotted form.
    pub(crate) fn oid(&mut self) -> Option<String> {
        let digits = self.content(OID).filter(|digits| digits.len() <= 128 && digits.last().is_some_and(|last| *last < 0x80))?;
        let mut text = String::new();
        for arc in digits.split_inclusive(|digit| *digit < 0x80) {
            let value = arc.iter().try_fold(0u128, |sum, digit| Some(sum.checked_mul(128)? | u128::from(digit & 0x7f)))?;
            let first = (value / 40).min(2);
            text += &if text.is_empty() { format!("{first}.{}", value - 40 * first) } else { format!(".{value}") };
        }
        Some(text)
    }

    /// Reads an optional boolean with `tag`, which defaults to false.
    pub(crate) fn flag(&mut self, tag: u8) -> bool {
        self.content(tag).is_some_and(|value| value != [0])
    }

    /// Reads an INTEGER.
    pub(crate) fn number(&mut self) -> Option<u32> {
        self.number_with(INTEGER)
    }

    /// Reads an integer that has this tag.
    pub(crate) fn number_with(&mut self, tag: u8) -> Option<u32> {
        self.content(tag)?.iter().try_fold(0u32, |sum, &digit| Some(sum.checked_mul(256)? | u32::from(digit)))
    }

    /// Reads an octet string with any tag, and joins its segments if it uses BER's constructed encoding.
    pub(crate) fn octets(&mut self) -> Option<Vec<u8>> {
        let element = self.any()?;
        if element.tag & CONSTRUCTED == 0 {
            return Some(element.content.to_vec());
        }
        let mut pieces = Reader(element.content);
        let mut bytes = Vec::new();
        while !pieces.is_empty() {
            bytes.extend(pieces.content(OCTET_STRING)?);
        }
        Some(bytes)
    }

    /// Reads a time (RFC 5280, section 4.1.2.5) as Unix seconds.
    pub fn time(&mut self) -> Option<i64> {
        let text = match self.content(UTC_TIME) {
            Some(short) => [if *short.first()? < b'5' { b"20" } else { b"19" }, short].concat(),
            None => self.content(GENERALIZED_TIME)?.to_vec(),
        };
        let digits = text.strip_suffix(b"Z").filter(|digits| digits.len() == 14 && digits.iter().all(u8::is_ascii_digit))?;
        let pair = |at: usize| ((digits[at] - b'0') * 10 + (digits[at + 1] - b'0')).cast_signed();
        let time = DateTime::new(i16::from(pair(0)) * 100 + i16::from(pair(2)), pair(4), pair(6), pair(8), pair(10), pair(12), 0).ok()?;
        // 9999-12-31, which stands for "never", is beyond jiff's last timestamp.
        Some(Offset::UTC.to_timestamp(time).unwrap_or(jiff::Timestamp::MAX).as_second())
    }
}

/// Encodes an element with `tag` whose content is the concatenation of `parts`.
pub fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let mut bytes = vec![tag];
    if let Ok(short @ 0..0x80) = u8::try_from(content.len()) {
        bytes.push(short);
    } else {
        let digits: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|&digit| digit == 0).collect();
        bytes.push(0x80 | digits.len() as u8);
        bytes.extend(digits);
    }
    bytes.extend(content);
    bytes
}

/// Encodes bytes as hexadecimal digits.
pub fn hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(bytes)
}

/// Decodes hexadecimal digits.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()
}

/// The current time in Unix seconds.
pub fn now() -> i64 {
    jiff::Timestamp::now().as_second()
}

/// Formats Unix seconds as an RFC 3339 timestamp in UTC.
pub fn date(seconds: i64) -> String {
    jiff::Timestamp::from_second(seconds).map_or_else(|_| seconds.to_string(), |time| time.to_string())
}

/// The bytes of a JKS file, keytab or ticket cache that are still to be read. Methods return `None` if too few are left.
pub struct Cursor<'a>(pub &'a [u8]);

impl<'a> Cursor<'a> {
    /// The next `length` bytes.
    pub fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    /// Reads a big-endian number of `width` bytes. `width` must be at most 4.
    pub fn number(&mut self, width: usize) -> Option<u32> {
        Some(self.take(width)?.iter().fold(0, |sum, digit| sum << 8 | u32::from(*digit)))
    }

    /// Reads a byte string with a length prefix of `width` bytes.
    pub fn counted(&mut self, width: usize) -> Option<&'a [u8]> {
        let length = self.number(width)?;
        self.take(length as usize)
    }
}
