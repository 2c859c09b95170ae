//! `paddock top`: asks one member's AdminServer which clients and paths cause the most load, and prints the tables.

use std::io::IsTerminal;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;
use serde::Deserialize;
use serde_json::Value;

use super::admin_request;
use crate::admin::documents::QueryOutcome;
use crate::admin::documents::top::{LoadRow, Rates, SizeTable, TopReport};
use crate::admin::top::{ERROR_TABLE, MEASURES, Query, TABLES, printable_json};
use crate::commands::locate::{ADMIN_DEFAULT, AdminArguments, LocateError, ZooCfg};
use crate::console::{self, duration, size};

/// Long enough for the server's scan for the largest subtrees, which takes up to 20 s.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(40);
/// The default number of rows per table when all tables are shown.
const OVERVIEW_LIMIT: &str = "5";
const CLEAR_SCREEN: &str = "\x1b[H\x1b[2J";

const EXAMPLES: &str = "\
EXAMPLES
  paddock top                                      on the machine of any member
  paddock top --admin-server http://zk1:8080       from anywhere
  paddock top --path /search --by identity         the busiest clients of this subtree
  paddock top --by path --sort events --every 2s   the znodes that fire the most watch events
  paddock top --sort errors                        the paths and clients whose requests fail, and the error codes
  paddock top --sort growth --seconds 60           the paths and clients that add the most znodes
  paddock top --by size --depth 2                  the largest subtrees

The server queries the other members, so the figures cover the whole ensemble. Under load they are estimates from samples.
A read costs 1, a write 3, a watch event 1, and each KiB 1 more.
Growth is created minus deleted znodes, without ephemerals. The expiry of container and TTL znodes is not subtracted.

The caller needs all permissions on \"/\", which everybody has in a new tree.
On a member's host, the server's user needs only --config. Other users authenticate with --tls-cert or PADDOCK_AUTH.
A path that ends in \"…\" is truncated: the caller may not list that znode, it was deleted, or the path is very long.

Exit codes: 0 done, also if members are missing, 1 no answer, 2 wrong arguments.";

/// Shows which clients and paths cause the most load on the ensemble.
///
/// It lists the heaviest subtrees, paths, identities, addresses and sessions, and the largest subtrees.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_arg("admin_server", |arg| arg.default_value(ADMIN_DEFAULT)))]
pub struct Top {
    #[command(flatten)]
    config: ZooCfg,
    /// The tables to show [default: all].
    #[arg(long, value_name = "TABLE,…", value_delimiter = ',', value_parser = PossibleValuesParser::new(TABLES))]
    by: Vec<String>,
    /// The order of the rows [default: cost].
    #[arg(long, value_name = "MEASURE", value_parser = PossibleValuesParser::new(MEASURES))]
    sort: Option<String>,
    /// Rows of each table, up to 100 [default: 10 with --by, else 5].
    #[arg(long, value_name = "N")]
    limit: Option<String>,
    /// The time window in seconds, up to 60 [default: 10].
    #[arg(long, value_name = "N")]
    seconds: Option<String>,
    /// Counts only this znode and those below it.
    #[arg(long)]
    path: Option<String>,
    /// The depth below --path at which znodes are grouped into subtrees [default: 1].
    #[arg(long, value_name = "N")]
    depth: Option<String>,
    /// Counts only clients with this identity, such as digest:alice.
    #[arg(long, value_name = "SCHEME:NAME")]
    identity: Option<String>,
    /// Counts only clients with this IP address.
    #[arg(long, value_name = "IP")]
    address: Option<String>,
    /// Counts only this session.
    #[arg(long, value_name = "ID")]
    session: Option<String>,
    /// Repeats after this pause until Ctrl-C, such as 2s.
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    every: Option<Duration>,
    /// Prints the result as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    admin: AdminArguments,
}

impl Top {
    /// Builds the AdminServer command, including its query string.
    fn command(&self) -> Result<String, String> {
        // The size table scans the whole tree, so --every omits it unless it is requested.
        let all = TABLES.into_iter().filter(|table| *table != "size" || self.every.is_none());
        let by = if self.by.is_empty() { all.collect::<Vec<_>>().join(",") } else { self.by.join(",") };
        let limit = self.limit.clone().or_else(|| self.by.is_empty().then(|| OVERVIEW_LIMIT.to_owned()));
        let Self { sort, seconds, path, depth, identity, address, session, .. } = self;
        let names = ["by", "limit", "sort", "seconds", "path", "depth", "identity", "address", "session"];
        let values = [&Some(by), &limit, sort, seconds, path, depth, identity, address, session];
        let given: Vec<_> = names.into_iter().zip(values).filter_map(|(name, value)| Some((name.to_owned(), value.clone()?))).collect();
        Query::parse(&given).map_err(|reason| format!("--{reason}"))?;
        let encoded = |text| percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC);
        Ok(format!("top?{}", given.iter().map(|(name, value)| format!("{name}={}", encoded(value))).collect::<Vec<_>>().join("&")))
    }

    /// `--json` prints the response itself, including the keys that only a later release knows.
    fn text(&self, response: &Value) -> Result<String, String> {
        if self.json {
            return Ok(printable_json(response));
        }
        let report = TopReport::deserialize(response).map_err(|error| format!("cannot read the AdminServer's response: {error}"))?;
        Ok(tables(&report))
    }
}

