//! Configuration: `zoo.cfg`, JVM flags and arguments, parsed once into typed settings. Invalid ones are refused.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod administrators;
mod config;
mod directories;
mod ensemble;
mod error;
mod http;
mod jvm_flags;
mod keys;
mod logs;
mod member_hosts;
mod members;
mod memory;
mod memory_plan;
mod metrics;
mod nearby;
mod notice;
mod reload;
mod rewrite;
mod sasl;
mod settings;
mod spelling;
mod store;
mod tenants;
mod text;
mod tls;
mod units;
mod unknown_keys;
mod values;
mod words;
mod zoo_cfg;

pub use administrators::Administrator;
pub use config::{Config, CurrentConfig};
pub use ensemble::MembersTextError;
pub use error::{ConfigError, Problem, Reason};
pub use http::HttpSettings;
pub use jvm_flags::why_flag_is_ignored;
pub use jvm_flags::{environment, has_jvm_option, is_flag_difference, jvm_properties, key_of_property};
pub use keys::effective::EffectiveSetting;
pub use keys::{Agreement, SharedSetting, SharedValue, reloadable_keys, shared_settings};
pub use members::{HostPort, Member, MemberAddress, MemberError, Members, Role, parse_member};
pub use memory::limit_bytes as system_memory_bytes;
pub use memory_plan::{DEFAULT_SESSIONS_MAX, MemoryPlan, read_ahead_bytes_max};
pub use nearby::{DataNearby, IGNORE_NEARBY_NAME, check_nearby, holds_data, holds_logs, holds_snapshots, look_nearby, settle_nearby};
pub use notice::{Level, Notice};
use paddock_properties::file as properties;
pub use reload::{Change, Changes};
pub use rewrite::with_dynamic_file;
pub use settings::*;
pub use tenants::{TenantMatch, TenantSettings};
pub use text::as_typed;
pub use tls::{ClientAuth, DirectedStores, IdentitySource, SslSettings, StoreSettings, TlsSettings};
pub use units::is_switched_on;
pub use unknown_keys::{is_known_key, is_security_key, is_unknown_security_key};
pub use zoo_cfg::{Examined, Loaded, embedded, examine, examine_without_hanging, from_arguments, load, may_be_secret, remark};
