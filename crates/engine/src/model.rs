//! An in-memory engine for tests and simulations. It models which writes survive a crash.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::{Batch, Engine, EngineView, NeedsDisk, Visit};

/// All values that a key has had, each with the number of its batch, oldest first. `None` is a deletion.
type Versions = Vec<(u64, Option<Arc<[u8]>>)>;

/// A deterministic engine. Clones share their state. It keeps every old value, so it is not for servers.
#[derive(Clone, Default)]
pub struct Model(Arc<Mutex<History>>);

#[derive(Default)]
struct History {
    keys: BTreeMap<Arc<[u8]>, Versions>,
    written: u64,
    flushed: u64,
    disk_reads: u64,
    is_refusing: bool,
    is_cold: bool,
}

fn value_after(versions: &Versions, batch: u64) -> Option<Arc<[u8]>> {
    versions[..versions.partition_point(|version| version.0 <= batch)].last()?.1.clone()
}

impl History {
    fn get(&self, key: &[u8], batch: u64) -> Option<Vec<u8>> {
        Some(value_after(self.keys.get(key)?, batch)?.to_vec())
    }
}

impl Model {
    fn history(&self) -> MutexGuard<'_, History> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An independent engine with the flushed batches and the first `seed % (unflushed + 1)` of the later ones.
    #[must_use]
    pub fn crashed(&self, seed: u64) -> Self {
        let history = self.history();
        let last = history.flushed + seed % (history.written - history.flushed + 1);
        let kept = history.keys.iter().filter_map(|(key, versions)| Some((key.clone(), vec![(last, Some(value_after(versions, last)?))])));
        Self(Arc::new(Mutex::new(History { keys: kept.collect(), written: last, flushed: last, ..History::default() })))
    }

    /// Sets whether [`Engine::try_write`] refuses.
    pub fn set_refusing(&self, is_refusing: bool) {
        self.history().is_refusing = is_refusing;
    }

    /// Sets whether [`Engine::get_cached`] needs the disk.
    pub fn set_cold(&self, is_cold: bool) {
        self.history().is_cold = is_cold;
    }

    /// Batches written.
    #[must_use]
    pub fn batches(&self) -> u64 {
        self.history().written
    }

    /// Batches that a crash may lose.
    #[must_use]
    pub fn unflushed_batches(&self) -> u64 {
        let history = self.history();
        history.written - history.flushed
    }

    /// Keys asked for with [`Engine::get`] and [`Engine::get_many`].
    #[must_use]
    pub fn disk_reads(&self) -> u64 {
        self.history().disk_reads
    }
}

impl Engine for Model {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.get_many(&[key]).remove(0)
    }

    fn get_cached(&self, key: &[u8]) -> Result<Option<Vec<u8>>, NeedsDisk> {
        let history = self.history();
        if history.is_cold { Err(NeedsDisk) } else { Ok(history.get(key, history.written)) }
    }

    fn get_many(&self, keys: &[&[u8]]) -> Vec<Option<Vec<u8>>> {
        let mut history = self.history();
        history.disk_reads += keys.len() as u64;
        keys.iter().map(|key| history.get(key, history.written)).collect()
    }

    fn get_durable(&self, key: &[u8]) -> Option<Vec<u8>> {
        let history = self.history();
        history.get(key, history.flushed)
    }

    fn try_write(&self, batch: &Batch) -> bool {
        let has_space = !self.history().is_refusing;
        if has_space {
            self.write(batch);
        }
        has_space
    }

    fn write(&self, batch: &Batch) {
        let history = &mut *self.history();
        history.written += 1;
        for (key, value) in batch.iter() {
            history.keys.entry(key.into()).or_default().push((history.written, value.map(Arc::from)));
        }
    }

    fn flush(&self) {
        let mut history = self.history();
        history.flushed = history.written;
    }

    fn view(&self) -> Box<dyn EngineView> {
        Box::new(ModelView { model: self.clone(), batch: self.batches() })
    }

    fn fail(&self, reason: &str) -> ! {
        panic!("the store is damaged: {reason}")
    }
}

struct ModelView {
    model: Model,
    batch: u64,
}

impl EngineView for ModelView {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.model.history().get(key, self.batch)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) {
        let first = |start: Bound<&[u8]>| {
            let history = self.model.history();
            let mut range = history.keys.range::<[u8], _>((start, Bound::Unbounded)).take_while(|(key, _)| &key[..] < to);
            range.find_map(|(key, versions)| Some((key.clone(), value_after(versions, self.batch)?)))
        };
        let mut next = first(Bound::Included(from));
        while let Some((key, value)) = next
            && visit(&key, &value)
        {
            next = first(Bound::Excluded(&key));
        }
    }
}
