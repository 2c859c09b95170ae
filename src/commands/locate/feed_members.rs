//! Chooses the member whose change feed `paddock changes` or the archiver reads, and fails over to the next member after an error.

use std::sync::Arc;
use std::time::Instant;

use super::{AdminArguments, ConfigOption, LocateError};
use crate::client::admin_server::Address;

/// The reason why a change feed request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FeedFault {
    /// The member sent no valid response.
    Silent,
    /// The member has no leader.
    NotServing,
    /// The member rejects the request until its configuration or the credentials are corrected.
    Refused,
    /// The member's history does not continue from the reader's position.
    Apart,
    Other,
}

impl FeedFault {
    pub(crate) fn of_status(status: u16) -> Self {
        match status {
            400..=407 | 421 => Self::Refused,
            409 | 410 => Self::Apart,
            503 => Self::NotServing,
            _ => Self::Other,
        }
    }
}

/// The kind of failure, and its message for the operator.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{1}")]
pub(crate) struct FeedFailure(pub(crate) FeedFault, pub(crate) String);

pub(crate) struct FeedMembers {
    addresses: Vec<Arc<Address>>,
    current: usize,
    /// The options that selected the addresses. Another ensemble may take a port while its server is down, so the selection is checked
    /// again when a member responds after a failure.
    options: Option<(AdminArguments, ConfigOption)>,
    needs_check: bool,
    /// The last failure of each member since the last success of any.
    failures: Vec<Option<FeedFailure>>,
    /// When the first `Apart` failure since the last success occurred.
    pub(crate) apart_since: Option<Instant>,
}

impl FeedMembers {
    /// `addresses` must not be empty.
    pub(crate) fn new(addresses: Vec<Address>) -> Self {
        let failures = vec![None; addresses.len()];
        Self {
            addresses: addresses.into_iter().map(Arc::new).collect(),
            current: 0,
            options: None,
            needs_check: true,
            failures,
            apart_since: None,
        }
    }

    pub(crate) fn locate(admin: &AdminArguments, config: &ConfigOption) -> Result<Self, LocateError> {
        Ok(Self { options: Some((admin.clone(), config.clone())), ..Self::new(admin.addresses(config.path())?) })
    }

    /// Repeats the selection. A restart can move the server of `--config` between its local socket and its AdminServer.
    fn check_ensemble(&mut self) -> Result<(), FeedFailure> {
        let Some((admin, config)) = self.options.as_ref().filter(|_| self.needs_check) else { return Ok(()) };
        let found = admin.addresses(config.path()).map_err(|error| FeedFailure(FeedFault::Refused, error.to_string()))?;
        if found[0].is_local() == self.addresses[0].is_local() {
            return Ok(());
        }
        self.addresses = found.into_iter().map(Arc::new).collect();
        Err(FeedFailure(FeedFault::NotServing, format!("reconnecting to {}", self.addresses[0])))
    }

    pub(crate) fn current(&self) -> Arc<Address> {
        Arc::clone(&self.addresses[self.current])
    }

    pub(crate) fn all(&self) -> &[Arc<Address>] {
        &self.addresses
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.addresses.iter().map(ToString::to_string).collect()
    }

    pub(crate) fn turn_to_next(&mut self) {
        self.current = (self.current + 1) % self.addresses.len();
    }

    /// Runs `request` against the current member. On failure, records the error and selects the next member.
    pub(crate) fn ask<T>(&mut self, request: impl FnOnce(&Address) -> Result<T, FeedFailure>) -> Result<T, FeedFailure> {
        let mut outcome = request(&self.addresses[self.current]);
        // Check the server's identity after a history mismatch (`Apart`) too, because the archiver would start a new timeline from that
        // server.
        if matches!(outcome, Ok(_) | Err(FeedFailure(FeedFault::Apart, _))) {
            outcome = self.check_ensemble().and(outcome);
        } else if self.options.as_ref().is_some_and(|(_, config)| config.path().is_some())
            && let Err(moved @ FeedFailure(FeedFault::NotServing, _)) = self.check_ensemble()
        {
            outcome = Err(moved);
        }
        self.needs_check = outcome.is_err();
        let failure = match outcome {
            Ok(answer) => {
                self.forget_failures();
                return Ok(answer);
            }
            Err(failure) => failure,
        };
        if failure.0 == FeedFault::Apart {
            self.apart_since.get_or_insert_with(Instant::now);
        }
        self.failures[self.current] = Some(failure.clone());
        self.turn_to_next();
        Err(failure)
    }

    pub(crate) fn forget_failures(&mut self) {
        self.failures.fill(None);
        self.apart_since = None;
    }

    /// The failure of each member, once all have failed.
    pub(crate) fn failures(&self) -> Option<Vec<&FeedFailure>> {
        self.failures.iter().map(Option::as_ref).collect()
    }

    pub(crate) fn all_are(&self, fault: FeedFault) -> bool {
        self.failures().is_some_and(|all| all.iter().all(|failure| failure.0 == fault))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_selects_the_next_member_and_a_success_clears_all_failures() {
        let tls = crate::client::tls_args::TlsArguments::default();
        let mut members =
            FeedMembers::new([1, 2].map(|port| Address::parse(&format!("127.0.0.1:{port}"), &tls).expect("an address")).into());
        let gone = |member: &Address| Err::<(), _>(FeedFailure(FeedFault::of_status(410), member.origin()));
        assert_eq!(members.ask(gone).expect_err("it fails").1, "http://127.0.0.1:1");
        assert!(members.apart_since.is_some() && !members.all_are(FeedFault::Apart));
        assert_eq!(members.ask(gone).expect_err("it fails").1, "http://127.0.0.1:2");
        assert!(members.all_are(FeedFault::Apart) && !members.all_are(FeedFault::Refused));
        assert_eq!(members.ask(|member| Ok(member.origin())).expect("it answers"), members.current().origin());
        assert!(members.apart_since.is_none() && members.failures().is_none());
    }
}
