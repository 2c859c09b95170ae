//! `paddock status`: asks servers for their mode and version, and what is wrong with their ensemble.

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Args;
use serde_json::{Value, json};

use super::top::printable;
use super::{admin_request, local_findings};
use crate::admin::documents::ModeReport;
use crate::admin::top::printable_json;
use crate::client::cause::ConnectionCause;
use crate::client::connect_args::{ConnectArguments, SERVER_VARIABLE};
use crate::client::servers::{self, Host};
use crate::client::socket::Socket;
use crate::client::target::{self, Usage};
use crate::client::tls_args::TlsArguments;
use crate::client::transport::Transport;
use crate::client::words::{self, Answer};
use crate::commands::locate::{
    IsServerFromVariable, LocalPorts, LocateError, MissingServer, ZooCfg, client_port, client_port_of_each, local_socket,
};
use crate::config::{self, Examined};
use crate::console;
use crate::findings::Code;
use crate::migrate::Kind;
use crate::storage::kept_history::KeptHistory;
use crate::storage::{RealFileSystem, directory, whole_file};
use crate::time_limit;
use crate::times::{self, Times};

const WAITING_BYTES_MAX: usize = 64 << 10;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const NOT_SERVING: &str = "the server is running, but does not serve: it has no quorum, is still starting, or leads with leaderServes=no";

const EXAMPLES: &str = "\
EXAMPLES
  paddock status /etc/paddock/zoo.cfg                      diagnoses the server on this host
  paddock status --server zk1:2181,zk2:2181,zk3:2181       shows each server's mode and version

Exit codes: 0 all servers are serving, 1 at least one is not, 2 invalid arguments.";

/// Prints the version, the mode and the current problems (findings) of servers.
///
/// With a zoo.cfg, the command shows all findings of the server on this host, even without a quorum or a client port. If that server is
/// down, the command says why it would not start. With --server, only a pending restart and problems of disks, CPUs and the network
/// are shown.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES)]
pub struct Status {
    #[command(flatten)]
    config: ZooCfg,
    #[command(flatten)]
    is_server_from_variable: IsServerFromVariable,
    /// The client addresses of the servers. Each one is asked [default: localhost:2181].
    #[arg(long, env = SERVER_VARIABLE, value_name = "HOST:PORT,…")]
    server: Option<String>,
    /// Succeeds if the server is running, even without a quorum. Use this option for liveness probes.
    #[arg(long)]
    live: bool,
    /// Omits the Version, Finding and History lines, as zkServer.sh does.
    #[arg(long, conflicts_with = "json")]
    no_version: bool,
    /// Prints the result as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    ensemble: super::ensemble_status::EnsembleOptions,
    #[command(flatten)]
    tls: TlsArguments,
}

