//! The complete configuration of a server. Each key is a field of one section.

use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock};

use super::http::HttpSettings;
use super::logs::LogSettings;
use super::metrics::MetricsSettings;
use super::settings::{
    AdminSettings, AuthSettings, ConnectionThrottleSettings, EnsembleSettings, LimitSettings, NetworkSettings, PeerLinkSettings,
    RequestThrottleSettings, SessionSettings, StorageSettings, TreeSettings,
};
use super::tenants::TenantSettings;
use super::tls::TlsSettings;

/// All settings of a server. Created by [`super::load`], [`super::from_arguments`] or [`Config::embedded_default`].
#[derive(Clone, Debug, PartialEq, Default)]
pub struct Config {
    /// Data directories, snapshots and the transaction log.
    pub storage: StorageSettings,
    /// The plain client port and its connection settings.
    pub network: NetworkSettings,
    /// The tick time and the session timeout limits.
    pub session: SessionSettings,
    /// Sizes and counts that bound what clients may send.
    pub limits: LimitSettings,
    /// Fair sharing and limits for tenants.
    pub tenants: TenantSettings,
    /// The request throttler.
    pub request_throttle: RequestThrottleSettings,
    /// The token bucket that throttles new connections.
    pub connection_throttle: ConnectionThrottleSettings,
    /// Rules of the tree: node kinds, ACL, quota, containers.
    pub tree: TreeSettings,
    /// Client authentication.
    pub auth: AuthSettings,
    /// The four-letter words.
    pub admin: AdminSettings,
    /// The server's log and the audit log.
    pub logs: LogSettings,
    /// The AdminServer.
    pub http: HttpSettings,
    /// The Prometheus page.
    pub metrics: MetricsSettings,
    /// Ensemble membership and replication.
    pub ensemble: EnsembleSettings,
    /// The links to other servers.
    pub peers: PeerLinkSettings,
    /// TLS for clients and between servers.
    pub tls: TlsSettings,
    /// SASL for clients and between servers.
    pub sasl: paddock_sasl::Settings,
}

impl Config {
    /// The configuration of a zoo.cfg that contains only `dataDir` and `clientPort`.
    #[must_use]
    pub fn new(data_dir: &Path, client_port: u16) -> Self {
        Self {
            storage: StorageSettings { data_dir: data_dir.to_owned(), data_log_dir: data_dir.to_owned(), ..StorageSettings::default() },
            network: NetworkSettings { client_port, ..NetworkSettings::default() },
            ..Self::default()
        }
    }

    /// The configuration for starting without a file or arguments: port 2181, and the sample file's tick time of 2000 ms.
    ///
    /// The whitelist is wider than ZooKeeper's default of `srvr`, because such a server is used for evaluation, and a blocked `ruok` is a
    /// common problem in containers. It contains only cheap, read-only words. It omits those that iterate over all sessions, watches or
    /// connections (`dump`, `wchc`, `wchp`, `cons`), those that change state (`crst`, `srst`, `stmk`), and `envi`, which reveals the
    /// environment.
    #[must_use]
    pub fn embedded_default(data_dir: &Path) -> Self {
        let mut config = Self::new(data_dir, 2181);
        config.session.tick_time_ms = 2000;
        config.admin.four_letter_whitelist = "conf,dirs,isro,mntr,ruok,srvr,stat,wchs".to_owned();
        config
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
