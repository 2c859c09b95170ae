//! Paths of znodes: parents and the predefined paths (docs/protocol/client.md §6.1). Their syntax is in `proto::path`.

pub use crate::proto::path::is_valid;
use crate::proto::path::last_slash;

/// The node that holds ZooKeeper's own nodes.
pub(crate) const ZOOKEEPER: &str = "/zookeeper";
/// The node below which quotas are stored.
pub(crate) const QUOTA: &str = "/zookeeper/quota";
/// The node that contains the membership of the ensemble.
pub(crate) const CONFIG: &str = "/zookeeper/config";

/// The parent of a path and the last name: the text before and after the last `/`. The root's children have the parent "".
/// `None` when there is no `/`.
#[must_use]
#[inline]
pub fn split(path: &str) -> Option<(&str, &str)> {
    last_slash(path).map(|slash| (&path[..slash], &path[slash + 1..]))
}

/// The path under which a znode is kept: "" for the root.
#[must_use]
pub(crate) fn canonical(path: &str) -> &str {
    if path == "/" { "" } else { path }
}

/// The parent as events name it: "/" for a child of the root.
#[must_use]
#[inline]
pub fn event_parent(path: &str) -> &str {
    match split(path) {
        Some(("", _)) | None => "/",
        Some((parent, _)) => parent,
    }
}

/// The four nodes that cannot be deleted (`DataTree.isSpecialPath`).
#[must_use]
pub fn is_special(path: &str) -> bool {
    matches!(path, "/" | ZOOKEEPER | QUOTA | CONFIG)
}

/// Whether a node is left out of the tree digest: all below `/zookeeper`, but not that node itself.
#[must_use]
pub fn is_excluded_from_digest(path: &str) -> bool {
    path.starts_with("/zookeeper/")
}

/// The path and its ancestors, nearest first, ending with "/".
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    let mut next = (path != "/").then(|| event_parent(path));
    std::iter::from_fn(move || {
        let current = next?;
        next = (current != "/").then(|| event_parent(current));
        Some(current)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_yields_its_parent() {
        assert_eq!(split("/a"), Some(("", "a")));
        assert_eq!(split("/a/b"), Some(("/a", "b")));
        assert_eq!(split("a"), None);
        assert_eq!(event_parent("/a"), "/");
        assert_eq!(ancestors("/a/b/c").collect::<Vec<_>>(), ["/a/b", "/a", "/"]);
        assert_eq!(ancestors("/").count(), 0);
    }
}
