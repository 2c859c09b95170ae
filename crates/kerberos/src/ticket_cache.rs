//! Ticket cache files, versions 3 and 4, read only: <https://web.mit.edu/kerberos/krb5-latest/doc/formats/ccache_file_format.html>.

use std::path::{Path, PathBuf};

use paddock_tls::asn1::Cursor;

use crate::config::Config;
use crate::crypto::Key;
use crate::files;
use crate::messages::Credential;
use crate::principal::Principal;
use crate::{Error, Options, Result, bail};

pub(crate) fn path(options: &Options, config: &Config) -> PathBuf {
    let name = options.ticket_cache.clone().or_else(|| std::env::var_os("KRB5CCNAME").map(PathBuf::from));
    files::without_type(name.unwrap_or_else(|| default_name(config)))
}

pub(crate) fn default_name(config: &Config) -> PathBuf {
    let configured = config.libdefault("default_ccache_name").filter(|name| name.starts_with('/') || name.starts_with("FILE:"));
    let uid = rustix::process::getuid().as_raw().to_string();
    paddock_console::named_files::trust_paths_in(&format!("/tmp/krb5cc_{uid}"));
    configured.unwrap_or("/tmp/krb5cc_%{uid}").replace("%{uid}", &uid).replace("%{euid}", &uid).into()
}

/// Returns the cache owner's ticket-granting ticket with the latest expiry time. It may already have expired.
pub(crate) fn read_tgt(path: &Path) -> Result<Credential> {
    let name = path.to_string_lossy();
    if let Some(("KEYRING" | "KCM" | "API" | "DIR" | "MEMORY", _)) = name.split_once(':') {
        bail!("the ticket cache {name} is not a file; set KRB5CCNAME=FILE:/some/path and run kinit");
    }
    let bytes = files::read("the ticket cache", path).map_err(|error| Error::new(format!("{error}; run kinit -c FILE:{name}")))?;
    let Some((owner, credentials)) = decode(&bytes) else { bail!("{name} is not a ticket cache; run kinit") };
    let service = Principal::ticket_granting(&owner.realm, &owner.realm);
    let tgt = credentials.into_iter().filter(|one| one.service == service && one.client == owner).max_by_key(|one| one.end);
    tgt.ok_or_else(|| Error::new(format!("the ticket cache {name} has no ticket for {service} with an AES session key; run kinit")))
}

/// Returns the cache's owner and its usable credentials. Ignores a truncated last entry, which another program may still be writing.
pub(crate) fn decode(bytes: &[u8]) -> Option<(Principal, Vec<Credential>)> {
    let [5, version @ (3 | 4), rest @ ..] = bytes else { return None };
    let mut file = Cursor(rest);
    if *version == 4 {
        let _header = file.counted(2)?;
    }
    let owner = decode_principal(&mut file)?;
    Some((owner, std::iter::from_fn(|| decode_credential(&mut file, *version)).flatten().collect()))
}

fn decode_principal(file: &mut Cursor) -> Option<Principal> {
    let _name_type = file.take(4)?;
    files::principal(file, 4)
}

fn decode_credential(file: &mut Cursor, version: u8) -> Option<Result<Credential>> {
    let client = decode_principal(file)?;
    let service = decode_principal(file)?;
    if version == 3 {
        let _repeated_enctype = file.take(2)?;
    }
    let key = Key::new(file.number(2)?.into(), file.counted(4)?);
    let mut time = || file.number(4).map(i64::from);
    let authenticated = time()?;
    let start = time()?;
    let end = time()?;
    let renew_until = time()?;
    let _flags = file.take(5)?;
    for _addresses_then_authorization_data in 0..2 {
        for _ in 0..file.number(4)? {
            file.take(2)?;
            file.counted(4)?;
        }
    }
    let ticket = file.counted(4)?.to_vec();
    let _second_ticket = file.counted(4)?;
    Some(key.map(|session_key| Credential { client, service, session_key, start: start.max(authenticated), end, renew_until, ticket }))
}
