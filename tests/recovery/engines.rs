//! Disk store engines for the simulated file system. Each is an in-memory model that saves its keys in one file, so that disk images
//! include them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use paddock::database::Engines;
use paddock::storage::FileSystem;
use paddock_engine::{Batch, Engine, EngineError, EngineView, Model, NeedsDisk};
use parking_lot::Mutex;

use super::random::Random;

/// The panic payload of an engine that cannot write. A real server would exit at that point.
pub(crate) struct EngineFailure;

/// The engines of one process.
pub(crate) struct SimEngines {
    fs: Arc<dyn FileSystem>,
    opened: Mutex<Vec<Arc<SimEngine>>>,
}

struct SimEngine {
    model: Model,
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    random: Mutex<Random>,
    is_removed: AtomicBool,
}

impl SimEngines {
    pub(crate) fn new(fs: &Arc<dyn FileSystem>) -> Self {
        Self { fs: Arc::clone(fs), opened: Mutex::default() }
    }

    fn engine(&self, path: &Path, mut saved: &[u8]) -> Arc<SimEngine> {
        let (model, mut batch, random) = (Model::default(), Batch::default(), Mutex::new(Random(saved.len() as u64)));
        while !saved.is_empty() {
            batch.put(take_field(&mut saved), take_field(&mut saved));
        }
        model.write(&batch);
        model.flush();
        let engine = Arc::new(SimEngine { model, fs: Arc::clone(&self.fs), path: path.into(), random, is_removed: AtomicBool::new(false) });
        self.opened.lock().push(Arc::clone(&engine));
        engine
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut saved = vec![0; self.fs.len(path)? as usize];
        self.fs.open(path)?.read_at(&mut saved, 0)?;
        Ok(saved)
    }
}

fn take_field<'a>(bytes: &mut &'a [u8]) -> &'a [u8] {
    let (len, rest) = bytes.split_first_chunk().expect("a length");
    let (field, rest) = rest.split_at(usize::from_be_bytes(*len));
    *bytes = rest;
    field
}

impl Engines for SimEngines {
    fn create(&self, dir: &Path) -> Result<Arc<dyn Engine>, String> {
        assert!(!self.fs.exists(dir).expect("it can be asked"), "{} is created twice", dir.display());
        let engine = self.engine(dir, &[]);
        self.fs.create(dir).and_then(|_| engine.sync()).map_err(|error| error.to_string())?;
        Ok(engine)
    }

    /// Opening makes the existing state durable, as RocksDB does by syncing a new manifest.
    fn open(&self, dir: &Path) -> Result<Arc<dyn Engine>, EngineError> {
        let engine = self.engine(dir, &self.read(dir).map_err(|error| EngineError::Io(error.to_string()))?);
        engine.sync().map_err(|error| EngineError::Io(error.to_string()))?;
        Ok(engine)
    }

    fn list(&self, store_dir: &Path) -> Result<Vec<PathBuf>, String> {
        Ok(self.fs.list(store_dir).unwrap_or_default().iter().map(|name| store_dir.join(name)).collect())
    }

    fn remove(&self, dir: &Path) -> Result<(), String> {
        self.opened.lock().iter().filter(|engine| engine.path == dir).for_each(|engine| engine.is_removed.store(true, Relaxed));
        self.fs.remove(dir).map_err(|error| error.to_string())
    }
}

impl SimEngine {
    /// Until the directory is synced, a power cut leaves this state or any that was saved before it.
    fn save(&self) -> io::Result<()> {
        if self.is_removed.load(Relaxed) || self.model.unflushed_batches() == 0 {
            return Ok(());
        }
        let (mut saved, next) = (Vec::new(), self.path.with_file_name("next"));
        self.model.view().scan(&[], &[u8::MAX], &mut |key, value| {
            [&key.len().to_be_bytes(), key, &value.len().to_be_bytes(), value].iter().for_each(|part| saved.extend_from_slice(part));
            true
        });
        // A crash during a rename may have left `next` as a second link to the engine's file.
        if self.fs.exists(&next)? {
            self.fs.remove(&next)?;
        }
        let mut file = self.fs.create(&next)?;
        file.write_all_at(&saved, 0)?;
        file.sync_data()?;
        self.fs.rename(&next, &self.path)
    }

    fn sync(&self) -> io::Result<()> {
        self.fs.sync_dir(self.path.parent().expect("the store's directory"))
    }
}

fn or_end(result: io::Result<()>) {
    result.unwrap_or_else(|_| std::panic::resume_unwind(Box::new(EngineFailure)));
}

impl Engine for SimEngine {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.model.get(key)
    }

    fn get_cached(&self, key: &[u8]) -> Result<Option<Vec<u8>>, NeedsDisk> {
        if key.len().is_multiple_of(2) { Err(NeedsDisk) } else { self.model.get_cached(key) }
    }

    fn get_many(&self, keys: &[&[u8]]) -> Vec<Option<Vec<u8>>> {
        self.model.get_many(keys)
    }

    fn get_durable(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.model.get_durable(key)
    }

    fn try_write(&self, batch: &Batch) -> bool {
        let has_space = !self.random.lock().once_in(6);
        if has_space {
            self.write(batch);
        }
        has_space
    }

    /// Saves at random, because RocksDB also flushes without being asked.
    fn write(&self, batch: &Batch) {
        self.model.write(batch);
        if self.random.lock().once_in(4) {
            or_end(self.save());
        }
    }

    fn flush(&self) {
        or_end(self.save().and_then(|()| self.sync()));
        self.model.flush();
    }

    fn view(&self) -> Box<dyn EngineView> {
        self.model.view()
    }

    fn fail(&self, reason: &str) -> ! {
        self.model.fail(reason)
    }
}
