//! Parses the arguments of `paddock bench` and validates them into a benchmark plan.

use std::time::Duration;

use clap::Args;
use paddock_client::connect_args::SessionArguments;
use paddock_client::servers::{DEFAULT_PORT, Host};
use paddock_client::target::{self, Usage};
use paddock_client::transport::Transport;
use paddock_console::duration;

use super::distribution::Distribution;
use super::error::BenchError;
use super::workload::Workload;

/// Maximum size of a znode's data, in bytes: the default frame limit of a server, less the rest of the frame.
const SIZE_MAX: usize = 1_000_000;
/// The maximum number of connections, limited by the source ports of one address.
const CONNECTIONS_MAX: usize = 60_000;
/// Maximum number of requests in flight on one connection.
const OUTSTANDING_MAX: usize = 10_000;
/// Maximum number of keys: every name fits in ten digits.
const KEYS_MAX: u64 = 1_000_000_000;
/// Maximum length of a run: a week.
const DURATION_MAX: Duration = Duration::from_secs(604_800);

const SIZE: usize = 100;
const KEYS: u64 = 1000;

const EXAMPLES: &str = "\
WORKLOADS
  get, exists, set  on --keys znodes that the run creates and fills first
  children[:N]      getChildren on parent znodes with N children each (default 10)
  create            creates znodes below parent znodes that the run creates first
  delete            creates and deletes a znode in turn; both are measured
  mixed[:READS]     READS percent get (default 90), the rest set
  multi[:N]         multi requests of N set operations each (default 10)
  watch             --connections sessions watch one znode; each round measures the time from a set until all are notified
  sessions          --connections sessions are opened, --outstanding at a time, then closed; in rounds
  failover          set; measures the longest time without an acknowledged write while servers fail
  fill              creates --keys znodes below --tree with multi requests and keeps them; resumes an interrupted fill

EXAMPLES
  paddock bench get
  paddock bench mixed:80 zk1:2181,zk2:2181,zk3:2181/load --connections 200 --outstanding 8 --duration 1m
  paddock bench set zk1:2181 --rate 1000 --connections 8          latency under a fixed load
  paddock bench get zk1:2181 --keys 1000000 --spread zipf         few hot keys among many
  paddock bench watch zk1:2181 --connections 2000
  paddock bench failover zk1:2181,zk2:2181,zk3:2181 --duration 1m   then kill servers
  paddock bench get zk1:2181 --compare other:2181 --rounds 5      alternates between two ensembles and prints the ratio
  paddock bench get zk1:2181 --json > result.json
  paddock bench fill zk1:2181 --tree /tree --keys 10000000        a large tree, for many runs
  paddock bench get zk1:2181 --tree /tree --keys 10000000

Without --tree everything happens below one znode /paddock-bench-XXXXXXXX (below the chroot, if there is one), which is removed at the
end, also after Ctrl-C. Ctrl-C prints the result so far; a second Ctrl-C exits immediately and leaves the znodes.

Exit codes: 0 done, 1 failed (nothing to measure, or replies out of order), 2 wrong arguments.";

