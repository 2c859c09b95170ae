//! Restores a backup by writing its state at one transaction as the only snapshot of an empty data directory.
//!
//! The snapshot is written and verified in a temporary directory, whose `version-2` is then renamed into place. An interrupted restore
//! therefore leaves no partial database. The result must have no log, because startup would replay a log from another history.
//!
//! The server continues in a much later epoch (`new_epoch.rs`). An ensemble member stores it as `acceptedEpoch`, which the next leader must
//! exceed but which does not affect the election. A standalone server reads no epoch file, so its snapshot gets that epoch's first zxid.
//! A loss record makes the first leader end all sessions, if it continues from this snapshot (`zab/eligibility/data_loss.rs`).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde_json::json;

use super::RestoreArguments;
use super::intent::RestoreIntent;
use super::new_epoch::NewEpoch;
use super::running_server::{self, old_data};
use crate::commands::archive::Archive;
use crate::commands::backup::args::DataPaths;
use crate::commands::backup::choice::{BackupChoice, choose};
use crate::commands::backup::directory::{check_free_space, remove, sync};
use crate::commands::backup::large_snapshot::{LARGE_BYTES, LargeSnapshot, summarize};
use crate::commands::backup::manifest::SavedEpochs;
use crate::commands::backup::replay::Workspace;
use crate::commands::backup::repository::Repository;
use crate::commands::backup::sources::log_copy;
use crate::commands::backup::state::{self, LoadedState, SnapshotSections, StateSummary};
use crate::commands::backup::stored::{BackupFiles, StoredBackup};
use crate::commands::outcome::{BackupError, BackupReport, Result};
use crate::console;
use crate::console::guarded;
use crate::console::identity::{User, as_caller, as_user, assumed_user, creator_of};
use crate::console::named_files::as_author;
use crate::console::quoting::quoted;
use crate::history::Moment;
use crate::ids::{Epoch, Zxid};
use crate::storage::directory::{RESTORE_DIR, VERSION_DIR, noted_log_dir};
use crate::storage::inventory::Treatment;
use crate::storage::{
    Compression, FileSystem, IDENTITY_NAME, LOCK_NAME, RealFileSystem, RecoveryOptions, StorageError, first_start, list_logs, loss_record,
    restore_record,
};
use crate::times::{self, now_ms};
use crate::zab::{RestoreRecord, TreeDigest};

/// The maximum number of file names in the error for a non-empty directory.
const LISTED_MAX: usize = 5;

fn options(dir: &Path) -> RecoveryOptions {
    RecoveryOptions::new(dir, dir, false)
}

pub(super) fn restore(arguments: &RestoreArguments, source: &Path, limit: Moment) -> Result<BackupReport> {
    let target = arguments.target()?;
    // This check comes first, because the next one advises moving files away.
    drop(as_caller(|| running_server::exclude(&target))?);
    check_empty(&target)?;
    let workspace = as_caller(|| Workspace::of_restore(&target))?;
    let RestoreOrigin { backup, state, epochs, of_backup, description, time_ms, has_later_txns, umask, remarks, files: _files } =
        as_caller(|| match Archive::open(source)? {
            Some(archive) => from_archive(source, &archive, limit, &workspace),
            None => from_backups(&Repository::open(source, target.existing_dir().as_deref())?, limit, &workspace),
        })?;
    let summary = state.summary();
    if arguments.keep_sessions {
        as_caller(|| check_complete(&target, summary.last))?;
    }
    let new = (!arguments.keep_sessions).then(|| as_caller(|| NewEpoch::choose(&backup, of_backup, &target, now_ms())));
    let epoch = new.as_ref().map_or(of_backup, |new| new.epoch);
    let is_member = target.is_member.unwrap_or_else(|| epochs.accepted.is_some() || target.data_dir.join("myid").exists());
    console::status(format_args!("writing {}", target.data_dir.display()));
    let intent = RestoreIntent::of(arguments, matches!(limit, Moment::Time(_) | Moment::Before(_)) && has_later_txns);
    match is_member {
        true => write(state, summary.last, &SavedEpochs { accepted: Some(epoch.0), ..epochs }, intent, umask, &target)?,
        false => write(state, epoch.zxid().max(summary.last), &epochs, intent, umask, &target)?,
    }
    let mut notes = notes(&target, summary.last, intent);
    notes.extend(new.map(|new| epoch_note(new.epoch, new.record())));
    notes.extend(remarks);
    if let Moment::Zxid(asked) = limit
        && asked != summary.last
    {
        notes.push(format!("there is no transaction {asked} in the source: the last one before it is {}", summary.last));
    }
    let moment = time_ms.map(|time_ms| format!(", as of {}", times::Times::local().own(time_ms))).unwrap_or_default();
    let text = format!(
        "{}: restored up to transaction {}, {} znodes, from {}{moment}\nsource: {description}\n",
        target.data_dir.display(),
        summary.last,
        summary.znodes,
        backup.display()
    );
    let json = json!({
        "backup": backup.display().to_string(),
        "source": description,
        "time": time_ms.map(times::utc),
        "data_dir": target.data_dir.display().to_string(),
        "last_zxid": summary.last.to_string(),
        "epoch": epoch.0,
        "znodes": summary.znodes,
        "digest": format!("{:#x}", summary.digest),
    });
    Ok(BackupReport { text, json, notes })
}

