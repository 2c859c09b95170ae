//! Configuration errors. Each invalid line yields one problem, with its location, key, value and reason.

use std::fmt;
use std::io;
use std::path::PathBuf;

use paddock_console::size;

use super::notice::{Level, Notice, Origin};
use super::text::Visible;

/// A configuration error that prevents startup. The process exits with status 2.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// A file could not be read.
    #[error("{}: cannot be read: {source}", .file.display())]
    Unreadable {
        /// The file.
        file: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The configuration contains invalid or unsupported settings.
    #[error("{0}")]
    Refused(Refusal),
}

/// All problems and notices of a rejected configuration. They are displayed together, in line order.
#[derive(Clone, Debug, PartialEq)]
pub struct Refusal {
    /// Why the server does not start. Never empty.
    pub(crate) problems: Vec<Problem>,
    /// Additional notices, which may explain the problems.
    pub(crate) notices: Vec<Notice>,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let problems = self.problems.iter().map(|problem| (&problem.origin, problem.to_string()));
        let notices = self.notices.iter().filter(|notice| notice.level > Level::Debug);
        let mut lines: Vec<_> = notices.map(|notice| (&notice.origin, notice.to_string())).chain(problems).collect();
        lines.sort_by_key(|(origin, _)| *origin);
        let texts: Vec<String> = lines.into_iter().map(|(_, text)| text).collect();
        f.write_str(&texts.join("\n"))
    }
}

/// One bad setting.
#[derive(Clone, Debug, PartialEq)]
pub struct Problem {
    /// Where it was set.
    pub(crate) origin: Origin,
    /// The key as written, or empty if the problem concerns the whole configuration.
    pub key: String,
    /// The value, as written; `None` if it may be a secret.
    pub(crate) value: Option<String>,
    /// What is wrong.
    pub reason: Reason,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.origin)?;
        match (&*self.key, &self.value) {
            ("", _) => {}
            (key, Some(value)) => write!(f, "{key}={}: ", Visible(value))?,
            (key, None) => write!(f, "{key}: ")?,
        }
        write!(f, "{}", self.reason)
    }
}

/// What is wrong with one setting.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Reason {
    /// A `\u` that is not followed by four hexadecimal digits. `java.util.Properties` also rejects such a file.
    #[error("\\u must be followed by four hexadecimal digits")]
    BadUnicodeEscape,
    /// Not a decimal number.
    #[error("is not a whole number")]
    NotANumber,
    /// Not a number from 0 to 1.
    #[error("must be a number from 0 to 1")]
    NotARatio,
    /// A number out of its range.
    #[error("must be between {min} and {max}")]
    OutOfRange {
        /// The smallest allowed value.
        min: i64,
        /// The largest allowed value.
        max: i64,
    },
    /// A strictly parsed boolean is neither `true` nor `false`.
    #[error("must be true or false")]
    NotABoolean,
    /// The value is not one of the accepted values.
    #[error("must be {expected}")]
    NotOneOf {
        /// A description of the accepted values.
        expected: &'static str,
    },
    /// A required key is not set.
    #[error("is required and not set")]
    Missing,
    /// The value is empty.
    #[error("must not be empty")]
    Empty,
    /// `clientPortAddress` without `clientPort`, and the like.
    #[error("is set but {key} is not")]
    Without {
        /// The key that is missing.
        key: &'static str,
    },
    /// A standalone server has no client port.
    #[error("a server without a client port cannot serve clients: set clientPort, or a client port after ';' in its server line")]
    NoClientPort,
    /// There is no plain client port, and the TLS client port cannot be opened.
    #[error(
        "is not set, and secureClientPort stays closed, so no client would be served: set clientPort, or set both \
         secureClientPort and ssl.keyStore.location"
    )]
    OnlySecurePort,
    /// `minSessionTimeout` is greater than `maxSessionTimeout`.
    #[error("minSessionTimeout {min_ms} ms is above maxSessionTimeout {max_ms} ms")]
    SessionClampsCross {
        /// The minimum session timeout.
        min_ms: i32,
        /// The maximum session timeout.
        max_ms: i32,
    },
    /// The configuration requests an unsupported security feature. If the server started, the operator would wrongly rely on it.
    #[error("asks for protection that this version does not have ({what}); the server refuses to start without that protection")]
    ProtectionMissing {
        /// The unsupported feature.
        what: &'static str,
    },
    /// `enforce.auth.enabled=true` without a scheme.
    #[error("enforce.auth.enabled is true, so enforce.auth.schemes must name at least one scheme")]
    NoEnforcedScheme,
    /// `enforce.auth.schemes` with a scheme that no provider serves.
    #[error("scheme {scheme:?} has no authentication provider here; the supported schemes are digest, ip, sasl, world and x509")]
    UnknownScheme {
        /// The scheme, as written.
        scheme: String,
    },
    /// A server line that does not follow the grammar.
    #[error("{0}")]
    Member(#[from] super::members::MemberError),
    /// A member of an ensemble without `myid`.
    #[error("a server of an ensemble needs its id in the file {path}: {error}")]
    MyIdUnreadable {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        error: String,
    },
    /// A `myid` that holds no id.
    #[error("{path} must hold the id of this server, a whole number; found \"{}\"", Visible(.found))]
    MyIdNoNumber {
        /// The file.
        path: PathBuf,
        /// Its first line.
        found: String,
    },
    /// The server id is so high that its session ids would be indistinguishable from the TTL encoding in `ephemeralOwner`.
    #[error("{key}=true allows no server id above {max}: ephemerals of server {id} would be treated as TTL znodes and never be deleted")]
    IdTakenForTtl {
        /// The id.
        id: i64,
        /// The highest allowed id.
        max: i64,
        /// The key that sets this limit.
        key: &'static str,
    },
    /// A `myid` that no server line has.
    #[error("myid says {id}, and there is no line server.{id}")]
    NotAMember {
        /// The id.
        id: i64,
    },
    /// A key that an ensemble requires is not set, or is 0.
    #[error("is required in an ensemble, and must be at least 1")]
    MissingInEnsemble,
    /// `standaloneEnabled=false` with no voter.
    #[error("standaloneEnabled=false needs at least one participant among the server lines")]
    NoParticipant,
    /// The server lines contain observers, but not enough participants.
    #[error("observers without a quorum of participants are not a valid configuration")]
    OnlyObservers,
    /// This server's line and the static file specify different client addresses.
    #[error("the client address of server {id} is {dynamic} in its server line, which differs from {fixed}")]
    ClientAddressDiffers {
        /// This server's id.
        id: i64,
        /// What the server line says.
        dynamic: String,
        /// What clientPort and clientPortAddress say.
        fixed: String,
    },
    /// `server.`, `group.` or `weight.` in a static file that names a dynamic one.
    #[error("must be in the file that dynamicConfigFile names, not here")]
    BelongsInDynamicFile,
    /// Anything but member lines in a dynamic file.
    #[error("is not allowed in a dynamic configuration file")]
    NotADynamicKey,
    /// A file named by a key that cannot be read.
    #[error("the file cannot be read: {0}")]
    FileUnreadable(String),
    /// JVM flags that cannot be read, or a line that has failed in a file that sets them.
    #[error("{0}")]
    Environment(String),
    /// An invalid tenant key.
    #[error("{0}")]
    Tenant(String),
    /// The cache size exceeds the memory available to the process.
    #[error(
        "is more than the memory that this process may use, {}; lower the value, or remove the key to use the default",
        size::format(*.memory_bytes)
    )]
    LargerThanMemory {
        /// The host's memory or the cgroup limit.
        memory_bytes: u64,
    },
}
