//! Orders the writes that replace both the data and the ACL of a znode.
//!
//! No request changes both, and neither fixed order is safe: the new ACL may expose the old value, and the old ACL may expose the new
//! value. Each state on the way must hide the value as its own ACL does, and must let the same user repeat an interrupted command.

use std::net::Ipv4Addr;

use paddock_client::session::{Session, SessionError};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::perms::{ADMIN, ALL, READ, WRITE};
use paddock_proto::records::data::{Acl, Id};

use super::restore::write::{Part, send};
use super::target::{NO_VERSION, TRIAL_PATH};

/// The schemes that every server implements. A stored entry of another scheme may be invalid in a new ACL.
const BUILT_IN_SCHEMES: [&str; 5] = ["world", "ip", "digest", "sasl", "x509"];

/// A safe order of the writes.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum WriteOrder {
    /// This temporary ACL, then the data, then the new ACL.
    Through(Vec<Acl<'static>>),
    DataFirst,
    AclFirst,
}

fn scheme<'a>(entry: &'a Acl<'_>) -> &'a str {
    entry.id.scheme.as_deref().unwrap_or_default()
}

/// The entry that the server replaces with the session's identities.
fn caller() -> Acl<'static> {
    Acl { perms: ALL, id: Id { scheme: Some("auth".into()), id: Some("".into()) } }
}

/// Whether the session has an identity that an `auth` entry can name. Servers before ZooKeeper 3.7 have no `whoAmI`, so this sends a
/// setACL that cannot succeed.
pub(super) fn is_authenticated(session: &mut Session) -> Result<bool, SessionError> {
    let failed = send(session, &[Part::set_acl(TRIAL_PATH, &[caller()], NO_VERSION)])?;
    Ok(!matches!(failed, Some((_, ErrorCode::INVALID_ACL))))
}

/// The address and prefix length of an `ip` entry. IPv6 is left out, because older ZooKeeper servers do not match it.
fn network(entry: &Acl<'_>) -> Option<(u32, u32)> {
    let id = entry.id.id.as_deref().filter(|_| scheme(entry) == "ip")?;
    let (address, bits) = id.split_once('/').unwrap_or((id, "32"));
    Some((address.parse::<Ipv4Addr>().ok()?.to_bits(), bits.parse::<u32>().ok().filter(|bits| *bits <= 32)?))
}

/// Whether `wide` certainly names all clients that `narrow` names.
fn includes(wide: &Acl<'_>, narrow: &Acl<'_>) -> bool {
    let is_subnet = network(wide).zip(network(narrow)).is_some_and(|((wide_address, wide_bits), (address, bits))| {
        wide_bits <= bits && (wide_address ^ address).leading_zeros() >= wide_bits
    });
    scheme(wide) == "world" || wide.id == narrow.id || is_subnet
}

/// The permissions that `acl` certainly grants to all clients that `entry` names.
fn granted(acl: &[Acl<'_>], entry: &Acl<'_>) -> i32 {
    acl.iter().filter(|other| includes(other, entry)).fold(0, |perms, other| perms | other.perms)
}

/// Whether everyone who can read a value under `acl`, or can grant that permission, can also do so under `other`.
fn hides_as_well(acl: &[Acl<'_>], other: &[Acl<'_>]) -> bool {
    let has_also = |entry: &Acl<'_>, perm: i32, enough: i32| entry.perms & perm == 0 || granted(other, entry) & enough != 0;
    acl.iter().all(|entry| has_also(entry, READ, READ) && has_also(entry, ADMIN, READ | ADMIN))
}

/// Grants what both ACLs grant, and everything to the caller. A client that may read both values must keep that permission, because
/// servers drop the watch events of znodes that the watcher cannot read.
fn temporary_acl(old: &[Acl<'static>], new: &[Acl<'static>]) -> Vec<Acl<'static>> {
    let mut common = Vec::new();
    for entry in old.iter().chain(new).filter(|entry| BUILT_IN_SCHEMES.contains(&scheme(entry))) {
        let perms = granted(old, entry) & granted(new, entry);
        if perms & !granted(&common, entry) != 0 {
            common.push(Acl { perms, id: entry.id.clone() });
        }
    }
    common.push(caller());
    common
}