/// The data to restore, read from a backup or an archive.
struct RestoreOrigin {
    backup: PathBuf,
    state: Chosen,
    epochs: SavedEpochs,
    /// The highest epoch in the backup or archive.
    of_backup: Epoch,
    /// Which servers the data comes from.
    description: String,
    /// When the servers had this state.
    time_ms: Option<i64>,
    /// Whether the source continues after this state.
    has_later_txns: bool,
    /// The permission bits that the restored data must not have.
    umask: u32,
    remarks: Vec<String>,
    /// Keeps downloaded files, to which `state` may refer.
    files: Option<BackupFiles>,
}

fn from_backups(source: &Repository, limit: Moment, workspace: &Workspace) -> Result<RestoreOrigin> {
    let BackupChoice { backup: stored, zxid, source_end, notes: remarks } = choose(source, limit)?;
    let backup = stored.path.clone();
    let manifest = &stored.manifest;
    console::status(format_args!("checking {}", backup.display()));
    let files = stored.checked_files()?;
    let state = read(&stored, &files.options(), zxid, workspace)?;
    let epochs = SavedEpochs::read(&files.log_dir())?;
    let of_backup = manifest.last.epoch().max(Epoch(epochs.accepted.max(epochs.current).unwrap_or(0)));
    let description = format!("a backup of {}, taken at {}", manifest.describe_source(), manifest.started);
    // Prefer the txn's time, because a recent backup of a stopped server has an old state.
    let time_ms = stored.time_of(state.summary().last)?.or(times::parse(&manifest.started).filter(|_| zxid == manifest.last));
    let umask = stored.umask_for_copy();
    let has_later_txns = source_end > state.summary().last;
    Ok(RestoreOrigin { backup, state, epochs, of_backup, description, time_ms, has_later_txns, umask, remarks, files: Some(files) })
}

fn from_archive(source: &Path, archive: &Archive, limit: Moment, workspace: &Workspace) -> Result<RestoreOrigin> {
    console::status(format_args!("replaying {}", source.display()));
    let (state, point) = archive.state_in(workspace, limit)?;
    Ok(RestoreOrigin {
        backup: source.to_path_buf(),
        state: state.into(),
        epochs: SavedEpochs::default(),
        of_backup: archive.highest_epoch(),
        description: point.timeline,
        time_ms: Some(point.time_ms),
        has_later_txns: point.has_later_txns,
        umask: archive.umask_for_copy(),
        remarks: point.notes.into_iter().chain(archive.take_over_note()).collect(),
        files: None,
    })
}

/// The state to restore, in memory or in a file.
enum Chosen {
    Loaded(Box<LoadedState>),
    Large(LargeSnapshot),
}

impl From<LoadedState> for Chosen {
    fn from(state: LoadedState) -> Self {
        Self::Loaded(Box::new(state))
    }
}

impl Chosen {
    fn summary(&self) -> StateSummary {
        match self {
            Self::Loaded(state) => state.summary(),
            Self::Large(large) => large.summary,
        }
    }

    fn snapshot_bytes(&self) -> u64 {
        match self {
            Self::Loaded(state) => state.snapshot_bytes(),
            Self::Large(large) => large.bytes,
        }
    }

