//! Tells operators why a recovering or diverged server does not vote, and picks up a forced recovery (`paddock repair --give-up`).

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use super::server_lines::recorded;
use crate::admin::view::WaitingView;
use crate::ids::{ServerId, Zxid};
use crate::replica::{Input, Replica};
use crate::server::clock::until_next;
use crate::server::node::Node;
use crate::storage::directory::{ACCEPT_LOSS_NAME, KEEPS_HISTORY, MARKER_NAME, VERSION_DIR, WAITING_NAME};
use crate::storage::waiting_note::{WAITING_LOSS_NAME, WaitingNote};
use crate::storage::{RealFileSystem, divergence, ran_alone, remove_if_there};
use crate::zab::{self, LossEstimate, ReadableCopy, RecoveryCause, RestoreWait, ServerState};

/// Polling intervals of the thread that reports why this server does not vote: without a leader, and with one.
const POLL: Duration = Duration::from_millis(100);
const SERVING_POLL: Duration = Duration::from_secs(1);
/// The [`WaitingView::reason`] of a server with diverged data.
const DIVERGED: &str = "other_history";
/// The [`WaitingView::reason`] of a server whose lines differ too much from the recorded membership.
const MEMBERSHIP: &str = "membership";

/// Explains to operators why this server does not vote; `None` if it does.
pub(in crate::server) fn view(node: &Node, config_argument: &str) -> Option<WaitingView> {
    if let Some(text) = node.ensemble.as_ref().and_then(|ensemble| ensemble.isolation.get()) {
        return Some(WaitingView { reason: MEMBERSHIP, text: text.clone() });
    }
    node.view_replica(|replica| explain(replica, config_argument)).map(|(reason, note)| WaitingView { reason, text: note.line })
}

/// Returns the [`WaitingView::reason`] and the explanation. Runs under the replica lock, so it must not use a file.
fn explain(replica: &Replica, config_argument: &str) -> Option<(&'static str, WaitingNote)> {
    let membership = || replica.ordering().membership_wait().map(|wait| (MEMBERSHIP, recorded::advice(&wait, false, config_argument)));
    explain_data(replica, config_argument).or_else(membership)
}

/// Explains a wait for which this server's data is the reason.
fn explain_data(replica: &Replica, config_argument: &str) -> Option<(&'static str, WaitingNote)> {
    if let silent @ [_, ..] = replica.ordering().silent_running_voters() {
        return Some(("empty", first_start_advice(silent, config_argument)));
    }
    let awaited = replica.ordering().voters_awaited()?;
    let estimate = replica.ordering().loss_estimate();
    let loss = forced_loss(&estimate, replica.ordering().own_id(), &awaited);
    let accept_loss = format!("`paddock repair --config {config_argument} --give-up`");
    if replica.ordering().has_pending_restore() && replica.ordering().state() == ServerState::Following {
        let text = "this member has no vote yet: it was restored, and is now copying the leader's data. This needs no command";
        return Some(("lost", WaitingNote::new(text.to_owned(), None)));
    }
    if let Some(wait) = replica.ordering().restore_wait() {
        return Some(("lost", restore_advice(wait, &estimate, &accept_loss, loss)));
    }
    let (reason, why) = match replica.ordering().recovery_cause()? {
        RecoveryCause::Empty => ("empty", "it has no data, though the ensemble has a history".to_owned()),
        RecoveryCause::Restored => {
            let why = format!(
                "it was restored to transaction {}. The restore takes effect when a majority runs with the same restore. Without that \
                 majority, the data of any member that was not restored replaces it",
                estimate.own
            );
            // Forcing the recovery would not help, and `restore_advice` follows if the wait lasts.
            if replica.ordering().restore_record().is_some_and(|record| !record.is_rollback) {
                return Some(("lost", WaitingNote::new(format!("this member has no vote: {why}"), None)));
            }
            ("lost", why)
        }
        RecoveryCause::Lost if awaited.is_empty() && estimate.best.or(estimate.hidden).is_none() => {
            let text = "this member has no vote: it has no database. It will copy the leader's data. If no member has any and \
                        db.autocreate=false, create the empty file `initialize` in the dataDir of each, and start them again";
            return Some(("lost", WaitingNote::new(text.to_owned(), None)));
        }
        RecoveryCause::Lost => ("lost", "it has no database".to_owned()),
        RecoveryCause::Corrupt if replica.ordering().has_intact_copy() => {
            ("damaged", format!("its files were copied from a running or killed server, and end with transaction {}", estimate.own))
        }
        RecoveryCause::Corrupt => ("damaged", format!("its files are incomplete, and can be read up to transaction {}", estimate.own)),
        RecoveryCause::DigestMismatch => {
            let seconds = (replica.ordering().timing().count_limit_ms() as u64).div_ceil(1000);
            let text = format!(
                "this member does not serve: the digest of its tree differs. The members compare their trees as soon as a quorum runs, and \
                 wait {seconds} s at most for the others. Recovery is automatic and needs no command"
            );
            return Some(("differs", WaitingNote::new(text, None)));
        }
        RecoveryCause::Diverged => {
            let ordering = replica.ordering();
            let remedy = if ordering.membership().counts(ordering.own_id()) {
                "stop the others, back up and then empty their data directories except for myid, and start them"
            } else {
                "copy it to the voters, since this member cannot be the leader: stop all members, delete version-2/paddock.diverged here, \
                 back up the data directories of the others, replace them with copies of this member's, except for myid, and start \
                 all members"
            };
            let text = format!(
                "this member has no vote: the other members have another history, as after a restore or after most disks were lost. Its data \
                 has diverged, and a restart does not change that. If this member's data is correct, {remedy}. If the data of the others is \
                 correct, run {accept_loss} here."
            );
            let loss = format!("all writes of this member, up to transaction {}; its files are kept", estimate.own);
            return Some((DIVERGED, WaitingNote::new(text, Some(loss))));
        }
    };
    let (advice, loss) = recovery_advice(&awaited, &estimate, &accept_loss, loss);
    Some((reason, WaitingNote::new(format!("this member has no vote: {why}. {advice}"), loss)))
}

