//! Tests of `top`, from sampling on a connection to merging the results of several servers.

use super::*;
use crate::admin::load::{Client, Load, Sampler, Work};
use crate::ids::Zxid;
use crate::proto::event::{EventType, encode_event};
use crate::tree::acl::Identity;

/// A server with one connection.
struct Server {
    load: Load,
    sampler: Sampler,
    identities: Vec<Identity>,
}

impl Server {
    fn new(seed: u64) -> Self {
        Self { load: Load::with_seed(seed), sampler: Sampler::default(), identities: Vec::new() }
    }

    fn work(&mut self, work: Work<'_>, cost: u32, now_ms: i64) {
        if self.sampler.is_due(cost) {
            let client = Client { session: SessionId(7), address: [192, 0, 2, 1].into(), identities: &self.identities };
            self.load.record(&mut self.sampler, (work, None), cost, 100 * cost as usize, client, now_ms);
        }
    }

    fn get(&mut self, path: &str, cost: u32, now_ms: i64) {
        self.work(Work::Request(OpCode::GET_DATA, &body(path)), cost, now_ms);
    }

    fn part(&self, query: &Query, now_ms: i64) -> Value {
        summarize(&self.load.last_seconds(query.seconds, now_ms), query, &AuthRules::default())
    }

    fn top(&self, parameters: &str, now_ms: i64) -> Value {
        let query = query(parameters).expect("valid");
        merged(&[(1, self.part(&query, now_ms))], &query, &mut |path| path)
    }
}

fn merged(parts: &[(i64, Value)], query: &Query, visible: &mut dyn FnMut(&str) -> &str) -> Value {
    json!(merge(parts, query, visible))
}

fn body(path: &str) -> Vec<u8> {
    [&(path.len() as u32).to_be_bytes(), path.as_bytes()].concat()
}

fn query(parameters: &str) -> Result<Query, String> {
    let pairs = parameters.split('&').filter_map(|pair| pair.split_once('='));
    Query::parse(&pairs.map(|(name, text)| (name.to_owned(), text.to_owned())).collect::<Vec<_>>())
}

fn column<'a>(top: &'a Value, table: &str, measure: &str) -> Vec<(&'a str, f64)> {
    let rows = top["tables"][table].as_array().expect("a table").iter();
    rows.map(|row| (row["key"].as_str().expect("a key"), row[measure].as_f64().expect("a rate"))).collect()
}

/// Each server gets 15,000 requests a second for 1,000 keys.
#[test]
fn the_top_ten_keys_of_a_zipf_load_are_ranked_correctly() {
    let bounds: Vec<f64> = (1..=1000)
        .scan(0.0, |sum, rank| {
            *sum += f64::from(rank).powf(-0.99);
            Some(*sum)
        })
        .collect();
    let bodies: Vec<_> = (0..bounds.len()).map(|rank| body(&format!("/keys/{rank}"))).collect();
    let (query, mut random) = (query("by=path&seconds=60").expect("valid"), fastrand::Rng::with_seed(1));
    let parts = [1, 2, 3].map(|id| {
        let mut server = Server::new(id as u64);
        for step in 0..900_000 {
            let point = random.f64() * bounds[bounds.len() - 1];
            server.work(Work::Request(OpCode::GET_DATA, &bodies[bounds.partition_point(|bound| *bound < point)]), 1, step / 15);
        }
        (id, server.part(&query, 60_000))
    });
    let top = merged(&parts, &query, &mut |path| path);
    let ranks: Vec<usize> =
        column(&top, "path", "requests").iter().map(|(key, _)| key["/keys/".len()..].parse().expect("a rank")).collect();
    assert!(ranks.len() == 10 && ranks.iter().enumerate().all(|(place, rank)| rank.abs_diff(place) <= 1), "{ranks:?}");
    assert!((top["total"]["requests"].as_f64().expect("a rate") - 45_000.0).abs() < 900.0, "{}", top["total"]);
}

