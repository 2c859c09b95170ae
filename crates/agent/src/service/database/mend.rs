//! Repairs a standby that has *errant* transactions, which the master lacks, without copying the master's data. This works only if those
//! transactions changed no data, as with `FLUSH PRIVILEGES`.
//!
//! On MySQL, the master commits an empty transaction for each errant GTID. MariaDB's GTIDs are strictly ordered and cannot be inserted
//! later, so the standby instead discards its errant GTIDs together with its binary log.
//!
//! The standby must keep receiving throughout, so that it stays in sync and can take over if the master fails during the repair.

use std::io::{self, BufRead, BufReader, Read};
use std::process::{ChildStdout, Stdio};
use std::time::Duration;

use super::client::NO_LOCAL_FILES;
use super::{Call, Database, UNFINISHED_REBUILD};
use crate::records::Term;
use crate::records::names::one_line;
use crate::records::position::Position;
use crate::records::reason::{Reason, ReasonCode};
use crate::service::{Errant, Probe};
use crate::system::clock::Moment;
use crate::system::process::{Group, POLL, wait_readable};

const HARMLESS: &str = "these transactions change no data";
const AWAITS_MEND: &str = "they changed no data, so paddock agent mend repairs this host without a rebuild or data loss";
const PRIVILEGED_HINT: &str = "; clients may have written acknowledged rows while this host was a standby, so it is not rebuilt \
     automatically; save those rows first";
/// The number of empty transactions that are sent to the master in one query.
const INJECT_BATCH: usize = 20;
const ERRANT_MAX: usize = 1000;
/// Lines of the database client's output are truncated to this length, because a single binary log event can be a gigabyte long.
const LINE_BYTES_MAX: u64 = 16 << 10;
/// Binary log event types that do not change data.
const FRAMING: [&str; 6] = ["Xid", "Rotate", "Stop", "Format_desc", "Binlog_checkpoint", "Start_encryption"];

/// Whether a logged statement changes neither rows nor definitions. MariaDB's `ANALYZE UPDATE` does run the update.
fn is_harmless(statement: &str) -> bool {
    let statement = statement.replace("\\n", " ").replace("\\t", " ").to_uppercase();
    match statement.split_whitespace().take(2).collect::<Vec<_>>()[..] {
        ["FLUSH", _] | ["BEGIN" | "COMMIT"] => true,
        ["ANALYZE" | "OPTIMIZE", object] => object.starts_with("TABLE"),
        _ => false,
    }
}

/// The result of a binary log scan, which is too expensive to repeat with every health check.
pub(super) struct Verdict {
    term: u64,
    /// The errant transactions, which this standby has and the master lacks, in the format of `Position::beyond`.
    list: String,
    /// The GTIDs of the errant transactions if none of them changes data. Otherwise, the reason why the standby cannot be repaired without
    /// a copy of the master's data.
    gtids: Result<Vec<String>, String>,
    scanned_at: Moment,
    /// When to repeat a scan that could not read the binary log.
    retry_at: Option<Moment>,
    /// The number of `gtids` that the master has committed as empty transactions.
    injected: usize,
}

/// The database client's output. A read fails if it is cancelled or the server hangs.
struct TimedOutput<'a> {
    pipe: ChildStdout,
    limit: Duration,
    cancelled: &'a dyn Fn() -> bool,
}

impl Read for TimedOutput<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let deadline = Moment::now() + self.limit;
        while !(self.cancelled)() && Moment::now() < deadline {
            if wait_readable(&[&self.pipe], POLL) {
                return self.pipe.read(buffer);
            }
        }
        Err(io::ErrorKind::TimedOut.into())
    }
}

/// A scan of the binary logs, newest file first, for transactions that the master lacks.
struct Search<'a> {
    holder: &'a Position,
    /// The master's server id. Its own transactions are never errant.
    origin: u64,
    /// The standby's position before the scan. Later transactions are left to the next scan.
    own: &'a Position,
    errant: Vec<String>,
    is_in_errant: bool,
    /// Whether a binary log's header has shown that the master has every transaction in the older files.
    is_complete: bool,
}

