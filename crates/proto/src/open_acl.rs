//! The open ACL, which nearly every znode has: all permissions for `world:anyone`. It is recognized by its bytes, which saves decoding each
//! field.

use std::borrow::Cow;

use jute::{Decode, DecodeError, Encode, Reader};

use super::perms;
use super::records::data::{Acl, Id};

/// One entry: all permissions for `world:anyone`.
const OPEN: &[u8; 27] = b"\0\0\0\x01\0\0\0\x1f\0\0\0\x05world\0\0\0\x06anyone";

/// The only entry of the open ACL.
#[inline]
#[must_use]
pub fn entry() -> Acl<'static> {
    Acl { perms: perms::ALL, id: Id { scheme: Some(Cow::Borrowed("world")), id: Some(Cow::Borrowed("anyone")) } }
}

/// Decodes any ACL from the front of the remaining bytes; the open one is the fast case.
///
/// # Errors
/// When the bytes are not an ACL.
#[inline]
pub fn decode<'a>(reader: &mut Reader<'a>) -> Result<Option<Vec<Acl<'a>>>, DecodeError> {
    if !reader.rest().starts_with(OPEN) {
        return Decode::decode(reader);
    }
    reader.read_array::<{ OPEN.len() }>()?;
    Ok(Some(vec![entry()]))
}

/// Appends any ACL; the open one is the fast case.
pub(crate) fn encode(acl: &Option<Vec<Acl<'_>>>, out: &mut Vec<u8>) {
    match acl.as_deref() {
        Some([Acl { perms: perms::ALL, id: Id { scheme: Some(scheme), id: Some(id) } }]) if scheme == "world" && id == "anyone" => {
            out.extend_from_slice(OPEN);
        }
        _ => acl.encode(out),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(perms: i32, scheme: &'static str, id: Option<&'static str>) -> Option<Vec<Acl<'static>>> {
        Some(vec![Acl { perms, id: Id { scheme: Some(scheme.into()), id: id.map(Into::into) } }])
    }

    #[test]
    fn the_fast_path_matches_the_generic_encoding() {
        let twice = acl(31, "world", Some("anyone")).map(|acl| [&acl[..], &acl[..]].concat());
        let others =
            [acl(30, "world", Some("anyone")), acl(31, "world", Some("anyone2")), acl(31, "world", None), None, Some(vec![]), twice];
        for acl in [acl(31, "world", Some("anyone"))].into_iter().chain(others) {
            let mut out = Vec::new();
            encode(&acl, &mut out);
            assert_eq!(out, acl.to_vec());
            out.push(7);
            let mut reader = Reader::new(&out);
            assert_eq!((decode(&mut reader), reader.rest()), (Ok(acl), &[7][..]));
        }
        assert!(decode(&mut Reader::new(&OPEN[..20])).is_err());
    }
}
