//! Builds the `top` report, which shows the client load on all servers and the largest subtrees (docs/operating/tenants.md).

use std::sync::Arc;
use std::time::Duration;

use paddock_http::{Request, Response, blocking};
use paddock_web::Error;
use serde::Deserialize;
use serde_json::{Value, json};

use super::caller::HttpCaller;
use super::tree_reader::TreeReader;
use super::{Services, report_reader, sizes, steps};
use crate::admin::documents::QueryOutcome;
use crate::admin::documents::top::{ServerLoad, TopReport};
use crate::admin::top::{self, Query};
use crate::server::http::{authorization, commands, members};

/// Time limits for measuring subtree sizes: when only sizes are requested, and when other tables are requested too.
const COUNT_TIME_ALONE: Duration = Duration::from_secs(20);
const COUNT_TIME: Duration = Duration::from_secs(1);

/// The AdminServer's `top` command. It needs neither a session nor a leader, so it also works during an outage.
pub(in crate::server::http) async fn command(services: &Arc<Services>, request: Request) -> Response {
    let make = async {
        let identities = authorization::require_root(services, &request).await?;
        report(report_reader(services, &request, identities).await, request.query_pairs().to_vec()).await
    };
    commands::report("top", &request, make).await
}

/// The `top` report for a visitor of the web page.
pub(super) async fn view(caller: HttpCaller, parameters: Vec<(String, String)>) -> Result<Value, Error> {
    if !authorization::root_allows(&caller.services, &caller.identities) {
        return Err(Error::new(403, "NOAUTH", "this view needs all permissions on /; log in with an identity that its ACL names"));
    }
    report(caller, parameters).await
}

async fn report(caller: HttpCaller, parameters: Vec<(String, String)>) -> Result<Value, Error> {
    let query = Query::parse(&parameters).map_err(|reason| Error::new(400, "BAD_REQUEST", &reason))?;
    let mut parts = vec![(caller.services.settings.ensemble.server_id, own_part(caller.clone(), query.clone()).await?)];
    let mut servers = Vec::new();
    if query.tables != ["size"] {
        for (id, answer) in members::ask_others(&caller.services, &json!({"ask": "top", "query": parameters})).await {
            match answer {
                Ok(part) => parts.push((id, part)),
                Err(silence) => servers.push(ServerLoad { id, state: members::outcome(silence), total: None, throttled: None }),
            }
        }
        for (id, part) in &parts {
            let throttled = Vec::deserialize(&part["throttled"]).ok();
            servers.push(ServerLoad { id: *id, state: QueryOutcome::Answered, total: Some(top::total(part, &query)), throttled });
        }
        servers.sort_by_key(|server| server.id);
    }
    let merged_for = caller.clone();
    let merged_query = query.clone();
    let load = blocking(move || {
        let reader = TreeReader::new(&merged_for);
        top::merge(&parts, &merged_query, &mut |path| reader.visible(path))
    })
    .await;
    let mut report = TopReport { seconds: query.seconds, sort: query.sort().to_owned(), servers, load, size: None };
    // Sizes cannot be filtered by client, because a znode does not record its creator.
    if query.tables == ["size"] || (query.tables.contains(&"size") && query.is_for_all_clients()) {
        let time = if query.tables.len() == 1 { COUNT_TIME_ALONE } else { COUNT_TIME };
        report.size = Some(sizes::largest(&caller, &query, time).await?);
    }
    Ok(json!(report))
}

async fn own_part(caller: HttpCaller, query: Query) -> Result<Value, Error> {
    let step = move || {
        // Reject paths that the caller cannot list: reporting their load would reveal that they exist.
        let visible = if query.path.is_empty() { "" } else { TreeReader::new(&caller).visible(&query.path) };
        if visible != query.path {
            let reason = format!("{visible:?} does not exist, or its ACL does not let you list it; log in with an identity that it names");
            return Err(Error::new(403, "NOAUTH", &reason));
        }
        Ok(members::load(&caller.services, &query))
    };
    steps::once(step).await
}
