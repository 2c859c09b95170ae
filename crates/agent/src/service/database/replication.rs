//! Interprets a standby's replication status, and points its replication at the master. The master's address comes from a znode, so it must
//! be checked against `peers` before the agent connects to it.

use super::client::{Row, TLS_REMEDY};
use super::{Call, Database};
use crate::records::names::Address;
use crate::records::position::Position;
use crate::service::{Probe, Replication};
use crate::system::log::foreign;

impl Database {
    /// Returns the configured replication source.
    pub(super) fn source(&self) -> Address {
        self.source_of(&self.status).unwrap_or(Address { host: String::new(), port: 0 })
    }

    pub(super) fn source_of(&self, status: &Row) -> Option<Address> {
        let host = Some(status.text(self.dialect.source_host)).filter(|host| !host.is_empty())?;
        Some(Address { host: host.to_owned(), port: status.text(self.dialect.source_port).parse().unwrap_or(0) })
    }

    /// Describes replication that no agent manages yet, with the remedy if it is not running.
    pub(super) fn replication_state(&self, status: &Row) -> String {
        let [receiver, applier] = [self.dialect.receiver, self.dialect.applier].map(|column| status.text(column));
        let error = ["Last_SQL_Error", "Last_IO_Error"].into_iter().map(|column| status.text(column)).find(|error| !error.is_empty());
        let error = error.map(|error| format!(": {}", foreign(&without_details(error)))).unwrap_or_default();
        let remedy = if [receiver, applier] == ["Yes"; 2] { "" } else { "; correct any error, and run STOP REPLICA; START REPLICA;" };
        format!("(receiver {receiver}, applier {applier}{error}){remedy}")
    }

    /// Whether the receiver runs with the settings that the agent would give it.
    pub(super) fn is_receiver_set_up(&self) -> bool {
        let row = &self.status;
        let (column, wanted) = self.dialect.uses_gtids;
        let has_tls = match &self.settings.tls {
            Some(wanted) => self.tls_of(row).as_ref() == Some(wanted),
            None => self.tls().is_none() || self.tls_of(row).is_some(),
        };
        let is_set_up = row.text(column) == wanted && (row.text("acknowledges") == "1") == self.role.lossless && has_tls;
        // After error 1045 (access denied), the agent must reconfigure replication, which rereads `password_file`.
        let is_refused = row.text(self.dialect.receiver) != "Yes" && row.text("Last_IO_Errno") == "1045";
        is_set_up && self.is_receiving() && !is_refused
    }

    /// A standby whose applier is paused still receives every commit, and therefore counts as replicating.
    pub(super) fn replication(&self) -> Replication {
        if !self.is_receiver_set_up() || !(self.is_applying() || self.is_applier_paused()) {
            Replication::Stopped
        } else if self.status.text(self.dialect.receiver) == "Yes" {
            Replication::From(self.source())
        } else {
            Replication::Connecting(self.source())
        }
    }

    /// Whether the database says that its applier has reached the end of the relay log.
    pub(super) fn has_read_relay_log(&self) -> bool {
        self.status.text("Slave_SQL_Running_State").contains("has read all relay log")
    }

    /// Whether the source has purged the binary logs that this server needs.
    pub(super) fn needs_copy(&self) -> bool {
        ["1236", "13114"].contains(&self.status.text("Last_IO_Errno")) && self.status.text("Last_IO_Error").contains("purged")
    }

    /// Formats the last replication error with a remedy.
    pub(super) fn remark(&self) -> String {
        self.remark_advising(&format!("run `paddock agent rebuild {}` here", self.role.name))
    }

    pub(super) fn remark_advising(&self, rebuild: &str) -> String {
        let (error, remedy) = match [self.status.text("Last_SQL_Error"), self.status.text("Last_IO_Error")] {
            ["", ""] => return String::new(),
            ["", error] if self.needs_copy() => (error, format!("; {rebuild}")),
            ["", error] if self.status.text("Last_IO_Errno") == "1045" => {
                (error, format!("; correct password_file, or run `paddock agent setup {}` on the master", self.role.name))
            }
            ["", error] if self.status.text("Last_IO_Errno") == "2026" => (error, TLS_REMEDY.to_owned()),
            ["", error] => (error, String::new()),
            [error, _] => (error, format!("; correct that, or {rebuild}")),
        };
        let number = self.status.count(if self.status.text("Last_SQL_Error").is_empty() { "Last_IO_Errno" } else { "Last_SQL_Errno" });
        format!("{remedy}; error {number}: {}", foreign(&without_details(error)))
    }

    /// Returns the transactions that were replicated from the master at the address `holder`. They do not mean that this standby has
    /// diverged, even if the master's published GTID position lacks them. The master publishes its position only when it renews its lease,
    /// and may have died before the next renewal.
    pub(super) fn received_from(&self, holder: Option<&Address>, probe: &Probe) -> Result<Position, String> {
        if holder != Some(&self.source()) {
            Ok(Position::default())
        } else if self.is_mariadb() {
            Ok(probe.position.applied_part(&self.status.position("applied")?, probe.origin))
        } else {
            self.status.position(self.dialect.received)
        }
    }

    pub(super) fn follow_statements(&self, source: &Address, acknowledges: bool) -> Result<String, String> {
        let values: [(&str, &dyn ToString); 6] = [
            ("instance", &fastrand::u32(1..)),
            ("lossless", &acknowledges),
            ("host", &source.host),
            ("port", &source.port),
            ("password", &self.password()?),
            ("tls", &self.tls_clause()),
        ];
        Ok(self.sql("follow", &values))
    }

    pub(super) fn follow_address(&mut self, source: &Address, call: &Call<'_>) -> Result<(), String> {
        self.query(&self.follow_statements(source, self.role.lossless)?, self.role.hook_timeout, call).map(drop)
    }

    /// Returns the master's address if it is among the configured `peers`. The address is checked because it comes from a znode, and a
    /// forged znode must not make the agent send its password to an unknown host or copy that host's data.
    pub(super) fn holder(&self, call: &Call<'_>) -> Result<Address, String> {
        let address = call.term.and_then(|term| term.address.clone()).ok_or("the holder has no address")?;
        if self.role.peers.contains(&address) {
            Ok(address)
        } else {
            Err(format!("the holder's address {address} is not in peers; add it"))
        }
    }
}

/// Removes the statement and MySQL's retry counter from an error. The changing counter would cause a new log line for every attempt.
fn without_details(error: &str) -> String {
    let error = error.split("Query:").next().unwrap_or(error);
    match error.split_once(" This was attempt ") {
        Some((head, rest)) => format!("{head}{}", rest.split_once("Message:").map_or("", |(_, cause)| cause)),
        None => error.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::without_details;

    #[test]
    fn an_error_keeps_its_cause() {
        let error =
            "Error connecting to source 'u@db1:3306'. This was attempt 7/99, with a delay of 1 seconds between attempts. Message: No TLS";
        assert_eq!(without_details(error), "Error connecting to source 'u@db1:3306'. No TLS");
        assert_eq!(without_details("Error 'Duplicate entry' on query. Query: 'INSERT secret'"), "Error 'Duplicate entry' on query. ");
    }
}
