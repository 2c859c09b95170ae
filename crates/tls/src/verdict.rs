//! Predicts whether peers will accept this server's certificates, by validating them as the server validates a peer's.

use rustls::CertificateError;

use crate::asn1::now;
use crate::certificate::{Certificate, Role, parse_address};
use crate::configs::{Builder, server_name};
use crate::directions::Builders;
use crate::key::OwnKey;
use crate::options::{ClientAuth, Error};
use crate::refusal::Refusal;
use crate::signature::{KEY_KINDS, KeyKind, PublicKey};
use crate::stores::User;
use crate::trust::Waiting;
use crate::verifier::{Verifier, check_host};

/// Problems with stores that loaded successfully. Each message gives the configuration key, file, cause and remedy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Problems that will make the other members reject this server.
    pub faults: Vec<Error>,
    /// Problems that may make some peers reject this server.
    pub cautions: Vec<Error>,
    /// Signs that Paddock will reject some peers that ZooKeeper accepts.
    pub differences: Vec<Error>,
}

impl Verdict {
    /// All findings, the worst first.
    pub fn all(&self) -> impl Iterator<Item = &Error> {
        self.faults.iter().chain(&self.cautions).chain(&self.differences)
    }

    pub(crate) fn of(builders: &Builders, waiting: Waiting) -> Self {
        Self::within(Scope::All, builders, waiting)
    }

    /// Only the findings that may prevent a renewal.
    pub(crate) fn certain(builders: &Builders, waiting: Waiting) -> Self {
        Self::within(Scope::Certain, builders, waiting)
    }

    fn within(scope: Scope, builders: &Builders, waiting: Waiting) -> Self {
        let mut verdict = Self::default();
        for &role in builders.user().roles() {
            let builder = builders.presenting(role);
            let peer = builders.verifying(role);
            let Some(key) = builder.stores.key_for(role, &peer.stores.trust) else { continue };
            let Some(own) = key.chain().into_iter().next() else { continue };
            let mut trial = Trial { builder, peer, key, own, waiting, scope, verdict: &mut verdict };
            match &builder.user {
                User::Member(_) if role == Role::Client && builder.options.client_auth == ClientAuth::None => continue,
                User::Member(hosts) => trial.as_member(role, hosts),
                _ => trial.as_server(),
            }
            trial.check_dates();
            trial.check_version();
        }
        builders.iter().for_each(|builder| verdict.check_trusted_keys(builder));
        verdict.faults.dedup();
        verdict.cautions.dedup();
        verdict.differences.dedup();
        verdict
    }

    /// Returns the finding that makes these certificates worse than those with the verdict `old`, and so prevents their use.
    pub(crate) fn worse_than(&self, old: &Self) -> Option<&Error> {
        self.faults.first().or(self.cautions.first().filter(|_| old.cautions.is_empty())).filter(|_| old.faults.is_empty())
    }

