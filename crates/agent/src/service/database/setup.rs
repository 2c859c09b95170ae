//! Implements `paddock agent setup` and the database checks of `paddock agent check`.
//!
//! `setup` first reads all databases, then lets `setup_plan` decide, and only then changes this database. It can be interrupted at any
//! point, so each protection is stored before the change that needs it.

use std::net::{IpAddr, TcpListener};
use std::time::Duration;

use super::client::{Client, QueryError, Row};
use super::peers::{self, Answer, MARKER_PASSWORD};
use super::setup_plan::{Facts, Holder, Peer, Plan, ServerState, Source};
use super::{Call, Database, audit};
use crate::records::Term;
use crate::records::names::Address;
use crate::records::view::RoleView;
use crate::system::clock::Moment;

/// The `my.cnf` line that makes MariaDB start read-only.
pub(super) const READ_ONLY_LINE: &str = "read-only=1";
/// The `my.cnf` line that leaves the start of MariaDB's scheduler to the agent. `read_only` does not stop an administrator's events, which
/// would otherwise run on a crashed master as soon as it restarts.
const SCHEDULER_LINE: &str = "event-scheduler=0";
/// The query timeout for `paddock agent check`. It is short because the command runs on every `systemctl reload`.
const CHECK_LIMIT: Duration = Duration::from_secs(3);

/// What `paddock agent setup` and `paddock agent check` have found out about this host's database.
pub(super) struct Survey {
    /// The query results that describe this database: its version, settings, accounts, scheduled events and replication status.
    pub own: Row,
    peers: Vec<Answer>,
    /// The lines that must be added to `my.cnf`.
    pub lines: Vec<String>,
    pub warnings: Vec<String>,
    /// Whether MySQL would start writable.
    starts_writable: bool,
    /// Whether the server's option files could be read.
    knows_options: bool,
}

impl Survey {
    fn peer(&self) -> &Answer {
        self.peers.first().unwrap_or(&Answer::Refused)
    }

    /// Whether this `my.cnf` line matters only at the next start, and `setup` can verify it without a restart.
    pub(crate) fn is_for_next_start(&self, line: &str) -> bool {
        [READ_ONLY_LINE, SCHEDULER_LINE].contains(&line) && self.knows_options
    }
}

/// Whether a server with this `bind_address` accepts only local connections.
fn is_loopback(bind_address: &str) -> bool {
    bind_address.split(',').all(|address| address == "localhost" || address.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback()))
}

fn has_account(own: &Row, address: &Address) -> bool {
    own.text("user_hosts").split(',').any(|host| host.eq_ignore_ascii_case(&address.host))
}

impl Database {
    fn missing_lines(&self, own: &Row, starts_read_only: bool, peers: &[Answer]) -> Vec<String> {
        let mut lines: Vec<String> = own.text("missing").split_whitespace().map(String::from).collect();
        if self.is_mariadb() && !starts_read_only {
            lines.push(READ_ONLY_LINE.to_owned());
        }
        if is_loopback(own.text("bind_address")) && self.role.address.as_ref().is_some_and(|address| !is_loopback(&address.host)) {
            lines.push("bind-address=*".to_owned());
        }
        let ids: Vec<u64> = peers.iter().filter_map(Answer::facts).map(|peer| peer.count("server_id")).collect();
        if ids.contains(&own.count("server_id")) {
            lines.extend((own.count("server_id")..u64::MAX).find(|id| !ids.contains(id)).map(|id| format!("server-id={id}")));
        }
        if let Some(peer) = peers.iter().find_map(Answer::facts) {
            lines.extend((peer.text("domain") != own.text("domain")).then(|| format!("gtid-domain-id={}", peer.text("domain"))));
        }
        lines
    }

