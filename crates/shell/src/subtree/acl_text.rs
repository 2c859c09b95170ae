//! Text of an ACL entry, `scheme:id:perms`, as in zkCli.

use paddock_console::notation::{acl_entry, parse_perms};
use paddock_proto::records::data::{Acl, Id};

/// Formats an entry. If it has bits other than the five known permissions, the permissions are written as a number.
pub(super) fn entry(acl: &Acl<'_>) -> String {
    acl_entry(acl.perms, acl.id.scheme.as_deref(), acl.id.id.as_deref())
}

/// Parses an entry. The id may contain colons.
///
/// # Errors
/// When the entry is malformed.
pub(super) fn parse(text: &str) -> Result<Acl<'static>, String> {
    let bad = |why: &str| format!("ACL entry {text:?}: {why}; expected an entry such as world:anyone:cdrwa");
    let (scheme, rest) = text.split_once(':').ok_or_else(|| bad("a scheme is missing"))?;
    let (id, letters) = rest.rsplit_once(':').ok_or_else(|| bad("an entry needs three parts: scheme, id and permissions"))?;
    let perms = letters.parse().ok().or_else(|| parse_perms(letters).ok());
    let perms = perms.ok_or_else(|| bad("the permissions must be letters of cdrwa: create, delete, read, write, admin"))?;
    match (scheme, id) {
        ("", _) => Err(bad("a scheme is missing")),
        ("world", id) if id != "anyone" => Err(bad("the only id of scheme world is anyone")),
        ("digest", id) if id.split_once(':').is_none_or(|(_, hash)| hash.is_empty() || hash.contains(':')) => {
            Err(bad("the id of scheme digest is a user and the hash of the password, as in digest:user:hash:cdrwa"))
        }
        _ => Ok(Acl { perms, id: Id { scheme: Some(scheme.to_owned().into()), id: Some(id.to_owned().into()) } }),
    }
}

/// Formats an ACL as comma-separated entries.
pub(super) fn list(acl: &[Acl<'_>]) -> String {
    acl.iter().map(entry).collect::<Vec<_>>().join(",")
}

/// Whether the ACL `stored` already matches `wanted`. Masked password hashes are not compared.
pub(super) fn is_same(stored: &[Acl<'_>], wanted: &[Acl<'_>]) -> bool {
    let user = |acl: &Acl<'_>| acl.id.id.as_deref().and_then(|id| id.split_once(':')).map(|(user, _)| user.to_owned());
    let is_alike = |(one, other): (&Acl<'_>, &Acl<'_>)| {
        one == other
            || ((is_masked(one) || is_masked(other))
                && (one.perms, &one.id.scheme, user(one)) == (other.perms, &other.id.scheme, user(other)))
    };
    if !wanted.iter().any(is_auth) {
        return stored.len() == wanted.len() && stored.iter().zip(wanted).all(is_alike);
    }
    // The server expands an `auth` entry to the session's identities, which are unknown here. Any authenticated identity matches it.
    let is_authenticated = |acl: &Acl<'_>| !matches!(acl.id.scheme.as_deref(), Some("world" | "ip"));
    let fits =
        |one: &Acl<'_>, entry: &Acl<'_>| is_alike((one, entry)) || (is_auth(entry) && one.perms == entry.perms && is_authenticated(one));
    stored.iter().all(|one| wanted.iter().any(|entry| fits(one, entry)))
        && wanted.iter().all(|entry| stored.iter().any(|one| fits(one, entry)))
}

/// Whether the entry stands for the identities of the session that sets the ACL.
pub(super) fn is_auth(acl: &Acl<'_>) -> bool {
    acl.id.scheme.as_deref() == Some("auth")
}

/// Whether the server has masked the password hash, which it reveals only to clients with admin permission on the znode.
pub(super) fn is_masked(acl: &Acl<'_>) -> bool {
    acl.id.scheme.as_deref() == Some("digest") && acl.id.id.as_deref().is_some_and(|id| id.ends_with(":x"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_round_trip_as_text() {
        for text in [
            "world:anyone:cdrwa",
            "digest:bob:ZWVRmy3m5s0k8z0=:r",
            "ip:fe80::1:rw",
            "sasl::",
            "digest::hash:r",
            "x509:CN=a,O=b:c:cd",
            "world:anyone:63",
        ] {
            assert_eq!(parse(text).map(|acl| entry(&acl)).as_deref(), Ok(text));
        }
        assert_eq!(parse("world:anyone:awrdc").map(|acl| acl.perms), Ok(31));
    }

    #[test]
    fn masked_hashes_and_expanded_entries_count_as_the_same() {
        let same = |stored: &str, wanted: &str| is_same(&[parse(stored).expect(stored)], &[parse(wanted).expect(wanted)]);
        assert!(same("digest:bob:x:r", "digest:bob:hash:r") && same("digest:bob:hash:r", "auth::r"));
        assert!(!same("world:anyone:r", "auth::r") && !same("digest:bob:hash:rw", "auth::r"));
        assert!(!same("digest:bob:x:r", "digest:eve:hash:r") && !same("digest:bob:x:r", "digest:bob:hash:rw"));
        assert!(!same("digest:bob:one:r", "digest:bob:two:r") && !is_same(&[], &[parse("ip:::1:r").expect("an entry")]));
    }

    #[test]
    fn bad_entries_are_explained() {
        for (text, part) in [
            ("world", "a scheme is missing"),
            ("world:anyone", "three parts"),
            (":a:r", "a scheme is missing"),
            ("world:anyone:x", "letters of cdrwa"),
            ("world:all:r", "the only id"),
            ("digest:bob:r", "hash of the password"),
        ] {
            let why = parse(text).expect_err(text);
            assert!(why.contains(part), "{text}: {why}");
        }
    }
}
