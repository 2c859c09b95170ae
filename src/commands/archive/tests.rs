//! Tests corruption, pruning and restores on archives that are written without a server. The `archive` stage tests the archiver process.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::base::{LocalSnapshot, Scratch, StoredSnapshot};
use super::catalog::{self, LineId};
use super::clock_check::{ClockCheck, RequestTimes};
use super::feed::{self, FeedCursor, LogPage, MemberCopy};
use super::listing::ZXID_MAX;
use super::owner::Succession;
use super::retention::RetentionLimits;
use super::segment::TxnHead;
use super::steady_clock::SteadyClock;
use super::store::{ObjectStore, with_retries};
use super::tail::LineTail;
use super::{Archive, report, retention};
use crate::commands::backup::remote::compress;
use crate::commands::backup::state::{LoadedState, SnapshotSections};
use crate::commands::backup::tests::{admin_server, assert_refused, snapshot};
use crate::commands::locate::feed_members::{FeedFault, FeedMembers};
use crate::commands::outcome::BackupError;
use crate::history::report::ReportQuery;
use crate::history::{self, HistorySource, Moment};
use crate::ids::{Epoch, Zxid};
use crate::proto::op_code::OpCode;
use crate::proto::records::data::{Acl, Id};
use crate::proto::records::txn::{CreateTxn, SetDataTxn};
use crate::proto::txn::{self, Body, TxnHeader};
use crate::storage::{Compression, log_header, put_record, snapshot_name};

/// The znodes of an empty tree, as a server counts them.
const PREDEFINED: usize = 5;

/// A history in which each txn creates a znode, a second after the one before.
struct Written {
    dir: tempfile::TempDir,
    store: ObjectStore,
    tail: LineTail,
    payloads: Vec<Vec<u8>>,
    time_ms: i64,
}

fn payload(zxid: Zxid, time: i64) -> Vec<u8> {
    let acl = Some(vec![Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } }]);
    let create = CreateTxn { path: Some(format!("/{zxid}").into()), data: None, acl, ephemeral: false, parent_c_version: -1 };
    txn::encode(&TxnHeader { client_id: 1, cxid: 1, zxid: zxid.0, time, type_: OpCode::CREATE.0 }, &Body::Create(create), None)
}

fn page(payloads: &[Vec<u8>], applied: Zxid) -> LogPage {
    let mut records = Vec::new();
    payloads.iter().for_each(|payload| put_record(&mut records, payload));
    let last = payloads.last().map(|payload| TxnHead(*payload.first_chunk().expect("a header")));
    LogPage { anchor: None, records, last, exhausts: Some(applied), copy: Some("own".to_owned()) }
}

fn log_of(payloads: &[Vec<u8>]) -> Vec<u8> {
    [&log_header()[..], &page(payloads, Zxid::ZERO).records[..]].concat()
}

impl Written {
    fn open(&self) -> Archive {
        Archive::open(self.dir.path()).expect("readable").expect("an archive")
    }

    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let store = ObjectStore::new(dir.path()).expect("a folder");
        store.create(catalog::MARKER, catalog::marker_text().as_bytes()).expect("writable");
        let tail = Self::line(&store, 1, Zxid::ZERO);
        Self { dir, store, tail, payloads: Vec::new(), time_ms: 1_000_000 }.base(Zxid::ZERO)
    }

    fn line(store: &ObjectStore, number: u32, zxid: Zxid) -> LineTail {
        LineTail::create(store, LineId(number), FeedCursor { zxid, head: None }, None, false).expect("writable").expect("it is new")
    }

    /// Starts a new timeline after rolling back to the first `count` txns, which end at `zxid`.
    fn new_line(mut self, count: usize, zxid: Zxid) -> Self {
        self.payloads.truncate(count);
        self.time_ms += 10_000;
        self.tail = Self::line(&self.store, self.tail.line.0 + 1, zxid);
        self.base(zxid)
    }

    fn segment(mut self, first: i64, last: i64) -> Self {
        let known = self.payloads.len();
        for zxid in first..=last {
            self.time_ms += 1000;
            self.payloads.push(payload(Zxid(zxid), self.time_ms));
        }
        self.tail.add(&page(&self.payloads[known..], Zxid(last)), Instant::now(), self.time_ms + 1000);
        self.tail.write(&self.store).expect("writable");
        self
    }

    /// Adds a segment with one txn, which sets the znode that txn 1 has created.
    fn set(mut self, zxid: i64, data: &'static [u8]) -> Self {
        self.time_ms += 1000;
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: self.time_ms, type_: OpCode::SET_DATA.0 };
        let set = SetDataTxn { path: Some("/0x1".into()), data: Some(data.into()), version: 1 };
        self.payloads.push(txn::encode(&header, &Body::SetData(set), None));
        self.tail.add(&page(&self.payloads[self.payloads.len() - 1..], Zxid(zxid)), Instant::now(), self.time_ms + 1000);
        self.tail.write(&self.store).expect("writable");
        self
    }

    fn upload(&self, zxid: Zxid) -> StoredSnapshot {
        let scratch = Scratch::new().expect("a file");
        let dir = self.dir.path();
        let mut target = crate::replica::Restored::new(1, Default::default(), true);
        self.payloads.iter().for_each(|payload| target.txn(payload).expect("a txn"));
        let state = LoadedState::new(target, None).checked().expect("sound");
        state.at(zxid).write(dir, &SnapshotSections::default()).expect("writable");
        let file = dir.join(snapshot_name(zxid, Compression::None));
        fs::copy(&file, scratch.path()).and_then(|_| fs::remove_file(&file)).expect("writable");
        let mut snapshot = LocalSnapshot::check(scratch, zxid).expect("sound");
        snapshot.id.taken_ms = self.time_ms;
        snapshot.upload(&self.store, self.tail.line).expect("writable")
    }

    fn base(mut self, zxid: Zxid) -> Self {
        self.tail.offer_base(self.upload(zxid));
        assert!(self.tail.finish_base(&self.store).expect("writable").is_none(), "the feed has not confirmed it");
        self.tail.add(&page(&[], zxid), Instant::now(), self.time_ms + 1000);
        self.tail.write(&self.store).expect("writable");
        assert!(self.tail.finish_base(&self.store).expect("writable").is_some());
        self
    }

    /// The number of txns in the state of a moment.
    fn count(&self, moment: Moment) -> Result<usize, String> {
        let archive = Archive::open(self.dir.path()).map_err(|error| error.to_string())?.expect("an archive");
        archive.state_at(moment).map(|(state, _)| state.summary().znodes - PREDEFINED).map_err(|error| error.to_string())
    }

    fn refusal(&self, moment: Moment) -> String {
        self.count(moment).expect_err("refused")
    }

    fn verify(&self) -> Result<(), String> {
        report::verify(self.dir.path()).map(drop).map_err(|error| error.to_string())
    }

    fn files(&self) -> Vec<PathBuf> {
        let entries = |dir: &Path| fs::read_dir(dir).expect("readable").map(|entry| entry.expect("readable").path()).collect();
        let top: Vec<_> = entries(self.dir.path());
        let mut files: Vec<_> = top.into_iter().flat_map(|path| if path.is_dir() { entries(&path) } else { vec![path] }).collect();
        files.sort();
        files
    }
}

