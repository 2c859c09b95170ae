//! Runs SQL through a long-lived `mariadb` or `mysql` client process, because starting a new client for every health check would dominate
//! the agent's CPU use. Error messages must not include statements, which can contain passwords.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Read, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::records::position::Position;
use crate::system::clock::Moment;
use crate::system::log::foreign;
use crate::system::process::{Group, OUTPUT_MAX, POLL, wait_readable};

/// The output of the sentinel query that marks the end of each batch of statements.
const END: &[u8] = b"paddock_end\npaddock_end\n";
/// The maximum size of a result, which is enough for the checksums of 100,000 tables.
const RESULT_BYTES_MAX: usize = 16 << 20;

// Error numbers that MariaDB and MySQL share.
const UNKNOWN_SCHEMA: u32 = 1049;
const TABLE_ACCESS_DENIED: u32 = 1142;
const UNKNOWN_TABLE: u32 = 1146;
const LOCK_WAIT_TIMEOUT: u32 = 1205;
/// Errors about the account, its password or its privileges, and syntax errors in custom statements.
const MISCONFIGURATION_CODES: [u32; 16] = [1044, 1045, 1064, 1130, 1142, 1227, 1370, 1524, 1698, 1820, 1862, 2059, 2061, 3118, 3955, 4151];

/// Without this client option, a server or a dump can request any file that the agent can read.
pub(super) const NO_LOCAL_FILES: &str = "--local-infile=0";
/// MariaDB 11.4 and later generate a certificate at each start, which a host whose clock is behind rejects as not yet valid.
pub(super) const TLS_REMEDY: &str = "; check tls_ca, this host's clock, and that the peer's certificate has its name or address";

/// The single-row results of a batch of statements, merged into one map from column name to value.
#[derive(Debug, Default)]
pub(super) struct Row(pub BTreeMap<String, String>);

impl Row {
    fn parse(text: &str) -> Self {
        let lines: Vec<&str> = text.lines().collect();
        let pairs = lines.as_chunks().0.iter().flat_map(|[names, values]| names.split('\t').zip(values.split('\t')));
        Self(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    /// Returns a column's value, or an empty string if the column is missing or NULL.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.0.get(name).filter(|value| *value != "NULL").map_or("", String::as_str)
    }

    /// Returns a column as a number, or 0 if it is missing or not numeric.
    pub(crate) fn count(&self, name: &str) -> u64 {
        self.text(name).parse().unwrap_or(0)
    }

    pub(crate) fn position(&self, name: &str) -> Result<Position, String> {
        // MySQL separates the UUIDs in a GTID set with line breaks, which the client prints as `\n`.
        Position::from_gtids(&self.text(name).replace("\\n", ""))
    }

    pub(crate) fn number(&self, name: &str) -> Result<u64, String> {
        self.text(name).parse().map_err(|_| format!("the database gave {} for {name}, not a number", foreign(self.text(name))))
    }
}

/// Why a query failed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum QueryError {
    /// The server is running, but authentication failed.
    #[error("{message}")]
    LoginRefused { code: Option<u32>, message: String },
    /// The password is correct, but the account is locked.
    #[error("{0}")]
    Locked(String),
    /// No connection was made.
    #[error("{0}")]
    Unreachable(String),
    /// The client printed any other `ERROR` line: a statement failed, or the connection was lost. `code` is the error number, if any.
    #[error("{message}")]
    Sql { code: Option<u32>, message: String },
    /// The client program does not exist, or has rejected its options or its option file.
    #[error("{0}")]
    ClientSettings(String),
    /// Any other failure. For example, the client exited without an `ERROR` line, or the result shows that the server is unhealthy.
    #[error("{0}")]
    Failed(String),
    #[error("the database did not answer in time")]
    TimedOut,
    #[error("the database answered with more than {RESULT_BYTES_MAX} bytes")]
    TooLong,
}

