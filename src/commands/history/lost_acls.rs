//! Reports the deleted znodes that a client has recreated with a different ACL.
//!
//! Client libraries recreate missing parents at once, open to everyone. An undo never changes the ACL of an existing znode, because the
//! new ACL may be intended, so it prints the command that does.

use serde::Serialize;

use crate::console::characters::{is_unsafe, replaced};
use crate::console::notation::acl_entry;
use crate::console::quoting::quoted;
use crate::proto::records::data::Acl;
use crate::shell::subtree::restore::PresentZnode;
use crate::shell::text::parse_acl;

#[derive(Serialize)]
pub(super) struct LostAcl {
    path: String,
    /// The ACL at the time of the deletion.
    acl: String,
    current: String,
    /// `None` if a command line cannot express the ACL exactly.
    command: Option<String>,
}

fn acl_list(acl: &[Acl<'_>]) -> String {
    acl.iter().map(|entry| acl_entry(entry.perms, entry.id.scheme.as_deref(), entry.id.id.as_deref())).collect::<Vec<_>>().join(",")
}

impl LostAcl {
    /// `connection` holds the options with which `paddock cli` reaches the same servers.
    pub(super) fn find(path: &str, past: &[Acl<'static>], present: &PresentZnode, connection: &str) -> Option<Self> {
        if present.stat.ephemeral_owner != 0 || !present.has_other_acl(past) {
            return None;
        }
        let acl = acl_list(past);
        let command = format!("paddock cli {connection} setAcl -v {} {} {}", present.stat.aversion, quoted(path), quoted(&acl));
        // Clients choose the ids, and an id that contains a comma could parse as additional entries.
        let is_exact = parse_acl(&acl).is_ok_and(|parsed| parsed == past) && !acl.contains(is_unsafe);
        Some(Self { path: path.to_owned(), acl, current: acl_list(&present.acl), command: is_exact.then_some(command) })
    }

    pub(super) fn describe(&self) -> String {
        let remedy = match &self.command {
            Some(command) => format!("restore the ACL: {command}"),
            None => "setAcl cannot express this ACL. Restore it with a client library, or with `restore --path`".to_owned(),
        };
        let [path, acl, current] = [&self.path, &self.acl, &self.current].map(|text| replaced(text, false));
        format!("{path} was recreated and has lost its ACL\n    before: {acl}\n    now:    {current}\n    {remedy}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::records::data::Id;

    fn entry(scheme: &'static str, id: &'static str) -> Acl<'static> {
        Acl { perms: 1, id: Id { scheme: Some(scheme.into()), id: Some(id.into()) } }
    }

    fn lost(past: &[Acl<'static>], present: &[Acl<'static>]) -> Option<LostAcl> {
        LostAcl::find("/a b", past, &PresentZnode { acl: present.to_vec(), ..PresentZnode::default() }, "--config z")
    }

    #[test]
    fn a_command_is_printed_only_if_it_sets_exactly_the_lost_acl() {
        let find = |scheme, id| lost(&[entry(scheme, id), entry("ip", "::1")], &[entry("world", "anyone")]).expect("the ACL differs");
        let command = find("x509", "CN=$(id),O=b").command.expect("a command");
        assert_eq!(command, "paddock cli --config z setAcl -v 0 '/a b' 'x509:CN=$(id),O=b:r,ip:::1:r'");
        for id in ["eve:r,world:anyone", "eve\n    restore the ACL: rm", "eve\0"] {
            let found = find("sasl", id);
            assert_eq!(found.command, None);
            assert_eq!(found.describe().lines().count(), 4);
        }
    }

    #[test]
    fn a_reordered_masked_or_unreadable_acl_is_not_reported_as_lost() {
        let past = [entry("digest", "bob:hash"), entry("world", "anyone")];
        assert!(lost(&past, &[entry("world", "anyone"), entry("digest", "bob:x")]).is_none());
        assert!(lost(&past, &[]).is_none());
        assert!(lost(&past, &past[..1]).is_some());
        assert!(lost(&past[..1], &past).is_some());
    }
}
