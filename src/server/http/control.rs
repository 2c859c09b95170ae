//! Implements the AdminServer commands that ZooKeeper 3.9 lacks: `reload`, `scrub`, `transfer_leader`, the operations that ZooKeeper offers
//! only through JMX, and `shed_connections` from ZooKeeper 3.10.

use std::sync::Arc;

use bytes::Bytes;
use paddock_http::{Method, Request, Response, blocking};
use paddock_tls::Refresh;
use serde_json::{Value, json};

use super::Services;
use super::authorization::require_control;
use super::commands::{answer, failure, name_in};
use super::json::{fields, fields_of};
use crate::admin::documents::reload::{CertificateState, KeyChange, ReloadReport};
use crate::admin::documents::{ScrubReport, TransferReport};
use crate::admin::sessions::parse_id;
use crate::config::Change;
use crate::ids::ServerId;
use crate::server::audit::Operator;
use crate::server::ensemble::leader_transfer::{self, Transferred};
use crate::server::node::Node;
use crate::server::operator::operations::{self, Refused};
use crate::server::operator::reload::Report;
use crate::server::repair::scrub;

const SHED_BODY_BYTES_MAX: usize = 4 << 10;

#[derive(Clone, Copy)]
enum ControlAction {
    ExpireSession,
    Reload,
    Scrub,
    Shed,
    TransferLeader,
    /// The name of the query parameter, and the function that receives its value.
    Operation(&'static str, fn(&Node, &str) -> Result<(), Refused>),
}

#[derive(Clone, Copy)]
pub(super) struct Control(&'static str, ControlAction);

const CONTROLS: [Control; 13] = [
    Control("disable_digest", ControlAction::Operation("", operations::disable_digest)),
    Control("expire_session", ControlAction::ExpireSession),
    Control("reload", ControlAction::Reload),
    Control("reset_connection", ControlAction::Operation("session", operations::reset_connection)),
    Control("reset_statistic", ControlAction::Operation("name", operations::reset_statistic)),
    Control("scrub", ControlAction::Scrub),
    Control("set_learner_master", ControlAction::Operation("id", operations::set_learner_master)),
    Control("shed", ControlAction::Shed),
    Control("shed_connections", ControlAction::Shed),
    Control("terminate_connection", ControlAction::Operation("session", operations::terminate_connection)),
    Control("terminate_learner", ControlAction::Operation("id", operations::terminate_learner)),
    Control("terminate_session", ControlAction::Operation("session", operations::terminate_session)),
    Control("transfer_leader", ControlAction::TransferLeader),
];

impl Control {
    /// Looks up the command for a URL path in [`CONTROLS`].
    pub(super) fn at(services: &Services, path: &str) -> Option<Self> {
        Self::named(name_in(services, path)?)
    }

    pub(super) fn named(name: &str) -> Option<Self> {
        CONTROLS.into_iter().find(|control| control.0 == name)
    }

    /// Runs the command even without a leader, because the ensemble may need a reload (of `initLimit`, for example) to elect one.
    pub(super) async fn run(self, services: Arc<Services>, mut request: Request) -> Response {
        let Self(name, action) = self;
        if request.method != Method::Post {
            return failure(405, name, "wrong HTTP method: this command takes POST").with_header("allow", "POST");
        }
        let identities = match require_control(&services, &request).await {
            Ok(identities) => identities,
            Err(refusal) => return refusal.response(name),
        };
        let body = match action {
            ControlAction::Shed => match request.body(SHED_BODY_BYTES_MAX).await {
                Ok(body) => body,
                Err(refusal) => return refusal,
            },
            _ => Bytes::new(),
        };
        let turn = match action {
            ControlAction::Scrub => match Arc::clone(&services.scrub_turn).try_lock_owned() {
                Ok(turn) => turn,
                Err(_) => return failure(429, name, "an earlier scrub is still running; try again when it has finished"),
            },
            _ => Arc::clone(&services.control_turn).lock_owned().await,
        };
        blocking(move || {
            // The command may run the replica on this thread. Tasks spawned by the replica must use the main runtime, not the HTTP runtime.
            let _turn = turn;
            let _runtime = services.clients.enter();
            let operator = Operator::Client(request.peer.ip(), &identities);
            let (parameter, operation) = match action {
                ControlAction::ExpireSession => return expire_session(&services, operator, &request),
                ControlAction::Reload => return reloaded(services.reloader.reload(operator)),
                ControlAction::Scrub => return scrubbed(&services, operator),
                ControlAction::Shed => return shed(&services, operator, &body),
                ControlAction::TransferLeader => return transfer_leader(&services, operator, &request),
                ControlAction::Operation(parameter, operation) => (parameter, operation),
            };
            let argument = request.query(parameter).unwrap_or_default();
            let result = operation(&services.node, argument);
            services.node.audit.operation(name, operator, argument, result.is_ok());
            tracing::info!(command = name, argument, client = %request.peer, is_done = result.is_ok(), "ran an admin command");
            match result {
                Ok(()) => answer(name, Vec::new()),
                Err(Refused::Malformed(form)) => failure(400, name, &format!("the parameter {parameter} must be {form}")),
                Err(Refused::NotFound(reason)) => failure(404, name, reason),
            }
        })
        .await
    }
}

/// Parses the body of `shed_connections`, with ZooKeeper's error messages.
fn percentage_in(body: &[u8]) -> Result<u8, String> {
    if body.is_empty() {
        return Err("Request body is required".to_owned());
    }
    let request: Value = serde_json::from_slice(body).map_err(|error| format!("Invalid JSON or failed to read request body: {error}"))?;
    let percentage = request.get("percentage").ok_or("Missing required field: percentage")?;
    let number = percentage.as_f64().or_else(|| percentage.as_str()?.trim().parse().ok());
    let number = number.filter(|number| (0.0..=100.0).contains(number)).ok_or("Percentage must be between 0 and 100")?;
    Ok(number as u8)
}

fn shed(services: &Services, operator: Operator<'_>, body: &[u8]) -> Response {
    const NAME: &str = "shed_connections";
    let percentage = match percentage_in(body) {
        Ok(percentage) => percentage,
        Err(reason) => return failure(400, NAME, &reason),
    };
    let count = operations::shed_connections(&services.node, percentage);
    services.node.audit.operation(NAME, operator, &percentage.to_string(), true);
    tracing::info!(command = NAME, percentage, count, "ran an admin command");
    answer(NAME, fields! { "connections_shed": count as u64, "percentage_requested": u64::from(percentage) })
}

fn transfer_leader(services: &Services, operator: Operator<'_>, request: &Request) -> Response {
    const NAME: &str = "transfer_leader";
    // Reject unknown parameters: a misspelt `id` would otherwise transfer leadership to an arbitrary follower.
    let to = match request.query_pairs() {
        [] => None,
        [(name, id)] if let ("id", Ok(id)) = (name.as_str(), id.parse()) => Some(ServerId(id)),
        _ => return failure(400, NAME, "the only parameter is id, and it must be a server id"),
    };
    let result = services.clients.block_on(leader_transfer::transfer(&services.node, to));
    let argument = request.query("id").unwrap_or_default();
    services.node.audit.operation(NAME, operator, argument, result.is_ok());
    tracing::info!(command = NAME, argument, client = %request.peer, is_done = result.is_ok(), "ran an admin command");
    match result {
        Ok(Transferred { previous, leader, epoch, took }) => {
            let took_ms = took.as_millis() as u64;
            answer(NAME, fields_of(&TransferReport { previous_leader_id: previous.0, leader_id: leader.0, epoch: epoch.0, took_ms }))
        }
        Err(reason) => failure(reason.status(), NAME, &reason.to_string()),
    }
}

fn expire_session(services: &Arc<Services>, operator: Operator<'_>, request: &Request) -> Response {
    const NAME: &str = "expire_session";
    let argument = request.query("session").unwrap_or_default();
    let result = parse_id(argument).map_err(|reason| (400, reason)).and_then(|session| super::sessions::expire(services, session));
    services.node.audit.operation(NAME, operator, argument, result.is_ok());
    tracing::info!(command = NAME, argument, client = %request.peer, is_done = result.is_ok(), "ran an admin command");
    result.map_or_else(|(status, reason)| failure(status, NAME, reason), |()| answer(NAME, Vec::new()))
}

fn scrubbed(services: &Services, operator: Operator<'_>) -> Response {
    let findings = scrub::at_once(&services.node, &services.snapshots);
    services.node.audit.operation("scrub", operator, "", findings.is_ok());
    match findings {
        Ok(findings) => answer("scrub", fields_of(&ScrubReport { findings: Some(findings), error: None })),
        Err(reason) => failure(503, "scrub", &reason),
    }
}

fn reloaded(Report { file, changes, warnings, certificates, errors }: Report) -> Response {
    let list = |changes: Vec<Change>| changes.into_iter().map(|Change { key, old, new }| KeyChange { key, old, new }).collect();
    let state = |refresh: &Refresh| match refresh {
        Refresh::Unchanged => CertificateState::Unchanged,
        Refresh::Renewed => CertificateState::Renewed,
        Refresh::Failed(_) => CertificateState::Failed,
    };
    let mut body = json!(ReloadReport {
        file: file.map(|file| file.display().to_string()),
        changed: list(changes.changed),
        needs_restart: list(changes.needs_restart),
        unchanged: changes.unchanged,
        no_effect: changes.no_effect,
        certificates: certificates.iter().map(|(name, refresh)| ((*name).to_owned(), state(refresh))).collect(),
        warnings,
        error: (!errors.is_empty()).then(|| errors.join("\n")),
    });
    body["command"] = "reload".into();
    Response::json(if errors.is_empty() { 200 } else { 400 }, &body)
}
