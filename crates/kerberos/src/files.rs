//! Reads Kerberos files with a size limit, and decodes the principals in keytabs and ticket caches.

use std::path::{Path, PathBuf};

use paddock_console::named_files;
use paddock_tls::asn1::Cursor;

use crate::principal::Principal;
use crate::{Error, Result};

const BYTES_MAX: u64 = 16 << 20;

pub(crate) fn read(what: &str, path: &Path) -> Result<Vec<u8>> {
    named_files::read_regular(path, BYTES_MAX).map_err(|error| Error::new(format!("cannot read {what} {}: {error}", path.display())))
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
