//! Paths of the AdminServer, each with its handler.

use std::sync::Arc;

use paddock_http::{HttpThread, Request, Response};

use super::Services;

pub(super) struct Router {
    services: Arc<Services>,
}

impl Router {
    pub(super) fn new(services: Arc<Services>, _thread: &HttpThread) -> Self {
        Self { services }
    }

    pub(super) async fn route(&self, request: Request) -> Response {
        match request.path.as_str() {
            "/metrics" => super::metrics::page(&self.services, request).await,
            "/health/live" => Response::text(200, "live"),
            _ => Response::text(404, format_args!("no such path; the commands are listed at {}", self.services.settings.http.command_url)),
        }
    }
}
