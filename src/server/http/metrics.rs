//! Serves `/metrics` in the Prometheus format, on the AdminServer and on the dedicated metrics port.

use std::net::TcpListener;
use std::sync::Arc;

use paddock_http::prometheus::CONTENT_TYPE;
use paddock_http::{Handler, Https, Method, Options, Reply, Request, Response};
use parking_lot::Mutex;

use super::scrape_cache::ScrapeCache;
use super::{Services, port};
use crate::admin::{QuantileWindow, prometheus};
use crate::server::error::StartError;

/// State shared by `/metrics` on the AdminServer and on the Prometheus port.
#[derive(Default)]
pub(super) struct Exporter {
    cache: ScrapeCache,
    window: Mutex<QuantileWindow>,
}

/// Opens the metrics ports if the Prometheus metrics provider is configured. HTTP and HTTPS may use separate ports or share one.
pub(super) fn open_ports(Services { settings, certificates, node, .. }: &Services) -> Result<Vec<(TcpListener, Options)>, StartError> {
    let metrics = &settings.metrics;
    if !metrics.has_port {
        return Ok(Vec::new());
    }
    let host = metrics.address.as_deref().unwrap_or("0.0.0.0");
    let open = |port: u16, https: Option<Arc<dyn Https>>| -> Result<_, StartError> {
        let listener = port::bind(host, port).map_err(|source| StartError::MetricsPort { address: format!("{host}:{port}"), source })?;
        let scheme = if https.is_some() { "https" } else { "http" };
        tracing::info!(url = format!("{scheme}://{}/metrics", listener.local_addr()?), "serving metrics for Prometheus");
        // Exempt `/metrics` from the `Host` check: service discovery uses names that this server does not know.
        let mut options = Options { probe_paths: &["/metrics"], https, ..port::options(settings) };
        options.own_hosts.extend(metrics.address.clone());
        Ok((listener, options))
    };
    let is_unified = metrics.serves_plain && metrics.https_port == Some(metrics.port);
    let plain = (metrics.serves_plain && !is_unified).then(|| open(metrics.port, None));
    let https = |stores| {
        Arc::new(port::PortTls { stores, clients: None, admits_plain: is_unified, is_admin: false, stats: Arc::clone(&node.stats) })
    };
    let secure = metrics.https_port.zip(certificates.metrics()).map(|(port, stores)| open(port, Some(https(stores))));
    plain.into_iter().chain(secure).collect()
}

/// The handler of the dedicated metrics port, which serves only `/metrics`.
pub(super) fn handler(services: Arc<Services>) -> Arc<dyn Handler> {
    Arc::new(move |request: Request| -> Reply {
        let services = Arc::clone(&services);
        Box::pin(async move {
            match request.path.as_str() {
                "/metrics" => page(&services, request).await,
                _ => Response::text(404, "no such path; the metrics are at /metrics"),
            }
        })
    })
}

/// Responds with the metrics. `POST` is accepted too, as in ZooKeeper.
pub(super) async fn page(services: &Arc<Services>, request: Request) -> Response {
    if !matches!(request.method, Method::Get | Method::Post) {
        return Response::method_not_allowed("GET, HEAD, POST");
    }
    let shared = Arc::clone(services);
    let make = move || {
        let config = shared.node.config.get();
        let window = shared.exporter.window.lock();
        prometheus::page(shared.view.as_ref(), &window, &config.metrics.prefix, config.metrics.counters_end_in_total).into()
    };
    let mut page = services.exporter.cache.get(make).await;
    let names: Vec<&str> = request.query_pairs().iter().filter(|(key, _)| key == "name[]").map(|(_, name)| name.as_str()).collect();
    if !names.is_empty() {
        page = prometheus::select(&String::from_utf8_lossy(&page), &names).into();
    }
    Response::new(200, CONTENT_TYPE, page)
}

/// Periodically advances the sliding time window over which quantiles are computed.
pub(super) async fn advance_window(services: Arc<Services>) {
    loop {
        tokio::time::sleep(QuantileWindow::STEP).await;
        let services = Arc::clone(&services);
        paddock_http::blocking(move || services.exporter.window.lock().advance(&services.node.stats.metrics)).await;
    }
}
