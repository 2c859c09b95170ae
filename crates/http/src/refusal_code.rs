//! The refusals for which Paddock's commands give specific advice. The code travels in a header, so that the message may be reworded.

/// Why a server has refused a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalCode {
    /// The port takes only HTTPS.
    HttpsOnly,
    /// The `Host` header is not a known name of the server.
    UnknownHost,
    /// Only an administrator may make the request. The header keeps its released value, `super-user-only`.
    AdministratorOnly,
    /// A query parameter is unknown or repeated.
    UnknownParameter,
}

impl RefusalCode {
    /// The response header that holds the code.
    pub const HEADER: &str = "paddock-refusal";

    /// Reads the header's value. Returns `None` for a code of a later release.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        [Self::HttpsOnly, Self::UnknownHost, Self::AdministratorOnly, Self::UnknownParameter].into_iter().find(|code| code.name() == name)
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::HttpsOnly => "https-only",
            Self::UnknownHost => "unknown-host",
            Self::AdministratorOnly => "super-user-only",
            Self::UnknownParameter => "unknown-parameter",
        }
    }
}