impl Search<'_> {
    fn is_errant(&self, gtids: &str) -> Result<bool, String> {
        Ok(Position::from_gtids(&gtids.replace("\\n", ""))?.beyond(self.holder, self.origin).is_some())
    }

    /// Processes one row of `SHOW BINLOG EVENTS`. Fails if an errant transaction, which is one that the master lacks, changes data.
    fn take(&mut self, line: &str) -> Result<(), String> {
        let [_, _, kind, _, _, info] = line.splitn(6, '\t').collect::<Vec<_>>()[..] else { return Ok(()) };
        match kind {
            "Previous_gtids" | "Gtid_list" => {
                self.is_in_errant = false;
                self.is_complete = !self.is_errant(info.trim_matches(['[', ']']))?;
            }
            "Anonymous_Gtid" => self.is_in_errant = false,
            "Gtid" | "Gtid_tagged_log_event" => {
                let gtid =
                    info.split('\'').nth(1).filter(|_| info.starts_with("SET")).or_else(|| info.split("GTID ").last()?.split(' ').next());
                let gtid = gtid.unwrap_or_default();
                self.is_in_errant = self.is_errant(gtid)? && self.own.covers(&Position::from_gtids(gtid)?);
                self.errant.extend(self.is_in_errant.then(|| gtid.to_owned()));
            }
            _ if !self.is_in_errant || FRAMING.contains(&kind) => {}
            _ => {
                let statement = info.strip_prefix("use `").and_then(|rest| rest.split_once("`; ")).map_or(info, |(_, rest)| rest);
                if kind != "Query" || !is_harmless(statement) {
                    return Err(format!("errant transaction {} changes data", self.errant.last().map_or("", String::as_str)));
                }
            }
        }
        if self.errant.len() > ERRANT_MAX { Err(format!("this host has more than {ERRANT_MAX} errant transactions")) } else { Ok(()) }
    }
}

