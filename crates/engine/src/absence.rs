//! Records why RocksDB is unavailable in this process, so that errors can state the reason.

use std::sync::OnceLock;

static LOAD_FAILURE: OnceLock<String> = OnceLock::new();

/// Records the system's error message from a failed attempt to load the installed RocksDB library.
pub fn set_load_failure(cause: String) {
    LOAD_FAILURE.get_or_init(|| cause);
}

/// What [`set_load_failure`] has recorded.
#[must_use]
pub fn load_failure() -> Option<&'static str> {
    LOAD_FAILURE.get().map(String::as_str)
}

pub(crate) fn reason() -> String {
    match load_failure() {
        Some(cause) => format!(
            "this system cannot load RocksDB ({cause}). It needs librocksdb.so of the package, and libstdc++ of GCC 6 or later: install \
             the missing library, or add its directory to LD_LIBRARY_PATH"
        ),
        None => {
            "this binary was built without the feature disk-store. Use a package or the image, or build it with `make build-disk-store`"
                .into()
        }
    }
}
