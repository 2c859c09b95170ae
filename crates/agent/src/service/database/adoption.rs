//! Puts a running master and standby under the agents' control without downtime. This module lists the remaining steps for the operator,
//! and keeps the existing master writable until the agents have elected it. The agent would otherwise demote every database at startup.

use super::client::Row;
use super::setup::{READ_ONLY_LINE, Survey};
use super::{Call, Database, peers, swap};
use crate::records::names::Address;
use crate::records::position::Position;

/// The marker file through which `paddock agent setup` tells the agent that this database was already master and should stay writable.
const MARK: &str = "adopted-writer";
/// The values of MySQL's `gtid_mode`. A server must pass through them in order, and source and replica may differ by at most one step.
const GTID_MODES: [&str; 4] = ["OFF", "OFF_PERMISSIVE", "ON_PERMISSIVE", "ON"];
const PLUGINS: [(&str, &str); 3] =
    [("rpl_semi_sync_source", "semisync_source.so"), ("rpl_semi_sync_replica", "semisync_replica.so"), ("clone", "mysql_clone.so")];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Adoption {
    Unchecked,
    /// The database was master before the agents managed it, and is still writable because the agent skipped its usual demotion at startup.
    LeftOn,
    Over,
}

/// The master or a standby, with the server settings that determine whether the agents can manage it.
struct PairMember {
    name: String,
    row: Row,
}

impl PairMember {
    fn is_writable(&self) -> bool {
        self.row.text("writable") == "1"
    }

    fn gtid_step(&self) -> usize {
        GTID_MODES.iter().position(|mode| *mode == self.row.text("gtid_mode")).unwrap_or(GTID_MODES.len() - 1)
    }

    fn has_plugin(&self, name: &str) -> bool {
        self.row.text("plugins").split(',').any(|plugin| plugin == name)
    }

    fn plugin_statements(&self) -> String {
        let old = ["rpl_semi_sync_master", "rpl_semi_sync_slave"].into_iter().filter(|name| self.has_plugin(name));
        let new = PLUGINS.iter().filter(|(name, _)| !self.has_plugin(name));
        let changes = old.map(|name| format!("UNINSTALL PLUGIN {name}; "));
        let changes: String = changes.chain(new.map(|(name, file)| format!("INSTALL PLUGIN {name} SONAME '{file}'; "))).collect();
        if changes.is_empty() || self.row.text("super_read_only") != "1" {
            changes.trim_end().to_owned()
        } else {
            format!("SET GLOBAL super_read_only = OFF; {changes}SET GLOBAL super_read_only = ON;")
        }
    }
}

/// Lists the steps that enable GTIDs and load the plugins without restarting MySQL, in an order that keeps replication running.
fn online_steps(servers: &[PairMember]) -> Vec<String> {
    let mut steps = Vec::new();
    let mut on = |which: &dyn Fn(&PairMember) -> bool, text: &str| {
        steps.extend(servers.iter().filter(|server| which(server)).map(|server| format!("on {}: {text}", server.name)));
    };
    let enforces = |server: &PairMember| server.row.text("enforce_gtid_consistency") == "ON";
    on(&|server| server.row.text("enforce_gtid_consistency") == "OFF", "SET PERSIST enforce_gtid_consistency = WARN;");
    on(&|server| !enforces(server), "wait until its error log shows no GTID consistency warnings under the usual load");
    on(&|server| !enforces(server), "SET PERSIST enforce_gtid_consistency = ON;");
    for (step, mode) in GTID_MODES.iter().enumerate().skip(1) {
        if *mode == "ON" {
            let text = "wait until its Ongoing_anonymous_transaction_count is 0, and the other server has applied all transactions \
                 logged up to that point";
            on(&|server| server.gtid_step() < step, text);
        }
        on(&|server| server.gtid_step() < step, &format!("SET PERSIST gtid_mode = {mode};"));
    }
    let plugins = servers.iter().map(|server| (&server.name, server.plugin_statements())).filter(|(_, text)| !text.is_empty());
    steps.extend(plugins.map(|(name, text)| format!("on {name}: {text}")));
    steps
}

