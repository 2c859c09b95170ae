//! Opens the AdminServer, metrics and archive ports, and the local socket. They share one thread, so handlers must not block.

mod archive_port;
mod authorization;
mod commands;
mod control;
mod copy_id;
mod ensemble_reports;
mod health;
mod history;
mod json;
mod local_socket;
mod members;
mod metrics;
mod port;
mod reports;
mod router;
mod scrape_cache;
mod sessions;
mod steps;
mod transfer;
mod web;
mod writers;

use std::borrow::Cow;
use std::sync::Arc;

use paddock_http::{HttpThread, Reply};
use tokio::runtime::Handle;
use tokio::sync::Mutex;

use self::router::Router;
use super::disk::snapshots::Snapshots;
use super::error::StartError;
use super::node::Node;
use super::operator::reload::Reloader;
use super::operator::view::NodeView;
use super::ports::certificates::Certificates;
use crate::config::Config;
use crate::net::Context;
use crate::net::peers::HostCheck;
use crate::storage::ForbidFileCalls;

/// The parts of the server that handlers use.
pub(super) struct Services {
    pub(super) node: Arc<Node>,
    pub(super) view: Arc<NodeView>,
    pub(super) context: Arc<Context>,
    /// The settings at startup, without later reloads. Read reloadable keys from `node.config`.
    pub(super) settings: Config,
    /// The runtime of the client connections.
    pub(super) clients: Handle,
    /// Read at startup, because the `identity` command must not wait for a hung disk.
    data_dir_id: Option<(u64, u64)>,
    snapshots: Snapshots,
    certificates: Arc<Certificates>,
    /// Checks that a client certificate matches the client's host. `None` unless `ssl.clientHostnameVerification` is on.
    client_hosts: Option<HostCheck>,
    reloader: Arc<Reloader>,
    exporter: metrics::Exporter,
    /// Serializes control commands such as `reload`, so that reloads stuck on a slow disk cannot occupy the whole blocking thread pool.
    control_turn: Arc<Mutex<()>>,
    /// Serializes `scrub` commands. They have their own lock, because a scrub may take hours and must not block other commands.
    scrub_turn: Arc<Mutex<()>>,
}

impl Services {
    /// The startup settings, updated with the client ports of later reconfigurations.
    fn with_current_ports(&self) -> Cow<'_, Config> {
        self.node.client_ports.borrow().applied_to(&self.settings)
    }
}

/// Opens the HTTP ports, and serves them until the returned thread is dropped.
pub(super) fn start(snapshots: &Snapshots, reloader: &Arc<Reloader>, settings: &Config) -> Result<HttpThread, StartError> {
    let Reloader { node, view, context, certificates, .. } = &**reloader;
    let services = Arc::new(Services {
        node: Arc::clone(node),
        view: Arc::clone(view),
        context: Arc::clone(context),
        settings: settings.clone(),
        data_dir_id: crate::admin::identity::directory_id(&settings.storage.data_dir),
        snapshots: snapshots.clone(),
        certificates: Arc::clone(certificates),
        client_hosts: settings.tls.client.verifies_connecting_host().then(HostCheck::for_clients),
        reloader: Arc::clone(reloader),
        clients: Handle::current(),
        exporter: metrics::Exporter::default(),
        control_turn: Arc::default(),
        scrub_turn: Arc::default(),
    });
    let thread = HttpThread::start()?;
    thread.spawn(async { ForbidFileCalls::until_shutdown() });
    local_socket::start(&services, &thread);
    // Bind the archive port first, so that it wins a conflict with the AdminServer's default port, which is optional.
    let archive_port = archive_port::open(&services)?;
    let admin_port = port::open_admin(&services)?;
    let metrics_ports = metrics::open_ports(&services)?;
    tokio::spawn(members::serve(Arc::clone(&services), admin_port.as_ref().and_then(|(listener, _)| listener.local_addr().ok())));
    writers::start(&services)?;
    if admin_port.is_none() && archive_port.is_none() && metrics_ports.is_empty() {
        return Ok(thread);
    }
    services.node.stats.metrics.set_exported();
    thread.spawn(metrics::advance_window(Arc::clone(&services)));
    for (listener, options) in metrics_ports {
        thread.serve(listener, options, metrics::handler(Arc::clone(&services)))?;
    }
    if let Some((listener, options)) = archive_port {
        thread.serve(listener, options, archive_port::handler(&services))?;
    }
    if let Some((listener, options)) = admin_port {
        thread.spawn(port::report_exposure(Arc::clone(&services), listener.local_addr()?));
        let router = Arc::new(Router::new(Arc::clone(&services), &thread));
        let handler = move |request| -> Reply {
            let router = Arc::clone(&router);
            Box::pin(async move { router.route(request).await })
        };
        thread.serve(listener, options, Arc::new(handler))?;
    }
    Ok(thread)
}
