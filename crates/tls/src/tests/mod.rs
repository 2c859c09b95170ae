//! Tests that use the keytool and openssl files in `fixtures/`. The scripts there describe each file. Handshakes run in memory.

mod client_tests;
mod direction_tests;
mod handshake_tests;
pub(crate) mod issuing;
mod name_tests;
mod path_tests;
mod revocation_tests;
mod signature_tests;
mod store_tests;
mod verdict_tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls::{ClientConfig, ClientConnection, Connection, ServerConfig, ServerConnection};

use crate::certificate::Role;
use crate::*;

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures");

/// A copy of the fixtures. Among them are the CA `ca`, and its certificate `good` for localhost.
struct FixtureDirectory(tempfile::TempDir);

impl FixtureDirectory {
    fn new() -> Self {
        let dir = Self(tempfile::tempdir().expect("a folder"));
        dir.add(".");
        dir.add("openssl");
        dir
    }

    /// Copies one fixture directory. Each `NAME.pem` contains a key and a chain, from which `NAME.key` and `NAME.crt` are extracted.
    fn add(&self, fixtures: &str) {
        for file in files_of(fixtures) {
            let copy = self.0.path().join(file.file_name().expect("a name"));
            fs::copy(&file, &copy).expect("is copied");
            if file.extension().is_some_and(|extension| extension == "pem") {
                let text = fs::read_to_string(&file).expect("PEM is text");
                for (extension, block) in ["key", "crt"].into_iter().zip(text.split("-----BEGIN").skip(1)) {
                    fs::write(copy.with_extension(extension), format!("-----BEGIN{block}")).expect("is written");
                }
            }
        }
    }

    fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).expect(name)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).expect(name);
    }

    /// Concatenates the files `parts` into the file `name`.
    fn join(&self, name: &str, parts: &[&str]) {
        self.write(name, parts.iter().flat_map(|part| self.read(part)).collect::<Vec<_>>());
    }

    /// Writes DER certificates as PEM, after the key that `issuing` derives for `owner`, if there is one.
    fn write_pem(&self, name: &str, owner: Option<&str>, certificates: &[Vec<u8>]) {
        let block = |label: &str, der: &[u8]| format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", STANDARD.encode(der));
        let key = owner.map(|owner| block("PRIVATE KEY", &issuing::private_key(owner)));
        self.write(name, key.into_iter().chain(certificates.iter().map(|der| block("CERTIFICATE", der))).collect::<String>());
    }

    /// Writes the key store `file`, with a certificate for localhost that `issuer` has signed for one `role`.
    fn issue(&self, file: &str, draft: issuing::Draft<'_>, role: Role, issuer: &str) {
        let usage = [asn1::OID, 8, 0x2b, 6, 1, 5, 5, 7, 3, if role == Role::Server { 1 } else { 2 }];
        let owner = draft.subject;
        let draft = draft.with(issuing::ALT_NAMES, false, &issuing::nested(&[asn1::SEQUENCE, 0x82], b"localhost"));
        let certificate = draft.with(issuing::EXTENDED_KEY_USAGE, false, &issuing::nested(&[asn1::SEQUENCE], &usage)).by(issuer);
        self.write_pem(file, Some(owner), &[certificate]);
    }

    /// Writes a trust store for each of these CAs, in a file with its name.
    fn add_cas(&self, names: &[&str]) {
        names.iter().for_each(|name| self.write_pem(name, None, &[issuing::ca(name).by(name)]));
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn certificate(&self, name: &str) -> Vec<u8> {
        store::Contents::decode(&self.read(name), "", 0).expect(name).certificates.remove(0)
    }

    fn options(&self, key_store: &str, trust_store: &str) -> Options {
        let store = |name| Some(Store { path: self.path(name), password: Some("changeit".to_owned()), ..Store::default() });
        Options { key_store: store(key_store), trust_store: store(trust_store), ..Options::new("ssl.") }
    }
}

fn files_of(fixtures: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(Path::new(FIXTURES).join(fixtures)).expect(fixtures);
    entries.map(|entry| entry.expect("readable").path()).filter(|path| path.is_file()).collect()
}

fn client_config(options: &Options) -> Result<Arc<ClientConfig>, Error> {
    ClientStores::load(options, &[], &[]).map(|stores| stores.config())
}

/// Runs a handshake for the name localhost. Returns the client's connection, or the first error on either side.
fn handshake(server: &Tls, client: &Options) -> Result<Connection, String> {
    handshake_of(server.server(), client_config(client).expect("loads"))
}

fn handshake_of(server: Arc<ServerConfig>, client: Arc<ClientConfig>) -> Result<Connection, String> {
    let client = ClientConnection::new(client, server_name("localhost").expect("a name"));
    let mut sides: [Connection; 2] = [client.expect("a client").into(), ServerConnection::new(server).expect("a server").into()];
    for (from, to) in [(0, 1), (1, 0)].repeat(3) {
        let mut bytes = Vec::new();
        sides[from].write_tls(&mut bytes).expect("is written");
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            sides[to].read_tls(&mut rest).expect("is read");
            sides[to].process_new_packets().map_err(|error| explain(&io::Error::other(error)))?;
        }
    }
    let [client, server] = sides;
    assert!(!client.is_handshaking() && !server.is_handshaking());
    Ok(client)
}

fn load(options: &Options) -> Tls {
    Tls::load(options.clone()).expect("loads")
}

/// `expected` is a part of the error, or `accepted`.
#[track_caller]
fn assert_outcome<T>(case: &str, outcome: Result<T, impl ToString>, expected: &str) {
    let text = outcome.map_or_else(|error| error.to_string(), |_| "accepted".to_owned());
    assert!(text.contains(expected), "{case}: {text:?} instead of {expected:?}");
}
