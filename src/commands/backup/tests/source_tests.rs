//! Retention and restores in a directory with backups of several servers, or of one server under several names.

use std::sync::atomic::{AtomicI64, Ordering};

use super::*;
use crate::commands::backup::directory::list;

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
