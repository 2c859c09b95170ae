//! Starts a server that has a disk store. If the store matches the data directory and is current, the rest of the log is replayed onto it.
//! Otherwise the store is rebuilt.
//!
//! Rebuilding is safe because snapshots and log never yield a stale state: they either reach the end of the history, or there is no
//! snapshot. The old store is deleted only after the new one has caught up with it.

use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

use paddock_engine::Access;

use super::dir::{Generation, StoreDir, rebuild_advice};
use super::load::StoreLoad;
use crate::database::restore::RestoredDatabase;
use crate::database::snapshot_job::write_tree;
use crate::ids::Zxid;
use crate::storage::behind_store::{LogTail, complete_replacement, end_of_files, is_installing};
use crate::storage::epoch_file::Epochs;
use crate::storage::{
    Anchor, File, IDENTITY_NAME, RecoveryReport, Restore, StorageError, StoreIdentity, StoreLink, directory, first_start,
    is_of_other_files, kept_files, list_logs, list_snapshots, log_name, read_txn, recover,
};

/// The state of the disk store relative to the snapshots and the log.
pub(super) enum Standing {
    /// The store is current, and the log continues from it. The generation is open read-only.
    Current(Generation),
    /// The store must be rebuilt from a snapshot and the log, which must extend at least to `reached`.
    Stale { reason: String, reached: Zxid },
    /// The data is lost, so this member must copy it from the leader.
    Lost,
}

/// How startup treats the existing disk store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreStart {
    /// Use the store if it is current, and rebuild it otherwise.
    Usual,
    /// The store is corrupt. Build a new one from a snapshot and the log, and keep the old one.
    Rebuild,
    /// Use the store and the log after it even if the link file disagrees, because they are the most recent readable state.
    AsItIs,
    /// The store or the other files are corrupt. Leave them untouched and start with an empty placeholder.
    StandIn,
}

/// An opened disk store and the database recovered from it.
pub(in crate::database) struct StartedStore {
    pub(super) lock: Box<dyn File>,
    pub(in crate::database) link: StoreLink,
    pub(in crate::database) generation: Generation,
    pub(in crate::database) database: RestoredDatabase,
    /// Whether the generation is an empty placeholder. The existing files are kept until a leader's snapshot replaces them, because the
    /// cause may only be an unmounted disk.
    pub(super) is_lost: bool,
}

impl StoreDir {
    pub(in crate::database) fn start(&self, how: StoreStart) -> Result<StartedStore, StorageError> {
        let fs = self.fs.as_ref();
        let dir = &self.settings.dir;
        let snap_dir = &self.options.snap_dir;
        if how == StoreStart::StandIn {
            return self.stand_in();
        }
        kept_files::check_repair(fs, snap_dir)?;
        let found = StoreLink::read(fs, snap_dir)?;
        let identity = self.check_identity(found.as_ref())?;
        if let (Some(link), None) = (&found, identity) {
            // Check before creating the directory, so that a refused startup does not leave an empty one behind.
            self.standing(link).map(drop).or_else(|error| if self.is_installing()? { Ok(()) } else { Err(error) })?;
        }
        let lock = directory::open_one(fs, dir, true)?;
        complete_replacement(fs, &self.options)?;
        let link = self.link_from(StoreLink::read(fs, snap_dir)?);
        let standing = match how {
            // Copied or unrelated files may lack txns that the store had, so rebuild only from the store's own files.
            StoreStart::Rebuild if list_snapshots(fs, snap_dir)?.is_empty() || !self.has_own_files(&link)? => {
                return Err(self.unusable("cannot be rebuilt: found no snapshot and log that belong to this store"));
            }
            StoreStart::Rebuild => Standing::Stale { reason: "the store is damaged".to_owned(), reached: link.durable },
            StoreStart::AsItIs => Standing::Current(self.open(link.database, link.generation, Access::Read)?),
            _ => self.standing(&link)?,
        };
        self.newest.store(self.generations()?.into_iter().fold(link.generation, u64::max), Relaxed);
        if found.is_none() {
            // Write the link first. After a crash, an identity file without a link would look like another database's store.
            link.write(fs, snap_dir)?;
        }
        if identity.is_none() {
            StoreIdentity { database: link.database, server: self.settings.server, generation: 0 }.write(fs, dir)?;
        }
        self.remove_all_but(link.generation)?;
        let is_lost = matches!(standing, Standing::Lost);
        let (generation, database) = match standing {
            Standing::Current(checked) => {
                drop(checked);
                let generation = self.open(link.database, link.generation, Access::Write)?;
                if how == StoreStart::AsItIs {
                    self.bridge_hole(&generation)?;
                }
                self.resume(&generation).map(|database| (generation, database))?
            }
            Standing::Stale { reason, reached } => self.build(&link, &reason, reached)?,
            Standing::Lost => self.build_empty()?,
        };
        Ok(StartedStore { lock, link, generation, database, is_lost })
    }

