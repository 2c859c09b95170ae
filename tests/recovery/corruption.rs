//! Tests recovery from flipped or unreadable bytes, and from missing, inaccessible or unexpected files. Startup must either restore the
//! complete state or fail with a message that names the file. It must never restore a partial or different state.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use paddock::database::StoreSettings;
use paddock::ids::Zxid;
use paddock::replica::Now;
use paddock::storage::{Compression, FileSystem, StorageError, TxnLogOptions, list_snapshots};

use super::history::{History, State};
use super::random::Random;
use super::server::{Server, Setup, inspect_and_recover};
use super::stride::stride;
use crate::sim_fs::{Disk, Faults, Image, SimFileSystem, images};

/// A data directory of a stopped server, and its expected state.
struct StoppedServer {
    image: Image,
    setup: Setup,
    last: Zxid,
    state: State,
}

/// Builds a standalone server's data directory from two runs. The second run ends in a clean stop if `is_clean`, and else in a kill.
fn stopped_server(compression: Compression, is_clean: bool) -> StoppedServer {
    stopped_server_with_role(false, compression, is_clean)
}

/// Like `stopped_server`, but optionally for an ensemble member, which begins an epoch at the start and in the middle of each run.
fn stopped_server_with_role(is_member: bool, compression: Compression, is_clean: bool) -> StoppedServer {
    let log = TxnLogOptions { prealloc_size_bytes: 600, size_limit_bytes: None, force_sync: true };
    let setup = Setup { is_member, ..Setup::new(log, compression, 1000) };
    let (sim, mut history, mut random) = (SimFileSystem::new(), History::new(), Random(7));
    let fs: Arc<dyn FileSystem> = Arc::new(sim.clone());
    let now = Now { wall_ms: 1_700_000_000_000, monotonic_ms: 0 };
    for run in 0..2 {
        let (mut server, _) = Server::start(Arc::clone(&fs), &setup, now).expect("a sound disk");
        for round in 0..5 {
            if is_member && round == 2 {
                server.resign().expect("a sound disk");
            }
            server.lead(&mut history).expect("a sound disk");
            server.client(&mut random, &mut history);
            server.client(&mut random, &mut history);
            server.log(&mut history).expect("a sound disk");
        }
        if is_clean || run == 0 {
            server.close().expect("a sound disk");
        } else {
            std::mem::forget(server);
        }
    }
    let last = history.last();
    let image = Image { files: sim.files(), dirs: vec!["/".into(), "/data".into(), "/data/version-2".into()] };
    StoppedServer { image, setup, last, state: history.state(last).expect("the last state") }
}

/// The result of starting a server on the files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Served,
    Refused,
}

impl StoppedServer {
    fn start(&self, sim: &SimFileSystem) -> Result<(Zxid, State), StorageError> {
        let (_, start) = inspect_and_recover(&self.setup, sim)?;
        Ok((start.report.last_zxid, State::of(&start.tree, start.sessions.iter().copied())))
    }

    /// Checks that startup either recovers the complete state, or fails with a message that names a path in the data directory.
    fn judge(&self, sim: &SimFileSystem, what: &str) -> (Outcome, String) {
        match self.start(sim) {
            Ok(found) => {
                assert_eq!(found, (self.last, self.state), "{what}: served something else than {}", self.last);
                (Outcome::Served, String::new())
            }
            Err(error) => {
                let text = error.to_string();
                assert!(text.contains("/data/version-2"), "{what}: the message names no file: {text}");
                (Outcome::Refused, text)
            }
        }
    }

    fn names(&self) -> Vec<PathBuf> {
        self.image.files.keys().cloned().collect()
    }

    fn named(&self, prefix: &str) -> Vec<PathBuf> {
        let is_named = |path: &PathBuf| path.file_name().and_then(|name| name.to_str()).is_some_and(|name| name.starts_with(prefix));
        self.names().into_iter().filter(is_named).collect()
    }

    fn with(&self, name: &str, bytes: &[u8]) -> SimFileSystem {
        let mut image = self.image.clone();
        image.files.insert(Path::new("/data/version-2").join(name), Arc::new(bytes.to_vec()));
        SimFileSystem::from_image(&image)
    }
}

