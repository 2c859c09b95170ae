//! Finds the most recent intact state after a failed startup, from either a snapshot or the disk store, plus the log that follows it.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use paddock_engine::Access;

use super::settings::DatabaseSettings;
use super::store::dir::{StoreDir, StoreSettings};
use super::store::engines::Engines;
use super::store::start::StoreStart;
use crate::ids::Zxid;
use crate::proto::records::data::StatPersisted;
use crate::proto::txn::{Body, Txn};
use crate::storage::behind_store::end_of_files;
use crate::storage::salvage::{CorruptFiles, Survey};
use crate::storage::{
    Anchor, Directories, FileSystem, RecoveryOptions, Restore, Sections, SnapshotVisitor, StorageError, StoreLink, read_txn,
};
use crate::zab::ReadableCopy;

/// The part of a corrupt database that is still readable.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Readable {
    pub(crate) survey: Survey,
    has_data: bool,
    /// Whether the most recent readable state comes from the disk store rather than from a snapshot.
    is_in_store: bool,
}

impl Readable {
    /// Describes a database in which nothing is readable, although it should contain txns up to `expected`.
    pub(crate) fn nothing(expected: Zxid) -> Self {
        Self { survey: Survey { expected, ..Survey::default() }, ..Self::default() }
    }
}

/// The data of a server whose start has failed.
pub(crate) struct Salvage {
    fs: Arc<dyn FileSystem>,
    options: RecoveryOptions,
    is_synced: bool,
    store: Option<StoreDir>,
}

impl Salvage {
    pub(crate) fn new(
        fs: &Arc<dyn FileSystem>,
        directories: &Directories,
        database: &DatabaseSettings,
        store: Option<(StoreSettings, Arc<dyn Engines>)>,
    ) -> Self {
        let options = database.recovery_options(directories);
        let store = store.map(|(settings, engines)| {
            let fs = Arc::clone(fs);
            let options = options.clone();
            let database = database.clone();
            StoreDir { fs, options, database, settings, engines, seed: 0, newest: AtomicU64::new(0) }
        });
        Self { fs: Arc::clone(fs), options, is_synced: database.log.force_sync, store }
    }

    /// Creates a salvage for an offline tool. The tool does not know the server's `forceSync` setting, and assumes that it was on.
    pub(super) fn of_store(store: StoreDir) -> Self {
        Self { fs: Arc::clone(&store.fs), options: store.options.clone(), is_synced: true, store: Some(store) }
    }

    fn files(&self) -> CorruptFiles<'_> {
        CorruptFiles { fs: self.fs.as_ref(), options: &self.options, is_synced: self.is_synced }
    }

    /// Finds the most recent readable state without modifying any file.
    pub(crate) fn survey(&self) -> Result<Readable, StorageError> {
        let mut seen = SeenData::default();
        let survey = self.files().survey(None, &mut seen)?;
        let mut of_files = Readable { survey, has_data: seen.has_data, is_in_store: false };
        let link = StoreLink::in_use(self.fs.as_ref(), &self.options.snap_dir).ok().flatten();
        let Some((store, link)) = self.store.as_ref().zip(link) else { return Ok(of_files) };
        match self.end_of_store(store, &link) {
            Ok(Some(stored)) => {
                let survey = self.files().survey(Some(stored), &mut SeenData::default())?;
                let is_logged = end_of_files(self.fs.as_ref(), &self.options).is_ok_and(|end| end >= stored);
                if survey.last > of_files.survey.last || (survey.last == of_files.survey.last && is_logged) {
                    return Ok(Readable { survey, has_data: of_files.has_data || survey.last > of_files.survey.last, is_in_store: true });
                }
            }
            Ok(None) => {}
            Err(error) if !error.is_corruption() => return Err(error),
            // In a copy of a running server's files, the link may refer to txns written during the copy. Those do not count as lost.
            Err(_) if link.durable > survey.last && !self.files().is_live_copy()? => {
                of_files.survey.hidden = survey.hidden.max(link.durable)
            }
            Err(_) => {}
        }
        of_files.survey.expected = survey.expected.max(link.durable);
        Ok(of_files)
    }

    /// Returns the store's last zxid, or `None` if no store belongs to these files.
    fn end_of_store(&self, store: &StoreDir, link: &StoreLink) -> Result<Option<Zxid>, StorageError> {
        let is_other_log =
            |name| Anchor::of_log(self.fs.as_ref(), &self.options.log_dir, name).is_ok_and(|found| found.is_some() && found != link.anchor);
        let is_foreign = matches!(link.anchor, Some(Anchor::Log(name, _)) if is_other_log(name));
        if is_foreign || !matches!(store.check_identity(Some(link)), Ok(Some(_))) || !store.generations()?.contains(&link.generation) {
            return Ok(None);
        }
        store.check_noted_corruption(link.generation)?;
        Ok(Some(store.head(&store.open(link.database, link.generation, Access::Read)?)?.zxid))
    }

    /// Summarizes the readable state in the form that Zab uses to compare replicas.
    pub(crate) fn copy(&self, readable: &Readable) -> ReadableCopy {
        let Survey { last, hidden, .. } = readable.survey;
        ReadableCopy::new(
            last,
            read_txn(self.fs.as_ref(), &self.options.log_dir, last).as_deref(),
            hidden,
            readable.has_data || hidden > last,
        )
    }

    /// Truncates the history to its readable part, and returns how the disk store must then be started.
    pub(crate) fn accept(&self, readable: &Readable) -> Result<StoreStart, StorageError> {
        self.files().cut(readable.survey.last)?;
        if readable.is_in_store {
            return Ok(StoreStart::AsItIs);
        }
        self.store.as_ref().map_or(Ok(()), StoreDir::set_aside)?;
        Ok(StoreStart::Usual)
    }
}

/// Notes whether clients have changed the tree, without building it.
#[derive(Default)]
struct SeenData {
    has_data: bool,
}

impl SnapshotVisitor for SeenData {
    fn znode(&mut self, path: &str, _: Option<&[u8]>, _: i64, stat: StatPersisted) -> Result<(), String> {
        self.has_data |= !path.starts_with("/zookeeper") && (stat.pzxid > 0 || stat.mzxid > 0);
        Ok(())
    }
}

impl Restore for SeenData {
    fn reset(&mut self, _: bool) {}

    fn snapshot_loaded(&mut self, _: Zxid, _: Sections) {}

    fn txn(&mut self, _: Zxid, payload: &[u8]) -> Result<(), String> {
        let txn = Txn::decode(payload).map_err(|error| error.to_string())?;
        self.has_data |= !matches!(txn.body, Body::CreateSession(_) | Body::CloseSession(_) | Body::Error(_));
        Ok(())
    }
}
