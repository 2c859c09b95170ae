//! Finds the MariaDB accounts that `read_only` does not stop. After a switchover, their clients can keep writing to the former
//! master, whose rows never reach the new one. The agent only prints the `REVOKE` statements, and never runs them.

use super::Database;
use super::client::Row;

/// Returns the statement that takes the privilege from an entry of the column `accounts`: `USER@HOST`, or `USER@HOST via ROLE`.
fn revoke(entry: &str, row: &Row) -> String {
    let quoted = |name: &str| format!("'{}'", name.replace('\'', "''"));
    let privileges = if row.count("super_bypasses") > 0 { "SUPER, READ_ONLY ADMIN ON *.*" } else { "READ_ONLY ADMIN ON *.*" };
    let grantee = match (entry.split_once(" via "), entry.rsplit_once('@')) {
        // Revoking the role itself would also take the application's other privileges.
        (Some((_, role)), _) => quoted(role),
        (None, Some((user, host))) if !host.is_empty() => format!("{}@{}", quoted(user), quoted(host)),
        _ => "PUBLIC".to_owned(),
    };
    format!("REVOKE {privileges} FROM {grantee};")
}

fn account(entry: &str) -> &str {
    entry.split_once(" via ").map_or(entry, |(account, _)| account)
}

impl Database {
    /// Describes up to `most` such accounts that `administrators` does not list, with the remedy. `row` is the result of the audit.
    pub(super) fn privileged_accounts(&self, row: &Row, most: usize) -> Option<String> {
        let is_unlisted = |entry: &&str| !entry.is_empty() && !self.settings.administrators.iter().any(|name| name == account(entry));
        let entries: Vec<&str> = row.text("accounts").split(", ").filter(is_unlisted).collect();
        let shown = &entries[..entries.len().min(most)];
        let names: Vec<&str> = shown.iter().map(|entry| account(entry)).collect();
        let more = if shown.len() < entries.len() { " and others, which `paddock agent check` names," } else { "" };
        let statements: Vec<String> = shown.iter().map(|entry| revoke(entry, row)).collect();
        (!entries.is_empty()).then(|| {
            format!(
                "{}{more} can write to a standby, and such rows are lost; list an account that no application uses in the key \
                 administrators, or run on each database: SET sql_log_bin = 0; {}",
                names.join(", "),
                statements.join(" ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::fake::{Scripted, check};

    #[test]
    fn setup_refuses_each_privileged_account_that_is_not_an_administrator() {
        let responses = r#"2:login) fail 1045;; audit) row "accounts=PUBLIC@, dba@10.%, o'x@% via boss, shop@%""#;
        let mut host = Scripted::new("mariadb", responses);
        host.database.settings.administrators = vec!["dba@10.%".to_owned()];
        let statements = "sql_log_bin = 0; REVOKE READ_ONLY ADMIN ON *.* FROM PUBLIC; REVOKE READ_ONLY ADMIN ON *.* FROM 'boss'; \
                          REVOKE READ_ONLY ADMIN ON *.* FROM 'shop'@'%';";
        check(host.database.setup(false, &|| None), Err(statements));
        assert!(host.ran(&["install", "user"]).is_empty());
        host.respond(r#"2:login) fail 1045;; audit) row "accounts=dba@10.%, dba@10.% via boss""#);
        check(host.database.setup(false, &|| None), Ok("Created the replication user"));
    }
}