/// Names the ways forward for a member whose restore could discard the writes of other voters.
fn restore_advice(wait: &RestoreWait, estimate: &LossEstimate, accept_loss: &str, loss: String) -> WaitingNote {
    let restored = estimate.own;
    let start = format!("this member has no vote: it was restored to transaction {restored}");
    let Some(&newer) = wait.newer.first() else {
        let members = name_members(&wait.silent);
        let text = format!(
            "{start}, and waits for a vote from {members}, which may have newer writes. To keep those writes, start {members}, or check \
             DNS, firewalls and TLS in both directions. If they are lost, or to discard them, restore a majority of the members again with \
             `--to-zxid {restored} --rollback`."
        );
        return WaitingNote::new(text, None);
    };
    let start = format!(
        "{start}, but member {newer} has newer writes. To roll back, repeat the restore with --rollback on a majority of the members. To \
         keep the newer writes"
    );
    match estimate.best {
        Some((_, last)) if last > restored => WaitingNote::new(format!("{start}, run {accept_loss}."), Some(loss)),
        // The voter cannot become the leader, because it has no weight or cannot read those writes.
        _ => WaitingNote::new(format!("{start}, repair member {newer} if necessary, back it up, and restore that backup."), None),
    }
}

/// Names both ways forward for an empty member that waits for running voters.
fn first_start_advice(silent: &[ServerId], config_argument: &str) -> WaitingNote {
    let members = name_members(silent);
    let text = format!(
        "this member has no data, and waits for a vote from {members}, whose election port accepts connections and which may have the \
         ensemble's data. Wait until the data is loaded, or check DNS, firewalls and TLS in both directions. If this is a new ensemble and \
         only a proxy answers, run `paddock initialize {config_argument}` on each running member."
    );
    WaitingNote { is_first_start: true, ..WaitingNote::new(text, None) }
}

pub(super) fn name_members(sids: &[ServerId]) -> String {
    let ids = sids.iter().map(ServerId::to_string).collect::<Vec<_>>().join(", ");
    if sids.len() == 1 { format!("member {ids}") } else { format!("members {ids}") }
}

