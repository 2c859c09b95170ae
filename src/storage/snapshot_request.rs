//! Requests of `paddock snapshot take` to a running server, as files beside the snapshots: the right to write there is all that it takes.
//!
//! The server renames the empty file `paddock-snapshot-request.<id>.tmp` to `paddock-snapshot-answer.<id>.tmp`, takes a snapshot, and writes
//! its zxid or the reason of a failure there. A start removes both. `paddock scrub` and `paddock history` have files of
//! the same form.

use std::path::{Path, PathBuf};

use super::error::{IoContext, StorageError};
use super::fs::FileSystem;
use super::names::{TEMPORARY_SUFFIX, remove_files};
use super::whole_file;
use crate::ids::Zxid;

const ANSWER_BYTES_MAX: usize = 1 << 20;
const RESTARTED: &str = "It was restarted, or its disk is full; see its log";

type Answer = Result<Zxid, String>;

/// The requests of one kind, by the beginning of their names.
#[derive(Clone, Copy)]
pub(crate) struct Requests(&'static str);

const SNAPSHOTS: Requests = Requests("paddock-snapshot");
/// Those of `paddock scrub`.
pub(crate) const SCRUBS: Requests = Requests("paddock-scrub");
/// Those of `paddock history`.
pub(crate) const WRITERS: Requests = Requests("paddock-writers");

impl Requests {
    /// The files of a request and of its answer.
    fn paths(self, dir: &Path, id: u64) -> [PathBuf; 2] {
        ["request", "answer"].map(|part| dir.join(format!("{}-{part}.{id}{TEMPORARY_SUFFIX}", self.0)))
    }

    fn waiting(self, fs: &dyn FileSystem, dir: &Path) -> Vec<u64> {
        let id = |name: &String| name.strip_prefix(self.0)?.strip_prefix("-request.")?.strip_suffix(TEMPORARY_SUFFIX)?.parse().ok();
        fs.list(dir).unwrap_or_default().iter().filter_map(id).collect()
    }

    pub(crate) fn ask(self, fs: &dyn FileSystem, dir: &Path, id: u64) -> Result<(), StorageError> {
        let [path, _] = self.paths(dir, id);
        fs.create(&path).map(drop).context("create", &path)
    }

    /// A request with a question in it. It gets the owner and the permissions of the directory, so that the server can read one of root.
    pub(crate) fn ask_about(self, fs: &dyn FileSystem, dir: &Path, id: u64, question: &[u8]) -> Result<(), StorageError> {
        whole_file::write_like(fs, &self.paths(dir, id)[0], question, dir)
    }

    /// Removes a request that got no answer.
    pub(crate) fn withdraw(self, fs: &dyn FileSystem, dir: &Path, id: u64) -> Result<(), StorageError> {
        remove_files(fs, dir, self.paths(dir, id).iter().filter(|path| fs.exists(path).unwrap_or(false)))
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

    /// The answer, once it is there; or why none will come.
    pub(crate) fn collect(self, fs: &dyn FileSystem, dir: &Path, id: u64) -> Result<Option<Result<String, String>>, StorageError> {
        let [request, answer] = self.paths(dir, id);
        if fs.exists(&request).context("look for", &request)? {
            return Ok(None);
        }
        if !fs.exists(&answer).context("look for", &answer)? {
            return Ok(Some(Err(RESTARTED.to_owned())));
        }
        let text = String::from_utf8_lossy(&whole_file::read(fs, &answer, ANSWER_BYTES_MAX)?).into_owned();
        if text.is_empty() {
            return Ok(None);
        }
        remove_files(fs, dir, [answer]).map(|()| Some(Ok(text)))
    }
}

pub(crate) fn is_waiting(fs: &dyn FileSystem, dir: &Path) -> bool {
    !SNAPSHOTS.waiting(fs, dir).is_empty()
}

pub(crate) fn ask(fs: &dyn FileSystem, dir: &Path, id: u64) -> Result<(), StorageError> {
    SNAPSHOTS.ask(fs, dir, id)
}

/// Answers all waiting requests with one snapshot.
pub(crate) fn answer(fs: &dyn FileSystem, dir: &Path, take: &dyn Fn() -> Answer) -> Result<(), StorageError> {
    SNAPSHOTS.answer(fs, dir, &|| take().map_or_else(|reason| reason, |zxid| zxid.0.to_string()))
}

/// The answer, once it is there.
pub(crate) fn collect(fs: &dyn FileSystem, dir: &Path, id: u64) -> Result<Option<Answer>, StorageError> {
    Ok(SNAPSHOTS.collect(fs, dir, id)?.map(|answer| answer.and_then(|text| text.parse().map(Zxid).map_err(|_| text))))
}