    /// Writes the state into `dir` as a snapshot with the zxid `at`.
    fn write(self, at: Zxid, dir: &Path, form: &SnapshotSections) -> std::result::Result<(), StorageError> {
        match self {
            Self::Loaded(state) => state.at(at).write(dir, form),
            Self::Large(large) => large.at(at).write(dir, form),
        }
    }
}

fn read(stored: &StoredBackup, options: &RecoveryOptions, zxid: Zxid, workspace: &Workspace) -> Result<Chosen> {
    let StoredBackup { path: backup, manifest, .. } = stored;
    let large = if zxid == manifest.last { LargeSnapshot::read(&options.snap_dir, zxid, LARGE_BYTES)? } else { None };
    let state = match large {
        Some(large) => Chosen::Large(large),
        None if zxid == manifest.last => state::load(options)?.into(),
        None => state::replay(options, Some(zxid), workspace)?.into(),
    };
    let found = state.summary();
    if zxid == manifest.last && !manifest.is_of(&found) {
        return Err(BackupError::new(format!(
            "{} does not read back as it was written: {found}. Restore another backup",
            backup.display()
        )));
    }
    Ok(state)
}

/// Rejects directories that contain server data, because startup would combine those files with the restored snapshot.
fn check_empty(target: &DataPaths) -> Result<()> {
    for (dir, inner) in [(&target.data_dir, target.options().snap_dir), (&target.data_log_dir, target.options().log_dir)] {
        let mut names = self::names(dir)?;
        let is_in_use = !self::names(&inner)?.is_empty();
        names.retain(|name| if name == "version-2" { is_in_use } else { !is_harmless(target, dir, name) });
        if !names.is_empty() {
            names.sort();
            names.truncate(LISTED_MAX);
            let advice = if is_in_use {
                format!("Stop the server, and move its data away: {}", move_command(&inner))
            } else {
                "Check that this is the right directory, and move these files elsewhere".to_owned()
            };
            let has_store = names.iter().any(|name| dir.join(name).join(IDENTITY_NAME).exists());
            let store = if has_store { ". Move the disk store out of the directory too: it will be rebuilt" } else { "" };
            return Err(BackupError::new(format!("{} is not empty: it holds {}. {advice}{store}", dir.display(), names.join(", "))));
        }
    }
    match target.store_dir.as_ref().filter(|dir| dir.join(IDENTITY_NAME).exists()) {
        Some(dir) => Err(BackupError::new(format!(
            "{} is not empty: it holds the disk store with the old data. Stop the server, and move the store away: it will be rebuilt",
            dir.display()
        ))),
        None => Ok(()),
    }
}

/// Returns a shell command that renames `dir`. The new name is unused, because `mv` would put `dir` inside an existing directory.
fn move_command(dir: &Path) -> String {
    let mut target = dir.with_extension("before");
    let mut number = 1;
    while target.exists() {
        number += 1;
        target = dir.with_extension(format!("before-{number}"));
    }
    format!("mv {} {}", quoted(&dir.to_string_lossy()), quoted(&target.to_string_lossy()))
}

/// Whether an entry of a data directory may stay there during a restore.
fn is_harmless(target: &DataPaths, dir: &Path, name: &str) -> bool {
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_path_buf());
    let entry = absolute(&dir.join(name));
    // Whether `entry` is `path`, an ancestor of `path`, or a rotated copy such as `path.1`.
    let leads_to = |path: &PathBuf| {
        let path = absolute(path);
        path.starts_with(&entry)
            || (path.parent() == entry.parent() && entry.to_string_lossy().starts_with(&format!("{}.", path.display())))
    };
    let is_listed = |name| Treatment::RestoreKeeps.applies_to(name) || Treatment::RestoreDeletes.applies_to(name);
    // A crash or a full disk leaves `NAME.tmp`, the unfinished next version of the file `NAME`.
    is_listed(name)
        || name.strip_suffix(".tmp").is_some_and(is_listed)
        || target.other_files.iter().chain([&target.data_log_dir]).any(leads_to)
}

fn names(dir: &Path) -> Result<Vec<String>> {
    match fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Ok(entries) => Ok(entries.into_iter().map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(BackupError::io("list", dir, &error)),
    }
}