/// What `repair --give-up` may discard. The operator consents to this text, so it must never understate the loss.
fn forced_loss(estimate: &LossEstimate, own: ServerId, awaited: &[ServerId]) -> String {
    // An intact voter keeps proposing a candidate that has since stopped or lost its data. That vote hides how much the voter itself has.
    if let Some((sid, last)) = estimate.best.filter(|&(sid, last)| awaited.contains(&sid) || (sid == own && last > estimate.own)) {
        return format!("any write that no running member has, even before transaction {last}, the last that member {sid} had");
    }
    let (best, last) = estimate.best.map_or(("no member".to_owned(), Zxid::ZERO), |(sid, last)| (format!("member {sid}"), last));
    format!("any write after transaction {last}, the last on the most up-to-date replica ({best})")
}

/// Returns the advice, and the possible loss if the advice offers to force recovery.
fn recovery_advice(awaited: &[ServerId], estimate: &LossEstimate, accept_loss: &str, loss: String) -> (String, Option<String>) {
    if !awaited.is_empty() {
        let members = name_members(awaited);
        let advice = format!(
            "It waits for {members}, which may have acknowledged writes. The wait ends when all voters run, or a quorum that has its data. \
             If they cannot be recovered, run {accept_loss}."
        );
        return (advice, Some(loss));
    }
    let Some((sid, hidden)) = estimate.hidden else {
        return ("It copies the data from a leader, or becomes the leader if it has the most up-to-date copy".to_owned(), None);
    };
    let extent = if hidden == ReadableCopy::UNKNOWN { "later transactions".to_owned() } else { format!("transactions up to {hidden}") };
    let advice = format!(
        "The files of member {sid} are damaged or not mounted, and may hold {extent}, which no member can read. The wait ends when they are \
         mounted or repaired, and that member is started again. Otherwise run {accept_loss}."
    );
    (advice, Some(loss))
}

/// Whether an operator has forced recovery with `paddock repair --give-up`, which writes the file `accept_loss`. If the command ran before
/// this server's data was found to have diverged, it does not count as consent to discard that data.
fn is_recovery_forced(accept_loss: &Path, reason: &str) -> bool {
    crate::console::guarded::read_to_string(accept_loss).is_ok_and(|text| reason != DIVERGED || text.trim() != KEEPS_HISTORY)
}

/// Writes or removes the files that explain the wait. The loss is written first, so that a reader of the line finds it.
pub(in crate::server) fn publish(data_dir: &Path, note: Option<&WaitingNote>) {
    let line = note.map(|note| format!("{}\n", note.line).into_bytes());
    for (name, content) in [(WAITING_LOSS_NAME, note.and_then(WaitingNote::loss_record)), (WAITING_NAME, line)] {
        // Ignore write errors: recovery must continue on a read-only disk, and the text is also logged.
        let _ = match content {
            Some(content) => std::fs::write(data_dir.join(name), content),
            None => std::fs::remove_file(data_dir.join(name)),
        };
    }
}

/// Starts the thread that reports why this server does not vote. A tokio task is unsuitable, because file calls can block indefinitely.
pub(crate) fn start(node: Arc<Node>, data_dir: PathBuf) -> io::Result<()> {
    thread::Builder::new().name("recovery watch".to_owned()).spawn(move || watch(&node, &data_dir)).map(drop)
}

