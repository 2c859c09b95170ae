//! Feed, report and past states over a log on a real disk.

use std::sync::Arc;

use serde_json::{Value, json};

use super::feed::{self, FeedError, Selection};
use super::removed::Removed;
use super::report::{self, ReportQuery};
use super::{Files, HistorySource, Moment, Subtree};
use crate::ids::Zxid;
use crate::proto::op_code::OpCode;
use crate::proto::open_acl;
use crate::proto::records::data::StatPersisted;
use crate::proto::records::txn::{CloseSessionTxn, CreateSessionTxn, CreateTxn, DeleteTxn, ErrorTxn, SetDataTxn};
use crate::proto::txn::{self, Body, TxnHeader};
use crate::storage::{
    Compression, LogScanner, RealFileSystem, Restore, Sections, SnapshotVisitor, SnapshotWriter, log_header, log_name, put_record,
};

type Part = (OpCode, Body<'static>);

fn create(path: &'static str, data: &'static str) -> Part {
    let (path, data, acl) = (Some(path.into()), Some(data.as_bytes().into()), Some(vec![open_acl::entry()]));
    (OpCode::CREATE, Body::Create(CreateTxn { path, data, acl, ephemeral: false, parent_c_version: -1 }))
}

fn set(path: &'static str, data: &'static [u8]) -> Part {
    (OpCode::SET_DATA, Body::SetData(SetDataTxn { path: Some(path.into()), data: Some(data.into()), version: 1 }))
}

fn delete(path: &'static str) -> Part {
    (OpCode::DELETE, Body::Delete(DeleteTxn { path: Some(path.into()) }))
}

fn multi(parts: Vec<Part>) -> Part {
    (OpCode::MULTI, Body::Multi(parts))
}

fn error() -> Part {
    (OpCode::ERROR, Body::Error(ErrorTxn { err: -118 }))
}

/// A log in which txn N has zxid N and a timestamp of N seconds. `new` takes pairs of a session id and a txn.
struct Log(tempfile::TempDir);

impl Log {
    fn new(txns: Vec<(i64, Part)>) -> Self {
        Self::with_clock(txns, |zxid| zxid * 1000)
    }

    fn with_clock(txns: Vec<(i64, Part)>, time_of: fn(i64) -> i64) -> Self {
        let (dir, mut bytes) = (tempfile::tempdir().expect("a directory"), log_header().to_vec());
        for (zxid, (client_id, (op, body))) in (1..).zip(txns) {
            put_record(&mut bytes, &txn::encode(&TxnHeader { client_id, cxid: 1, zxid, time: time_of(zxid), type_: op.0 }, &body, None));
        }
        std::fs::write(dir.path().join(log_name(Zxid(1))), bytes).expect("writable");
        Self(dir)
    }

    /// A log with an application's writes, two failed txns, and an accidental deletion by session 2 that starts at txn 7.
    fn sample() -> Self {
        Self::new(vec![
            (1, create("/app", "one")),
            (1, multi(vec![create("/apple", ""), create("/app/a", "a"), create("/app/b", "b")])),
            (1, set("/app", b"\xff")),
            (1, multi(vec![error(), delete("/app/a")])),
            (1, error()),
            (1, set("/app", b"two")),
            (2, delete("/app/a")),
            (3, (OpCode::CLOSE_SESSION, Body::CloseSession(Some(CloseSessionTxn { paths2_delete: Some(vec![Some("/e".into())]) })))),
            (2, multi(vec![delete("/app/b"), delete("/app")])),
        ])
    }

    fn add_log(&self, first: i64, txns: Vec<(i64, Part)>) {
        let mut bytes = log_header().to_vec();
        for (zxid, (client_id, (op, body))) in (first..).zip(txns) {
            put_record(&mut bytes, &txn::encode(&TxnHeader { client_id, cxid: 1, zxid, time: zxid * 1000, type_: op.0 }, &body, None));
        }
        std::fs::write(self.0.path().join(log_name(Zxid(first))), bytes).expect("writable");
    }

    /// Writes a snapshot with the root and `paths`, all without data and with the open ACL.
    fn add_snapshot(&self, zxid: i64, paths: &[&str]) -> std::path::PathBuf {
        let string = |text: &str| [&(text.len() as i32).to_be_bytes(), text.as_bytes()].concat();
        let no_sessions_or_acls = vec![0; 8];
        let znodes = [""].iter().chain(paths).map(|path| [string(path), string(""), vec![0xff; 8], vec![0; 60]].concat());
        let bytes: Vec<_> = [no_sessions_or_acls].into_iter().chain(znodes).chain([string("/")]).flatten().collect();
        let mut writer = SnapshotWriter::new(Arc::new(RealFileSystem), self.0.path(), Zxid(zxid), Compression::None).expect("writable");
        writer.write(&bytes).expect("writable");
        writer.finish(Sections { digest: None, last_zxid: None }).expect("writable")
    }

    /// Whether an undo is offered, for each deletion. Asserts that `undo` agrees.
    fn offers(&self) -> Vec<bool> {
        let query = ReportQuery { path: "/".to_owned(), is_recursive: false, since_ms: None, limit: 20 };
        let report = report::collect(&mut self.files(), &query, true).expect("readable");
        let offer = |deletion: &super::records::DeletionRecord| {
            let id = deletion.id.parse().expect("a deletion");
            let failure = Removed::find(&mut self.files(), &deletion.path, &id, 10_000).err();
            assert_eq!(deletion.is_beyond_history, failure.is_some(), "{}: {failure:?}", deletion.path);
            failure.is_none()
        };
        report.deletions.iter().map(|entry| offer(&entry.what)).collect()
    }

    fn files(&self) -> Files {
        Files::new(self.0.path(), self.0.path())
    }

    fn scanner(&self) -> LogScanner {
        LogScanner::new(Arc::new(RealFileSystem), self.0.path(), self.0.path())
    }

    fn page(&self, after: i64, applied: i64, limit: usize) -> Result<(Value, i64), FeedError> {
        let page =
            feed::page(&mut self.scanner(), &Selection { path: "/app".to_owned(), limit, is_raw: false }, Zxid(after), Zxid(applied))?;
        Ok((serde_json::from_slice(&[b"[", &page.body[..], b"]"].concat()).expect("JSON"), page.next.0))
    }

    fn report(&self, is_recursive: bool, limit: usize) -> Value {
        let query = ReportQuery { path: "/app".to_owned(), is_recursive, since_ms: None, limit };
        super::records::to_json(&report::collect(&mut self.files(), &query, false).expect("readable"))
    }
}

fn column(list: &Value, key: &str) -> Value {
    list.as_array().expect("a list").iter().map(|item| item[key].clone()).collect()
}

#[test]
fn the_feed_has_the_committed_changes_of_the_subtree_only() {
    let log = Log::sample();
    let (txns, next) = log.page(0, 8, 100).expect("there");
    assert_eq!((column(&txns, "zxid"), next), (json!(["0x1", "0x2", "0x3", "0x6", "0x7"]), 8));
    assert_eq!(column(&txns[1]["changes"], "path"), json!(["/app/a", "/app/b"]));
    assert_eq!(txns[2]["changes"], json!([{"op": "set", "path": "/app", "base64": "/w==", "version": 1}]));
    assert_eq!(log.page(1, 9, 1).map(|(txns, next)| (column(&txns, "zxid"), next)), Ok((json!(["0x2"]), 2)));
    assert_eq!(log.page(3, 5, 1), Ok((json!([]), 5)), "a quiet subtree moves on too");
    assert_eq!(
        [0, 2_000, 2_001, 99_000].map(|ms| feed::find_time(&mut log.scanner(), ms, Zxid(8))),
        [0, 1, 2, 8].map(|zxid| Ok(Zxid(zxid)))
    );
}

#[test]
fn a_purged_start_position_is_refused_with_the_oldest_zxid() {
    let log = Log::sample();
    let mut bytes = log_header().to_vec();
    put_record(&mut bytes, &txn::encode(&TxnHeader { client_id: 1, cxid: 1, zxid: 20, time: 20_000, type_: -1 }, &error().1, None));
    std::fs::write(log.0.path().join(log_name(Zxid(20))), bytes).expect("writable");
    assert_eq!(log.page(8, 20, 100).map(|(_, next)| next), Ok(9));
    assert_eq!(log.page(9, 20, 100), Err(FeedError::Gone(Zxid(19))));
    assert_eq!(log.report(false, 1)["notes"][0], "this log lacks transactions after 0x9 and before 0x14; another member may have them");
    std::fs::remove_file(log.0.path().join("log.1")).expect("removable");
    assert_eq!(feed::find_time(&mut log.scanner(), 5_000, Zxid(20)), Err(FeedError::Gone(Zxid(19))));
}

#[test]
fn a_report_has_earlier_values_and_the_beginning_of_a_deletion() {
    let report = Log::sample().report(false, 2);
    assert_eq!((column(&report["changes"], "op"), &report["omitted"]), (json!(["set", "delete"]), &json!(2)));
    assert_eq!((&report["changes"][0]["before"]["base64"], &report["changes"][1]["before"]["data"]), (&json!("/w=="), &json!("two")));
    let found = ["zxid", "lastZxid", "session", "count", "path", "isWhole"].map(|key| column(&report["deletions"], key));
    assert_eq!(found, [json!(["0x7"]), json!(["0x9"]), json!(["0x2"]), json!([3]), json!(["/app"]), json!([true])]);
    assert_eq!(column(&Log::sample().report(true, 3)["changes"], "path"), json!(["/app/a", "/app/b", "/app"]));
}

#[test]
fn a_report_takes_no_earlier_value_from_before_a_gap() {
    let log = Log::new(vec![(1, create("/app", "one")), (1, set("/app", b"two"))]);
    let mut bytes = log_header().to_vec();
    for (zxid, (op, body)) in (20..).zip([set("/app", b"ten"), set("/app", b"eleven")]) {
        put_record(&mut bytes, &txn::encode(&TxnHeader { client_id: 1, cxid: 1, zxid, time: zxid * 1000, type_: op.0 }, &body, None));
    }
    std::fs::write(log.0.path().join(log_name(Zxid(20))), bytes).expect("writable");
    let before = column(&log.report(false, 9)["changes"], "before");
    assert_eq!([&before[1]["data"], &before[2], &before[3]["data"]], [&json!("one"), &Value::Null, &json!("ten")]);
}

#[test]
fn a_gap_without_a_snapshot_is_named_as_the_obstacle_to_an_undo() {
    const EPOCH: i64 = 1 << 32;
    for first in [20, EPOCH + 1] {
        let log = Log::new(vec![(1, create("/app", "one")), (1, create("/other", ""))]);
        let (op, body) = delete("/app");
        let mut bytes = log_header().to_vec();
        put_record(&mut bytes, &txn::encode(&TxnHeader { client_id: 2, cxid: 1, zxid: first, time: 20_000, type_: op.0 }, &body, None));
        let write = |name: String, content: &[u8]| std::fs::write(log.0.path().join(name), content).expect("writable");
        write(log_name(Zxid(first)), &bytes);
        // Invalid bytes reveal a gap at the end of an epoch, which the zxids alone do not.
        let earlier = std::fs::read(log.0.path().join("log.1")).expect("readable");
        write(log_name(Zxid(1)), &[&earlier[..], &[7; 40]].concat());
        let id = first.to_string().parse().expect("a deletion");
        let refusal = Removed::find(&mut log.files(), "/app", &id, 10_000).err().expect("refused");
        assert!(refusal.contains("has a gap between their creation and the deletion"), "{refusal}");
        assert_eq!(log.offers(), [false]);
        log.add_snapshot(first - 1, &["/app"]);
        assert_eq!(log.offers(), [true]);
    }
}

#[test]
fn an_undo_is_offered_only_if_a_snapshot_or_the_log_has_the_earlier_state() {
    let log = Log::new(Vec::new());
    std::fs::remove_file(log.0.path().join("log.1")).expect("removable");
    let new = create("/new", "");
    log.add_log(20, vec![(2, delete("/a")), (3, delete("/b")), (1, new), (4, delete("/new")), (5, delete("/c")), (6, delete("/d"))]);
    assert_eq!(log.offers(), [false, false, true, false, false], "without a snapshot");
    log.add_snapshot(24, &["/d"]);
    assert_eq!(log.offers(), [false, false, true, false, true]);
    // A member that has received a snapshot can have the snapshot's last txn at the start of its log.
    let received = log.add_snapshot(20, &["/b", "/c", "/d"]);
    assert_eq!(log.offers(), [false, true, true, true, true]);
    std::fs::write(received, b"corrupt").expect("writable");
    assert_eq!(log.offers(), [false, false, true, false, true], "with a corrupt snapshot");
    log.add_snapshot(19, &["/a", "/b", "/c", "/d"]);
    assert_eq!(log.offers(), [true; 5]);
}

#[test]
fn a_report_warns_if_the_log_may_lack_the_start_of_a_deletion() {
    let open = || (OpCode::CREATE_SESSION, Body::CreateSession(CreateSessionTxn { time_out: 30_000 }));
    let warns = |log: &Log| log.report(false, 9)["notes"].to_string().contains("may have begun earlier");
    assert!(warns(&Log::new(vec![(1, error()), (2, delete("/app"))])));
    assert!(!warns(&Log::new(vec![(2, open()), (2, delete("/app"))])), "the log has the whole session");
    assert!(!warns(&Log::with_clock(vec![(1, error()), (2, delete("/app"))], |zxid| zxid * 31_000)), "a pause precedes the deletion");
    let log = Log::new(vec![(2, open())]);
    log.add_log(200, vec![(2, delete("/app"))]);
    assert!(warns(&log), "a gap precedes the deletion");
}

#[test]
fn no_undo_is_offered_for_a_deletion_that_a_gap_interrupts() {
    let log = Log::new(vec![(1, create("/app", "")), (1, create("/app/a", "")), (1, create("/x", "")), (2, delete("/app/a"))]);
    log.add_log(20, vec![(2, delete("/app")), (3, delete("/x"))]);
    log.add_snapshot(19, &["/app", "/x"]);
    assert_eq!(log.offers(), [false, true]);
}

#[test]
fn lock_releases_are_not_reported_as_a_deletion_but_a_failed_deleteall_is() {
    let lock = (0..3).flat_map(|_| [(1, create("/app/lock", "")), (1, delete("/app/lock"))]);
    let report = Log::new(lock.chain([(2, delete("/app/x/1")), (2, delete("/app/y/1"))]).collect()).report(false, 9);
    assert_eq!(["zxid", "path", "isWhole"].map(|key| column(&report["deletions"], key)), [json!(["0x7"]), json!(["/app"]), json!([false])]);
}

#[test]
fn without_a_snapshot_an_undo_finds_only_znodes_created_in_the_log() {
    let log = Log::new(vec![(1, create("/app/new", "1")), (1, set("/app/old", b"2")), (2, delete("/app/new")), (2, delete("/app/old"))]);
    let find =
        |root, id: &str| Removed::find(&mut log.files(), root, &id.parse().expect("a deletion"), 10_000).map(|found| found.to_json());
    assert!(find("/app/new", "3..4").is_ok_and(|json| json.contains(r#""data":"1""#) && !json.contains("/app/old")));
    assert!(find("/app", "3..4").is_err_and(|why| why.contains("no state of /app/old and 0 more")));
    assert!(find("/app", "3..5").is_err_and(|why| why.contains("is missing some")));
}

#[test]
fn a_past_state_is_exact_or_refused_with_the_available_range() {
    let log = Log::sample();
    let at = |root: &str, moment| {
        let mut subtree = Subtree::below(root, 1000);
        let last = log.files().rebuild(moment, &mut subtree)?;
        let mut copy = Subtree::below(root, 1000);
        copy.read_json(&serde_json::from_str(&subtree.to_json(last)).expect("JSON")).expect("a subtree");
        let znodes = subtree.into_znodes();
        assert_eq!(znodes, copy.into_znodes());
        Ok::<_, String>((last.0, znodes.len(), znodes.get(root).map(|znode| znode.counter)))
    };
    for moment in [Moment::Before(Zxid(7)), Moment::Zxid(Zxid(6)), Moment::Time(6_999)] {
        assert_eq!(at("/app", moment), Ok((6, 3, Some(2))), "{moment}");
    }
    assert_eq!(at("/app", Moment::End), Ok((9, 0, None)));
    // The query for "/" fails too, because the root cannot be rebuilt without a snapshot.
    for (root, moment) in [("/app", Moment::Before(Zxid(10))), ("/app", Moment::Time(9_000)), ("/app", Moment::Time(1)), ("/", Moment::End)]
    {
        assert!(at(root, moment).is_err_and(|why| why.contains("the log has transactions from 0x1 (")), "{moment}");
    }
    assert!(log.files().rebuild(Moment::End, &mut Subtree::below("/app", 200)).is_err_and(|why| why.contains("the subtree has more than")));
}

#[test]
fn a_fuzzy_snapshot_is_not_used_for_an_earlier_state() {
    let mut subtree = Subtree::below("/app", 1000);
    subtree.reset(true);
    subtree.znode("/other", None, -1, StatPersisted { pzxid: 8, ..StatPersisted::default() }).expect("small");
    subtree.snapshot_loaded(Zxid(5), Sections { digest: None, last_zxid: None });
    assert_eq!([7, 8].map(|last| subtree.is_exact(Zxid(last))), [false, true]);
}

#[test]
fn a_report_has_the_documented_keys_and_reads_back_unchanged() {
    let report = Log::sample().report(true, 100);
    let keys = |object: &Value| object.as_object().expect("an object").keys().cloned().collect::<Vec<_>>().join(" ");
    let first = |op: &str| report["changes"].as_array().and_then(|all| all.iter().find(|change| change["op"] == op)).expect("listed");
    assert_eq!(keys(&report), "changes deletions notes omitted omittedDeletions omittedRoutines path routines since");
    assert_eq!(keys(first("create")), "acl data op path session time xid zxid");
    assert_eq!(keys(first("set")), "base64 before op path session time version xid zxid");
    assert_eq!(keys(first("delete")), "before op path session time xid zxid");
    assert_eq!(
        keys(&report["deletions"][0]),
        "count id isBeyondHistory isRoutine isSequential isWhole lastTime lastZxid path session time undo xid zxid"
    );
    let mut report = report.clone();
    report["changes"][0]["data"] = Value::Null;
    report["changes"][0]["ttl"] = 5.into();
    let record: super::records::ReportRecord = serde_json::from_value(report.clone()).expect("a report");
    assert_eq!(super::records::to_json(&record), report);
}

#[test]
fn a_report_since_a_time_includes_a_deletion_that_a_wrong_clock_has_backdated() {
    let txns = vec![(1, create("/app", "")), (1, set("/app", b"")), (2, delete("/app")), (1, create("/other", ""))];
    let log = Log::with_clock(txns, |zxid| if zxid == 3 { 0 } else { zxid * 100_000 });
    let query = ReportQuery { path: "/app".to_owned(), is_recursive: false, since_ms: Some(150_000), limit: 9 };
    let report = super::records::to_json(&report::collect(&mut log.files(), &query, false).expect("readable"));
    assert_eq!(column(&report["deletions"], "zxid"), json!(["0x3"]));
    assert!(report["notes"].to_string().contains("after transaction 0x1 at the earliest, and after transaction 0x3"), "{report}");
}
