//! Routes each AdminServer request to its handler by URL path.

use std::sync::Arc;

use paddock_http::{HttpThread, Request, Response};

use super::Services;
use super::commands::{Commands, name_in, report};
use super::control::Control;
use super::history::HistoryRoutes;
use super::web::{Web, top};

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
        match request.path.as_str() {
            "/metrics" => super::metrics::page(&self.services, request).await,
            "/health/live" | "/health/ready" | "/leader" => super::health::probe(&self.services, &request),
            path if HistoryRoutes::owns(path) => self.history.answer(request).await,
            path if Web::owns(path) => self.web.answer(request).await,
            path if name_in(&self.services, path) == Some("top") => top::command(&self.services, request).await,
            path if name_in(&self.services, path) == Some("ensemble") => {
                report("ensemble", &request, super::members::report(&self.services, &request)).await
            }
            path if name_in(&self.services, path) == Some("identity") => {
                report("identity", &request, super::ensemble_reports::identity(&self.services, &request)).await
            }
            path if name_in(&self.services, path) == Some("sessions") => {
                report("sessions", &request, super::sessions::report(&self.services, &request)).await
            }
            path => match Control::at(&self.services, path) {
                Some(control) => control.run(Arc::clone(&self.services), request).await,
                None => self.commands.route(request).await,
            },
        }
    }
}
