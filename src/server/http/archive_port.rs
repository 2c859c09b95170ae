//! Serves the port for `paddock archive`. The port must offer only the change feed and snapshots, and only to configured identities.
//!
//! With this separate port, archiving does not require an exposed AdminServer, or a password that permits changes.

use std::net::TcpListener;
use std::sync::Arc;

use paddock_http::{Handler, Method, Options, Reply, Request, Response};
use paddock_web::Error;

use super::authorization::{check_client_host, require_archiver};
use super::commands::has_role;
use super::history::HistoryRoutes;
use super::transfer::Transfers;
use super::{Services, port};
use crate::server::error::StartError;

struct ArchiveRoutes {
    services: Arc<Services>,
    history: HistoryRoutes,
    transfers: Transfers,
}

/// Opens `paddock.archive.port` if it is set. The port shares the AdminServer's TLS settings, and stays closed if those cannot be loaded.
pub(super) fn open(services: &Services) -> Result<Option<(TcpListener, Options)>, StartError> {
    let http = &services.settings.http;
    let auth = &services.settings.auth;
    let Some(number) = http.archive_port else { return Ok(None) };
    if let Some(warning) = &services.certificates.admin_warning {
        tracing::warn!("not listening on paddock.archive.port: {warning}");
        return Ok(None);
    }
    let host = http.archive_address.as_deref().unwrap_or("0.0.0.0");
    let listener = port::bind(host, number).map_err(|source| StartError::ArchivePort { address: format!("{host}:{number}"), source })?;
    let scheme = if http.force_https { "https" } else { "http" };
    tracing::info!(url = format!("{scheme}://{}", listener.local_addr()?), "serving the archiver");
    if http.archive_reader.is_none() && auth.super_digest.is_none() && http.administrators.is_empty() {
        tracing::warn!("no archiver can authenticate on paddock.archive.port with a password: set paddock.archive.readerDigest");
    }
    let mut options = Options { probe_paths: &[], ..port::admin_options(services) };
    options.own_hosts.extend(http.archive_address.clone());
    Ok(Some((listener, options)))
}

pub(super) fn handler(services: &Arc<Services>) -> Arc<dyn Handler> {
    let history = HistoryRoutes::new(services);
    let transfers = Transfers::for_archiver(Arc::clone(services));
    let routes = Arc::new(ArchiveRoutes { services: Arc::clone(services), history, transfers });
    Arc::new(move |request: Request| -> Reply {
        let routes = Arc::clone(&routes);
        Box::pin(async move { routes.route(&request).await.unwrap_or_else(Error::response).with_header("Cache-Control", "no-store") })
    })
}

impl ArchiveRoutes {
    async fn route(&self, request: &Request) -> Result<Response, Error> {
        check_client_host(&self.services, request).await?;
        let identities = require_archiver(&self.services, request)?;
        if request.method != Method::Get || request.is_head {
            return Ok(Response::method_not_allowed("GET"));
        }
        match request.path.as_str() {
            "/commands/snapshot" if has_role(&self.services) => Ok(self.transfers.snapshot_for(request, identities).await),
            "/commands/snapshot" => {
                Err(Error::new(503, "NOT_SERVING", "this member is not synchronized with a leader; try another server"))
            }
            _ => self.history.feed(request).await,
        }
    }
}
