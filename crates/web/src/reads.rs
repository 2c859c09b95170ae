//! HTTP requests that read znodes, either immediately or after waiting for a change (long polling).

use std::time::Duration;

use jute::{Decode, Encode, Reader};
use paddock_console::notation;
use paddock_http::Response;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::op_code::OpCode;
use paddock_proto::records::client::{AddWatchRequest, GetDataResponse, RemoveWatchesRequest};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::api::Call;
use crate::operation::check_path;
use crate::{Error, Selection, json};

const WAIT_SECONDS_DEFAULT: i64 = 60;
const WAIT_SECONDS_MAX: i64 = 600;
/// Limits long polls to half of the port's connections, so that probes and scrapes can still connect.
const WAITS_MAX: usize = 256;
/// The maximum number of ancestors that a long poll examines for a missing znode.
const ANCESTORS_MAX: usize = 32;
/// The maximum number of child names in one response.
const CHILDREN_MAX: i64 = 10_000;
/// `AddWatchMode.PERSISTENT`: it fires for the znode and its list of children, and can be set on a missing znode.
const PERSISTENT_WATCH: i32 = 0;
/// `WatcherType.Any`.
const ANY_WATCH: i32 = 3;

fn parent(path: &str) -> Option<&str> {
    path.rfind('/').filter(|_| path != "/").map(|slash| &path[..slash.max(1)])
}

fn add_data(znode: &mut Value, data: Option<&[u8]>) {
    if let Value::Object(object) = znode {
        notation::add_data(object, data);
    }
}