/// A running server's response to `srvr`.
enum SrvrAnswer {
    Serves {
        mode: String,
        kind: Kind,
    },
    /// The server is running but reports no mode. This line is printed instead of the mode.
    Runs(&'static str),
    /// The server answered, but the check fails for this reason.
    Refuses(&'static str),
}

/// The time since which deletions can be undone, in ms since 1970; `None` if the server has no snapshot for that.
struct HistoryReach(Option<i64>);

impl HistoryReach {
    fn of_files(examined: &Examined) -> Option<Self> {
        let [snap_dir, log_dir] =
            [&examined.config.storage.data_dir, &examined.config.storage.data_log_dir].map(|dir| dir.join(directory::VERSION_DIR));
        time_limit::run(local_findings::DISK_WAIT, move || KeptHistory::since(&RealFileSystem, &snap_dir, &log_dir).ok())?.map(Self)
    }

    /// Requires `mntr` in the server's whitelist.
    fn of_server(host: &Host, transport: &Transport) -> Option<Self> {
        let Answer::Text(text) = words::ask_host(host, transport, "mntr") else { return None };
        let seconds: u32 = text.lines().find_map(|line| line.strip_prefix("zk_paddock_history_since_seconds\t"))?.parse().ok()?;
        Some(Self((seconds > 0).then(|| i64::from(seconds) * 1000)))
    }

    fn line(&self) -> String {
        match self.0 {
            Some(since_ms) => format!("History: since {}\n", Times::local().own(since_ms)),
            None => "History: only of znodes that were created within the log, since there is no snapshot\n".to_owned(),
        }
    }
}

/// Why a server has not reported its mode.
struct NoMode {
    why: String,
    cause: Option<ConnectionCause>,
}

impl From<String> for NoMode {
    fn from(why: String) -> Self {
        Self { why, cause: None }
    }
}

/// A client port, and whether to use TLS.
type StatusPort = (Host, bool);

/// The result of querying one server.
struct Asked {
    host: Host,
    /// False if `host` is an AdminServer whose client port was not found.
    is_client_port: bool,
    is_tls: bool,
    answer: Result<SrvrAnswer, NoMode>,
    /// Whether the port is open, but TLS has failed.
    is_denied: bool,
    /// How far back deletions can be undone on this server, if known.
    reach: Option<HistoryReach>,
    findings: Vec<String>,
}

/// Prints where each server is, its version and its mode.
pub fn status(arguments: &Status) -> ExitCode {
    if arguments.ensemble.is_on {
        return arguments.ensemble.run(arguments.config.path(), &arguments.tls, arguments.json);
    }
    let examined = match arguments.config.path().map(|file| config::examine_without_hanging(file, &config::environment())).transpose() {
        Ok(examined) => examined,
        Err(error) => return console::fail(error, ExitCode::FAILURE),
    };
    let ports = match arguments.ports(examined.as_ref()) {
        Ok(ports) if ports.is_empty() => return without_port(arguments, examined.as_ref()),
        Ok(ports) => ports,
        Err(error) => return error.report(),
    };
    let query = |port: Result<StatusPort, MissingServer>| match port {
        Ok((host, is_tls)) => Asked::new(host, is_tls, arguments, examined.as_ref()),
        Err(missing) => Asked::missing(missing, arguments.tls.is_on()),
    };
    let all: Vec<_> = ports.into_iter().map(query).collect();
    for asked in &all {
        if let Some(why) = asked.error() {
            console::error(format_args!("{}: {why}", asked.host));
        }
    }
    let all_serve = all.iter().all(|asked| matches!(asked.answer, Ok(SrvrAnswer::Serves { .. })));
    if let Some(why) = examined.as_ref().filter(|_| !all_serve).and_then(|examined| {
        let data_dir = examined.config.storage.data_dir.clone();
        time_limit::run(local_findings::DISK_WAIT, move || waiting(&data_dir))?
    }) {
        console::message(format_args!("paddock: {why}"));
    }
    if examined.is_none() && arguments.wants_details() && (!all_serve || all.iter().any(|asked| !asked.findings.is_empty())) {
        console::message("paddock: to see the causes, run `paddock status --config ZOO_CFG` on the host of the affected server");
    }
    let code = if all.iter().all(|asked| asked.error().is_none()) { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    if arguments.json {
        return console::finish(printable_json(&json!({"members": Value::from_iter(all.iter().map(Asked::to_json))})), code);
    }
    let blocks: Vec<_> = all.iter().filter(|asked| asked.is_client_port).map(|asked| asked.to_text(!arguments.no_version)).collect();
    console::finish(blocks.join("\n"), code)
}

impl Status {
    /// False for health checks and zkServer.sh, which pass `--live` or `--no-version`.
    fn wants_details(&self) -> bool {
        !self.no_version && !self.live
    }

    /// Returns the port of each server to query, or why that port is unknown.
    fn ports(&self, examined: Option<&Examined>) -> Result<Vec<Result<StatusPort, MissingServer>>, LocateError> {
        let is_tls = self.tls.is_on();
        if let Some(examined) = examined {
            return Ok(Vec::from_iter(LocalPorts::of(&examined.config).choose(is_tls).map(Ok)));
        }
        let has_server_option = self.server.is_some() && !self.is_server_from_variable.0;
        if let Some(urls) = self.ensemble.admin_server.as_deref().filter(|_| !has_server_option) {
            let hosts = client_port_of_each(urls, &self.tls)?;
            return Ok(hosts.into_iter().map(|host| host.map(|host| (host, is_tls))).collect());
        }
        let connect = ConnectArguments { server: self.server.clone(), ..ConnectArguments::default() };
        let (hosts, _) = servers::parse(connect.server()).map_err(|error| LocateError::Arguments(error.to_string()))?;
        Ok(hosts.into_iter().map(|host| Ok((host, is_tls))).collect())
    }
}

impl Asked {
    fn missing(MissingServer { host, why }: MissingServer, is_tls: bool) -> Self {
        Self { host, is_client_port: false, is_tls, answer: Err(why.into()), is_denied: false, reach: None, findings: Vec::new() }
    }

    fn new(host: Host, is_tls: bool, arguments: &Status, examined: Option<&Examined>) -> Self {
        let mut findings = Vec::new();
        let connect = ConnectArguments { tls: arguments.tls.clone(), ..ConnectArguments::default() };
        let transport = match examined {
            Some(examined) => client_port(&examined.config, &connect, Usage::Words).map(|(_, transport)| transport),
            None => target::transport(&connect, std::slice::from_ref(&host), None, Usage::Words),
        };
        let is_tls = transport.as_ref().map_or(is_tls, Transport::is_tls);
        let is_open = || Socket::open(&host, &Transport::default(), Instant::now() + CONNECT_TIMEOUT).is_ok();
        let answer = transport.clone().map_err(NoMode::from).and_then(|transport| ask(&host, &transport, arguments, &mut findings));
        let answer = answer.or_else(|NoMode { why, cause }| {
            // A health check may have no certificate that the server accepts.
            if is_tls && arguments.live && is_open() {
                return Ok(SrvrAnswer::Runs("Running; its mode is unknown."));
            }
            let is_alert = matches!(cause, Some(ConnectionCause::CertificateAlert | ConnectionCause::OtherAlert));
            let lacks_certificate = arguments.tls.tls_cert.is_none() && is_alert;
            // The message of a certificate alert already names the option.
            let advice = if lacks_certificate && cause == Some(ConnectionCause::OtherAlert) {
                ". Give a client's certificate with --tls-cert"
            } else {
                ""
            };
            examined.filter(|_| lacks_certificate).and_then(ask_local_socket).ok_or(NoMode { why: why + advice, cause })
        });
        let is_denied = answer
            .as_ref()
            .is_err_and(|error| error.cause.is_some_and(ConnectionCause::is_tls_refusal) || (transport.is_err() && is_open()));
        let is_paddock = matches!(answer, Ok(SrvrAnswer::Serves { kind: Kind::Paddock(_), .. }));
        let of_server = || HistoryReach::of_server(&host, transport.as_ref().ok()?);
        let is_wanted = is_paddock && arguments.wants_details();
        let reach = is_wanted.then(|| examined.and_then(HistoryReach::of_files).or_else(of_server)).flatten();
        if let Some(examined) = examined.filter(|_| arguments.wants_details()) {
            let port_error = answer.as_ref().err().filter(|_| !is_denied).map(|error| format!("{host}: {}", error.why));
            let local = local_findings::collect(examined, port_error.as_deref());
            // The port reports some problems a few seconds before the file does, but with less detail.
            findings.retain(|short| local.iter().all(|long| long.rsplit(' ').next() != short.rsplit(' ').next()));
            findings.splice(..0, local);
        }
        Self { host, is_client_port: true, is_tls, answer, is_denied, reach, findings }
    }

    fn error(&self) -> Option<&str> {
        match &self.answer {
            Ok(SrvrAnswer::Refuses(why)) => Some(why),
            Ok(_) => None,
            Err(error) => Some(&error.why),
        }
    }

    /// The name of the program, and its version.
    fn version(&self) -> Option<(&'static str, String)> {
        match &self.answer {
            Ok(SrvrAnswer::Serves { kind: Kind::Paddock(version), .. }) => Some(("Paddock", version.clone())),
            Ok(SrvrAnswer::Serves { kind: Kind::Java(release), .. }) => Some(("ZooKeeper", release.to_string())),
            _ => None,
        }
    }

    /// The first and last lines must match the output of zkServer.sh, because scripts parse them.
    fn to_text(&self, with_version: bool) -> String {
        let Host { name, port } = &self.host;
        let mut text = format!("Client port found: {port}. Client address: {name}. Client SSL: {}.\n", self.is_tls);
        if let Some((product, version)) = self.version().filter(|_| with_version) {
            text += &format!("Version: {product} {}\n", printable(&version));
        }
        text.extend(self.reach.as_ref().map(HistoryReach::line));
        text.extend(self.findings.iter().map(|finding| format!("Finding: {finding}\n")));
        let is_running = self.answer.is_ok() || self.is_denied || self.findings.iter().any(|line| Code::NotResponding.marks(line));
        match &self.answer {
            Ok(SrvrAnswer::Serves { mode, .. }) => format!("{text}Mode: {}\n", printable(mode)),
            Ok(SrvrAnswer::Runs(line)) => format!("{text}{line}\n"),
            _ if is_running && with_version => text + "Error contacting service. It is running, but reports no mode.\n",
            Err(NoMode { cause: Some(ConnectionCause::MayRequireTls), .. }) if with_version && !self.is_tls && self.findings.is_empty() => {
                text + "Error contacting service. Its port is open; if it requires TLS, give --tls-ca and --tls-cert.\n"
            }
            _ => text + "Error contacting service. It is probably not running.\n",
        }
    }

    fn to_json(&self) -> Value {
        let (product, version) = self.version().unzip();
        let mode = if let Ok(SrvrAnswer::Serves { mode, .. }) = &self.answer { Some(mode) } else { None };
        let findings = Some(&self.findings).filter(|findings| mode.is_some() || !findings.is_empty());
        let mut object = json!({
            "address": self.host.to_string(),
            "tls": self.is_tls,
            "product": product,
            "version": version,
            "mode": mode,
            "findings": findings,
            "error": self.error(),
        });
        if let Some(HistoryReach(since_ms)) = self.reach {
            object["history_since"] = since_ms.map(times::utc).into();
        }
        object
    }
}

/// Reads why the running member is not voting. Its `srvr` response has ZooKeeper's format, which does not include the reason.
fn waiting(data_dir: &Path) -> Option<String> {
    let text = whole_file::read(&RealFileSystem, &data_dir.join(directory::WAITING_NAME), WAITING_BYTES_MAX).ok()?;
    // A killed server leaves the file behind.
    let is_running = local_findings::is_running(data_dir).unwrap_or(true);
    is_running.then(|| String::from_utf8_lossy(&text).trim_end().replace(console::characters::is_unsafe, " "))
}

fn without_port(arguments: &Status, examined: Option<&Examined>) -> ExitCode {
    console::error("no client port is configured");
    if arguments.json {
        return console::finish("{\"members\": []}\n", ExitCode::FAILURE);
    }
    // If the client port is in the server's own server.N line, a wrong myid hides the port.
    let findings = examined.filter(|_| arguments.wants_details()).map(|examined| local_findings::collect(examined, Some("any port")));
    let lines: Vec<_> =
        findings.iter().flatten().filter(|line| !Code::NotResponding.marks(line)).map(|finding| format!("Finding: {finding}\n")).collect();
    console::finish(
        lines.concat() + "Unable to find either secure or unsecure client port in any configs. Terminating.\n",
        ExitCode::FAILURE,
    )
}

/// For a client port that does not accept the server's own certificate, because clients have a separate CA.
fn ask_local_socket(examined: &Examined) -> Option<SrvrAnswer> {
    let state =
        admin_request::send_within(&[local_socket(&examined.config.storage.data_dir).ok()?], "GET", "mode", CONNECT_TIMEOUT).ok()?;
    let ModeReport { mode, version } = serde_json::from_value(state).ok()?;
    Some(match mode.as_str() {
        "leader" if !examined.config.ensemble.leader_serves => SrvrAnswer::Refuses(NOT_SERVING),
        "leader" | "follower" | "observer" | "standalone" | "read-only" => SrvrAnswer::Serves { mode, kind: Kind::Paddock(version) },
        _ => SrvrAnswer::Refuses(NOT_SERVING),
    })
}

/// Asks for the mode, and stores the findings that the client port reveals in `findings`.
fn ask(host: &Host, transport: &Transport, arguments: &Status, findings: &mut Vec<String>) -> Result<SrvrAnswer, NoMode> {
    let mut ask_findings = || {
        if arguments.wants_details() {
            *findings = public_findings(host, transport);
        }
    };
    let (answer, cause) = words::ask_host_with_cause(host, transport, "srvr");
    match answer {
        Answer::Text(text) => {
            let value = |key: &str| text.lines().find_map(|line| line.strip_prefix(key));
            let mode = value("Mode: ").ok_or_else(|| "its answer to srvr has no mode: no ZooKeeper-compatible server".to_owned())?;
            let kind = Kind::parse(value("Zookeeper version: ").unwrap_or_default());
            if matches!(kind, Kind::Paddock(_)) {
                ask_findings();
            }
            Ok(SrvrAnswer::Serves { mode: mode.to_owned(), kind })
        }
        Answer::NotServing if arguments.live => Ok(SrvrAnswer::Runs("Running, but not serving.")),
        Answer::NotServing => {
            ask_findings();
            Ok(SrvrAnswer::Refuses(NOT_SERVING))
        }
        Answer::NotAllowed => Ok(SrvrAnswer::Refuses("the server is running, but its 4lw.commands.whitelist does not allow srvr")),
        Answer::None(why) => Err(NoMode { why, cause }),
    }
}

/// Fetches a member's findings with the four-letter word `hlth`. ZooKeeper just closes the connection.
fn public_findings(host: &Host, transport: &Transport) -> Vec<String> {
    let Answer::Text(text) = words::ask_host(host, transport, "hlth") else { return Vec::new() };
    text.lines().filter_map(|line| line.strip_prefix("Finding: ")).map(|finding| printable(finding).to_string()).collect()
}
