//! Describes what a change did to a znode's value and ACL, for `paddock history` and the web page.

use super::records::{ChangeRecord, ZnodeContent};
use crate::console::value_diff;

fn data(content: Option<&ZnodeContent>) -> Option<Vec<u8>> {
    content?.data.as_ref()?.bytes()
}

/// The lines for a reader. Those with removed content begin with `-`, and those with added content begin with `+`.
pub(crate) fn lines(change: &ChangeRecord) -> Vec<String> {
    let acl = |sign, content: Option<&ZnodeContent>| {
        let entries = content?.acl.as_ref().filter(|entries| !entries.is_empty())?;
        Some(format!("{sign} ACL {}", entries.join(",")))
    };
    let before = change.before.as_ref();
    let after = Some(&change.after);
    match change.op.as_str() {
        "setAcl" => acl('-', before).into_iter().chain(acl('+', after)).collect(),
        "set" if before.is_none() => [vec!["- (not in the history)".to_owned()], value_diff::lines(None, data(after).as_deref())].concat(),
        "set" if data(before) == data(after) => vec!["the same value".to_owned()],
        "set" => value_diff::lines(data(before).as_deref(), data(after).as_deref()),
        _ => {
            let [old, new] = [before, after].map(|content| data(content).filter(|data| !data.is_empty()));
            let is_open = change.after.acl.as_ref().is_some_and(|entries| *entries == ["world:anyone:cdrwa"]);
            let acl = acl('+', after).filter(|_| !is_open);
            value_diff::lines(old.as_deref(), new.as_deref()).into_iter().chain(acl).collect()
        }
    }
}
