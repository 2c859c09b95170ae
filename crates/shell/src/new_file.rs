//! Applies [`paddock_console::new_file`] to a file of the `tempfile` crate.

use std::path::Path;

use tempfile::{NamedTempFile, PersistError};

/// Renames `file` to `path` unless `path` exists. On a mounted object store, two concurrent processes may both succeed.
///
/// # Errors
/// `AlreadyExists` if `path` exists, or any error from the rename.
pub(crate) fn persist(file: NamedTempFile, path: &Path) -> Result<(), PersistError> {
    paddock_console::new_file::rename_unless_taken(file.path(), path).map_err(|error| PersistError { error, file })
}