/// Whether `acl` may let a session without authentication compare and write the data.
fn may_admit_anonymous(acl: &[Acl<'_>]) -> bool {
    let perms = acl.iter().filter(|entry| matches!(scheme(entry), "world" | "ip")).fold(0, |perms, entry| perms | entry.perms);
    perms & (READ | WRITE) == READ | WRITE
}

impl WriteOrder {
    /// Chooses the order for the znode at the full path `path`, whose ACL changes from `old` to `new`.
    ///
    /// # Errors
    /// When no order is safe, because no ACL can admit the session alone.
    pub(super) fn choose(path: &str, old: &[Acl<'static>], new: &[Acl<'static>], is_authenticated: bool) -> Result<Self, String> {
        if is_authenticated {
            Ok(Self::Through(temporary_acl(old, new)))
        } else if hides_as_well(old, new) && may_admit_anonymous(old) {
            Ok(Self::DataFirst)
        } else if hides_as_well(new, old) && may_admit_anonymous(new) {
            Ok(Self::AclFirst)
        } else {
            Err(format!(
                "{path}: a session without authentication cannot replace both its data and its ACL without exposing a value to other \
                 clients. Give credentials with --auth"
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::subtree::acl_text;

    const OPEN: &str = "world:anyone:cdrwa";

    fn order(old: &str, new: &str, is_authenticated: bool) -> Option<WriteOrder> {
        let [old, new] = [old, new].map(|acl| Vec::from_iter(acl.split(',').map(|entry| acl_text::parse(entry).expect(entry))));
        WriteOrder::choose("/a", &old, &new, is_authenticated).ok()
    }

    #[test]
    fn the_temporary_acl_admits_only_the_caller_and_the_clients_of_both_acls() {
        for (old, new, expected) in [
            (OPEN, "sasl:a:rw", "sasl:a:rw,auth::cdrwa"),
            ("sasl:a:cdrwa,sasl:b:rw", "sasl:b:r,sasl:c:r", "sasl:b:r,auth::cdrwa"),
            (OPEN, "sasl:a:cdrwa,world:anyone:r", "world:anyone:r,sasl:a:cdrwa,auth::cdrwa"),
            ("custom:a:r", OPEN, "auth::cdrwa"),
        ] {
            let Some(WriteOrder::Through(acl)) = order(old, new, true) else { panic!("{old} to {new}") };
            assert_eq!(acl_text::list(&acl), expected);
        }
    }

    #[test]
    fn a_session_without_authentication_writes_the_data_under_the_stricter_acl() {
        for (old, new, expected) in [
            (OPEN, "world:anyone:r", Some(WriteOrder::DataFirst)),
            ("world:anyone:ra", OPEN, Some(WriteOrder::AclFirst)),
            ("ip:::1:cdrwa", OPEN, Some(WriteOrder::DataFirst)),
            (OPEN, "ip:::1:cdrwa", Some(WriteOrder::AclFirst)),
            ("ip:10.1.2.3:cdrwa", "ip:10.0.0.0/8:cdrwa", Some(WriteOrder::DataFirst)),
            ("ip:0.0.0.0/0:cdrwa", "ip:10.1.0.0/16:cdrwa", Some(WriteOrder::AclFirst)),
            ("ip:10.0.0.0/8:cdrwa", "ip:10.0.0.0/16:cdrwa", Some(WriteOrder::AclFirst)),
            ("ip:10.1.2.3:cdrwa", "ip:10.0.0.0/16:cdrwa", None),
            (OPEN, "sasl:a:cdrwa", None),
            (OPEN, "world:anyone:wa", None),
            ("ip:::1:cdrwa,sasl:a:r", "ip:::1:cdrwa,sasl:b:r", None),
        ] {
            assert_eq!(order(old, new, false), expected, "{old} to {new}");
        }
    }
}
