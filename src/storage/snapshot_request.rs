//! File-based requests from `paddock snapshot take`, `paddock scrub` and `paddock history` to a running server. The files are in the
//! snapshot directory, so write access to that directory is the only authorization needed.
//!
//! For a snapshot, the command creates the file `paddock-snapshot-request.<id>.tmp`, which is empty unless the snapshot may
//! displace the history. The server renames it to
//! `paddock-snapshot-answer.<id>.tmp`, takes the snapshot, and writes the zxid or an error message into the file. Startup removes leftover
//! files.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::directory::{VERSION_DIR, is_in_use};
use super::error::{IoContext, StorageError};
use super::fs::FileSystem;
use super::inventory;
use super::names::{TEMPORARY_SUFFIX, remove_files};
use super::whole_file;

const ANSWER_BYTES_MAX: usize = 1 << 20;
const ANSWER_POLL: Duration = Duration::from_millis(50);

/// Why a request got no answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("no Paddock server is running on this directory")]
    NotRunning,
    #[error("It has stopped; see its log")]
    Stopped,
    #[error("It was restarted, or its disk is full; see its log")]
    Restarted,
    #[error("the server does not answer; it may still be starting")]
    Late,
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// One kind of request that a command sends to a running server by creating a file. The string is the prefix of the file name.
#[derive(Clone, Copy)]
pub(crate) struct Requests(&'static str);

/// Requests from `paddock snapshot take`.
pub(crate) const SNAPSHOTS: Requests = Requests(inventory::NEW_SNAPSHOT);
/// Requests from `paddock scrub`.
pub(crate) const SCRUBS: Requests = Requests(inventory::SCRUB_REQUEST);
/// Requests from `paddock history`, which asks which client owned a session.
pub(crate) const WRITERS: Requests = Requests(inventory::WRITERS_REQUEST);

impl Requests {
    /// The files of a request and of its answer.
    fn paths(self, dir: &Path, id: u64) -> [PathBuf; 2] {
        ["request", "answer"].map(|part| dir.join(format!("{}-{part}.{id}{TEMPORARY_SUFFIX}", self.0)))
    }

    pub(crate) fn waiting(self, fs: &dyn FileSystem, dir: &Path) -> Result<Vec<u64>, StorageError> {
        let id = |name: &String| name.strip_prefix(self.0)?.strip_prefix("-request.")?.strip_suffix(TEMPORARY_SUFFIX)?.parse().ok();
        match fs.list(dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            names => Ok(names.context("list", dir)?.iter().filter_map(id).collect()),
        }
    }

    /// Sends `question` to the server that uses `data_dir`, and waits for the answer. Fails if the server stops or `limit` expires.
    pub(crate) fn ask(self, fs: &dyn FileSystem, data_dir: &Path, question: &[u8], limit: Duration) -> Result<String, RequestError> {
        let dir = &data_dir.join(VERSION_DIR);
        let began = Instant::now();
        let paths = self.paths(dir, fastrand::u64(..));
        if !is_in_use(fs, data_dir)? {
            return Err(RequestError::NotRunning);
        } else if question.is_empty() {
            fs.create(&paths[0]).context("create", &paths[0])?;
        } else {
            // Give the file the directory's owner and permissions, so that the server can read a request made by root.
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

    /// Answers each pending request file separately, with the result of calling `work` on the file's content.
    pub(crate) fn answer_each(self, fs: &dyn FileSystem, dir: &Path, work: &dyn Fn(&[u8]) -> String) -> Result<(), StorageError> {
        for [request, answer] in self.waiting(fs, dir)?.into_iter().map(|id| self.paths(dir, id)) {
            let question = whole_file::read(fs, &request, ANSWER_BYTES_MAX);
            let written = question.and_then(|question| whole_file::write(fs, &answer, work(&question).as_bytes()));
            remove_files(fs, dir, [request]).and(written)?;
        }
        Ok(())
    }

    /// Answers all waiting requests with one call of `work`. `work` learns whether any request has content. The answer files stay
    /// empty while it runs.
    pub(crate) fn answer(self, fs: &dyn FileSystem, dir: &Path, work: &dyn Fn(bool) -> String) -> Result<(), StorageError> {
        let paths: Vec<_> = self.waiting(fs, dir)?.into_iter().map(|id| self.paths(dir, id)).collect();
        if paths.is_empty() {
            return Ok(());
        }
        let mut has_content = false;
        for [request, answer] in &paths {
            // An entry that cannot be examined must be answered too, or it would block every later request.
            if fs.len(request).is_ok_and(|bytes| bytes > 0) {
                has_content = true;
                whole_file::write(fs, request, &[])?;
            }
            fs.rename(request, answer).context("create", answer)?;
        }
        let text = work(has_content);
        paths.iter().try_for_each(|[_, answer]| whole_file::write(fs, answer, text.as_bytes()).or_else(|_| remove_files(fs, dir, [answer])))
    }

    /// Removes answer files left by an earlier server process, so that the commands waiting for them fail instead of hanging.
    pub(crate) fn forget_answers(self, fs: &dyn FileSystem, dir: &Path) -> Result<(), StorageError> {
        let names = fs.list(dir).context("list", dir)?;
        let prefix = format!("{}-answer.", self.0);
        remove_files(fs, dir, names.iter().filter(|name| name.starts_with(&prefix)).map(|name| dir.join(name)))
    }
}

/// Reads and removes the answer file. Returns `None` while the request is pending or in progress.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::RealFileSystem;

    #[test]
    fn an_unreadable_request_does_not_block_the_others() {
        let dir = tempfile::tempdir().expect("a directory");
        let [unreadable, _] = SCRUBS.paths(dir.path(), 1);
        let paths = SCRUBS.paths(dir.path(), 2);
        std::os::unix::fs::symlink(&unreadable, &unreadable).expect("a link to itself");
        std::fs::write(&paths[0], "").expect("writable");
        SCRUBS.answer(&RealFileSystem, dir.path(), &|has_content| has_content.to_string()).expect("answered");
        assert_eq!(collect(&RealFileSystem, dir.path(), &paths).expect("readable").as_deref(), Some("false"));
        assert!(SCRUBS.waiting(&RealFileSystem, dir.path()).expect("readable").is_empty());
    }
}