    /// Whether the log is the original that this store was used with, rather than a copy or another database's log.
    fn has_own_files(&self, link: &StoreLink) -> Result<bool, StorageError> {
        let fs = self.fs.as_ref();
        let log_dir = &self.options.log_dir;
        let has_anchor =
            if let Some(Anchor::Log(name, _)) = link.anchor { Anchor::of_log(fs, log_dir, name)? == link.anchor } else { true };
        Ok(has_anchor && !is_of_other_files(fs, log_dir)?)
    }

    fn stand_in(&self) -> Result<StartedStore, StorageError> {
        let fs = self.fs.as_ref();
        let dir = &self.settings.dir;
        let lock = directory::open_one(fs, dir, true)?;
        let found = StoreLink::read(fs, &self.options.snap_dir).ok().flatten();
        let identity = StoreIdentity::read(fs, dir).ok().flatten();
        let named = found.iter().map(|link| link.generation).chain(identity.map(|identity| identity.generation)).max();
        // Generations newer than the recorded one are placeholders left by earlier startups.
        self.generations()?.into_iter().filter(|number| named.is_some_and(|named| *number > named)).for_each(|number| self.remove(number));
        self.newest.store(self.generations()?.into_iter().chain(named).max().unwrap_or(0), Relaxed);
        let (generation, database) = self.build_empty()?;
        Ok(StartedStore { lock, link: self.link_from(found), generation, database, is_lost: true })
    }

    fn build_empty(&self) -> Result<(Generation, RestoredDatabase), StorageError> {
        let mut load = StoreLoad::new(self);
        load.reset(false);
        load.finish_build(Ok(RecoveryReport::default()))
    }

    /// Returns the existing link, or a link for a new database, updated with the current settings.
    fn link_from(&self, found: Option<StoreLink>) -> StoreLink {
        let dir = &self.settings.dir;
        let below = self.options.snap_dir.parent().and_then(|data_dir| dir.strip_prefix(data_dir).ok());
        StoreLink {
            has_schedule: self.settings.has_schedule,
            dir: below.map_or_else(|| std::path::absolute(dir).unwrap_or_else(|_| dir.clone()), Path::to_path_buf),
            ..found.unwrap_or(StoreLink { database: self.seed, ..StoreLink::default() })
        }
    }

    pub(in crate::database) fn is_installing(&self) -> Result<bool, StorageError> {
        is_installing(self.fs.as_ref(), &self.options)
    }

