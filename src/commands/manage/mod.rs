//! Commands for the server of one `zoo.cfg`: its state and settings, its old files, its data directories before the first start, and
//! its start scripts. The scripts in `bin/` call them.

mod address_limit;
mod admin_request;
mod disk_program;
mod ensemble_status;
mod env_files;
mod foreign_env;
mod foreign_settings;
mod host_checks;
mod identity;
mod initialize;
mod local_findings;
mod purge;
mod reload;
mod scrub;
mod sessions;
mod settings;
mod space_check;
mod status;
mod switch;
mod top;
mod transfer_leader;

use std::process::ExitCode;

use serde_json::json;

use crate::admin::top::printable_json;
use crate::config::{self, Examined};
use crate::console;

pub use address_limit::fit_into_address_limit;
pub use disk_program::DiskProgram;
pub use env_files::EnvFiles;
pub use foreign_env::print_foreign_env;
pub use identity::{ServiceUser, print_trusted_users};
pub(crate) use initialize::Initialize;
pub use initialize::initialize;
pub(crate) use purge::Purge;
pub use purge::purge;
pub(crate) use reload::Reload;
pub(crate) use scrub::Scrub;
pub use scrub::scrub;
pub(crate) use sessions::{ExpireSession, Sessions};
pub(crate) use settings::ShowSettings;
pub use settings::show_settings;
pub(crate) use status::Status;
pub use status::status;
pub(crate) use switch::Switch;
pub use switch::switch;
pub(crate) use top::Top;
pub use top::top;
pub(crate) use transfer_leader::TransferLeader;
pub use transfer_leader::transfer_leader;

/// Wrong arguments or a bad configuration, as for `paddock server`.
const INVALID_INVOCATION: u8 = 2;

/// Reads a `zoo.cfg`, even if its settings would prevent the server from starting.
fn examine(file: &std::path::Path) -> Option<Examined> {
    config::examine(file, &config::environment()).map_err(console::error).ok()
}

/// Prints an error without the program's name, for a text that begins with its file, or that scripts know from ZooKeeper.
fn bare_error(text: impl std::fmt::Display) {
    if console::is_json() { console::error(text) } else { console::message(text) }
}

/// Prints this binary's optional features, one per line. If the disk store is installed but cannot be loaded, reports why.
pub fn features() -> ExitCode {
    if paddock_engine::load_failure().is_some() {
        console::message(format_args!("paddock: no disk store: {}", paddock_engine::EngineError::Unavailable));
    }
    console::finish(format_args!("{}", if paddock_engine::IS_AVAILABLE { "disk-store\n" } else { "" }), ExitCode::SUCCESS)
}

/// Prints the version of Paddock, the version that clients see, and the optional features.
pub fn version_as_json() -> ExitCode {
    let features = Vec::from_iter(paddock_engine::IS_AVAILABLE.then_some("disk-store"));
    let versions = json!({"version": env!("CARGO_PKG_VERSION"), "zookeeper_version": crate::admin::full_version(), "features": features});
    console::finish(printable_json(&versions), ExitCode::SUCCESS)
}

/// Prints the release of ZooKeeper with which this server is compatible, and its own version, as `zkServer.sh version` does.
pub fn version() -> ExitCode {
    console::finish(format_args!("Apache ZooKeeper, version {}\n", crate::admin::full_version()), ExitCode::SUCCESS)
}