/// Returns the GTIDs that a MariaDB master has. Without `log-slave-updates`, it keeps no list of those that it has replicated. If it
/// replicates from the standby (`is_mutual`), it has the standby's transactions up to its own replication position.
fn master_history(master: &Row, standby: &Position, is_mutual: bool) -> Result<Position, String> {
    let listed = master.position("position")?;
    let replicated = standby.applied_part(&master.position("applied")?, master.count("server_id"));
    Ok(if is_mutual { listed.with(&replicated) } else { listed })
}

/// Warns about the standby's transactions that the master does not list.
fn history_warning(master: &Row, standby: &Position, is_mutual: bool) -> Result<Option<String>, String> {
    let origin = master.count("server_id");
    if let Some(list) = standby.beyond(&master_history(master, standby, is_mutual)?, origin) {
        return Ok(Some(format!(
            "the master is not known to have the standby's transactions {list}. Unless the master replicates them first, the standby \
             will count as diverged, and may need a rebuild, which replaces its data"
        )));
    }
    Ok(standby.beyond(&master.position("position")?, origin).map(|list| {
        format!(
            "the master has not logged the standby's transactions {list}, which is normal if it ran without log-slave-updates. The \
             agents assume that it has applied them. If its replication may have skipped any, compare the tables' checksums first"
        )
    }))
}

impl Database {
    /// Returns the SQL that stores the master's history on this MariaDB standby. The first promotion ends the master's replication, so
    /// nothing would show afterwards that the master has this standby's old transactions. Also returns any warning about them.
    pub(super) fn history_statement(&self, own: &Row, master: &Address) -> Result<(String, Option<String>), String> {
        let answer = self.connect_to(master)?.query(&self.sql("adoption source", &[]), self.role.hook_timeout, &|| false);
        let row = answer.map_err(|why| format!("cannot query the peer {master}: {why}"))?;
        let is_this_server = |source: Address| {
            row.count("Master_Server_Id") == own.count("server_id")
                || self.role.address.as_ref().is_some_and(|address| peers::is_same_server(address, &source))
        };
        let is_mutual = self.source_of(&row).is_some_and(is_this_server);
        let position = own.position("position")?;
        let history = master_history(&row, &position, is_mutual)?;
        Ok((self.sql("record_adopted", &[("gtids", &history)]), history_warning(&row, &position, is_mutual)?))
    }

    /// Warns if a MariaDB standby may have diverged. Exactly one of `local` and `remote` must be writable.
    fn rebuild_warning(&self, own: &Row, local: &PairMember, remote: &PairMember, peer: &Address) -> Result<Option<String>, String> {
        let [master, standby] = if local.is_writable() { [local, remote] } else { [remote, local] };
        let is_mutual = if local.is_writable() {
            self.source_of(own).is_some_and(|source| peers::is_same_server(&source, peer))
        } else {
            peers::is_replica(own, peer)
        };
        let position = standby.row.position("position")?;
        history_warning(&master.row, &position, is_mutual).map(|text| text.map(|text| format!("warning: {}: {text}", standby.name)))
    }

    /// Marks this server as the existing master. `setup` calls this for a writable server that no agent has managed yet.
    pub(super) fn mark_writer(&self) -> Result<(), String> {
        swap::write_durably(&self.state_file(MARK), "")
    }

    /// Whether to skip this demotion because the server was already master before the agents managed it. Only the first demotion after
    /// startup is skipped, so the agent can still demote the server if another host is elected master.
    pub(super) fn skips_demotion(&mut self, call: &Call<'_>) -> Result<bool, String> {
        // `setup` may be running. It writes the marker before the schema, so the marker's absence counts only once the schema exists.
        if self.adoption == Adoption::Unchecked && call.term.is_none() && call.token.is_none() {
            match self.connect()?.query("", self.role.timeout / 2, call.cancelled) {
                Err(why) if why.is_missing_object() => return Err(why.into()),
                _ => {}
            }
        }
        let is_left_on = self.adoption == Adoption::Unchecked && self.state_file(MARK).exists();
        if is_left_on {
            self.adoption = Adoption::LeftOn;
        } else if self.adoption == Adoption::LeftOn {
            self.adoption = Adoption::Over;
        }
        Ok(is_left_on)
    }

    pub(super) fn end_adoption(&mut self) -> Result<(), String> {
        self.adoption = Adoption::Over;
        swap::remove_durably(&self.state_file(MARK))
    }

