//! Renames a completed temporary file without overwriting an existing file, even on a file system without hard links.

use std::io::ErrorKind;
use std::path::Path;

use tempfile::{NamedTempFile, PersistError};

/// Renames `file` to `path` unless `path` exists. Mounted object stores support neither hard links nor no-replace renames, and report this
/// with various errors. The fallback checks for `path` and then renames, so two concurrent processes may both succeed.
///
/// # Errors
/// `AlreadyExists` if `path` exists, or any error from the rename.
pub fn persist(file: NamedTempFile, path: &Path) -> Result<(), PersistError> {
    file.persist_noclobber(path).map(drop).or_else(|failure| after_refusal(failure, path))
}

fn after_refusal(PersistError { error, file }: PersistError, path: &Path) -> Result<(), PersistError> {
    if matches!(error.kind(), ErrorKind::AlreadyExists | ErrorKind::NotFound) {
        return Err(PersistError { error, file });
    }
    match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => file.persist(path).map(drop),
        found => Err(PersistError { error: found.err().unwrap_or_else(|| ErrorKind::AlreadyExists.into()), file }),
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, io};

    use super::*;

    #[test]
    fn without_hard_links_a_file_gets_a_free_name_and_no_other() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("name");
        let outcomes = ["first", "second"].map(|content| {
            let file = NamedTempFile::new_in(dir.path()).expect("a file");
            fs::write(&file, content).expect("writable");
            after_refusal(PersistError { error: io::Error::other("no hard links"), file }, &path).map_err(|failure| failure.error.kind())
        });
        assert_eq!(outcomes, [Ok(()), Err(ErrorKind::AlreadyExists)]);
        assert_eq!((fs::read_to_string(&path).ok(), fs::read_dir(&dir).expect("readable").count()), (Some("first".to_owned()), 1));
    }
}