/// Measures the throughput and latency of a ZooKeeper-compatible ensemble.
#[derive(Args, Clone, Debug)]
#[command(after_long_help = EXAMPLES)]
#[command(mut_arg("session_timeout", |arg| arg.default_value("30s").value_parser(parse_duration)))]
pub struct Arguments {
    /// The workload: get, exists, children, set, create, delete, mixed, multi, watch, sessions, failover or fill; explained below.
    pub(crate) workload: Workload,
    /// The same as --server. Connections are spread over the servers [default: 127.0.0.1:2181, or else that port of ::1].
    pub(crate) servers: Option<String>,
    /// Connections, each with its own session [default: 32; watch and sessions 1000, failover 8, fill 1].
    #[arg(short, long, value_name = "N")]
    pub(crate) connections: Option<usize>,
    /// Requests in flight on each connection; with sessions: handshakes in flight [default: 16; sessions 100, failover 1].
    #[arg(short, long, value_name = "N")]
    pub(crate) outstanding: Option<usize>,
    /// Bytes of data in each znode.
    #[arg(short, long, value_name = "BYTES", default_value_t = SIZE, value_parser = parse_size)]
    pub(crate) size: usize,
    /// Number of znodes to choose from.
    #[arg(short, long, value_name = "N", default_value_t = KEYS)]
    pub(crate) keys: u64,
    /// Uses the first --keys znodes that fill created below this path. Writes replace their data with random bytes. Deletes nothing.
    #[arg(long, value_name = "PATH")]
    pub(crate) tree: Option<String>,
    /// Distribution of the keys: uniform, zipf (few hot ones), zipf:EXPONENT.
    #[arg(long, default_value = "uniform")]
    pub(crate) spread: Distribution,
    /// Length of the measurement, e.g. 500ms, 10s, 2m.
    #[arg(short, long, value_name = "TIME", default_value = "10s", value_parser = parse_duration)]
    pub(crate) duration: Duration,
    /// Stops after this many operations, or after --duration, whichever comes first.
    #[arg(short = 'n', long, value_name = "N")]
    pub(crate) operations: Option<u64>,
    /// Operations per second over all connections, evenly spaced; latency then counts from the scheduled time of an operation.
    #[arg(short, long, value_name = "N")]
    pub(crate) rate: Option<f64>,
    /// How long to run the load before the measurement begins.
    #[arg(short, long, value_name = "TIME", default_value = "1s", value_parser = parse_duration)]
    pub(crate) warm_up: Duration,
    /// A second ensemble to compare with. The same load runs on each ensemble alternately, and the result includes the ratio.
    #[arg(long, value_name = "SERVERS")]
    pub(crate) compare: Option<String>,
    /// Number of rounds to run with --compare.
    #[arg(long, value_name = "N", default_value_t = 3, requires = "compare")]
    pub(crate) rounds: u32,
    /// Process ids of servers on this machine: their CPU time and resident memory become part of the result.
    #[arg(long, value_name = "PID,...", value_delimiter = ',')]
    pub(crate) pids: Vec<u32>,
    /// Random seed for choosing keys, to repeat a run exactly.
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,
    /// Prints the result as JSON.
    #[arg(long)]
    pub(crate) json: bool,
    /// Prints a progress line each second to standard error, even if it is not a terminal.
    #[arg(long)]
    pub(crate) progress: bool,
    /// The connection options.
    #[command(flatten)]
    pub(crate) session: SessionArguments,
}

impl Arguments {
    /// The connection string of the first target.
    pub(crate) fn servers(&self) -> Result<String, BenchError> {
        let given = self.session.connect.server_or(self.servers.as_deref()).map_err(|why| bad("connection options", &why))?;
        Ok(given.map_or_else(|| Host::loopback(DEFAULT_PORT).to_string(), str::to_owned))
    }

    /// The options that differ from their defaults, but that the workload does not use. They are no error, because a script may run
    /// several workloads with one set of options.
    pub(crate) fn unused(&self) -> impl Iterator<Item = &'static str> {
        let workload = self.workload;
        let is_fill = workload == Workload::Fill;
        let options = [
            ("--outstanding", self.outstanding.is_some() && workload == Workload::Watch),
            ("--size", self.size != SIZE && workload == Workload::Sessions),
            ("--keys", self.keys != KEYS && !workload.uses_keys() && self.tree.is_none()),
            ("--spread", self.spread != Distribution::Uniform && (is_fill || !workload.uses_keys())),
            ("--duration", self.duration != Duration::from_secs(10) && is_fill),
            ("--warm-up", self.warm_up != Duration::from_secs(1) && is_fill),
        ];
        options.into_iter().filter_map(|(option, is_unused)| is_unused.then_some(option))
    }
}

/// The arguments of one run, checked, with their defaults.
#[derive(Clone, Debug)]
pub(crate) struct RunPlan {
    /// The workload.
    pub workload: Workload,
    /// Connections, at least 1.
    pub connections: usize,
    /// Requests in flight on each connection, at least 1.
    pub outstanding: usize,
    /// Bytes of data.
    pub size: usize,
    /// Number of keys, at least 1.
    pub keys: u64,
    /// Root of the kept tree, if the run uses one.
    pub tree: Option<String>,
    /// Distribution of the keys.
    pub spread: Distribution,
    /// Length of the measurement, in ns.
    pub duration: u64,
    /// Maximum number of operations.
    pub operations: Option<u64>,
    /// Operations per second, if fixed.
    pub rate: Option<f64>,
    /// Length of the warm-up, in ns.
    pub warm_up: u64,
    /// Session timeout asked for, in ms.
    pub session_timeout_ms: i32,
    /// Schemes and credentials.
    pub auth: Vec<(String, String)>,
    /// Plain TCP or TLS.
    pub transport: Transport,
    /// Server processes on this machine.
    pub pids: Vec<u32>,
    /// Seed of the random choices.
    pub seed: u64,
    /// Whether to print a line each second.
    pub progress: bool,
}

