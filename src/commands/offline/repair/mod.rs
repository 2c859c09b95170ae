//! `paddock repair`: diagnoses why a server does not start, and repairs each problem after the operator confirms.
//!
//! `diagnosis` reads the files with the server's own recovery code. Before a file is changed, it is copied to `repair-N` in the data
//! directory. The diagnosis runs again after each change, so its last run proves that the server can start.

mod accept_membership;
mod bits;
mod diagnosis;
mod new_ensemble;
mod stop_waiting;
mod wrong_tree;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use diagnosis::{Diagnosis, FileAction, RepairStep};
use serde_json::{Value, json};

use super::args::RepairArguments;
use super::failure::{CORRUPT, OK, ToolError};
use super::printer::{Printer, json_line, one_line};
use crate::commands::server_files::ServerFiles;
use crate::config::{self, Config};
use crate::console::consent::{self, NoConsent};
use crate::console::{guarded, identity, named_files};
use crate::database::{self, DatabaseSettings, RestoredDatabase};
use crate::storage::directory::{self, check_log_dir, is_of_member};
use crate::storage::epoch_file::{self, ACCEPTED_EPOCH, CURRENT_EPOCH};
use crate::storage::inventory::{self, Treatment};
use crate::storage::{
    Directories, FileSystem, IoContext, LOCK_NAME, MARK_NAME, RealFileSystem, RecoveryOptions, STORE_LINK_NAME, StorageError,
    StoreIdentity, StoreLink, WITNESS_NAME, behind_store, is_of_other_files, kept_files, last_marked, list_logs, list_snapshots,
    loss_record, ran_alone, replacement_marker, snapshot_name,
};

const NO_LOSS: &str = "No acknowledged write is lost.";

/// The directories of a server.
pub(super) struct DataDirectories {
    data_dir: PathBuf,
    data_log_dir: PathBuf,
    options: RecoveryOptions,
    settings: DatabaseSettings,
    /// `paddock.storeDir`, if there is a configuration.
    store_dir: Option<PathBuf>,
    /// Whether another server can supply the data.
    has_other_voters: bool,
    /// Whether `forceSync` is enabled, which is assumed without a configuration.
    is_synced: bool,
}

impl DataDirectories {
    fn new(arguments: &RepairArguments, configured: Option<&Config>) -> Result<Self, ToolError> {
        let open = if arguments.refetch { ServerFiles::open } else { ServerFiles::open_for_diagnosis };
        let files = match (configured, &arguments.data_dir) {
            (Some(Config { storage, .. }), _) => open(&storage.data_dir, Some(&storage.data_log_dir))?,
            (None, Some(dir)) => open(dir, arguments.log_dir.as_deref())?,
            (None, None) => return Err(ToolError::Arguments("a data directory is missing".to_owned())),
        };
        // A replaced log disk has no `version-2` directory. Accept that here, so that the diagnosis can offer a remedy.
        let is_log_needed = configured.is_none() || arguments.refetch;
        let ServerFiles { data_dir, data_log_dir } = if is_log_needed { files.require_log_dir()? } else { files };
        let if_missing = format!("there is no directory {}: check dataLogDir and its mount", data_log_dir.display());
        directory::require(&data_log_dir, if_missing).map_err(ToolError::Arguments)?;
        let is_member = configured.map_or_else(|| is_of_member(&data_dir), |settings| settings.ensemble.is_member);
        let settings = DatabaseSettings {
            is_member,
            digest_enabled: configured.is_none_or(|settings| settings.storage.digest_enabled),
            with_last_zxid: configured.is_none_or(|settings| settings.storage.serialize_last_processed_zxid),
            ..DatabaseSettings::for_tools(false)
        };
        let store_dir = configured.map(|settings| settings.storage.store_dir());
        let options = RecoveryOptions { is_member, ..RecoveryOptions::new(&data_dir, &data_log_dir, false) };
        let has_other_voters = configured.map_or_else(|| ran_with_other_voters(&options.snap_dir), lists_other_voters);
        let is_synced = configured.is_none_or(|settings| settings.storage.force_sync);
        Ok(Self { data_dir, data_log_dir, options, settings, store_dir, has_other_voters, is_synced })
    }

