//! The application: every worker follows a shared configuration, and one elected worker is active. Try `paddock dev -- cargo run`.

#[cfg(test)]
mod ensemble;
#[cfg(test)]
mod tests;

use std::time::Duration;

use tokio::sync::watch;
use zookeeper_client::{Acls, Client, CreateMode, Error, LockOptions, LockPrefix, SessionState};

#[derive(Debug, Default)]
struct Status {
    session: i64,
    config: String,
    is_active: bool,
}

#[tokio::main]
async fn main() {
    let connect = std::env::var("PADDOCK_SERVER").expect("set PADDOCK_SERVER to the connect string");
    let mut worker = start_worker(connect);
    while worker.changed().await.is_ok() {
        println!("{:?}", *worker.borrow_and_update());
    }
}

/// Runs a worker until the receiver is dropped.
fn start_worker(connect: String) -> watch::Receiver<Status> {
    let (status, receiver) = watch::channel(Status::default());
    tokio::spawn(async move {
        // A client cannot recover from session expiry, so each iteration creates a new one.
        loop {
            tokio::select! {
                Err(error) = run_session(&connect, &status) => eprintln!("starting a new session: {error}"),
                () = status.closed() => return,
            }
            status.send_modify(|status| status.is_active = false);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    receiver
}

async fn run_session(connect: &str, status: &watch::Sender<Status>) -> Result<(), Error> {
    let client = Client::connector().with_session_timeout(Duration::from_secs(30)).connect(connect).await?;
    status.send_modify(|status| status.session = client.session_id().0);
    tokio::try_join!(follow_config(&client, status), campaign(&client, status))?;
    Ok(())
}

async fn follow_config(client: &Client, status: &watch::Sender<Status>) -> Result<(), Error> {
    loop {
        match client.get_and_watch_data("/config").await {
            Ok((data, _, watcher)) => {
                status.send_modify(|status| status.config = String::from_utf8_lossy(&data).into_owned());
                watcher.changed().await;
            }
            Err(error) if client.state().is_terminated() => return Err(error),
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn campaign(client: &Client, status: &watch::Sender<Status>) -> Result<(), Error> {
    let options = LockOptions::new(Acls::anyone_all()).with_ancestor_options(CreateMode::Persistent.with_acls(Acls::anyone_all()))?;
    let _lock = client.lock(LockPrefix::new_curator("/election", "latch-")?, b"", options).await?;
    let mut states = client.state_watcher();
    let mut state = states.state();
    while !state.is_terminated() {
        // A disconnected worker must pause, because its session can expire without its knowledge.
        status.send_modify(|status| status.is_active = state == SessionState::SyncConnected);
        state = states.changed().await;
    }
    Err(Error::SessionExpired)
}
