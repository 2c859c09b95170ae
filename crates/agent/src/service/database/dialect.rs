//! Describes the differences between MariaDB and MySQL, so that one implementation can manage both. Also loads the named *sections* of the
//! `.sql` files, which an operator can override with the key `statements`.

use std::collections::BTreeMap;
use std::path::Path;

use crate::config::read_text;
use crate::config::role::Flavor;

/// The maximum depth to which the named blocks of statements in the agent's `.sql` files can include each other through `{name}`.
const NESTING_MAX: usize = 3;
/// The names of SQL blocks that only earlier releases ran. An operator's `statements` file may still define them.
const RETIRED: [&str; 2] = ["pause", "forget"];
/// Session settings for the agent's queries. They override the server's defaults, so that results are comparable between hosts.
const SESSION: &str = "SET sql_mode = '', autocommit = 1, time_zone = '+00:00', sql_safe_updates = 0, group_concat_max_len = 4000000";

pub(super) struct Dialect {
    pub product: &'static str,
    /// The server's option group in `my.cnf`.
    pub group: &'static str,
    /// The option that makes the server start read-only. `usual_option` is an option whose presence identifies the server's own `my.cnf`.
    pub read_only_option: &'static str,
    pub usual_option: &'static str,
    pub oldest: [u32; 3],
    /// The release series that the agent is tested with.
    pub tested: &'static [&'static str],
    pub password_chars_max: usize,
    statements: &'static str,
    /// The variable that limits the time of a statement.
    time_limit: &'static str,
    /// Session settings for the agent's writes. They are used only on the local database, because some need administrator privileges.
    pub own_session: &'static str,
    /// This field and the next four are column names in the output of `SHOW REPLICA STATUS`.
    pub source_host: &'static str,
    pub source_port: &'static str,
    pub receiver: &'static str,
    pub applier: &'static str,
    pub received: &'static str,
    /// The status column and value which show that a replica uses GTID positioning.
    pub uses_gtids: (&'static str, &'static str),
    /// The prefix of replication columns and options: `Master` or `Source`.
    pub source_word: &'static str,
}

const MARIADB: Dialect = Dialect {
    product: "MariaDB",
    group: "mariadbd",
    read_only_option: "read-only",
    usual_option: "log-bin",
    oldest: [10, 10, 0],
    tested: &["10.11", "11.8"],
    password_chars_max: 96,
    statements: include_str!("mariadb.sql"),
    time_limit: "max_statement_time",
    own_session: "sql_log_bin = 0, enforce_storage_engine = NULL, tx_read_only = 0",
    source_host: "Master_Host",
    source_port: "Master_Port",
    receiver: "Slave_IO_Running",
    applier: "Slave_SQL_Running",
    received: "Gtid_IO_Pos",
    uses_gtids: ("Using_Gtid", "Slave_Pos"),
    source_word: "Master",
};

const MYSQL: Dialect = Dialect {
    product: "MySQL",
    group: "mysqld",
    read_only_option: "super-read-only",
    usual_option: "gtid-mode",
    // MySQL 8.0.27 is the first version in which both of these hold: plugins and statements use the source/replica names, and `CLONE` does
    // not block DDL.
    oldest: [8, 0, 27],
    tested: &["8.0", "8.4", "9.6"],
    password_chars_max: 32,
    statements: include_str!("mysql.sql"),
    time_limit: "max_execution_time",
    own_session: "sql_log_bin = 0, transaction_read_only = 0",
    source_host: "Source_Host",
    source_port: "Source_Port",
    receiver: "Replica_IO_Running",
    applier: "Replica_SQL_Running",
    received: "Retrieved_Gtid_Set",
    uses_gtids: ("Auto_Position", "1"),
    source_word: "Source",
};

