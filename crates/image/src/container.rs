//! What the entry point sees of its container: variables, paths and volumes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use procfs::process::{MountInfo, MountInfos, Process};

/// The Dockerfile sets these variables for scripts written for the official image. Bitnami's image uses the same names with different
/// defaults, so the values are spelled unusually to distinguish them from values that a user has set.
const OF_IMAGE: [(&str, &str); 3] = [("ZOO_INIT_LIMIT", "05"), ("ZOO_SYNC_LIMIT", "02"), ("ZOO_DATA_LOG_DIR", "/datalog/.")];

/// The variables, and the file system.
#[derive(Clone)]
pub(crate) struct Container {
    pub variables: BTreeMap<String, String>,
    /// `/`, except in tests.
    pub root: PathBuf,
    /// The mount points of the volumes that the user has named.
    pub volumes: Vec<PathBuf>,
}

impl Container {
    /// The container of this process.
    pub(crate) fn current() -> Self {
        let volumes = Process::myself().and_then(|process| process.mountinfo()).map(named_volumes).unwrap_or_default();
        Self::new(paddock_config::environment(), "/".into(), volumes)
    }

    pub(crate) fn new(variables: impl IntoIterator<Item = (String, String)>, root: PathBuf, volumes: Vec<PathBuf>) -> Self {
        // For a service zookeeper-client, Kubernetes sets ZOOKEEPER_CLIENT_PORT=tcp://ADDRESS:PORT in each pod of the namespace.
        let is_link = |name: &str, value: &str| name.contains("_PORT") && value.starts_with("tcp://");
        let is_of_user = |(name, value): &(String, String)| !is_link(name, value) && !OF_IMAGE.contains(&(name, value));
        Self { variables: variables.into_iter().filter(is_of_user).collect(), root, volumes }
    }

    /// The value of a variable, which may be empty.
    pub(crate) fn raw(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str)
    }

    /// A variable that is set and not empty.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.raw(name).filter(|value| !value.is_empty())
    }

    /// An absolute path of the image.
    pub(crate) fn path(&self, path: &str) -> PathBuf {
        self.root.join(path.trim_start_matches('/'))
    }

    /// Resolves a user's path against `root`. A relative path, or one already under `root`, is returned unchanged.
    pub(crate) fn resolve(&self, path: &str) -> PathBuf {
        if path.starts_with('/') && !Path::new(path).starts_with(&self.root) { self.path(path) } else { path.into() }
    }

    /// Whether what is written to this path of the image goes to a named volume.
    pub(crate) fn keeps(&self, path: &Path) -> bool {
        self.volumes.iter().any(|volume| path.starts_with(volume))
    }
}

/// Lists the mount points except anonymous volumes, which container engines name with 64 hexadecimal digits.
fn named_volumes(mounts: MountInfos) -> Vec<PathBuf> {
    let is_generated = |name: &str| name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit());
    let is_named = |mount: &MountInfo| mount.mount_point != Path::new("/") && !mount.root.split('/').any(is_generated);
    mounts.into_iter().filter(is_named).map(|mount| mount.mount_point).collect()
}

#[cfg(test)]
mod tests {
    use procfs::FromRead;

    use super::*;

    #[test]
    fn anonymous_volumes_are_not_listed() {
        let mountinfo = format!(
            "7 1 0:9 / / rw - overlay overlay rw\n8 7 8:1 /volumes/{}/_data /data rw - ext4 /dev/sda rw\n\
             9 7 8:1 /volumes/zk/_data /bitnami rw - ext4 /dev/sda rw\n",
            "0f".repeat(32)
        );
        assert_eq!(named_volumes(MountInfos::from_read(mountinfo.as_bytes()).expect("valid")), [PathBuf::from("/bitnami")]);
    }
}
