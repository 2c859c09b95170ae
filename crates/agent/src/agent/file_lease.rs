//! Publishes the end of the agent's lease in the run directory, for the guard of the rendered files and for the next agent process.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::config::Config;
use crate::session::saved::saved_ticket;
use crate::system::clock::Moment;
use crate::system::slot::SharedFile;

pub(crate) const FILE: &str = "file-lease";

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct SavedFileLease {
    /// Identifies the agent process, so that the guard of an earlier one can exit.
    pub guard: u32,
    /// When the lease ends. `None` once a stopping agent has applied `stale` itself.
    pub until: Option<Moment>,
}

/// The agent's lease, as the file guard and the next agent process see it.
pub(crate) struct FileLease {
    file: SharedFile,
    pub guard: u32,
    /// `None` after [`Self::end`].
    until: Mutex<Option<Moment>>,
    /// Whether a stopping agent has failed to replace or remove a file.
    has_leftover: AtomicBool,
}

/// Returns the end of the previous agent's lease, if that agent's session can be resumed.
pub(crate) fn inherited_lease(config: &Config) -> Moment {
    let saved = SharedFile::read::<SavedFileLease>(&config.run_dir.join(FILE)).filter(|_| saved_ticket(config).is_some());
    saved.and_then(|saved| saved.until).unwrap_or_default()
}

impl FileLease {
    pub(crate) fn open(config: &Config) -> Result<Self, String> {
        let until = Some(inherited_lease(config));
        let file = SharedFile::open(&config.run_dir.join(FILE), 0o600)?;
        let guard = fastrand::u32(..);
        file.write(&SavedFileLease { guard, until })?;
        Ok(Self { file, guard, until: Mutex::new(until), has_leftover: AtomicBool::new(false) })
    }

    pub(crate) fn until(&self) -> Moment {
        self.until.lock().unwrap_or_default()
    }

    pub(crate) fn renew(&self, end: Moment) -> Result<(), String> {
        let mut until = self.until.lock();
        *until = until.map(|_| end);
        until.map_or(Ok(()), |_| self.file.write(&SavedFileLease { guard: self.guard, until: *until }))
    }

    pub(crate) fn note_leftover(&self) {
        self.has_leftover.store(true, SeqCst);
    }

    pub(crate) fn has_leftover(&self) -> bool {
        self.has_leftover.load(SeqCst)
    }

    /// Ends the lease of an agent that stops. The guard takes over unless the render threads have applied `stale`.
    pub(crate) fn end(&self, have_threads_ended: bool) -> Result<(), String> {
        let is_applied = have_threads_ended && !self.has_leftover();
        let mut until = self.until.lock();
        *until = None;
        self.file.write(&SavedFileLease { guard: self.guard, until: (!is_applied).then_some(Moment(0)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden_tests::assert_shared_file;

    #[test]
    fn a_saved_file_lease_keeps_its_bytes() {
        assert_shared_file("file-lease", &SavedFileLease { guard: 7, until: Some(Moment(12_386_596)) });
        assert_shared_file("file-lease/ended", &SavedFileLease { guard: 7, until: None });
    }
}