/// Prints the tables once, or with `--every` until standard output is closed.
pub fn top(arguments: &Top) -> ExitCode {
    let command = match arguments.command() {
        Ok(command) => command,
        Err(reason) => return LocateError::Arguments(reason).report(),
    };
    let addresses = match arguments.admin.addresses(arguments.config.path()) {
        Ok(addresses) => addresses,
        Err(error) => return error.report(),
    };
    loop {
        let ask = |address| admin_request::send_within(address, "GET", &command, SILENCE_MAX).and_then(|report| arguments.text(&report));
        let text = addresses.chunks(1).find_map(|one| ask(one).map_err(console::error).ok());
        let Some(pause) = arguments.every else {
            return text.map_or(ExitCode::FAILURE, |text| console::finish(text, ExitCode::SUCCESS));
        };
        let clear = if std::io::stdout().is_terminal() && !arguments.json { CLEAR_SCREEN } else { "" };
        match text.map(|text| console::print(format_args!("{clear}{text}\n"))) {
            None | Some(Ok(true)) => std::thread::sleep(pause.max(Duration::from_secs(1))),
            Some(Ok(false)) => return ExitCode::SUCCESS,
            Some(Err(_)) => return ExitCode::FAILURE,
        }
    }
}

/// Escapes terminal control characters in text supplied by a client.
pub(super) fn printable(text: &str) -> String {
    console::characters::json_escaped(text, false)
}

fn number(amount: f64) -> String {
    if amount.abs() >= 10.0 || amount.fract() == 0.0 { format!("{amount:.0}") } else { format!("{amount:.2}") }
}

fn share(part: f64, whole: f64) -> String {
    format!("{:.0}%", 100.0 * part / whole.max(f64::MIN_POSITIVE))
}

fn key(text: &str, is_cut: bool) -> String {
    printable(text) + if is_cut { "/…" } else { "" }
}

/// The key is the last column, so that a long or malicious key cannot shift or imitate the numbers.
fn line([share, cost, requests, bytes, events, errors, growth]: [&str; 7], key: &str) -> String {
    format!("{share:>5} {cost:>10} {requests:>11} {bytes:>11} {events:>9} {errors:>9} {growth:>9}  {key}\n")
}

/// The rate of which a row's share is shown. Growth can be negative, so a share of its total has no meaning.
fn shared_rate(rates: &Rates, sort: &str) -> Option<f64> {
    match sort {
        "cost" => Some(rates.cost),
        "requests" => Some(rates.requests),
        "bytes" => Some(rates.bytes),
        "events" => Some(rates.events),
        "errors" => Some(rates.errors),
        _ => None,
    }
}

fn tables(report: &TopReport) -> String {
    let sort = report.sort.as_str();
    let heading = |name: &str| line(["SHARE", "COST/S", "REQUESTS/S", "BYTES/S", "EVENTS/S", "ERRORS/S", "GROWTH/S"], name);
    let load = |rates: &Rates, key: &str| {
        let part_and_whole = shared_rate(rates, sort).zip(shared_rate(&report.load.total, sort));
        let share = part_and_whole.map_or_else(|| "-".to_owned(), |(part, whole)| share(part, whole));
        let [cost, requests, events, errors, growth] = [rates.cost, rates.requests, rates.events, rates.errors, rates.growth].map(number);
        line([&share, &cost, &requests, &size::format(rates.bytes.round() as u64), &events, &errors, &growth], key)
    };
    let mut blocks = Vec::new();
    if !report.servers.is_empty() {
        let mut text = format!("Load of the last {} s, by {}\n\n{}", report.seconds, printable(sort), heading("SERVER"));
        for server in &report.servers {
            let missing = |reason| line(["-"; 7], &format!("{} is missing: {reason}", server.id));
            text += &match (&server.total, server.state) {
                (Some(total), _) if report.servers.len() == 1 => load(total, "this server"),
                (Some(total), _) => load(total, &server.id.to_string()),
                (None, QueryOutcome::Unreachable) => missing("it is down or partitioned"),
                (None, QueryOutcome::Unsupported) => missing("ZooKeeper does not report load"),
                (None, _) => missing("it did not answer in time"),
            };
            text.extend(server.throttled.iter().flatten().map(|finding| format!("      Finding: {}\n", printable(finding))));
        }
        blocks.push(text);
    }
    for table in [ERROR_TABLE].into_iter().chain(TABLES) {
        if let Some(rows) = report.load.tables.get(table).filter(|rows| !rows.is_empty()) {
            blocks.push(heading(&table.to_uppercase()) + &rows.iter().map(|row| load(&row.rates, &label(row))).collect::<String>());
        }
    }
    blocks.extend(report.size.as_ref().map(largest));
    blocks.join("\n")
}

/// The row's key, and for a session also its server and client.
fn label(row: &LoadRow) -> String {
    let key = key(&row.key, row.is_cut == Some(true));
    let Some(client) = &row.client else { return key };
    let server = if client.server > 0 { format!(" on server {},", client.server) } else { String::new() };
    let login = if client.identity.starts_with("ip:") { String::new() } else { format!(" as {}", printable(&client.identity)) };
    format!("{key}{server} from {}{login}", printable(&client.address))
}

fn largest(table: &SizeTable) -> String {
    let line = |share: &str, bytes: &str, znodes: &str, key: &str| format!("{share:>5} {bytes:>10} {znodes:>11}  {key}\n");
    let lines = table.rows.iter().map(|row| {
        line(&share(row.bytes as f64, table.bytes as f64), &size::format(row.bytes), &row.znodes.to_string(), &key(&row.key, row.is_cut))
    });
    let note = match (table.is_complete, table.is_exact) {
        (false, _) => format!("The scan stopped after {} znodes. Use `--by size` alone to scan for up to 20 s.\n", table.znodes),
        (true, false) => "There are very many subtrees, so these sizes may be too low.\n".to_owned(),
        (true, true) if table.znodes == 0 => "There is no znode below this path.\n".to_owned(),
        (true, true) => String::new(),
    };
    line("SHARE", "BYTES", "ZNODES", "LARGEST SUBTREE") + &lines.collect::<String>() + &note
}