    /// Returns the alternative to a step that loses data, or what is known about a step that is not expected to lose any.
    fn remark(&self, fs: &dyn FileSystem, step: &RepairStep) -> &'static str {
        let log_dir = &self.options.log_dir;
        let knows_end = || matches!((last_marked(fs, log_dir), is_of_other_files(fs, log_dir)), (Ok(Some(_)), Ok(false)));
        match (&step.loss, &step.action) {
            (Some(_), _) if self.has_other_voters => "If the other members are healthy, use --refetch instead, which copies their data.",
            (Some(_), _) => "If a backup or an archive has this data, restore it instead.",
            (None, FileAction::Recover | FileAction::SetStoreAside(_)) if !knows_end() => {
                "Whether the log is complete cannot be checked, because it is a copy or was not written by Paddock."
            }
            (None, _) => NO_LOSS,
        }
    }

    fn inspect(&self, fs: &dyn FileSystem) -> Result<RestoredDatabase, StorageError> {
        database::inspect_either(fs, &self.options, &self.settings, database::Extent::All)
    }

    /// Lists the snapshots, the log files, and the files that record how far the log is synced.
    fn history_files(&self, fs: &dyn FileSystem) -> Result<Vec<PathBuf>, StorageError> {
        let RecoveryOptions { snap_dir, log_dir, .. } = &self.options;
        let snapshots = list_snapshots(fs, snap_dir)?.into_iter().map(|snapshot| snap_dir.join(snapshot.name));
        let logs = list_logs(fs, log_dir)?.into_iter().map(|(_, name)| log_dir.join(name));
        Ok(snapshots.chain(logs).chain(self.mark_files()).collect())
    }

    /// The snapshot directory, and the log directory if it is separate.
    fn directories(&self) -> impl Iterator<Item = &Path> {
        let log_dir = Some(self.options.log_dir.as_path()).filter(|dir| *dir != self.options.snap_dir);
        std::iter::once(self.options.snap_dir.as_path()).chain(log_dir)
    }

    /// Lists the existing files that record how far the log is synced.
    fn mark_files(&self) -> Vec<PathBuf> {
        [WITNESS_NAME, MARK_NAME].iter().map(|name| self.options.log_dir.join(name)).filter(|path| path.exists()).collect()
    }

    /// Fails if a Paddock server is using the files. A running ZooKeeper server cannot be detected.
    fn refuse_running_server(&self, fs: &dyn FileSystem) -> Result<(), ToolError> {
        for dir in self.directories() {
            let lock = dir.join(LOCK_NAME);
            if lock.exists() && fs.lock(&lock).context("lock", &lock)?.is_none() {
                return Err(StorageError::Locked { path: dir.to_owned(), lock }.into());
            }
        }
        Ok(())
    }
}

fn lists_other_voters(Config { ensemble, .. }: &Config) -> bool {
    let mut servers = ensemble.members.servers.iter();
    ensemble.is_member && servers.any(|(id, member)| id.0 != ensemble.server_id && member.role == config::Role::Participant)
}

/// Infers the membership from the epoch files, for a repair without the configuration.
fn ran_with_other_voters(snap_dir: &Path) -> bool {
    let has = |name| snap_dir.join(name).exists();
    (has(ACCEPTED_EPOCH) || has(CURRENT_EPOCH)) && ran_alone::read(&RealFileSystem, snap_dir).is_none()
}

/// Prints the repair's progress line by line, or as one JSON object at the end.
struct RepairReport<'a, 'b> {
    printer: &'a mut Printer<'b>,
    is_json: bool,
    steps: Vec<Value>,
}

impl RepairReport<'_, '_> {
    fn say(&mut self, text: &str) -> io::Result<()> {
        if self.is_json { Ok(()) } else { self.printer.print(&format!("{}\n", one_line(text))) }
    }

    fn step(&mut self, step: &RepairStep, remark: &str) -> io::Result<()> {
        self.steps.push(json!({ "problem": step.problem, "remedy": step.remedy, "loss": step.loss, "isDone": false }));
        self.say(&format!("Problem: {}", step.problem))?;
        self.say(&format!("Remedy: {}.", step.remedy))?;
        if let Some(loss) = &step.loss {
            self.say(&format!("LOST: {loss}."))?;
        }
        self.say(remark)
    }

    /// Marks the last step as completed.
    fn done(&mut self) {
        if let Some(step) = self.steps.last_mut() {
            step["isDone"] = true.into();
        }
    }

    /// Ends the report about files that a server can load, and returns the exit status.
    fn finish_usable(&mut self, text: &str, wait: Option<&str>, copies: Option<&Path>) -> Result<u8, ToolError> {
        match wait {
            Some(wait) => self.finish(false, &format!("The files need no further repair, but {wait}"), copies)?,
            None => self.finish(true, text, copies)?,
        }
        Ok(if wait.is_some() { CORRUPT } else { OK })
    }

