//! Loads the TLS key stores and SASL credentials before any port opens, so that a misconfiguration fails startup.

use std::sync::Arc;

use paddock_sasl::Logins;

use super::certificates::Certificates;
use crate::config::Config;
use crate::net::peers::{OnRefusal, PeerSasl};
use crate::server::error::StartError;
use crate::server::node::Node;

pub(crate) struct Credentials {
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) logins: Logins,
}

impl Credentials {
    /// Reads the files that the settings name.
    ///
    /// # Errors
    /// Fails if a key store, a trust store or the JAAS configuration cannot be loaded.
    pub(crate) fn load(settings: &Config) -> Result<Self, StartError> {
        let certificates = Arc::new(Certificates::load(settings)?);
        let logins = Logins::load(&settings.sasl, settings.ensemble.is_member)?;
        logins.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        if let Some(login) = &logins.clients {
            tracing::info!(mechanism = login.server.mechanism(), required = settings.sasl.is_required, "SASL for clients");
        }
        if let Some(login) = &logins.quorum {
            tracing::info!(mechanism = login.server.mechanism(), required = login.is_required, "SASL between servers");
        }
        Ok(Self { certificates, logins })
    }

    /// Builds the SASL authenticator for connections between servers, which records authentication failures in the audit log.
    pub(in crate::server) fn peer_sasl(&self, node: &Arc<Node>) -> Option<Arc<PeerSasl>> {
        let login = self.logins.quorum.clone()?;
        let node = Arc::clone(node);
        let audit: OnRefusal =
            Box::new(move |ip, error| node.audit.login_failed(ip, None, "quorum-sasl", error.user(), &error.to_string()));
        Some(Arc::new(PeerSasl::new(login, audit)))
    }
}