impl RunPlan {
    /// Fills in the defaults and checks the limits.
    ///
    /// # Errors
    /// When an argument is out of range, or two arguments conflict.
    pub(crate) fn new(arguments: &Arguments, progress: bool) -> Result<Self, BenchError> {
        let workload = arguments.workload;
        let (connections, outstanding) = match workload {
            Workload::Watch => (1_000, 1),
            Workload::Sessions => (1_000, 100),
            Workload::Failover => (8, 1),
            Workload::Fill => (1, 16),
            _ => (32, 16),
        };
        let connections = arguments.connections.unwrap_or(connections);
        let outstanding = arguments.outstanding.unwrap_or(outstanding);
        check("--connections", connections as u64, 1, CONNECTIONS_MAX as u64)?;
        check("--outstanding", outstanding as u64, 1, OUTSTANDING_MAX as u64)?;
        check("--size", arguments.size as u64, 0, SIZE_MAX as u64)?;
        check("--keys", arguments.keys, 1, KEYS_MAX)?;
        check("--operations", arguments.operations.unwrap_or(1), 1, u64::MAX)?;
        check("--rounds", u64::from(arguments.rounds), 1, 1_000)?;
        if arguments.rate.is_some_and(|rate| !(0.001..=1e8).contains(&rate)) {
            return Err(bad("--rate", "must be from 0.001 to 100000000 operations per second"));
        }
        if arguments.rate.is_some() && workload.is_in_rounds() {
            return Err(bad("--rate", &format!("cannot be used with the workload {workload}, which waits for the end of each round")));
        }
        if arguments.duration.is_zero() {
            return Err(bad("--duration", "must be above 0"));
        }
        if let Workload::Multi(parts) = workload {
            check("--size times the number of operations in a multi", arguments.size as u64 * u64::from(parts), 0, SIZE_MAX as u64)?;
        }
        check_tree(arguments)?;
        let (warm_up, duration) =
            if workload == Workload::Fill { (Duration::ZERO, DURATION_MAX) } else { (arguments.warm_up, arguments.duration) };
        Ok(Self {
            workload,
            connections,
            outstanding,
            size: arguments.size,
            keys: arguments.keys,
            tree: arguments.tree.clone(),
            spread: arguments.spread,
            duration: duration.as_nanos() as u64,
            operations: arguments.operations,
            rate: arguments.rate,
            warm_up: warm_up.as_nanos() as u64,
            session_timeout_ms: arguments.session.session_timeout.and_then(|time| i32::try_from(time.as_millis()).ok()).unwrap_or(i32::MAX),
            auth: arguments.session.credentials().map_err(|why| bad("connection options", &why))?,
            transport: transport(arguments).map_err(|why| bad("connection options", &why))?,
            pids: arguments.pids.clone(),
            seed: arguments.seed.unwrap_or_else(|| fastrand::u64(..)),
            progress,
        })
    }
}

fn check_tree(arguments: &Arguments) -> Result<(), BenchError> {
    match (arguments.workload, &arguments.tree) {
        (Workload::Fill, None) => Err(bad("fill", "needs --tree PATH")),
        (Workload::Fill, _) if arguments.compare.is_some() || arguments.connections.is_some_and(|count| count > 1) => {
            Err(bad("fill", "creates the keys in order, over one connection to one target; remove --compare and --connections"))
        }
        (workload @ (Workload::Children(_) | Workload::Delete | Workload::Watch | Workload::Sessions), Some(_)) => {
            Err(bad("--tree", &format!("cannot be used with the workload {workload}")))
        }
        (_, Some(path)) if !path.starts_with('/') || path.ends_with('/') => {
            Err(bad("--tree", "must be the path of a znode, such as /tree"))
        }
        _ => Ok(()),
    }
}

fn bad(what: &str, why: &str) -> BenchError {
    BenchError::Argument { what: what.to_owned(), why: why.to_owned() }
}

fn check(what: &str, value: u64, min: u64, max: u64) -> Result<(), BenchError> {
    if (min..=max).contains(&value) { Ok(()) } else { Err(bad(what, &format!("must be from {min} to {max}, not {value}"))) }
}

fn parse_size(text: &str) -> Result<usize, String> {
    paddock_console::size::parse(text).map(|bytes| bytes as usize)
}

