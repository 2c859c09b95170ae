//! Routes each AdminServer request to its handler by URL path.

use std::sync::Arc;

use paddock_http::{HttpThread, Request, Response};

use super::Services;
use super::commands::{Commands, name_in, report};
use super::control::Control;
use super::history::HistoryRoutes;
use super::web::{Web, top};

/// The read-only commands that Paddock adds to ZooKeeper's.
pub(super) const REPORTS: [&str; 4] = ["ensemble", "identity", "sessions", "top"];

pub(super) struct Router {
    services: Arc<Services>,
    commands: Commands,
    history: HistoryRoutes,
    web: Web,
}

impl Router {
    pub(super) fn new(services: Arc<Services>, thread: &HttpThread) -> Self {
        Self {
            history: HistoryRoutes::new(&services),
            web: Web::new(&services, thread),
            commands: Commands::new(Arc::clone(&services)),
            services,
        }
    }

    pub(super) async fn route(&self, request: Request) -> Response {
        let name = name_in(&self.services, &request.path);
        if let Err(refusal) = super::authorization::limit_clients(&self.services, &request, name).await {
            return name.map_or_else(|| paddock_web::Error::from(refusal).response(), |name| refusal.response(name));
        }
        match request.path.as_str() {
            "/metrics" => super::metrics::page(&self.services, request).await,
            "/health/live" | "/health/ready" | "/leader" => super::health::probe(&self.services, &request),
            path if HistoryRoutes::owns(path) => self.history.answer(request).await,
            path if Web::owns(path) => self.web.answer(request).await,
            _ if let Some(name) = REPORTS.into_iter().find(|report| name == Some(report)) => {
                own_report(&self.services, name, request).await
            }
            path => match Control::at(&self.services, path) {
                Some(control) => control.run(Arc::clone(&self.services), request).await,
                None => self.commands.route(request).await,
            },
        }
    }
}

/// Answers one of the [`REPORTS`].
pub(super) async fn own_report(services: &Arc<Services>, name: &str, request: Request) -> Response {
    match name {
        "ensemble" => report(name, &request, super::members::report(services, &request)).await,
        "identity" => report(name, &request, super::ensemble_reports::identity(services, &request)).await,
        "sessions" => report(name, &request, super::sessions::report(services, &request)).await,
        _ => top::command(services, request).await,
    }
}
