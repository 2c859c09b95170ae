//! `paddock repair --force-new-ensemble`: makes a stopped survivor the only member after most hosts are permanently lost.
//!
//! The command raises `acceptedEpoch` and stores a loss record like any other recovery (`zab/eligibility/data_loss.rs`), and rewrites the
//! server lines. It does that last, so that an interrupted command cannot leave a sole voter that reuses zxids.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::diagnosis::{self, Diagnosis, FileAction, RepairStep};
use super::{FileEditor, RepairReport, refusal};
use crate::commands::offline::args::RepairArguments;
use crate::commands::offline::failure::{CORRUPT, OK, ToolError};
use crate::config::{EnsembleSettings, Member, Members, Role, with_dynamic_file};
use crate::console::identity::as_caller;
use crate::console::quoting::quoted;
use crate::console::{guarded, new_file};
use crate::ids::{Epoch, ServerId, Zxid};
use crate::storage::epoch_file::{ACCEPTED_EPOCH, CURRENT_EPOCH, Epochs};
use crate::storage::{FileSystem, IoContext, StorageError, loss_record, lost_members, membership_file, restored_epoch, whole_file};
use crate::tree::path::CONFIG;
use crate::zab::data_loss::epoch_after_loss;

/// How long a member may take to accept a connection. This allows for one lost packet.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);
const CONFIG_BYTES_MAX: usize = 1 << 20;

pub(super) fn run(
    fs: &dyn FileSystem,
    ensemble: &EnsembleSettings,
    arguments: &RepairArguments,
    change: &mut FileEditor<'_>,
    report: &mut RepairReport<'_, '_>,
) -> Result<u8, ToolError> {
    let own = ServerId(ensemble.server_id);
    let Some((file, member)) = ensemble.config_file.as_ref().zip(ensemble.members.servers.get(&own)) else {
        let text = "--force-new-ensemble is for a member of an ensemble, but this configuration has no server.N lines that make it one";
        return Err(ToolError::Arguments(text.to_owned()));
    };
    // Without the file, the command would try the default port without TLS.
    let status_command = format!("paddock status --config {}", quoted(&file.to_string_lossy()));
    let mut members = ensemble.members.clone();
    let mut absent = absent_members(&members, own, &status_command)?;
    let last = match diagnosis::diagnose(fs, change.place)? {
        Diagnosis::Intact(found) => {
            // Also check the membership in the config znode, because a generated or read-only configuration file misses reconfigurations.
            let logged = found.tree.get(CONFIG).and_then(|znode| Members::parse(&znode.data()?).ok());
            if let Some((newer, _)) = logged.filter(|(_, version)| ensemble.reconfig_enabled && *version > ensemble.config_version) {
                absent.extend(absent_members(&newer, own, &status_command)?);
                members.servers.extend(newer.servers);
            }
            found.report.last_zxid
        }
        Diagnosis::Salvageable(_, last) => last,
        _ => {
            return Err(ToolError::Unfit(
                "this server's files need a repair first: run the command without --force-new-ensemble".to_owned(),
            ));
        }
    };
    if last == Zxid::ZERO {
        return Err(ToolError::Unfit("this server has no data. Run the command on another survivor, or restore a backup".to_owned()));
    }
    let others: BTreeSet<ServerId> = members.servers.into_keys().filter(|&sid| sid != own).collect();
    let snap_dir = &change.place.options.snap_dir;
    let epochs = Epochs::read(fs, snap_dir, last)?;
    let known = epochs.accepted.unwrap_or_default().max(last.epoch());
    let epoch = epoch_after_loss(known, restored_epoch::of_clock(crate::times::now_ms())).max(known);
    let step = RepairStep {
        problem: format!("the ensemble has no quorum without {}, which cannot be reached", names(&absent)),
        remedy: format!("{} is rewritten with server {own} as the only member, and all sessions end", file.display()),
        loss: Some(format!("any write after transaction {last}, the last one on this server")),
        is_optional: false,
        action: FileAction::WriteEpoch { name: ACCEPTED_EPOCH, epoch: epoch.0 },
    };
    report.step(&step, "If several servers have survived, continue only on the one with the highest transaction.")?;
    if let Some(refusal) = refusal(arguments, true, report)? {
        report.finish(false, refusal, None)?;
        return Ok(CORRUPT);
    }
    let (file, text) = save_config(fs, file, change)?;
    if epochs.current.is_none() {
        change.apply(fs, &FileAction::WriteEpoch { name: CURRENT_EPOCH, epoch: last.epoch().0 })?;
    }
    lost_members::store(fs, snap_dir, &(&others | &lost_members::read(fs, snap_dir)))?;
    loss_record::store(fs, snap_dir, Some(epoch.zxid().max(last)))?;
    change.apply(fs, &step.action)?;
    membership_file::remove(fs, snap_dir)?;
    let alone = Members { servers: [(own, Member { role: Role::Participant, ..member.clone() })].into(), ..Members::default() };
    as_caller(|| write_members(fs, &file, &text, &alone, ensemble.reconfig_enabled.then_some(epoch)))?;
    report.done();
    print_next_steps(ensemble, &others, &change.copies()?, &status_command, report)?;
    Ok(OK)
}

