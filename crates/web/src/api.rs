//! Routes HTTP requests for znodes. Each request runs in a session with the caller's identity.

use paddock_http::{Method, Request, Response};

use crate::parameters::Parameters;
use crate::pool::Pool;
use crate::session::Session;
use crate::{Caller, Error, Pending, json};

/// The size limit for a JSON body, as a multiple of `jute.maxbuffer`. It allows for the overhead of base64 and escapes.
const JSON_GROWTH: usize = 2;

/// The HTTP API for znodes.
#[derive(Default)]
pub struct Api {
    pool: Pool,
}

/// One request.
pub(crate) struct Call<'a> {
    pub(crate) caller: &'a dyn Caller,
    pub(crate) session: &'a mut Session,
    pub(crate) path: &'a str,
    pub(crate) parameters: &'a Parameters,
}

#[derive(Clone, Copy)]
enum Route {
    Get,
    Put,
    Post,
    Delete,
    GetAcl,
    PutAcl,
    Multi,
    Details,
}

/// A future that borrows its arguments. It is boxed so that its code is compiled in this crate instead of the server crate.
type Borrowing<'a, T> = std::pin::Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

impl Api {
    /// Answers a request whose path is a prefix such as `/v1/`, a resource, and the path of a znode.
    pub fn answer<'a>(&'a self, caller: &'a dyn Caller, request: Request) -> Borrowing<'a, Response> {
        Box::pin(self.route(caller, request))
    }

    /// Runs `work` only if the server would currently serve a read for this caller.
    pub fn if_served<'a>(&'a self, caller: &'a dyn Caller, work: Pending<serde_json::Value>) -> Borrowing<'a, Response> {
        Box::pin(async move {
            let mut session = self.pool.take(caller).await?;
            session.ping().await?;
            self.pool.put(caller, session);
            Ok(Response::json(200, &work.await?))
        })
    }

    async fn route(&self, caller: &dyn Caller, mut request: Request) -> Result<Response, Error> {
        let mut parts = request.path.splitn(4, '/').skip(1);
        let is_page = parts.next() == Some("page");
        let resource = parts.next().unwrap_or_default();
        let path = format!("/{}", parts.next().unwrap_or_default());
        let route = match (resource, request.method) {
            ("data", Method::Get) => Route::Get,
            ("data", Method::Put) => Route::Put,
            ("data", Method::Post) => Route::Post,
            ("data", Method::Delete) => Route::Delete,
            ("data", _) => return Ok(Response::method_not_allowed("GET, HEAD, PUT, POST, DELETE")),
            ("acl", Method::Get) => Route::GetAcl,
            ("acl", Method::Put) => Route::PutAcl,
            ("acl", _) => return Ok(Response::method_not_allowed("GET, HEAD, PUT")),
            ("multi", Method::Post) if !is_page && path == "/" => Route::Multi,
            ("multi", _) if !is_page && path == "/" => return Ok(Response::method_not_allowed("POST")),
            ("znode", Method::Get) if is_page => Route::Details,
            _ => return Err(Error::new(404, "UNKNOWN_URL", "the resources are /v1/data/PATH, /v1/acl/PATH and /v1/multi")),
        };
        if request.method != Method::Get && request.header("if-match").or(request.header("if-none-match")).is_some() {
            return Err(Error::bad_request("conditional headers are not supported: use ?version=N, or POST to create only"));
        }
        let parameters = Parameters::of_query(request.query_pairs())?;
        let is_json = matches!(route, Route::Multi | Route::PutAcl) || parameters.flag("json")?;
        let bytes_max = if matches!(request.method, Method::Get | Method::Delete) {
            0
        } else {
            caller.frame_bytes_max() * if is_json { JSON_GROWTH } else { 1 }
        };
        let body = match request.body(bytes_max).await {
            Ok(body) => body,
            Err(_) if bytes_max == 0 => return Err(Error::bad_request("this request takes no body; parameters go into the query")),
            Err(refusal) if refusal.status == 413 => {
                return Err(Error::new(
                    413,
                    "TOO_LARGE",
                    &format!("the body of this request exceeds the limit of {bytes_max} bytes; see jute.maxbuffer"),
                ));
            }
            Err(refusal) => return Ok(refusal),
        };
        // Like a ZooKeeper client, a script must opt in to possibly stale reads. The web page shows a warning instead.
        let accepts_read_only = is_page || request.method != Method::Get || parameters.flag("stale")?;
        let mut session = self.pool.take(caller).await?;
        let result = if session.is_read_only && !accepts_read_only {
            Err(Error::new(
                503,
                "NOT_SERVING",
                "this server has no quorum and is read-only; try another server, or accept stale data with ?stale",
            ))
        } else {
            Call { caller, session: &mut session, path: &path, parameters: &parameters }.execute(route, &body).await
        };
        self.pool.put(caller, session);
        result
    }
}

impl Call<'_> {
    async fn execute(mut self, route: Route, body: &[u8]) -> Result<Response, Error> {
        let (status, value) = match route {
            Route::Get => return self.get().await,
            Route::Put => self.put(body).await,
            Route::Post => self.post(body).await,
            Route::Delete => self.delete().await,
            Route::GetAcl => self.acl().await,
            Route::PutAcl => self.put_acl(body).await,
            Route::Multi => return self.multi(body).await,
            Route::Details => self.details().await,
        }?;
        Ok(json::response(status, value, self.session.zxid))
    }
}
