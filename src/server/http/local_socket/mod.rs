//! Serves the operator's commands on a Unix socket, so that `--config` needs neither an AdminServer nor credentials.
//!
//! No HTTP is parsed before the peer has passed the handshake of [`crate::admin::local_access`]. The socket must offer no route that
//! writes znodes.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use paddock_http::{Handler, HttpThread, Reply, Request, Response, blocking};
use paddock_web::Error;
use parking_lot::Mutex;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinHandle;

use super::commands::report;
use super::control::Control;
use super::{Services, archive_port, members, router};
use crate::admin::documents::ModeReport;
use crate::admin::identity::directory_id;
use crate::admin::local_access::{AccessSecret, GRANTED, proof_name, socket_name};

/// The limit for unauthenticated connections, and for remembered secrets. The oldest is dropped.
const KEPT_MAX: usize = 64;
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(30);
/// Pause after a failed accept: the process is probably out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

#[derive(Default)]
struct AccessCheck {
    snap_dir: PathBuf,
    /// The names of the proofs that were found.
    accepted: Mutex<VecDeque<String>>,
    /// Keeps a hung disk from occupying the whole blocking thread pool.
    disk_turn: Arc<tokio::sync::Mutex<()>>,
}

/// Serves the socket on `thread`. A failure is only logged, because clients do not need the socket.
pub(super) fn start(services: &Arc<Services>, thread: &HttpThread) {
    let snap_dir = services.snapshots.directories.snap_dir().to_owned();
    let Some(id) = directory_id(&snap_dir) else { return };
    let bound = UnixListener::bind(socket_name(id)).and_then(UnixListener::into_std);
    let check = Arc::new(AccessCheck { snap_dir, ..AccessCheck::default() });
    let handler = handler(Arc::clone(services));
    thread.spawn(async move {
        match bound.and_then(UnixListener::from_std) {
            Ok(listener) => accept(listener, check, handler).await,
            Err(error) => tracing::warn!(%error, "cannot open the local socket, so commands with --config need the AdminServer"),
        }
    });
}

async fn accept(listener: UnixListener, check: Arc<AccessCheck>, handler: Arc<dyn Handler>) {
    let mut handshakes: VecDeque<JoinHandle<()>> = VecDeque::new();
    loop {
        let Ok((mut stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        handshakes.retain(|task| !task.is_finished());
        handshakes.drain(..handshakes.len().saturating_sub(KEPT_MAX)).for_each(|task| task.abort());
        let check = Arc::clone(&check);
        let handler = Arc::clone(&handler);
        handshakes.push_back(tokio::spawn(async move {
            if let Ok(Ok(true)) = tokio::time::timeout(HANDSHAKE_LIMIT, check.handshake(&mut stream)).await {
                tokio::spawn(paddock_http::serve_local(stream, handler));
            }
        }));
        tokio::task::yield_now().await;
    }
}

impl AccessCheck {
    /// A command offers its earlier secret, and then a new secret.
    async fn handshake(&self, stream: &mut UnixStream) -> io::Result<bool> {
        for _ in 0..2 {
            let mut secret = AccessSecret::default();
            stream.read_exact(&mut secret).await?;
            if self.accepts(&secret).await {
                return stream.write_u8(GRANTED).await.map(|()| true);
            }
            stream.write_u8(0).await?;
        }
        Ok(false)
    }

    async fn accepts(&self, secret: &AccessSecret) -> bool {
        let name = proof_name(secret);
        if self.accepted.lock().contains(&name) {
            return true;
        }
        let turn = Arc::clone(&self.disk_turn).lock_owned().await;
        let proof = self.snap_dir.join(&name);
        let exists = blocking(move || {
            let _turn = turn;
            proof.symlink_metadata().is_ok()
        });
        if !exists.await {
            return false;
        }
        let mut accepted = self.accepted.lock();
        accepted.push_front(name);
        accepted.truncate(KEPT_MAX);
        true
    }
}

fn handler(services: Arc<Services>) -> Arc<dyn Handler> {
    let archive = archive_port::handler(&services);
    Arc::new(move |request: Request| -> Reply {
        match request.path.strip_prefix("/commands/").filter(|name| *name != "snapshot").map(str::to_owned) {
            Some(name) => Box::pin(command(Arc::clone(&services), name, request)),
            None => archive.handle(request),
        }
    })
}

async fn command(services: Arc<Services>, name: String, request: Request) -> Response {
    if name == "mode" {
        let state = json!(ModeReport { mode: members::mode(&services).to_owned(), version: env!("CARGO_PKG_VERSION").to_owned() });
        report(&name, &request, async { Ok(state) }).await
    } else if router::REPORTS.contains(&name.as_str()) {
        router::own_report(&services, &name, request).await
    } else if let Some(control) = Control::named(&name) {
        control.run(services, request).await
    } else {
        Error::new(404, "NOT_FOUND", "the local socket has no such command").response()
    }
}

#[cfg(test)]
mod tests;
