//! Passes the master's lease to the database, whose watchdog event makes the server read-only when the lease expires.
//!
//! A renewal writes no table and changes no definition, because a backup's locks would block that. The deadline is kept in a server
//! variable, which no backup contains. Only a promotion, which may end a backup, also writes the table `lease` and starts the watchdog.

use std::time::Duration;

use super::client::{QueryError, Row};
use super::{Call, ClockSample, Database};
use crate::records::lease::Lease;

/// When the master's lease expires, a scheduled SQL event makes the server read-only. The event must run at least this long before the
/// deadline at which the server is stopped by force.
const EVENT_MARGIN: Duration = Duration::from_millis(100);
const EVENT_SILENCE_MAX: Duration = Duration::from_millis(2500);

impl Database {
    pub(super) fn write_lease(&mut self, lease: Lease, is_synchronous: bool, is_promotion: bool, call: &Call<'_>) -> Result<(), String> {
        self.stuck_since = None;
        self.leased_until = lease.off_at();
        let ClockSample { at, clock_ms, ticks, scheduler, uptime_ms, instance } = self.reading;
        let [until_ms, until_uptime_ms] = [clock_ms, uptime_ms].map(|read| read + lease.off_at().since(at).as_millis() as u64);
        let idle_seconds = lease.off_at().remaining().as_millis().div_ceil(1000).max(1);
        let until_tick = ticks + lease.fence_at().since(at + EVENT_MARGIN).as_secs();
        let values: [(&str, &dyn ToString); 8] = [
            ("idle_seconds", &idle_seconds),
            ("scheduler", &scheduler),
            ("until_uptime_ms", &until_uptime_ms),
            ("until_tick", &until_tick),
            ("from_ms", &clock_ms),
            ("until_ms", &until_ms),
            ("instance", &instance),
            ("synchronous", &is_synchronous),
        ];
        let needs_table = self.sections.need_lease_table();
        let run = |this: &mut Self, sections: &str, writes_table: bool| -> Result<Row, String> {
            let statements = this.sql(&format!("{sections} {}", if writes_table { "store_lease" } else { "" }), &values);
            if is_promotion { this.query_evicting_clients(&statements, call) } else { this.query(&statements, this.role.timeout / 2, call) }
        };
        let row = run(self, "arm extend renew", is_promotion || needs_table)?;
        if row.text("watched") == "1" {
            if needs_table || row.text("has_old_watchdog") != "1" {
                return Ok(());
            }
            // The events of version 0.6.0 read only the table, so it must be written until they can be replaced.
            run(self, "", true)?;
            if self.locker().is_some() || self.is_event_due {
                return Ok(());
            }
        }
        if run(self, "watchdog arm", needs_table)?.text("watched") == "1" {
            return Ok(());
        }
        Err(format!("the event paddock_agent.watchdog does not run; see {}'s error log", self.dialect.product))
    }

    /// Whether a lock blocks writes to the agent's table or to MariaDB's table of events.
    pub(super) fn is_write_locked(&mut self, call: &Call<'_>) -> Result<bool, QueryError> {
        Ok(self.query_typed(&self.sql("write_locked", &[]), self.role.timeout / 2, call)?.text("write_locked") == "1")
    }

    /// Recreates the scheduled event that makes MariaDB read-only on lease expiry, whenever its next run may be too late: after the clock
    /// was set back, after a restart, and after a rebuild copied the event from another host. Fails on a master if the event stops running
    /// for another reason than a lock.
    pub(super) fn ensure_lease_event(&mut self, old: ClockSample, is_writable: bool, call: &Call<'_>) -> Result<(), QueryError> {
        let reading = self.reading;
        let is_new = reading.instance != old.instance;
        if is_new || reading.ticks != old.ticks || self.status.text("scheduler_state") != "ON" {
            self.ticked_at = reading.at;
        }
        // Ignore missed runs on a standby, which has no lease to enforce.
        let is_late = is_writable && reading.at.since(self.ticked_at) > EVENT_SILENCE_MAX;
        self.is_event_due |= is_new || reading.clock_ms < old.clock_ms || self.status.text("has_event") != "1";
        // No event can start under a backup's lock. The watchdog is already running, and enforces the lease alone.
        if self.locker().is_some() || ((self.is_event_due || is_late) && !self.create_event_unless_locked(call)?) {
            self.ticked_at = reading.at;
        }
        if is_writable && old.at.since(self.ticked_at) > self.role.timeout {
            return Err(QueryError::Failed("the event paddock_agent.end_lease does not run; see MariaDB's error log".to_owned()));
        }
        Ok(())
    }

    fn create_event_unless_locked(&mut self, call: &Call<'_>) -> Result<bool, QueryError> {
        // Test first, because an SQL error would close the connection.
        if self.is_write_locked(call)? {
            return Ok(false);
        }
        let event = self.sql("event", &[("identity", &self.status.count("identity"))]);
        let statements = format!("SET SESSION lock_wait_timeout = 1;;\n{event}\nSET SESSION lock_wait_timeout = DEFAULT;;");
        match self.query_typed(&statements, self.role.timeout / 2, call) {
            Err(why) if why.is_lock_timeout() => return Ok(false),
            result => result?,
        };
        self.is_event_due = false;
        Ok(true)
    }
}
