//! Retention and restores in a directory with backups of several servers, or of one server under several names.

use std::process::ExitCode;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use serde_json::Value;

use super::*;
use crate::commands::backup::directory::list;
use crate::proto::records::txn::{DeleteTxn, ErrorTxn, SetDataTxn};

/// A server's data directory, whose txns differ from those of every other server in their paths and times.
struct Server<'a> {
    place: &'a Place,
    name: String,
    last: i64,
}

impl<'a> Server<'a> {
    /// Creates the directory `name`, or wipes it.
    fn empty(place: &'a Place, name: &str) -> Self {
        let options = place.options(name);
        let _ = fs::remove_dir_all(&options.snap_dir);
        fs::create_dir_all(&options.snap_dir).expect("writable");
        state::load(&options).expect("an empty database").write(&options.snap_dir, &Default::default()).expect("writable");
        Self { place, name: name.to_owned(), last: 0 }
    }

    fn new(place: &'a Place, name: &str, znodes: usize) -> Self {
        let mut server = Self::empty(place, name);
        server.create(znodes);
        server
    }

    fn log(&mut self, type_: OpCode, body: &Body<'_>) {
        static CLOCK_MS: AtomicI64 = AtomicI64::new(1_700_000_000_000);
        let zxid = self.last + 1;
        let header = TxnHeader { client_id: 1, cxid: 1, zxid, time: CLOCK_MS.fetch_add(1, Ordering::Relaxed), type_: type_.0 };
        let mut log = TxnLog::new(Arc::new(RealFileSystem), self.place.options(&self.name).log_dir, LOG_OPTIONS, Zxid::ZERO);
        log.append(Zxid(zxid), &txn::encode(&header, body, None)).expect("in order");
        log.roll().expect("writable");
        self.last = zxid;
    }

    fn create_at(&mut self, path: &str) {
        let acl = Some(vec![Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } }]);
        let create = CreateTxn { path: Some(path.into()), data: None, acl, ephemeral: false, parent_c_version: -1 };
        self.log(OpCode::CREATE, &Body::Create(create));
    }

    fn create(&mut self, znodes: usize) {
        for _ in 0..znodes {
            self.create_at(&format!("/{}-{:x}", self.name, self.last + 1));
        }
    }

    fn overwrite(&mut self, path: &str) {
        self.log(OpCode::SET_DATA, &Body::SetData(SetDataTxn { path: Some(path.into()), data: None, version: self.last as i32 }));
    }

    fn delete(&mut self, path: &str) {
        self.log(OpCode::DELETE, &Body::Delete(DeleteTxn { path: Some(path.into()) }));
    }

    /// Logs a txn that leaves no trace in the tree, as sessions do.
    fn idle(&mut self) {
        self.log(OpCode::ERROR, &Body::Error(ErrorTxn { err: -101 }));
    }

    /// Continues in a later epoch. The snapshot stands for the files that a restore or a synchronization writes.
    fn enter_epoch(&mut self, epoch: i64) {
        self.last = epoch << 32;
        let options = self.place.options(&self.name);
        state::load(&options).expect("a database").at(Zxid(self.last)).write(&options.snap_dir, &Default::default()).expect("writable");
    }

    /// Copies the data to the directory `name`, as a synchronization or `cp` does.
    fn copy(&self, name: &str) -> Self {
        let copy = Self::empty(self.place, name);
        for entry in fs::read_dir(self.place.options(&self.name).snap_dir).expect("readable").flatten() {
            fs::copy(entry.path(), self.place.options(name).snap_dir.join(entry.file_name())).expect("writable");
        }
        Self { last: self.last, ..copy }
    }

    /// Takes a backup as a member with these server lines.
    fn back_up_as(&self, lines: &str, keep: u32) -> PathBuf {
        self.configure(lines);
        self.back_up_with(&format!("--config @{}.cfg --accept-stale --history 0 --keep {keep}", self.name))
    }

    /// Makes this a stopped member with these server lines, which are separated by spaces.
    fn configure(&self, lines: &str) {
        let servers: String = lines.split(' ').enumerate().map(|(index, line)| format!("server.{}={line}\n", index + 1)).collect();
        let data_dir = self.place.path(&self.name);
        let port = paddock_test_ports::free_port();
        let text = format!("dataDir={}\nclientPortAddress=127.0.0.1\nclientPort={port}\ninitLimit=5\nsyncLimit=2\n", data_dir.display());
        self.place.write(&format!("{}.cfg", self.name), text + &servers);
        self.place.write(&format!("{}/myid", self.name), "1");
    }

    /// Takes a backup without a log, like the backups of a remote source.
    fn back_up(&self, keep: u32) -> PathBuf {
        self.back_up_with(&format!("--data-dir @{0} --data-log-dir @{0} --history 0 --keep {keep}", self.name))
    }

    fn back_up_with(&self, options: &str) -> PathBuf {
        let report = back_up(&self.place.parse(&format!("@backups {options}"))).expect("an intact source");
        report.json["path"].as_str().expect("a path").into()
    }
}

