//! Reads Kerberos files with a size limit, and decodes the principals in keytabs and ticket caches.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use paddock_console::{named_files, size};
use paddock_tls::asn1::Cursor;

use crate::principal::Principal;
use crate::{Error, Result};

const BYTES_MAX: u64 = 16 << 20;

pub(crate) fn read(what: &str, path: &Path) -> Result<Vec<u8>> {
    let read = || {
        // Check the file type first, because opening a FIFO would block.
        let metadata = named_files::metadata(path)?;
        if !metadata.is_file() || metadata.len() > BYTES_MAX {
            return Err(io::Error::other(format!("not a regular file of at most {}", size::format(BYTES_MAX))));
        }
        let mut bytes = Vec::new();
        named_files::open(path)?.take(BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    read().map_err(|error| Error::new(format!("cannot read {what} {}: {error}", path.display())))
}

/// The path in a name such as `FILE:/etc/krb5.keytab`.
pub(crate) fn without_type(name: PathBuf) -> PathBuf {
    match name.to_str().and_then(|name| name.split_once(':')) {
        Some(("FILE" | "WRFILE" | "file", path)) => path.into(),
        _ => name,
    }
}

/// Reads the number of components, the realm and the components.
pub(crate) fn principal(file: &mut Cursor<'_>, width: usize) -> Option<Principal> {
    let count = file.number(width).filter(|count| *count < 256)?;
    let mut text = || Some(String::from_utf8_lossy(file.counted(width)?).into_owned());
    Some(Principal { realm: text()?, components: (0..count).map(|_| text()).collect::<Option<_>>()? })
}