/// Prunes while both clocks agree that the retention period starts at `from_ms`.
fn prune(store: &ObjectStore, from_ms: i64) -> Result<usize, BackupError> {
    retention::prune(store, RetentionLimits { from_ms, steady_from_ms: from_ms, now_ms: from_ms }).map(|pruned| pruned.removed)
}

const SECOND_EPOCH: i64 = 2 << 32;

/// Twelve txns, with bases after 0, 6 and 9 txns. The last base is at the start of an epoch.
fn archive_of_twelve_txns() -> Written {
    let written = Written::new().segment(1, 3).segment(4, 6).base(Zxid(6)).segment(7, 9);
    written.base(Epoch(2).zxid()).segment(SECOND_EPOCH + 1, SECOND_EPOCH + 2).segment(SECOND_EPOCH + 3, SECOND_EPOCH + 3)
}

fn time_of(count: usize) -> Moment {
    Moment::Time(1_000_000 + 1000 * count as i64)
}

#[test]
fn only_a_point_before_the_last_txn_has_later_txns() {
    let written = archive_of_twelve_txns();
    let archive = Archive::open(written.dir.path()).expect("readable").expect("an archive");
    let has_later_txns = |moment| archive.state_at(moment).expect("restorable").1.has_later_txns;
    assert_eq!([Moment::End, time_of(12), Moment::Zxid(Zxid(SECOND_EPOCH + 3))].map(has_later_txns), [false; 3]);
    assert_eq!([time_of(11), Moment::Zxid(Zxid(9)), Moment::Before(Zxid(SECOND_EPOCH + 3))].map(has_later_txns), [true; 3]);
}

#[test]
fn every_restore_point_has_exactly_its_txns() {
    let written = archive_of_twelve_txns();
    for count in 0..=12 {
        assert_eq!(written.count(time_of(count)), Ok(count));
    }
    for (count, zxid) in (1..).zip((1..=9).chain(SECOND_EPOCH + 1..=SECOND_EPOCH + 3).map(Zxid)) {
        assert_eq!((written.count(Moment::Zxid(zxid)), written.count(Moment::Before(zxid))), (Ok(count), Ok(count - 1)), "{zxid}");
    }
    assert_eq!((written.count(Moment::End), written.count(Moment::Zxid(Zxid(SECOND_EPOCH))), written.verify()), (Ok(12), Ok(9), Ok(())));
    for moment in [Moment::Time(999_999), Moment::Time(1_012_001), Moment::Zxid(Zxid(10)), Moment::Before(Zxid(SECOND_EPOCH + 4))] {
        assert!(written.refusal(moment).contains("line-000001 covers"), "{moment}");
    }
}

#[test]
fn corruption_never_restores_a_wrong_state_and_verify_detects_every_lost_restore_point() {
    let written = archive_of_twelve_txns();
    let moments: Vec<_> = (0..=12).map(|count| (time_of(count), count)).collect();
    for file in written.files().into_iter().filter(|file| !file.ends_with(catalog::MARKER)) {
        let intact = fs::read(&file).expect("readable");
        let flipped = [&intact[..intact.len() / 2], &[intact[intact.len() / 2] ^ 4], &intact[intact.len() / 2 + 1..]].concat();
        let other =
            fs::read(written.dir.path().join(LineId(1).segment(Zxid(if file.ends_with("log.0000000000000003.gz") { 0 } else { 3 }))));
        for content in [None, Some(Vec::new()), Some(intact[..intact.len() - 2].to_vec()), Some(flipped), other.ok()] {
            content.as_ref().map_or_else(|| fs::remove_file(&file), |content| fs::write(&file, content)).expect("writable");
            for (moment, count) in &moments {
                assert!(written.count(*moment).ok().is_none_or(|found| found == *count), "{} {moment}", file.display());
            }
            assert!(written.count(Moment::End).ok().is_none_or(|found| found == 12), "{}", file.display());
            assert!(written.verify().is_err() || file.extension().is_some_and(|end| end == "json"), "{} {content:?}", file.display());
        }
        fs::write(&file, intact).expect("writable");
    }
}