impl Place {
    fn backups(&self) -> Vec<PathBuf> {
        list(&self.path("backups")).expect("a directory")
    }

    /// The backup that a restore of the directory takes.
    fn chosen(&self) -> Result<PathBuf> {
        let _ = fs::remove_dir_all(self.path("target"));
        let report = self.restore(&self.path("backups"), "target", None, None)?;
        Ok(report.json["backup"].as_str().expect("a path").into())
    }
}

fn edit(backup: &Path, change: impl FnOnce(&mut Value)) {
    let file = backup.join("backup.json");
    let mut manifest: Value = serde_json::from_slice(&fs::read(&file).expect("there")).expect("JSON");
    change(&mut manifest);
    fs::write(file, manifest.to_string()).expect("writable");
}

/// Changes a backup as if it had been taken on another host.
fn on_host(backup: PathBuf, host: &str) -> PathBuf {
    edit(&backup, |manifest| manifest["origin"]["host"] = host.into());
    backup
}

/// Changes a backup as if version 0.9.0 had written it.
fn without_source(backup: PathBuf) -> PathBuf {
    let is_new = |key: &str| ["origin", "series", "may_lack_writes", "is_rejected", "is_fuzzy", "predecessors"].contains(&key);
    edit(&backup, |manifest| manifest.as_object_mut().expect("an object").retain(|key, _| !is_new(key)));
    backup
}

/// Checks that the directory has exactly these backups, and that a restore takes the last one.
#[track_caller]
fn assert_one_source(place: &Place, backups: &[PathBuf]) {
    assert_eq!(place.backups(), backups);
    assert_eq!(place.chosen().map_err(|error| error.to_string()).as_ref(), Ok(&backups[backups.len() - 1]));
}

/// Backs two servers up in turn with `--keep 2`. Each must keep its two newest backups, and a restore must name the newest of each. The
/// first `protected` backups stay too, because the next backup looked like a loss.
#[track_caller]
fn assert_two_sources(place: &Place, protected: usize, mut back_up: impl FnMut(usize) -> PathBuf) {
    let backups = [0, 1, 0, 1, 0, 1, 0, 1].map(&mut back_up);
    assert_eq!(place.backups(), [&backups[..protected], &backups[4..]].concat());
    for newest in &backups[6..] {
        assert_refused(place.chosen(), &format!("{}: ", newest.display()));
    }
}

const THREE: &str = "zk1:2888:3888 zk2:2888:3888 zk3:2888:3888";

#[test]
fn the_last_backup_before_a_wipe_is_kept_although_no_backup_has_lower_zxids() {
    let place = Place::new(0);
    let good = Server::new(&place, "a", 3).back_up(2);
    let mut wiped = Server::new(&place, "a", 4);
    let later = [(); 3].map(|()| {
        wiped.create(1);
        wiped.back_up(2)
    });
    assert_eq!(place.backups(), [good, later[1].clone(), later[2].clone()]);
}

#[test]
fn a_restore_does_not_choose_between_two_servers() {
    let place = Place::new(0);
    let backups = [Server::new(&place, "a", 3).back_up(9), Server::new(&place, "b", 5).back_up(9)];
    for backup in &backups {
        assert_refused(place.chosen(), &backup.to_string_lossy());
    }
    place.restore(&backups[0], "named", None, None).expect("restored");
    assert_eq!(place.last("named"), 3);
}

#[test]
fn a_backup_of_a_stopped_member_deletes_no_other_backup() {
    let place = Place::new(0);
    let member = Server::new(&place, "a", 3);
    member.configure(THREE);
    let backups = [(); 2].map(|()| member.back_up_with("--config @a.cfg --keep 1"));
    assert_eq!(place.backups(), backups);
}