    pub(super) fn survey(&self, limit: Duration) -> Result<Survey, String> {
        // Check the version without the usual session settings, which would fail if MariaDB is configured but MySQL is running, or vice
        // versa.
        let mut plain = Client::start(self.local(&self.settings.client), self.dialect.product)?;
        let untested = self.dialect.check_version(plain.query("SELECT @@version AS version;;", limit, &|| false)?.text("version"))?;
        let mut client = self.connect_without_schema(&[])?;
        let own =
            client.query(&self.sql("facts check audit engines events event_names persisted source replicas", &[]), limit, &|| false)?;
        let peers = self.ask_peers(limit);
        let options = self.server_process(&own).and_then(|process| process.options_within(limit, self.dialect, &|| false));
        // Once `read_only` was changed at runtime, its startup value is unknown. Assume that an earlier `setup` has checked it.
        // A MariaDB master must be made writable at runtime, so another restart would not reveal the value: only a warning is possible.
        let started_read_only = match own.text("starts_read_only") {
            "unknown" => self.is_mariadb() || own.count("own_tables") > 0,
            told => told != "OFF",
        };
        let starts_read_only = options.as_ref().map_or(started_read_only, |options| options.is_on(self.dialect.read_only_option));
        let starts_writable = self.would_start_writable(&own, Some(starts_read_only));
        let mut lines = self.missing_lines(&own, starts_read_only, &peers);
        let starts_scheduler = self.is_mariadb() && options.as_ref().is_some_and(|options| options.is_on("event-scheduler"));
        if starts_scheduler && !own.text("missing").contains("event-scheduler") {
            lines.push(SCHEDULER_LINE.to_owned());
        }
        let mut warnings: Vec<String> = untested.into_iter().chain(self.findings(&own, options.as_ref())).collect();
        warnings.extend(self.engine_warning(&own));
        warnings.extend(self.sections.warnings());
        let uncopied = Some(own.text("uncopied")).filter(|names| !names.is_empty());
        warnings.extend(uncopied.map(|names| format!("no copy can be made while these tables are not InnoDB: {names}")));
        if self.is_mariadb() && options.is_none() && own.text("starts_read_only") == "unknown" && own.count("own_tables") == 0 {
            warnings.push(format!("the server's option files cannot be read; make sure that my.cnf has {READ_ONLY_LINE}"));
        }
        let address = self.role.address.iter().filter(|_| lines.is_empty());
        let is_closed = |address: &&Address| {
            self.connect_to(address).is_ok_and(|mut own| matches!(own.query("", limit, &|| false), Err(QueryError::Unreachable(_))))
        };
        warnings
            .extend(address.filter(is_closed).map(|address| format!("no database answers at address {address}, as seen from this host")));
        Ok(Survey { own, peers, lines, warnings, starts_writable, knows_options: options.is_some() })
    }

    /// Inspects this database and its peers. If a peer's `setup` has just created the replication user, waits briefly for that user to be
    /// replicated here.
    fn settled_survey(&self) -> Result<Survey, String> {
        let deadline = Moment::now() + self.role.timeout;
        loop {
            let survey = self.survey(self.role.hook_timeout)?;
            let is_awaited = survey.own.count("users") == 0 && survey.own.text(self.dialect.applier) == "Yes";
            if !is_awaited || survey.peer().facts().is_none() || Moment::now() >= deadline {
                return Ok(survey);
            }
            std::thread::sleep(self.role.timeout / 12);
        }
    }

    fn other_password(&self, peer: &Address) -> String {
        format!("{peer} is set up, but does not accept the password in {}", self.settings.password_file.display())
    }

