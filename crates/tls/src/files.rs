//! Reads all files that the TLS options refer to in one pass.

use std::io;
use std::path::{Path, PathBuf};

use paddock_console::named_files;
use paddock_properties::secret;

use crate::options::{Error, Options, Store};
use crate::store::{Contents, Fault, ROUNDS_MAX};

pub(crate) const FILE_BYTES_MAX: u64 = 16 << 20;

#[derive(PartialEq, Eq)]
pub(crate) struct File {
    /// The configuration key that specifies the file.
    key: &'static str,
    pub path: PathBuf,
    bytes: Vec<u8>,
    password: String,
    password_key: String,
}

#[derive(PartialEq, Eq)]
pub(crate) struct Files {
    pub key_store: Option<File>,
    pub key: Option<File>,
    pub trust_store: Option<File>,
    pub crl: Option<File>,
}

impl Files {
    pub(crate) fn read(options: &Options) -> Result<Self, Error> {
        let read = |key, store: Option<Store>| store.map(|store| File::read(options, key, store)).transpose();
        let key = options.key_file.clone().map(|path| Store { path, ..options.key_store.clone().unwrap_or_default() });
        Ok(Self {
            key_store: read("keyStore.location", options.key_store.clone())?,
            key: read("keyStore.keyLocation", key)?,
            trust_store: read("trustStore.location", options.trust_store.clone())?,
            crl: read("crl.location", options.crl_file.clone().map(|path| Store { path, ..Store::default() }))?,
        })
    }

    /// Whether both key stores have the same contents. Their paths may differ, for example because of a symbolic link.
    pub(crate) fn has_key_store_of(&self, other: &Self) -> bool {
        self.key_store.as_ref().zip(other.key_store.as_ref()).is_some_and(|(own, other)| own.bytes == other.bytes)
    }
}

impl File {
    fn read(options: &Options, key: &'static str, store: Store) -> Result<Self, Error> {
        let group = key.split('.').next().unwrap_or_default();
        let kind = store.kind.unwrap_or_default();
        if !["", "PEM", "JKS", "PKCS12", "P12"].contains(&kind.trim().to_ascii_uppercase().as_str()) {
            let text = format!("the type {kind} is not supported; use PEM, PKCS12 or JKS: `keytool -importkeystore` converts a store");
            return Err(options.file_error(&format!("{group}.type"), &store.path, &text));
        }
        let unreadable = |key: &str, path: &Path, error: io::Error| {
            let remedy = encoding_remedy(path).unwrap_or("check the path, and that this user may read it".to_owned());
            options.file_error(key, path, &format!("cannot read the file: {error}; {remedy}"))
        };
        let password_key = format!("{group}.password{}", if store.password_file.is_some() { "Path" } else { "" });
        let password = match &store.password_file {
            Some(path) => named_files::open_regular(path).and_then(secret::read).map_err(|error| unreadable(&password_key, path, error))?,
            None => store.password.unwrap_or_default(),
        };
        let bytes = read_bounded(&store.path).map_err(|error| unreadable(key, &store.path, error))?;
        Ok(Self { key, bytes, path: store.path, password, password_key })
    }

    pub(crate) fn error(&self, options: &Options, text: &str) -> Error {
        options.file_error(self.key, &self.path, text)
    }

    pub(crate) fn decode(&self, options: &Options) -> Result<Contents, Error> {
        Contents::decode(&self.bytes, &self.password, ROUNDS_MAX).map_err(|fault| self.explain(options, &fault))
    }

    pub(crate) fn explain(&self, options: &Options, fault: &Fault) -> Error {
        let password = options.name(&self.password_key);
        let text = match fault {
            Fault::Password | Fault::KeyPassword if self.password.is_empty() => format!("the file needs a password; set {password}"),
            Fault::Password => format!("wrong password, or the file is damaged; check {password}"),
            Fault::KeyPassword => {
                format!("the key has a different password from the store; set it to {password} with `keytool -keypasswd`")
            }
            Fault::Empty => "the file is empty; write it again".to_owned(),
            Fault::UnknownFormat => {
                "the file is not PEM, PKCS#12 or JKS; check the path, or convert it with `keytool -importkeystore`".to_owned()
            }
            Fault::Corrupt(what) => format!("{what} is damaged or truncated; copy or export the file again"),
            Fault::Unsupported(what) => format!(
                "{what} is not supported; write the file again with the defaults of `openssl pkcs8 -topk8`, `openssl pkcs12 -export` or \
                 `keytool -importkeystore`"
            ),
        };
        self.error(options, &text)
    }
}

/// Explains how to write `path` if it is UTF-8 that was read as ISO 8859-1.
fn encoding_remedy(path: &Path) -> Option<String> {
    let bytes: Option<Vec<u8>> = path.to_str()?.chars().map(|c| u8::try_from(c).ok()).collect();
    let typed = String::from_utf8(bytes?).ok().filter(|typed| !typed.is_ascii())?;
    let escape = |unit: u16| u8::try_from(unit).ok().filter(u8::is_ascii).map_or(format!("\\u{unit:04x}"), |byte| char::from(byte).into());
    let escaped: String = typed.encode_utf16().map(escape).collect();
    Some(format!("as in ZooKeeper, the configuration file is read as ISO 8859-1, so write {typed} as {escaped}"))
}

pub(crate) fn read_bounded(path: &Path) -> io::Result<Vec<u8>> {
    named_files::read_regular(path, FILE_BYTES_MAX)
}