#[test]
fn only_a_stopped_member_that_was_not_accepted_exits_with_3() {
    let place = Place::new(0);
    let member = Server::new(&place, "a", 3);
    let status = |options: &str| super::super::take(&place.parse(&format!("@backups {options}"))).expect("an intact source").1;
    member.configure(THREE);
    assert_eq!(status("--config @a.cfg"), ExitCode::from(3));
    assert_eq!(status("--config @a.cfg --accept-stale --keep 1"), ExitCode::SUCCESS);
    assert_eq!(place.backups().len(), 1);
    assert_eq!(status("--data-dir @a"), ExitCode::SUCCESS);
    member.configure("zk1:2888:3888");
    assert_eq!(status("--config @a.cfg"), ExitCode::SUCCESS, "a standalone server");
    let sole_voter = fs::read_to_string(place.path("a.cfg")).expect("there") + "standaloneEnabled=false\n";
    place.write("a.cfg", sole_voter);
    assert_eq!(status("--config @a.cfg"), ExitCode::SUCCESS);
}

#[test]
fn a_running_member_that_cannot_be_asked_does_not_count_as_stopped() {
    let place = Place::new(0);
    let host = crate::client::servers::parse(&serve(vec![vec![0x15, 3, 3]])).expect("an address").0.remove(0);
    let currency = in_step::check(&DataPaths::new(&place.path("data"), None), &Ok((host, Default::default())));
    assert!(matches!(currency, Ok(Currency::Unknown(_))));
}

#[test]
fn a_member_that_lags_neither_hides_nor_preserves_the_backups_of_the_others() {
    for lines in [THREE, "10.0.0.1:2888:3888 10.0.0.2:2888:3888 10.0.0.3:2888:3888"] {
        let place = Place::new(0);
        let mut current = Server::new(&place, "a", 3);
        let stopped = current.copy("b");
        for _ in 0..4 {
            current.create(1);
            let complete = current.back_up_as(THREE, 2);
            stopped.back_up_as(lines, 2);
            assert_eq!(place.chosen().ok(), Some(complete));
        }
        assert_eq!(place.backups().len(), 2);
    }
}

#[test]
fn a_stale_backup_does_not_hide_a_missed_backup() {
    let verify = |place: &Place| super::super::report::verify(&place.path("backups"), Some(Duration::from_hours(24)), times::now_ms());
    // The stopped member is behind the last good backup, level with it, or ahead of it.
    for writes in 0..3 {
        let place = Place::new(0);
        let mut member = Server::new(&place, "a", 3);
        let mut stopped = member.copy("b");
        member.create(1);
        let good = member.back_up_as(THREE, 9);
        if writes > 0 {
            member.create(writes - 1);
            stopped = member.copy("b");
        }
        stopped.configure(THREE);
        stopped.back_up_with("--config @b.cfg");
        assert!(verify(&place).is_ok(), "the good backup is recent");
        edit(&good, |manifest| manifest["started"] = "2024-01-01T00:00:00Z".into());
        assert_refused(verify(&place), &format!("{}, was taken at", good.display()));
        stopped.back_up_as(THREE, 9);
        assert_eq!(verify(&place).is_ok(), writes > 0, "--accept-stale counts unless a restore skips the backup");
    }
    let place = Place::new(0);
    let stopped = Server::new(&place, "a", 3);
    stopped.configure(THREE);
    stopped.back_up_with("--config @a.cfg");
    assert_refused(verify(&place), "every backup of");
}

#[test]
fn only_backups_that_ran_at_the_same_time_are_ordered_by_zxid() {
    for (is_concurrent, is_on_same_day) in [(true, true), (true, false), (false, true)] {
        let place = Place::new(0);
        let mut server = Server::new(&place, "a", 3);
        let behind = server.copy("b");
        server.create(1);
        let first = server.copy("same").back_up(9);
        let second = behind.copy("same").back_up(9);
        if is_concurrent {
            edit(&second, |manifest| manifest["predecessors"] = serde_json::json!([]));
        }
        if !is_on_same_day {
            edit(&second, |manifest| manifest["started"] = "2999-01-01T00:00:00Z".into());
        }
        if is_concurrent && is_on_same_day {
            assert_one_source(&place, &[second, first]);
            server.create(1);
            assert_one_source(&place, &[server.copy("same").back_up(1)]);
        } else {
            assert_one_source(&place, &[first, second]);
        }
    }
}

