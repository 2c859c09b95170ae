//! The complete configuration of a server, which holds the field of every new key.
//!
//! [`Settings`] and its sections were released as exhaustive structs, so they cannot gain a field. [`Config`] wraps them and can.

use std::ops::{Deref, DerefMut};
use std::sync::{Arc, PoisonError, RwLock};

use smart_default::SmartDefault;

use super::settings::Settings;
use super::tls::DirectedStores;

/// The values of all keys, as returned by [`Loaded::config`](crate::Loaded::config). It dereferences to [`Settings`].
#[derive(Clone, Debug, PartialEq, SmartDefault)]
pub struct Config {
    /// The keys that have a field in [`Settings`].
    pub base: Settings,
    /// `multiRead.maxOps`.
    pub multi_read_ops_max: Option<u32>,
    /// `multiRead.maxResponseBytes`.
    pub multi_read_bytes_max: Option<u64>,
    /// `paddock.metrics.totalSuffix`.
    pub counters_end_in_total: bool,
    /// `paddock.volumeLimit`.
    #[default(true)]
    pub has_volume_limit: bool,
    /// The `ssl.*` stores that apply to one direction.
    pub client_stores: DirectedStores,
    /// The `ssl.quorum.*` stores that apply to one direction.
    pub quorum_stores: DirectedStores,
}

impl From<Settings> for Config {
    /// Gives all other keys their defaults.
    fn from(base: Settings) -> Self {
        let mut config = Self::default();
        *config = base;
        config
    }
}

impl Deref for Config {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.base
    }
}

impl DerefMut for Config {
    fn deref_mut(&mut self) -> &mut Settings {
        &mut self.base
    }
}

/// The configuration in force, which a reload replaces. Clones share it, so code that reads a key here for each use needs no reload code.
#[derive(Clone, Debug, Default)]
pub struct CurrentConfig(Arc<RwLock<Arc<Config>>>);

impl CurrentConfig {
    /// Returns the configuration as of now. The caller may hold any lock.
    #[must_use]
    pub fn get(&self) -> Arc<Config> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the configuration for all clones.
    pub fn set(&self, config: Config) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(config);
    }
}
