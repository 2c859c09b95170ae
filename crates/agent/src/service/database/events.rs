//! Makes the application's scheduled events run only on the master. On standbys they are *parked*, that is, set to `DISABLE ON SLAVE`.
//!
//! Replication parks every event, including those that are disabled on the master. A standby therefore keeps a list of the master's
//! disabled events, and leaves them disabled when it is promoted.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use data_encoding::HEXLOWER_PERMISSIVE;

use super::client::QueryError;
use super::{Call, Database};
use crate::system::clock::Moment;

/// How often a standby asks the master which scheduled SQL events are disabled. Polling is needed because the master disables a completed
/// event without writing to the binary log. From the time at which a one-time event is due, the standby asks at every health check.
const ASK_INTERVAL: Duration = Duration::from_secs(30);
const LIST: &str = "disabled-events";

#[derive(Default)]
pub(super) struct Events {
    /// The checksum of this host's scheduled events when the master was last polled for its disabled events. A change triggers another
    /// poll.
    checksum: String,
    ask_at: Moment,
    pub problem: Option<String>,
}

impl Events {
    pub(crate) fn ask_again(&mut self) {
        self.ask_at = Moment(0);
    }
}

pub(super) fn from_hex(hex: &str) -> Option<String> {
    String::from_utf8(HEXLOWER_PERMISSIVE.decode(hex.as_bytes()).ok()?).ok()
}

