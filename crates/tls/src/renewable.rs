//! Replaces a value when the files that it was built from change, and keeps the last valid value while they cannot be used.
//!
//! Contents are compared, because modification times and inodes do not reveal swapped symbolic links or copies that preserve the time.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::options::Error;

/// What [`crate::Tls::refresh`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refresh {
    /// Nothing has changed since the last refresh.
    Unchanged,
    /// New connections use the new files.
    Renewed,
    /// The files changed and cannot be used; the old ones stay in use.
    Failed(Error),
}

/// A value of type `T`, built from the files `F`.
pub(crate) struct Renewable<F, T> {
    /// The result of the last read of the files. This lock is held for a whole refresh, and is taken before the other locks.
    seen: Mutex<Result<F, Error>>,
    /// Never locked while files are read or decoded.
    current: Mutex<Arc<T>>,
    failure: Mutex<Option<Error>>,
}

impl<F: PartialEq, T> Renewable<F, T> {
    pub(crate) fn new(files: F, value: T) -> Self {
        Self { seen: Mutex::new(Ok(files)), current: Mutex::new(Arc::new(value)), failure: Mutex::default() }
    }

    pub(crate) fn current(&self) -> Arc<T> {
        self.current.lock().clone()
    }

    pub(crate) fn failure(&self) -> Option<Error> {
        self.failure.lock().clone()
    }

    /// Replaces the value with its `successor` if the result of `read` has changed.
    pub(crate) fn refresh(&self, read: impl Fn() -> Result<F, Error>, successor: impl FnOnce(&T, &F) -> Result<T, Error>) -> Refresh {
        let mut seen = self.seen.lock();
        let files = read();
        let changed = files != *seen;
        if !changed && !self.failure().is_some_and(|failure| failure.is_temporary) {
            return Refresh::Unchanged;
        }
        let successor = files.as_ref().map_err(Error::clone).and_then(|files| successor(&self.current(), files));
        // The files were replaced during the check, which may have compared them with newer ones. The next refresh checks again.
        if successor.is_ok() && read() != files {
            return Refresh::Unchanged;
        }
        *seen = files;
        match successor {
            Ok(new) => {
                *self.current.lock() = Arc::new(new);
                *self.failure.lock() = None;
                Refresh::Renewed
            }
            Err(error) => {
                let before = self.failure.lock().replace(error.clone());
                if changed || before.as_ref() != Some(&error) { Refresh::Failed(error) } else { Refresh::Unchanged }
            }
        }
    }
}
