//! Finds unsafe settings in a working database, for `setup`, `check` and the agent's periodic audit. A finding may keep a standby from
//! taking over, but must never take the role from its holder.

use std::time::Duration;

use super::client::{Client, Row};
use super::process::{Options, ServerProcess};
use super::{Call, Database};
use crate::system::clock::Moment;
use crate::system::log::log_at;

const UNCOPIED: &str = "no copy can be made while these tables are not InnoDB";
const INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Audit {
    due: Moment,
    /// The running query that looks for unsafe settings. The query is polled on a separate connection, because it can block behind commits
    /// that wait for a standby.
    running: Option<Client>,
    found: Vec<String>,
    /// The last result, and whether the server has restarted or changed its accounts or filters since.
    pub(super) answer: Option<Row>,
    pub(super) is_outdated: bool,
    /// The part of the server's status that changes with a restart, its accounts and its filters, as of the last query.
    fingerprint: String,
    /// Describes an account that can write to a standby.
    pub(super) privileged_accounts: Option<String>,
    /// Whether `found` warns about tables that prevent a copy.
    pub(super) has_uncopied_tables: bool,
    pub(super) options: Option<Options>,
    /// The error from the last attempt to persist `super_read_only`, which makes MySQL start read-only. The next attempt is at
    /// `persist_at`.
    start_problem: Option<String>,
    persist_at: Moment,
}

/// Returns a warning about settings that can lose rows, such as `sync_binlog = 0`. `row` holds the settings queried from the server.
pub(super) fn unsafe_settings(row: &Row) -> Option<String> {
    let names = Some(row.text("weak")).filter(|names| !names.is_empty());
    names
        .map(|names| format!("set these options in the running server and in my.cnf, or a crash or a mistake can cause data loss: {names}"))
}

/// Returns a warning about replication filters, with which a standby can lack data even though its GTID position is up to date. `row` holds
/// the settings queried from the server.
pub(super) fn filters(row: &Row) -> Option<String> {
    let all: Vec<&str> = log_filters(row).chain(row.text("filters").split_whitespace()).collect();
    (!all.is_empty()).then(|| {
        format!("remove {} from my.cnf: data that is filtered out of replication is lost in a switchover or failover", all.join(", "))
    })
}

/// Returns the options that keep transactions out of the binary log. Even `information_schema` counts, because statements are filtered by
/// the session's default database, whichever table they write.
pub(super) fn log_filters(row: &Row) -> impl Iterator<Item = &str> {
    let logged = [("Binlog_Do_DB", "binlog-do-db"), ("Binlog_Ignore_DB", "binlog-ignore-db")];
    logged.into_iter().filter(|(column, _)| !row.text(column).is_empty()).map(|(_, option)| option)
}

fn fingerprint(status: &Row) -> String {
    let parts = status.0.iter().filter(|(name, value)| {
        !value.is_empty() && (name.starts_with("Replicate_") || ["account_changes", "server_started"].contains(&name.as_str()))
    });
    parts.flat_map(|(name, value)| [name.as_str(), value]).collect()
}

impl Database {
    /// Returns warnings about the server's settings, which the caller has queried into `row`.
    pub(super) fn findings(&self, row: &Row, options: Option<&Options>) -> Vec<String> {
        let loses_gtids = row.text("has_unsaved_gtid_mode") == "1" && options.is_some_and(|options| !options.is_on("gtid-mode"));
        let named = |column, text: &str| Some(row.text(column)).filter(|names| !names.is_empty()).map(|names| format!("{text}: {names}"));
        let all = [
            filters(row),
            loses_gtids
                .then(|| "GTIDs would be off after a restart; run SET PERSIST enforce_gtid_consistency = ON, gtid_mode = ON".to_owned()),
            (row.count("has_old_procedures") > 0).then(|| {
                format!(
                    "the stored procedures are outdated, so a demotion can kill the database; run `paddock agent setup {}`",
                    self.role.name
                )
            }),
            named("channels", "the agent does not stop or move these replication channels"),
        ];
        all.into_iter().flatten().collect()
    }