    fn finish(&mut self, can_start: bool, last: &str, copies: Option<&Path>) -> io::Result<()> {
        self.say(last)?;
        if self.is_json {
            let value = json!({ "canStart": can_start, "result": last, "steps": self.steps, "copies": copies });
            self.printer.print(&json_line(&value))?;
        }
        Ok(())
    }
}

pub(super) fn run(fs: &dyn FileSystem, arguments: &RepairArguments, printer: &mut Printer<'_>) -> Result<u8, ToolError> {
    let load = |file: &PathBuf| config::load(file, &config::environment()).map_err(|error| ToolError::Arguments(error.to_string()));
    let configured = arguments.config.as_ref().map(load).transpose()?.map(|loaded| loaded.config);
    let mut report = RepairReport { printer, is_json: arguments.json, steps: Vec::new() };
    if let Some(settings) = configured.as_ref().filter(|_| arguments.stop_waiting) {
        return stop_waiting::run(fs, settings, arguments, &mut report);
    }
    if let Some(settings) = configured.as_ref().filter(|_| arguments.accept_membership) {
        return accept_membership::run(fs, settings, &mut report);
    }
    let place = DataDirectories::new(arguments, configured.as_ref())?;
    place.refuse_running_server(fs)?;
    let mut change = FileEditor { place: &place, copies: None, locks: None };
    if let Some(settings) = configured.as_ref().filter(|_| arguments.force_new_ensemble) {
        return new_ensemble::run(fs, &settings.ensemble, arguments, &mut change, &mut report);
    }
    if arguments.refetch {
        return refetch(fs, arguments, &mut change, &mut report);
    }
    let wait = configured.zip(arguments.config.as_ref()).and_then(|(settings, file)| crate::server::membership_warning(&settings, file));
    repair_files(fs, arguments, wait.as_deref(), change, report)
}

/// Diagnoses and repairs until a server can start, or the operator declines a step. `wait` explains why the server would not serve with its
/// configuration, even on intact files.
fn repair_files(
    fs: &dyn FileSystem,
    arguments: &RepairArguments,
    wait: Option<&str>,
    mut change: FileEditor<'_>,
    mut report: RepairReport<'_, '_>,
) -> Result<u8, ToolError> {
    let place = change.place;
    let mut has_discarded = false;
    let mut before = (String::new(), String::new());
    loop {
        let step = match diagnosis::diagnose(fs, place)? {
            Diagnosis::Intact(found) => {
                let last = found.report.last_zxid;
                if has_discarded {
                    change.record_loss(fs, last)?;
                    report.say("All sessions may end, unless this server joins a quorum of other members that is already serving.")?;
                }
                let znodes = found.tree.node_count();
                let digests = match found.digest_mismatches {
                    0 => String::new(),
                    count => format!(" {count} earlier digests do not match, but the last one does."),
                };
                let text = format!("A server can start on these files: {znodes} znodes, the last transaction is {last}.{digests}");
                return report.finish_usable(&text, wait, change.copies.as_deref());
            }
            Diagnosis::Salvageable(problem, last) => {
                report.say(&format!("Problem: {problem}"))?;
                let text = format!(
                    "A server with paddock.selfRepair can start on these files: it continues with the readable data, up to {last}."
                );
                return report.finish_usable(&text, wait, change.copies.as_deref());
            }
            Diagnosis::Hopeless(text) => {
                report.finish(false, &format!("No server can start on these files: {text}"), change.copies.as_deref())?;
                return Ok(CORRUPT);
            }
            Diagnosis::Repairable(step) => step,
        };
        if (&step.problem, &step.remedy) == (&before.0, &before.1) {
            report.finish(false, &format!("The repair did not help: {}. Restore a backup.", step.problem), change.copies.as_deref())?;
            return Ok(CORRUPT);
        }
        report.step(&step, place.remark(fs, &step))?;
        if let Some(refusal) = refusal(arguments, step.loss.is_some(), &mut report)? {
            if step.is_optional {
                let text = format!("{refusal} A Paddock server can start on these files without this repair.");
                return report.finish_usable(&text, wait, change.copies.as_deref());
            }
            report.finish(false, refusal, change.copies.as_deref())?;
            return Ok(CORRUPT);
        }
        if step.discards_txns() {
            has_discarded = true;
            loss_record::store(fs, &place.options.snap_dir, Some(loss_record::UNKNOWN_END))?;
        }
        change.apply(fs, &step.action)?;
        report.done();
        report.say(&format!("Done. The original files are in {}.", change.copies()?.display()))?;
        before = (step.problem, step.remedy);
    }
}