impl QueryError {
    /// Whether the cause is the agent's configuration, and not an unhealthy server.
    pub(crate) fn is_misconfiguration(&self) -> bool {
        match self {
            Self::LoginRefused { code, .. } | Self::Sql { code, .. } => code.is_some_and(|code| MISCONFIGURATION_CODES.contains(&code)),
            Self::Locked(_) | Self::ClientSettings(_) => true,
            Self::Unreachable(_) | Self::Failed(_) | Self::TimedOut | Self::TooLong => false,
        }
    }

    /// Whether the schema or the table does not exist.
    pub(crate) fn is_missing_object(&self) -> bool {
        matches!(self, Self::Sql { code: Some(UNKNOWN_SCHEMA | UNKNOWN_TABLE), .. })
    }

    pub(crate) fn is_lock_timeout(&self) -> bool {
        matches!(self, Self::Sql { code: Some(LOCK_WAIT_TIMEOUT), .. })
    }

    /// Whether the account lacks a privilege on a table.
    pub(crate) fn is_table_access_denied(&self) -> bool {
        matches!(self, Self::Sql { code: Some(TABLE_ACCESS_DENIED), .. })
    }
}

impl From<String> for QueryError {
    fn from(message: String) -> Self {
        Self::Failed(message)
    }
}

impl From<QueryError> for String {
    fn from(error: QueryError) -> Self {
        error.to_string()
    }
}

/// How long a client may take before others try the server's addresses, as in RFC 8305.
const ALTERNATIVE_DELAY: Duration = Duration::from_millis(250);

/// A running database client process. The process exits at the first SQL error, so a `Client` cannot be reused after a failure.
pub(super) struct Client {
    product: &'static str,
    group: Group,
    output: Vec<u8>,
}

impl Client {
    /// Starts the client. `command` must already contain the connection options.
    pub(crate) fn start(mut command: Command, product: &'static str) -> Result<Self, QueryError> {
        command.args(["--batch", "--column-names", "--unbuffered", "--skip-reconnect", "--skip-force", "--delimiter=;;"]);
        command.args([NO_LOCAL_FILES, "--binary-mode", "--default-character-set=utf8mb4"]);
        let mut group = Group::spawn_io(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped())).map_err(|why| {
            let message = format!("{why} (the key client in the role's configuration); the recipe is for {product}");
            if why.kind() == ErrorKind::NotFound { QueryError::ClientSettings(message) } else { QueryError::Failed(message) }
        })?;
        let input = group.child().stdin.as_ref().expect("piped");
        rustix::io::ioctl_fionbio(input, true).map_err(|error| error.to_string())?;
        Ok(Self { product, group, output: Vec::new() })
    }

    /// Sends statements without waiting for their results. Any error is reported by `receive`.
    pub(crate) fn send(&mut self, statements: &str) {
        let input = &mut self.group.child().stdin;
        input.take_if(|input| input.write_all(format!("{statements}\nSELECT 'paddock_end';;\n").as_bytes()).is_err());
    }

    /// Polls briefly for the results. Returns `None` if they are not complete yet.
    pub(crate) fn receive(&mut self) -> Result<Option<Row>, QueryError> {
        let mut buffer = [0; 4096];
        while !self.output.ends_with(END) {
            let pipe = self.group.child().stdout.as_mut().expect("piped");
            if !wait_readable(&[&*pipe], POLL) {
                return Ok(None);
            }
            match pipe.read(&mut buffer) {
                Ok(0) | Err(_) => return Err(self.failure()),
                Ok(_) if self.output.len() > RESULT_BYTES_MAX => return Err(QueryError::TooLong),
                Ok(count) => self.output.extend_from_slice(&buffer[..count]),
            }
        }
        Ok(Some(Row::parse(&String::from_utf8_lossy(&std::mem::take(&mut self.output)))))
    }

    pub(crate) fn query(&mut self, statements: &str, limit: Duration, cancelled: &dyn Fn() -> bool) -> Result<Row, QueryError> {
        let deadline = Moment::now() + limit;
        self.send(statements);
        loop {
            if let Some(row) = self.receive()? {
                return Ok(row);
            } else if cancelled() || Moment::now() >= deadline {
                return Err(QueryError::TimedOut);
            }
        }
    }

    /// Like `query`, but if this client is slow or cannot connect, the clients from `alternative` run the statements too. The first client
    /// that succeeds replaces this one.
    pub(crate) fn query_any(
        &mut self,
        statements: &str,
        limit: Duration,
        cancelled: &dyn Fn() -> bool,
        alternative: &mut dyn FnMut() -> Option<Self>,
    ) -> Result<Row, QueryError> {
        let deadline = Moment::now() + limit;
        let mut result = self.query(statements, limit.min(ALTERNATIVE_DELAY), cancelled);
        let mut others: Vec<Self> = Vec::new();
        while matches!(result, Err(QueryError::TimedOut | QueryError::Unreachable(_))) && !cancelled() && Moment::now() < deadline {
            if let Some(mut other) = alternative() {
                other.send(statements);
                others.push(other);
            }
            if matches!(result, Err(QueryError::TimedOut)) {
                result = self.receive().and_then(|row| row.ok_or(QueryError::TimedOut));
            } else if others.is_empty() {
                break;
            }
            for mut other in std::mem::take(&mut others) {
                match other.receive() {
                    Ok(Some(row)) => {
                        *self = other;
                        return Ok(row);
                    }
                    Ok(None) => others.push(other),
                    Err(_) => {}
                }
            }
        }
        result
    }

    fn failure(&mut self) -> QueryError {
        let pipe = self.group.child().stderr.as_mut().expect("piped");
        let mut buffer = vec![0; OUTPUT_MAX];
        let count = if wait_readable(&[&*pipe], POLL) { pipe.read(&mut buffer).unwrap_or(0) } else { 0 };
        classify(self.product, &String::from_utf8_lossy(&buffer[..count]))
    }
}

