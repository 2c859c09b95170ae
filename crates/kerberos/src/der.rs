//! The form of ASN.1 that Kerberos uses: sequences whose fields have explicit numbers.

use paddock_tls::asn1::{BIT_STRING, CONTEXT, INTEGER, OCTET_STRING, Reader, SEQUENCE, encode};

use crate::clock;

/// The constructed tag `[APPLICATION 0]`; add `n` for `[APPLICATION n]`.
pub(crate) const APPLICATION: u8 = 0x60;
const GENERALIZED_TIME: u8 = 0x18;
const GENERAL_STRING: u8 = 0x1b;

/// The fields of a sequence. Methods return `None` for a field that is absent or malformed.
#[derive(Clone, Copy)]
pub(crate) struct Fields<'a>(Reader<'a>);

impl<'a> Fields<'a> {
    /// The sequence under the tag `[APPLICATION kind]`.
    pub(crate) fn message(kind: u8, bytes: &'a [u8]) -> Option<Self> {
        Reader(bytes).enter(APPLICATION + kind)?.sequence().map(Self)
    }

    /// The members of a sequence of sequences, up to the first that is malformed.
    pub(crate) fn list(bytes: &'a [u8]) -> impl Iterator<Item = Self> {
        let mut members = Reader(bytes).sequence();
        std::iter::from_fn(move || members.as_mut()?.sequence().map(Self))
    }

    pub(crate) fn encoded(mut self, number: u8) -> Option<&'a [u8]> {
        std::iter::from_fn(|| self.0.any()).find(|field| field.tag == CONTEXT + number).map(|field| field.content)
    }

    /// `Some(None)` if the field is absent, `None` if `read` fails on it.
    pub(crate) fn optional<T>(self, number: u8, read: fn(Self, u8) -> Option<T>) -> Option<Option<T>> {
        if self.encoded(number).is_some() { read(self, number).map(Some) } else { Some(None) }
    }

    fn content(self, number: u8, tag: u8) -> Option<&'a [u8]> {
        Reader(self.encoded(number)?).content(tag)
    }

    pub(crate) fn fields(self, number: u8) -> Option<Self> {
        self.content(number, SEQUENCE).map(|content| Self(Reader(content)))
    }

    pub(crate) fn integer(self, number: u8) -> Option<i64> {
        let (first, rest) = self.content(number, INTEGER).filter(|digits| digits.len() <= 8)?.split_first()?;
        Some(rest.iter().fold(i64::from(first.cast_signed()), |sum, digit| sum << 8 | i64::from(*digit)))
    }

    pub(crate) fn octets(self, number: u8) -> Option<&'a [u8]> {
        self.content(number, OCTET_STRING)
    }

    pub(crate) fn string(self, number: u8) -> Option<String> {
        String::from_utf8(self.content(number, GENERAL_STRING)?.to_vec()).ok()
    }

    pub(crate) fn strings(self, number: u8) -> Option<Vec<String>> {
        let mut members = self.fields(number)?.0;
        let mut strings = Vec::new();
        while !members.is_empty() {
            strings.push(String::from_utf8(members.content(GENERAL_STRING)?.to_vec()).ok()?);
        }
        Some(strings)
    }

    pub(crate) fn time(self, number: u8) -> Option<i64> {
        Reader(self.encoded(number)?).time()
    }

    pub(crate) fn flags(self, number: u8) -> Option<u32> {
        let bits = self.content(number, BIT_STRING)?.get(1..)?;
        Some(u32::from_be_bytes(std::array::from_fn(|at| bits.get(at).copied().unwrap_or(0))))
    }
}

/// The mask of a flag; ASN.1 counts from the highest bit.
pub(crate) const fn flag(number: u32) -> u32 {
    1 << (31 - number)
}

pub(crate) fn list(members: &[Vec<u8>]) -> Vec<u8> {
    encode(SEQUENCE, &[&members.concat()])
}

/// Encodes a sequence of numbered fields, omitting those whose encoding is empty.
pub(crate) fn sequence(fields: &[(u8, Vec<u8>)]) -> Vec<u8> {
    let present = fields.iter().filter(|(_, value)| !value.is_empty());
    list(&present.map(|(number, value)| encode(CONTEXT + number, &[value])).collect::<Vec<_>>())
}

pub(crate) fn message(kind: u8, fields: &[(u8, Vec<u8>)]) -> Vec<u8> {
    encode(APPLICATION + kind, &[&sequence(fields)])
}

pub(crate) fn integer(value: i64) -> Vec<u8> {
    let sign_bits = value.leading_zeros().max(value.leading_ones()) as usize;
    encode(INTEGER, &[&value.to_be_bytes()[(sign_bits - 1) / 8..]])
}

pub(crate) fn octets(bytes: &[u8]) -> Vec<u8> {
    encode(OCTET_STRING, &[bytes])
}

pub(crate) fn string(text: &str) -> Vec<u8> {
    encode(GENERAL_STRING, &[text.as_bytes()])
}

pub(crate) fn time(seconds: i64) -> Vec<u8> {
    encode(GENERALIZED_TIME, &[clock::text(seconds).replace(['-', 'T', ':'], "").as_bytes()])
}

pub(crate) fn flags(bits: u32) -> Vec<u8> {
    encode(BIT_STRING, &[&[0], &bits.to_be_bytes()])
}
