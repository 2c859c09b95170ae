//! The agent's HTTP endpoints: health checks, `/state` and `/metrics`. They have no authentication, so they must stay read-only.

use std::collections::BTreeSet;

use paddock_http::prometheus::{self, Kind, Page};
use paddock_http::{Method, Request, Response};
use serde_json::{Map, Value, json};

use crate::agent::Agent;
use crate::agent::answers::{self, Answer};
use crate::records::Condition;
use crate::records::view::View;
use crate::role::State;
use crate::system::clock::Moment;

pub(crate) fn respond(agent: &Agent, request: &Request) -> Response {
    // `Method::Other` includes OPTIONS, which HAProxy's health checks send by default.
    if !matches!(request.method, Method::Get | Method::Other) {
        return Response::method_not_allowed("GET, HEAD, OPTIONS");
    }
    let view = agent.view();
    let is_role = |name: &str| agent.config.roles.contains_key(name) || view.roles.contains_key(name);
    match request.path.trim_matches('/').splitn(4, '/').collect::<Vec<_>>()[..] {
        ["role", name, "writable"] if is_role(name) => reply(&view, Some(name), body(&answers::writable(agent, name))),
        ["role", name, "readable"] if is_role(name) => reply(&view, Some(name), body(&answers::readable(agent, name))),
        ["role", name] => reply(&view, Some(name), body(&answers::fresh(agent, &view).and_then(|until| view.holder(name).map(|_| until)))),
        ["serve", name] if agent.config.serves.contains_key(name) => reply(&view, None, service_body(agent, name)),
        ["state"] => Response::json(200, &state(agent)),
        ["metrics"] => Response::new(200, prometheus::CONTENT_TYPE, metrics(agent)),
        _ => {
            let reason =
                "no such path, role or service; the endpoints are /role/NAME[/writable|/readable], /serve/NAME, /state and /metrics";
            Response::json(404, &json!({ "ok": false, "reason": reason }))
        }
    }
}

fn body(answer: &Answer) -> Value {
    match answer.as_ref().map(|until| until.remaining().as_millis() as u64) {
        Ok(0) => json!({ "ok": false, "reason": "the lease has ended" }),
        Ok(ms) => json!({ "ok": true, "reason": "confirmed by the quorum", "valid_for_ms": ms }),
        Err(why) => json!({ "ok": false, "reason": why }),
    }
}

fn service_body(agent: &Agent, name: &str) -> Value {
    let rules = &agent.config.serves[name];
    let mut body = body(&answers::in_service(agent, name, rules));
    body["permitted"] = json!(answers::serve(agent, rules).is_ok());
    body["healthy"] = json!(agent.health.is_healthy(name));
    body
}

fn reply(view: &View, role: Option<&str>, mut body: Value) -> Response {
    body["last_heard_ms"] = json!(view.lease.map(|lease| lease.sent.unix_ms()));
    if !view.is_fresh(Moment::now()) {
        body["cut_off_since_ms"] = json!(view.lease.map(|lease| lease.off_at().unix_ms()));
    } else if let Some((role, term)) = role.and_then(|name| view.roles.get(name)).and_then(|role| Some((role, role.active()?))) {
        let address = term.address.as_ref().map(ToString::to_string);
        body["holder"] = json!({ "name": term.host, "site": term.site, "address": address, "term": term.number, "token": role.token });
    }
    Response::json(if body["ok"] == true { 200 } else { 503 }, &body)
}

fn state(agent: &Agent) -> Value {
    let view = agent.view();
    let config = &agent.config;
    let mut state = view.json(&agent.roster().unwrap_or_default());
    let own = config.roles.keys().filter_map(|name| {
        let mut report = json!(answers::own_report(agent, &view, name)?);
        report["writable"] = body(&answers::writable(agent, name));
        if view.lease.is_some() && !view.is_fresh(Moment::now()) {
            report["state"] = json!("cut off");
        }
        Some((name.clone(), report))
    });
    state["own"] = own.collect::<Map<_, _>>().into();
    state["serves"] = config.serves.keys().map(|name| (name.clone(), service_body(agent, name))).collect::<Map<_, _>>().into();
    state["name"] = json!(config.name);
    state["site"] = json!(config.site);
    state["problems"] = json!(agent.problems());
    state["stale"] = json!(!view.is_fresh(Moment::now()));
    state["last_heard_ms"] = json!(view.lease.map(|lease| lease.sent.unix_ms()));
    state
}