/// Gets consent for a step from the flags or a prompt. Returns the message to print if consent is missing.
fn refusal(arguments: &RepairArguments, is_lossy: bool, report: &mut RepairReport<'_, '_>) -> Result<Option<&'static str>, ToolError> {
    let question = if is_lossy { "Acknowledged writes can be lost. Repair it?" } else { "Repair it?" };
    if !arguments.yes {
        report.printer.flush()?;
    }
    // With --json, the step has not been shown yet, so it cannot be confirmed.
    let answer = if arguments.json && !arguments.yes { Err(NoConsent::NoTerminal) } else { consent::ask(question, arguments.yes) };
    Ok(match answer {
        Ok(()) if is_lossy && arguments.yes && !arguments.accept_loss => Some(
            "Nothing more was changed: this repair can lose acknowledged writes, as reported above. To accept the loss, add --accept-loss.",
        ),
        Ok(()) => None,
        Err(NoConsent::NoTerminal) if is_lossy => Some(
            "Nothing was changed: this repair can lose acknowledged writes, as reported above. To accept the loss, add --yes --accept-loss.",
        ),
        Err(NoConsent::NoTerminal) => Some("Nothing was changed: to repair it, add --yes."),
        Err(NoConsent::Declined) => Some("Nothing more was changed."),
    })
}

/// Moves everything away but the epochs, so that the member gets its data from the leader (docs/operating/self-repair.md).
fn refetch(
    fs: &dyn FileSystem,
    arguments: &RepairArguments,
    change: &mut FileEditor<'_>,
    report: &mut RepairReport<'_, '_>,
) -> Result<u8, ToolError> {
    let options = &change.place.options;
    let snapshots = list_snapshots(fs, &options.snap_dir)?;
    let logs = list_logs(fs, &options.log_dir)?;
    let newest = snapshots.iter().map(|snapshot| snapshot.zxid).chain(logs.iter().map(|(zxid, _)| *zxid)).max().unwrap_or_default();
    let read = |name| epoch_file::read(fs, &options.snap_dir, name).ok().flatten();
    let accepted = read(ACCEPTED_EPOCH);
    let current = read(CURRENT_EPOCH);
    // Without epoch files, the member would vote as a new server, and could help elect a leader that lacks acknowledged writes.
    let epoch = accepted.max(current).unwrap_or_default().max(newest.epoch().0);
    let place = change.place;
    let mut paths = change.place.history_files(fs)?;
    paths.extend(replacement_marker(fs, &options.snap_dir)?.map(|name| options.snap_dir.join(name)));
    if let Err(StorageError::RepairUnfinished { marker }) = kept_files::check_repair(fs, &options.snap_dir) {
        paths.push(marker);
    }
    let unreadable_store = unreadable_store(fs, place)?;
    let step = RepairStep {
        problem: "--refetch replaces this member's data with the leader's, which is safe only if the other members are healthy".to_owned(),
        remedy: format!(
            "{} files are moved away; the epoch files are kept, so that the member does not vote before it has the data",
            paths.len()
        ),
        loss: (!place.has_other_voters).then(|| "all data, because this server is standalone or the only voter".to_owned()),
        is_optional: false,
        action: FileAction::SetAside(paths),
    };
    let (remark, next) = match place.has_other_voters {
        true => (
            "The other members were not checked: keep the original files until this member has synchronized.",
            "Start this member while the other members are serving",
        ),
        false => ("Run the command without --refetch, or give --config if this server has other voters.", "This server has no data now"),
    };
    report.step(&step, remark)?;
    if let Some(refusal) = refusal(arguments, step.loss.is_some(), report)? {
        report.finish(false, refusal, None)?;
        return Ok(CORRUPT);
    }
    if let Some(store) = unreadable_store {
        // Do this first, because `Directories::open` fails on an unreadable store link.
        change.set_store_aside(fs, &store)?;
        change.set_aside(&[options.snap_dir.join(STORE_LINK_NAME)])?;
    }
    if let Err(StorageError::LogDirectoryEmpty { lock, .. }) = check_log_dir(fs, &place.data_dir, &options.snap_dir, &options.log_dir) {
        change.apply(fs, &FileAction::Create(lock))?;
    }
    for (name, found) in [(ACCEPTED_EPOCH, accepted), (CURRENT_EPOCH, current)] {
        if found.is_none() || (name == ACCEPTED_EPOCH && accepted < current) {
            change.apply(fs, &FileAction::WriteEpoch { name, epoch })?;
        }
    }
    if step.loss.is_some() {
        loss_record::store(fs, &options.snap_dir, Some(loss_record::UNKNOWN_END))?;
    }
    change.apply(fs, &step.action)?;
    report.done();
    let copies = change.copies()?;
    let text = format!("{next}. The original files are in {}.", copies.display());
    report.finish(true, &text, Some(&copies))?;
    Ok(OK)
}

