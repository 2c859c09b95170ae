//! Tests of the worker, each with its own ensemble.

use std::time::{Duration, Instant};

use tokio::sync::watch;
use zookeeper_client::{Acls, Client, CreateMode};

use crate::ensemble::Ensemble;
use crate::{Status, start_worker};

type Worker = watch::Receiver<Status>;

#[tokio::test]
async fn configuration_reaches_every_worker() {
    let ensemble = Ensemble::start();
    let (first, second) = start_workers(&ensemble).await;
    distribute(&ensemble, "blue", [&first, &second]).await;
    distribute(&ensemble, "green", [&first, &second]).await;
}

#[tokio::test]
async fn standby_takes_over_after_session_expiry() {
    let ensemble = Ensemble::start();
    let (first, second) = start_workers(&ensemble).await;
    ensemble.expire(first.borrow().session);
    eventually("the takeover", async || second.borrow().is_active && !first.borrow().is_active).await;
    // The first worker must restore its watch and its candidacy in a new session.
    distribute(&ensemble, "blue", [&first, &second]).await;
    drop(second);
    eventually("the re-election", async || first.borrow().is_active).await;
}

#[tokio::test]
async fn workers_survive_a_killed_leader() {
    let ensemble = Ensemble::start();
    let (first, second) = start_workers(&ensemble).await;
    ensemble.kill_leader();
    distribute(&ensemble, "blue", [&first, &second]).await;
    eventually("one active worker", async || first.borrow().is_active != second.borrow().is_active).await;
}

async fn start_workers(ensemble: &Ensemble) -> (Worker, Worker) {
    let client = Client::connect(&ensemble.connect()).await.unwrap();
    client.create("/config", b"", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await.unwrap();
    let active = start_worker(ensemble.connect());
    eventually("the election", async || active.borrow().is_active).await;
    let standby = start_worker(ensemble.connect());
    eventually("the standby", async || client.list_children("/election").await.is_ok_and(|candidates| candidates.len() == 2)).await;
    (active, standby)
}

async fn distribute(ensemble: &Ensemble, config: &str, workers: [&Worker; 2]) {
    let write = async || Client::connect(&ensemble.connect()).await?.set_data("/config", config.as_bytes(), None).await;
    eventually("the write", async || write().await.is_ok()).await;
    eventually("the configuration", async || workers.iter().all(|worker| worker.borrow().config == config)).await;
}

async fn eventually(what: &str, condition: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !condition().await {
        assert!(Instant::now() < deadline, "timed out waiting for {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