#[test]
fn a_gap_loses_restore_points_only_until_the_next_base_and_a_corrupt_base_loses_none() {
    let written = archive_of_twelve_txns();
    let part = written.files().into_iter().rfind(|file| file.to_string_lossy().contains("snapshot.")).expect("a part");
    fs::write(part, "rot").expect("writable");
    assert_eq!(written.count(Moment::End), Ok(12));
    written.store.remove(&LineId(1).segment(Zxid(3))).expect("removable");
    let said = written.refusal(time_of(4));
    assert!(said.contains("is incomplete") && said.contains("up to --to-zxid 0x3,") && said.contains("again from"), "{said}");
    assert_eq!((written.count(time_of(2)), written.count(time_of(6))), (Ok(2), Ok(6)));
}

#[test]
fn a_second_archiver_continues_after_the_first() {
    let written = Written::new().segment(1, 2);
    let resume = |written: &Written| LineTail::resume(&written.store, &written.open().lines[0].0).expect("sound");
    let mut second = resume(&written);
    let mut written = written.segment(3, 4).segment(5, 6);
    second.add(&page(&written.payloads[2..5], Zxid(5)), Instant::now(), 0);
    assert_eq!((second.write(&written.store).ok(), second.cursor.zxid), (Some(0), Zxid(6)));
    written.tail = second;
    let written = written.segment(7, 7);
    assert_eq!((written.count(Moment::End), written.verify(), resume(&written).cursor.zxid), (Ok(7), Ok(()), Zxid(7)));
}

#[test]
fn a_slow_archiver_adds_no_base_whose_log_has_expired() {
    let written = Written::new().segment(1, 2);
    let late = written.upload(Zxid(2));
    let written = written.segment(3, 4).segment(5, 6).base(Zxid(6)).segment(7, 8);
    prune(&written.store, written.time_ms).expect("removable");
    let mut second = LineTail::resume(&written.store, &written.open().lines[0].0).expect("sound");
    second.base = None;
    second.offer_base(late);
    second.add(&page(&[], Zxid(8)), Instant::now(), written.time_ms);
    second.finish_base(&written.store).expect("writable");
    assert_eq!(written.verify(), Ok(()));
    assert_eq!((second.base.map(|(base, _)| base.snapshot.zxid), second.has_offered_base()), (Some(Zxid(6)), false));
    assert_eq!(LineId(1).parts(&written.store, Zxid(2), Zxid(2)).expect("readable").len(), 0);
}

#[test]
fn pruning_keeps_every_restore_point_in_the_retention_period() {
    for limit in 0..=13 {
        let written = archive_of_twelve_txns();
        let Moment::Time(from_ms) = time_of(limit) else { unreachable!() };
        prune(&written.store, from_ms).expect("removable");
        let first = [9, 6, 0].into_iter().find(|base| *base <= limit).expect("the first base");
        for count in 0..=12 {
            assert_eq!(written.count(time_of(count)).ok(), (count >= first).then_some(count), "{count} with the limit {limit}");
        }
        assert_eq!((written.verify(), written.files().len()), (Ok(()), [14, 10, 7][first / 4]));
    }
}

#[test]
fn verify_does_not_report_concurrent_pruning_as_corruption() {
    let continued = Written::new().segment(1, 3).new_line(3, Zxid(3)).segment(4, 5);
    for (written, remaining) in [(archive_of_twelve_txns(), "transactions 0x200000000 to"), (continued, "line-000002 covers")] {
        let listed = report::open(written.dir.path()).expect("readable");
        assert!(prune(&written.store, written.time_ms).expect("removable") > 0);
        let refusal = listed.state_at(time_of(1)).err().expect("refused").to_string();
        assert!(refusal.contains("retention period has ended") && !refusal.contains("corrupt"), "{refusal}");
        let report = report::verify_listed(listed).expect("intact");
        assert!(report.text.lines().next().is_some_and(|line| line.contains(remaining)), "{}", report.text);
        assert_eq!(report.notes, Vec::<String>::new());
    }
}

#[test]
fn verify_reports_corruption_in_a_period_that_concurrent_pruning_keeps() {
    let written = archive_of_twelve_txns();
    let listed = report::open(written.dir.path()).expect("readable");
    prune(&written.store, written.time_ms).expect("removable");
    written.store.remove(&LineId(1).segment(Zxid(SECOND_EPOCH + 2))).expect("removable");
    let said = report::verify_listed(listed).err().expect("a gap").to_string();
    assert!(said.contains("is incomplete") && !said.contains("manifest"), "{said}");
}

#[test]
fn timelines_stay_separate_and_the_last_state_before_a_loss_is_kept() {
    let restored = Written::new().segment(1, 5).new_line(2, Zxid(2)).segment(SECOND_EPOCH + 1, SECOND_EPOCH + 1);
    assert_eq!([Moment::End, Moment::Zxid(Zxid(4)), time_of(5)].map(|moment| restored.count(moment)), [Ok(3), Ok(4), Ok(5)]);
    assert!(restored.refusal(time_of(8)).contains("line-000002 covers"), "it lies in the gap");
    prune(&restored.store, i64::MAX).expect("removable");
    assert_eq!([Moment::End, Moment::Zxid(Zxid(5))].map(|moment| restored.count(moment)), [Ok(3), Ok(5)]);

    let wiped = Written::new().segment(1, 5).new_line(0, Zxid::ZERO).segment(1, 2);
    prune(&wiped.store, i64::MAX).expect("removable");
    assert!(wiped.refusal(Moment::End).contains("lost its data") && wiped.refusal(Moment::Zxid(Zxid(2))).contains("several timelines"));
    assert_eq!(wiped.count(Moment::Zxid(Zxid(5))), Ok(5));
}

