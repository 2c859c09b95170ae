//! Explains failed object store requests and suggests remedies. A message must not contain a URL, or any server text except the error code.

use std::fmt;

use bytes::Bytes;
use ureq::http::Response;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// The settings, the credentials or the bucket must be changed first.
    #[error("{0}")]
    Refused(String),
}

/// The provider-specific remedies for error messages.
pub(crate) struct Advice {
    /// The remedy for missing credentials.
    pub(crate) login: &'static str,
    /// The remedy for insufficient permissions.
    pub(crate) permission: &'static str,
    /// The settings that determine the server's address.
    pub(crate) address: &'static str,
}

/// One exchange with a server.
pub(crate) struct Attempt {
    pub(crate) server: String,
    pub(crate) outcome: Outcome,
}

pub(crate) enum Outcome {
    /// The HTTP status, and the store's error code if there is one.
    Answer(u16, Option<String>),
    Silent(String),
    /// A TLS error, and the name of the variable that configures the trusted CAs.
    Untrusted(String, &'static str),
}

impl Outcome {
    pub(crate) fn of(answer: &Response<Bytes>) -> Self {
        let code = || str::from_utf8(answer.body()).ok()?.split_once("<Code>")?.1.split_once("</Code>").map(|(code, _)| code);
        let code = (!answer.status().is_success()).then(code).flatten();
        let code = code.filter(|code| code.len() <= 64 && code.chars().all(|c| c.is_ascii_alphanumeric() || c == '.'));
        Self::Answer(answer.status().as_u16(), code.map(str::to_owned))
    }
}

impl Attempt {
    pub(crate) fn may_pass(&self) -> bool {
        match &self.outcome {
            // ConditionalRequestConflict means that another conditional write of this object is in progress.
            Outcome::Answer(_, Some(code)) if code == "RequestTimeout" || code == "ConditionalRequestConflict" => true,
            Outcome::Answer(status, _) => matches!(status, 408 | 429 | 500 | 502..),
            Outcome::Silent(_) => true,
            Outcome::Untrusted(..) => false,
        }
    }
}

impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.outcome {
            Outcome::Answer(status, code) => write!(f, "{} answers {status} ({})", self.server, code.as_deref().unwrap_or("no error code")),
            Outcome::Silent(why) => write!(f, "{} does not answer: {why}", self.server),
            Outcome::Untrusted(why, _) => write!(f, "{} cannot be reached over TLS: {why}", self.server),
        }
    }
}

/// The final failure of a request, after all retries.
pub(crate) struct Failure {
    /// Whether the failure occurred while fetching credentials.
    pub(crate) is_login: bool,
    pub(crate) attempt: Option<Attempt>,
    pub(crate) error: Box<object_store::Error>,
}

impl Failure {
    /// The store's last answer.
    fn answer(&self) -> Option<(u16, &str)> {
        match &self.attempt.as_ref().filter(|_| !self.is_login)?.outcome {
            Outcome::Answer(status, code) => Some((*status, code.as_deref().unwrap_or_default())),
            _ => None,
        }
    }

    pub(crate) fn status(&self) -> Option<u16> {
        self.answer().map(|(status, _)| status)
    }

    /// Whether the object does not exist. Other 404 responses indicate a missing bucket, or a server that is not an object store.
    pub(crate) fn is_absence(&self) -> bool {
        matches!(self.answer(), Some((404, "NoSuchKey" | "BlobNotFound")))
    }

    /// Whether a conditional write failed because the object exists.
    pub(crate) fn is_presence(&self) -> bool {
        matches!(self.answer(), Some((304 | 412, _) | (409, "BlobAlreadyExists")))
    }

    pub(crate) fn explain(&self, what: &str, advice: &Advice) -> Error {
        let what = if self.is_login { format!("{what}, since there are no credentials") } else { what.to_owned() };
        let check_address = format!("Check {}", advice.address);
        let Some(attempt) = self.attempt.as_ref().filter(|attempt| !matches!(attempt.outcome, Outcome::Answer(200..300, _))) else {
            // No HTTP exchange failed, so a local file is missing or a successful response was malformed.
            let remedy = if self.is_login { advice.login } else { &check_address };
            return Error::Refused(format!("{what}: {:.300}. {remedy}", self.error.to_string()));
        };
        let remedy = match &attempt.outcome {
            Outcome::Untrusted(_, variable) => &format!("For a private CA, name its certificate in {variable}"),
            _ if self.is_login => advice.login,
            Outcome::Silent(_) => &format!("{check_address}, and HTTPS_PROXY if the network needs a proxy"),
            Outcome::Answer(status, code) => match (code.as_deref().unwrap_or_default(), status) {
                ("NoSuchBucket" | "ContainerNotFound", _) => "Create the bucket, or correct its name",
                ("InvalidAccessKeyId" | "SignatureDoesNotMatch" | "AuthenticationFailed", _) => "Check the access key and its secret",
                ("ExpiredToken" | "InvalidToken", _) => "Renew the session token",
                ("InvalidObjectState" | "BlobArchived", _) => "Retrieve the object from its archival storage class, such as Glacier",
                ("RetentionPolicyNotMet" | "BlobImmutableDueToPolicy", _) => "Use a bucket that allows replacing and deleting objects",
                ("MaxVersionsExceeded", _) => "Add a lifecycle rule that expires noncurrent versions",
                ("RequestTimeTooSkewed", _) => "Synchronize the clock of this machine",
                ("AuthorizationHeaderMalformed" | "InvalidRegion" | "IllegalLocationConstraintException", _) | (_, 301 | 307) => {
                    "Check that AWS_REGION and AWS_ENDPOINT_URL are those of the bucket"
                }
                ("SlowDown" | "ServerBusy", _) | (_, 429) => "The store is overloaded, or limits the rate of requests: try later",
                (_, 401 | 403) => advice.permission,
                (_, 407) => "Give the proxy's user and password in its URL",
                (_, 501) => "The server does not support a requested feature, such as server-side encryption",
                (_, 507) => "Free up space in the bucket",
                (_, 500..) => "Check that the server is healthy and has free disk space",
                _ => &format!("{check_address}, the bucket's quota, and the log of the server"),
            },
        };
        // An unreachable credential service is a permanent failure, because outside a cloud it will never respond.
        let may_pass = attempt.may_pass() && !(self.is_login && matches!(attempt.outcome, Outcome::Silent(_)));
        (if may_pass { Error::Unavailable } else { Error::Refused })(format!("{what}: {attempt}. {remedy}"))
    }
}
