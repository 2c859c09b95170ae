//! `paddock config`: checks a `zoo.cfg`, or prints one of its settings.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use paddock_sasl::trial::{self, Verdict};

use super::{INVALID_INVOCATION, examine, host_checks, local_findings, space_check};
use crate::client::target::{self, Usage};
use crate::client::transport::Transport;
use crate::client::words::{self, Answer};
use crate::commands::locate::{LocalPorts, client_port};
use crate::config::{self, Config, Examined, Level, MemoryPlan, as_typed, check_nearby};
use crate::console;
use crate::server::{Credentials, membership_warning};

/// zkServer.sh runs this check before each start, so an unresponsive KDC must not delay it for long.
const KDC_TRIAL_LIMIT: Duration = Duration::from_secs(10);

/// Checks a zoo.cfg, its key stores and its JAAS file, or prints one of its settings.
///
/// If the server is not running, the command also warns about unusable ports and directories on this host. Run it as the server's user.
///
/// Exit codes: 0 valid; 2 the files would prevent a start, Kerberos or certificate errors would prevent it from joining, or the running
/// ensemble exceeds its limits. With KEY: 0 printed, 1 not set.
#[derive(Args, Clone, Debug)]
pub struct ShowSettings {
    /// The configuration file. If omitted in the container image, prints and checks the configuration from environment variables.
    #[arg(value_name = "FILE")]
    config: Option<PathBuf>,
    /// The setting to print, e.g. dataDir. Its value is printed even if a server would not start with the file.
    #[arg(value_name = "KEY")]
    key: Option<String>,
    /// Skips validating the server's own certificates against its trust store. Such validation errors do not prevent startup.
    #[arg(long)]
    no_certificate_trial: bool,
    /// Checks only the files: skips the host checks, and the comparison of the running ensemble with this server's limits.
    /// --no-certificate-trial implies this option.
    #[arg(long)]
    no_comparison: bool,
    /// Exits with status 2 if a port or directory on this host is unusable, or a disk is nearly full, instead of only warning.
    #[arg(long, conflicts_with_all = ["key", "memory", "no_comparison", "no_certificate_trial"])]
    strict_host: bool,
    /// Prints the memory limits that a server would have on this host or in this container, and checks nothing else.
    #[arg(long, conflicts_with = "key")]
    memory: bool,
}

/// Prints one setting or the memory limits, or checks the configuration as startup would.
pub fn show_settings(arguments: &ShowSettings) -> ExitCode {
    let Some(file) = &arguments.config else {
        let options = [
            ("--no-certificate-trial", arguments.no_certificate_trial),
            ("--no-comparison", arguments.no_comparison),
            ("--strict-host", arguments.strict_host),
            ("--memory", arguments.memory),
        ];
        return paddock_image::show(&options.iter().filter(|(_, is_given)| *is_given).map(|(name, _)| *name).collect::<Vec<_>>());
    };
    let Some(examined) = examine(file) else { return ExitCode::FAILURE };
    if let Some(key) = arguments.key.as_ref().filter(|key| !config::is_known_key(key)) {
        console::message(format_args!("warning: {key}: {}", config::remark(key, "").unwrap_or_default()));
    }
    match &arguments.key {
        // ZooKeeper's scripts read the file as UTF-8, but its server uses ISO-8859-1. Print the UTF-8 form, which the scripts need to
        // locate the pid file.
        Some(key) => match examined.values.get(key) {
            Some(value) => console::finish(format_args!("{}\n", as_typed(value)), ExitCode::SUCCESS),
            None => ExitCode::FAILURE,
        },
        None if arguments.memory && examined.problems.is_empty() => {
            console::finish(format_args!("{}", memory_table(&examined.config)), ExitCode::SUCCESS)
        }
        None => check(&examined, arguments),
    }
}

/// Formats a table with the key, effective value and meaning of each memory limit.
fn memory_table(settings: &Config) -> String {
    let plan = MemoryPlan::of(settings);
    let size = |key, bytes: u64, what: &str| (key, bytes, format!("{}: {what}", crate::console::size::format(bytes)));
    let or_none = |key, bytes: Option<u64>, what, none: &str| bytes.map_or((key, 0, none.to_owned()), |bytes| size(key, bytes, what));
    let tree = if settings.storage.store.on_disk { "the limit for ephemerals and ACLs" } else { "the tree memory limit" };
    let rows = [
        Some(or_none("paddock.memory", plan.memory_bytes, "the memory of the server", "the available memory is unknown")),
        Some(or_none("paddock.maxTreeBytes", plan.tree_bytes_max, tree, "the tree has no memory limit")),
        settings.storage.store.on_disk.then(|| size("paddock.storeCache", plan.cache_bytes, "the disk store")),
        Some(size("paddock.maxInputBytes", plan.input_bytes_max, "partially received or waiting requests")),
        Some(size("paddock.maxRequestBytes", plan.request_bytes_max, "requests in flight")),
        Some(size("paddock.maxOutputBytes", plan.output_bytes_max, "unread replies and events")),
        Some(size("paddock.maxWatchBytes", plan.watch_bytes_max, "watched paths")),
        Some(("paddock.maxWatches", plan.watches_max.into(), "watches".to_owned())),
        Some(("paddock.maxSessions", plan.sessions_max.into(), "sessions".to_owned())),
    ];
    rows.into_iter().flatten().map(|(key, value, text)| format!("{key:<24}{value:>14}  {text}\n")).collect::<Vec<_>>().concat()
}

