//! `paddock config`: checks a `zoo.cfg`, or prints its settings.

mod show;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Subcommand};
use paddock_sasl::trial::{self, Verdict};
use serde_json::json;

use super::{INVALID_INVOCATION, bare_error, examine, host_checks, local_findings, space_check};
use crate::admin::top::printable_json;
use crate::client::target::{self, Usage};
use crate::client::transport::Transport;
use crate::client::words::{self, Answer};
use crate::commands::locate::{LocalPorts, client_port};
use crate::config::{self, Config, Examined, Level, MemoryPlan, as_typed, check_nearby};
use crate::console;
use crate::findings::client_addresses;
use crate::server::{Credentials, election_warning, missing_log_file, readable_data_note};

/// zkServer.sh runs this check before each start, so an unresponsive KDC must not delay it for long.
const KDC_TRIAL_LIMIT: Duration = Duration::from_secs(10);
const NO_FILE: &str = "name a zoo.cfg, or set PADDOCK_CONFIG";

/// Checks a zoo.cfg, its key stores and its JAAS file, or prints its settings.
///
/// If the server is not running, the command also warns about unusable ports and directories on this host. Run it as the server's user.
///
/// Exit codes: 0 valid; 2 the files would prevent a start, Kerberos or certificate errors would prevent it from joining, or the running
/// ensemble exceeds its limits. With KEY: 0 printed, 1 not set.
#[derive(Args, Clone, Debug)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
pub struct ShowSettings {
    #[command(subcommand)]
    command: Option<SettingsCommand>,
    /// The configuration file [default: PADDOCK_CONFIG, or /etc/paddock/zoo.cfg]. If omitted in the container image, prints and checks the
    /// configuration from environment variables. Write ./show for a file with that name.
    #[arg(value_name = "FILE")]
    zoo_cfg: Option<PathBuf>,
    /// The same as FILE.
    #[arg(long, value_name = "FILE", conflicts_with = "key")]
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
    /// Prints the result as JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Subcommand, Clone, Debug)]
enum SettingsCommand {
    /// Prints the effective value of every key, and its source: a line, a JVM flag or the default. Secrets are masked.
    ///
    /// These are the values with which the server would start now. Run the command as the server's user, in the server's environment.
    ///
    /// Exit codes: 0 printed, 1 the file cannot be read, 2 the file would prevent a start.
    Show(show::ShowAll),
}

/// Prints settings or the memory limits, or checks the configuration as startup would.
pub fn show_settings(arguments: &ShowSettings) -> ExitCode {
    if let Some(SettingsCommand::Show(all)) = &arguments.command {
        return all.run();
    }
    // After --config, the only positional argument is the key.
    let (file, key) = match &arguments.config {
        Some(file) => (Some(file), arguments.zoo_cfg.as_ref().map(|key| key.to_string_lossy().into_owned())),
        None => (arguments.zoo_cfg.as_ref(), arguments.key.clone()),
    };
    let Some(file) = file else {
        if arguments.json {
            return console::fail(NO_FILE, INVALID_INVOCATION);
        }
        let options = [
            ("--no-certificate-trial", arguments.no_certificate_trial),
            ("--no-comparison", arguments.no_comparison),
            ("--strict-host", arguments.strict_host),
            ("--memory", arguments.memory),
        ];
        return paddock_image::show(&options.iter().filter(|(_, is_given)| *is_given).map(|(name, _)| *name).collect::<Vec<_>>());
    };
    if key.is_some() && (arguments.memory || arguments.strict_host) {
        return console::fail("KEY cannot be used with --memory or --strict-host", INVALID_INVOCATION);
    }
    let Some(examined) = examine(file) else { return ExitCode::FAILURE };
    if let Some(key) = key {
        return print_value(&examined, &key, arguments.json);
    }
    if arguments.memory && examined.problems.is_empty() {
        let limits = memory_limits(&examined.config);
        let lines = Vec::from_iter(limits.iter().map(|(key, value, text)| format!("{key:<24}{value:>14}  {text}\n")));
        let rows = Vec::from_iter(limits.iter().map(|(key, value, text)| json!({"key": key, "value": value, "description": text})));
        return console::finish(
            if arguments.json { printable_json(&json!({ "limits": rows })) } else { lines.concat() },
            ExitCode::SUCCESS,
        );
    }
    let is_valid = check(&examined, file, arguments);
    let result = if arguments.json { printable_json(&json!({"file": file.to_string_lossy(), "valid": is_valid})) } else { String::new() };
    console::finish(result, if is_valid { ExitCode::SUCCESS } else { INVALID_INVOCATION.into() })
}

fn print_value(examined: &Examined, key: &str, is_json: bool) -> ExitCode {
    if !config::is_known_key(key) {
        console::message(format_args!("warning: {key}: {}", config::remark(key, "").unwrap_or_default()));
    }
    // ZooKeeper's scripts read the file as UTF-8, but its server uses ISO-8859-1. Print the UTF-8 form, which the scripts need to locate
    // the pid file.
    match examined.values.get(key).map(|value| as_typed(value)) {
        Some(value) if is_json => console::finish(printable_json(&json!({"key": key, "value": value})), ExitCode::SUCCESS),
        Some(value) => console::finish(format_args!("{value}\n"), ExitCode::SUCCESS),
        None if is_json => console::fail(format_args!("{key} is not set; `paddock config show` prints its default"), ExitCode::FAILURE),
        None => ExitCode::FAILURE,
    }
}

/// The key, effective value and meaning of each memory limit.
fn memory_limits(settings: &Config) -> Vec<(&'static str, u64, String)> {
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
    rows.into_iter().flatten().collect()
}

fn report_problems(examined: &Examined) {
    examined.notices.iter().filter(|notice| notice.level > Level::Debug).for_each(console::message);
    examined.problems.iter().for_each(bare_error);
}

/// Prints what is wrong, and returns whether the server can start and join.
fn check(examined: &Examined, file: &Path, arguments: &ShowSettings) -> bool {
    let tries_certificates = !arguments.no_certificate_trial;
    report_problems(examined);
    let warn = |loaded: &Credentials| loaded.logins.warnings.iter().chain(&loaded.certificates.admin_warning).for_each(console::message);
    let load = || Credentials::load(&examined.config).inspect(warn).map_err(bare_error);
    let passes = |loaded| (!tries_certificates || passes_certificate_trial(&loaded)) & passes_kdc_trial(&loaded, examined);
    let has_its_data = || check_nearby(&examined.config.storage).map_err(bare_error).is_ok();
    let is_usable = examined.problems.is_empty() && has_its_data() && load().is_ok_and(passes);
    let compares = tries_certificates && !arguments.no_comparison;
    if !is_usable || !compares {
        return is_usable;
    }
    let settings = &examined.config;
    for warning in election_warning(settings, file).into_iter().chain(client_addresses::partial_list(&settings.ensemble.members)) {
        console::message(format_args!("warning: {warning}"));
    }
    for note in settings.http.administrator_note().into_iter().chain(readable_data_note(&settings.storage)) {
        console::message(format_args!("note: {note}"));
    }
    has_its_log(settings) & passes_host_checks(settings, arguments.strict_host) & passes_comparison(examined)
}

fn has_its_log(settings: &Config) -> bool {
    let is_stopped = local_findings::is_running(&settings.storage.data_dir) == Some(false);
    let missing = if is_stopped { missing_log_file(settings) } else { None };
    missing.iter().for_each(bare_error);
    missing.is_none()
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
    for obstacle in &obstacles {
        if is_strict { bare_error(obstacle) } else { console::message(format_args!("warning: {obstacle}")) }
    }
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
    comparison.remarks.iter().for_each(if comparison.is_exceeded { bare_error } else { console::message });
    !comparison.is_exceeded
}

fn passes_certificate_trial(loaded: &Credentials) -> bool {
    let mut can_join = true;
    for (warnings, verdict) in loaded.certificates.examine() {
        warnings.iter().for_each(console::message);
        verdict.all().for_each(if verdict.faults.is_empty() { console::message } else { bare_error });
        can_join &= verdict.faults.is_empty();
    }
    can_join
}

/// A KDC that is down gives only a warning: the server starts, and joins when the KDC is back.
fn passes_kdc_trial(loaded: &Credentials, examined: &Examined) -> bool {
    let findings = trial::run(&loaded.logins, &examined.kerberos_hosts(), KDC_TRIAL_LIMIT);
    for finding in findings.iter().filter(|finding| finding.verdict != Verdict::Works) {
        if finding.verdict == Verdict::CannotJoin { bare_error(&finding.text) } else { console::message(&finding.text) }
    }
    findings.iter().all(|finding| finding.verdict != Verdict::CannotJoin)
}
