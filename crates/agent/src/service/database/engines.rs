//! Finds out whether the application has non-transactional tables, such as MyISAM. Aborting a write to such a table leaves it half done,
//! and stops replication. The query visits every table, so it runs on its own connection, and no health check waits for it.

use std::time::Duration;

use super::Database;
use super::client::{Client, Row};
use crate::system::clock::Moment;

const INTERVAL: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Engines {
    due: Moment,
    running: Option<Client>,
    /// False until the database has answered.
    pub are_transactional: bool,
    pub has_answered: bool,
    pub warning: Option<String>,
}

impl Database {
    /// Names the non-transactional tables in `row`. On MySQL, the warning about tables that prevent a copy already does that.
    pub(super) fn engine_warning(&self, row: &Row) -> Option<String> {
        let names = Some(row.text("nontransactional_tables")).filter(|names| !names.is_empty() && self.is_mariadb())?;
        Some(format!("a crash needs a rebuild while these tables are not InnoDB: {names}; convert them with ALTER TABLE on the master"))
    }

    pub(super) fn poll_engines(&mut self) {
        if let Some(client) = &mut self.engines.running {
            let Some(result) = client.receive().transpose() else { return };
            self.engines.running = None;
            if let Ok(row) = result {
                self.engines.are_transactional = row.text("nontransactional_tables").is_empty();
                self.engines.warning = self.engine_warning(&row);
                self.engines.has_answered = true;
                self.engines.due = Moment::now() + INTERVAL;
            }
        } else if Moment::now() >= self.engines.due {
            let statements = self.sql("engines", &[]);
            self.engines.due = Moment::now() + self.role.timeout;
            self.engines.running = self.connect().ok();
            self.engines.running.iter_mut().for_each(|client| client.send(&statements));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::fake::Scripted;
    use crate::service::{Call, Service};

    #[test]
    fn nontransactional_tables_are_named_before_a_crash() {
        for names in ["", "shop.old"] {
            let mut host = Scripted::new("mariadb", &format!("engines) row nontransactional_tables={names}"));
            while !host.database.engines.has_answered {
                host.database.poll_engines();
            }
            for warnings in [host.database.warnings(), host.database.inspect()] {
                assert_eq!(warnings.concat().contains("not InnoDB: shop.old"), !names.is_empty(), "{warnings:?}");
            }
        }
    }

    #[test]
    fn a_write_statement_is_protected_unless_all_tables_are_known_to_be_transactional() {
        for (answer, expected) in
            [("row nontransactional_tables=", None), ("row nontransactional_tables=shop.old", Some("7")), ("fail 1142", Some("7"))]
        {
            let mut host = Scripted::new("mysql", &format!("busy) row write_statement=7;; engines) {answer}"));
            host.database.poll_engines();
            while host.database.engines.running.is_some() {
                host.database.poll_engines();
            }
            assert_eq!(host.database.probe(&Call::PLAIN).unwrap().unabortable.as_deref(), expected);
        }
    }
}
