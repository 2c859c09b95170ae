//! Finds the client address and identities behind a session id for `paddock history`, in the records of all ensemble members.
//!
//! Over HTTP, these details appear only in an authorized history response. Local commands ask through a file in the data directory.

use std::sync::{Arc, Weak, mpsc};
use std::{io, thread};

use paddock_http::blocking;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Services, members};
use crate::history::records::{Author, WriterLine, Writers, to_json};
use crate::history::writers;
use crate::net::peers::NoAnswer;
use crate::server::disk::request_bell::await_request;
use crate::storage::snapshot_request::WRITERS;
use crate::tree::acl::Identity;

/// Looks up the client address and identities that this server recorded for each session. Falls back to the session's open connection.
pub(super) fn own(services: &Services, sessions: &[String]) -> Value {
    let found = writers::find(&services.settings.storage.data_dir, sessions);
    let error = found.as_ref().err().map(ToString::to_string);
    let mut lines = found.unwrap_or_default();
    let is_recorded = services.settings.logs.writers_bytes_max > 0;
    let missing: Vec<_> = sessions.iter().filter(|session| is_recorded && lines.iter().all(|line| line.session != **session)).collect();
    for connection in if missing.is_empty() { Vec::new() } else { services.node.table.all() } {
        if let Some(session) = connection.session().map(|session| session.id().to_string()).filter(|session| missing.contains(&session)) {
            let label = |identity: &Identity| format!("{}:{}", identity.scheme, services.context.settings.auth.public_name(identity));
            let identities: Vec<_> = connection.identities().iter().rev().map(label).collect();
            let who = Author { identities, address: connection.address().to_string(), member: None };
            lines.push(WriterLine { session, time: Some(0), xid: None, who });
        }
    }
    to_json(&Writers { lines: writers::bounded(lines), notes: Vec::new(), error })
}

/// Asks all servers for the client address and identities of each session. Adds a note for each server that could not provide them.
pub(super) async fn of_ensemble(services: Arc<Services>, sessions: Vec<String>) -> Writers {
    let mut all = Writers::default();
    if sessions.is_empty() {
        return all;
    }
    let mut answers = members::ask_others(&services, &json!({"ask": "writers", "sessions": sessions})).await;
    let own_id = services.settings.ensemble.server_id;
    let is_member = services.node.ensemble.is_some();
    answers.insert(0, (own_id, Ok(blocking(move || own(&services, &sessions)).await)));
    for (id, answer) in answers {
        let answer = answer.map(|answer| Writers::deserialize(&answer).unwrap_or_default());
        let why = match &answer {
            Ok(answer) => answer.error.as_deref(),
            Err(NoAnswer::Unsupported) => Some("it runs ZooKeeper, which does not record client identities"),
            Err(NoAnswer::Unreachable | NoAnswer::Late) => Some("it does not answer; run the command again, or on its host"),
        };
        all.notes.extend(why.map(|why| format!("member {id} cannot identify its clients: {why}")));
        for mut line in answer.into_iter().flat_map(|answer| answer.lines) {
            line.who.member = is_member.then_some(id);
            all.lines.push(line);
        }
    }
    all
}

/// Opens the file that maps sessions to clients, and starts the thread that answers local `paddock history` commands. Must be called before
/// clients are served, so that no session is missed.
pub(super) fn start(services: &Arc<Services>) -> io::Result<()> {
    services.node.audit.open_writers(&services.settings);
    let weak: Weak<Services> = Arc::downgrade(services);
    // Keep `services` alive until shutdown. Nothing else owns it on a standalone server without an HTTP port.
    let held = Arc::clone(services);
    tokio::spawn(async move {
        std::future::pending::<()>().await;
        drop(held);
    });
    let mut has_failed = false;
    let run = move || loop {
        await_request(std::mem::take(&mut has_failed));
        let Some(services) = weak.upgrade() else { return };
        let ask = |question: &[u8]| {
            let (sender, answer) = mpsc::channel();
            let asked = of_ensemble(Arc::clone(&services), serde_json::from_slice(question).unwrap_or_default());
            services.clients.spawn(async move { sender.send(to_json(&asked.await).to_string()) });
            answer.recv().unwrap_or_default()
        };
        if let Err(error) = WRITERS.answer_each(services.snapshots.fs.as_ref(), services.snapshots.directories.snap_dir(), &ask) {
            has_failed = true;
            tracing::warn!(%error, "cannot answer a request from `paddock history` for client identities; check the data directory");
        }
    };
    let answering = thread::Builder::new().name("writer requests".to_owned()).spawn(run)?;
    services.snapshots.request_bell.add(answering.thread());
    Ok(())
}