/// Each round's cost is a multiple of several small periods, so a fixed countdown would always sample the same request.
#[test]
fn rates_are_accurate_for_mixed_costs_and_after_a_load_spike() {
    let mut server = Server::new(4);
    for step in 0..200_000 {
        for (path, cost) in [("/small", 1), ("/large", 12), ("/middle", 3)] {
            server.get(path, cost, 30_000 + step / 20);
        }
    }
    let rates = server.top("by=path", 40_000);
    assert_eq!(column(&rates, "path", "cost").iter().map(|row| row.0).collect::<Vec<_>>(), ["/large", "/middle", "/small"]);
    assert!(column(&rates, "path", "requests").iter().all(|(_, rate)| (rate / 20_000.0 - 1.0).abs() < 0.18), "{rates}");
    let kept = server.load.last_seconds(60, 40_000);
    assert!(kept.iter().all(|samples| samples.len() < 2000), "a second's memory is bounded");
    for second in 41..400 {
        server.get("/quiet", 1, second * 1000);
        assert!(server.top("by=path&seconds=1", second * 1000 + 1000)["total"]["requests"].as_f64() <= Some(4.0), "the flood is over");
    }
    assert_eq!(column(&server.top("by=path&seconds=60", 400_000), "path", "requests"), [("/quiet", 1.0)]);
}

#[test]
fn a_busy_server_samples_few_of_its_reads_however_slow_it_is() {
    let mut server = Server::new(1);
    (0..20_000).for_each(|now_ms| server.get("/a", 1, now_ms));
    let samples: usize = server.load.last_seconds(19, 20_000).iter().map(|samples| samples.len()).sum();
    assert!((400..1200).contains(&samples), "{samples}");
}

#[test]
fn a_light_load_is_counted_exactly_by_each_key() {
    let (mut server, mut event) = (Server::new(1), Vec::new());
    encode_event(&mut event, Zxid(1), EventType::NodeDeleted, "/app/lock");
    server.work(Work::Event(&event), 1, 0);
    server.work(Work::Request(OpCode::MULTI, &[&[0; 9][..], &body("/apple/a/b")].concat()), 6, 0);
    server.work(Work::Handshake, 10, 0);
    for malformed in [&[][..], &[255; 9], &[0, 0, 0, 9, b'/'], &body("relative")] {
        server.work(Work::Request(OpCode::GET_DATA, malformed), 1, 0);
    }
    (0..3).for_each(|_| server.get("/app/a/b", 1, 999));
    server.get("/too/late", 1, 1000);
    let top = server.top("seconds=1", 1000);
    assert_eq!(top["total"], json!({"cost": 24.0, "requests": 9.0, "bytes": 2400.0, "events": 1.0, "errors": 0.0, "growth": 0.0}));
    assert_eq!(column(&top, "subtree", "cost"), [("/apple", 6.0), ("/app", 4.0)]);
    assert_eq!(column(&top, "identity", "cost"), [("ip:192.0.2.1", 24.0)]);
    assert_eq!(column(&top, "operation", "cost")[..2], [("createSession", 10.0), ("getData", 7.0)]);
    assert_eq!((&top["tables"]["session"][0]["key"], &top["tables"]["session"][0]["address"]), (&json!("0x7"), &json!("192.0.2.1")));
    assert_eq!(column(&server.top("seconds=1&path=/app", 1000), "subtree", "cost"), [("/app/a", 3.0), ("/app/lock", 1.0)]);
    assert_eq!(column(&server.top("seconds=1&sort=events", 1000), "path", "events"), [("/app/lock", 1.0)]);
    for other in ["session=0x8", "address=192.0.2.2", "identity=sasl:a", "path=/ap"] {
        assert_eq!(server.top(other, 1000)["total"]["cost"], 0.0, "{other}");
    }
    assert_eq!(server.top("seconds=60", 63_000)["total"]["cost"], 0.0);
}

#[test]
fn digest_credentials_are_never_shown() {
    let mut server = Server::new(1);
    for credentials in ["alice:secret", "alice:other", "password-alone", &"p".repeat(TEXT_BYTES_MAX - 10), &"p".repeat(5000)] {
        let id = digest_id(AuthRules::default().digest_algorithm, credentials.as_bytes());
        server.identities = vec![Identity::new("ip", "192.0.2.1"), Identity::new("super", ""), Identity::new("digest", &id)];
        server.get("/a", 1, 0);
    }
    assert_eq!(column(&server.top("seconds=1", 1000), "identity", "cost"), [("digest:", 3.0), ("digest:alice", 2.0)]);
    assert_eq!(server.top("seconds=1&identity=digest:alice", 1000)["total"]["cost"], 2.0);
}