/// The directory of a disk store whose link or identity cannot be read. Any other store stays until the leader's snapshot replaces it.
fn unreadable_store(fs: &dyn FileSystem, place: &DataDirectories) -> Result<Option<PathBuf>, ToolError> {
    let snap_dir = &place.options.snap_dir;
    match StoreLink::read(fs, snap_dir) {
        Ok(link) => {
            let is_unreadable = |dir: &PathBuf| dir.is_dir() && !matches!(StoreIdentity::read(fs, dir), Ok(Some(_)));
            Ok(link.map(|link| link.store_dir(snap_dir)).filter(is_unreadable))
        }
        Err(error) if error.is_corruption() && place.store_dir.is_some() => Ok(place.store_dir.clone()),
        Err(error) if error.is_corruption() => Err(ToolError::Arguments(format!("{error}. With --config the store can be moved away too"))),
        Err(error) => Err(error.into()),
    }
}

/// Applies repairs, and saves a copy of each file before changing it.
struct FileEditor<'a> {
    place: &'a DataDirectories,
    /// The `repair-N` directory for the original files, created on first use.
    copies: Option<PathBuf>,
    /// Directory locks, taken at the first change so that no server can start during the repair.
    locks: Option<Directories>,
}

impl FileEditor<'_> {
    fn apply(&mut self, fs: &dyn FileSystem, action: &FileAction) -> Result<(), ToolError> {
        let real: Arc<dyn FileSystem> = Arc::new(RealFileSystem);
        // Create the file first, because `Directories::open` fails without it.
        if let FileAction::Create(path) = action {
            path.parent().map_or(Ok(()), |dir| fs.create_dir_all(dir)).and_then(|()| fs.create(path)).context("create", path)?;
        }
        if self.locks.is_none() {
            self.locks = Some(Directories::open(&real, &self.place.data_dir, &self.place.data_log_dir, false)?);
        }
        match action {
            FileAction::Create(_) => {}
            FileAction::SetStoreAside(dir) => self.set_store_aside(fs, dir)?,
            FileAction::AcceptTree => self.accept_tree(&real)?,
            FileAction::SetAside(paths) => self.set_aside(paths)?,
            FileAction::Write { path, offset, bytes } => {
                self.copy(path)?;
                let mut file = fs.open_write(path).context("open", path)?;
                file.write_all_at(bytes, *offset).and_then(|()| file.sync_data()).context("write", path)?;
            }
            FileAction::Cut { path, offset, later } => {
                self.copy(path)?;
                self.set_aside(later)?;
                let mut file = fs.open_write(path).context("open", path)?;
                crate::storage::cut_log_at(file.as_mut(), *offset).context("cut", path)?;
            }
            FileAction::WriteEpoch { name, epoch } => {
                let path = self.place.options.snap_dir.join(name);
                if path.exists() {
                    self.copy(&path)?;
                }
                epoch_file::write(fs, &self.place.options.snap_dir, name, *epoch)?;
            }
            FileAction::Recover => {
                for dir in self.place.directories() {
                    for name in fs.list(dir).context("list", dir)?.into_iter().filter(|name| name != LOCK_NAME) {
                        self.copy(&dir.join(name))?;
                    }
                }
                let directories = self.locks.as_ref().expect("they are locked");
                let options = &self.place.options;
                let settings = &self.place.settings;
                if StoreLink::in_use(fs, &options.snap_dir)?.is_some() {
                    let base = database::inspect_either(fs, options, settings, database::Extent::Store)?.report.snapshot;
                    behind_store::repair_files(fs, options, base.unwrap_or_default())?;
                } else {
                    database::restore(&real, directories, settings, 0)?;
                }
            }
        }
        for dir in self.place.directories() {
            fs.sync_dir(dir).context("sync", dir)?;
        }
        Ok(())
    }

    /// Records that acknowledged txns after `last` may have been discarded.
    fn record_loss(&self, fs: &dyn FileSystem, last: crate::ids::Zxid) -> Result<(), StorageError> {
        // In a loss record, a zxid with counter 0 means that its epoch had no txns. That is not known here, so record an unknown end.
        let record = if last.counter() == 0 { loss_record::UNKNOWN_END } else { last };
        loss_record::store(fs, &self.place.options.snap_dir, Some(record))
    }

    /// Writes the tree as a durable snapshot, then moves the old data away. This includes the log, whose digests do not match the tree.
    fn accept_tree(&mut self, fs: &Arc<dyn FileSystem>) -> Result<(), StorageError> {
        let place = self.place;
        let snap_dir = &self.place.options.snap_dir;
        let mut old = place.history_files(fs.as_ref())?;
        let mut found = place.inspect(fs.as_ref())?;
        let new = snap_dir.join(snapshot_name(found.report.last_zxid, place.settings.compression));
        if old.contains(&new) {
            self.copy(&new)?;
        }
        database::write_tree(fs, snap_dir, &place.settings, &mut found.tree, &found.sessions)?;
        drop(found);
        fs.copy_access(old.iter().find(|path| **path != new).unwrap_or(&snap_dir.join(LOCK_NAME)), &new)
            .context("set the permissions of", &new)?;
        if let Some(link) = StoreLink::in_use(fs.as_ref(), snap_dir)? {
            self.set_store_aside(fs.as_ref(), &link.store_dir(snap_dir))?;
        }
        old.retain(|path| *path != new);
        self.set_aside(&old)
    }

    /// Moves a disk store's files into a subdirectory of `dir`, because the store may be on a separate, larger disk.
    fn set_store_aside(&mut self, fs: &dyn FileSystem, dir: &Path) -> Result<(), StorageError> {
        let parts = Treatment::RepairMoves.entries_in(dir);
        if parts.is_empty() {
            return Ok(());
        }
        let kept = new_dir(dir, false)?;
        for path in parts {
            guarded::rename(&path, kept.join(path.file_name().unwrap_or_default())).context("move", &path)?;
        }
        fs.sync_dir(dir).context("sync", dir)
    }

    /// Returns the directory for the original files, creating it if necessary.
    fn copies(&mut self) -> Result<PathBuf, StorageError> {
        if let Some(copies) = &self.copies {
            return Ok(copies.clone());
        }
        let dir = new_dir(&self.place.data_dir, true)?;
        self.copies = Some(dir.clone());
        Ok(dir)
    }

    /// Chooses an unused path for the copy of a file, so that earlier copies are kept.
    fn target(&mut self, path: &Path) -> Result<PathBuf, StorageError> {
        let target = self.copies()?.join(path.file_name().unwrap_or_default());
        let numbered = (1..).map(|number| target.with_added_extension(number.to_string()));
        Ok(std::iter::once(target.clone()).chain(numbered).find(|target| !target.exists()).unwrap_or(target))
    }

    fn copy(&mut self, path: &Path) -> Result<(), StorageError> {
        let target = self.target(path)?;
        // Snapshots are never modified in place, so a hard link is enough.
        let is_snapshot = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("snapshot."));
        if is_snapshot && guarded::hard_link(path, &target).is_ok() {
            return Ok(());
        }
        guarded::copy(path, &target).context("copy", path)
    }

    fn set_aside(&mut self, paths: &[PathBuf]) -> Result<(), StorageError> {
        for path in paths {
            let target = self.target(path)?;
            if guarded::rename(path, &target).is_err() {
                // Copy instead of renaming, because the `repair-N` directory may be on a different disk than the log.
                self.copy(path)?;
                guarded::remove_file(path).context("remove", path)?;
            }
        }
        Ok(())
    }
}

/// Creates the first free `repair-N` in a directory. Only its owner may enter it, because the originals may be in private directories.
/// `is_configured` says that the settings name `parent`, as opposed to a file of the server.
fn new_dir(parent: &Path, is_configured: bool) -> Result<PathBuf, StorageError> {
    let mut number = 1;
    loop {
        let dir = parent.join(format!("{}{number}", inventory::REPAIR));
        let user = identity::assumed_user();
        let created = guarded::create_dir(&dir, 0o700).or_else(|error| match error.kind() {
            // The server's user may own only version-2.
            io::ErrorKind::PermissionDenied if is_configured => named_files::as_author(|| guarded::create_dir_for(&dir, user)).map(drop),
            _ => Err(error),
        });
        match created {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            made => return made.map(|()| dir.clone()).context("create", &dir),
        }
    }
}
