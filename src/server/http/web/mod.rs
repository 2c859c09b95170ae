//! Routes the requests of the web page and the HTTP znode API, and gives the `paddock_web` crate access to this server's data.

mod access;
mod caller;
mod children;
mod disk_search;
mod lists;
mod roles;
mod search;
mod sizes;
mod sorted_children;
mod status;
pub(super) mod top;
mod tree_reader;
mod visible_paths;

use std::sync::Arc;

use paddock_http::{HttpThread, Method, Request, Response, blocking};
use paddock_web::{Api, Error, PagePosition, Pending, Selection};
use serde_json::Value;

pub(super) use self::access::report_reader;
pub(super) use self::caller::HttpCaller;
use self::status::StatusSource;
pub(super) use self::visible_paths::VisiblePaths;
use super::authorization::{challenged, identities, is_administrator};
use super::{Services, steps};

/// The maximum number of list rows in one response to the web page.
const ROWS_MAX: usize = 200;

pub(super) struct Web {
    services: Arc<Services>,
    api: Api,
    /// Supplies the server status for the web page; `None` if the web page is disabled.
    status: Option<Arc<StatusSource>>,
}

impl Web {
    pub(super) fn new(services: &Arc<Services>, thread: &HttpThread) -> Self {
        let status = services.settings.http.page_enabled.then(|| StatusSource::start(services, thread));
        Self { services: Arc::clone(services), api: Api::default(), status }
    }

    pub(super) fn owns(path: &str) -> bool {
        path == "/" || path.starts_with("/page/") || path.starts_with("/v1/")
    }

    pub(super) async fn answer(&self, request: Request) -> Response {
        let path = request.path.clone();
        let answer = if path.starts_with("/v1/") { self.data(request).await } else { self.page(request).await };
        challenged(answer.unwrap_or_else(Error::response), &path)
    }

    async fn data(&self, request: Request) -> Result<Response, Error> {
        if !self.services.settings.http.data_enabled {
            return Err(Error::new(403, "DISABLED", "data over HTTP is off; set admin.data.enabled=true"));
        }
        let caller = access::admit(&self.services, &request).await?;
        self.api.answer(&caller, request).await
    }

    async fn page(&self, request: Request) -> Result<Response, Error> {
        let status = self.status.clone().ok_or_else(|| Error::new(404, "DISABLED", "the web page is off; set admin.page.enabled=true"))?;
        let resource = request.path.split('/').nth(2).unwrap_or_default().to_owned();
        if matches!(resource.as_str(), "data" | "acl" | "znode") {
            let caller = access::admit(&self.services, &request).await?;
            if request.method != Method::Get {
                access::require_editor(&caller).await?;
            }
            return self.api.answer(&caller, request).await;
        }
        let [path, text, after] = ["path", "text", "after"].map(|name| request.query(name).unwrap_or_default().to_owned());
        if request.method != Method::Get {
            return Ok(Response::method_not_allowed("GET, HEAD"));
        } else if request.path == "/" {
            return Ok(paddock_web::document());
        } else if resource == "status" {
            let is_privileged = identities(&self.services, &request).is_ok_and(|who| is_administrator(&self.services, &who));
            return Ok(blocking(move || Response::json(200, &status.to_json(after.parse().unwrap_or(0), is_privileged))).await);
        } else if resource == "members" {
            return Ok(Response::json(200, &status.other_members().await));
        }
        let caller = access::admit(&self.services, &request).await?;
        let work: Pending<Value> = match (resource.as_str(), caller.clone()) {
            ("login", caller) => Box::pin(access::login(caller)),
            ("children", caller) => Box::pin(children(caller, path, Selection::for_page(&text, position(&request), ROWS_MAX))),
            ("find", caller) => Box::pin(search::find(caller, text)),
            ("sessions", caller) => Box::pin(lists::sessions(caller, text)),
            ("connections", caller) => Box::pin(lists::connections(caller, text)),
            ("watches", caller) => Box::pin(lists::watches(caller, text)),
            ("roles", caller) => Box::pin(roles::view(caller, path)),
            ("top", caller) => Box::pin(top::view(caller, request.query_pairs().to_vec())),
            _ => return Err(Error::new(404, "UNKNOWN_URL", "the page has no such resource; reload it")),
        };
        self.api.if_served(&caller, work).await
    }
}

fn position(request: &Request) -> PagePosition<'_> {
    let at = request.query("at").map(PagePosition::At);
    let before = request.query("before").map(PagePosition::Before);
    at.or(before).unwrap_or(PagePosition::After(request.query("after").unwrap_or_default()))
}

async fn children(caller: HttpCaller, path: String, selection: Selection) -> Result<Value, Error> {
    let (selection, total) = children::page(caller, path, selection).await?;
    let mut page = selection.to_json();
    page["total"] = total.into();
    Ok(page)
}