fn quoted(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

/// Builds the SQL that changes a scheduled event's status. `description` has six space-separated fields: a key that `status` maps to the
/// new status; the schema, name and definer, each in hexadecimal; the character set; and the collation. The definer and character set are
/// specified explicitly, because `ALTER EVENT` would otherwise replace them with the session's.
fn alter(description: &str, status: &dyn Fn(&str) -> &'static str) -> Option<String> {
    let [key, schema, name, definer, character_set, collation] = description.split(' ').collect::<Vec<_>>()[..] else { return None };
    let definer = from_hex(definer)?;
    let (user, host) = definer.rsplit_once('@')?;
    // A definer without a host part is an SQL role.
    let definer = if host.is_empty() { quoted(user) } else { format!("{}@{}", quoted(user), quoted(host)) };
    let alter = format!("ALTER DEFINER = {definer} EVENT {}.{} {};;", quoted(&from_hex(schema)?), quoted(&from_hex(name)?), status(key));
    let character_set = if alter.is_ascii() || character_set.starts_with("utf8") { character_set } else { "utf8mb4" };
    let session = format!("SET character_set_client = {}, collation_connection = {};;", quoted(character_set), quoted(collation));
    Some(format!("{session}\n{alter}\nSET NAMES utf8mb4;;\n"))
}

impl Database {
    /// Changes one batch of the scheduled events whose status matches the pattern `from`, and returns whether there were any. Batching
    /// keeps a large number of events from delaying the lease renewal.
    fn alter_events(
        &mut self,
        from: &str,
        status: &dyn Fn(&str) -> &'static str,
        limit: Duration,
        call: &Call<'_>,
    ) -> Result<bool, String> {
        // Use a separate connection, because an SQL error closes the connection, and the main one is needed to renew the lease.
        let mut client = self.connect()?;
        let row = client.query(&self.sql("some_events", &[("status", &from)]), limit, call.cancelled)?;
        let statements: String = row.text("events").split(',').filter_map(|description| alter(description, status)).collect();
        client.query(&statements, limit, call.cancelled)?;
        Ok(!statements.is_empty())
    }

    /// Sets a batch of enabled events to `DISABLE ON SLAVE`. Only MariaDB needs this, as MySQL runs no events under `super_read_only`.
    pub(super) fn park_events(&mut self, limit: Duration, call: &Call<'_>) -> Result<bool, String> {
        self.alter_events("ENABLED", &|_| "DISABLE ON SLAVE", limit, call)
    }

    fn disabled_events(&self) -> BTreeSet<String> {
        fs::read_to_string(self.state_file(LIST)).unwrap_or_default().split_whitespace().map(String::from).collect()
    }

    fn ask_source(&mut self, call: &Call<'_>) -> Result<(), String> {
        let source = self.source();
        let is_due = self.events.checksum != self.status.text("events_checksum") || Moment::now() >= self.events.ask_at;
        if !is_due || !self.role.peers.contains(&source) {
            return Ok(());
        }
        self.events.checksum = self.status.text("events_checksum").to_owned();
        self.events.ask_at = Moment::now() + self.role.timeout;
        // An unreachable master is not reported as a problem of this standby.
        let statements = self.sql("events disabled_events", &[]);
        let mut client = self.connect_to(&source)?;
        let Ok(row) = self.query_peer(&mut client, &source, &statements, self.role.timeout / 8, call.cancelled) else { return Ok(()) };
        // The master's clock counts whole seconds, so the event may be due a second earlier.
        let until_due = row.number("next_completion").map_or(ASK_INTERVAL, |seconds| Duration::from_secs(seconds.saturating_sub(1)));
        self.events.ask_at = Moment::now() + until_due.min(ASK_INTERVAL);
        // Replicated events arrive as `DISABLE ON SLAVE`, and a new master enables or disables them in batches. Until the master has
        // finished, its list of disabled events is incomplete, so keep the previously saved entries too.
        let old = self.disabled_events();
        let mut list = if row.count("parked_events") > 0 { old.clone() } else { BTreeSet::new() };
        list.extend(row.text("disabled").split_terminator(',').map(String::from));
        if list == old { Ok(()) } else { super::swap::write_durably(&self.state_file(LIST), &Vec::from_iter(list).join("\n")) }
    }

    /// Enables the application's scheduled events on the master and disables them on a standby, one batch per call. Failing to change an
    /// event is only a warning.
    pub(super) fn reconcile_events(&mut self, is_writable: bool, call: &Call<'_>) -> Result<(), QueryError> {
        let must_park = self.is_mariadb() && !is_writable && self.status.count("enabled_events") > 0;
        let limit = self.role.timeout / 6;
        let must_alter = must_park || (is_writable && self.status.count("parked_events") > 0);
        let result = if must_alter && (self.locker().is_some() || self.is_write_locked(call)?) {
            // Changing an event would wait for the backup that holds the lock.
            Ok(())
        } else if must_park {
            self.park_events(limit, call).map(drop)
        } else if self.status.count("parked_events") == 0 {
            Ok(())
        } else if is_writable {
            let disabled = self.disabled_events();
            self.alter_events("%SIDE_DISABLED", &|key| if disabled.contains(key) { "DISABLE" } else { "ENABLE" }, limit, call).map(drop)
        } else {
            self.ask_source(call)
        };
        // The agent needs the event scheduler, because its own scheduled event makes MariaDB read-only when the master's lease expires.
        // Start the scheduler as soon as none of the application's events could run by mistake.
        if self.status.text("scheduler_state") == "OFF" && !self.is_unfinished() {
            let is_clear =
                !must_park || self.query_typed(&self.sql("events", &[]), self.role.timeout / 2, call)?.count("enabled_events") == 0;
            if is_clear {
                self.query_typed(&self.sql("scheduler", &[]), self.role.timeout / 2, call)?;
            }
        }
        self.events.problem = result.err().map(|why| format!("cannot move the application's scheduled events to the master: {why}"));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::fake::{Scripted, row};
    use super::{Call, alter};

    #[test]
    fn a_standby_learns_at_once_that_a_due_event_has_completed() {
        for (next_completion, expected) in [("0", true), ("3600", false), ("NULL", false)] {
            let mut host = Scripted::new("mariadb", &format!("2:disabled_events) row next_completion={next_completion}"));
            host.database.status = row("parked_events=1 Master_Host=127.0.0.1 Master_Port=2");
            host.database.reconcile_events(false, &Call::PLAIN).unwrap();
            host.respond("2:disabled_events) row disabled=once");
            host.database.reconcile_events(false, &Call::PLAIN).unwrap();
            assert_eq!(host.database.disabled_events().contains("once"), expected);
        }
    }

    #[test]
    fn event_names_are_quoted() {
        let hex = |text: &str| data_encoding::HEXUPPER.encode(text.as_bytes());
        let description = format!("k {} {} {} latin1 latin1_bin", hex("shop"), hex("a`;; DROP é"), hex("me@work@%"));
        let statements = alter(&description, &|_| "ENABLE").unwrap();
        assert!(statements.contains("ALTER DEFINER = `me@work`@`%` EVENT `shop`.`a``;; DROP é` ENABLE;;"), "{statements}");
        assert!(statements.contains("character_set_client = `utf8mb4`"));
        assert_eq!(alter("", &|_| "ENABLE"), None);
    }
}