impl Dialect {
    pub(crate) fn of(flavor: Flavor) -> &'static Self {
        match flavor {
            Flavor::MariaDb => &MARIADB,
            Flavor::MySql => &MYSQL,
        }
    }

    pub(crate) fn statements(&self) -> String {
        [self.statements, include_str!("shared.sql")].concat()
    }

    pub(crate) fn peer_session(&self) -> String {
        format!("{SESSION}, {} = 0", self.time_limit)
    }

    pub(crate) fn session(&self) -> String {
        format!("{}, {}", self.peer_session(), self.own_session)
    }

    /// Fails if the server's `@@version` is unsupported. Returns a warning if the version is supported but untested.
    pub(crate) fn check_version(&self, version: &str) -> Result<Option<String>, String> {
        let product = self.product;
        let found = if version.contains("MariaDB") { &MARIADB } else { &MYSQL };
        if found.product != product {
            return Err(format!("this is {} {version}; write recipe = \"{}\"", found.product, found.product.to_lowercase()));
        } else if !is_at_least(version, self.oldest) {
            let [major, minor, patch] = self.oldest;
            return Err(format!("this is version {version}; the recipe needs {product} {major}.{minor}.{patch} or later"));
        }
        let remark = || format!("{product} {version} is not tested, only {}; try a failover before you rely on it", self.tested.join(", "));
        Ok((!self.tested.contains(&series(version))).then(remark))
    }
}

/// Escapes text for an SQL string literal. This relies on the agent's session not using `NO_BACKSLASH_ESCAPES`.
pub(super) fn escaped(text: &str) -> String {
    text.replace('\\', "\\\\").replace('\'', "''")
}

pub(super) fn literal(text: &str) -> String {
    format!("'{}'", escaped(text))
}

pub(super) fn is_at_least(version: &str, least: [u32; 3]) -> bool {
    version.split(['.', '-']).map_while(|part| part.parse::<u32>().ok()).ge(least)
}

/// Returns the first two numbers of a version, such as `8.4` for `8.4.2`.
pub(super) fn series(version: &str) -> &str {
    version.match_indices('.').nth(1).map_or(version, |(end, _)| &version[..end])
}

/// The named blocks of SQL statements with which the agent manages MariaDB or MySQL, with the operator's overrides applied.
pub(super) struct Sections(BTreeMap<String, String>);

fn split(text: &str) -> BTreeMap<String, String> {
    let code = |body: &str| body.lines().filter(|line| !line.starts_with("--")).collect::<Vec<_>>().join("\n").trim().to_owned();
    text.split("-- [").skip(1).filter_map(|part| part.split_once(']')).map(|(name, body)| (name.to_owned(), code(body))).collect()
}

/// Replaces each `{name}` for which `value` returns text. The inserted text is not scanned for further placeholders.
fn substitute(text: &str, value: &dyn Fn(&str) -> Option<String>) -> String {
    let mut parts = text.split('{');
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.split_once('}').and_then(|(name, rest)| Some((value(name)?, rest))) {
            Some((value, rest)) => result.extend([&value, rest]),
            None => result.extend(["{", part]),
        }
    }
    result
}

impl Sections {
    pub(crate) fn load(dialect: &Dialect, file: Option<&Path>) -> Result<Self, String> {
        let mut all = split(&dialect.statements());
        if let Some(file) = file {
            let own = split(&read_text(file)?);
            if own.is_empty() || own.keys().any(|name| !all.contains_key(name)) {
                let names: Vec<String> = all.keys().cloned().collect();
                return Err(format!(
                    "{}: each section must begin with `-- [NAME]`, with NAME one of: {}",
                    file.display(),
                    names.join(", ")
                ));
            }
            all.extend(own);
        }
        Ok(Self(all))
    }

    /// Whether a custom event, written for version 0.6.0 or earlier, looks for renewals only in the table `lease`.
    pub(crate) fn need_lease_table(&self) -> bool {
        ["event", "watchdog"].into_iter().filter_map(|name| self.0.get(name)).any(|body| !body.contains("{renewed}"))
    }

