//! Failure of a request: an HTTP status, a name for programs and a message for people.

use paddock_http::{RefusalCode, Response};
use paddock_proto::error_code::ErrorCode;
use paddock_proto::ids::Zxid;
use serde_json::json;

/// The maximum number of characters of the caller's input that a message quotes.
const QUOTED_CHARS_MAX: usize = 200;

/// Failure of a request.
#[derive(Debug)]
pub struct Error {
    status: u16,
    name: &'static str,
    message: String,
    refusal_code: Option<RefusalCode>,
    /// Position of the operation that failed in a multi.
    pub(crate) index: Option<usize>,
    /// The zxid at which the znode was found to be missing.
    pub(crate) zxid: Option<Zxid>,
}

/// The caller's text in quotes, shortened.
pub(crate) fn quoted(text: &str) -> String {
    match text.char_indices().nth(QUOTED_CHARS_MAX) {
        Some((end, _)) => format!("{:?}...", &text[..end]),
        None => format!("{text:?}"),
    }
}

impl Error {
    /// A failure that has no error code in the client protocol.
    #[must_use]
    pub fn new(status: u16, name: &'static str, message: &str) -> Self {
        Self { status, name, message: message.to_owned(), refusal_code: None, index: None, zxid: None }
    }

    /// Sets the code that tells programs why the request was refused.
    #[must_use]
    pub fn with_refusal_code(self, refusal_code: Option<RefusalCode>) -> Self {
        Self { refusal_code, ..self }
    }

    pub(crate) fn bad_request(message: &str) -> Self {
        Self::new(400, "BAD_REQUEST", message)
    }

    pub(crate) fn connection_loss() -> Self {
        let message = "the server did not answer: it may have lost its quorum. A write may have been applied: read before you repeat it";
        Self::new(504, "CONNECTION_LOSS", message)
    }

    /// Converts the server's error code for a request on `path`.
    #[must_use]
    pub fn refused(code: ErrorCode, path: &str) -> Self {
        let (status, reason) = match code {
            ErrorCode::NO_NODE => (404, "the znode or its parent does not exist"),
            ErrorCode::NO_AUTH => (403, "the ACL does not allow this; log in with an identity that it names"),
            ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH => return Self::login_required(),
            ErrorCode::BAD_VERSION => (409, "the znode's version does not match; read it again"),
            ErrorCode::NODE_EXISTS => (409, "the znode exists already"),
            ErrorCode::NOT_EMPTY => (409, "the znode has children; delete them first"),
            ErrorCode::NO_CHILDREN_FOR_EPHEMERALS => (409, "the parent is ephemeral and cannot have children"),
            ErrorCode::INVALID_ACL => (400, "the ACL is empty, has an unknown scheme or a malformed id, or uses auth without credentials"),
            ErrorCode::BAD_ARGUMENTS => (400, "the path is reserved, or the TTL or the size is out of range"),
            ErrorCode::UNIMPLEMENTED => (400, "a TTL needs extendedTypesEnabled=true on the servers"),
            ErrorCode::QUOTA_EXCEEDED => (507, "this would exceed a hard quota"),
            ErrorCode::NOT_READ_ONLY => (503, "this server has no quorum and is read-only; try another server"),
            ErrorCode::THROTTLED_OP => (429, "the server is overloaded; try again later"),
            ErrorCode::SESSION_EXPIRED | ErrorCode::UNKNOWN_SESSION => (503, "the session ended before the request; try again"),
            _ => (500, "the server refused the request"),
        };
        Self::new(status, code.name(), &format!("{}: {reason}", quoted(path)))
    }

    fn login_required() -> Self {
        Self::new(401, "LOGIN_REQUIRED", "this server requires authentication with one of the schemes in enforce.auth.schemes")
    }

    pub(crate) fn is(&self, code: ErrorCode) -> bool {
        self.name == code.name()
    }

    /// The HTTP status.
    #[must_use]
    pub fn status(&self) -> u16 {
        self.status
    }

    /// The code that tells programs why the request was refused, if there is one.
    #[must_use]
    pub fn refusal_code(&self) -> Option<RefusalCode> {
        self.refusal_code
    }

    /// The text for people.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }

    /// The failure as JSON.
    #[must_use]
    pub fn response(self) -> Response {
        let mut body = json!({"error": self.name, "message": self.message});
        if let Some(index) = self.index {
            body["index"] = index.into();
        }
        let response = match self.zxid {
            Some(zxid) => crate::json::response(self.status, body, zxid),
            None => Response::json(self.status, &body),
        };
        response.with_refusal_code(self.refusal_code)
    }
}

impl From<jute::DecodeError> for Error {
    fn from(error: jute::DecodeError) -> Self {
        Self::new(500, ErrorCode::MARSHALLING_ERROR.name(), &format!("the server's reply cannot be decoded: {error}"))
    }
}
