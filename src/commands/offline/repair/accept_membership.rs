//! `paddock repair --accept-membership`: lets a server lead with its configured voters, although other voters wrote its data.
//!
//! The command only replaces the record of those voters, so the server may be running, and the decision survives a restart. The new record
//! protects against any further change of the lines.

use std::collections::BTreeSet;
use std::path::Path;

use super::RepairReport;
use super::diagnosis::{FileAction, RepairStep};
use super::new_ensemble::{accepts_connections, names};
use crate::commands::offline::failure::{OK, ToolError};
use crate::commands::server_files::ServerFiles;
use crate::config::{Config, EnsembleSettings, Member, MemberAddress, Members};
use crate::ids::ServerId;
use crate::replica::configuration;
use crate::storage::FileSystem;
use crate::storage::membership_file::{self, MembershipFile};

pub(super) fn run(
    fs: &dyn FileSystem,
    Config { storage, ensemble, .. }: &Config,
    report: &mut RepairReport<'_, '_>,
) -> Result<u8, ToolError> {
    let snap_dir = ServerFiles::open_for_diagnosis(&storage.data_dir, Some(&storage.data_log_dir))?.options().snap_dir;
    let path = snap_dir.join(membership_file::NAME);
    let Some(((members, _), file)) = membership_file::read(fs, &snap_dir).and_then(|file| Some((Members::parse(&file.lines).ok()?, file)))
    else {
        membership_file::remove(fs, &snap_dir)?;
        report.finish(true, "This server needs no consent, because its data names no other voters.", None)?;
        return Ok(OK);
    };
    let recorded = configuration(&members, 0).verifier;
    let configured = ensemble.is_member.then(|| configuration(&ensemble.members, ensemble.config_version));
    if configured.as_ref().is_some_and(|configured| configured.verifier == recorded) {
        let text = "Nothing was changed, because the configuration lists the voters that this server has recorded. If the server runs \
                    with other lines, restart it.";
        report.finish(true, text, None)?;
        return Ok(OK);
    }
    refuse_running_quorum(&members, file.own, ensemble, &path)?;
    let now = configured.as_ref().map_or_else(|| "as a standalone server".to_owned(), |configured| format!("with {}", configured.verifier));
    let step = RepairStep {
        problem: format!("this server's data belongs to an ensemble with {recorded}"),
        remedy: format!("the server continues {now}"),
        loss: Some("any write that only the removed servers have".to_owned()),
        is_optional: false,
        action: FileAction::Create(path),
    };
    report.step(&step, "Keep the removed servers stopped, because they can form a second ensemble.")?;
    let own = ServerId(ensemble.server_id);
    match configured {
        Some(configured) => membership_file::store(fs, &snap_dir, &MembershipFile { own, lines: configured.text, ..file })?,
        None => drop(membership_file::remove(fs, &snap_dir)?),
    }
    report.done();
    report.finish(true, "The decision is recorded. Run this command on every other remaining server too.", None)?;
    Ok(OK)
}

/// Fails if removed voters run and are a quorum of the `recorded` members. A voter that has only a new ID or a new address is not removed.
fn refuse_running_quorum(recorded: &Members, own: ServerId, ensemble: &EnsembleSettings, record: &Path) -> Result<(), ToolError> {
    let is_same = |one: &MemberAddress, other: &MemberAddress| one.host == other.host && one.election_port == other.election_port;
    let addresses = || ensemble.members.servers.values().flat_map(|member| &member.addresses);
    let is_kept = |sid: ServerId, member: &Member| {
        let has_address = member.addresses.iter().any(|old| addresses().any(|new| is_same(old, new)));
        sid == own || (ensemble.is_member && (has_address || ensemble.members.servers.contains_key(&sid)))
    };
    let removed = recorded.servers.iter().filter(|(sid, member)| !is_kept(**sid, member));
    let running: BTreeSet<ServerId> = removed.filter(|(_, member)| accepts_connections(member)).map(|(sid, _)| *sid).collect();
    if !configuration(recorded, 0).verifier.contains_quorum(&running) {
        return Ok(());
    }
    Err(ToolError::Unfit(format!(
        "nothing was changed, because a quorum of the old ensemble is still running ({}), so both sides would accept writes. Restore the \
         server.N lines, or stop those servers first. If this data is only a copy, or only a proxy answers, delete {}",
        names(&running),
        record.display()
    )))
}