#[test]
fn an_overlapping_timeline_is_not_restored_and_does_not_cause_pruning_of_the_other() {
    let written = Written::new().segment(1, 9).new_line(2, Zxid(2)).segment(SECOND_EPOCH + 1, SECOND_EPOCH + 1);
    let begin_at = |ms: i64| written.store.replace(&LineId(2).start(), format!(r#"{{"began_ms":{ms}}}"#).as_bytes()).expect("writable");
    begin_at(1_008_000);
    assert_eq!((written.count(Moment::End), written.verify()), (Ok(3), Ok(())), "clocks may differ a little");
    begin_at(1_003_000);
    for said in
        [written.refusal(Moment::End), written.refusal(Moment::Zxid(Zxid(SECOND_EPOCH + 1))), written.verify().expect_err("refused")]
    {
        assert!(said.contains("line-000002 began while line-000001 was still being written"), "{said}");
    }
    prune(&written.store, i64::MAX).expect("removable");
    assert_eq!(written.count(Moment::Zxid(Zxid(9))), Ok(9));
}

#[test]
fn clock_skew_is_not_mistaken_for_overlapping_timelines() {
    let ahead = Written { time_ms: crate::times::now_ms() + 3_600_000, ..Written::new() };
    let written = ahead.segment(1, 5).new_line(2, Zxid(2)).segment(SECOND_EPOCH + 1, SECOND_EPOCH + 1);
    assert_eq!((written.count(Moment::End), written.verify()), (Ok(3), Ok(())));
}

#[test]
fn only_a_known_copy_that_has_purged_its_log_proves_the_same_ensemble() {
    let written = Written::new().segment(1, 5);
    let succession = |purged| Succession::new(&written.store, LineId(1), String::new(), purged).expect("readable");
    let member = |id: Option<&str>, log_after| MemberCopy { id: id.map(str::to_owned), log_after: Zxid(log_after) };
    let members = [member(Some("own"), 9), member(Some("own"), 0), member(Some("restored"), 9), member(None, 9)];
    assert_eq!(members.each_ref().map(|member| succession(Some(Zxid(5))).proves_same_ensemble(member)), [true, false, false, false]);
    assert_eq!(members.each_ref().map(|member| succession(None).proves_same_ensemble(member)), [true, true, false, false]);
    let watching = succession(None);
    assert_eq!(watching.has_grown(&written.store).ok(), Some(false));
    assert_eq!(watching.has_grown(&written.segment(6, 6).store).ok(), Some(true));
}

#[test]
fn an_archive_without_a_recorded_retention_period_keeps_its_contents() {
    let (written, day_ms) = (archive_of_twelve_txns(), 86_400_000);
    let harmless = |age_ms: i64| retention::harmless(&written.store, 1_000_000 + age_ms).map(retention::words).ok();
    assert_eq!([harmless(-5), harmless(day_ms), harmless(30 * day_ms + 1)], ["7d", "7d", "31d"].map(|days| Some(days.to_owned())));
    for keep in [Duration::from_millis(1500), Duration::from_secs(5400), retention::KEEP_MAX] {
        retention::record(&written.store, keep).expect("writable");
        assert_eq!(retention::recorded(&written.store).ok(), Some(Some(keep)));
    }
}

#[test]
fn an_unreadable_timeline_is_not_skipped_in_favor_of_an_older_one() {
    let written = Written::new().segment(1, 2);
    // A link to itself is unreadable even for root, and a dangling link looks like a file that was just removed.
    let link = |name, to| symlink(to, written.dir.path().join(name)).expect("writable");
    link(".snapshot", ".snapshot");
    link("line-000001/removed", "nowhere");
    assert_eq!(written.count(Moment::End), Ok(2));
    link("line-000002", "line-000002");
    for said in [written.refusal(Moment::End), written.verify().expect_err("refused")] {
        assert!(said.contains("cannot read") && said.contains("line-000002"), "{said}");
    }
}

#[test]
fn only_an_archive_of_a_known_format_is_read() {
    let written = Written::new();
    for (marker, reason) in [(r#"{"format":2}"#, "a later version"), (r#"{"format":0}"#, "is corrupt"), ("", r#"write {"format":1} into"#)]
    {
        written.store.replace(catalog::MARKER, marker.as_bytes()).expect("writable");
        assert_refused(written.count(Moment::End), reason);
    }
    written.store.remove(catalog::MARKER).expect("removable");
    assert_refused(written.verify(), "is not an archive");
}

#[test]
fn wrong_txns_with_valid_checksums_are_detected() {
    let written = Written::new().segment(1, 1).segment(2, 2).base(Zxid(2));
    let store = |payload| written.store.replace(&LineId(1).segment(Zxid::ZERO), &compress(&[&log_of(&[payload])])).expect("writable");
    let intact = &written.payloads[0][..];
    let with_wrong_digest = [intact, &2_i32.to_be_bytes(), &77_i64.to_be_bytes()].concat();
    for (payload, reason) in [
        (with_wrong_digest, "digest mismatch at transaction 0x1"),
        (intact[..38].to_vec(), "cannot be applied"),
        (written.payloads[1].clone(), "0x2 does not follow 0x0"),
    ] {
        store(payload);
        assert_refused(written.count(Moment::Zxid(Zxid(1))), reason);
        assert_refused(written.verify(), reason);
        assert_eq!(written.count(Moment::End), Ok(2));
    }
    store(payload(Zxid(1), 5));
    assert_refused(written.verify(), "but the next base snapshot has");
}

#[test]
fn a_base_with_the_parts_of_another_snapshot_is_skipped() {
    let written = Written::new().segment(1, 2).base(Zxid(2));
    let parts: Vec<_> = written.files().into_iter().filter(|file| file.to_string_lossy().contains("snapshot.")).collect();
    fs::copy(&parts[0], &parts[1]).expect("writable");
    assert_eq!(written.count(Moment::End), Ok(2));
    assert_refused(written.verify(), "belong to a snapshot at transaction 0x0");
}

#[test]
fn segments_that_the_listing_missed_are_restored() {
    let written = Written::new().segment(1, 2).segment(3, 4).segment(5, 6).segment(7, 8);
    let mut archive = report::open(written.dir.path()).expect("readable");
    archive.lines[0].0.all_segments.as_mut().expect("listed").retain(|(after, _)| after.0 % 4 == 0);
    for count in 0..=8 {
        assert_eq!(archive.state_at(time_of(count)).expect("complete").0.summary().znodes - PREDEFINED, count);
    }
}

#[test]
fn history_lists_a_timeline_once() {
    use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

    let written = (1..=8).fold(Written::new(), |written, zxid| written.segment(zxid, zxid).base(Zxid(zxid)));
    let watcher = inotify::init(CreateFlags::NONBLOCK).expect("inotify");
    // The kernel merges equal successive events, so the closes must separate the opens.
    let dir = written.dir.path().join(LineId(1).to_string());
    inotify::add_watch(&watcher, dir, WatchFlags::OPEN | WatchFlags::CLOSE_NOWRITE).expect("a watch");
    let mut archive = Archive::open_for_history(written.dir.path()).expect("readable").expect("an archive");
    let mut replayed = Vec::new();
    archive.replay(None, &mut |payload| replayed.push(payload.to_vec())).expect("intact");
    assert_eq!(replayed, written.payloads);
    assert_eq!(archive.state_at(Moment::Before(Zxid(5))).expect("intact").0.summary().znodes - PREDEFINED, 4);
    let mut buffer = [std::mem::MaybeUninit::uninit(); 4096];
    let mut events = inotify::Reader::new(&watcher, &mut buffer);
    let mut listings = 0;
    while let Ok(event) = events.next() {
        listings += usize::from(event.file_name().is_none() && event.events().contains(ReadFlags::OPEN));
    }
    assert_eq!(listings, 1);
}

#[test]
fn a_replay_starts_at_the_last_base_before_its_time_and_reports_gaps() {
    let written = Written::new().segment(1, 2).base(Zxid(2)).segment(3, 4).new_line(4, Zxid(6)).segment(7, 7);
    let all = [1, 2, 3, 4, 7];
    for (since_ms, skipped, has_gap) in
        [(None, 0, true), (Some(1_002_000), 0, true), (Some(1_002_001), 2, true), (Some(1_014_001), 4, false)]
    {
        let mut zxids = Vec::new();
        let notes = written.open().replay(since_ms, &mut |txn| zxids.push(TxnHead(*txn.first_chunk().expect("a header")).zxid().0));
        assert_eq!((&zxids[..], notes.expect("intact").concat().contains("has a gap")), (&all[skipped..], has_gap), "{since_ms:?}");
    }
    let mut large = report::open(written.dir.path()).expect("readable");
    large.lines[1].0.all_segments.as_mut().expect("listed")[0].1 = 1 << 30;
    assert!(large.replay(None, &mut |_| {}).expect("intact").concat().contains("use --since"));
}

#[test]
fn a_report_takes_no_earlier_value_from_an_abandoned_timeline() {
    let abandoned = Written::new().segment(1, 1).set(2, b"restored").set(3, b"abandoned");
    let written = abandoned.new_line(2, Zxid(2)).set(SECOND_EPOCH + 1, b"new");
    let query = ReportQuery { path: "/0x1".to_owned(), is_recursive: false, since_ms: None, limit: 9 };
    let report = history::records::to_json(&history::report::collect(&mut written.open(), &query, false).expect("readable"));
    let last = &report["changes"][3];
    assert_eq!([&last["before"]["data"], &last["data"]], ["restored", "new"], "{report}");
    assert!(report["notes"].to_string().contains("may have discarded changes before the gap"), "{report}");
}

#[test]
fn a_rollback_does_not_lower_the_highest_epoch_of_the_archive() {
    let rolled_back = Written::new().segment(SECOND_EPOCH + 1, SECOND_EPOCH + 1).new_line(0, Zxid::ZERO);
    assert_eq!(rolled_back.open().highest_epoch(), Epoch(2));
}

#[test]
fn only_an_exact_snapshot_becomes_a_base() {
    let fetch = |body: Vec<u8>| LocalSnapshot::fetch(&admin_server(&[(200, "last_zxid: 0x3\r\n", &body)]));
    assert_refused(fetch(snapshot(4, false)), "parts of later transactions");
    assert_refused(fetch(snapshot(3, true)), "digest does not match");
    let file = tempfile::NamedTempFile::new().expect("a file");
    let unwritable = ObjectStore::Directory(file.path().to_owned(), None);
    assert_refused(fetch(snapshot(3, false)).expect("exact").upload(&unwritable, LineId(1)), "cannot write");
    assert_refused(unwritable.line_dirs(), "cannot list");
}

#[test]
fn a_page_of_the_feed_must_continue_the_archived_history() {
    let txn = |zxid| payload(Zxid(zxid), 0);
    let cursor = FeedCursor::from(TxnHead(*txn(1).first_chunk().expect("a header")));
    for (status, txns, expected) in [
        (200, vec![txn(1), txn(2)], Ok(Some(Zxid(2)))),
        (200, vec![payload(Zxid(1), 5), txn(2)], Err(FeedFault::Apart)),
        (200, vec![txn(2)], Err(FeedFault::Apart)),
        (200, vec![txn(1), txn(3)], Err(FeedFault::Silent)),
        (404, vec![], Err(FeedFault::Refused)),
        (409, vec![], Err(FeedFault::Apart)),
        (500, vec![], Err(FeedFault::Other)),
        (503, vec![], Err(FeedFault::NotServing)),
    ] {
        let mut members = FeedMembers::new(vec![admin_server(&[(status, "paddock-applied: 0x2\r\n", &log_of(&txns))])]);
        let page = feed::read(&mut members, cursor, &mut Duration::from_secs(60));
        assert_eq!(page.map(|page| page.exhausts).map_err(|failure| failure.0), expected, "{status} {txns:?}");
    }
}

#[test]
fn a_directory_store_reports_errors_and_removes_only_abandoned_files() {
    let written = Written::new();
    assert_refused(written.store.get("line-000001"), "cannot read");
    assert_refused(written.store.remove("line-000001"), "cannot remove");
    assert_refused(written.store.replace("line-000001", b""), "cannot write");
    assert_refused(written.store.create("a/b/c", b""), "cannot write");
    let paths = [".partial-new", ".partial-old", "old"].map(|name| written.dir.path().join(name));
    let files = paths.each_ref().map(|path| fs::File::create(path).expect("writable"));
    files[1..].iter().for_each(|file| file.set_modified(std::time::UNIX_EPOCH).expect("writable"));
    written.store.tidy().expect("writable");
    assert_eq!(paths.map(|path| path.exists()), [true, false, true]);
}

#[test]
fn only_an_unavailable_store_is_retried() {
    use paddock_objects::Error::{Refused, Unavailable};

    for (is_transient, expected) in [(true, 3), (false, 1)] {
        let attempts = std::cell::Cell::new(0);
        let request = || {
            attempts.set(attempts.get() + 1);
            Err::<(), _>(BackupError::from(if is_transient { Unavailable("failed".into()) } else { Refused("failed".into()) }))
        };
        assert_refused(with_retries(3, Duration::ZERO, request), "failed");
        assert_eq!(attempts.get(), expected);
    }
}

#[test]
fn pruning_removes_a_continued_timeline_but_never_the_end_before_a_loss() {
    for (first, is_kept) in [(Zxid(2), true), (Zxid(5), false), (Epoch(50).zxid(), false), (Epoch(51).zxid(), true)] {
        let written = Written::new().segment(1, 5).new_line(2, first).segment(first.0 + 1, first.0 + 9).new_line(11, Zxid(first.0 + 20));
        // The second pass no longer finds the timeline that followed the loss.
        for _ in 0..2 {
            prune(&written.store, i64::MAX).expect("removable");
            assert_eq!(written.count(Moment::Zxid(Zxid(5))).ok(), is_kept.then_some(5), "{first}");
            assert!(!written.dir.path().join("line-000002").exists());
        }
        let (_, point) = written.open().state_at(Moment::End).expect("restorable");
        assert_eq!((point.notes.concat().contains("line-000001"), point.timeline.contains("line-000003")), (is_kept, true));
    }
}

#[test]
fn a_timeline_that_was_taken_over_is_kept_although_the_zxids_continue() {
    let written = Written::new().segment(1, 5).new_line(2, Zxid(7));
    written.store.remove(&LineId(2).start()).expect("removable");
    LineTail::create(&written.store, LineId(2), FeedCursor { zxid: Zxid(7), head: None }, None, true).expect("writable");
    prune(&written.store, i64::MAX).expect("removable");
    assert_eq!(written.count(Moment::Zxid(Zxid(5))), Ok(5));
}

#[test]
fn an_older_timeline_does_not_replace_a_newest_one_without_a_base() {
    let written = Written::new().segment(1, 5);
    Written::line(&written.store, 2, Epoch(600).zxid());
    assert_refused(written.count(Moment::End), "line-000002 has no base snapshot");
    assert_refused(written.verify(), "line-000002 has no base snapshot");
    let (_, point) = written.open().state_at(Moment::Zxid(Zxid(5))).expect("restorable");
    assert!(point.notes.concat().contains("line-000002") && point.time_ms == 1_005_000);
}

/// Replaces an object with a directory, which even root can neither read nor overwrite.
fn block(written: &Written, name: &str) {
    written.store.remove(name).expect("removable");
    fs::create_dir(written.dir.path().join(name)).expect("writable");
}

#[test]
fn an_unreadable_old_timeline_blocks_neither_restoring_nor_pruning_the_newest() {
    for name in [LineId(1).segment(Zxid::ZERO), LineId(1).progress(), LineId(1).start()] {
        let written = Written::new().segment(1, 5).new_line(5, Zxid(7)).segment(8, 9).base(Zxid(9));
        block(&written, &name);
        assert_refused(written.count(Moment::Zxid(Zxid(5))), "cannot read");
        assert_refused(written.verify(), "cannot read");
        assert_refused(prune(&written.store, i64::MAX), &name);
        assert_eq!((written.count(Moment::End), written.open().lines[1].0.bases.len()), (Ok(7), 1));
    }
}

#[test]
fn the_log_and_bases_are_stored_although_the_progress_cannot_be_replaced() {
    let written = Written::new().segment(1, 2);
    let name = LineId(1).progress();
    let frozen = written.store.get(&name).expect("readable").expect("there");
    let watching = Succession::new(&written.store, LineId(1), String::new(), None).expect("readable");
    block(&written, &name);
    let written = written.segment(3, 4).base(Zxid(4));
    assert!(written.tail.progress_error.is_some() && !written.tail.has_unsaved_progress());
    fs::remove_dir(written.dir.path().join(&name)).expect("removable");
    written.store.replace(&name, &frozen).expect("writable");
    assert_eq!((written.count(Moment::End), written.verify(), watching.has_grown(&written.store).ok()), (Ok(4), Ok(()), Some(true)));
}

#[test]
fn a_snapshot_with_lost_txns_does_not_become_a_base() {
    let mut written = Written::new().segment(1, 2);
    let lost = LocalSnapshot::fetch(&admin_server(&[(200, "last_zxid: 0x3\r\n", &snapshot(3, false))])).expect("exact");
    written.tail.offer_base(lost.upload(&written.store, LineId(1)).expect("writable"));
    let next = Epoch(600).zxid().0 + 1;
    assert!(!written.segment(next, next).tail.has_offered_base());
}

impl Archive {
    fn state_at(&self, moment: Moment) -> crate::commands::outcome::Result<(LoadedState, super::reader::ArchivePoint)> {
        self.state_in(&crate::commands::backup::replay::Workspace::bounded(None)?, moment)
    }
}

const HOUR_MS: i64 = 3_600_000;
const YEAR_MS: i64 = 365 * 24 * HOUR_MS;

impl Written {
    /// Moves the wall clock of both the leader and the archiver.
    fn shift(self, by_ms: i64) -> Self {
        Self { time_ms: self.time_ms + by_ms, ..self }
    }

    /// Sets the steady clock. Without this call, the archive has no readings, like that of an older archiver.
    fn steady(mut self, hours: i64) -> Self {
        self.tail.clock = Some(SteadyClock::at(hours * HOUR_MS));
        self
    }

    /// Prunes with a retention period of 25 hours, and returns the zxids of the remaining bases.
    fn prune_at(&self, steady_hours: i64) -> Vec<i64> {
        let now_ms = self.time_ms;
        let limits = RetentionLimits { from_ms: now_ms - 25 * HOUR_MS, steady_from_ms: (steady_hours - 25) * HOUR_MS, now_ms };
        retention::prune(&self.store, limits).expect("removable");
        self.open().lines.iter().flat_map(|(line, _)| &line.bases).map(|base| base.snapshot.zxid.0).collect()
    }
}

#[test]
fn a_wrong_clock_deletes_nothing_within_the_retention_period() {
    for error_ms in [0, YEAR_MS, -YEAR_MS] {
        let mut written = Written::new().shift(2 * YEAR_MS);
        for zxid in 1..=5 {
            let error_ms = if zxid == 4 { error_ms } else { 0 };
            written = written.shift(10 * HOUR_MS + error_ms).steady(10 * zxid).segment(zxid, zxid).base(Zxid(zxid));
            assert_eq!(written.prune_at(10 * zxid).first(), Some(&if zxid == 4 && error_ms < 0 { 0 } else { (zxid - 3).max(0) }));
            written = written.shift(-error_ms);
        }
        assert_eq!((written.prune_at(50), written.verify()), (vec![2, 3, 4, 5], Ok(())), "{error_ms}");
    }
}

#[test]
fn a_wrong_clock_deletes_no_earlier_timeline_and_no_upload_in_progress() {
    let written = Written::new().steady(10).segment(1, 5).new_line(5, Zxid(7)).steady(11).segment(8, 8).shift(YEAR_MS);
    let part = |zxid| LineId(2).part(catalog::SnapshotId { zxid: Zxid(zxid), taken_ms: 0 }, 0);
    (8..=10).for_each(|zxid| _ = written.store.create(&part(zxid), b"").expect("writable"));
    assert_eq!((written.prune_at(12), written.prune_at(40)), (vec![0, 7], vec![7]));
    let parts = LineId(2).parts(&written.store, Zxid::ZERO, ZXID_MAX).expect("readable");
    assert_eq!(parts.iter().map(|part| part.0.zxid.0).collect::<Vec<_>>(), [7, 9, 10]);
}

#[test]
fn history_that_short_runs_keep_for_twice_the_period_is_reported() {
    for (hours_per_run, starts_timelines) in [(24, false), (1, false), (24, true), (1, true)] {
        let mut written = Written::new().steady(0);
        for day in 1..=6 {
            let steady_hours = day * hours_per_run;
            written = written.steady(steady_hours).shift(24 * HOUR_MS);
            written = if starts_timelines {
                written.new_line(day as usize - 1, Zxid(day - 1)).steady(steady_hours).segment(day, day)
            } else {
                written.segment(day, day).base(Zxid(day))
            };
            let now_ms = written.time_ms;
            let limits = RetentionLimits { from_ms: now_ms - 25 * HOUR_MS, steady_from_ms: (steady_hours - 25) * HOUR_MS, now_ms };
            let has_overdue = retention::prune(&written.store, limits).expect("removable").has_overdue;
            assert_eq!(has_overdue, hours_per_run == 1 && day >= 4, "{hours_per_run} {starts_timelines} {day}");
        }
    }
}

#[test]
fn the_steady_clock_ignores_the_wall_clock_after_a_restart() {
    let resumed_hours = |written: &Written| {
        let newest = catalog::line_before(&written.store, None).expect("readable").expect("a timeline");
        SteadyClock::resume(&written.store, &newest, YEAR_MS).expect("readable").now_ms() / HOUR_MS
    };
    let written = Written::new().shift(3 * HOUR_MS).segment(1, 1);
    assert_eq!(resumed_hours(&written), 3, "an older archiver has stopped at that time");
    let written = written.steady(7).segment(2, 2);
    Written::line(&written.store, 2, Zxid(9));
    assert_eq!(resumed_hours(&written), 7);
}

#[test]
fn a_wrong_clock_postpones_no_base() {
    let written = Written::new().shift(YEAR_MS).steady(0).segment(1, 1).base(Zxid(1));
    let is_old = |written: &Written, wall_ms| written.tail.is_base_old(Duration::from_secs(86_400), wall_ms);
    assert_eq!([0, YEAR_MS, 2 * YEAR_MS].map(|wall_ms| is_old(&written, wall_ms)), [true, false, true]);
    assert!(is_old(&written.steady(25), YEAR_MS));
}

#[test]
fn a_time_that_a_wrong_clock_repeats_is_refused_with_its_candidates() {
    for is_released in [false, true] {
        let empty = if is_released { Written::new() } else { Written::new().steady(0) };
        let written =
            empty.segment(1, 1).base(Zxid(1)).segment(2, 2).shift(HOUR_MS).segment(3, 3).base(Zxid(3)).shift(-HOUR_MS).segment(4, 6);
        let steps = LineId(1).clock_steps(&written.store).expect("readable");
        assert_eq!(steps.len(), 1);
        if is_released {
            written.store.remove(&LineId(1).clock_step(steps[0])).expect("removable");
        }
        let said = written.refusal(Moment::Time(1_005_500));
        assert!(said.contains("ambiguous") && said.contains("--to-zxid 0x2 ") && said.contains("--to-zxid 0x5 "), "{said}");
        assert_eq!(written.count(Moment::Time(1_001_500)), Ok(1), "the clock has passed this time only once");
        assert_refused(written.count(Moment::Time(1_010_000)), "has no state");
    }
}

#[test]
fn a_clock_that_was_behind_is_noticed_beyond_the_next_base() {
    let written = Written::new().steady(0).segment(1, 1).base(Zxid(1)).shift(HOUR_MS).segment(2, 2).base(Zxid(2));
    let written = written.shift(HOUR_MS).segment(3, 3).base(Zxid(3)).shift(-2 * HOUR_MS).segment(4, 4).shift(2 * HOUR_MS).segment(5, 6);
    let step_ms = 1_003_000 + 2 * HOUR_MS;
    for (time_ms, candidates) in [(1_005_000, ["0x1 ", "0x4 "]), (step_ms + 500, ["0x3 ", "0x4 "])] {
        let said = written.refusal(Moment::Time(time_ms));
        assert!(candidates.iter().all(|zxid| said.contains(&format!("--to-zxid {zxid}"))), "{said}");
    }
    assert_eq!(written.count(Moment::Time(step_ms + 2500)), Ok(5));
}

#[test]
fn ordinary_skew_between_leaders_changes_no_restore() {
    let written = Written::new().segment(1, 5).shift(-4000).segment(6, 12);
    assert_eq!([3, 5].map(|second| written.count(time_of(second))), [Ok(3), Ok(9)]);
}

#[test]
fn a_timeline_that_ended_in_the_future_blocks_no_later_one() {
    let ahead_ms = crate::times::now_ms() + YEAR_MS;
    let written = Written::new().shift(ahead_ms).segment(1, 2).shift(-ahead_ms).new_line(2, Zxid(3)).new_line(2, Zxid(4));
    assert_eq!(written.count(Moment::End), Ok(2));
    let said = written.refusal(Moment::Time(written.time_ms));
    assert!(said.contains("--to-zxid 0x0 ") && said.contains("--to-zxid 0x4 "), "{said}");
}

/// The warnings of an archiver whose clock is `ahead_s` ahead. Each page has the second of its request, and the second and zxid of its txn.
/// The history always ends at that txn.
fn clock_warnings(ahead_s: i64, pages: &[(i64, i64, i64)]) -> Vec<String> {
    let start = Instant::now();
    let mut check = ClockCheck::default();
    let add = |&(asked_s, written_s, zxid): &(i64, i64, i64)| {
        let asked = start + Duration::from_secs(asked_s as u64);
        let times = RequestTimes { asked, asked_ms: YEAR_MS + 1000 * (asked_s + ahead_s), answered: asked };
        check.add(&page(&[payload(Zxid(zxid), YEAR_MS + 1000 * written_s)], Zxid(zxid)), times)
    };
    pages.iter().filter_map(add).collect()
}

#[test]
fn an_archiver_warns_hourly_about_its_wrong_clock() {
    let pages: Vec<_> = (1..5000).map(|second| (second, second, second)).collect();
    for (ahead_s, expected) in [(61, "60 s ahead of"), (-60, "60 s behind")] {
        let warnings = clock_warnings(ahead_s, &pages);
        assert!(warnings.len() == 2 && warnings[0].contains(expected), "{warnings:?}");
    }
    assert_eq!([30, -30].map(|ahead_s| clock_warnings(ahead_s, &pages).len()), [0, 0]);
}

#[test]
fn old_txns_are_not_mistaken_for_a_wrong_clock() {
    let after_outages = [(900, 0, 1), (1800, 901, 2), (2700, 1801, 3), (3600, 2701, 4)];
    let delayed_commits = [(100, 100, 1), (101, 10, 2), (102, 11, 3), (103, 103, 4), (104, 12, 5)];
    let read_again = [(100, 100, 9), (101, 1, 4), (102, 1, 3), (103, 1, 2), (104, 1, 1)];
    for pages in [&after_outages[..], &delayed_commits, &read_again] {
        assert_eq!(clock_warnings(0, pages), [""; 0], "{pages:?}");
    }
}