    /// Returns the warnings for `paddock agent check`. Errors become warnings too, because the database may not be set up yet.
    pub(crate) fn inspect(&self) -> Vec<String> {
        let Survey { own, peers, lines, mut warnings, starts_writable, .. } = match self.survey(CHECK_LIMIT) {
            Ok(survey) => survey,
            Err(why) => return [vec![why], self.sections.warnings()].concat(),
        };
        warnings.extend(audit::unsafe_settings(&own).into_iter().chain(self.privileged_accounts(&own, usize::MAX)));
        warnings.extend((!lines.is_empty()).then(|| format!("my.cnf lacks {}", lines.join(" "))));
        let persists = "the database would start writable; `setup` and the agent correct that with SET PERSIST_ONLY super_read_only";
        warnings.extend(starts_writable.then(|| persists.to_owned()).into_iter().chain(self.tls_finding(&own)));
        let filtered = "a replication filter prevents failover, unless lossless = false; once an agent of this version has run beside the \
                        filter, removing it also requires a rebuild of the standby";
        warnings.extend(audit::filters(&own).filter(|_| !self.role.accepts_loss()).map(|_| filtered.to_owned()));
        // A standby acknowledges nothing until its own agent is lossless.
        let standbys = peers.iter().find_map(Answer::facts).map_or(1, |peer| peer.count("acknowledges"));
        warnings.extend(self.other_acknowledgers(&own, standbys));
        warnings.extend(match peers.into_iter().next().unwrap_or(Answer::Refused) {
            Answer::Failed(why) => Some(why),
            Answer::OtherPassword(peer) => Some(self.other_password(&peer)),
            _ if own.count("own_tables") == 0 => Some(format!("`paddock agent setup {}` has not run here", self.role.name)),
            Answer::Refused => Some("no peer accepts the replication user; run `setup` there, with the same password_file".to_owned()),
            Answer::Accepted(..) => self.require_filled().err(),
        });
        warnings
    }

    /// Fails if the server's settings must change before the agent can manage it.
    fn require_settings(&self, survey: &Survey) -> Result<(), String> {
        let Survey { own, lines, .. } = survey;
        if !own.text("old_plugins").is_empty() {
            return Err(format!("unload the deprecated plugins {}, and run this command again", own.text("old_plugins")));
        } else if lines.is_empty() {
            let filters = audit::filters(own).filter(|_| !self.role.accepts_loss());
            return filters
                .map_or(Ok(()), |why| Err(format!("lossless failover cannot be guaranteed; {why}; to accept that, set lossless = false")));
        }
        let block = format!("[{}]\n{}", self.dialect.group, lines.join("\n"));
        if lines.iter().all(|line| survey.is_for_next_start(line)) {
            return Err(format!("add these lines to my.cnf and run this again; the server can keep running:\n{block}"));
        }
        let other_way = if lines.iter().all(|line| self.is_online(line)) {
            format!("\n`paddock agent adopt {}` prints a way without a restart.", self.role.name)
        } else if own.count("user_tables") > 0 {
            format!("\nIf this server is in use, follow `paddock agent adopt {}` instead, which preserves the master.", self.role.name)
        } else {
            String::new()
        };
        Err(format!("add these lines to my.cnf, restart {} and run this again:\n{block}{other_way}", self.dialect.product))
    }

    pub(super) fn is_managed(&self, own: &Row) -> bool {
        self.process_file().exists() && own.count("users") > 0 && own.count("own_tables") > 0
    }

