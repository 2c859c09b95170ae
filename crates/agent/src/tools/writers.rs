//! The option `--writer` of `paddock lock` and `paddock elect`, which restricts a lock to the listed identities.
//!
//! The right to delete a znode comes from its parent's ACL, so the ACL of a contender's own znodes does not protect the lock. Another
//! client may create the parent first, or replace it while it is empty. A contender must therefore check the parent again after it has
//! queued, when the parent can no longer be deleted.

use std::collections::BTreeSet;

use paddock_client::session::{ANY_VERSION, Session, SessionError};
use paddock_console::notation::{acl_entry, parse_perms};
use paddock_proto::create_mode::PERSISTENT;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::perms;
use paddock_proto::records::data::Acl;

use crate::ensemble::{acl_for, split_writer, unless};

/// The length in base64 of MD5, the shortest hash that a server can use for the digest scheme.
const HASH_CHARS_MIN: usize = 24;

/// An identity that may use a lock.
#[derive(Clone)]
pub(crate) struct Writer {
    scheme: String,
    id: String,
}

impl Writer {
    /// Parses `SCHEME:ID`. Rejects the mistakes that servers would accept as an identity that no client has.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let (scheme, id) = split_writer(text).ok_or("write SCHEME:ID, such as sasl:web1 or x509:CN=web1")?;
        let is_list = ["sasl", "x509", "digest", "ip"].iter().any(|next| id.split(',').skip(1).any(|piece| has_scheme(piece, next)));
        // An IPv6 address or a certificate's name may end with a colon and a few of these letters.
        let letters_min = if scheme == "sasl" { 1 } else { "cdrwa".len() };
        let has_perms = id.rsplit_once(':').is_some_and(|(_, end)| end.len() >= letters_min && parse_perms(end).is_ok());
        match scheme {
            "world" | "auth" => Err("name a specific identity, such as sasl:web1; `paddock cli whoami` shows yours"),
            _ if is_list => Err("repeat --writer for each identity"),
            _ if has_perms => Err("omit the permissions, because a writer has all of them"),
            "digest" if !id.split_once(':').is_some_and(|(_, hash)| is_hash(hash)) => {
                Err("write digest:USER:HASH, where HASH is the output of `printf %s USER:PASSWORD | openssl sha1 -binary | base64`")
            }
            _ => Ok(Self { scheme: scheme.to_owned(), id: id.to_owned() }),
        }
    }
}

fn has_scheme(text: &str, scheme: &str) -> bool {
    split_writer(text.trim_start()).is_some_and(|(found, _)| found == scheme)
}

fn is_hash(text: &str) -> bool {
    let is_base64 = text.len().is_multiple_of(4) && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte));
    is_base64 && text.len() >= HASH_CHARS_MIN
}

/// Returns the ACL for the znodes of a lock, or `None` if no writers are listed.
pub(crate) fn private_acl(writers: &[Writer]) -> Option<Vec<Acl<'static>>> {
    let ids: Vec<_> = writers.iter().map(|writer| (writer.scheme.as_str(), writer.id.as_str())).collect();
    (!ids.is_empty()).then(|| acl_for(&ids))
}

/// Checks that only the writers in `acl` can change the existing `paths`, and then creates the missing ones. Returns a message if a path is
/// not protected. An existing ACL is never replaced, because that could lock out the path's current users.
pub(crate) fn protect(session: &mut Session, paths: &[String], acl: &[Acl<'_>]) -> Result<Option<String>, SessionError> {
    loop {
        let mut missing = BTreeSet::new();
        for path in paths {
            let Some(found) = unless(ErrorCode::NO_NODE, session.acl(path))? else {
                missing.extend(with_missing_ancestors(session, path)?);
                continue;
            };
            if let Some(why) = exposure(&session.full_path(path), &found, acl) {
                return Ok(Some(why));
            }
        }
        let Some((first, last)) = missing.first().zip(missing.last()) else { return Ok(None) };
        let created = session.multi(&format!("create {} for the listed writers", session.full_path(first)), |multi| {
            missing.iter().for_each(|path| multi.create(path, b"", acl, PERSISTENT));
            // This write fails unless the client is itself a writer, so a mistyped identity leaves no znode that nobody can use.
            multi.set(last, b"", ANY_VERSION);
        });
        unless(ErrorCode::NODE_EXISTS, created)?;
    }
}

fn with_missing_ancestors<'a>(session: &mut Session, path: &'a str) -> Result<Vec<&'a str>, SessionError> {
    let mut missing = vec![path];
    for (end, _) in path.rmatch_indices('/').filter(|(end, _)| *end > 0) {
        // Since ZooKeeper 3.9, `exists` is denied for an existing znode that the client may not read.
        if !matches!(unless(ErrorCode::NO_AUTH, session.exists(&path[..end], false))?, Some(None)) {
            break;
        }
        missing.push(&path[..end]);
    }
    Ok(missing)
}

/// Explains why the ACL `found` lets other clients than the writers in `wanted` change `path`, if it does.
fn exposure(path: &str, found: &[Acl<'_>], wanted: &[Acl<'_>]) -> Option<String> {
    let is_writer = |entry: &Acl<'_>| wanted.iter().any(|writer| writer.perms == perms::ALL && writer.id == entry.id);
    let extra = found.iter().find(|entry| entry.perms & !perms::READ != 0 && !is_writer(entry))?;
    if digest(extra).is_some_and(|(_, hash)| hash == "x") {
        return Some(format!(
            "cannot check that {path} is protected, because the servers show digest identities only to clients with the admin \
             permission; authenticate as a --writer, and give the writers all permissions on {path}"
        ));
    }
    let wanted: Vec<String> = wanted.iter().map(entry_text).collect();
    Some(format!(
        "{path} is not protected: its ACL has the entry {}, which is not a --writer. Correct --writer, or delete the path while the lock \
         is free, so that this command creates it with the ACL '{}'. setAcl does not last on a path that Curator has created",
        entry_text(extra),
        wanted.join(",")
    ))
}

/// Returns the user and the password hash of a digest entry.
fn digest<'a>(entry: &'a Acl<'_>) -> Option<(&'a str, &'a str)> {
    entry.id.id.as_deref().filter(|_| entry.id.scheme.as_deref() == Some("digest"))?.split_once(':')
}

/// Formats an ACL entry without its password hash, because messages end up in logs.
fn entry_text(entry: &Acl<'_>) -> String {
    let masked = digest(entry).map(|(user, _)| format!("{user}:HASH"));
    acl_entry(entry.perms, entry.id.scheme.as_deref(), masked.as_deref().or(entry.id.id.as_deref()))
}
