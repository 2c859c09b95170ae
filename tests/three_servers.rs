//! An end-to-end test with three server processes and a third-party client: watches, a lock, a killed leader, and a restart from disk.

#[path = "released/program.rs"]
#[expect(dead_code, reason = "only the servers are needed here")]
mod program;

use std::fs;
use std::time::Duration;

use program::{Server, await_serving, free_port};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};
use zookeeper_client::{Acls, AddWatchMode, Client, CreateMode, Error, EventType, LockPrefix, OwnedLockClient};

/// A generous timeout that only a failing test reaches.
const PATIENCE: Duration = Duration::from_secs(120);

struct Ensemble {
    /// The running servers. Declared before `dirs`, so that they are killed before their directories are removed.
    servers: Vec<Server>,
    dirs: [TempDir; 3],
    lines: String,
}

impl Ensemble {
    fn start() -> Self {
        let dirs = [1, 2, 3].map(|id| {
            let dir = TempDir::new().expect("a temporary folder");
            fs::create_dir(dir.path().join("data")).expect("the folder can be written");
            fs::write(dir.path().join("data/myid"), format!("{id}\n")).expect("the folder can be written");
            dir
        });
        let members: String = (1..=3).map(|id| format!("server.{id}=127.0.0.1:{}:{}\n", free_port(), free_port())).collect();
        let mut ensemble = Self { servers: Vec::new(), dirs, lines: format!("initLimit=30\nsyncLimit=15\n{members}") };
        ensemble.restart();
        ensemble
    }

    /// Kills the servers that run, and starts all three on what their disks have.
    fn restart(&mut self) {
        self.servers.clear();
        self.servers.extend(self.dirs.iter().map(|dir| Server::launch(dir.path(), &self.lines)));
        await_serving(&mut self.servers);
    }

    /// Waits until a server's response to a four-letter word contains `part`, and returns that server's index.
    async fn await_response_containing(&self, word: &str, part: &str) -> usize {
        soon(part, async {
            loop {
                match self.servers.iter().position(|server| server.ask(word).contains(part)) {
                    Some(place) => return place,
                    None => sleep(Duration::from_millis(10)).await,
                }
            }
        })
        .await
    }

    async fn kill_leader(&mut self) {
        let leader = self.await_response_containing("srvr", "Mode: leader").await;
        self.servers.remove(leader);
        self.await_response_containing("srvr", "Mode: leader").await;
    }

    /// A client that may move to any server.
    async fn client(&self) -> Client {
        connect(&self.servers.iter().map(Server::address).collect::<Vec<_>>().join(",")).await
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        self.servers.clear();
        for data in self.dirs.iter().map(|dir| dir.path().join("data")) {
            let unlisted = paddock::storage::unlisted_files(&data, &data);
            assert!(unlisted.is_empty() || std::thread::panicking(), "add {unlisted:?} to src/storage/inventory/table.rs");
        }
    }
}

async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    timeout(PATIENCE, future).await.unwrap_or_else(|_| panic!("{what}: waited for {PATIENCE:?}"))
}

async fn connect(addresses: &str) -> Client {
    Client::connector().with_session_timeout(PATIENCE).connect(addresses).await.expect("a session")
}

/// Waits until the client has a connection again, to a server that knows all committed writes.
async fn catch_up(client: &Client) {
    while let Err(error) = soon("a sync", client.sync("/")).await {
        assert!(matches!(error, Error::ConnectionLoss | Error::Custom(_)), "{error}");
    }
}

async fn create(client: &Client, path: &str, data: &[u8]) {
    client.create(path, data, &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.expect("is created");
}

async fn lock(client: Client) -> OwnedLockClient {
    let prefix = LockPrefix::new_curator("/lock", "lock-").expect("a valid prefix");
    client.lock(prefix, b"", Acls::anyone_all()).await.expect("the lock").into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_on_each_server_see_a_write() {
    let ensemble = Ensemble::start();
    let writer = ensemble.client().await;
    create(&writer, "/config", b"old").await;
    let mut watching = Vec::new();
    for server in &ensemble.servers {
        let reader = connect(&server.address()).await;
        catch_up(&reader).await;
        let (data, _, watch) = reader.get_and_watch_data("/config").await.expect("is read");
        assert_eq!(data, b"old");
        let subtree = reader.watch("/config", AddWatchMode::PersistentRecursive).await.expect("a watch");
        watching.push((reader, watch, subtree));
    }

    writer.set_data("/config", b"new", Some(0)).await.expect("is set");
    create(&writer, "/config/child", b"").await;
    for (reader, watch, mut subtree) in watching {
        assert_eq!(soon("the watch", watch.changed()).await.event_type, EventType::NodeDataChanged);
        assert_eq!(reader.get_data("/config").await.expect("is read").0, b"new");
        for expected in [(EventType::NodeDataChanged, "/config"), (EventType::NodeCreated, "/config/child")] {
            let event = soon("the persistent watch", subtree.changed()).await;
            assert_eq!((event.event_type, event.path.as_str()), expected);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_and_a_watch_outlive_the_leader() {
    let mut ensemble = Ensemble::start();
    let holder = ensemble.client().await;
    create(&holder, "/lock", b"").await;
    let held = lock(holder.clone()).await;
    let waiter = ensemble.client().await;
    let (_, done) = waiter.check_and_watch_stat("/done").await.expect("a watch");
    let waiting = tokio::spawn(lock(waiter.clone()));
    // Wait until the second client watches the lock holder's znode.
    ensemble.await_response_containing("wchp", "/lock/").await;

    ensemble.kill_leader().await;
    catch_up(&holder).await;
    assert_eq!(holder.list_children("/lock").await.expect("is listed").len(), 2, "both sessions live");
    assert!(!waiting.is_finished(), "the lock has one holder");
    held.create("/done", b"", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.expect("it still has the lock");
    assert_eq!(soon("the watch", done.changed()).await.event_type, EventType::NodeCreated);
    drop(held);
    soon("the next holder", waiting).await.expect("no panic");
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_a_restart_of_all_servers() {
    let mut ensemble = Ensemble::start();
    let writer = ensemble.client().await;
    create(&writer, "/before", b"on three servers").await;
    ensemble.kill_leader().await;
    catch_up(&writer).await;
    create(&writer, "/after", b"on two servers").await;
    let written = [writer.get_data("/before").await.expect("is read"), writer.get_data("/after").await.expect("is read")];

    ensemble.restart();
    for server in &ensemble.servers {
        let reader = connect(&server.address()).await;
        catch_up(&reader).await;
        assert_eq!([reader.get_data("/before").await.expect("is kept"), reader.get_data("/after").await.expect("is kept")], written);
    }
    create(&ensemble.client().await, "/later", b"").await;
}