    /// Fails if the last master accepts writes although its agent has released the role. That happens when an operator removes the agent,
    /// and promoting this standby would then create a second master.
    pub(super) fn require_no_unmanaged_master(&self, call: &Call<'_>) -> Result<(), String> {
        let is_abandoned = call.term.is_some_and(|term| term.is_final && term.successor.is_none());
        let Some(last) = self.holder(call).ok().filter(|_| is_abandoned) else { return Ok(()) };
        let Ok(mut client) = self.connect_to(&last) else { return Ok(()) };
        let answer = self.query_peer(&mut client, &last, &self.sql("adoption", &[]), self.role.timeout / 4, call.cancelled);
        if answer.is_ok_and(|row| row.text("writable") == "1") {
            return Err(format!("{last} accepts writes without holding the role; start its agent, or stop this one"));
        }
        Ok(())
    }

    /// Lists the changes to `my.cnf`. A restart must leave the master writable and the standby read-only. `servers` starts with this one.
    fn option_steps(&self, survey: &Survey, servers: &[PairMember], has_one_writer: bool) -> Vec<String> {
        let (later, own_lines): (Vec<_>, Vec<_>) =
            survey.lines.iter().map(String::as_str).filter(|line| !self.is_online(line)).partition(|line| survey.is_for_next_start(line));
        let mut steps = Vec::new();
        for (index, server) in servers.iter().enumerate() {
            let name = &server.name;
            let mut lines: Vec<_> = server.row.text("needs_restart").split_whitespace().collect();
            lines.extend(own_lines.iter().filter(|_| index == 0));
            if lines.is_empty() {
                steps.extend(later.iter().filter(|_| index == 0).map(|line| format!("on {name}: add {line} to my.cnf; do not restart it")));
                continue;
            }
            lines.push(READ_ONLY_LINE);
            lines.sort_unstable();
            lines.dedup();
            let afterwards = match (server.is_writable(), has_one_writer) {
                (true, true) => "; then run SET GLOBAL read_only = OFF;",
                (true, false) => "; then, only if the application writes to it, run SET GLOBAL read_only = OFF;",
                (false, _) => "",
            };
            steps.push(format!("on {name}: add {} to my.cnf, and restart it{afterwards}", lines.join(" ")));
            // By default, a replica waits for a minute before it reconnects.
            let replicas = self.role.peers.iter().filter(|peer| index == 0 && peers::is_replica(&survey.own, peer));
            let own = self.role.address.iter().filter(|_| index > 0 && self.source_of(&survey.own).is_some());
            steps.extend(replicas.chain(own).map(|replica| format!("on {replica}: STOP REPLICA; START REPLICA;")));
        }
        steps
    }

