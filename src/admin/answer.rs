//! Answers to four-letter words.
//!
//! Source of the layouts: the outputs of a standalone ZooKeeper 3.9.6. What differs: sessions, paths and connections come in the
//! order in which the server hands them out (ZooKeeper: hash order); dates are in UTC; keys about Java have no value.

use std::fmt::{self, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::{Mutex, MutexGuard};

use super::connections::{Detail, write_connections};
use super::dump::write_dump;
use super::environment::write_environment;
use super::format::java_double;
use super::identity::{INSTANCE_PREFIX, instance_id};
use super::mntr::write_mntr;
use super::view::{ConfView, HealthView, Mode, ServerView};
use super::word::{Whitelist, Word};
use crate::findings::{self, Code, Finding};

/// Answer of most words while the server does not serve.
const NOT_SERVING: &str = "This ZooKeeper instance is not currently serving requests";

/// Answers the four-letter words of one server.
pub trait FourLetterWords: Send + Sync {
    /// Whether a word may be executed. The caller reads the word's argument only if so.
    fn allows(&self, word: Word) -> bool;

    /// The answer to a word; a refusal is an answer too. `argument` is the trace mask of `stmk`.
    fn answer(&self, word: Word, argument: Option<[u8; 8]>) -> Vec<u8>;
}

/// Answers from a view of the server, within a whitelist.
pub(crate) struct CommandResponder<V> {
    view: Arc<V>,
    whitelist: Mutex<Whitelist>,
}

impl<V: ServerView> CommandResponder<V> {
    /// The view may be shared with other interfaces for operators.
    pub(crate) fn new(view: Arc<V>, whitelist: Whitelist) -> Self {
        Self { view, whitelist: Mutex::new(whitelist) }
    }

    /// Replaces the whitelist.
    pub(crate) fn set_whitelist(&self, whitelist: Whitelist) {
        *self.whitelist.lock() = whitelist;
    }
}

impl<V: ServerView + Send + Sync> FourLetterWords for CommandResponder<V> {
    fn allows(&self, word: Word) -> bool {
        self.whitelist.lock().allows(word)
    }

    fn answer(&self, word: Word, argument: Option<[u8; 8]>) -> Vec<u8> {
        let whitelist = self.whitelist.lock().clone();
        answer(word, self.view.as_ref(), &whitelist, argument)
    }
}

/// Lets the process build only one large list at a time, because each may take all free memory. Returns `None` for other words.
pub(crate) fn lock_large_list(word: Word) -> Option<MutexGuard<'static, ()>> {
    static BUILDING: Mutex<()> = Mutex::new(());
    word.is_large_list().then(|| BUILDING.lock())
}

/// Returns the response to write before closing the connection. It is empty for a telnet close sequence.
///
/// `trace_mask` holds the eight bytes that follow `stmk`. Without them, `stmk` has no effect and an empty response.
#[must_use]
pub(crate) fn answer(word: Word, view: &dyn ServerView, whitelist: &Whitelist, trace_mask: Option<[u8; 8]>) -> Vec<u8> {
    if !whitelist.allows(word) {
        return format!("{} is not executed because it is not in the whitelist.\n", word.name()).into_bytes();
    }
    let _building = lock_large_list(word);
    let mut out = String::new();
    let written = match word {
        Word::Ruok => out.write_str("imok"),
        Word::Isro => out.write_str(read_only(view)),
        Word::Envi => write_environment(&mut out, &view.version(), &view.environment()),
        Word::Gtmk => write!(out, "{}", view.stats().trace_mask.load(Relaxed)),
        Word::Stmk => set_trace_mask(&mut out, view, trace_mask),
        Word::Hlth => write_findings(&mut out, view),
        Word::Whoi => writeln!(out, "{INSTANCE_PREFIX}{}", instance_id()),
        Word::TelnetClose => Ok(()),
        Word::Hash if !view.is_serving() => out.write_str(NOT_SERVING),
        _ if !view.is_serving() => writeln!(out, "{NOT_SERVING}"),
        _ if let Some(reason) = view.refusal(word) => writeln!(out, "{reason}"),
        _ => write_serving(&mut out, word, view),
    };
    written.expect("writing into a string cannot fail");
    out.into_bytes()
}

/// Answers the words that are available only while the server is serving requests.
fn write_serving(out: &mut String, word: Word, view: &dyn ServerView) -> fmt::Result {
    match word {
        Word::Conf => write_conf(out, view),
        Word::Cons => write_connections(out, &view.connections(), Detail::Full),
        Word::Crst => {
            view.reset_connection_stats();
            out.write_str("Connection stats reset.\n")
        }
        Word::Dirs => write_directories(out, view),
        Word::Dump => write_dump(out, view),
        Word::Hash => view.digests().iter().try_for_each(|(zxid, digest)| writeln!(out, "{:x}: {}", zxid.0, *digest as i64)),
        Word::Mntr => write_mntr(out, view),
        Word::Srst => {
            view.reset_server_stats();
            out.write_str("Server stats reset.\n")
        }
        Word::Srvr => write_status(out, view, false),
        Word::Stat => write_status(out, view, true),
        Word::Wchc => write_groups(out, &view.watches_by_session()),
        Word::Wchp => write_groups(out, &view.watches_by_path()),
        Word::Wchs => write_watch_summary(out, view),
        // Answered by the caller, also while the server does not serve.
        Word::Ruok | Word::Isro | Word::Envi | Word::Gtmk | Word::Stmk | Word::Hlth | Word::Whoi | Word::TelnetClose => Ok(()),
    }
}