/// Parses a duration of at most one week. The default unit is seconds.
fn parse_duration(text: &str) -> Result<Duration, String> {
    duration::parse_with(text, Some(Duration::from_secs(1)), DURATION_MAX)
}

fn transport(arguments: &Arguments) -> Result<Transport, String> {
    let connect = &arguments.session.connect;
    // An invalid connection string is reported when it is resolved.
    let (hosts, _) = paddock_client::servers::parse(arguments.servers.as_deref().unwrap_or(connect.server())).unwrap_or_default();
    target::transport(connect, &hosts, None, Usage::Znodes)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        arguments: Arguments,
    }

    fn plan(line: &str) -> Result<RunPlan, String> {
        let words = std::iter::once("bench").chain(line.split_whitespace());
        let command = Command::try_parse_from(words).map_err(|error| error.to_string())?;
        RunPlan::new(&command.arguments, false).map_err(|error| error.to_string())
    }

    #[test]
    fn defaults_depend_on_the_workload() {
        let shape = |line| plan(line).map(|plan| (plan.connections, plan.outstanding)).expect(line);
        assert_eq!(shape("get"), (32, 16));
        assert_eq!(shape("sessions"), (1_000, 100));
        assert_eq!(shape("failover -c 3"), (3, 1));
        assert_eq!(shape("watch h:1 -o 4"), (1_000, 4));
    }

    #[test]
    fn options_that_the_workload_does_not_use_are_named() {
        let unused = |line: &str| Command::parse_from(line.split(' ')).arguments.unused().collect::<Vec<_>>().join(" ");
        assert_eq!(unused("bench fill --tree /t"), "");
        assert_eq!(unused("bench get -o 2 -s 5 -k 7 --spread zipf -d 1 -w 0"), "");
        assert_eq!(unused("bench watch -o 2 -s 5 -k 7 --spread zipf"), "--outstanding --keys --spread");
        assert_eq!(unused("bench fill --tree /t -k 7 -d 1 -w 0"), "--duration --warm-up");
    }

    #[test]
    fn times_have_units() {
        for (text, ms) in [("250ms", 250), ("3", 3_000), ("1.5s", 1_500), ("2m", 120_000), ("1h", 3_600_000), ("3 s", 3_000)] {
            assert_eq!(parse_duration(text).map(|time| time.as_millis()), Ok(ms), "{text}");
        }
        for text in ["", "s", "-1s", "8d", "1e3", "999h", "1.2.3s"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn invalid_arguments_are_rejected() {
        for (line, part) in [
            ("get -c 0", "--connections: must be from 1 to 60000, not 0"),
            ("get -o 0", "--outstanding"),
            ("get -k 0", "--keys"),
            ("set -s 2000000", "--size"),
            ("multi:1000 -s 1001", "--size times the number of operations"),
            ("get -r 0", "--rate"),
            ("get -r nan", "--rate"),
            ("watch -r 5", "cannot be used with the workload watch"),
            ("get -d 0s", "--duration"),
            ("get --auth digest", "--auth"),
            ("get --rounds 3", "--compare"),
            ("get -n 0", "--operations"),
            ("fill", "needs --tree"),
            ("fill --tree /t -c 2", "one connection"),
            ("watch --tree /t", "cannot be used with the workload watch"),
            ("get --tree /", "path of a znode"),
            ("walk", "not one of get"),
        ] {
            let error = plan(line).expect_err(line);
            assert!(error.contains(part), "{line}: {error}");
        }
    }

    #[test]
    fn the_servers_are_an_option_or_an_argument() {
        let servers = |line: &str| Command::parse_from(line.split(' ')).arguments.servers().ok();
        assert_eq!(servers("bench get a:1").as_deref(), Some("a:1"));
        assert_eq!(servers("bench get --server a:1").as_deref(), Some("a:1"));
        assert_eq!(servers("bench get a:1 --server b:2"), None);
        let timeout_ms = |line| plan(line).map(|plan| plan.session_timeout_ms);
        assert_eq!(timeout_ms("get"), Ok(30_000));
        assert_eq!(timeout_ms("get --session-timeout 4"), Ok(4_000));
    }

    #[test]
    fn credentials_keep_their_colons() {
        let plan = plan("get --auth digest:user:pass:word --auth x:").expect("fits");
        assert_eq!(plan.auth, [("digest".to_owned(), "user:pass:word".to_owned()), ("x".to_owned(), String::new())]);
    }
}
