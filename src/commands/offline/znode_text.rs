//! Data, ACLs and owners of znodes as text.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::printer::one_line;
use crate::notation::acl_entry;
use crate::proto::records::data::Acl;
use crate::tree::stat::{OwnerKind, OwnerRules};

/// The entries of an ACL.
#[must_use]
pub(super) fn acl(acl: Option<&[Acl<'_>]>) -> Vec<String> {
    acl.unwrap_or_default().iter().map(|acl| acl_entry(acl.perms, acl.id.scheme.as_deref(), acl.id.id.as_deref())).collect()
}

/// Formats data as one line: quoted if it is valid UTF-8, and as Base64 otherwise.
#[must_use]
pub(super) fn data(data: Option<&[u8]>) -> String {
    match (data, data.map(std::str::from_utf8)) {
        (_, Some(Ok(text))) => format!("\"{}\"", one_line(text)),
        (Some(bytes), _) => format!("base64 {}", STANDARD.encode(bytes)),
        (None, _) => "null".to_owned(),
    }
}

/// Derives a znode's kind from its owner field. TTL znodes are recognized regardless of the server's settings.
#[must_use]
pub(super) fn kind(owner: i64) -> OwnerKind {
    OwnerRules { extended_types: true, ..OwnerRules::default() }.kind(owner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::path::is_within;

    #[test]
    fn a_shared_name_prefix_does_not_make_a_descendant() {
        for (path, top, expected) in
            [("/a/b", "/a", true), ("/a", "/a", true), ("/ab", "/a", false), ("", "/", true), ("/a", "/", true), ("/a", "/a/b", false)]
        {
            assert_eq!(is_within(path, top), expected, "{path} in {top}");
        }
    }

    #[test]
    fn data_is_text_or_base64() {
        assert_eq!(data(Some(b"a\x1b\n")), "\"a\\u{1b}\\n\"");
        assert_eq!(data(Some(b"\xff")), "base64 /w==");
        assert_eq!(data(None), "null");
    }
}