    /// Returns warnings about `my.cnf` settings that would be unsafe at the next restart.
    fn option_findings(&self, has_events: bool) -> Vec<String> {
        let Some(options) = &self.audit.options else { return Vec::new() };
        let product = self.dialect.product;
        let read_only = self.dialect.read_only_option;
        let all = [
            (self.is_mariadb() && !options.is_on(read_only))
                .then(|| format!("add {read_only}=1 to my.cnf: after a restart {product} would be writable without the role")),
            (self.is_mariadb() && has_events && options.is_on("event-scheduler"))
                .then(|| "remove event-scheduler from my.cnf: after a crash, events would run before the agent can stop them".to_owned()),
        ];
        all.into_iter().flatten().collect()
    }

    /// Whether clients can write without the role: with a privileged account or its stored routine, or just after a restart.
    pub(super) fn may_accept_writes_as_standby(&self) -> bool {
        let starts_writable = self.audit.options.as_ref().is_some_and(|options| !options.is_on(self.dialect.read_only_option));
        let has_routines = self.audit.answer.as_ref().is_some_and(|row| row.count("privileged_routines") > 0);
        self.is_mariadb() && (starts_writable || has_routines || self.audit.privileged_accounts.is_some())
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let has_events = self.status.count("enabled_events") + self.status.count("parked_events") > 0;
        let mut all = self.option_findings(has_events);
        all.extend(self.audit.found.iter().chain(&self.events.problem).chain(&self.audit.start_problem).cloned());
        all.extend(unsafe_settings(&self.status).into_iter().chain(self.tls_finding(&self.status)).chain(self.lasting_lock()));
        all.extend(self.lineage.file.error.iter().chain(&self.engines.warning).cloned());
        all.extend(self.advisory_failure.iter().map(|(_, warning)| warning.clone()));
        if self.status.count("lacks_connections") > 0 {
            all.push(
                "the database refuses new clients, because it has reached max_connections; close idle sessions, or raise it".to_owned(),
            );
        }
        all.extend(self.other_acknowledgers(&self.status, 1));
        all
    }

    /// Returns a warning if more semi-synchronous replicas are connected to a lossless master than the `expected` standbys.
    pub(super) fn other_acknowledgers(&self, row: &Row, expected: u64) -> Option<String> {
        let variable = if self.is_mariadb() { "rpl_semi_sync_slave_enabled" } else { "rpl_semi_sync_replica_enabled" };
        (self.role.lossless && row.text("writable") == "1" && row.count("acknowledgers") > expected).then(|| {
            format!(
                "if several replicas acknowledge commits, none is known to have them all, and there is no failover; on each replica \
                 without an agent, turn off {variable} and restart its replication"
            )
        })
    }

    /// Whether MySQL would be writable after a restart. `row` has the persisted variables, which override `my.cnf`. `by_options` tells
    /// whether `my.cnf` enables `super-read-only`, if that is known.
    pub(super) fn would_start_writable(&self, row: &Row, by_options: Option<bool>) -> bool {
        !self.is_mariadb() && (row.count("persists_writable") > 0 || (row.count("persists_read_only") == 0 && by_options == Some(false)))
    }

    /// Persists `super_read_only`, so that MySQL starts read-only regardless of `my.cnf` and earlier persisted values.
    pub(super) fn persist_read_only_within(&self, limit: Duration) -> Result<(), String> {
        let row = self.connect_without_schema(&[])?.query(&self.sql("persist", &[]), limit, &|| false);
        let is_loaded =
            row.map_err(|why| format!("the database would start writable, and SET PERSIST has failed: {why}"))?.text("is_loaded") == "1";
        if is_loaded {
            Ok(())
        } else {
            Err("add super-read-only=1 to my.cnf: after a restart the database would be writable without the role".to_owned())
        }
    }

    /// Persists `super_read_only` again if MySQL would start writable. Called on every health check.
    pub(super) fn ensure_read_only_start(&mut self) {
        let by_options = self.audit.options.as_ref().map(|options| options.is_on(self.dialect.read_only_option));
        if !self.would_start_writable(&self.status, by_options) {
            self.audit.start_problem = None;
        } else if Moment::now() >= self.audit.persist_at {
            self.audit.start_problem = self.persist_read_only_within(self.role.timeout / 6).err();
            match self.audit.start_problem {
                Some(_) => self.audit.persist_at = Moment::now() + INTERVAL,
                None => self.log("persisted super_read_only, because the database would have started writable"),
            }
        }
    }

