//! A member without a vote, as operators see it: one sentence for the log, the probes and `paddock status`; and the file that ends the waiting.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::admin::view::WaitingView;
use crate::ids::ServerId;
use crate::replica::{Input, Replica};
use crate::server::node::Node;
use crate::storage::directory::{ACCEPT_LOSS_NAME, WAITING_NAME};
use crate::zab::{self, Doubt, Waiting};

/// Time between two looks while the member does not serve, and while it does.
const POLL: Duration = Duration::from_millis(100);
const SERVING_POLL: Duration = Duration::from_secs(1);

const GIVE_UP: &str = "`paddock repair --config FILE --give-up`";

/// What operators are told.
pub(crate) fn view(Waiting { doubt, awaited }: &Waiting) -> WaitingView {
    let (reason, why) = match doubt {
        Doubt::Empty => ("empty", "it has no data, though the ensemble has a history"),
        Doubt::Lost => ("lost", "it has no database"),
        Doubt::Damaged => ("damaged", "its data is damaged"),
        Doubt::Differs => ("differs", "the digest of its tree differs from that of another member"),
        Doubt::OtherHistory => {
            ("other_history", "the other members have another history, as after a restore or after most disks were lost")
        }
    };
    let ids = awaited.iter().map(ServerId::to_string).collect::<Vec<_>>().join(", ");
    let members = if awaited.len() == 1 { format!("member {ids}") } else { format!("members {ids}") };
    let next = match doubt {
        Doubt::OtherHistory => format!(
            "It stays out and keeps its files. If theirs is the right data, run {GIVE_UP} here; if not, stop them and empty their data directories"
        ),
        _ if awaited.is_empty() => "It waits for the data of a leader that has a quorum without it".to_owned(),
        // The member that still votes may be the wrong one, and would lead after the others have given up.
        Doubt::Differs => format!(
            "It waits for {members}. Start any that is down. If digests differ there too, restart each member that says so: they compare \
             again. Before {GIVE_UP}, check that the members with a vote have the right data"
        ),
        _ => format!("It waits for {members}, which may have acknowledged writes. If that can never end, run {GIVE_UP}"),
    };
    WaitingView { reason, text: format!("this member has no vote: {why}. {next}") }
}

/// Keeps the file of the sentence current, logs its changes, and passes on an operator's decision.
pub(crate) async fn watch(node: Arc<Node>, data_dir: PathBuf) {
    let (note, accept_loss) = (data_dir.join(WAITING_NAME), data_dir.join(ACCEPT_LOSS_NAME));
    let _ = std::fs::remove_file(&note);
    let (mut told, mut has_given_up) = (None, false);
    loop {
        let (waiting, is_serving) = node.view_replica(|replica| (replica.waiting(), replica.is_serving()));
        let text = waiting.map(|waiting| view(&waiting).text);
        if text != told {
            // A disk that takes no writes must not end the waiting; the log has the sentence too.
            let _ = match &text {
                Some(text) => std::fs::write(&note, format!("{text}\n")),
                None => std::fs::remove_file(&note),
            };
            text.iter().for_each(|text| tracing::warn!("{text}"));
            told = text;
        }
        if is_serving {
            // The decision was about this loss, not about a later one.
            has_given_up = false;
            let _ = std::fs::remove_file(&accept_loss);
        } else if told.is_some() && accept_loss.exists() {
            if !std::mem::replace(&mut has_given_up, true) {
                tracing::warn!(file = %accept_loss.display(), "an operator lets this member give up its data: acknowledged writes may be lost");
            }
            node.submit(vec![Input::Zab(zab::Input::GiveUp)]);
        }
        sleep(if is_serving { SERVING_POLL } else { POLL }).await;
    }
}

/// Returns when the member trusts its files. Damaged ones stay as they are until then.
pub(crate) async fn ended(node: &Node) {
    while node.view_replica(Replica::waiting).is_some() {
        sleep(SERVING_POLL).await;
    }
}