    fn check_trusted_keys(&mut self, builder: &Builder) {
        let Builder { options, stores, user, .. } = builder;
        let is_used = options.client_auth != ClientAuth::None || *user != User::Server;
        let Some(store) = options.trust_store.as_ref().filter(|_| is_used) else { return };
        for trusted in stores.trust.entries.iter().filter_map(|entry| Certificate::parse(&entry.der)) {
            if PublicKey::parse(trusted.public_key).is_none() && trusted.not_after >= now() {
                let text = format!(
                    "the key of \"{}\" is of an unsupported kind, so peers that depend on it are refused; remove it, or use {KEY_KINDS}",
                    trusted.subject.text
                );
                self.differences.push(options.file_error("trustStore.location", &store.path, &text));
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// What a peer with the same configuration would enforce on any machine.
    Certain,
    /// Also what depends on the peer's network: the source address that it sees, and the distribution points that it can reach.
    All,
}

/// Validates one of this server's keys for one role.
struct Trial<'a> {
    builder: &'a Builder,
    /// Stands in for the other end of the connection.
    peer: &'a Builder,
    key: &'a OwnKey,
    own: Certificate<'a>,
    waiting: Waiting,
    scope: Scope,
    verdict: &'a mut Verdict,
}

impl Trial<'_> {
    fn verify(&self, role: Role) -> Result<(), Refusal> {
        self.peer.stores.trust.note_holder(self.own.encoded);
        let verifier = self.peer.verifier(role, self.waiting);
        // On a client port, the clients verify the host name using their own trust stores, so skip that check here.
        let checks_host = verifier.checks_host && self.builder.user != User::Server;
        Verifier { checks_host, ..verifier }.verify(&self.key.certified.cert)
    }

    /// Creates a finding. It is marked as temporary, because a certificate can become valid or a distribution point can recover.
    fn finding(&self, text: &str) -> Error {
        let options = &self.builder.options;
        let path = options.key_store.as_ref().map(|store| store.path.clone()).unwrap_or_default();
        options.file_error("keyStore.location", &path, text).temporary()
    }

    fn as_member(&mut self, role: Role, hosts: &[String]) {
        // A member may use the wildcard address as its own host, which the certificate need not match.
        let hosts: Vec<_> = hosts.iter().filter(|host| !parse_address(host).is_some_and(|address| address.is_unspecified())).collect();
        if role == Role::Client && self.scope == Scope::All {
            self.check_source(&hosts);
        }
        let mut names = hosts.iter().filter(|_| role == Role::Server && self.builder.options.verify_server_name);
        let for_hosts = names.try_for_each(|host| server_name(host).map_or(Ok(()), |name| check_host(&self.own, &name)));
        for refusal in [self.verify(role).err(), for_hosts.err()].into_iter().flatten() {
            let subject = &self.own.subject.text;
            match refusal {
                Refusal::Pending => {}
                Refusal::DownloadFailed(_) if self.scope == Scope::Certain => {}
                Refusal::Standard(CertificateError::UnknownIssuer | CertificateError::BadSignature) if self.may_be_trusted_elsewhere() => {
                    let text =
                        format!("the certificate \"{subject}\" is not in this member's trust store; the other members need it in theirs");
                    self.verdict.cautions.push(self.finding(&text));
                }
                _ => {
                    let text = format!("the other members would refuse the certificate \"{subject}\": it {refusal}");
                    self.verdict.faults.push(self.finding(&text));
                }
            }
        }
    }

    /// Peers compare a client certificate with the source address, which may differ from `hosts`. A mismatch is therefore only a doubt.
    fn check_source(&mut self, hosts: &[&String]) {
        let options = &self.builder.options;
        let is_checked = options.verify_client_name && options.client_key_store.is_some();
        if let Some(host) = hosts.first().filter(|_| is_checked && !hosts.iter().any(|host| self.own.is_for_host(host))) {
            let text = format!(
                "the certificate \"{}\" is not for {host}, so the other members refuse it unless it names the address from which this \
                 server connects. Add {host} to its subject alternative names",
                self.own.subject.text
            );
            self.verdict.cautions.push(self.finding(&text));
        }
    }

    /// A trust store that lists individual member certificates need not contain this member's own certificate.
    fn may_be_trusted_elsewhere(&self) -> bool {
        let mut trusted = self.peer.stores.trust.entries.iter().filter_map(|entry| Certificate::parse(&entry.der));
        trusted.any(|other| self.own.is_self_issued() || (!other.is_ca() && other.subject.parts != self.own.issuer.parts))
    }

    /// Checks the key for a client port. The clients' CAs are unknown, but if the trust store contains the server's CA, the client
    /// certificates probably resemble the server's.
    fn as_server(&mut self) {
        let subject = &self.own.subject.text;
        let outcome = self.verify(Role::Server);
        if !self.own.is_for_role(Role::Server) && outcome.is_err() {
            let refusal = Refusal::from(CertificateError::InvalidPurpose);
            self.verdict.cautions.push(self.finding(&format!("clients would refuse the certificate \"{subject}\": it {refusal}")));
        }
        if let Err(refusal @ Refusal::Unsupported(_)) = outcome
            && self.builder.options.client_auth != ClientAuth::None
        {
            let text = format!("a client with a certificate like \"{subject}\" would be refused: it {refusal}");
            self.verdict.differences.push(self.finding(&text));
        }
    }

    /// rustls does not support RSA-PSS keys in TLS 1.2, which ZooKeeper 3.9 members use by default.
    fn check_version(&mut self) {
        let options = &self.builder.options;
        let names_tls13 = options.protocols.iter().chain(&options.protocol).any(|name| name.trim() == "TLSv1.3");
        if self.key.kind == KeyKind::RsaPss && !names_tls13 {
            let text = format!("its RSA-PSS key works with TLS 1.3 only; set {}=TLSv1.3 on all servers", options.name("protocol"));
            self.verdict.differences.push(self.finding(&text));
        }
    }

    fn check_dates(&mut self) {
        if let Err(text) = self.own.check_time(now()) {
            let text = format!("{text}. Only peers that have this exact certificate in their trust store accept it");
            self.verdict.cautions.push(self.finding(&text));
        }
    }
}