fn write_findings(out: &mut String, view: &dyn ServerView) -> fmt::Result {
    let is_restart_pending = findings::current().iter().any(|finding| finding.code == Code::RestartPending);
    let mut findings = view.health().map(HealthView::into_findings).unwrap_or_default();
    // Anyone can ask, so the text names no keys.
    findings.extend(is_restart_pending.then(|| Finding::new(Code::RestartPending, "a restart is pending after a reload").to_string()));
    writeln!(out, "Findings: {}", findings.len())?;
    findings.iter().try_for_each(|finding| writeln!(out, "Finding: {finding}"))
}

fn read_only(view: &dyn ServerView) -> &'static str {
    match (view.is_serving(), view.mode()) {
        (false, _) => "null",
        (true, Mode::ReadOnly) => "ro",
        (true, _) => "rw",
    }
}

fn set_trace_mask(out: &mut String, view: &dyn ServerView, trace_mask: Option<[u8; 8]>) -> fmt::Result {
    let Some(bytes) = trace_mask else { return Ok(()) };
    let mask = i64::from_be_bytes(bytes);
    view.stats().trace_mask.store(mask, Relaxed);
    write!(out, "{mask}")
}

fn write_conf(out: &mut String, view: &dyn ServerView) -> fmt::Result {
    let conf = view.config();
    let sizes = view.directory_sizes();
    let ConfView { client_port, secure_client_port, data_dir, data_log_dir, .. } = &conf;
    writeln!(out, "clientPort={client_port}\nsecureClientPort={secure_client_port}")?;
    writeln!(out, "dataDir={data_dir}\ndataDirSize={}", sizes.data_dir_bytes)?;
    writeln!(out, "dataLogDir={data_log_dir}\ndataLogSize={}", sizes.log_dir_bytes)?;
    writeln!(out, "tickTime={}\nmaxClientCnxns={}", conf.tick_time_ms, conf.max_client_cnxns)?;
    writeln!(out, "minSessionTimeout={}\nmaxSessionTimeout={}", conf.min_session_timeout_ms, conf.max_session_timeout_ms)?;
    writeln!(out, "clientPortListenBacklog={}\nserverId={}", conf.client_port_listen_backlog, conf.server_id)?;
    out.write_str(&conf.ensemble_lines)
}

fn write_directories(out: &mut String, view: &dyn ServerView) -> fmt::Result {
    let sizes = view.directory_sizes();
    writeln!(out, "datadir_size: {}\nlogdir_size: {}", sizes.data_dir_bytes, sizes.log_dir_bytes)
}

/// Writes the response to `srvr`, or to `stat` if `with_connections` is set (`StatCommand`, `ServerStats.toString`).
fn write_status(out: &mut String, view: &dyn ServerView, with_connections: bool) -> fmt::Result {
    let mode = view.mode();
    writeln!(out, "Zookeeper version: {}", view.version())?;
    if mode == Mode::ReadOnly {
        out.write_str("READ-ONLY mode; serving only read-only clients\n")?;
    }
    if with_connections {
        out.write_str("Clients:\n")?;
        write_connections(out, &view.connections(), Detail::Brief)?;
    }
    let stats = view.stats();
    let tree = view.tree_stats();
    let latency = stats.request_latency.values();
    writeln!(out, "Latency min/avg/max: {}/{}/{}", latency.min, java_double(latency.average), latency.max)?;
    writeln!(out, "Received: {}\nSent: {}", stats.packets_received.value(), stats.packets_sent.value())?;
    writeln!(out, "Connections: {}\nOutstanding: {}", view.connection_count(), view.outstanding_requests())?;
    writeln!(out, "Zxid: {}\nMode: {}\nNode count: {}", tree.last_zxid, mode.name(), tree.node_count)?;
    match view.proposal_sizes() {
        Some(sizes) if mode == Mode::Leader => {
            writeln!(out, "Proposal sizes last/min/max: {}/{}/{}", sizes.last, sizes.min, sizes.max)
        }
        _ => Ok(()),
    }
}

/// Writes each group as a heading followed by its tab-indented members. The output ends with an empty line.
fn write_groups<H: fmt::Display, M: fmt::Display>(out: &mut String, groups: &[(H, Vec<M>)]) -> fmt::Result {
    for (head, members) in groups {
        writeln!(out, "{head}")?;
        members.iter().try_for_each(|member| writeln!(out, "\t{member}"))?;
    }
    out.write_char('\n')
}

fn write_watch_summary(out: &mut String, view: &dyn ServerView) -> fmt::Result {
    let summary = view.watch_summary();
    writeln!(out, "{} connections watching {} paths", summary.connection_count, summary.path_count)?;
    writeln!(out, "Total watches:{}", summary.watch_count)
}

#[cfg(test)]
#[path = "answer_tests.rs"]
mod tests;