    pub(in crate::database) fn check_identity(&self, link: Option<&StoreLink>) -> Result<Option<StoreIdentity>, StorageError> {
        let dir = &self.settings.dir;
        let files = self.options.snap_dir.display();
        let advice =
            format!("Correct paddock.storeDir or dataDir; or, if no other server uses the store in {}, move it away", dir.display());
        let Some(identity) = StoreIdentity::read(self.fs.as_ref(), dir)? else {
            let problem = format!("found a partially built or partially copied store, expected the file {IDENTITY_NAME} in it");
            return if self.generations()?.is_empty() { Ok(None) } else { Err(self.unusable(&problem)) };
        };
        let StoreIdentity { database, server, generation } = identity;
        // Only a store outside the data directory can belong to another server, through a wrong paddock.storeDir.
        let is_inside = self.options.snap_dir.parent().is_some_and(|data_dir| dir.starts_with(data_dir));
        let is_own = is_inside || (server.is_some() && server == self.settings.server);
        let refuse = |problem: String| Err(if is_own { StorageError::store_corrupt } else { StorageError::store }(dir, &problem, &advice));
        match link {
            // This is not corruption: self-repair would replace the restored data with another server's.
            None if first_start::is_marked(self.fs.as_ref(), &self.options.snap_dir)? => {
                Err(StorageError::store(dir, &format!("found the store of another database, from before the restore of {files}"), &advice))
            }
            None => refuse(format!("found the store of another database ({database:x}), expected none: {files} has never had one")),
            Some(link) if link.database != database => {
                refuse(format!("found the store of another database ({database:x}), expected that of {files} ({:x})", link.database))
            }
            Some(link) if link.generation < generation => {
                refuse(format!("found generation {generation}, expected {}: {files} is an older copy", link.generation))
            }
            Some(_) => Ok(Some(identity)),
        }
    }

    pub(super) fn standing(&self, link: &StoreLink) -> Result<Standing, StorageError> {
        let fs = self.fs.as_ref();
        let snap_dir = &self.options.snap_dir;
        let log_dir = &self.options.log_dir;
        let Some(anchor) = link.anchor else {
            return Ok(Standing::Stale { reason: "there is no up-to-date disk store".to_owned(), reached: Zxid::ZERO });
        };
        let snapshots = list_snapshots(fs, snap_dir)?;
        let logs = list_logs(fs, log_dir)?;
        let is_there = self.generations()?.contains(&link.generation);
        let may_wait = self.settings.server.is_some() && snapshots.is_empty() && (!is_there || logs.is_empty());
        if may_wait && Epochs::read(fs, snap_dir, Zxid::ZERO)?.has_history() {
            return Ok(Standing::Lost);
        }
        let stale = |reason: String, reached| match snapshots.is_empty() {
            true => Err(self.mismatch(&reason)),
            false => Ok(Standing::Stale { reason, reached }),
        };
        if !is_there {
            // The store is gone, so a rebuild overwrites nothing. A member's log may legitimately end before its store did.
            let reached = if self.settings.server.is_some() { Zxid::ZERO } else { link.durable };
            return stale(format!("found no store, expected one at transaction {}", link.durable), reached);
        }
        let missing = match anchor {
            Anchor::Log(name, _) if Anchor::of_log(fs, log_dir, name)?.is_some_and(|found| found != anchor) => {
                let log = log_dir.join(log_name(name));
                return Err(self.mismatch(&format!("found the log of another database in {}, expected that of the store", log.display())));
            }
            Anchor::Log(name, _) => logs.iter().all(|(other, _)| *other != name).then(|| log_dir.join(log_name(name))),
            Anchor::Snapshot(zxid) => {
                snapshots.iter().all(|other| other.zxid != zxid).then(|| snap_dir.join(format!("snapshot.{:x}", zxid.0)))
            }
        };
        if let Some(path) = missing {
            return stale(format!("found no {}, expected the history from there on", path.display()), link.durable);
        }
        self.check_noted_corruption(link.generation)?;
        let generation = self.open(link.database, link.generation, Access::Read)?;
        let zxid = self.head(&generation)?.zxid;
        // This server flushes the store before it completes a snapshot, so a newer snapshot must have come from another server.
        let expected = snapshots.first().map_or(link.durable, |newest| newest.zxid.max(link.durable));
        if zxid < expected {
            return stale(format!("found a store at transaction {zxid}, expected one at {expected} or later"), expected);
        }
        let end = if is_of_other_files(fs, log_dir)? { end_of_files(fs, &self.options)? } else { zxid };
        if end < zxid {
            return Err(self.mismatch(&format!("found a store at transaction {zxid}, expected {end} at most: the log is an older copy")));
        }
        Ok(Standing::Current(generation))
    }

