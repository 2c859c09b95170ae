//! Keytab files, version 0x0502: <https://web.mit.edu/kerberos/krb5-latest/doc/formats/keytab_file_format.html>.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use paddock_tls::asn1::Cursor;
use parking_lot::Mutex;

use crate::config::Config;
use crate::crypto::{Enctype, Key, Usage};
use crate::files;
use crate::messages::EncryptedData;
use crate::principal::Principal;
use crate::{Error, Options, Result, bail, clock};

pub(crate) struct Entry {
    pub principal: Principal,
    pub version: u32,
    pub enctype: i64,
    /// The key, or an error if its encryption type is not supported.
    pub key: Result<Key>,
}

pub(crate) struct Keytab {
    pub path: PathBuf,
    /// Highest key version first.
    pub entries: Vec<Entry>,
}

impl Keytab {
    pub(crate) fn parse(path: &Path, bytes: &[u8]) -> Result<Self> {
        let Some(mut entries) = decode_entries(bytes).filter(|entries| !entries.is_empty()) else {
            bail!("{} is not a keytab, or is empty or truncated; export it again with kadmin's ktadd", path.display());
        };
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.version));
        Ok(Self { path: path.into(), entries })
    }

    /// Returns the usable keys of a principal with their versions, highest version first. Fails if there are none.
    pub(crate) fn keys(&self, principal: &Principal) -> Result<Vec<(u32, &Key)>> {
        let path = self.path.display();
        let own: Vec<_> = self.entries.iter().filter(|entry| entry.principal.eq_ignore_case(principal)).collect();
        let keys: Vec<_> = own.iter().filter_map(|entry| Some((entry.version, entry.key.as_ref().ok()?))).collect();
        match own.first() {
            Some(Entry { key: Err(error), .. }) if keys.is_empty() => bail!("the keytab {path} has no usable key for {principal}: {error}"),
            Some(_) => Ok(keys),
            None => {
                let names = distinct(self.entries.iter().map(|entry| entry.principal.to_string()).collect());
                let remedy = if self.entries.iter().any(|entry| entry.principal.realm == principal.realm) {
                    "use one of these names, or add the key with kadmin's ktadd"
                } else {
                    "the realm is wrong: check default_realm and [domain_realm] in krb5.conf"
                };
                bail!("the keytab {path} has no key for {principal}, only for {names}; {remedy}")
            }
        }
    }

    /// Tries every key version, because keytabs made with ktutil or ktpass often have wrong numbers.
    pub(crate) fn decrypt(&self, principal: &Principal, usage: Usage, data: &EncryptedData) -> Result<Vec<u8>> {
        let path = self.path.display();
        let keys = self.keys(principal)?;
        if let Some(plaintext) = keys.iter().find_map(|(_, key)| data.decrypt(key, usage)) {
            return Ok(plaintext);
        }
        let enctype = Enctype::from_number(data.enctype)?;
        let name = enctype.names()[0];
        let versions: Vec<i64> = keys.iter().filter(|(_, key)| key.enctype() == enctype).map(|(version, _)| (*version).into()).collect();
        let Some(&newest) = versions.first() else {
            let types = distinct(keys.iter().map(|(_, key)| key.enctype().names()[0].to_owned()).collect());
            bail!("the keytab {path} has no {name} key for {principal}, only {types}; export the keytab again");
        };
        let known = distinct(versions.iter().map(i64::to_string).collect());
        match data.key_version.filter(|used| !versions.contains(used)) {
            Some(used) => {
                let remedy =
                    if used > newest { "the keytab is out of date: export it again" } else { "the client needs a new ticket (kinit)" };
                bail!("the KDC used key version {used} of {principal}, but the keytab {path} has version {known}; {remedy}")
            }
            None => bail!(
                "the key of {principal} in the keytab {path} (version {known}) is not the one that the KDC used; export the keytab again"
            ),
        }
    }
}

/// Formats `texts` as a comma-separated list for a message, and abbreviates a long list.
pub(crate) fn distinct(texts: BTreeSet<String>) -> String {
    const SHOWN_MAX: usize = 12;
    let more = if texts.len() > SHOWN_MAX { format!(" and {} more", texts.len() - SHOWN_MAX) } else { String::new() };
    texts.into_iter().take(SHOWN_MAX).collect::<Vec<_>>().join(", ") + &more
}

fn decode_entries(bytes: &[u8]) -> Option<Vec<Entry>> {
    let mut file = Cursor(bytes.strip_prefix(&[5, 2])?);
    let mut entries = Vec::new();
    while let Some(length) = file.number(4).map(u32::cast_signed).filter(|length| *length != 0) {
        let mut record = Cursor(file.take(length.unsigned_abs() as usize)?);
        // A negative length marks a deleted entry.
        if length > 0 {
            let principal = files::principal(&mut record, 2)?;
            let _name_type_and_time = record.take(8)?;
            let short_version = record.number(1)?;
            let enctype = record.number(2)?.into();
            let key = Key::new(enctype, record.counted(2)?);
            let version = record.number(4).filter(|version| *version != 0).unwrap_or(short_version);
            entries.push(Entry { principal, version, enctype, key });
        }
    }
    Some(entries)
}

/// A file's inode, size and ctime, used to detect changes.
type Stamp = (u64, u64, i64);

/// A keytab that is read again when its file changes.
pub(crate) struct KeytabFile(Mutex<(Option<Stamp>, Arc<Keytab>)>);

impl KeytabFile {
    pub(crate) fn open(options: &Options, config: &Config) -> Result<Self> {
        let name = options.keytab.clone().or_else(|| std::env::var_os("KRB5_KTNAME").map(PathBuf::from));
        let path =
            files::without_type(name.unwrap_or_else(|| config.libdefault("default_keytab_name").unwrap_or("/etc/krb5.keytab").into()));
        Ok(Self(Mutex::new((None, Self::read(&path)?))))
    }

    fn read(path: &Path) -> Result<Arc<Keytab>> {
        Keytab::parse(path, &files::read("the keytab", path)?).map(Arc::new)
    }

    /// Runs `work` on the current keys. While the file is missing or half written, the last keys stay in use.
    pub(crate) fn with<T>(&self, work: impl FnOnce(&Keytab) -> Result<T>) -> Result<T> {
        let (keytab, failure) = self.current();
        match (work(&keytab), failure) {
            (Err(error), Some(failure)) => {
                Err(Error::new(format!("{error} (keys read earlier are in use: {failure})")).with_kind(error.kind()))
            }
            (result, _) => result,
        }
    }

    fn current(&self) -> (Arc<Keytab>, Option<Error>) {
        let (known, keytab) = &mut *self.0.lock();
        // Do not record the stamp of a recently changed file, because a second change within the same second would go unnoticed.
        let settled = keytab.path.metadata().ok().filter(|file| file.ctime().abs_diff(clock::now()) > 2);
        let stamp = settled.map(|file| (file.ino(), file.size(), file.ctime()));
        if stamp.is_none() || stamp != *known {
            match Self::read(&keytab.path) {
                Ok(new) => {
                    *known = stamp;
                    *keytab = new;
                }
                Err(failure) => return (keytab.clone(), Some(failure)),
            }
        }
        (keytab.clone(), None)
    }
}
