//! Builds a `Node` on an empty temporary data directory, for unit tests.

use std::sync::Arc;

use tempfile::TempDir;
use tokio::runtime::Handle;

use super::clock::Clock;
use super::disk::snapshots::Snapshots;
use super::ensemble::{Ensemble, join};
use super::event_writer::EventWriter;
use super::node::Node;
use super::repair::Repairs;
use super::settings;
use crate::config::{self, Config};
use crate::database::DatabaseSettings;
use crate::ids::Zxid;
use crate::net::Connection;
use crate::replica::{Replica, Restored, Shared};
use crate::storage::{Directories, FileSystem, RealFileSystem};
use crate::tree::stat::OwnerRules;
use crate::zab::{DurableState, Recovered};

/// A node without a log thread or sockets. Its replica starts as standalone, even if the node has an `Ensemble`.
pub(super) struct TestNode {
    pub(super) dir: TempDir,
    pub(super) node: Arc<Node>,
    pub(super) snapshots: Snapshots,
}

impl TestNode {
    pub(super) fn standalone() -> Self {
        Self::new(None)
    }

    pub(super) fn member(runtime: &Handle) -> Self {
        Self::new(Some(runtime))
    }

    /// Replaces the replica with that of one of three voters, which has no leader. Returns that member's configuration.
    pub(super) fn become_looking_member(&self, recovered: Recovered) -> Config {
        let dir = self.dir.path();
        let members = String::from_iter((1..=3).map(|id| format!("server.{id}=127.0.0.1:288{id}:388{id}\n")));
        let text = format!("dataDir={}\nclientPort=2181\ntickTime=2000\ninitLimit=5\nsyncLimit=5\n{members}", dir.display());
        std::fs::write(dir.join("zoo.cfg"), text).and_then(|()| std::fs::write(dir.join("myid"), "1")).expect("writable");
        let config = config::load(&dir.join("zoo.cfg"), &config::environment()).expect("valid").config;
        let ensemble = (join::zab_settings(&config, 1, None, Zxid::ZERO), DurableState::new(recovered));
        let shared = Arc::clone(&self.node.shared);
        let member = Replica::member(settings::replica(&config, 1, 1), ensemble, shared, &[], self.node.clock.now());
        self.node.with_replica(|replica| *replica = member);
        config
    }

    fn new(runtime: Option<&Handle>) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let settings = Config::embedded_default(dir.path());
        let fs: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
        let directories = Arc::new(Directories::open(&fs, dir.path(), dir.path(), true).expect("free"));
        let (tree, sessions) = Restored::new(1, OwnerRules::default(), true).finish();
        let (shared, clock) = (Arc::new(Shared::new(tree, 1)), Clock::new(false));
        let replica = Replica::standalone(settings::replica(&settings, 1, 1), Arc::clone(&shared), &sessions, None, clock.now());
        // Copy as little as possible per step, so that even a snapshot of the four built-in znodes takes several steps.
        let database = DatabaseSettings { slice_bytes: 1, ..settings::database(&settings) };
        let snapshots = Snapshots::new(Arc::clone(&fs), Arc::clone(&directories), Arc::new(database), &settings.storage);
        let ensemble = runtime.map(|runtime| {
            let history = join::history_reader(&fs, &directories, &settings);
            Ensemble::new(history, snapshots.clone(), &settings.ensemble, runtime.clone())
        });
        let event_writer = EventWriter::start(|connection: &Arc<Connection>| connection.flush()).expect("a thread");
        Self { dir, node: Node::new(replica, shared, clock, event_writer, ensemble, Repairs::new(&settings, None), &settings), snapshots }
    }
}
