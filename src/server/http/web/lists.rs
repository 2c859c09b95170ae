//! Lists sessions, connections and watches for the web page. Each list has the first rows that match a filter, and the match count.

use std::collections::BTreeMap;
use std::sync::Arc;

use paddock_web::Error;
use serde_json::{Value, json};

use super::caller::HttpCaller;
use super::disk_search::DiskSearch;
use super::{ROWS_MAX, Services, steps};
use crate::admin::ServerView;
use crate::server::http::members;
use crate::tree::acl::{AclList, perms};
use crate::tree::memory_tree::MemoryTree;
use crate::tree::scan::STEP_UNITS;
use crate::tree::watch::modes;

const WATCH_KINDS: [(u8, &str); 4] =
    [(modes::DATA, "data"), (modes::CHILD, "children"), (modes::PERSISTENT, "persistent"), (modes::RECURSIVE, "recursive")];
/// Watched paths are truncated to this length.
const PATH_BYTES_MAX: usize = 1024;

#[derive(Default)]
struct Rows {
    first: Vec<Value>,
    count: u64,
}

impl Rows {
    fn add(&mut self, row: &dyn Fn() -> Value) {
        self.count += 1;
        if self.first.len() < ROWS_MAX {
            self.first.push(row());
        }
    }

    fn into_json(self) -> Value {
        Value::from_iter([("rows", Value::Array(self.first)), ("count", self.count.into())])
    }
}

pub(super) async fn connections(caller: HttpCaller, text: String) -> Result<Value, Error> {
    let step = move |rows: &mut Rows, _| {
        for connection in caller.services.view.connections() {
            let session = connection.session.as_ref();
            let address = connection.address.to_string();
            let id = session.map(|session| session.session_id.to_string());
            if address.contains(&text) || id.as_ref().is_some_and(|id| id.contains(&text)) {
                rows.add(&|| {
                    json!({
                        "address": address,
                        "session": id,
                        "received": connection.received,
                        "sent": connection.sent,
                        "queued": connection.queued,
                        "sinceMs": session.map(|session| session.established_epoch_ms),
                        "lastOperation": session.map(|session| session.last_operation).filter(|&name| name != "null"),
                        "meanMs": session.map(|session| session.avg_latency_ms),
                        "maxMs": session.map(|session| session.max_latency_ms),
                    })
                });
            }
        }
        Ok(None)
    };
    steps::repeat(Rows::default(), Box::new(step)).await.map(Rows::into_json)
}

pub(super) async fn sessions(caller: HttpCaller, text: String) -> Result<Value, Error> {
    let services = Arc::clone(&caller.services);
    let mut is_local = false;
    let mut after = None;
    let step = move |rows: &mut Rows, _| {
        let node = &caller.services.node;
        let batch: Vec<_> = node.view_sessions(|global, local| {
            let table = if is_local { local } else { Some(global) };
            table.map(|table| table.iter_after(after).take(STEP_UNITS / 4).collect()).unwrap_or_default()
        });
        for &(session, timeout_ms, connection) in &batch {
            let address = connection.and_then(|id| node.table.get(id)).map(|connection| connection.address().to_string());
            let id = session.to_string();
            if id.contains(&text) || address.as_ref().is_some_and(|address| address.contains(&text)) {
                rows.add(&|| {
                    let has_ephemerals = node.shared.tree.read().ephemeral_bytes_of(session) > 0;
                    json!({"id": id, "timeoutMs": timeout_ms, "isLocal": is_local, "address": address, "hasEphemerals": has_ephemerals})
                });
            }
        }
        after = batch.last().map(|&(session, ..)| session);
        let is_done = batch.is_empty() && std::mem::replace(&mut is_local, true);
        Ok((!is_done).then_some(0))
    };
    let mut rows = steps::repeat(Rows::default(), Box::new(step)).await?;
    add_other_servers(&services, &mut rows.first).await;
    Ok(rows.into_json())
}

/// For each session that is connected to another server, adds that server's id and the client's address to the row.
async fn add_other_servers(services: &Services, rows: &mut [Value]) {
    let ids: Vec<_> = rows.iter().filter(|row| row["address"].is_null()).map(|row| row["id"].clone()).collect();
    if ids.is_empty() {
        return;
    }
    for (server, answer) in members::ask_others(services, &json!({"ask": "sessions", "ids": ids})).await {
        for row in &mut *rows {
            if let Some(address) = answer.as_ref().ok().and_then(|addresses| addresses.get(row["id"].as_str()?)?.as_str()) {
                row["elsewhere"] = json!({"server": server, "address": address});
            }
        }
    }
}

/// Whether the caller may read every existing ancestor of the watched `path`. The watched znode itself may be missing.
fn is_visible(caller: &HttpCaller, tree: MemoryTree<'_>, path: &str) -> bool {
    path.match_indices('/').map_while(|(end, _)| tree.find(&path[..end])).all(|id| caller.may(perms::READ, &tree, id))
}

pub(super) async fn watches(caller: HttpCaller, text: String) -> Result<Value, Error> {
    let mut after = None;
    let step = move |rows: &mut Rows, _| {
        let node = &caller.services.node;
        let mut batch = BTreeMap::<_, Vec<_>>::new();
        let mut units = 0;
        let tree = node.shared.tree.read();
        for (position, path, modes) in node.shared.watches.lock().iter_after(after) {
            let path = &path[..path.floor_char_boundary(PATH_BYTES_MAX)];
            // With a disk store, the caller's permission to see each path is checked below, after the tree lock is released.
            if tree.in_memory().is_none_or(|tree| is_visible(&caller, tree, path)) {
                batch.entry(position.0).or_default().push((path.to_owned(), modes));
            }
            after = Some(position);
            units += 1 + path.len() / 2;
            if units >= STEP_UNITS {
                break;
            }
        }
        let may_read = |acl: &AclList| caller.is_allowed(perms::READ, acl);
        let search = Some(tree).filter(|tree| tree.in_memory().is_none()).map(|tree| DiskSearch::new(tree, &may_read));
        if let Some(search) = search {
            batch.values_mut().for_each(|watched| watched.retain(|(path, _)| search.may_discover(path)));
        }
        for (slot, watched) in batch {
            let Some(connection) = node.table.in_slot(slot) else { continue };
            let address = connection.address().to_string();
            let session = connection.session().map(|session| session.id().to_string());
            let is_wanted = address.contains(&text) || session.as_ref().is_some_and(|id| id.contains(&text));
            for (path, modes) in watched.iter().filter(|(path, _)| is_wanted || path.contains(&text)) {
                let kinds = || Value::from_iter(WATCH_KINDS.iter().filter(|(bit, _)| modes & bit != 0).map(|&(_, name)| name));
                rows.add(&|| json!({"path": path, "kinds": kinds(), "session": session, "address": address}));
            }
        }
        Ok((units >= STEP_UNITS).then_some(0))
    };
    steps::repeat(Rows::default(), Box::new(step)).await.map(Rows::into_json)
}