/// Publishes why this server does not vote, in a file and in the log, and passes an operator's forced recovery to the replica. If this
/// server's files are corrupt but no other voter has newer data, restarts the server to load their readable part.
fn watch(node: &Node, data_dir: &Path) {
    let config_argument = node.repairs.config_argument();
    let note = data_dir.join(WAITING_NAME);
    let accept_loss = data_dir.join(ACCEPT_LOSS_NAME);
    publish(data_dir, None);
    let snap_dir = data_dir.join(VERSION_DIR);
    let mut has_run_alone = ran_alone::read(&RealFileSystem, &snap_dir).is_some();
    let own = node.view_replica(|replica| replica.ordering().own_id());
    let has_marker = || divergence::is_stored(&RealFileSystem, &snap_dir, own).unwrap_or(true);
    let mut told = None;
    let mut was_missing = false;
    let mut decided = None;
    let mut is_declared_new = false;
    while !node.is_stopping() {
        let (waiting, is_serving) = node.view_replica(|replica| (explain(replica, &config_argument), replica.is_serving()));
        if let Some(last) = node.view_replica(|replica| replica.ordering().accepted_copy()) {
            publish(data_dir, None);
            node.repairs.start_with_copy(data_dir, last);
        }
        // `repair --give-up` acts on the divergence marker, so the advice to run that command must wait until the log thread has stored it.
        let is_unmarked = waiting.as_ref().is_some_and(|(reason, _)| *reason == DIVERGED) && !has_marker();
        if is_unmarked {
            thread::sleep(POLL);
            continue;
        }
        let text = waiting.as_ref().map(|(_, note)| note.line.clone());
        if text != told || was_missing {
            publish(data_dir, waiting.as_ref().map(|(_, note)| note));
        }
        // The log thread removes the file when a recovery seems complete, so wait for one more poll before writing it again.
        was_missing = text.is_some() && !note.exists();
        if text != told {
            match &waiting {
                // Every new member is empty for a moment. If that lasts, the finding `not-voting` warns.
                Some(("empty", note)) => tracing::info!("{}", note.line),
                other => other.iter().for_each(|(_, note)| tracing::warn!("{}", note.line)),
            }
            told = text;
        }
        if is_serving {
            // Forget any forced recovery, so that the operator's consent to data loss does not carry over to a later incident.
            decided = None;
            if std::mem::take(&mut has_run_alone) && !node.view_replica(|replica| replica.ordering().is_only_voter()) {
                let _ = ran_alone::store(&RealFileSystem, &snap_dir, None);
            }
            // On a frozen file system even the removal of a missing file blocks, and a blocked thread keeps the process from exiting.
            if accept_loss.exists() {
                let _ = remove_if_there(&RealFileSystem, data_dir, ACCEPT_LOSS_NAME);
            }
        } else if waiting.as_ref().is_some_and(|(reason, _)| *reason == MEMBERSHIP) {
            recorded::pass_on_consent(node, &snap_dir);
        } else if waiting.as_ref().is_some_and(|(_, note)| note.is_first_start) {
            if data_dir.join(MARKER_NAME).exists() && !std::mem::replace(&mut is_declared_new, true) {
                tracing::warn!("an operator has declared this member new: it no longer waits for silent voters");
                node.submit(vec![Input::Zab(zab::Input::Initialize)]);
            }
        } else if let Some((reason, _)) = waiting.filter(|(reason, _)| is_recovery_forced(&accept_loss, reason)) {
            // Submit each `--give-up` only once. Zab then stops waiting for unreachable servers; a repeat could skip further servers.
            let decision = Some((reason, accept_loss.metadata().and_then(|file| file.modified()).ok()));
            if std::mem::replace(&mut decided, decision) != decision {
                tracing::warn!(file = %accept_loss.display(), "an operator has forced recovery: acknowledged writes may be lost");
                node.submit(vec![Input::Zab(zab::Input::AcceptLoss)]);
            }
        }
        thread::sleep(until_next(if is_serving { SERVING_POLL } else { POLL }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_announced_loss_names_a_limit_only_if_a_running_member_has_that_txn() {
        let (own, other) = (ServerId(1), ServerId(5));
        let has_limit = |best, last, awaited: &[ServerId]| {
            let estimate = LossEstimate { own: Zxid(9), best: Some((best, Zxid(last))), hidden: None };
            forced_loss(&estimate, own, awaited).starts_with("any write after transaction")
        };
        assert!(has_limit(other, 20, &[ServerId(4)]));
        assert!(has_limit(own, 9, &[other]));
        assert!(!has_limit(other, 20, &[other]));
        assert!(!has_limit(own, 20, &[other]));
    }

    #[test]
    fn the_loss_is_published_and_removed_with_the_line() {
        let dir = tempfile::tempdir().expect("a directory");
        let note = WaitingNote { line: "reworded".to_owned(), ..WaitingNote::new("It waits.".to_owned(), Some("one write".to_owned())) };
        publish(dir.path(), Some(&note));
        assert_eq!(WaitingNote::read(dir.path()), Some(note));
        publish(dir.path(), None);
        assert_eq!(dir.path().read_dir().expect("readable").count(), 0);
    }
}
