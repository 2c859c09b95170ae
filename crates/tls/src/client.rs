//! The TLS configuration of a command, the agent or the archiver, which follows its files as a server's does.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use rustls::ClientConfig;

use crate::alternatives::AnyOf;
use crate::asn1::now;
use crate::certificate::{Certificate, Role};
use crate::configs::Builder;
use crate::files::Files;
use crate::options::{Error, Options, Store};
use crate::renewable::{Refresh, Renewable};
use crate::stores::{Expiry, User};
use crate::trust::{Trust, Waiting};

/// Where Debian, Red Hat, SUSE, and Alpine and macOS keep the system's CAs.
const SYSTEM_TRUST_STORES: [&str; 4] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"];

/// A client's key store, trust stores and revocation lists.
pub struct ClientStores {
    /// The arguments of `load`.
    options: Options,
    more_trusted: Vec<Store>,
    aliases: Vec<String>,
    state: Renewable<Vec<Files>, ClientState>,
}

struct ClientState {
    /// One for each trust store. Never empty. The first supplies the key.
    builders: Vec<Builder>,
    config: Arc<ClientConfig>,
}

impl ClientState {
    fn new(builders: Vec<Builder>, aliases: &[String]) -> Result<Self, Error> {
        let mut config = Arc::unwrap_or_clone(builders[0].client(Waiting::Blocking)?);
        let verifiers = builders.iter().map(|builder| builder.verifier(Role::Server, Waiting::Blocking)).collect();
        config.dangerous().set_certificate_verifier(Arc::new(AnyOf::for_servers(verifiers, aliases)));
        Ok(Self { builders, config: Arc::new(config) })
    }

    fn successor(&self, files: &[Files], aliases: &[String]) -> Result<Self, Error> {
        let builders = self.builders.iter().zip(files).map(|(old, files)| build(&old.options, files, &old.stores.trust));
        let builders = builders.collect::<Result<Vec<_>, _>>()?;
        // Open connections would hide that the servers reject the new certificate.
        if let (Some(old), Some(new), Some(file)) = (issued_by_ca(&self.builders[0]), issued_by_ca(&builders[0]), &files[0].key_store)
            && old.is_for_role(Role::Client)
            && !new.is_for_role(Role::Client)
        {
            let text = format!("the certificate \"{}\" lacks the key usage clientAuth; get one that has it", new.subject.text);
            return Err(file.error(&builders[0].options, &text));
        }
        Self::new(builders, aliases)
    }
}

impl ClientStores {
    /// Reads the files. A client needs no key store, and without a trust store it trusts the system's CAs. It also trusts the usable
    /// stores among `more_trusted`, and treats `aliases` as names of one server. If there are aliases, the added stores always verify the
    /// name, because they may also vouch for clients.
    pub fn load(given: &Options, more_trusted: &[Store], aliases: &[String]) -> Result<Self, Error> {
        let options = given.connecting();
        let verify_server_name = options.verify_server_name || !aliases.is_empty();
        let trusting = |store: &Store| open(Options { trust_store: Some(store.clone()), verify_server_name, ..options.clone() }).ok();
        let mut others = more_trusted.iter().filter_map(trusting);
        let first = open(options.clone()).or_else(|error| others.next().ok_or(error))?;
        let (files, builders) = [first].into_iter().chain(others).unzip();
        let state = Renewable::new(files, ClientState::new(builders, aliases)?);
        Ok(Self { options: given.clone(), more_trusted: more_trusted.to_vec(), aliases: aliases.to_vec(), state })
    }

    pub(crate) fn was_loaded_with(&self, options: &Options, more_trusted: &[Store], aliases: &[String]) -> bool {
        self.options == *options && self.more_trusted == more_trusted && self.aliases == aliases
    }

    /// The configuration for a connection that is opened now. Reads no file. With `crl=true`, a handshake blocks while it downloads a
    /// revocation list.
    pub fn config(&self) -> Arc<ClientConfig> {
        self.state.current().config.clone()
    }

    /// Reloads the files if they have changed. Blocks.
    pub(crate) fn refresh(&self) -> Refresh {
        let read = || self.state.current().builders.iter().map(|builder| Files::read(&builder.options)).collect();
        self.state.refresh(read, |current, files| current.successor(files, &self.aliases))
    }

    /// The expiry dates of this client's certificates, its revocation lists, and the CAs that have vouched for a server. Other CAs are
    /// omitted, because a system's bundle always has some that expire soon.
    pub(crate) fn expiries(&self) -> Vec<Expiry> {
        let builders = &self.state.current().builders;
        let Builder { options, stores, .. } = &builders[0];
        let trusted = builders.iter().flat_map(|builder| builder.stores.trust_expiries_with(|_| false));
        Expiry::distinct(stores.key_expiries(options, Role::Client, &stores.trust).into_iter().chain(trusted))
    }

    /// What an operator must correct: changed files that cannot be used, and certificates that have expired or are about to.
    pub(crate) fn problems(&self) -> Vec<String> {
        let builders = &self.state.current().builders;
        let warning = |expiry: &Expiry| builders.iter().find_map(|builder| builder.stores.expiry_warning(expiry));
        let failure = self.state.failure().map(|error| format!("the changed files cannot be used, so the old ones stay in use: {error}"));
        failure.into_iter().chain(self.expiries().iter().filter_map(|expiry| expiry.overdue().or_else(|| warning(expiry)))).collect()
    }
}

impl fmt::Debug for ClientStores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientStores").field("options", &self.state.current().builders[0].options).finish_non_exhaustive()
    }
}

fn open(mut options: Options) -> Result<(Files, Builder), Error> {
    if options.trust_store.is_none() {
        let missing =
            || options.error("trustStore.location", "not set, and the system has no CAs; name the file with the CA's certificate");
        let path = SYSTEM_TRUST_STORES.iter().map(Path::new).find(|path| path.exists()).ok_or_else(missing)?;
        options.trust_store = Some(Store { path: path.to_owned(), ..Store::default() });
    }
    let files = Files::read(&options)?;
    let builder = build(&options, &files, &Trust::default())?;
    Ok((files, builder))
}

fn build(options: &Options, files: &Files, previous: &Trust) -> Result<Builder, Error> {
    let builder = Builder::new(options, files, &User::Client, previous)?;
    // This error is more helpful than the server's TLS alert. It is temporary, because a certificate may be installed before it is valid.
    if let Some((file, own)) = files.key_store.as_ref().zip(issued_by_ca(&builder)) {
        own.check_time(now()).map_err(|text| file.error(options, &text).temporary())?;
    }
    Ok(builder)
}

/// The client's certificate, unless servers may have it in their trust stores. They would then accept it whatever its dates and usage.
fn issued_by_ca(Builder { stores, .. }: &Builder) -> Option<Certificate<'_>> {
    let own = stores.keys.best(Role::Client, &[])?.chain().into_iter().next()?;
    (!own.is_self_issued() && stores.trust.entry(own.encoded).is_none()).then_some(own)
}
