//! The server configuration that results from translating an image's environment variables.

use std::collections::BTreeMap;
use std::path::PathBuf;

use paddock_properties::file::escape_value;

use crate::container::Container;

/// Extra `zoo.cfg` lines, separated by whitespace. This variable comes from the official image, but works with all styles.
pub(crate) const EXTRA: &str = "ZOO_CFG_EXTRA";

/// The files and variables that the scripts of an image would make.
#[derive(Default)]
pub(crate) struct Translation {
    /// The lines of `zoo.cfg`.
    pub lines: Vec<String>,
    /// The content of `myid`.
    pub id: Option<String>,
    /// The content of the JAAS file.
    pub jaas: Option<String>,
    /// JVM flags for the server, and for the shell in its container.
    pub flags: Vec<String>,
    /// Variables for the server.
    pub exports: Vec<(&'static str, String)>,
    /// The users and passwords for the root ACL of a new tree.
    pub owners: Vec<(String, String)>,
    /// Notices to print at startup.
    pub notes: Vec<String>,
}

impl Translation {
    /// Sets a key, replacing its existing line if there is one. A password is taken literally. Other values keep their escapes, as in the
    /// original images.
    pub(crate) fn set(&mut self, key: &str, value: impl std::fmt::Display) {
        let value = if key.to_ascii_lowercase().ends_with("password") { escape_value(&value.to_string()) } else { value.to_string() };
        let line = format!("{key}={value}");
        match self.lines.iter_mut().find(|line| line.split_once('=').is_some_and(|(known, _)| known == key)) {
            Some(earlier) => *earlier = line,
            None => self.lines.push(line),
        }
    }

    /// Adds each word as a line.
    pub(crate) fn add_words(&mut self, text: &str) {
        self.lines.extend(words(text).map(str::to_owned));
    }

    /// Sets `RUST_LOG` from the Java log level in the variable `name`, unless `RUST_LOG` is already set.
    pub(crate) fn set_log_level(&mut self, container: &Container, name: &str) {
        const LEVELS: [(&str, &str); 7] = [
            ("OFF", "off"),
            ("FATAL", "error"),
            ("ERROR", "error"),
            ("WARN", "warn"),
            ("INFO", "info"),
            ("DEBUG", "debug"),
            ("TRACE", "trace"),
        ];
        let level = container.get(name).and_then(|value| LEVELS.iter().find(|(java, _)| java.eq_ignore_ascii_case(value)));
        if let Some((_, level)) = level.filter(|_| container.get("RUST_LOG").is_none()) {
            self.exports.push(("RUST_LOG", (*level).to_owned()));
        }
    }

    /// The text of `zoo.cfg`.
    pub(crate) fn text(&self) -> String {
        self.lines.iter().flat_map(|line| [line, "\n"]).collect()
    }

    /// The last value of each key.
    pub(crate) fn values(&self) -> BTreeMap<String, String> {
        self.lines.iter().filter_map(|line| line.split_once('=')).map(|(key, value)| (key.to_owned(), value.trim().to_owned())).collect()
    }
}

/// The words of a text, as a shell splits it.
pub(crate) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split([' ', '\t', '\n']).filter(|word| !word.is_empty())
}

/// `dataDir` and `dataLogDir`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DataDirs {
    pub data: PathBuf,
    pub log: PathBuf,
}

impl DataDirs {
    /// An empty or missing `log` means `data`.
    pub(crate) fn new(data: impl Into<PathBuf>, log: Option<PathBuf>) -> Self {
        let data = data.into();
        Self { log: log.filter(|log| !log.as_os_str().is_empty()).unwrap_or_else(|| data.clone()), data }
    }

    /// Whether either directory contains snapshots or logs.
    pub(crate) fn hold_data(&self) -> bool {
        paddock_config::holds_data(&self.data) || paddock_config::holds_data(&self.log)
    }
}

/// A feature that a variable requests, and without which the server must not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Demand {
    Members,
    Login,
    QuorumLogin,
    Tls,
    QuorumTls,
}

impl Demand {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Members => "an ensemble",
            Self::Login => "client authentication",
            Self::QuorumLogin => "quorum authentication",
            Self::Tls => "TLS for clients",
            Self::QuorumTls => "quorum TLS",
        }
    }

    /// Whether these settings enable the feature.
    pub(crate) fn is_met(self, values: &BTreeMap<String, String>) -> bool {
        let is_on = |key: &str| values.get(key).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        match self {
            Self::Members => values.contains_key("dynamicConfigFile") || values.keys().filter(|key| key.starts_with("server.")).count() > 1,
            Self::Login => values.contains_key(paddock_sasl::JAAS_KEY),
            Self::QuorumLogin => is_on("quorum.auth.serverRequireSasl"),
            Self::Tls => values.contains_key("secureClientPort") || is_on("client.portUnification"),
            Self::QuorumTls => is_on("sslQuorum"),
        }
    }
}