fn check(examined: &Examined, arguments: &ShowSettings) -> ExitCode {
    let tries_certificates = !arguments.no_certificate_trial;
    for notice in examined.notices.iter().filter(|notice| notice.level > Level::Debug) {
        console::message(notice);
    }
    for problem in &examined.problems {
        console::message(problem);
    }
    let warn = |loaded: &Credentials| loaded.logins.warnings.iter().chain(&loaded.certificates.admin_warning).for_each(console::message);
    let load = || Credentials::load(&examined.config).inspect(warn).map_err(console::message);
    let passes = |loaded| (!tries_certificates || passes_certificate_trial(&loaded)) & passes_kdc_trial(&loaded, examined);
    let has_its_data = || check_nearby(&examined.config.storage).map_err(console::message).is_ok();
    let is_usable = examined.problems.is_empty() && has_its_data() && load().is_ok_and(passes);
    let compares = tries_certificates && !arguments.no_comparison;
    let file = arguments.config.as_deref().filter(|_| is_usable && compares);
    if let Some(warning) = file.and_then(|file| membership_warning(&examined.config, file)) {
        console::message(format_args!("warning: {warning}"));
    }
    if let Some(note) = examined.config.http.administrator_note().filter(|_| is_usable && compares) {
        console::message(format_args!("note: {note}"));
    }
    if is_usable && (!compares || (passes_host_checks(&examined.config, arguments.strict_host) & passes_comparison(examined))) {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(INVALID_INVOCATION)
    }
}

/// A running server holds the ports, so only its disk space is checked. It may be the ZooKeeper server or the release that this binary will
/// replace, and may accept writes that this binary would reject.
fn passes_host_checks(settings: &Config, is_strict: bool) -> bool {
    let mut is_running = local_findings::is_running(&settings.storage.data_dir) == Some(true);
    let mut obstacles = if is_running { Vec::new() } else { host_checks::obstacles(settings) };
    if !obstacles.is_empty()
        && let Some((host, false)) = &LocalPorts::of(settings).choose(false)
        && is_zookeeper(&words::ask_host(host, &Transport::default(), "srvr"))
    {
        console::message(format_args!("a server is already running on {host}, so ports and directories were not checked"));
        obstacles.clear();
        is_running = true;
    }
    obstacles.extend(space_check::shortages_at_start(settings, is_running));
    // The file may be meant for another host.
    let prefix = if is_strict { "" } else { "warning: " };
    obstacles.iter().for_each(|obstacle| console::message(format_args!("{prefix}{obstacle}")));
    obstacles.is_empty() || !is_strict
}

fn is_zookeeper(answer: &Answer) -> bool {
    match answer {
        Answer::Text(text) => text.contains("Zookeeper version"),
        Answer::NotAllowed | Answer::NotServing => true,
        Answer::None(_) => false,
    }
}

fn passes_comparison(examined: &Examined) -> bool {
    let is_tls_only = matches!(LocalPorts::of(&examined.config).choose(false), Some((_, true)));
    let comparison = match is_tls_only.then(|| client_port(&examined.config, &target::from_variables().connect, Usage::Words)) {
        None => paddock_migrate::compare_with_running(examined),
        Some(Ok((host, transport))) => paddock_migrate::compare_through(examined, host, &transport),
        Some(Err(why)) => {
            console::message(format_args!("the limits were not compared with the running ensemble: {why}"));
            return true;
        }
    };
    comparison.remarks.iter().for_each(console::message);
    !comparison.is_exceeded
}

fn passes_certificate_trial(loaded: &Credentials) -> bool {
    let mut can_join = true;
    for (warnings, verdict) in loaded.certificates.examine() {
        warnings.iter().for_each(console::message);
        verdict.all().for_each(console::message);
        can_join &= verdict.faults.is_empty();
    }
    can_join
}

/// A KDC that is down gives only a warning: the server starts, and joins when the KDC is back.
fn passes_kdc_trial(loaded: &Credentials, examined: &Examined) -> bool {
    let findings = trial::run(&loaded.logins, &examined.kerberos_hosts(), KDC_TRIAL_LIMIT);
    findings.iter().filter(|finding| finding.verdict != Verdict::Works).for_each(|finding| console::message(&finding.text));
    findings.iter().all(|finding| finding.verdict != Verdict::CannotJoin)
}
