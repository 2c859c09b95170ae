//! Requests of `paddock snapshot take` to a running server, as files beside the snapshots: the right to write there is all that it takes.
//!
//! The server renames the empty file `paddock-snapshot-request.<id>.tmp` to `paddock-snapshot-answer.<id>.tmp`, takes a snapshot, and writes
//! its zxid or the reason of a failure there. A start removes both. `paddock scrub` and `paddock history` have files of
//! the same form.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::directory::{VERSION_DIR, is_in_use};
use super::error::{IoContext, StorageError};
use super::fs::FileSystem;
use super::names::{TEMPORARY_SUFFIX, remove_files};
use super::whole_file;

const ANSWER_BYTES_MAX: usize = 1 << 20;
const ANSWER_POLL: Duration = Duration::from_millis(50);

/// Why a request got no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("no Paddock runs on this directory")]
    NotRunning,
    #[error("It has stopped; see its log")]
    Stopped,
    #[error("It was restarted, or its disk is full; see its log")]
    Restarted,
    #[error("the server does not answer; it is starting, or older than Paddock 0.3.0")]
    Late,
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// The requests of one kind, by the beginning of their names.
#[derive(Clone, Copy)]
pub(crate) struct Requests(&'static str);

/// Those of `paddock snapshot take`.
pub(crate) const SNAPSHOTS: Requests = Requests("paddock-snapshot");
/// Those of `paddock scrub`.
pub(crate) const SCRUBS: Requests = Requests("paddock-scrub");
/// Those of `paddock history`.
pub(crate) const WRITERS: Requests = Requests("paddock-writers");

impl Requests {
    /// The files of a request and of its answer.
    fn paths(self, dir: &Path, id: u64) -> [PathBuf; 2] {
        ["request", "answer"].map(|part| dir.join(format!("{}-{part}.{id}{TEMPORARY_SUFFIX}", self.0)))
    }

    pub(crate) fn waiting(self, fs: &dyn FileSystem, dir: &Path) -> Vec<u64> {
        let id = |name: &String| name.strip_prefix(self.0)?.strip_prefix("-request.")?.strip_suffix(TEMPORARY_SUFFIX)?.parse().ok();
        fs.list(dir).unwrap_or_default().iter().filter_map(id).collect()
    }

    /// Asks the server that runs on a directory, and waits for its answer while it runs, but no longer than `limit`.
    pub(crate) fn ask(self, fs: &dyn FileSystem, data_dir: &Path, question: &[u8], limit: Duration) -> Result<String, RequestError> {
        let (dir, began) = (&data_dir.join(VERSION_DIR), Instant::now());
        let paths = self.paths(dir, fastrand::u64(..));
        if !is_in_use(fs, data_dir)? {
            return Err(RequestError::NotRunning);
        } else if question.is_empty() {
            fs.create(&paths[0]).context("create", &paths[0])?;
        } else {
            // It gets the owner and the permissions of the directory, so that the server can read one of root.
            whole_file::write_like(fs, &paths[0], question, dir)?;
        }
        while began.elapsed() < limit {
            std::thread::sleep(ANSWER_POLL);
            match collect(fs, dir, &paths)? {
                Some(answer) => return Ok(answer),
                None if is_in_use(fs, data_dir)? => {}
                None => return Err(RequestError::Stopped),
            }
        }
        remove_files(fs, dir, paths.iter().filter(|path| fs.exists(path).unwrap_or(false)))?;
        Err(RequestError::Late)
    }

    /// Answers each waiting question.
    pub(crate) fn answer_each(self, fs: &dyn FileSystem, dir: &Path, work: &dyn Fn(&[u8]) -> String) -> Result<(), StorageError> {
        for [request, answer] in self.waiting(fs, dir).into_iter().map(|id| self.paths(dir, id)) {
            let question = whole_file::read(fs, &request, ANSWER_BYTES_MAX);
            let written = question.and_then(|question| whole_file::write(fs, &answer, work(&question).as_bytes()));
            remove_files(fs, dir, [request]).and(written)?;
        }
        Ok(())
    }

    /// Answers all waiting requests with one call of `work`. An empty answer says that it is running.
    pub(crate) fn answer(self, fs: &dyn FileSystem, dir: &Path, work: &dyn Fn() -> String) -> Result<(), StorageError> {
        let paths: Vec<_> = self.waiting(fs, dir).into_iter().map(|id| self.paths(dir, id)).collect();
        if paths.is_empty() {
            return Ok(());
        }
        paths.iter().try_for_each(|[request, answer]| fs.rename(request, answer).context("create", answer))?;
        let text = work();
        paths.iter().try_for_each(|[_, answer]| whole_file::write(fs, answer, text.as_bytes()).or_else(|_| remove_files(fs, dir, [answer])))
    }

    /// Removes the answers that an earlier run has not finished, which ends the waiting for them.
    pub(crate) fn forget_answers(self, fs: &dyn FileSystem, dir: &Path) -> Result<(), StorageError> {
        let (names, prefix) = (fs.list(dir).context("list", dir)?, format!("{}-answer.", self.0));
        remove_files(fs, dir, names.iter().filter(|name| name.starts_with(&prefix)).map(|name| dir.join(name)))
    }
}

/// The answer, once it is there.
fn collect(fs: &dyn FileSystem, dir: &Path, [request, answer]: &[PathBuf; 2]) -> Result<Option<String>, RequestError> {
    if fs.exists(request).context("look for", request)? {
        return Ok(None);
    }
    if !fs.exists(answer).context("look for", answer)? {
        return Err(RequestError::Restarted);
    }
    let text = String::from_utf8_lossy(&whole_file::read(fs, answer, ANSWER_BYTES_MAX)?).into_owned();
    if text.is_empty() {
        return Ok(None);
    }
    remove_files(fs, dir, [answer])?;
    Ok(Some(text))
}