#[test]
fn a_member_that_has_missed_a_restore_does_not_split_its_source() {
    for name in ["b", "c"] {
        let place = Place::new(0);
        let mut current = Server::new(&place, "a", 3);
        let stopped = current.copy("b");
        let before = current.back_up_as(THREE, 9);
        current.enter_epoch(200);
        let restored = current.back_up_as(THREE, 9);
        let stale = stopped.back_up_as(THREE, 9);
        current.create(1);
        // Without its configuration, the member does not count as stopped.
        assert_one_source(&place, &[before, restored, stale, current.copy(name).back_up(9)]);
    }
}

#[test]
fn a_restore_to_a_time_does_not_take_an_older_state_from_a_member_that_lags() {
    let place = Place::new(0);
    let mut current = Server::new(&place, "a", 3);
    let stopped = current.copy("b");
    current.create(1);
    edit(&current.back_up_as(THREE, 9), |manifest| manifest["started"] = "2024-01-01T00:00:00Z".into());
    stopped.configure(THREE);
    stopped.back_up_with("--config @b.cfg");
    assert_refused(place.restore(&place.path("backups"), "target", None, Some("2025-01-01T00:00:00Z")), "no backup can be restored");
}

#[test]
fn a_wipe_is_found_although_all_new_znodes_have_higher_zxids() {
    let place = Place::new(0);
    let good = Server::new(&place, "a", 3).back_up(1);
    let mut wiped = Server::empty(&place, "a");
    wiped.enter_epoch(2);
    wiped.create(5);
    assert_one_source(&place, &[good, wiped.back_up(1)]);
}

#[test]
fn a_return_to_old_files_is_found_and_named_by_a_restore() {
    let place = Place::new(0);
    let mut server = Server::new(&place, "a", 3);
    let old = server.copy("old");
    server.overwrite("/a-1");
    let good = server.back_up(2);
    server = old.copy("a");
    server.overwrite("/a-2");
    server.overwrite("/a-3");
    server.back_up(2);
    let notes = place.restore(&place.path("backups"), "target", None, None).expect("restored").notes.concat();
    assert!(notes.contains(&format!("{} is not used, but has transactions", good.display())), "{notes}");
    let later = [(); 3].map(|()| {
        server.overwrite("/a-2");
        server.back_up(2)
    });
    assert_one_source(&place, &[good, later[1].clone(), later[2].clone()]);
}

#[test]
fn deleting_and_overwriting_every_znode_is_no_wipe() {
    let place = Place::new(0);
    let mut server = Server::new(&place, "a", 0);
    for round in 0..4 {
        server.create_at("/job");
        server.create_at("/job/part");
        server.overwrite("/job");
        server.back_up(1);
        server.overwrite("/job");
        server.delete("/job/part");
        server.back_up(1);
        server.delete("/job");
        if round % 2 == 0 {
            server.back_up(1);
        }
    }
    assert_one_source(&place, &[server.back_up(1)]);
}

#[test]
fn a_fuzzy_snapshot_that_lacks_its_last_txn_is_no_wipe() {
    for is_released in [false, true] {
        let place = Place::new(0);
        let mut server = Server::new(&place, "a", 3);
        let mut fuzzy = server.copy("b");
        fuzzy.idle();
        let backup = fuzzy.back_up(1);
        edit(&backup, |manifest| {
            manifest["source"] = "AdminServer http://zk1:8080/commands".into();
            manifest["is_fuzzy"] = true.into();
        });
        if is_released {
            without_source(backup);
        }
        server.overwrite("/a-1");
        server.create(1);
        assert_one_source(&place, &[server.back_up(1)]);
    }
}

#[test]
fn a_backup_stays_if_its_successor_is_corrupt() {
    let place = Place::new(0);
    let mut server = Server::new(&place, "a", 3);
    let intact = server.back_up(2);
    server.create(1);
    fs::write(server.back_up(2).join("version-2/snapshot.4"), "corrupt").expect("writable");
    server.create(1);
    server.back_up(2);
    assert!(intact.exists());
}

