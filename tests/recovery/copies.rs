//! Tests copies of a running server's data directory, made file by file in any order as by `cp -r`, `tar` or `rsync`. A server started on
//! the copy must have every write that was acknowledged before copying began.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use paddock::ids::Zxid;
use paddock::replica::Now;
use paddock::storage::{FileSystem, StorageError};

use super::history::{History, State};
use super::random::Random;
use super::server::{Server, Setup};
use crate::sim_fs::{Image, SimFileSystem};

/// The default number of copies to test. `COPIES=N` overrides it.
const COPIES: u64 = 300;

/// A running server with its expected history.
struct ServerRun {
    sim: SimFileSystem,
    server: Server,
    history: History,
    random: Random,
    acknowledged: Zxid,
    /// Whether old files are purged. Off during most of a copy, because a purge could remove the logs that the copied snapshots need.
    purges: bool,
}

impl ServerRun {
    fn new(seed: u64) -> (Self, Setup) {
        let (sim, mut random) = (SimFileSystem::new(), Random(seed));
        let setup = Setup::random(&mut random);
        let now = Now { wall_ms: 1_700_000_000_000, monotonic_ms: 0 };
        let (server, _) = Server::start(Arc::new(sim.clone()), &setup, now).expect("a sound disk");
        (Self { sim, server, history: History::new(), random, acknowledged: Zxid::ZERO, purges: true }, setup)
    }

    /// Runs `steps` rounds of client writes, snapshots and purges.
    fn run_workload(&mut self, steps: u64) {
        for _ in 0..steps {
            for _ in 0..self.random.below(4) {
                self.server.client(&mut self.random, &mut self.history);
            }
            self.acknowledged = self.server.log(&mut self.history).expect("a sound disk").unwrap_or(self.acknowledged);
            match self.random.below(12) {
                0 => self.server.rest().expect("a sound disk"),
                1 if self.purges => drop(self.server.purge().expect("a sound disk")),
                _ => self.server.step_snapshot().expect("a sound disk"),
            }
        }
    }

    /// Copies all files in a randomly chosen order, while the server keeps running.
    fn copy(&mut self, setup: &Setup) -> Image {
        let dirs: Vec<PathBuf> = ["/data/version-2", "/logs/version-2"].map(PathBuf::from).to_vec();
        let list = |dir: &PathBuf| self.sim.list(dir).unwrap_or_default().into_iter().map(|name| dir.join(name)).collect::<Vec<_>>();
        let mut paths: Vec<PathBuf> = dirs.iter().flat_map(list).collect();
        match self.random.below(3) {
            0 => {}
            1 => paths.reverse(),
            _ => paths.sort_by_cached_key(|_| self.random.number()),
        }
        let mut image = SimFileSystem::empty_image();
        image.dirs.extend(["/data", "/data/version-2"].map(PathBuf::from));
        if setup.log_dir != "/data" {
            image.dirs.extend(["/logs", "/logs/version-2"].map(PathBuf::from));
        }
        // The read size of the copying program, which is a multiple of the sector size.
        let chunk = self.random.one_of(&[512, 1024, 4096]);
        for path in paths {
            if let Some(bytes) = self.copy_file(&path, chunk) {
                image.files.insert(path, Arc::new(bytes));
            }
        }
        image
    }

    /// `None` if the file was removed meanwhile.
    fn copy_file(&mut self, path: &Path, chunk: usize) -> Option<Vec<u8>> {
        let file = self.sim.open(path).ok()?;
        let (mut bytes, mut buffer) = (Vec::new(), vec![0; chunk]);
        loop {
            match file.read_at(&mut buffer, bytes.len() as u64).expect("a sound disk") {
                0 => return Some(bytes),
                count => bytes.extend_from_slice(&buffer[..count]),
            }
            let steps = self.random.below(3);
            self.run_workload(steps);
            self.purges = false;
        }
    }
}

fn start(setup: &Setup, sim: &SimFileSystem) -> Result<(Zxid, State), StorageError> {
    let fs: Arc<dyn FileSystem> = Arc::new(sim.clone());
    let (_, start) = setup.recover(&fs)?;
    Ok((start.report.last_zxid, State::of(&start.tree, start.sessions.iter().copied())))
}

#[test]
fn a_copy_of_a_running_server_has_all_earlier_acknowledged_writes() {
    let copies = std::env::var("COPIES").map_or(COPIES, |copies| copies.parse().expect("COPIES is a number"));
    let mut ahead = 0;
    for seed in 0..copies {
        let (mut life, setup) = ServerRun::new(seed);
        life.run_workload(5 + seed % 40);
        let acknowledged = life.acknowledged;
        let image = life.copy(&setup);
        let sim = SimFileSystem::from_copy(&image);
        let (last, state) = start(&setup, &sim).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert!(last >= acknowledged, "seed {seed}: {last} is before {acknowledged}");
        assert_eq!(Some(state), life.history.state(last), "seed {seed}: at {last}");
        sim.kill();
        assert_eq!(start(&setup, &sim).expect("the second start"), (last, state), "seed {seed}");
        ahead += u64::from(start(&setup, &SimFileSystem::from_image(&image)).is_err());
    }
    println!("{copies} copies, {ahead} of which would be damage in the original files");
    assert!(ahead > copies / 10, "the mark is often ahead of the log: {ahead}");
}