const CODECS: [Compression; 3] = [Compression::None, Compression::Gzip, Compression::Snappy];

/// Whether to test corruption at offset `at`. Most bytes in long runs of zeros are skipped.
fn is_of_interest(bytes: &[u8], at: usize) -> bool {
    at.is_multiple_of(61) || bytes[at.saturating_sub(16)..(at + 16).min(bytes.len())].iter().any(|&byte| byte != 0)
}

#[test]
fn no_flipped_bit_yields_a_wrong_state() {
    let lives = CODECS.into_iter().flat_map(|codec| [(false, codec, true), (false, codec, false)]);
    for (is_member, compression, is_clean) in lives.chain([(true, Compression::None, true), (true, Compression::None, false)]) {
        let rest = stopped_server_with_role(is_member, compression, is_clean);
        let (mut served, mut refused) = (0, 0);
        for (path, bytes) in &rest.image.files {
            for at in (0..bytes.len()).step_by(stride()).filter(|&at| is_of_interest(bytes, at)).map(|at| at as u64) {
                let bits: &[u8] = if compression == Compression::None && is_clean { &[0x01, 0x80] } else { &[0x04] };
                for &bit in bits {
                    let sim = SimFileSystem::from_image(&rest.image);
                    sim.rot(path, at, bit);
                    let (outcome, text) = rest.judge(&sim, &format!("{compression:?}, {} byte {at} bit {bit:#x}", path.display()));
                    match outcome {
                        Outcome::Served => served += 1,
                        Outcome::Refused => {
                            assert!(text.contains("offset"), "{text}");
                            refused += 1;
                        }
                    }
                }
            }
        }
        println!("{compression:?}, member {is_member}, clean {is_clean}: {served} served, {refused} refused");
        assert!(served > 0 && refused > 0);
    }
}

/// Removing a torn log tail must be durable, because the tail would count as corruption once the log continues in a new file.
#[test]
fn the_truncation_of_a_torn_log_tail_is_durable() {
    let mut rest = stopped_server(Compression::None, false);
    let path = rest.named("log.").into_iter().max_by_key(|path| (path.as_os_str().len(), path.clone())).expect("a log file");
    let bytes = &rest.image.files[&path];
    let whole = bytes[..=bytes.iter().rposition(|&byte| byte != 0).expect("a record")].to_vec();
    rest.image.files.insert(path.clone(), Arc::new([&whole[..], b"the beginning of a record"].concat()));
    let sim = SimFileSystem::from_image(&rest.image);
    assert_eq!(rest.judge(&sim, "a torn end").0, Outcome::Served);
    let mut disk = Disk::from_image(&rest.image);
    sim.take_journal().iter().for_each(|op| disk.apply(op));
    images(&disk, 100, &mut |_| 0, |image| assert_eq!(*image.files[&path], [&whole[..], &[0; 12]].concat()));
}

#[test]
fn no_unreadable_sector_yields_a_wrong_state() {
    for compression in CODECS {
        let rest = stopped_server(compression, true);
        for (path, bytes) in &rest.image.files {
            for at in (0..bytes.len() as u64).step_by(512) {
                let sim = SimFileSystem::from_image(&rest.image);
                sim.set_faults(Faults { unreadable: Some((path.clone(), at)), ..Faults::default() });
                let (outcome, text) = rest.judge(&sim, &format!("{} sector {at}", path.display()));
                if path.display().to_string().contains("/log.") && outcome == Outcome::Refused {
                    assert!(text.contains(&format!("{} cannot be read at offset {at}:", path.display())), "{text}");
                }
            }
        }
    }
}