#[test]
fn standalone_servers_are_counted_separately() {
    let place = Place::new(0);
    let mut servers = [Server::new(&place, "a", 3), Server::new(&place, "b", 5)];
    assert_two_sources(&place, 0, |index| {
        servers[index].create(1);
        servers[index].back_up(2)
    });
}

#[test]
fn ensembles_are_counted_separately_although_their_lines_resemble_each_other() {
    let ports = ["zk1:2888:3888 zk2:2888:3888", "zk1:2889:3889 zk2:2889:3889"];
    let unspecified = ["0.0.0.0:2888:3888 zk2:2888:3888", "0.0.0.0:2888:3888 test2:2888:3888"];
    for lines in [ports, unspecified] {
        let place = Place::new(0);
        let mut servers = [Server::new(&place, "a", 3), Server::new(&place, "b", 5)];
        assert_two_sources(&place, 0, |index| {
            servers[index].create(1);
            servers[index].back_up_as(lines[index], 2)
        });
    }
}

#[test]
fn localhost_is_another_member_on_each_host() {
    let place = Place::new(0);
    let lines = "localhost:2888:3888 127.0.0.1:2889:3889 [::1]:2890:3890";
    let remote = on_host(Server::new(&place, "a", 3).back_up_as(lines, 1), "elsewhere");
    let local = Server::new(&place, "b", 5).back_up_as(lines, 1);
    assert_eq!(place.backups(), [remote, local]);
    assert_refused(place.chosen(), "on elsewhere");
}

#[test]
fn servers_with_identical_names_are_told_apart_by_their_data() {
    for is_restored_copy in [false, true] {
        let place = Place::new(0);
        let first = Server::new(&place, "a", 3);
        let mut second = if is_restored_copy { first.copy("b") } else { Server::new(&place, "b", 5) };
        second.enter_epoch(if is_restored_copy { 200 } else { 1 });
        let mut servers = [first, second];
        assert_two_sources(&place, 1, |index| {
            servers[index].create(1);
            servers[index].copy("same").back_up(2)
        });
    }
}

#[test]
fn a_copy_that_runs_beside_its_original_becomes_another_source() {
    for is_restored in [false, true] {
        let place = Place::new(0);
        let mut servers = [Server::new(&place, "a", 3), Server::empty(&place, "b")];
        servers[1] = servers[0].copy("b");
        if is_restored {
            servers[1].enter_epoch(200);
        }
        assert_two_sources(&place, 0, |index| {
            servers[index].create(1);
            servers[index].back_up(2)
        });
    }
}

#[test]
fn a_membership_that_changes_completely_stays_one_source() {
    let place = Place::new(0);
    let lines = |first: usize| (first..first + 3).map(|id| format!("zk{id}:2888:3888")).collect::<Vec<_>>().join(" ");
    let before_wipe = Server::new(&place, "a", 3).back_up_as(&lines(1), 1);
    let mut member = Server::new(&place, "a", 4);
    for first in [1, 2, 4, 6, 20] {
        member.create(1);
        assert_one_source(&place, &[before_wipe.clone(), member.back_up_as(&lines(first), 1)]);
    }
}

#[test]
fn members_that_name_each_other_differently_are_one_source() {
    let unspecified = ["0.0.0.0:2888:3888 zk2:2888:3888", "zk1:2888:3888 0.0.0.0:2888:3888"];
    for lines in [unspecified, [THREE, "10.0.0.1:2888:3888 10.0.0.2:2888:3888"]] {
        let place = Place::new(0);
        let mut member = Server::new(&place, "a", 3);
        let backups = [0, 1, 0, 1, 1, 0].map(|index| {
            member.create(1);
            member.copy(["b", "c"][index]).back_up_as(lines[index], 2)
        });
        assert_one_source(&place, &backups[4..]);
    }
}

#[test]
fn a_container_whose_host_name_changes_is_one_source() {
    for (znodes, history) in [(0, 0), (3, 0), (3, 3)] {
        let place = Place::new(0);
        let mut server = Server::new(&place, "a", znodes);
        let backups = [1, 2, 3, 4].map(|run| {
            server.idle();
            on_host(server.back_up_with(&format!("--data-dir @a --history {history} --keep 2")), &format!("job-{run}"))
        });
        assert_one_source(&place, &backups[2..]);
    }
}

