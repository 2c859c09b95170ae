//! The connection options that all client commands share.
//!
//! Defaults differ between commands. A command sets its own with `#[command(mut_arg("server", |arg| arg.default_value(…)))]`.

use std::time::Duration;

use clap::Args;
use paddock_console::duration;

use super::sasl_args::SaslArguments;
use super::tls_args::TlsArguments;
use super::transport::Transport;

/// The environment variable equivalent to `--server`.
pub const SERVER_VARIABLE: &str = "PADDOCK_SERVER";
/// The default of `--server` for commands that work on znodes.
pub const SERVER_DEFAULT: &str = "localhost:2181";

// Where the servers are, and how to connect. No doc comment: clap would show it as the description of each command.
#[allow(missing_docs)]
#[derive(Args, Clone, Default, Debug)]
pub struct ConnectArguments {
    /// The connection string: the servers, and an optional chroot that all paths are relative to.
    #[arg(long, env = SERVER_VARIABLE, value_name = "HOST:PORT,…[/CHROOT]")]
    pub server: Option<String>,
    #[command(flatten)]
    pub tls: TlsArguments,
    #[command(flatten)]
    pub sasl: SaslArguments,
}

impl ConnectArguments {
    /// The connection string from the option or the environment variable, or else `SERVER_DEFAULT`.
    #[must_use]
    pub fn server(&self) -> &str {
        self.server.as_deref().unwrap_or(SERVER_DEFAULT)
    }

    /// Whether `--server` was given on the command line. Other arguments override the environment variable, but conflict with the option.
    #[must_use]
    pub fn has_server_option(&self) -> bool {
        self.server.is_some() && self.server != std::env::var(SERVER_VARIABLE).ok()
    }

    /// The connection string of a command that also takes it as a positional argument.
    ///
    /// # Errors
    /// When the command line has both forms.
    pub fn server_or<'a>(&'a self, positional: Option<&'a str>) -> Result<Option<&'a str>, String> {
        match positional {
            Some(text) if self.has_server_option() => Err(format!("the servers are given twice, as {text:?} and by --server; give one")),
            _ => Ok(positional.or(self.server.as_deref())),
        }
    }

    /// Builds a transport with the TLS and SASL settings from the options.
    ///
    /// # Errors
    /// When the options conflict, or a file cannot be used.
    pub fn transport(&self) -> Result<Transport, String> {
        self.sasl.add_to(self.tls.transport()?)
    }
}

// The options of a command that keeps a session and works on znodes. No doc comment, as above.
#[allow(missing_docs)]
#[derive(Args, Clone, Default)]
pub struct SessionArguments {
    #[command(flatten)]
    pub connect: ConnectArguments,
    /// The session timeout to ask for, such as 30s.
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    pub session_timeout: Option<Duration>,
    /// Credentials for every connection, such as digest:USER:PASSWORD. May be repeated.
    #[arg(long, env = "PADDOCK_AUTH", hide_env_values = true, value_name = "SCHEME:CREDENTIALS")]
    pub auth: Vec<String>,
}

/// Omits the credentials.
impl std::fmt::Debug for SessionArguments {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SessionArguments").field("connect", &self.connect).finish_non_exhaustive()
    }
}

impl SessionArguments {
    /// The scheme and the credentials of each `--auth`.
    ///
    /// # Errors
    /// When a value has no scheme.
    pub fn credentials(&self) -> Result<Vec<(String, String)>, String> {
        let split = |text: &String| match text.split_once(':') {
            Some((scheme, credentials)) if !scheme.is_empty() => Ok((scheme.to_owned(), credentials.to_owned())),
            _ => Err("--auth takes SCHEME:CREDENTIALS, such as digest:USER:PASSWORD".to_owned()),
        };
        self.auth.iter().map(split).collect()
    }
}
