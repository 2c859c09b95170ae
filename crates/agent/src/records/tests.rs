//! Tests how records are parsed and validated. The terms and files here were written by version 0.2.0, and must stay readable.

use std::fmt::Debug;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::json::{self, RecordError};
use super::placement::RolePlacement;
use super::services::ServiceRoster;
use super::view::{RoleView, View};
use super::{Action, Candidate, Cause, Condition, HostReport, RECORD_BYTES_MAX, Request, Term, advice};
use crate::agent::answers::SavedAnswer;
use crate::golden_tests::golden;
use crate::service::guard_state::GuardState;
use crate::session::reader::patroni_member;
use crate::session::saved::SavedSession;
use crate::system::clock::Moment;
use crate::system::slot::SharedFile;

const TERM: &str = r#"{"active":true,"address":"127.0.0.1:3301","final":false,"host":"db1","in_step":{"db2":0},"origin":0,"position":"0-1-7","released":false,"since_ms":1798259055657,"site":"a","start":"0-1-7","successor":null,"term":1,"timeout_ms":6000}"#;
const RELEASED_TERM: &str = r#"{"active":false,"address":"127.0.0.1:3301","final":true,"host":"db1","in_step":{"db2":0},"origin":0,"position":"0-1-7","released":true,"since_ms":1798259055657,"site":"a","start":"0-1-7","successor":null,"term":1,"timeout_ms":6000}"#;
const HOLDER: &str = r#"{"address":"127.0.0.1:3301","instance":0,"lag_ms":null,"position":"0-1-7","reason":null,"rebuilt":0,"site":"a","state":"active","term":1}"#;
const STANDBY: &str = r#"{"address":"127.0.0.1:3302","instance":0,"lag_ms":250,"position":"0-1-7","reason":null,"rebuilt":0,"site":"a","state":"standby","term":1}"#;
const HOST: &str = r#"{"addresses":["127.0.0.1"],"problems":[],"rebuild_faults":{},"serves":{"web":true},"services":{},"site":"a"}"#;
const REQUEST: &str = r#"{"action":"rebuild","host":"db2","id":769539419,"term":1}"#;
const LEASE_FILE: &str = r#"{"demoting":false,"guard":2956665663,"hook":null,"on":true,"sent":12383835,"timeout_ms":6000,"token":14}"#;
const SESSION_FILE: &str = r#"{"id":117850705011867648,"identity":"db1 a 6000 /paddock db /paddock/roles/db 127.0.0.1:3301 false false","password":"1ff6bfbbc0d604fb95bb005b0905d620"}"#;
const MAY_SERVE_FILE: &str = r#"{"db":"this host is standby","web":12386596}"#;

/// Parses a record, and checks that serializing it reproduces the same bytes.
fn round_trip<T: Serialize + DeserializeOwned>(text: &str) -> T {
    let record = json::parse(text.as_bytes()).unwrap();
    assert_eq!(String::from_utf8(json::bytes(&record)).unwrap(), text);
    record
}

/// Parses a record from a `SharedFile`, and checks that writing it back reproduces the same content.
fn file_round_trip<T: Serialize + DeserializeOwned>(text: &str) -> T {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    let slot = SharedFile::open(&path, 0o600).unwrap();
    slot.write(&text.parse::<Value>().unwrap()).unwrap();
    let record = SharedFile::read(&path).unwrap();
    slot.write(&record).unwrap();
    assert_eq!(std::fs::read_to_string(&path).unwrap().lines().next(), Some(text));
    record
}

/// Parses a record after replacing the field `key` with `value`, or removing the field for `None`.
fn with<T: DeserializeOwned>(text: &str, key: &str, value: Option<Value>) -> Result<T, RecordError> {
    let mut object: serde_json::Map<_, _> = serde_json::from_str(text).unwrap();
    object.remove(key);
    object.extend(value.map(|value| (key.to_owned(), value)));
    json::parse(&json::bytes(&object))
}

