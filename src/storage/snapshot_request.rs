//! Requests of `paddock snapshot take` to a running server, as files beside the snapshots: the right to write there is all that it takes.
//!
//! The server renames the empty file `paddock-snapshot-request.<id>.tmp` to `paddock-snapshot-answer.<id>.tmp`, takes a snapshot, and writes
//! its zxid or the reason of a failure there. A start removes both.

use std::path::{Path, PathBuf};

use super::error::{IoContext, StorageError};
use super::fs::FileSystem;
use super::names::{TEMPORARY_SUFFIX, remove_files};
use super::whole_file;
use crate::ids::Zxid;

const REQUEST_PREFIX: &str = "paddock-snapshot-request.";
const ANSWER_PREFIX: &str = "paddock-snapshot-answer.";
const ANSWER_BYTES_MAX: usize = 64 << 10;

type Answer = Result<Zxid, String>;

fn path(dir: &Path, prefix: &str, id: u64) -> PathBuf {
    dir.join(format!("{prefix}{id}{TEMPORARY_SUFFIX}"))
}

fn waiting(fs: &dyn FileSystem, dir: &Path) -> Vec<u64> {
    let id = |name: &String| name.strip_prefix(REQUEST_PREFIX)?.strip_suffix(TEMPORARY_SUFFIX)?.parse().ok();
    fs.list(dir).unwrap_or_default().iter().filter_map(id).collect()
}

pub(crate) fn is_waiting(fs: &dyn FileSystem, dir: &Path) -> bool {
    !waiting(fs, dir).is_empty()
}

pub(crate) fn ask(fs: &dyn FileSystem, dir: &Path, id: u64) -> Result<(), StorageError> {
    let path = path(dir, REQUEST_PREFIX, id);
    fs.create(&path).map(drop).context("create", &path)
}

/// Answers all waiting requests with one snapshot. An empty answer says that it is being taken.
pub(crate) fn answer(fs: &dyn FileSystem, dir: &Path, take: &dyn Fn() -> Answer) -> Result<(), StorageError> {
    let ids = waiting(fs, dir);
    if ids.is_empty() {
        return Ok(());
    }
    let answers: Vec<PathBuf> = ids.iter().map(|id| path(dir, ANSWER_PREFIX, *id)).collect();
    for (id, answer) in ids.iter().zip(&answers) {
        fs.rename(&path(dir, REQUEST_PREFIX, *id), answer).context("create", answer)?;
    }
    let text = take().map_or_else(|reason| reason, |zxid| zxid.0.to_string());
    answers.iter().try_for_each(|answer| whole_file::write(fs, answer, text.as_bytes()).or_else(|_| remove_files(fs, dir, [answer])))
}

/// The answer, once it is there.
pub(crate) fn collect(fs: &dyn FileSystem, dir: &Path, id: u64) -> Result<Option<Answer>, StorageError> {
    let (request, answer) = (path(dir, REQUEST_PREFIX, id), path(dir, ANSWER_PREFIX, id));
    if fs.exists(&request).context("look for", &request)? {
        return Ok(None);
    }
    if !fs.exists(&answer).context("look for", &answer)? {
        return Ok(Some(Err("It was restarted, or its disk is full; see its log".to_owned())));
    }
    let text = String::from_utf8_lossy(&whole_file::read(fs, &answer, ANSWER_BYTES_MAX)?).into_owned();
    if text.is_empty() {
        return Ok(None);
    }
    remove_files(fs, dir, [answer])?;
    Ok(Some(text.parse().map(Zxid).map_err(|_| text)))
}
