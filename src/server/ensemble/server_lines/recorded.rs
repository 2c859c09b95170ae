//! Compares the `server.N` lines with the membership that wrote the data, and explains the wait if they cannot lead without consent.
//!
//! Zab enforces the rule (`zab/membership_record.rs`). A server without other voters is checked earlier, because its startup would already
//! change the data as if no other replica existed. Such a server is *isolated*: it loads its data as a member of the recorded ensemble,
//! but connects to nobody. It restarts once an operator has consented.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use crate::config::{Config, Members};
use crate::console::quoting::quoted;
use crate::findings::{self, Code};
use crate::ids::Epoch;
use crate::replica::{self, Input, READER};
use crate::server::ensemble::{join, waiting};
use crate::server::node::Node;
use crate::storage::directory::VERSION_DIR;
use crate::storage::membership_file::{self, MembershipFile};
use crate::storage::waiting_note::WaitingNote;
use crate::storage::{FileSystem, RealFileSystem, epoch_file, inventory};
use crate::zab::{self, Configuration, MembershipRecord, MembershipWait, QuorumVerifier};

const POLL: Duration = Duration::from_millis(200);

pub(in crate::server::ensemble) fn read(fs: &dyn FileSystem, snap_dir: &Path) -> Option<MembershipRecord> {
    let MembershipFile { epoch, own, lines } = membership_file::read(fs, snap_dir)?;
    Some(MembershipRecord { own, epoch, configuration: (READER.parse)(&lines)? })
}

/// Whether an operator has recorded the configured voters, or has deleted the record. An unmounted directory is no consent.
fn has_consent(snap_dir: &Path, wait: &MembershipWait) -> bool {
    let is_deleted = snap_dir.join(membership_file::NAME).try_exists().is_ok_and(|exists| !exists);
    let is_replaced = || read(&RealFileSystem, snap_dir).is_some_and(|record| record.configuration.verifier == wait.configured);
    (is_deleted && snap_dir.join(inventory::LOCK).exists()) || is_replaced()
}

/// Ends a member's wait if an operator has consented.
pub(in crate::server::ensemble) fn pass_on_consent(node: &Node, snap_dir: &Path) {
    let wait = node.view_replica(|replica| replica.ordering().membership_wait());
    if wait.is_some_and(|wait| has_consent(snap_dir, &wait)) {
        tracing::warn!("an operator has accepted the configured membership");
        node.submit(vec![Input::Zab(zab::Input::AcceptMembership)]);
    }
}

/// What a server without other voters would say instead of serving with these settings.
pub(crate) fn startup_warning(settings: &Config, config_file: &Path) -> Option<String> {
    let IsolatedStart { wait, is_standalone } = IsolatedStart::check(&mut settings.clone())?;
    Some(advice(&wait, is_standalone, &quoted(&config_file.to_string_lossy())).line)
}

/// Says why a quorum of the configured voters would not be enough for the next election, or what [`startup_warning`] says.
pub(crate) fn election_warning(settings: &Config, config_file: &Path) -> Option<String> {
    let ensemble = &settings.ensemble;
    // With reconfiguration, the log may override the lines.
    if !ensemble.is_member || ensemble.reconfig_enabled || join::is_only_voter(settings) {
        return startup_warning(settings, config_file);
    }
    let (lines, record) = read_current(settings).filter(|(lines, _)| lines.verifier.is_participant(join::server_id(settings)))?;
    let recorded = &record.configuration.verifier;
    let configured = &lines.verifier;
    let voters = configured.participants();
    if let Some(wait) = MembershipWait::of(recorded, configured, &(&voters | &lines.observers)) {
        let note = advice(&wait, false, &quoted(&config_file.to_string_lossy()));
        return Some(format!("unless a leader already runs with these lines, {}", note.line));
    }
    let mut sets = voters.iter().map(|&absent| &voters - &BTreeSet::from([absent])).chain([voters.clone()]);
    sets.any(|supporters| configured.contains_quorum(&supporters) && recorded.has_quorum_without(&supporters)).then(|| {
        format!(
            "this server's data was written by {recorded}, but its configuration lists {configured}, so a quorum may not be enough for \
             the next election. Start all listed servers with the same lines"
        )
    })
}