/// The name and value of a sample's label, if it has one, and the sample's value.
type Sample = (Option<(&'static str, String)>, f64);

fn certificate_samples() -> Vec<Sample> {
    paddock_tls::watcher::seconds_left().into_iter().map(|(store, left)| (Some(("store", store.to_owned())), left as f64)).collect()
}

/// Renders the Prometheus metrics.
fn metrics(agent: &Agent) -> String {
    let view = agent.view();
    let now = Moment::now();
    let mut page = Page::new("paddock_agent_");
    let mut family = |name: &str, help: &str, samples: Vec<Sample>| {
        page.family(name, Kind::of_name(name), help);
        for (label, value) in &samples {
            page.sample(label.as_ref().map(|(key, text)| (*key, text.as_str())).as_slice(), *value);
        }
    };
    let one = |value: Option<f64>| value.map(|value| (None, value)).into_iter().collect();
    let roles = |value: &dyn Fn(&str) -> Option<f64>| {
        view.roles.keys().filter_map(|name| Some((Some(("role", name.clone())), value(name)?))).collect()
    };
    let count = |take: fn(&State) -> u64| roles(&|name| Some(take(&agent.candidacies.get(name)?.state.lock()) as f64));
    let own = |name: &str| answers::own_report(agent, &view, name);
    family("fresh", "Whether this host has a valid lease from the quorum.", one(Some(view.is_fresh(now).into())));
    family(
        "proof_age_seconds",
        "Seconds since the last successful lease renewal was sent.",
        one(view.lease.map(|lease| now.since(lease.sent).as_secs_f64())),
    );
    family("problems", "Number of problems that paddock agent status lists for this host.", one(Some(agent.problems().len() as f64)));
    family("certificate_expiry_seconds", "Time until the earliest expiry in the files of [tls].", certificate_samples());
    family("role_term", "Number of the latest term.", roles(&|name| Some(view.roles[name].number() as f64)));
    family(
        "role_held",
        "Whether an active holder is known.",
        roles(&|name| Some((view.is_fresh(now) && view.holder(name).is_ok()).into())),
    );
    family("role_writable", "Whether this host is the active holder.", roles(&|name| Some(answers::writable(agent, name).is_ok().into())));
    family("role_ready", "Whether this host could be promoted.", roles(&|name| Some(own(name)?.is_ready().into())));
    family("role_diverged", "Whether this host needs a rebuild.", roles(&|name| Some((own(name)?.state == Condition::Diverged).into())));
    family("role_lag_seconds", "Replication lag of this standby.", roles(&|name| Some(own(name)?.lag?.as_secs_f64())));
    let waits = |name: &str| Some((own(name)?.is_synchronous == Some(true)).into());
    family("role_synchronous", "Whether this host is the holder, and its commits wait for a standby.", roles(&waits));
    let is_refused = |name: &str| agent.candidacies.contains_key(name).then(|| agent.has_problem(&format!("login of {name}")).into());
    family("role_login_failing", "Whether a database refuses new logins with this agent's credentials.", roles(&is_refused));
    family("promotions_total", "Promotions of this host.", count(|state| state.promotions));
    family("demotions_total", "Demotions of this host as the holder.", count(|state| state.demotions));
    family("fences_total", "Demotions that failed or took too long.", count(|state| state.fences));
    let rules = &agent.config.serves;
    let sample = |name: &String, value: bool| (Some(("name", name.clone())), f64::from(value));
    let services = |value: &dyn Fn(&str) -> bool| rules.keys().map(|name| sample(name, value(name))).collect();
    let is_permitted = |name: &str| rules.get(name).is_some_and(|rules| answers::serve(agent, rules).is_ok());
    family("may_serve", "Whether this host may serve.", services(&is_permitted));
    family("service_healthy", "Whether this host passes the service's check.", services(&|name| agent.health.is_healthy(name)));
    family("serving", "Whether clients are sent to this host.", services(&|name| answers::in_service(agent, name, &rules[name]).is_ok()));
    let roster = agent.roster().unwrap_or_default();
    let is_available = |name: &str| {
        (is_permitted(name) && agent.health.is_healthy(name)) || (view.is_fresh(now) && answers::has_other_host(agent, &roster, name))
    };
    let names: BTreeSet<&String> = rules.keys().chain(roster.services.keys()).collect();
    family(
        "service_available",
        "Whether this agent knows a host of the service that is permitted and healthy.",
        names.into_iter().map(|name| sample(name, is_available(name))).collect(),
    );
    page.finish()
}