    /// Returns warnings about custom sections that were written for an earlier version.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let is_defined = |name: &str| self.0.get(name).is_some_and(|body| !body.is_empty());
        let is_included = |name: &str| self.0.values().any(|body| body.contains(&format!("{{{name}}}")));
        let remedy = "compare the file with `paddock agent hooks`, and move any SQL that you still need to another section";
        let unused = RETIRED.into_iter().filter(|name| is_defined(name) && !is_included(name));
        let unused = unused.map(|name| format!("the agent no longer runs the section [{name}] of the statements file; {remedy}"));
        let renewal = self.sql("arm renew", &[]);
        let writes_table = self.need_lease_table() || ["UPDATE lease", "INTO lease"].iter().any(|write| renewal.contains(write));
        let outdated = "the statements file renews the lease in a table, so a backup's lock demotes the master; update its sections \
                        [arm], [renew], [event] and [watchdog] from `paddock agent hooks`";
        unused.chain(writes_table.then(|| outdated.to_owned())).collect()
    }

    /// Joins the blocks of SQL statements named in the space-separated list `names`, and fills in their placeholders. Names that are not
    /// defined for this database product are skipped. `values` are inserted verbatim, so the caller must validate or escape them.
    pub(crate) fn sql(&self, names: &str, values: &[(&str, &dyn ToString)]) -> String {
        let text = names.split(' ').filter_map(|name| self.0.get(name).cloned()).collect::<Vec<_>>().join("\n");
        let value = |name: &str| values.iter().find(|(key, _)| *key == name).map(|(_, value)| value.to_string());
        let section = |name: &str| self.0.get(name).filter(|_| value(name).is_none()).cloned();
        substitute(&(0..NESTING_MAX).fold(text, |text, _| substitute(&text, &section)), &value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_versions_are_checked_for_support() {
        assert_eq!(MARIADB.check_version("10.11.19-MariaDB-0+deb12u1-log"), Ok(None));
        assert!(MARIADB.check_version("12.3.1-MariaDB").unwrap().unwrap().contains("not tested"));
        assert!(MARIADB.check_version("10.6.4-MariaDB").unwrap_err().contains("10.10"));
        assert!(MARIADB.check_version("8.4.2").unwrap_err().contains("recipe = \"mysql\""));
        assert!(MYSQL.check_version("11.8.9-MariaDB").unwrap_err().contains("recipe = \"mariadb\""));
        assert!(MYSQL.check_version("8.0.26-0ubuntu0").is_err() && MYSQL.check_version("5.7.44").is_err());
        assert_eq!(MYSQL.check_version("8.0.33-0ubuntu0"), Ok(None));
    }

    #[test]
    fn placeholders_in_a_password_are_not_expanded() {
        let sql = Sections::load(&MYSQL, None).unwrap().sql("follow", &[("password", &"{leased}{host}"), ("host", &"db1")]);
        assert!(sql.contains("SOURCE_PASSWORD = '{leased}{host}'") && sql.contains("SOURCE_HOST = 'db1'"), "{sql}");
    }

    #[test]
    fn a_placeholder_value_overrides_a_section_with_the_same_name() {
        assert!(Sections::load(&MARIADB, None).unwrap().sql("loaded", &[("position", &"0-1-2")]).contains("= '0-1-2'"));
    }

    #[test]
    fn custom_sql_that_never_runs_is_reported() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let warnings = |dialect: &Dialect, text: &str| {
            std::fs::write(file.path(), text).unwrap();
            Sections::load(dialect, Some(file.path())).unwrap().warnings()
        };
        assert!(warnings(&MARIADB, "-- [forget]\nDO 1;;")[0].contains("[forget]"));
        for dialect in [&MARIADB, &MYSQL] {
            assert!(warnings(dialect, "-- [pause]\nDO 1;;")[0].contains("[pause]"));
            assert!(warnings(dialect, "-- [pause]\nDO 1;;\n-- [detach]\n{pause}").is_empty());
            assert!(warnings(dialect, "-- [watchdog]\nDO {leased};;")[0].contains("a backup's lock"));
            assert!(warnings(dialect, &dialect.statements()).is_empty());
        }
    }

    #[test]
    fn no_statement_for_mysql_reads_a_table_that_fails_on_an_emoji() {
        let sections = Sections::load(&MYSQL, None).unwrap();
        for sql in sections.0.keys().map(|name| sections.sql(name, &[])) {
            assert!(!sql.contains(" information_schema.processlist") && !sql.contains("innodb_trx"), "{sql}");
        }
    }

    #[test]
    fn read_only_is_never_a_number_on_mariadb() {
        assert_eq!(MARIADB.statements.matches("@@read_only").count(), 1, "use the section `writable`");
    }
}