#[test]
fn hidden_paths_merge_into_one_row_and_malformed_responses_are_tolerated() {
    let (mut server, query) = (Server::new(1), query("by=path&seconds=1").expect("valid"));
    ["/hidden/a", "/hidden/b", "/hidden"].into_iter().for_each(|path| server.get(path, 1, 0));
    let parts = [(1, server.part(&query, 1000)), (2, json!({"total": "x", "path": [7, [null, [-1]], {}]})), (3, Value::Null)];
    let top = merged(&parts, &query, &mut |path| path.get(.."/hidden".len()).unwrap_or(path));
    assert_eq!(column(&top, "path", "cost"), [("/hidden", 2.0), ("/hidden", 1.0)]);
    assert_eq!([0, 1].map(|place| top["tables"]["path"][place]["is_cut"].as_bool()), [Some(true), Some(false)]);
}

#[test]
fn sorting_by_events_includes_requests_from_servers_without_events() {
    let (mut written, mut watched, mut event) = (Server::new(1), Server::new(2), Vec::new());
    encode_event(&mut event, Zxid(1), EventType::NodeDataChanged, "/a");
    written.get("/a", 3, 0);
    watched.work(Work::Event(&event), 1, 0);
    let query = query("by=path&seconds=1&sort=events").expect("valid");
    let top = merged(&[(1, written.part(&query, 1000)), (2, watched.part(&query, 1000))], &query, &mut |path| path);
    assert_eq!(column(&top, "path", "cost"), [("/a", 4.0)]);
}

#[test]
fn a_server_summary_has_a_bounded_size_for_any_paths() {
    let (mut server, query) = (Server::new(1), query("seconds=60").expect("valid"));
    (0..3000).for_each(|number| server.get(&format!("/{number}{}", "\u{1}é".repeat(400)), 1, number * 10));
    let part = server.part(&query, 60_000);
    assert!(part.to_string().len() < ROWS_BYTES_MAX + 200 && part["path"][0].is_array());
}

#[test]
fn a_wrong_parameter_is_named() {
    for wrong in
        ["by=paths", "by=", "sort=x", "limit=0", "limit=101", "seconds=61", "depth=-1", "path=a", "path=/a/", "session=7", "address=a"]
    {
        assert!(query(wrong).is_err_and(|error| error.starts_with(wrong.split('=').next().expect("a name"))), "{wrong}");
    }
    assert!(query("colour=red").is_err());
    assert_eq!(query("by=size,path,path&path=/").map(|query| (query.tables, query.path)), Ok((vec!["path", "size"], String::new())));
}

#[test]
fn json_output_has_no_terminal_control_characters() {
    let value = json!({"key": "/\u{1b}[2J\u{9b}\u{202e}\n"});
    let text = printable_json(&value);
    assert!(text.is_ascii() && !text.contains('\u{1b}'));
    assert_eq!(serde_json::from_str::<Value>(&text).ok(), Some(value));
}

#[test]
fn deletions_offset_the_growth_on_other_servers() {
    let query = query("by=subtree&seconds=1&sort=growth").expect("valid");
    let parts = [
        (1, json!({"subtree": [["/queue", [90, 30, 0, 0, 0, 30]], ["/leak", [6, 2, 0, 0, 0, 2]]]})),
        (2, json!({"subtree": [["/queue", [90, 30, 0, 0, 0, -30]]]})),
        (3, json!({"subtree": [["/leak", [1, 1, 0, 0, 0, 0]]]})),
    ];
    let top = merged(&parts, &query, &mut |path| path);
    assert_eq!(column(&top, "subtree", "growth"), [("/leak", 2.0)]);
    assert_eq!(column(&top, "subtree", "cost"), [("/leak", 7.0)]);
}