/// Writes the database to a temporary directory, verifies it by reading it back, and renames it into place.
fn write(state: Chosen, at: Zxid, epochs: &SavedEpochs, intent: RestoreIntent, umask: u32, target: &DataPaths) -> Result<()> {
    let keeps_sessions = intent == RestoreIntent::Move;
    let final_dir = target.options().snap_dir;
    let temporary = target.data_dir.join(RESTORE_DIR);
    let prepared = options(&temporary);
    let as_creator = |dir: &Path| creator_of(dir).map(User::assume).transpose().map_err(BackupError::new);
    as_user(creator_of(&target.data_dir), || guarded::create_dir_all(&target.data_dir))
        .map_err(|error| BackupError::io("create", &target.data_dir, &error))?;
    // A server may have started while the source was read.
    let _locks = as_caller(|| running_server::exclude(target))?;
    as_caller(|| check_empty(target))?;
    as_creator(&target.data_log_dir).and_then(|_creator| create_log_dir(target))?;
    let _creator = as_creator(&target.data_dir)?;
    remove(&temporary)?;
    let umask = if is_owned_through_group(&target.data_dir) { umask & !0o070 } else { umask };
    let created =
        [&temporary, &prepared.snap_dir].into_iter().try_for_each(|dir| guarded::create_dir(dir, guarded::PRIVATE_DIR_MODE & !umask));
    created.map_err(|error| BackupError::io("create", &prepared.snap_dir, &error))?;
    keep_private(&target.data_dir, &prepared.snap_dir)?;
    let expected = StateSummary { last: at, ..state.summary() };
    let written = form_that_fits(target, state.snapshot_bytes()).and_then(|form| {
        state.write(at, &prepared.snap_dir, &form)?;
        epochs.store(&prepared.snap_dir, expected.last)?;
        loss_record::store(&RealFileSystem, &prepared.snap_dir, (!keeps_sessions).then_some(at))?;
        let data = TreeDigest { zxid: at, value: expected.digest };
        let record = RestoreRecord::new(data, Epoch(epochs.current.unwrap_or(0)), now_ms());
        let record = RestoreRecord { is_rollback: intent.is_rollback(), keeps_sessions, ..record };
        restore_record::store(&RealFileSystem, &prepared.snap_dir, &record)?;
        let found = summarize(&prepared, expected.last)?;
        if found != expected {
            return Err(BackupError::new(format!("the database does not read back as it was written: {found} instead of {expected}")));
        }
        first_start::mark(&RealFileSystem, &prepared.snap_dir, at, now_ms())?;
        sync(&temporary)?;
        for path in Treatment::RestoreDeletes.names().iter().map(|name| target.data_dir.join(name)).filter(|path| path.exists()) {
            guarded::remove_file(&path).map_err(|error| BackupError::io("remove", &path, &error))?;
        }
        guarded::rename(&prepared.snap_dir, &final_dir).map_err(|error| BackupError::io("create", &final_dir, &error))
    });
    remove(&temporary)?;
    written?;
    RealFileSystem.sync_dir(&target.data_dir).map_err(|error| BackupError::io("sync", &target.data_dir, &error))
}

/// Fails if the snapshot cannot fit. For a disk store, whose volume is sized for compressed data, compresses a snapshot that would leave
/// too little space for building the store.
fn form_that_fits(target: &DataPaths, bytes: u64) -> Result<SnapshotSections> {
    if target.store_dir.is_some() && bytes > LARGE_BYTES && check_free_space(&target.data_dir, 3 * bytes).is_err() {
        return Ok(SnapshotSections { compression: Compression::Snappy, ..target.form });
    }
    check_free_space(&target.data_dir, bytes).map(|()| target.form)
}

/// Whether root writes into a directory that the server can use only through its group, as with `fsGroup` in Kubernetes.
fn is_owned_through_group(data_dir: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    let is_shared = |dir: fs::Metadata| dir.uid() == 0 && dir.gid() != 0 && dir.mode() & 0o020 != 0;
    rustix::process::geteuid().is_root() && guarded::metadata(data_dir).is_ok_and(is_shared)
}