    /// Returns the output of `paddock agent adopt`: the steps that remain before the agents can manage this database and its peers.
    pub(crate) fn adoption_steps(&self) -> Result<String, String> {
        let survey = self.survey(self.role.hook_timeout)?;
        let own = &survey.own;
        let name = self.role.address.as_ref().map(ToString::to_string).unwrap_or_default();
        let row = self.connect_without_schema(&[])?.query(&self.sql("adoption", &[]), self.role.hook_timeout, &|| false)?;
        let mut servers = vec![PairMember { name: name.clone(), row }];
        let mut lines = Vec::new();
        for peer in &self.role.peers {
            match self.read_peer(peer, own) {
                Some(row) => servers.push(PairMember { name: peer.to_string(), row }),
                None => lines.push(format!(
                    "{peer} cannot be read from here, so it may accept writes or need other steps. Run this command there too, and \
                     complete each step on both servers before the next."
                )),
            }
        }
        let has_read_all = lines.is_empty();
        let is_managed = self.is_managed(own);
        let (writers, others): (Vec<_>, Vec<_>) = servers.iter().partition(|server| server.is_writable());
        let is_only_replica = self.source_of(own).is_some() && !self.role.peers.iter().any(|peer| peers::is_replica(own, peer));
        let master = writers.first().filter(|_| has_read_all && writers.len() == 1 && !(is_only_replica && servers[0].is_writable()));
        let mut steps = Vec::new();
        if writers.len() > 1 {
            steps.push("on the server that receives no application writes: SET GLOBAL read_only = ON;".to_owned());
        } else if writers.is_empty() && has_read_all && !is_managed {
            steps.push("only on the server to which the application writes: SET GLOBAL read_only = OFF;".to_owned());
        }
        let is_replicating = [self.dialect.receiver, self.dialect.applier].iter().all(|column| own.text(column) == "Yes");
        if let Some(source) = self.source_of(own).filter(|_| !is_replicating && !is_managed) {
            steps.push(format!("on {name}: replication from {source} is not running {}", self.replication_state(own)));
        }
        steps.extend(self.option_steps(&survey, &servers, master.is_some()));
        steps.extend(if self.is_mariadb() { Vec::new() } else { online_steps(&servers) });
        if !is_managed {
            let order = master.map_or(vec!["the writer", "the other server"], |master| {
                std::iter::once(master).chain(&others).map(|server| server.name.as_str()).collect()
            });
            steps.extend(order.iter().map(|name| format!("on {name}: paddock agent setup {}", self.role.name)));
            steps.push("on both: systemctl enable --now paddock-agent".to_owned());
        }
        lines.extend(master.map(|master| format!("{} accepts the writes, and will remain the master.", master.name)));
        if self.is_mariadb() && master.is_some() && !is_managed {
            let local = &servers[0];
            for (remote, peer) in
                servers[1..].iter().zip(&self.role.peers).filter(|(remote, _)| remote.is_writable() != local.is_writable())
            {
                lines.extend(self.rebuild_warning(own, local, remote, peer)?);
            }
        }
        if has_read_all && !is_managed {
            lines.push("Run this command on the other server too, to check its my.cnf and its replication.".to_owned());
        }
        lines.extend(steps.is_empty().then(|| "No step is left here: `paddock agent status` shows the pair.".to_owned()));
        lines.extend(steps.iter().zip(1..).map(|(step, number)| format!("{number:2}. {step}")));
        lines.extend(survey.warnings.iter().map(|warning| format!("warning: {warning}")));
        Ok(lines.join("\n"))
    }

    /// Whether this `my.cnf` setting can be applied without restarting the database.
    pub(super) fn is_online(&self, line: &str) -> bool {
        !self.is_mariadb() && ["gtid-mode", "enforce-gtid", "plugin-load"].iter().any(|start| line.starts_with(start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(name: &str, mode: &str, plugins: &str) -> PairMember {
        let columns = [("gtid_mode", mode), ("enforce_gtid_consistency", "ON"), ("plugins", plugins), ("super_read_only", "1")];
        PairMember { name: name.to_owned(), row: Row(columns.map(|(name, value)| (name.to_owned(), value.to_owned())).into()) }
    }

    #[test]
    fn a_masters_history_includes_only_the_standby_transactions_that_it_replicated() {
        let columns = [("server_id", "2"), ("position", "0-2-20"), ("applied", "0-2-9")];
        let master = Row(columns.map(|(name, value)| (name.to_owned(), value.to_owned())).into());
        let has_diverged = |gtids: &str, is_mutual: bool| {
            let standby = Position::from_gtids(gtids).unwrap();
            standby.beyond(&master_history(&master, &standby, is_mutual).unwrap(), 2).is_some()
        };
        assert!(!has_diverged("0-1-5,0-2-20", true));
        assert!(has_diverged("0-1-5,0-2-20", false));
        assert!(has_diverged("0-1-10,0-2-20", true));
        assert!(has_diverged("7-1-5,0-2-20", true));
    }

    #[test]
    fn gtid_modes_of_the_servers_differ_by_at_most_one_step() {
        let all = "rpl_semi_sync_source,rpl_semi_sync_replica,clone";
        let steps = online_steps(&[server("a", "OFF_PERMISSIVE", all), server("b", "OFF", "rpl_semi_sync_source,rpl_semi_sync_replica")]);
        let short: Vec<_> =
            steps.iter().filter(|step| !step.contains("wait")).map(|step| step.replace("SET PERSIST gtid_mode = ", "")).collect();
        let clone =
            "on b: SET GLOBAL super_read_only = OFF; INSTALL PLUGIN clone SONAME 'mysql_clone.so'; SET GLOBAL super_read_only = ON;";
        assert_eq!(short, ["on b: OFF_PERMISSIVE;", "on a: ON_PERMISSIVE;", "on b: ON_PERMISSIVE;", "on a: ON;", "on b: ON;", clone]);
        assert!(online_steps(&[server("a", "ON", all)]).is_empty());
    }
}