/// The configured lines, and the record unless it is obsolete.
fn read_current(settings: &Config) -> Option<(Configuration, MembershipRecord)> {
    let snap_dir = settings.storage.data_dir.join(VERSION_DIR);
    let current_epoch = Epoch(epoch_file::read(&RealFileSystem, &snap_dir, epoch_file::CURRENT_EPOCH).ok().flatten().unwrap_or(0));
    let lines = replica::configuration(&settings.ensemble.members, settings.ensemble.config_version);
    let record = read(&RealFileSystem, &snap_dir).filter(|record| record.is_current(current_epoch, &lines))?;
    Some((lines, record))
}

/// A server without other voters that must not serve.
pub(in crate::server) struct IsolatedStart {
    wait: MembershipWait,
    is_standalone: bool,
}

impl IsolatedStart {
    /// Turns `settings` into those of a member of the recorded ensemble, if the server must be isolated.
    pub(in crate::server) fn check(settings: &mut Config) -> Option<Self> {
        let is_standalone = !settings.ensemble.is_member;
        // With reconfiguration, the log may name further voters, so only Zab can decide.
        let is_sole_voter = !is_standalone && join::is_only_voter(settings) && !settings.ensemble.reconfig_enabled;
        let data_dir = &settings.storage.data_dir;
        let has_myid = !data_dir.join(inventory::MYID).try_exists().is_ok_and(|exists| !exists);
        if !((is_standalone && has_myid) || is_sole_voter) {
            return None;
        }
        let (lines, record) = read_current(settings)?;
        let own = if is_standalone { record.own } else { join::server_id(settings) };
        let configured = if is_standalone { QuorumVerifier::majority([own]) } else { lines.verifier };
        let wait = MembershipWait::of(&record.configuration.verifier, &configured, &[own].into())?;
        let ensemble = &mut settings.ensemble;
        (ensemble.members, ensemble.config_version) = Members::parse(&record.configuration.text).ok()?;
        ensemble.is_member = true;
        ensemble.server_id = own.0;
        ensemble.reconfig_enabled = false;
        Some(Self { wait, is_standalone })
    }

    /// Reports the wait, and starts the thread that restarts the server after an operator has consented.
    pub(in crate::server) fn watch(&self, node: Arc<Node>, data_dir: PathBuf) -> io::Result<()> {
        let note = advice(&self.wait, self.is_standalone, &node.repairs.config_argument());
        tracing::warn!("{}", note.line);
        waiting::publish(&data_dir, Some(&note));
        node.ensemble.iter().for_each(|ensemble| _ = ensemble.isolation.set(note.line.clone()));
        let wait = self.wait.clone();
        let run = move || {
            while !node.is_stopping() {
                findings::set(Code::NotVoting, "", Some(note.line.clone()));
                if has_consent(&data_dir.join(VERSION_DIR), &wait) {
                    waiting::publish(&data_dir, None);
                    node.repairs.start_with_membership();
                }
                thread::sleep(POLL);
            }
        };
        thread::Builder::new().name("recovery watch".to_owned()).spawn(run).map(drop)
    }
}

/// Names both memberships, and the ways forward.
pub(in crate::server::ensemble) fn advice(wait: &MembershipWait, is_standalone: bool, config_argument: &str) -> WaitingNote {
    let MembershipWait { recorded, configured, absent } = wait;
    let now = if is_standalone { "makes it a standalone server".to_owned() } else { format!("lists {configured}") };
    let missing = Vec::from_iter(absent.intersection(&configured.participants()).copied());
    let start =
        if missing.is_empty() { String::new() } else { format!(", or start {} with the same lines", waiting::name_members(&missing)) };
    let text = format!(
        "this server does not serve: its data belongs to an ensemble with {recorded}, but its configuration {now}. With the old lines, {} \
         could form a quorum without this server and grant the same locks, and may have newer writes. Restore the server.N lines and \
         restart{start}. If the change is intended, keep the removed servers stopped, and run `paddock repair --config {config_argument} \
         --accept-membership` on each remaining server.",
        waiting::name_members(&Vec::from_iter(absent.iter().copied()))
    );
    WaitingNote { is_membership_change: true, ..WaitingNote::new(text, None) }
}