fn assert_refused<T: DeserializeOwned + Debug>(text: &str, wrong: Value) {
    for (key, values) in wrong.as_object().unwrap() {
        for value in values.as_array().unwrap() {
            let error = with::<T>(text, key, Some(value.clone())).expect_err(&format!("{key}: {value}"));
            assert_eq!(error.to_string(), format!("the field {key} is missing or wrong"));
        }
    }
}

#[test]
fn released_znodes_are_read_and_written_unchanged() {
    let term: Term = round_trip(TERM);
    assert!(term.is_active && !term.is_released && term.number == 1 && term.timeout == Duration::from_secs(6));
    let term: Term = round_trip(RELEASED_TERM);
    assert!(!term.is_active && term.is_released && term.is_final);
    assert_eq!(round_trip::<Candidate>(HOLDER).lag, None);
    assert_eq!(round_trip::<Candidate>(STANDBY).lag, Some(Duration::from_millis(250)));
    assert!(round_trip::<HostReport>(HOST).serves["web"]);
    for (word, action) in [("rebuild", Action::Rebuild), ("switch", Action::Switch), ("accept-loss", Action::AcceptLoss)] {
        assert_eq!(round_trip::<Request>(&REQUEST.replace("rebuild", word)).action, action);
    }
    for word in ["starting", "active", "standby", "diverged", "rebuilding", "failed"] {
        assert_eq!(round_trip::<Candidate>(&STANDBY.replace("standby", word)).state.word(), word);
    }
    round_trip::<Term>(&TERM.replace("127.0.0.1", "[::1]").replace("null", r#""db2""#));
}

#[test]
fn the_added_fields_are_read_and_checked() {
    let changes = r#""changes":[{"cause":"recovery-with-loss","host":"db1","since_ms":5,"term":1}],"final""#;
    let recovery = r#""recovery":{"awaited":["db1"],"token":14,"version":3},"released""#;
    let text = TERM.replace(r#""final""#, changes).replace(r#""released""#, recovery).replace("6000}", r#"6000,"token_offset":100}"#);
    assert_eq!(round_trip::<Term>(&text).token(7), 107);
    let later = json::parse::<Term>(text.replace("recovery-with-loss", "later").as_bytes()).unwrap();
    assert_eq!(later.changes[0].cause, None);
    let wrong = json!({
        "changes": [1, [{}], [{ "host": "<b>", "since_ms": 5, "term": 1 }]],
        "recovery": [true, { "awaited": ["../x"], "token": 1, "version": 1 }],
    });
    assert_refused::<Term>(&text, wrong);
}

#[test]
fn released_files_are_read_and_written_unchanged() {
    let guard_state = file_round_trip::<Option<GuardState>>(LEASE_FILE).unwrap();
    assert!(guard_state.is_on && !guard_state.is_demoting && guard_state.token == 14);
    assert_eq!(guard_state.lease.off_at(), Moment(12_386_835));
    assert_eq!(file_round_trip::<Option<GuardState>>("null"), None);
    file_round_trip::<SavedSession>(SESSION_FILE);
    let answers: std::collections::BTreeMap<String, SavedAnswer> = file_round_trip(MAY_SERVE_FILE);
    assert!(matches!(answers["web"], SavedAnswer::YesUntil(Moment(12_386_596))) && matches!(answers["db"], SavedAnswer::No(_)));
}

#[test]
fn unknown_fields_and_missing_optional_ones_are_tolerated() {
    let later = || Some(json!({ "a": [1.5] }));
    assert_eq!(with::<Term>(TERM, "later", later()), Ok(round_trip(TERM)));
    assert_eq!(with::<Candidate>(STANDBY, "later", later()), Ok(round_trip(STANDBY)));
    assert_eq!(with::<HostReport>(HOST, "later", later()), Ok(round_trip(HOST)));
    assert_eq!(with::<Request>(REQUEST, "later", later()), Ok(round_trip(REQUEST)));
    assert!(serde_json::from_str::<GuardState>(&LEASE_FILE.replace("\"on\"", "\"later\":1,\"on\"")).unwrap().is_on);
    for key in ["site", "address", "successor"] {
        with::<Term>(TERM, key, None).unwrap();
    }
    for lag in [None, Some(json!("soon")), Some(json!(-1)), Some(json!(1u64 << 53))] {
        assert_eq!(with::<Candidate>(STANDBY, "lag_ms", lag).unwrap().lag, None);
    }
    assert_eq!(json::parse::<Request>(REQUEST.replace('}', r#","term":2}"#).as_bytes()).unwrap().term, 2, "the last of two counts");
}

#[test]
fn the_error_names_the_invalid_field() {
    let numbers = json!([null, -1, 1.0, "1", 1u64 << 53]);
    let term = json!({
        "term": numbers, "since_ms": numbers, "origin": numbers, "host": [null, "../x"], "site": ["a\u{1b}[2J", 1], "successor": [""],
        "address": ["a';DO 1;'b:1", "a:0"], "timeout_ms": [null, 999, 600_001], "start": [null, "$(id)"], "position": [7, "-x"],
        "in_step": [null, [], { "../x": 1 }, { "a": -1 }], "active": [null, 1], "released": [null], "final": ["true"],
    });
    assert_refused::<Term>(TERM, term);
    let states = json!([null, "Standby", 2, { "standby": null }]);
    assert_refused::<Candidate>(
        STANDBY,
        json!({ "state": states, "term": numbers, "instance": numbers, "rebuilt": numbers, "reason": [1] }),
    );
    assert_refused::<HostReport>(HOST, json!({ "addresses": [null, ["db1"]], "serves": [{ "a b": true }, { "a": 1 }], "problems": [[1]] }));
    assert_refused::<HostReport>(HOST, json!({ "rebuild_faults": [null, 7], "services": [null, { "web": { "follows": ["../x"] } }] }));
    assert_refused::<Request>(REQUEST, json!({ "action": ["accept_loss", { "switch": null }], "host": ["a/b"], "id": numbers }));
    assert_eq!(json::parse::<Term>(br#"{"active":1}"#), Err(RecordError::Field("term")), "the first in the record's order");
    assert_eq!(json::parse::<Term>(b"[1]"), Err(RecordError::NoObject));
    assert_eq!(json::parse::<Term>(&[b' '; RECORD_BYTES_MAX + 1]), Err(RecordError::TooLong));
}

#[test]
fn untrusted_text_is_reduced_to_one_line() {
    assert_eq!(with::<Candidate>(STANDBY, "reason", Some(json!(" a\nb "))).unwrap().reason.as_deref(), Some("a b"));
    assert_eq!(with::<HostReport>(HOST, "problems", Some(json!(["a\u{1b}b\u{202e}c"]))).unwrap().problems, ["a b c"]);
}

#[test]
fn a_member_of_patroni_needs_only_its_url() {
    let primary = br#"{"conn_url":"postgres://u@pg1:5432/postgres","state":"running","role":"primary","timeline":3,"version":"4.0"}"#;
    let primary = patroni_member(primary).unwrap();
    assert!(primary.state == Condition::Active && primary.term == 3 && primary.address.unwrap().to_string() == "pg1:5432");
    let odd = patroni_member(br#"{"conn_url":"postgres://pg2:5432/","state":7,"timeline":"x","replication_state":"streaming"}"#).unwrap();
    assert!(odd.state == Condition::Starting && odd.term == 0 && odd.lag == Some(Duration::ZERO));
    assert_eq!(patroni_member(br#"{"conn_url":"pg2"}"#), Err(RecordError::Field("conn_url")));
}

#[test]
fn accepting_data_loss_is_not_advised_while_another_host_can_take_over() {
    for (token, other, is_advised) in
        [(None, Condition::Failed, true), (Some(1), Condition::Failed, false), (None, Condition::Standby, false)]
    {
        let diverged = Candidate { state: Condition::Diverged, reason: Some("0-2-8".to_owned()), ..round_trip(STANDBY) };
        let candidates = [("db2".to_owned(), diverged), ("db3".to_owned(), Candidate { state: other, ..round_trip(STANDBY) })].into();
        let role = RoleView { term: Some(round_trip(RELEASED_TERM)), token, candidates, ..RoleView::default() };
        let remedy = advice::of_role(&View::default(), "db", &role).remove(0).remedy.unwrap();
        assert_eq!(remedy.contains("--accept-loss"), is_advised, "{remedy}");
    }
}

#[test]
fn only_a_host_that_reports_a_working_reload_replaces_one_without() {
    let can_replace = |is_reload_failing| {
        super::ServiceOffer { is_permitted: true, is_healthy: true, is_reload_failing, is_current: None, follows: [].into() }
            .can_replace_unreloaded(true)
    };
    assert_eq!([false, true].map(can_replace), [true, false]);
}

#[test]
fn a_term_with_a_missing_or_invalid_placement_is_accepted() {
    let invalid = [json!(null), json!(7), json!({}), json!({ "pinned": true }), json!({ "pinned": true, "moves": 1, "home": "a" })];
    for placement in invalid.map(Some).into_iter().chain([None]) {
        assert_eq!(with::<Term>(TERM, "placement", placement), Ok(round_trip(TERM)));
    }
}

#[test]
fn without_a_placement_a_switchover_counts_as_an_operators() {
    let mut term: Term = round_trip(TERM);
    for (cause, is_pinned) in [(Cause::First, false), (Cause::Switch, true), (Cause::Return, true), (Cause::Failover, false)] {
        term.changes.push(term.as_change(Some(cause)));
        assert_eq!(term.effective_placement(), RolePlacement { is_pinned, ..RolePlacement::default() });
    }
    term.successor = Some("db2".to_owned());
    assert!(term.effective_placement().is_pinned);
    term.placement = Some(RolePlacement::default());
    assert!(!term.effective_placement().is_pinned);
}

#[test]
fn without_a_streak_all_moves_count_as_one() {
    let term = with::<Term>(TERM, "placement", Some(json!({ "pinned": false, "moves": 3 }))).unwrap();
    assert_eq!(term.placement, Some(RolePlacement { moves: 3, streak: 3, ..RolePlacement::default() }));
}

#[test]
fn an_invalid_force_is_ignored() {
    assert!(!with::<Request>(REQUEST, "force", Some(json!("yes"))).unwrap().is_forced);
    assert_eq!(with::<Candidate>(HOLDER, "force", Some(json!(true))).unwrap().force, None);
}

#[test]
fn the_status_omits_the_keys_that_only_agents_use() {
    let candidates = [("db1".to_owned(), round_trip(golden("candidate/full")))].into();
    let role = RoleView { term: Some(round_trip(golden("term/full"))), candidates, ..RoleView::default() };
    let hosts = [("db1".to_owned(), Ok(round_trip(golden("host/full"))))].into();
    let status = View { lease: None, roles: [("db".to_owned(), role)].into(), hosts }.json(&ServiceRoster::default());
    for (pointer, name, key) in [
        ("/roles/db/term", "term/full", "placement"),
        ("/roles/db/candidates/db1", "candidate/full", "force"),
        ("/hosts/db1", "host/full", "services"),
    ] {
        let mut expected: serde_json::Map<_, _> = serde_json::from_str(golden(name)).unwrap();
        expected.remove(key).unwrap();
        assert_eq!(status.pointer(pointer), Some(&expected.into()));
    }
}

#[test]
fn an_outdated_host_leaves_only_if_half_of_the_permitted_hosts_are_healthy_and_current() {
    use super::services::{KnownService, ServiceHost};

    // The other hosts are current, outdated, failing, not permitted, or run the last release.
    for (others, expected) in
        [("", false), ("c", true), ("o", false), ("f", false), ("r", false), ("co", false), ("cco", true), ("cn", true), ("n", false)]
    {
        let host = |kind| {
            let is_current = (kind != 'r').then_some(kind != 'o');
            let offer = super::ServiceOffer {
                is_permitted: kind != 'n',
                is_healthy: kind != 'f',
                is_reload_failing: false,
                is_current,
                follows: [].into(),
            };
            ServiceHost { site: None, is_serving: true, offer }
        };
        // The host's own report may still say that it is current.
        let hosts = "c".chars().chain(others.chars()).enumerate().map(|(number, kind)| (number.to_string(), host(kind))).collect();
        assert_eq!(KnownService { hosts, ..KnownService::default() }.can_spare("0"), expected, "{others}");
    }
}