    fn gather_facts(&self, survey: &Survey, active: Option<&Term>, replaces_data: bool) -> Result<Facts<'_>, String> {
        let own = &survey.own;
        let server = |row: &Row| ServerState { is_writable: row.text("writable") == "1", has_data: row.count("user_tables") > 0 };
        let is_unfinished = self.is_mariadb() && self.has_unfinished_dump()?;
        let other_holder = active.filter(|term| term.address != self.role.address);
        let peer = match (survey.peer(), other_holder) {
            (Answer::Accepted(address, facts), _) => Peer::SetUp(address.to_string(), server(facts)),
            (Answer::Failed(why), _) => Peer::Unusable(why.clone()),
            (_, Some(term)) => Peer::Unusable(self.not_admitted(term)),
            (Answer::OtherPassword(peer), None) => Peer::Unusable(format!(
                "{}; it must be the same on all hosts. If the file is correct, set that password with ALTER USER for each \
                 paddock_replication account on the host that was set up first",
                self.other_password(peer)
            )),
            (Answer::Refused, None) => Peer::Refused,
        };
        let source = self.source_of(own).map(|address| {
            let peer = self.role.peers.iter().find(|peer| peers::is_same_server(peer, &address));
            Source {
                address: address.to_string(),
                is_writable: peer.and_then(|peer| self.read_peer(peer, own)).map(|row| row.text("writable") == "1"),
                is_peer: peer.is_some(),
                state: self.replication_state(own),
            }
        });
        // The peer was read after this database, so its position includes everything that had been replicated here.
        let position = own.position("position")?;
        let peer_position = survey.peer().facts().map(|facts| facts.position("position")).transpose()?.unwrap_or_default();
        Ok(Facts {
            role: &self.role.name,
            own: ServerState { has_data: server(own).has_data && !is_unfinished, ..server(own) },
            has_diverged: active.is_none() && matches!(&peer, Peer::SetUp(_, peer) if peer.is_writable) && peer_position.lacks(&position),
            peer,
            source,
            holder: active.map_or(Holder::Unknown, |_| if other_holder.is_some() { Holder::OtherHost } else { Holder::ThisHost }),
            is_managed: self.is_managed(own),
            has_replica: self.role.peers.iter().any(|peer| peers::is_replica(own, peer)),
            is_related: own.count("users") > 0 && !is_unfinished && position.is_related_to(&peer_position),
            replaces_data,
        })
    }

    /// Runs `paddock agent setup`, and returns a summary for the operator. `read_role` reads the role's state from the ensemble.
    pub(crate) fn setup(&mut self, replaces_data: bool, read_role: &dyn Fn() -> Option<RoleView>) -> Result<String, String> {
        let call = Call { progress: &|text| paddock_console::message(text), ..Call::PLAIN };
        self.resume_swap(&call)?;
        let survey = self.settled_survey()?;
        let own = &survey.own;
        self.require_settings(&survey)?;
        self.keep_tls_of(own)?;
        let view = read_role().unwrap_or_default();
        let facts = self.gather_facts(&survey, view.active(), replaces_data)?;
        let plan = facts.plan()?;
        // A copy replaces this database's accounts.
        if let Some(why) = self.privileged_accounts(own, usize::MAX).filter(|_| plan != Plan::Copy) {
            return Err(why);
        }
        let remains_master = facts.own.is_writable && plan != Plan::Copy && !facts.is_managed && facts.holder == Holder::Unknown;
        let mut warnings = survey.warnings.clone();
        warnings.extend((plan == Plan::StandBy && facts.has_diverged).then(|| self.divergence_warning()));
        if remains_master && let Some(term) = &view.term {
            warnings.push(self.check_earlier_term(term)?);
        }
        match (plan, survey.peer()) {
            (Plan::Admit, _) => self.check_own_password(own)?,
            (Plan::Copy, Answer::Accepted(peer, _)) => self.inherit_tls(peer, own)?,
            (Plan::StandBy, Answer::Accepted(peer, _)) if facts.holder == Holder::OtherHost => self.inherit_tls(peer, own)?,
            _ => {}
        }
        // A copy restarts the server with the master's accounts and events, so the server must already be set to start read-only.
        if survey.starts_writable {
            self.persist_read_only_within(self.role.hook_timeout)?;
        }
        // A running agent would demote an unmarked database as soon as the agent's schema exists.
        if remains_master {
            self.mark_writer()?;
        }
        let mut done = match (plan, survey.peer()) {
            (Plan::Copy, Answer::Accepted(peer, facts)) => self.fill(peer, facts, &call)?,
            (Plan::Begin, _) => self.begin(&survey)?,
            (Plan::Admit, _) => self.admit_peers(own)?,
            _ => self.stand_by(&survey, &view, &mut warnings)?,
        };
        self.mark_filled()?;
        if remains_master && own.count("user_tables") > 0 {
            done += " This database continues to accept writes, and will be the first master.";
        }
        if survey.starts_writable && plan != Plan::Copy {
            done += " At its next start, MySQL will be read-only until the agent promotes it.";
        }
        done += &self.set_durable_options(&mut warnings)?;
        warnings.extend(self.tls_finding(own));
        let events = Some(own.text("event_names")).filter(|names| !names.is_empty());
        let events =
            events.map(|names| format!("\nThese events will run on the master, and only there; disable any that must not: {names}"));
        Ok(done + &events.unwrap_or_default() + &warnings.iter().map(|warning| format!("\nwarning: {warning}")).collect::<String>())
    }

    /// Sets the dynamic options that lossless failover needs, and describes the change. Reads them again, since a copy restarts the server.
    fn set_durable_options(&self, warnings: &mut Vec<String>) -> Result<String, String> {
        let mut client = self.connect_without_schema(&[])?;
        let row = client.query(&self.sql("check", &[]), self.role.hook_timeout, &|| false)?;
        let lines: Vec<&str> = row.text("weak").split_whitespace().collect();
        if self.role.accepts_loss() || lines.is_empty() {
            warnings.extend(audit::unsafe_settings(&row));
            return Ok(String::new());
        }
        for line in &lines {
            let statement = self.sql("set_option", &[("assignment", &line.replace('-', "_"))]);
            let result = client.query(&statement, self.role.hook_timeout, &|| false);
            result.map_err(|why| format!("cannot set {line}: {why}; add it to my.cnf, restart the database and run this again"))?;
        }
        let lasting = if self.is_mariadb() { "Add them to my.cnf, so that they survive a restart" } else { "They survive a restart" };
        Ok(format!(
            "\nSet these options, without which a failover can lose rows. {lasting}:\n[{}]\n{}",
            self.dialect.group,
            lines.join("\n")
        ))
    }

    fn divergence_warning(&self) -> String {
        format!(
            "this database has transactions that the master lacks, which can block the first election; \
             `paddock agent setup {} --replace-data` on this host replaces its data with the master's",
            self.role.name
        )
    }

    /// Checks a writable database against the record of agents that managed this role earlier. Returns a warning if the record names this
    /// host. Fails otherwise, because the agents would treat this database's newer writes as errant.
    fn check_earlier_term(&self, term: &Term) -> Result<String, String> {
        let file = self.dir.join(format!("{}.term", self.role.name));
        let reset = format!("stop all agents, and delete the znode {} and each host's {}", self.role.path, file.display());
        if term.address == self.role.address {
            Ok(format!("agents have managed this role before, so writes pause briefly when this agent starts; to avoid that, {reset}"))
        } else {
            Err(format!(
                "this database accepts writes, but the ensemble records {} as the last master; if this database is the master now, \
                 {reset}; otherwise start that host's agent. Then repeat this command",
                term.host
            ))
        }
    }

    fn not_admitted(&self, term: &Term) -> String {
        let host = &term.host;
        let role = &self.role.name;
        format!(
            "{host} is the master, but does not accept the password in {} from this host; correct that, or add this host to peers there, \
             and run `paddock agent setup {role}` there first",
            self.settings.password_file.display()
        )
    }

    fn user_statements(&self, address: &Address) -> Result<String, String> {
        Ok(self.sql("user grants", &[("host", &address.host), ("password", &self.password()?), ("marker", &MARKER_PASSWORD)]) + "\n")
    }

    /// Fails if this database rejects `password_file`, so that new accounts do not get an outdated password. The login proves this only if
    /// it comes from the role's own address.
    fn check_own_password(&self, own: &Row) -> Result<(), String> {
        if let Some(address) = &self.role.address
            && peers::resolve(&address.host).first().is_some_and(|ip| !ip.is_loopback() && TcpListener::bind((*ip, 0)).is_ok())
            && has_account(own, address)
            && let Err(QueryError::LoginRefused { .. }) = self.connect_to(address)?.query("", self.role.hook_timeout, &|| false)
        {
            return Err(format!("{} does not have the replication user's password", self.settings.password_file.display()));
        }
        Ok(())
    }

    /// On the master, creates replication users for new peers, and grants existing users any privileges that this version needs.
    fn admit_peers(&self, own: &Row) -> Result<String, String> {
        let (known, new): (Vec<_>, Vec<_>) =
            self.role.address.iter().chain(&self.role.peers).partition(|address| has_account(own, address));
        let grants: String = known.iter().map(|address| self.sql("grants", &[("host", &address.host)]) + "\n").collect();
        self.install(&(grants + &new.iter().map(|address| self.user_statements(address)).collect::<Result<String, _>>()?))?;
        let admitted: String =
            new.iter().map(|address| format!(" {address} may replicate from it now: run this command on that host.")).collect();
        Ok(format!("This database is set up.{admitted}"))
    }

    /// Installs the agent's schema and runs `statements`, temporarily lifting any read-only setting that would block them.
    fn install(&self, statements: &str) -> Result<(), String> {
        let run =
            |statements: &str| Ok::<_, String>(self.connect_without_schema(&[])?.query(statements, self.role.hook_timeout, &|| false)?);
        // The client finishes its batch even if this process is killed, but stops at an SQL error.
        let lock = self.sql("lock", &[]);
        let batch = format!("{}\n{}\n{statements}\n{lock}", self.sql("unlock install", &[]), self.publish_tls_statement());
        run(&batch).inspect_err(|_| drop(run(&lock))).map(drop)
    }

    /// Sets up this database as the one that its peers will copy, and creates the replication users. Running this again applies a corrected
    /// password or address.
    fn begin(&self, survey: &Survey) -> Result<String, String> {
        // This host's account is last, so that a replica accepts this host only once all accounts exist.
        let users = self.role.peers.iter().chain(&self.role.address).map(|address| self.user_statements(address));
        self.install(&users.collect::<Result<String, _>>()?)?;
        Ok(match survey.peer() {
            Answer::Accepted(peer, _) => {
                format!("This database is set up, but {peer} was set up before it. Run this command on that host again.")
            }
            _ if survey.own.count("user_tables") > 0 => "Created the replication user. Now run this command on the other hosts.".to_owned(),
            _ => "Created the replication user in this database. It has no tables: if a peer has the data, run this command on that peer, \
                  and then here again. Otherwise run it on the other hosts."
                .to_owned(),
        })
    }

    fn stand_by(&mut self, survey: &Survey, view: &RoleView, warnings: &mut Vec<String>) -> Result<String, String> {
        let is_adoption = view.term.is_none() && !self.is_managed(&survey.own);
        let (history, warning) = match survey.peer() {
            Answer::Accepted(peer, _) if is_adoption && self.is_mariadb() => self.history_statement(&survey.own, peer)?,
            _ => (String::new(), None),
        };
        warnings.extend(warning);
        self.install(&history)?;
        if let (Answer::Accepted(peer, _), Err(_)) = (survey.peer(), self.require_filled()) {
            self.follow_address(peer, &Call::PLAIN)?;
        }
        let advice =
            view.active().map(|term| format!(" To add a host or grant new privileges, run this command on the master, {}.", term.host));
        Ok(format!("This database is set up.{}", advice.unwrap_or_default()))
    }

    /// Makes this database a read-only replica with a copy of the peer's data.
    fn fill(&mut self, peer: &Address, facts: &Row, call: &Call<'_>) -> Result<String, String> {
        self.mark_unfilled()?;
        self.end_adoption()?;
        self.connect_without_schema(&[])?.query(&self.sql("refuse_writes", &[]), self.role.hook_timeout, call.cancelled)?;
        self.install("")?;
        let done = self.copy_from_peer(peer, &facts.position("position")?, call)?;
        self.follow_address(peer, call)?;
        // A dump replaces the accounts without closing the existing connection.
        self.connect()?.query("", self.role.hook_timeout, call.cancelled).map_err(|why| self.explain_login_after_copy(why))?;
        Ok(format!("{done} Start the agents."))
    }
}