/// Keeps a copy of the configuration file, and returns its real path and content. This uses the permissions of the caller, who named the
/// file, because the server's user often cannot write it.
fn save_config(fs: &dyn FileSystem, file: &Path, change: &mut FileEditor<'_>) -> Result<(PathBuf, Vec<u8>), ToolError> {
    let file = as_caller(|| guarded::canonicalize(file)).context("look for", file)?;
    let text = as_caller(|| whole_file::read(fs, &file, CONFIG_BYTES_MAX))?;
    // Prove that the file is writable before any data changes.
    as_caller(|| whole_file::write_like(fs, &file, &text, &file))
        .map_err(|error| ToolError::Unfit(format!("nothing was changed: {error}. Use a writable copy of the configuration file")))?;
    let copy = change.target(&file)?;
    change.copy(&file).or_else(|_| as_caller(|| new_file::write(&copy, &text, 0o600)).context("copy", &file))?;
    Ok((file, text))
}

fn print_next_steps(
    ensemble: &EnsembleSettings,
    others: &BTreeSet<ServerId>,
    copies: &Path,
    status_command: &str,
    report: &mut RepairReport<'_, '_>,
) -> std::io::Result<()> {
    let growth = match ensemble.reconfig_enabled {
        true => "start each with this server's line and its own, and add it with `reconfig -add`",
        false => "write all server lines into each zoo.cfg, restart this server, and then start the new servers",
    };
    report.say("Next steps:")?;
    report.say(&format!("1. Keep {} off until their data is removed, because they can form a second ensemble.", names(others)))?;
    report.say(&format!("2. Start this server, and check that `{status_command}` prints `Mode: leader`."))?;
    report.say(&format!("3. Add empty servers with new IDs: {growth}."))?;
    report.finish(true, &format!("This server is now the only member. The original files are in {}.", copies.display()), Some(copies))
}

pub(super) fn names(servers: &BTreeSet<ServerId>) -> String {
    let ids: Vec<String> = servers.iter().map(ServerId::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "server" } else { "servers" }, ids.join(", "))
}

pub(super) fn accepts_connections(member: &Member) -> bool {
    member.addresses.iter().any(|address| paddock_dial::connect(&address.host, address.election_port, CONNECT_LIMIT).is_ok())
}

/// Returns the other members whose election port accepts no connection, or fails if the remaining members are a quorum.
fn absent_members(members: &Members, own: ServerId, status_command: &str) -> Result<BTreeSet<ServerId>, ToolError> {
    let is_available = |sid: &ServerId| *sid == own || accepts_connections(&members.servers[sid]);
    let (available, absent): (BTreeSet<ServerId>, BTreeSet<ServerId>) = members.servers.keys().copied().partition(is_available);
    if crate::replica::configuration(members, 0).verifier.contains_quorum(&available) {
        return Err(ToolError::Unfit(format!(
            "nothing was changed, because this server and the reachable members are a quorum ({}). Start this server, and run \
             `{status_command}` if it does not serve",
            names(&available)
        )));
    }
    Ok(absent)
}

/// Replaces the server lines of the configuration `file`, whose content is `text`.
///
/// With reconfiguration, a server adopts any configuration with a higher version from a peer. The lines therefore go into a dynamic file
/// with a version from `dynamic_epoch`, which no lost host can have reached.
fn write_members(
    fs: &dyn FileSystem,
    file: &Path,
    text: &[u8],
    members: &Members,
    dynamic_epoch: Option<Epoch>,
) -> Result<(), StorageError> {
    let server_lines: String = members.text(0).split_inclusive('\n').filter(|line| line.starts_with("server.")).collect();
    let dynamic_file = file.with_added_extension(format!("dynamic.{:x}", dynamic_epoch.unwrap_or_default().zxid().0));
    let rewritten = with_dynamic_file(text, &dynamic_file.display().to_string(), None);
    let mut lines: Vec<&[u8]> = rewritten.split_inclusive(|&byte| byte == b'\n').collect();
    if dynamic_epoch.is_some() {
        whole_file::write_like(fs, &dynamic_file, server_lines.as_bytes(), file)?;
    } else {
        // The last line names the dynamic file.
        lines.pop();
        lines.push(server_lines.as_bytes());
    }
    // A standalone server would ignore the raised epoch.
    lines.retain(|line| !line.starts_with(b"standaloneEnabled="));
    lines.push(b"standaloneEnabled=false\n");
    whole_file::write_like(fs, file, &lines.concat(), file)
}
