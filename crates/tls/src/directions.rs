//! Pairs what a server needs for incoming connections with what it needs for outgoing ones, because each direction may have its own stores.

use crate::certificate::Role;
use crate::configs::Builder;
use crate::files::Files;
use crate::options::{Error, Options};
use crate::stores::{Expiry, User};
use crate::trust::Trust;

/// A value for each direction.
#[derive(PartialEq, Eq)]
pub(crate) struct Directions<T> {
    pub accepting: T,
    /// `None` if both directions have the same stores.
    connecting: Option<T>,
}

impl<T> Directions<T> {
    pub(crate) fn connecting(&self) -> &T {
        self.connecting.as_ref().unwrap_or(&self.accepting)
    }

    /// The direction that presents a certificate in `role`.
    pub(crate) fn presenting(&self, role: Role) -> &T {
        if role == Role::Server { &self.accepting } else { self.connecting() }
    }

    /// The direction that verifies a peer in `role`.
    pub(crate) fn verifying(&self, role: Role) -> &T {
        if role == Role::Client { &self.accepting } else { self.connecting() }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        [&self.accepting].into_iter().chain(&self.connecting)
    }
}

impl Directions<Options> {
    pub(crate) fn of(options: &Options) -> Self {
        let differ = options.client_key_store.is_some() || options.accepting().trust_store != options.trust_store;
        Self { accepting: options.accepting(), connecting: differ.then(|| options.connecting()) }
    }

    pub(crate) fn read(&self) -> Result<Directions<Files>, Error> {
        Ok(Directions { accepting: Files::read(&self.accepting)?, connecting: self.connecting.as_ref().map(Files::read).transpose()? })
    }

    /// Decodes `files`. Their revocation lists must not be older than those of `previous`.
    pub(crate) fn build(&self, files: &Directions<Files>, user: &User, previous: Option<&Builders>) -> Result<Builders, Error> {
        let none = Trust::default();
        let build = |role| {
            let previous = previous.map_or(&none, |previous| &*previous.presenting(role).stores.trust);
            Builder::new(self.presenting(role), files.presenting(role), user, previous)
        };
        Ok(Directions { accepting: build(Role::Server)?, connecting: self.connecting.is_some().then(|| build(Role::Client)).transpose()? })
    }
}

pub(crate) type Builders = Directions<Builder>;

impl Builders {
    pub(crate) fn user(&self) -> &User {
        &self.accepting.user
    }

    /// See [`crate::Tls::expiries`].
    pub(crate) fn expiries(&self) -> Vec<Expiry> {
        let keys = self.user().roles().iter().flat_map(|&role| {
            let Builder { options, stores, .. } = self.presenting(role);
            stores.key_expiries(options, role, &self.verifying(role).stores.trust)
        });
        Expiry::distinct(keys.chain(self.iter().flat_map(|builder| builder.stores.trust_expiries())))
    }

    /// The warnings about the stores, without those that both directions repeat.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let first = &self.accepting.stores.warnings;
        let more = self.connecting.iter().flat_map(|builder| &builder.stores.warnings).filter(|warning| !first.contains(warning));
        first.iter().chain(more).cloned().collect()
    }
}
