//! The Rust client with a backlog: see ../../../held_clients.py.

use std::time::Duration;

use zookeeper_client::{Acls, Client, CreateMode, Error};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let arguments: Vec<String> = std::env::args().collect();
    let client = Client::connector().with_session_timeout(Duration::from_secs(6)).connect(&arguments[1]).await?;
    client.create(&arguments[2], b"", &CreateMode::Ephemeral.with_acls(Acls::anyone_all())).await?;
    // A request is sent when its future is made, and fails when the connection is lost.
    for reply in (0..1000).map(|_| client.check_stat(&arguments[2])).collect::<Vec<_>>() {
        println!("{}", if reply.await.is_ok() { "reply" } else { "lost" });
    }
    Ok(())
}