/// Converts the client's standard error to a `QueryError`. The echoed statement is dropped, because it may contain a password.
pub(super) fn classify(product: &str, text: &str) -> QueryError {
    let error = text
        .lines()
        .find(|line| line.starts_with("ERROR"))
        .or(text.lines().next())
        .unwrap_or("the database client exited without an error message");
    // The client echoes a misspelled option with its value, which may be the password.
    let error = error.split_once('=').filter(|(head, _)| head.contains("unknown variable")).map_or(error, |(head, _)| head);
    let remedy = match error.split(' ').nth(1) {
        Some("1045") if error.contains("paddock_replication") => "; password_file must be the same on all hosts",
        Some("1044" | "1045" | "1227" | "1698" | "1524" | "2059" | "2061") => {
            "; run as root, or put an administrator's user and password into defaults_file"
        }
        Some("1049" | "1146" | "1193" | "1305") => "; run `paddock agent setup`",
        Some("2026") => TLS_REMEDY,
        Some("2002" | "2003") => "; start the database, or correct socket and peers",
        _ => "",
    };
    let code = error.strip_prefix("ERROR ").and_then(|rest| rest.split([' ', ':']).next()?.parse::<u32>().ok());
    let number = code.map(|code| format!("ERROR {code} ")).unwrap_or_default();
    let details = error.strip_prefix(&number).unwrap_or(error);
    let message = format!("{product}: {number}{}{remedy}", foreign(details.split(" near '").next().unwrap_or(details)));
    // Search the whole message, because the server's error code can be nested inside a client error.
    let has = |texts: &[&str]| texts.iter().any(|text| message.contains(text));
    // For an unknown user, MySQL picks a random authentication plugin, so plugin errors also mean that authentication failed.
    if has(&[" 1130 ", " 1045 ", " 1698 ", "ERROR 1524 ", "ERROR 2059 ", "ERROR 2061 "]) {
        QueryError::LoginRefused { code, message }
    } else if has(&["ERROR 3118 ", "ERROR 4151 "]) {
        QueryError::Locked(message)
    } else if has(&["ERROR 2002 ", "ERROR 2003 ", "ERROR 2005 "]) {
        QueryError::Unreachable(message)
    } else if error.starts_with("ERROR ") {
        QueryError::Sql { code, message }
    } else if has(&["defaults file", "defaults handling", "config file", "unknown variable", "unknown option"]) {
        QueryError::ClientSettings(message)
    } else {
        QueryError::Failed(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_client_that_reaches_the_server_answers() {
        let hangs = "cat > /dev/null; true";
        let refused = "echo 'ERROR 2003 (HY000): refused' >&2";
        let answers = "printf 'paddock_end\\npaddock_end\\n'; cat > /dev/null; true";
        let slow = format!("sleep 1; {answers}");
        let start = |script: &str| {
            let mut command = Command::new("sh");
            command.args(["-c", script]);
            Client::start(command, "MySQL").expect("the shell starts")
        };
        let query = |first: &str, others: &[&str]| {
            let mut others = others.iter().copied();
            start(first).query_any("", Duration::from_secs(60), &|| false, &mut || others.next().map(start))
        };
        assert!(query(hangs, &[hangs, refused, answers]).is_ok());
        assert!(query(refused, &[refused, answers]).is_ok());
        assert!(query(&slow, &[refused, hangs]).is_ok(), "the first client keeps running");
        assert!(matches!(query(refused, &[refused]), Err(QueryError::Unreachable(_))));
    }

    #[test]
    fn an_authentication_failure_is_distinguished_from_a_server_that_is_down() {
        let is_refused = |text| matches!(classify("MariaDB", text), QueryError::LoginRefused { .. });
        assert!(is_refused("ERROR 1045 (28000): Access denied for user 'paddock_replication'@'db2' (using password: YES)"));
        assert!(is_refused("ERROR 2002 (HY000): Received error packet: 1130 - Host 'db2' is not allowed to connect"));
        assert!(is_refused("ERROR 1524 (HY000): Plugin 'mysql_native_password' is not loaded"));
        assert!(!is_refused("ERROR 2002 (HY000): Can't connect to server on 'db1' (115)"));
    }

    #[test]
    fn an_unknown_user_of_mysql_gets_advice() {
        for printed in ["ERROR 1524 (HY000): Plugin 'mysql_native_password' is not loaded", "ERROR 2061 (HY000): Authentication plugin"] {
            assert!(classify("MySQL", printed).to_string().ends_with("into defaults_file"), "{printed}");
        }
    }

    #[test]
    fn an_sql_error_is_identified_by_its_own_number() {
        assert!(classify("MariaDB", "ERROR 1049 (42000): Unknown database 'paddock_agent'").is_missing_object());
        assert!(classify("MariaDB", "ERROR 1146 (42S02) at line 1: Table 'a.b' doesn't exist").is_missing_object());
        assert!(classify("MariaDB", "ERROR 1142 (42000) at line 1: SELECT command denied").is_table_access_denied());
        let quoting = classify("MariaDB", "ERROR 1062 (23000) at line 1: Duplicate entry 'ERROR 1146 x'");
        assert!(matches!(quoting, QueryError::Sql { code: Some(1062), .. }));
        assert!(!quoting.is_missing_object());
        assert!(matches!(classify("MariaDB", ""), QueryError::Failed(_)));
    }

    #[test]
    fn error_messages_omit_the_sql_statement() {
        let printed = "-----\nCREATE USER u IDENTIFIED BY 'secret'\n-----\nERROR 1064 (42000) at line 1: bad syntax near 'secret'";
        assert_eq!(classify("MariaDB", printed).to_string(), "MariaDB: ERROR 1064 «(42000) at line 1: bad syntax»");
        assert!(!classify("MariaDB", "mariadb: unknown variable 'pasword=secret'").to_string().contains("secret"));
    }
}
