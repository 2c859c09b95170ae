//! The configuration keys. The parser, the spelling hints, the reload and docs/reference/keys.md all come from one table.
//!
//! A new key is a field of [`Config`] and a row in `table.rs`. `UPDATE_KEYS_PAGE=1 cargo test --workspace --lib keys::` then
//! rewrites the page.

pub(super) mod effective;
pub(super) mod inert;
#[cfg(test)]
mod page;
mod shared;
mod table;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::config::Config;
use super::members::Members;
use super::tenants;
use super::values::Outcome;
pub use shared::{Agreement, SharedSetting, SharedValue, shared_settings};
use table::TABLE;

/// A name with this part stands for two keys: one with `quorum.` in its place, and one without.
const OPTIONAL_QUORUM: &str = "[quorum.]";

/// The keys of one subject.
#[cfg_attr(not(test), expect(dead_code, reason = "only the generator of the page reads the texts"))]
struct Section {
    title: &'static str,
    /// The pages that explain the subject.
    pages: &'static [&'static str],
    keys: &'static [Key],
}

#[cfg_attr(not(test), expect(dead_code, reason = "only the generator of the page reads the text"))]
struct Key {
    /// The name, then its aliases. A name such as `server.N` stands for all keys with that word before their first dot.
    names: &'static [&'static str],
    /// The text for the reference page.
    about: &'static str,
    default: DefaultValue,
    /// Applies a value, given the key and the value. Returns `None` if the value alone changes no setting.
    set: fn(&mut Config, &str, &str) -> Option<Outcome>,
    /// Whether `set` stores the value in one field, so that equal configurations mean equal values.
    has_field: bool,
    /// Copies the key's field into the configuration of a running server; `None` if the key needs a restart.
    reload: Option<fn(&mut Config, &Config)>,
    /// How members compare the key; `None` if they need not agree on it.
    shared: Option<shared::SharedKey>,
    /// The name of the key's field and its value, if it has one field.
    #[cfg(test)]
    field: fn(&mut Config, &str) -> Option<(&'static str, String)>,
}

/// The documented default of a key. The actual defaults come from [`Config::default`], and a test checks that both agree.
enum DefaultValue {
    /// Omitting the key is equivalent to setting this value.
    Is(&'static str),
    /// The field is empty by default, and this text describes the resulting behavior.
    Unset(&'static str),
}

impl Key {
    /// All names of the key, with `[quorum.]` expanded.
    fn spellings(&self) -> impl Iterator<Item = String> {
        self.names.iter().flat_map(|name| {
            let for_quorum = name.contains(OPTIONAL_QUORUM).then(|| name.replace(OPTIONAL_QUORUM, "quorum."));
            [name.replace(OPTIONAL_QUORUM, "")].into_iter().chain(for_quorum)
        })
    }
}

fn all() -> impl Iterator<Item = &'static Key> {
    TABLE.iter().flat_map(|section| section.keys)
}

fn find(key: &str) -> Option<&'static Key> {
    static BY_NAME: LazyLock<BTreeMap<String, &Key>> =
        LazyLock::new(|| all().flat_map(|key| key.spellings().map(move |name| (name, key))).collect());
    let pattern = || tenants::pattern_of(key).or_else(|| Some(format!("{}.N", key.split_once('.')?.0)));
    BY_NAME.get(key).or_else(|| BY_NAME.get(&pattern()?)).copied()
}

/// Whether this key can be changed without a restart.
pub(super) fn reloads(key: &str) -> bool {
    find(key).is_some_and(|key| key.reload.is_some())
}

/// Sets the key. Returns `None` for a key that is unknown, has no effect, or is read together with others by `zoo_cfg.rs`.
pub(super) fn set(config: &mut Config, key: &str, value: &str) -> Option<Outcome> {
    (find(key)?.set)(config, key, value)
}

/// Whether this key is recognized, even if it has no effect.
pub(super) fn is_known(key: &str) -> bool {
    find(key).is_some() || inert::find(key).is_some() || Members::owns(key)
}

/// The full names of all known keys, those with an effect first.
pub(super) fn names() -> impl Iterator<Item = String> {
    all().flat_map(Key::spellings).filter(|name| !name.ends_with(".N")).chain(inert::keys().map(str::to_owned))
}

/// Copies the fields of all keys that reload.
pub(super) fn take_reloadable(running: &mut Config, new: &Config) {
    all().filter_map(|key| key.reload).for_each(|reload| reload(running, new));
}

/// The keys that can be changed without a restart, including their aliases.
pub fn reloadable_keys() -> impl Iterator<Item = &'static str> {
    all().filter(|key| key.reload.is_some()).flat_map(|key| key.names).copied()
}

/// Makes the sections of the table. `table.rs` explains the form of a row.
macro_rules! sections {
    ($($title:literal $pages:tt {$(
        $(#[doc = $about:literal])+
        $($name:literal)|+: $default:expr, $change:ident $(+ $agreement:ident $(($shared:expr))?)?, $($field:tt).+ = $parser:expr;
    )+})+) => {
        &[$(Section { title: $title, pages: &$pages, keys: &[$(Key {
            names: &[$($name),+],
            about: concat!($($about),+),
            default: $default,
            set: sections!(@set $($field).+ = $parser),
            has_field: sections!(@has_field $($field).+),
            reload: sections!(@reload $change $($field).+),
            shared: sections!(@shared $($agreement $(($shared))?)?; $($field).+),
            #[cfg(test)]
            field: sections!(@field $($field).+),
        }),+]}),+]
    };
    (@place $config:ident $key:ident ssl $(.$field:ident)+) => { $config.tls.ssl_of($key)$(.$field)+ };
    (@place $config:ident $key:ident tenant . $field:ident) => { $config.tenants.of_key($key).$field };
    (@place $config:ident $key:ident $($field:ident).+) => { $config$(.$field)+ };
    (@set _ = $setter:expr) => { |config, _, value| $setter(config, value) };
    (@set $($field:ident).+ = $parser:expr) => {
        |config, _key, value| Some(crate::values::assign(&mut sections!(@place config _key $($field).+), value, $parser))
    };
    (@has_field _) => { false };
    (@has_field $($field:ident).+) => { true };
    (@reload Restart $($field:tt).+) => { None };
    (@reload Reload tenant . $field:ident) => { Some(|running, new| running.tenants.named.clone_from(&new.tenants.named)) };
    (@reload Reload $($field:ident).+) => { Some(|running, new| Clone::clone_from(&mut running$(.$field)+, &new$(.$field)+)) };
    (@shared ; $($field:tt).+) => { None };
    (@shared $agreement:ident; $($field:ident).+) => { sections!(@shared $agreement(|config| config$(.$field)+.clone()); _) };
    (@shared $agreement:ident($value:expr); $($field:tt).+) => {
        Some(super::shared::SharedKey {
            agreement: super::Agreement::$agreement,
            value: |config| super::shared::value_of(config, $value),
        })
    };
    (@field _) => { |_, _| None };
    (@field $($field:ident).+) => {
        |config, _key| Some((stringify!($($field).+), format!("{:?}", sections!(@place config _key $($field).+))))
    };
}
use sections;
