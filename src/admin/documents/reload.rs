//! The response to the `reload` command, without its key `command`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
pub(crate) struct ReloadReport {
    /// The file that the server has read, if it has one.
    pub(crate) file: Option<String>,
    pub(crate) changed: Vec<KeyChange>,
    pub(crate) needs_restart: Vec<KeyChange>,
    pub(crate) unchanged: Vec<String>,
    pub(crate) no_effect: Vec<String>,
    /// The key is the kind of port.
    pub(crate) certificates: BTreeMap<String, CertificateState>,
    pub(crate) warnings: Vec<String>,
    pub(crate) error: Option<String>,
}

/// `None` stands for the default, and `***` for a secret.
#[derive(Serialize, Deserialize)]
pub(crate) struct KeyChange {
    pub(crate) key: String,
    pub(crate) old: Option<String>,
    pub(crate) new: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CertificateState {
    Unchanged,
    Renewed,
    Failed,
}