    fn mismatch(&self, problem: &str) -> StorageError {
        let advice = rebuild_advice(self.fs.as_ref(), &self.options.snap_dir, &self.settings);
        StorageError::store_corrupt(
            &self.settings.dir,
            problem,
            &format!("Check paddock.storeDir, dataDir, dataLogDir and their mounts. {advice}"),
        )
    }

    pub(super) fn tail(&self, generation: &Generation) -> Result<LogTail<'_>, StorageError> {
        Ok(LogTail { fs: self.fs.as_ref(), options: &self.options, base: self.head(generation)?.zxid })
    }

    /// Snapshots the store if neither a snapshot nor the log contains its last txn. Learner synchronization and later rebuilds can
    /// recognize a gap in the log only by such a snapshot.
    fn bridge_hole(&self, generation: &Generation) -> Result<(), StorageError> {
        let fs = self.fs.as_ref();
        let snap_dir = &self.options.snap_dir;
        let zxid = self.head(generation)?.zxid;
        let has_snapshot = list_snapshots(fs, snap_dir)?.first().is_some_and(|newest| newest.zxid >= zxid);
        if !has_snapshot && read_txn(fs, &self.options.log_dir, zxid).is_none() {
            let (mut tree, sessions) = self.state(generation)?.finish();
            write_tree(&self.fs, snap_dir, &self.database, &mut tree, &sessions)?;
        }
        Ok(())
    }

    fn resume(&self, generation: &Generation) -> Result<RestoredDatabase, StorageError> {
        let tail = self.tail(generation)?;
        let mut load = StoreLoad::over(self, self.state(generation)?);
        let (report, repairs) = tail.replay(&mut load)?;
        // The store can be ahead of the log, because a member may apply a committed txn before logging it locally.
        let is_ahead = report.txn_count == 0 && end_of_files(self.fs.as_ref(), &self.options)? < tail.base;
        tail.repair(repairs)?;
        let mut database = load.finish(report);
        if is_ahead {
            // The log will continue after a gap. Readers of the log recognize a gap only by a snapshot that falls within it.
            tracing::warn!(zxid = %tail.base, "the disk store is ahead of the log: writing a snapshot");
            generation.engine.flush();
            write_tree(&self.fs, &self.options.snap_dir, &self.database, &mut database.tree, &database.sessions)?;
        }
        Ok(database)
    }

    fn build(&self, link: &StoreLink, reason: &str, reached: Zxid) -> Result<(Generation, RestoredDatabase), StorageError> {
        tracing::info!(dir = %self.settings.dir.display(), reason, "building the disk store from snapshot and log; this can be interrupted");
        let mut load = StoreLoad::new(self);
        // The store cannot roll back, so limit which txns are written to it. Every txn in a standalone server's log is committed. An
        // ensemble member may write the txns that its previous store contained.
        load.committed = if self.settings.server.is_none() { Zxid(i64::MAX) } else { link.anchor.map_or(Zxid::ZERO, |_| link.durable) };
        let read = recover(&self.fs, &self.options, &mut load);
        let (generation, database) = load.finish_build(read)?;
        self.check_files(link, reason, &database, reached)?;
        Ok((generation, database))
    }

    /// Fails if the state rebuilt from snapshots and log is too old, or too inconsistent, to replace the store.
    pub(super) fn check_files(&self, link: &StoreLink, reason: &str, found: &RestoredDatabase, reached: Zxid) -> Result<(), StorageError> {
        let last = found.report.last_zxid;
        if last < reached {
            let problem = format!("{reason}; snapshots and log lead only to transaction {last}, expected {reached} or later");
            let advice = "Put the missing files back. Only if you accept losing the later transactions, remove the store and \
                 version-2/paddock.store";
            return Err(StorageError::store_corrupt(&self.settings.dir, &problem, advice));
        }
        match found.mismatch_at {
            // Zxids cannot reveal that the last txns of an epoch are missing, and the store may hold their only copy.
            Some(zxid) if link.anchor.is_some() && self.generations()?.contains(&link.generation) => {
                Err(self.mismatch(&format!("{reason}; snapshots and log produce a tree that does not match the digest of {zxid}")))
            }
            _ => Ok(()),
        }
    }
}