#[test]
fn missing_or_truncated_files_are_recovered_from_or_reported() {
    for (is_member, is_clean) in [(false, true), (false, false), (true, true), (true, false)] {
        let rest = stopped_server_with_role(is_member, Compression::None, is_clean);
        for path in rest.names() {
            let mut image = rest.image.clone();
            let bytes = image.files.remove(&path).expect("listed");
            rest.judge(&SimFileSystem::from_image(&image), &format!("without {}", path.display()));
            for len in (0..bytes.len()).step_by(stride()) {
                image.files.insert(path.clone(), Arc::new(bytes[..len].to_vec()));
                rest.judge(&SimFileSystem::from_image(&image), &format!("{} cut to {len}", path.display()));
            }
        }
        let missing = |path: &PathBuf| {
            let mut image = rest.image.clone();
            image.files.remove(path);
            rest.judge(&SimFileSystem::from_image(&image), "missing").0
        };
        let newest_log = rest.named("log.").pop().expect("there are logs");
        assert_eq!(missing(&newest_log), Outcome::Refused, "the newest log is missed");
        let newest_snapshot = rest.named("snapshot.").pop().expect("there are snapshots");
        assert_eq!(missing(&newest_snapshot), Outcome::Served, "an older snapshot and the log stand in");
    }
}

#[test]
fn no_inaccessible_file_yields_a_wrong_state() {
    let rest = stopped_server(Compression::None, true);
    let dir = PathBuf::from("/data/version-2");
    for path in rest.names().into_iter().chain([dir]) {
        let sim = SimFileSystem::from_image(&rest.image);
        sim.set_faults(Faults { forbidden: Some(path.clone()), ..Faults::default() });
        let (outcome, text) = rest.judge(&sim, &format!("{} forbidden", path.display()));
        if outcome == Outcome::Refused {
            assert!(text.contains(&path.display().to_string()) && text.contains("permission") || text.contains("user must"), "{text}");
        }
    }
}

/// A log file may be read-only because the server was once started as root. The server must still start, and use a new log file.
#[test]
fn read_only_log_files_do_not_prevent_startup() {
    for is_clean in [true, false] {
        let rest = stopped_server(Compression::None, is_clean);
        for path in rest.named("log.") {
            for torn in [&b""[..], b"the beginning of a record"] {
                let mut image = rest.image.clone();
                if is_clean && Some(&path) == rest.named("log.").last() {
                    let bytes = [rest.image.files[&path].as_slice(), torn].concat();
                    image.files.insert(path.clone(), Arc::new(bytes));
                }
                let sim = SimFileSystem::from_image(&image);
                sim.set_faults(Faults { read_only: Some(path.clone()), ..Faults::default() });
                for start in ["first", "second"] {
                    let (outcome, text) = rest.judge(&sim, &format!("{} read-only", path.display()));
                    assert_eq!(outcome, Outcome::Served, "{start} start: {text}");
                    sim.kill();
                }
            }
        }
    }
}

#[test]
fn unexpected_files_do_not_yield_a_wrong_state() {
    let rest = stopped_server(Compression::None, true);
    let header = *b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0";
    let next = format!("log.{:x}", rest.last.0 + 1);
    let cases: [(&str, &[u8], Outcome); 13] = [
        ("log.5.bak", b"somebody's copy", Outcome::Served),
        ("log.zz", b"not a zxid", Outcome::Served),
        ("README", b"do not touch", Outcome::Served),
        ("snapshot.ff.tmp", b"a left-over", Outcome::Served),
        ("paddock-snapshot.ff.tmp", b"a left-over", Outcome::Served),
        ("acceptedEpoch.tmp", b"1", Outcome::Served),
        (&next, b"", Outcome::Served),
        (&next, &header[..7], Outcome::Served),
        (&next, &header, Outcome::Served),
        ("log.3", b"", Outcome::Served),
        (&next, b"this is not a log at all, but has its name", Outcome::Refused),
        ("snapshot.ffff", b"", Outcome::Refused),
        ("snapshot.2", b"", Outcome::Served),
    ];
    for (name, bytes, expected) in cases {
        let sim = rest.with(name, bytes);
        assert_eq!(rest.judge(&sim, name).0, expected, "{name} with {} bytes", bytes.len());
        if !name.ends_with(".tmp") && !bytes.is_empty() && *bytes != header[..7] && *bytes != header {
            let kept = sim.files().get(&Path::new("/data/version-2").join(name)).is_some_and(|kept| kept.as_slice() == bytes);
            assert!(kept, "{name} was touched");
        }
    }
}