#[test]
fn the_same_directory_on_another_host_is_another_source() {
    let place = Place::new(0);
    let remote = on_host(Server::new(&place, "a", 3).back_up(1), "elsewhere");
    let server = Server::new(&place, "a", 5);
    let notes = || back_up(&place.parse(&format!("@backups --data-dir @{} --keep 1", server.name))).expect("intact").notes.concat();
    assert!(notes().contains("has backups of the server in"));
    assert_eq!(notes(), "");
    assert_eq!(place.backups(), [remote, place.newest()]);
    assert_refused(place.chosen(), "has backups of 2 sources");
}

#[test]
fn a_standalone_server_that_grows_into_an_ensemble_stays_one_source() {
    let place = Place::new(0);
    let mut server = Server::new(&place, "a", 3);
    server.back_up(1);
    server.enter_epoch(1);
    server.create(1);
    assert_one_source(&place, &[server.copy("b").back_up_as(THREE, 1)]);
}

#[test]
fn backups_that_are_collected_from_the_members_are_one_source() {
    let place = Place::new(0);
    let mut member = Server::new(&place, "a", 3);
    let backups = [THREE, "0.0.0.0:2888:3888 ZK2:2888:3888"].map(|lines| {
        member.create(1);
        let aside = place.path(&format!("backup-2020-01-01T00-00-0{}Z", member.last));
        fs::rename(member.back_up_as(lines, 1), &aside).expect("movable");
        aside
    });
    let backups = backups.map(|aside| {
        let collected = place.path("backups").join(aside.file_name().expect("a name"));
        fs::rename(aside, &collected).expect("movable");
        collected
    });
    assert_one_source(&place, &backups);
}

#[test]
fn backups_without_a_source_expire_with_the_source_that_continues_them() {
    for name in ["a", "b"] {
        let place = Place::new(0);
        let mut server = Server::new(&place, "a", 3);
        let first = without_source(server.back_up(9));
        server.create(1);
        let second = without_source(if name == server.name { server.back_up(9) } else { server.copy(name).back_up(9) });
        assert_one_source(&place, &[first, second.clone()]);
        server.create(1);
        let third = server.copy("c").back_up(2);
        assert_one_source(&place, &[second, third.clone()]);
        server.create(1);
        // This backup is taken after a rollback to 0.9.0.
        assert_one_source(&place, &[third, without_source(server.copy("d").back_up(2))]);
    }
}

#[test]
fn a_backup_without_a_source_is_kept_if_it_precedes_a_wipe() {
    let place = Place::new(0);
    let good = without_source(Server::new(&place, "a", 3).back_up(1));
    assert_one_source(&place, &[good, Server::new(&place, "a", 5).back_up(1)]);
}

#[test]
fn backups_without_a_source_are_not_taken_for_those_of_another_server() {
    let place = Place::new(0);
    let mut other = Server::new(&place, "a", 3);
    let old = [(); 2].map(|()| {
        other.create(1);
        without_source(other.back_up(9))
    });
    let new = Server::new(&place, "b", 9).back_up(1);
    assert_eq!(place.backups(), [&old[..], &[new]].concat());
    assert_refused(place.chosen(), "has backups of 2 sources");
}

#[test]
fn the_refusal_names_the_backups_that_have_the_requested_point() {
    let place = Place::new(0);
    let mut server = Server::new(&place, "a", 3);
    let wanted = server.back_up(9);
    server.create(1);
    server.back_up(9);
    Server::new(&place, "b", 9).back_up(9);
    let reason = format!("{}: ", wanted.display());
    assert_refused(place.restore(&place.path("backups"), "target", Some("3"), None), &reason);
    let mut past = Past::open(&place.path("backups"), &Default::default()).expect("backups");
    assert_refused(past.subtree("/", Moment::Zxid(Zxid(3))), &reason);
}

#[test]
fn an_admin_server_is_known_by_its_host_and_directory() {
    let place = Place::new(0);
    let body = snapshot(3, false);
    let configuration = br#"{"server_id": 0, "data_dir": "/data/version-2"}"#;
    let address = admin_server(&[(200, "last_zxid: 0x3\r\n", &body), (200, "", configuration), (200, "", br#"{"host.name": "zk1"}"#)]);
    let report = back_up(&place.parse(&format!("@backups --admin-server {address}"))).expect("an intact source");
    assert_eq!(report.json["origin"], serde_json::json!({"members": [], "host": "zk1", "directory": "/data"}));
}