impl Call<'_> {
    pub(crate) async fn get(&mut self) -> Result<Response, Error> {
        let of_children = self.parameters.flag("children")?;
        let is_raw = self.parameters.flag("raw")?;
        let for_lists: &[&str] = if of_children { &["after", "limit", "contains"] } else { &[] };
        self.parameters.only(&[&["raw", "children", "sync", "stale", "wait", "timeout"], for_lists].concat())?;
        check_path(self.path)?;
        let seconds = self.parameters.number("timeout", 0..=WAIT_SECONDS_MAX)?.unwrap_or(WAIT_SECONDS_DEFAULT);
        let mut needs_sync = self.parameters.flag("sync")?;
        if let Some(zxid) = self.parameters.number("wait", 0..=i64::MAX)? {
            self.wait(zxid, of_children, Instant::now() + Duration::from_secs(seconds.unsigned_abs())).await?;
            // Sync if the caller has seen a newer zxid on another member, so that it never reads an older state.
            needs_sync |= self.session.zxid.0 < zxid;
        }
        if needs_sync {
            self.session.sync(self.path).await?;
        }
        let result = if of_children { self.children(is_raw).await } else { self.data(is_raw).await };
        result.map_err(|mut error| {
            error.zxid = error.is(ErrorCode::NO_NODE).then_some(self.session.zxid);
            error
        })
    }

    async fn data(&mut self, is_raw: bool) -> Result<Response, Error> {
        let reply = self.session.read(OpCode::GET_DATA, self.path).await?;
        let GetDataResponse { data, stat } = Decode::decode(&mut Reader::new(&reply))?;
        let response = if is_raw {
            self.raw("application/octet-stream", data.unwrap_or_default().into_owned())
        } else {
            let mut znode = json::znode(self.path, &stat);
            add_data(&mut znode, data.as_deref());
            json::response(200, znode, self.session.zxid)
        };
        Ok(response.with_header("X-Version", stat.version.to_string()))
    }

    fn raw(&self, content_type: &'static str, body: Vec<u8>) -> Response {
        Response::new(200, content_type, body).with_header("X-Zxid", json::hex(self.session.zxid.0))
    }

    /// Lists the children. The zxid is read before the names, so a long poll that starts from that zxid misses no change.
    async fn children(&mut self, is_raw: bool) -> Result<Response, Error> {
        let limit = self.parameters.number("limit", 1..=CHILDREN_MAX)?;
        let contains = self.parameters.text("contains")?;
        let after = self.parameters.text("after")?;
        let selection = Selection::new(contains.unwrap_or_default(), after.unwrap_or_default(), limit.unwrap_or(CHILDREN_MAX) as usize);
        let stat = self.session.stat(self.path).await?;
        let page = self.caller.children(self.path, selection.names_only()).await?;
        // Check that the tree was not replaced during the listing, which would leave gaps. A member closes its connections before that.
        self.session.ping().await?;
        if !is_raw {
            let mut znode = json::znode(self.path, &stat);
            znode["more"] = page.has_more().into();
            znode["children"] = page.rows().map(|(name, _)| name).collect();
            return Ok(json::response(200, znode, self.session.zxid));
        }
        // The raw format has no way to indicate that the list is incomplete.
        if page.has_more() && limit.is_none() {
            return Err(Error::bad_request("the names do not fit into one response; page with limit and after"));
        }
        Ok(self.raw("text/plain; charset=utf-8", page.rows().flat_map(|(name, _)| [name, "\n"]).collect::<String>().into()))
    }

    /// Waits until the znode has changed after `zxid`, or until the deadline.
    async fn wait(&mut self, zxid: i64, of_children: bool, deadline: Instant) -> Result<(), Error> {
        static WAITS: Semaphore = Semaphore::const_new(WAITS_MAX);
        let Ok(_place) = WAITS.try_acquire() else {
            return Err(Error::new(429, "TOO_MANY_WAITS", &format!("{WAITS_MAX} requests are waiting on this server; try another server")));
        };
        let add = AddWatchRequest { path: Some(self.path.into()), mode: PERSISTENT_WATCH };
        self.session.call(OpCode::ADD_WATCH, self.path, &add.to_vec()).await?;
        while self.last_change(of_children).await.is_some_and(|last| last <= zxid) && self.session.event(deadline).await? {}
        let remove = RemoveWatchesRequest { path: add.path, type_: ANY_WATCH };
        self.session.call(OpCode::REMOVE_WATCHES, self.path, &remove.to_vec()).await.map(drop)
    }

    /// The latest zxid at which the znode can have changed; `None` if it cannot be read. A deletion leaves no trace but the `pzxid` of the
    /// nearest ancestor that exists.
    async fn last_change(&mut self, of_children: bool) -> Option<i64> {
        match self.session.stat(self.path).await {
            Ok(stat) => return Some(if of_children { stat.pzxid } else { stat.mzxid }),
            Err(error) if error.is(ErrorCode::NO_NODE) => {}
            Err(_) => return None,
        }
        let missing_at = self.session.zxid.0;
        let mut path = self.path;
        for _ in 0..ANCESTORS_MAX {
            let Some(ancestor) = parent(path) else { break };
            match self.session.stat(ancestor).await {
                Ok(stat) => return Some(stat.pzxid.min(missing_at)),
                Err(error) if error.is(ErrorCode::NO_NODE) => path = ancestor,
                Err(_) => break,
            }
        }
        Some(missing_at)
    }

    pub(crate) async fn acl(&mut self) -> Result<(u16, Value), Error> {
        self.parameters.only(&["stale"])?;
        Ok((200, self.stat_and_acl().await?))
    }

    async fn stat_and_acl(&mut self) -> Result<Value, Error> {
        check_path(self.path)?;
        let (acl, stat) = self.session.acl(self.path).await?;
        let mut znode = json::znode(self.path, &stat);
        znode["acl"] = acl;
        Ok(znode)
    }

    /// Stat and ACL, and the caller's permissions: what the web page polls.
    pub(crate) async fn details(&mut self) -> Result<(u16, Value), Error> {
        let mut znode = self.stat_and_acl().await?;
        znode["permissions"] = notation::perms(self.caller.permissions(self.path).await?).into();
        if let Some(parent) = parent(self.path) {
            znode["parentPermissions"] = notation::perms(self.caller.permissions(parent).await?).into();
        }
        Ok((200, znode))
    }
}
