//! Identities of the client of a forwarded request, in their encoded form: only the leader decodes them.

use std::borrow::Cow;

use bytes::Bytes;
use jute::{DecodeError, Reader, writer};

/// A client's (scheme, id) pairs, encoded as a non-null jute vector of `Id`. Values are compared by their bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthInfo(Bytes);

impl AuthInfo {
    /// No identities.
    #[must_use]
    pub(crate) fn none() -> Self {
        Self(Bytes::from_static(&[0; 4]))
    }

    /// Encodes the given (scheme, id) pairs.
    #[must_use]
    pub fn of<'a>(ids: impl ExactSizeIterator<Item = (&'a str, &'a str)>) -> Self {
        let mut bytes = Vec::with_capacity(64);
        writer::write_int(&mut bytes, ids.len() as i32);
        for (scheme, id) in ids {
            writer::write_ustring(&mut bytes, Some(scheme));
            writer::write_ustring(&mut bytes, Some(id));
        }
        Self(bytes.into())
    }

    /// Reads the pairs at the position of `reader`. Returns `None` for a null vector, and an error for truncated or invalid data.
    pub(super) fn read(frame: &Bytes, reader: &mut Reader<'_>) -> Result<Option<Self>, DecodeError> {
        let start = reader.position();
        let count = reader.read_int()?;
        for _ in 0..2 * i64::from(count) {
            reader.read_buffer()?;
        }
        // Any other negative count is an empty vector, as in Java.
        Ok(match count {
            -1 => None,
            ..=0 => Some(Self::none()),
            _ => Some(Self(frame.slice(start..reader.position()))),
        })
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    pub(in crate::zab) fn content_bytes(&self) -> usize {
        self.0.len()
    }

    /// Copies the bytes into their own allocation, so that they do not keep a whole receive buffer alive.
    #[must_use]
    pub(crate) fn detached(&self) -> Self {
        Self(Bytes::copy_from_slice(&self.0))
    }

    /// Decodes the (scheme, id) pairs. A null string becomes an empty one.
    pub(crate) fn ids(&self) -> impl Iterator<Item = (Cow<'_, str>, Cow<'_, str>)> {
        let mut reader = Reader::new(&self.0);
        let count = reader.read_int().unwrap_or(0);
        (0..count).map_while(move |_| {
            let scheme = reader.read_ustring().ok()?;
            Some((scheme.unwrap_or_default(), reader.read_ustring().ok()?.unwrap_or_default()))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(authinfo: &AuthInfo) -> Vec<(String, String)> {
        authinfo.ids().map(|(scheme, id)| (scheme.into_owned(), id.into_owned())).collect()
    }

    #[test]
    fn pairs_round_trip() {
        let pairs = [("ip", "::1"), ("digest", "bób:x")];
        let expected = pairs.map(|(scheme, id)| (scheme.to_owned(), id.to_owned()));
        assert_eq!(texts(&AuthInfo::of(pairs.into_iter())), expected);
        assert_eq!(AuthInfo::of([].into_iter()), AuthInfo::none());
        assert!(texts(&AuthInfo::none()).is_empty());
    }

    #[test]
    fn null_decodes_as_none_and_truncated_data_is_an_error() {
        let read = |bytes: &'static [u8]| AuthInfo::read(&Bytes::from_static(bytes), &mut Reader::new(bytes));
        assert_eq!(read(&[255; 4]), Ok(None));
        assert_eq!(read(&[255, 255, 255, 254]), Ok(Some(AuthInfo::none())));
        let null_scheme = read(b"\0\0\0\x01\xff\xff\xff\xff\0\0\0\x01x").expect("well formed").expect("one pair");
        assert_eq!(texts(&null_scheme), [(String::new(), "x".to_owned())]);
        assert!(read(b"\0\0\0\x01\xff\xff\xff\xff\0\0\0\x02x").is_err());
        assert!(read(b"\x7f\xff\xff\xff\xff\xff\xff\xff").is_err());
    }
}