    pub(super) fn poll_audit(&mut self, is_new: bool, call: &Call<'_>) {
        if let Some(mut client) = self.audit.running.take() {
            match client.receive() {
                Ok(None) => self.audit.running = Some(client),
                Ok(Some(row)) => {
                    self.audit.found = self.findings(&row, self.audit.options.as_ref());
                    let uncopied = Some(row.text("uncopied")).filter(|names| !names.is_empty());
                    self.audit.has_uncopied_tables = uncopied.is_some();
                    self.audit
                        .found
                        .extend(uncopied.map(|names| format!("{UNCOPIED}: {names}; convert them with ALTER TABLE on the master")));
                    self.audit.privileged_accounts = self.privileged_accounts(&row, 1);
                    self.audit.found.extend(self.audit.privileged_accounts.clone());
                    self.audit.answer = Some(row);
                    self.audit.is_outdated = false;
                    // Check the settings again sooner while there are warnings, so that a warning disappears soon after its cause is fixed.
                    self.audit.due =
                        self.audit.due.min(Moment::now() + if self.audit.found.is_empty() { INTERVAL } else { self.role.timeout });
                }
                // A demotion or restart may have killed the query. Just retry, because the regular health check detects real server
                // failures, and `poll_logins` reports a refused login.
                Err(_) => self.audit.due = self.audit.due.min(Moment::now() + self.role.timeout),
            }
        }
        if is_new {
            for warning in self.sections.warnings() {
                log_at(tracing::Level::WARN, format_args!("role {}: {warning}", self.role.name));
            }
        }
        let fingerprint = fingerprint(&self.status);
        let has_changed = fingerprint != self.audit.fingerprint;
        self.audit.is_outdated |= is_new || has_changed;
        if is_new || (has_changed && self.audit.running.is_none()) || Moment::now() >= self.audit.due {
            self.audit.fingerprint = fingerprint;
            let options = ServerProcess::load(&self.process_file()).and_then(|process| process.options(self.dialect, call.cancelled));
            self.audit.options = options.or(self.audit.options.take());
            self.audit.running = self.connect().ok();
            let statements = self.sql("audit uncopied", &[]);
            self.audit.running.iter_mut().for_each(|client| client.send(&statements));
            self.audit.due = Moment::now() + if self.warnings().is_empty() { INTERVAL } else { self.role.timeout };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::fake::Scripted;
    use super::*;

    #[test]
    fn a_failed_audit_keeps_its_warnings_and_is_repeated_early() {
        let mut host = Scripted::new("mysql", "audit) fail 2013");
        let database = &mut host.database;
        database.poll_audit(true, &Call::PLAIN);
        database.audit.found = vec!["earlier".to_owned()];
        database.audit.due = Moment(u64::MAX);
        while database.audit.running.is_some() {
            database.poll_audit(false, &Call::PLAIN);
        }
        assert!(database.audit.due <= Moment::now() + database.role.timeout);
        assert_eq!(database.warnings(), ["earlier"]);
    }

    #[test]
    fn tables_that_prevent_a_copy_are_reported_as_a_fault_and_as_a_warning() {
        for (row, expected) in [("uncopied=shop.old", true), ("uncopied=", false)] {
            let mut host = Scripted::new("mariadb", &format!("audit) row {row}"));
            let database = &mut host.database;
            database.poll_audit(true, &Call::PLAIN);
            database.audit.due = Moment(u64::MAX);
            while database.audit.running.is_some() {
                database.poll_audit(false, &Call::PLAIN);
            }
            assert_eq!(database.audit.has_uncopied_tables, expected);
            assert_eq!(database.warnings().concat().contains(UNCOPIED), expected);
        }
    }

    #[test]
    fn a_check_says_that_a_filter_leads_to_a_rebuild() {
        for (keys, expected) in [("", true), ("lossless = false", false)] {
            let warnings = Scripted::with_keys("mariadb", "facts) row Binlog_Ignore_DB=information_schema", keys).database.inspect();
            assert_eq!(warnings.concat().contains("rebuild of the standby"), expected, "{warnings:?}");
        }
    }

    #[test]
    fn a_check_names_a_second_semi_synchronous_replica_before_the_standby_acknowledges() {
        for (keys, replicas, standby, expected) in
            [("", 1, 0, true), ("", 2, 1, true), ("", 1, 1, false), ("lossless = false", 2, 1, false)]
        {
            let responses = format!("facts) row writable=1 acknowledgers={replicas};; 2:facts) row acknowledges={standby}");
            let warnings = Scripted::with_keys("mariadb", &responses, keys).database.inspect();
            assert_eq!(warnings.concat().contains("several replicas"), expected, "{responses}: {warnings:?}");
        }
    }
}