/// Ensures that the log has an empty `version-2` directory that belongs to the server's user.
fn create_log_dir(target: &DataPaths) -> Result<()> {
    let dir = target.options().log_dir;
    let user = assumed_user();
    let failed = |error: io::Error| BackupError::io("create", &dir, &error);
    match dir.symlink_metadata() {
        // Root has prepared the directory, and the server could not write to it.
        Ok(found) if found.is_dir() && user.is_some() && User::writing(&found).is_none() => {
            as_author(|| guarded::remove_dir(&dir)).map_err(failed)?;
        }
        Ok(_) if dir.exists() => return Ok(()),
        _ if guarded::create_private_dir(&dir).is_ok() => return keep_private(&target.data_log_dir, &dir),
        // Root may own dataLogDir, as with a new mount point.
        _ => {}
    }
    as_author(|| guarded::create_dir_all(&target.data_log_dir).and_then(|()| guarded::create_dir_for(&dir, user))).map(drop).map_err(failed)
}

/// Denies the group and other users any access to `dir` that they did not have to the replaced `version-2` in `parent`.
fn keep_private(parent: &Path, dir: &Path) -> Result<()> {
    use std::os::unix::fs::PermissionsExt;
    let mode = |path: &Path| fs::metadata(path).ok().filter(fs::Metadata::is_dir).map(|found| found.permissions().mode());
    let replaced = names(parent)?.into_iter().filter(|name| name.starts_with("version-2")).filter_map(|name| mode(&parent.join(name)));
    let denied = replaced.fold(0, |denied, mode| denied | (!mode & 0o077));
    let Some(own) = mode(dir).filter(|own| own & denied != 0) else { return Ok(()) };
    guarded::set_permissions(dir, fs::Permissions::from_mode(own & !denied))
        .map_err(|error| BackupError::io("set the permissions of", dir, &error))
}

fn epoch_note(Epoch(epoch): Epoch, is_recorded: bool) -> String {
    let again = if is_recorded {
        ""
    } else {
        ". This epoch could not be recorded with the backups: before another restore today, keep this data as version-2.before"
    };
    format!("new transactions use epoch {epoch} or later, so that no zxid is reused{again}")
}

/// Returns the operator's remaining steps after the restore.
fn notes(target: &DataPaths, last: Zxid, intent: RestoreIntent) -> Vec<String> {
    let mut notes = vec![intent.sessions_note().to_owned()];
    if target.member_count > 0 {
        notes.push(intent.members_note(target.member_count, last));
        if !target.data_dir.join("myid").exists() {
            notes.push(format!("write this server's id into {}", target.data_dir.join("myid").display()));
        }
    }
    notes.extend(unchecked_log(target).map(|dir| {
        format!("the old data has its log in {}. If that is still the dataLogDir, move it away: {}", dir.display(), move_command(&dir))
    }));
    if target.config_file.is_none() && target.data_dir.ends_with(VERSION_DIR) {
        notes.push("--data-dir ends in version-2, but must be the server's dataDir, which is normally the directory above".to_owned());
    }
    notes.push("take a backup once the servers run, so that a later restore does not return to the replaced data".to_owned());
    notes
}

/// Fails if the data that was moved aside has txns after `last`. No election can detect that loss once every member is restored, so the
/// sessions would survive it.
fn check_complete(target: &DataPaths, last: Zxid) -> Result<()> {
    let ends = old_data(&target.data_log_dir).filter_map(|dir| Some((log_copy::last_txn(&dir)?, dir)));
    let Some((end, dir)) = ends.max().filter(|(end, _)| *end > last) else { return Ok(()) };
    Err(BackupError::new(format!(
        "--keep-sessions needs a backup with all writes, but the backup ends at transaction {last} and {} reaches {end}. Restore without \
         that option. If that directory is from another ensemble, move it elsewhere instead",
        dir.display()
    )))
}

/// The separate log directory of the data that was moved aside, if it still has logs and the command was not told about it.
fn unchecked_log(target: &DataPaths) -> Option<PathBuf> {
    let noted = |old: PathBuf| noted_log_dir(&RealFileSystem, &old.join(LOCK_NAME), &target.data_dir).ok().flatten();
    let has_logs = |dir: &PathBuf| list_logs(&RealFileSystem, dir).is_ok_and(|logs| !logs.is_empty());
    old_data(&target.data_dir).filter(|_| !target.is_log_dir_given).filter_map(noted).find(has_logs)
}
