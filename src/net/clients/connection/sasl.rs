//! SASL authentication of clients (docs/protocol/client.md §8.4).

use std::sync::Arc;

use jute::{Decode, Encode, Reader};
use paddock_sasl::{ClientLogin, Error, Step};

use super::requests::with_identities;
use super::{Connection, Phase, State};
use crate::ids::Zxid;
use crate::net::clients::context::Context;
use crate::proto::error_code::ErrorCode;
use crate::proto::records::client::{GetSaslRequest, SetSaslResponse};
use crate::tree::acl::{Identity, SASL_GROUP};

impl Context {
    /// Enables SASL authentication for clients if `login` is set.
    #[must_use]
    pub(crate) fn with_sasl(mut self, login: Option<Arc<ClientLogin>>) -> Self {
        self.sasl = login;
        self
    }

    /// The identities that a DIGEST-MD5 login with this password would grant.
    pub(crate) fn password_identities(&self, user: &str, password: &str) -> Option<Vec<Identity>> {
        let login = self.sasl.as_ref()?;
        Some(identities_of(login, &login.id(login.server.check_password(user, password)?)))
    }
}

impl Connection {
    /// Handles one SASL request. If SASL is not configured, or authentication fails but failed clients are allowed, the reply reports
    /// success with a null token.
    #[cold]
    pub(super) fn handle_sasl(&self, state: &mut State, xid: i32, body: &[u8]) {
        let Ok(GetSaslRequest { token: Some(token) }) = GetSaslRequest::decode(&mut Reader::new(body)) else {
            state.phase = Phase::Closed;
            return;
        };
        let (code, token) = match self.context.sasl.as_ref().map(|sasl| (sasl, step(sasl, state, &token))) {
            None => {
                self.login_failed(state, "sasl", None, "this server has no JAAS section Server. Add one, or disable SASL in the client");
                (ErrorCode::OK, None)
            }
            Some((_, Ok(token))) => (ErrorCode::OK, token),
            Some((sasl, Err(error))) => (self.sasl_failed(sasl, state, &error), None),
        };
        // Send a body even with an error, because the Java client decodes the body before it checks the error code.
        let body = SetSaslResponse { token: token.map(Into::into) }.to_vec();
        self.queue_frame(state, xid, Zxid::ZERO, code, &body, code != ErrorCode::OK);
    }

    fn sasl_failed(&self, login: &ClientLogin, state: &State, error: &Error) -> ErrorCode {
        self.login_failed(state, "sasl", error.user(), &error.to_string());
        match (login.settings.is_required, login.settings.allows_failed_clients) {
            (true, _) => ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH,
            (false, true) => ErrorCode::OK,
            (false, false) => ErrorCode::AUTH_FAILED,
        }
    }
}

/// Runs one step of the SASL exchange and returns the token for the client. The final step adds the authenticated identities to the
/// connection.
fn step(login: &ClientLogin, state: &mut State, token: &[u8]) -> Result<Option<Vec<u8>>, Error> {
    let (id, last) = match state.sasl.get_or_insert_with(|| Box::new(login.server.start())).step(token)? {
        Step::Challenge(challenge) => return Ok(Some(challenge)),
        Step::Done(user, last) => (login.id(user), last),
    };
    tracing::debug!(id, "a client logged in with SASL");
    let granted = identities_of(login, &id);
    state.identities = with_identities(&state.identities, granted).ok_or_else(|| Error::new("too many identities"))?;
    state.account.logged_in();
    Ok(last)
}

fn identities_of(login: &ClientLogin, id: &str) -> Vec<Identity> {
    let mut granted = vec![Identity::new("sasl", id)];
    granted.extend(login.settings.super_users.contains(id).then(|| Identity::new("super", "")));
    granted.extend(login.settings.any_user.as_deref().map(|name| Identity::new(SASL_GROUP, name)));
    granted
}