/// ZooKeeper leaves such a file if it crashes after the preallocation. The file would block the creation of the next log.
#[test]
fn a_log_without_records_is_removed() {
    let rest = stopped_server(Compression::None, true);
    let next = format!("log.{:x}", rest.last.0 + 1);
    let sim = rest.with(&next, &[b"ZKLG\0\0\0\x02".as_slice(), &[0; 1000]].concat());
    assert_eq!(rest.judge(&sim, &next).0, Outcome::Served);
    assert!(!sim.files().contains_key(&Path::new("/data/version-2").join(&next)));
}

#[test]
fn a_directory_in_use_is_refused() {
    let rest = stopped_server(Compression::None, true);
    let sim = SimFileSystem::from_image(&rest.image);
    let fs: Arc<dyn FileSystem> = Arc::new(sim.clone());
    let held = rest.setup.recover(&fs).expect("free");
    let (outcome, text) = rest.judge(&sim, "in use");
    assert_eq!(outcome, Outcome::Refused);
    assert!(text.contains("in use") && text.contains("paddock.lock"), "{text}");
    drop(held);
    assert_eq!(rest.judge(&sim, "free again").0, Outcome::Served);
}

#[test]
fn a_missing_log_with_a_whole_epoch_is_reported() {
    let log = TxnLogOptions { prealloc_size_bytes: 600, size_limit_bytes: None, force_sync: true };
    let setup = Setup { is_member: true, ..Setup::new(log, Compression::None, 1000) };
    let sim = SimFileSystem::new();
    let fs: Arc<dyn FileSystem> = Arc::new(sim.clone());
    let mut history = History::new();
    let mut random = Random(7);
    for _ in 1..=3 {
        let (mut server, _) = Server::start(Arc::clone(&fs), &setup, Now { wall_ms: 1_700_000_000_000, monotonic_ms: 0 }).expect("sound");
        server.lead(&mut history).expect("a sound disk");
        server.client(&mut random, &mut history);
        server.log(&mut history).expect("a sound disk");
    }
    // The snapshot of the last start has the epoch too, unless a crash interrupts it.
    let dir = Path::new("/data/version-2");
    let newest = list_snapshots(fs.as_ref(), dir).expect("readable").remove(0);
    fs.remove(&dir.join(newest.name)).expect("there");
    assert_eq!(inspect_and_recover(&setup, &sim).expect("the log is complete").1.report.last_zxid, history.last());
    fs.remove(&dir.join("log.200000001")).expect("there");
    let refusal = inspect_and_recover(&setup, &sim).map(drop).expect_err("acknowledged txns are missing");
    assert!(matches!(refusal, StorageError::LogHole { found: Zxid(0x3_0000_0001), .. }), "{refusal}");
}

/// In the log of an older release, nothing reveals that a whole epoch is missing. The store still has that epoch, and must be kept.
#[test]
fn a_store_is_not_replaced_by_a_tree_that_lacks_an_epoch() {
    let log = TxnLogOptions { prealloc_size_bytes: 600, size_limit_bytes: None, force_sync: true };
    let (sim, mut history, mut random) = (SimFileSystem::new(), History::new(), Random(7));
    let mut setup = Setup { is_member: true, ..Setup::new(log, Compression::None, 1000) };
    (setup.database.is_member, setup.store) = (true, Some(StoreSettings { flush_bytes: 1 << 30, ..setup.random_store(&mut random) }));
    let fs: Arc<dyn FileSystem> = Arc::new(sim.clone());
    for run in 1..=3 {
        let (mut server, _) = Server::start(Arc::clone(&fs), &setup, Now { wall_ms: 1_700_000_000_000, monotonic_ms: 0 }).expect("sound");
        server.lead(&mut history).expect("a sound disk");
        for _ in 0..20 {
            server.client(&mut random, &mut history);
            server.log(&mut history).expect("a sound disk");
        }
        if run < 3 {
            server.tend_store().and_then(|()| server.flush()).expect("a sound disk");
        }
    }
    fs.remove(Path::new("/data/version-2/log.200000001")).expect("there");
    fs.remove(Path::new("/data/version-2/paddock.epoch-ends")).expect("there");
    let refusal = setup.recover(&fs).map(drop).expect_err("the files give another tree");
    assert!(matches!(refusal, StorageError::StoreCorrupt { .. }) && refusal.to_string().contains("digest"), "{refusal}");
}
