//! What a server reports about itself, so that a command can tell whether a client port and an AdminServer belong to the same ensemble.

use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

/// Precedes the instance id in the response to the four-letter word `whoi`.
pub(crate) const INSTANCE_PREFIX: &str = "Instance: ";
/// The host of a client port that listens on all addresses of the responding server.
pub(crate) const ANY_HOST: &str = "*";

/// A random id of this process. Unlike an address, it is the same on both sides of a forwarded port. It is not a secret.
pub(crate) fn instance_id() -> &'static str {
    static ID: LazyLock<String> = LazyLock::new(|| format!("{:016x}", RandomState::new().hash_one(0_u8)));
    &ID
}

/// The device and inode numbers of a directory. Unlike its path, they differ between the volumes of two containers.
pub(crate) fn directory_id(dir: &Path) -> Option<(u64, u64)> {
    dir.metadata().ok().map(|found| (found.dev(), found.ino()))
}

/// The response to the AdminServer's `identity` command.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct ServerIdentity {
    pub(crate) data_dir_id: Option<(u64, u64)>,
    pub(crate) secure_client_port: Option<u16>,
    /// The responding server comes first.
    pub(crate) members: Vec<MemberIdentity>,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct MemberIdentity {
    /// `None` if the member was not asked, or did not answer.
    pub(crate) instance_id: Option<String>,
    pub(crate) quorum_addresses: Vec<(String, u16)>,
    /// If the server line has no client port, the member is assumed to use the same ports as the responding server.
    pub(crate) client_addresses: Vec<(String, u16)>,
}