impl Database {
    /// Streams a large result to `take`, one tab-separated row at a time.
    pub(super) fn each_line(
        &self,
        statement: &str,
        call: &Call<'_>,
        take: &mut dyn FnMut(&str) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut command = self.local(&self.settings.client);
        command.args([NO_LOCAL_FILES, "--batch", "--skip-column-names", "--quick", "--max-allowed-packet=1G", "--execute", statement]);
        let mut group = Group::spawn(command.stdout(Stdio::piped()).stderr(Stdio::null()))?;
        let pipe = group.child().stdout.take().expect("piped");
        let mut output = BufReader::new(TimedOutput { pipe, limit: self.role.timeout, cancelled: call.cancelled });
        let failed = |error| format!("cannot read the result of {statement}: {error}");
        let mut line = Vec::new();
        while (&mut output).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).map_err(failed)? > 0 {
            if line.pop_if(|last| *last == b'\n').is_none() {
                output.skip_until(b'\n').map_err(failed)?;
            }
            take(&String::from_utf8_lossy(&std::mem::take(&mut line)))?;
        }
        while !group.has_ended() {
            std::thread::sleep(POLL);
        }
        if group.finish().map_err(failed)?.success() { Ok(()) } else { Err(format!("{statement} has failed")) }
    }

    /// Scans the binary logs. The outer error means that they could not be read, and the inner error that a repair is impossible.
    fn scan(&self, mut search: Search<'_>, call: &Call<'_>) -> Result<Result<Vec<String>, String>, String> {
        let mut files = Vec::new();
        self.each_line("SHOW BINARY LOGS", call, &mut |line| {
            files.extend(line.split('\t').next().map(super::dialect::literal));
            Ok(())
        })?;
        while let Some(file) = files.pop().filter(|_| !search.is_complete) {
            let mut is_refused = false;
            let mut take = |line: &str| search.take(line).inspect_err(|_| is_refused = true);
            match self.each_line(&format!("SHOW BINLOG EVENTS IN {file}"), call, &mut take) {
                Err(why) if is_refused => return Ok(Err(why)),
                result => result?,
            }
        }
        let explained = search.holder.with(&Position::from_gtids(&search.errant.join(","))?);
        // MariaDB's replication position would keep an errant GTID even without the binary log.
        let is_explained = search.own.beyond(&explained, search.origin).is_none()
            && self.status.position("applied")?.beyond(search.holder, search.origin).is_none();
        let missing = "this host's errant transactions came from another server, or have been purged from its binary log";
        Ok(if search.is_complete && is_explained { Ok(search.errant) } else { Err(missing.to_owned()) })
    }

    /// Brings `self.verdict` up to date, and returns this standby's position without its errant transactions.
    fn judge(&mut self, term: &Term, probe: &Probe, call: &Call<'_>) -> Result<Position, String> {
        let known = term.start.with(&term.position).with(&self.received_from(term.address.as_ref(), probe)?);
        // `adopted` is the master's GTID history from when the agents started to manage it. Ignore that history if the master has since
        // been restored to an earlier state.
        let adopted = self.status.position("adopted")?;
        let known = if known.covers(&adopted) { known.with(&adopted) } else { known };
        let old = self.verdict.take().filter(|old| old.term == term.number && old.retry_at.is_none_or(|at| Moment::now() < at));
        let Some(list) = probe.position.beyond(&known, term.origin) else { return Ok(probe.position.clone()) };
        self.verdict = Some(match old {
            // Reuse the last scan if the errant transactions are the same, or if it ruled out a repair, which further transactions cannot
            // change.
            Some(old) if old.list == list || old.gtids.is_err() => Verdict { list, ..old },
            _ => {
                let own = &probe.position;
                let search =
                    Search { holder: &known, origin: term.origin, own, errant: Vec::new(), is_in_errant: false, is_complete: false };
                let began = Moment::now();
                let result = self.scan(search, call);
                // Delay the next scan after a read error, so that a large binary log with a corrupt end does not keep the server busy.
                let retry_at = result.is_err().then(|| Moment::now() + self.role.timeout + Moment::now().since(began) * 10);
                Verdict { term: term.number, list, gtids: result.flatten(), scanned_at: Moment::now(), retry_at, injected: 0 }
            }
        });
        Ok(probe.position.shared_with(&known, term.origin))
    }

    pub(super) fn find_errant(&mut self, call: &Call<'_>, probe: &Probe) -> Result<Errant, String> {
        if self.is_unfinished() {
            return Ok(Errant::diverged(Reason::new(ReasonCode::UnfinishedRebuild, UNFINISHED_REBUILD)));
        }
        let Some(term) = call.term.filter(|term| term.origin != probe.origin) else { return Ok(Errant::default()) };
        let shared = self.judge(term, probe, call)?;
        let has_changed_data = self.verdict.as_ref().is_some_and(|verdict| verdict.gtids.is_err());
        // The binary log does not name a transaction's account. The suspicion must outlast the `REVOKE`, which the operator is told to run.
        let is_unprotected = self.may_accept_writes_as_standby();
        let record = &mut self.lineage.file.record;
        record.has_privileged_writes = has_changed_data && (record.has_privileged_writes || is_unprotected);
        let hint = if record.has_privileged_writes { PRIVILEGED_HINT } else { "" };
        let must_be_kept = record.has_privileged_writes || (self.is_mariadb() && self.audit.is_outdated);
        if let Some(reason) = self.other_lineage(term).filter(|_| !has_changed_data) {
            return Ok(Errant::diverged(reason));
        }
        let (code, remark) =
            if self.role.rebuilds_itself { (ReasonCode::MendsItself, HARMLESS) } else { (ReasonCode::AwaitsMend, AWAITS_MEND) };
        Ok(match &self.verdict {
            None => Errant::default(),
            Some(Verdict { list, gtids: Err(_), .. }) => {
                Errant { must_be_kept, ..Errant::diverged(Reason::other(format!("only this host has: {list}{hint}"))) }
            }
            Some(Verdict { list, gtids: Ok(gtids), injected, .. }) => Errant {
                // MySQL replicates despite errant GTIDs, and passes them on if it is promoted. MariaDB stops at the reused sequence number.
                divergence: self.is_mariadb().then(|| Reason::new(code, format!("only this host has: {list}; {remark}"))),
                data_position: Some(shared),
                needs_mend: *injected < gtids.len(),
                must_be_kept: false,
            },
        })
    }

    /// Reads the server's status, and returns the errant GTIDs and the position without them. Fails unless they can be mended.
    fn harmless_errant(&mut self, call: &Call<'_>) -> Result<(Vec<String>, Position), String> {
        let term = call.term.ok_or("the role has had no holder yet")?;
        let rebuild = format!("`paddock agent rebuild {}` replaces the data, and keeps the old files", self.role.name);
        self.status = self.read_status(call)?;
        if self.is_unfinished() {
            return Err(format!("{UNFINISHED_REBUILD}; {rebuild}"));
        }
        let probe = Probe { position: self.status.position("position")?, origin: self.status.number("server_id")?, ..Probe::default() };
        let shared = self.judge(term, &probe, call)?;
        let verdict = self.verdict.as_ref().ok_or_else(|| format!("this host has no transaction that {} lacks", term.host))?;
        Ok((verdict.gtids.clone().map_err(|why| format!("{}; {rebuild}", one_line(&why)))?, shared))
    }

    /// Reconciles this standby with the master, provided that the transactions which only the standby has changed no data. Returns a
    /// summary for the operator.
    pub(super) fn drop_errant(&mut self, call: &Call<'_>, has_holder: bool) -> Result<String, String> {
        if !has_holder && !self.is_mariadb() {
            return Err("run this on the diverged host, while another host is the active holder".to_owned());
        }
        let _lock = self.lock_copy()?;
        let (errant, _) = self.harmless_errant(call)?;
        if self.is_mariadb() {
            if !has_holder {
                // Kill the client sessions, so that a backup's locks cannot delay the failover.
                self.end_sessions(call);
            } else if let Some(locker) = self.locker() {
                return Err(format!("{locker}; the repair must wait for it"));
            }
            let stays_paused = has_holder && self.is_applier_paused();
            let result = self.discard_binary_log(call);
            result.and(if stays_paused { Ok(()) } else { self.resume_applier(&Call::PLAIN) })?;
        } else {
            self.inject(&errant, call)?;
        }
        Ok(format!("mended the errant transactions {}, which changed no data", one_line(&errant.join(", "))))
    }

    fn inject(&mut self, errant: &[String], call: &Call<'_>) -> Result<(), String> {
        let holder = self.holder(call)?;
        let mut peer = self.connect_to(&holder)?;
        self.query_peer(&mut peer, &holder, "", self.role.timeout / 2, call.cancelled)
            .map_err(|why| format!("cannot connect to {holder} to repair the divergence: {why}"))?;
        let remedy = format!("if a privilege is missing, run `paddock agent setup {}` there", self.role.name);
        for batch in errant[self.verdict.as_ref().map_or(0, |verdict| verdict.injected)..].chunks(INJECT_BATCH) {
            let statements: String = batch.iter().map(|gtid| self.sql("inject", &[("gtid", gtid)]) + "\n").collect();
            // The limit is short, because this standby cannot take over while it waits for a master that has failed.
            peer.query(&statements, self.role.timeout / 2, call.cancelled)
                .map_err(|why| format!("{holder} rejected the empty transactions that would repair the divergence: {why}; {remedy}"))?;
            self.verdict.iter_mut().for_each(|verdict| verdict.injected += batch.len());
        }
        Ok(())
    }

    fn discard_binary_log(&mut self, call: &Call<'_>) -> Result<(), String> {
        let before = self.query(&self.sql("stop_applier binlog_state", &[]), self.role.timeout, call)?;
        // A scan from an earlier round may be outdated: after a manual `mend`, a data change can have reused the same GTID.
        self.verdict.take_if(|verdict| Moment::now().since(verdict.scanned_at) > self.role.timeout / 3);
        let (_, shared) = self.harmless_errant(call)?;
        let examined = super::dialect::escaped(before.text("state"));
        let statements = self.sql("lock_mend drop_errant proven unlock_mend", &[("examined", &examined), ("position", &shared)]);
        // The next errant transaction may reuse a discarded GTID, so the verdict must not outlive the binary log.
        self.verdict = None;
        // Cancelling the statements halfway would leave the host in need of a rebuild.
        let result = self.query(&statements, self.role.hook_timeout, &Call::PLAIN);
        // After a failure, the host is intact if the failed session has ended and has left the position unchanged.
        if result.is_err()
            && self.query(&self.sql("lock_mend unlock_mend", &[]), self.role.hook_timeout, &Call::PLAIN).is_ok()
            && self.read_status(&Call::PLAIN)?.position("position")?.covers(&shared)
        {
            self.query(&self.sql("proven", &[]), self.role.hook_timeout, &Call::PLAIN)?;
        }
        result.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(holder: &str, own: &str, events: &[(&str, &str)]) -> Result<(Vec<String>, bool), String> {
        let holder = Position::from_gtids(holder).unwrap();
        let own = Position::from_gtids(own).unwrap();
        let mut search = Search { holder: &holder, origin: 1, own: &own, errant: Vec::new(), is_in_errant: false, is_complete: false };
        events.iter().try_for_each(|(kind, info)| search.take(&format!("bin.1\t4\t{kind}\t2\t9\t{info}")))?;
        Ok((search.errant, search.is_complete))
    }

    #[test]
    fn only_transactions_without_data_changes_are_repairable() {
        let start = [("Gtid_list", "[0-1-4]"), ("Gtid", "BEGIN GTID 0-1-5"), ("Write_rows_v1", "table_id: 9"), ("Gtid", "GTID 0-2-6")];
        let with = |last| search("0-1-9", "0-1-5,0-2-6", &[&start[..], &[last]].concat());
        assert_eq!(with(("Query", "use `shop`; flush privileges")), Ok((vec!["0-2-6".to_owned()], true)));
        for change in [
            ("Query", "DROP TABLE flush"),
            ("Query", "/* FLUSH */ DELETE FROM t"),
            ("Query", "ANALYZE DELETE FROM t"),
            ("Table_map", "FLUSH"),
        ] {
            assert_eq!(with(change), Err("errant transaction 0-2-6 changes data".to_owned()));
        }
        assert_eq!(search("0-1-9", "0-2-5", &[("Gtid_list", "[0-1-4,0-2-5]")]), Ok((vec![], false)), "an older file has more");
    }

    #[test]
    fn the_scan_recognizes_mysql_gtids() {
        let uuid = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
        let next = format!("SET @@SESSION.GTID_NEXT= '{uuid}:5'");
        let events = [("Previous_gtids", ""), ("Gtid", &next), ("Query", "BEGIN"), ("Query", "COMMIT"), ("Rotate", "bin.2;pos=4")];
        assert_eq!(search(&format!("{uuid}:1-4"), &format!("{uuid}:1-5"), &events), Ok((vec![format!("{uuid}:5")], true)));
    }
}
