//! `paddock bench`: load generator for any ensemble that speaks ZooKeeper's client protocol.
//!
//! One thread drives all connections (`event_loop`, `connection`). A load sends the requests: `steady_load` for the steady workloads, `watch_load` for watches,
//! `session_load` for sessions. The rest is arguments, paths, schedule, counts and reports. It uses `client` and the records of `proto`, and
//! nothing of the server.

#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

mod addresses;
mod args;
mod connection;
mod distribution;
mod error;
mod event_loop;
mod interrupt;
mod kept_tree;
mod layout;
mod outcome;
mod pauses;
mod prepare;
mod progress;
mod report;
mod schedule;
mod session_load;
mod stats;
mod steady_load;
mod usage;
mod watch_load;
mod window;
mod workload;

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

pub use args::Arguments;
use args::RunPlan;
use error::BenchError;
use layout::Layout;
use outcome::RunResult;
use workload::Workload;

use paddock_client::servers::Servers;
use paddock_client::session::SessionError;
use paddock_console as console;

/// The exit status for invalid arguments.
const INVALID_INVOCATION: u8 = 2;
/// The number of file descriptors needed in addition to the connections.
const FILES_BESIDES: u64 = 64;

/// Runs the benchmark and prints the result; errors go to standard error.
pub fn run(arguments: &Arguments) -> ExitCode {
    match run_all(arguments) {
        Ok((result, is_successful)) => console::finish(result, if is_successful { ExitCode::SUCCESS } else { ExitCode::FAILURE }),
        Err(error) => {
            console::error(&error);
            if matches!(error, BenchError::Argument { .. } | BenchError::Servers(_)) {
                ExitCode::from(INVALID_INVOCATION)
            } else {
                ExitCode::FAILURE
            }
        }
    }
}

/// The result as text, and whether all replies were in order.
fn run_all(arguments: &Arguments) -> Result<(String, bool), BenchError> {
    let plan = RunPlan::new(arguments, arguments.progress || io::stderr().is_terminal())?;
    for option in arguments.unused() {
        console::message(format_args!("paddock: warning: the workload {} does not use {option}", plan.workload));
    }
    let servers = addresses::without_dead(Servers::resolve(&arguments.servers()?)?);
    let other = arguments.compare.as_deref().map(Servers::resolve).transpose()?.map(addresses::without_dead);
    allow_files(plan.connections as u64 + FILES_BESIDES)?;
    interrupt::watch().map_err(error::system("cannot install the signal handlers"))?;
    let Some(other) = other else {
        let outcome = run_once(&servers, &plan)?;
        let result = if arguments.json {
            format!("{:#}\n", report::to_json(&plan, &servers.text, &outcome))
        } else {
            format!("{}\n{}", report::headline(&plan, &servers.text), report::table(&outcome))
        };
        return Ok((result, is_successful(&plan, &outcome)));
    };
    let targets = [&servers, &other];
    let (outcomes, rounds) = run_in_turns(targets, &plan, arguments.rounds)?;
    let names = targets.map(|target| target.text.as_str());
    let outcomes = [&outcomes[0], &outcomes[1]];
    let result = if arguments.json {
        format!("{:#}\n", report::compare_json(&plan, names, outcomes, rounds))
    } else {
        format!("{}\n{}", report::headline(&plan, "two targets alternately"), report::compare_table(names, outcomes, rounds))
    };
    Ok((result, outcomes.into_iter().all(|outcome| is_successful(&plan, outcome))))
}

fn is_successful(plan: &RunPlan, outcome: &RunResult) -> bool {
    if plan.workload == Workload::Fill {
        return outcome.stats.disorder == 0 && outcome.stats.failures() == 0 && !interrupt::requested();
    }
    outcome.stats.disorder == 0 && outcome.stats.operations() > 0
}

/// Runs A, B, A, B and so on. After an interrupt, only complete rounds count.
fn run_in_turns(targets: [&Servers; 2], plan: &RunPlan, rounds: u32) -> Result<([RunResult; 2], u32), BenchError> {
    let mut sums = [RunResult::default(), RunResult::default()];
    for round in 1..=rounds {
        let mut pair = Vec::new();
        for (name, target) in ["A", "B"].iter().zip(targets) {
            if plan.progress {
                console::message(format_args!("round {round} of {rounds}, {name}: {}", target.text));
            }
            match run_once(target, plan) {
                Err(BenchError::Interrupted) if round > 1 => return Ok((sums, round - 1)),
                outcome => pair.push(outcome?),
            }
            if interrupt::requested() && round > 1 {
                return Ok((sums, round - 1));
            }
        }
        for (sum, outcome) in sums.iter_mut().zip(&pair) {
            sum.merge(outcome);
        }
    }
    Ok((sums, rounds))
}

/// Creates the znodes, puts load on the servers, and deletes the znodes in any case, unless they are a kept tree.
fn run_once(servers: &Servers, plan: &RunPlan) -> Result<RunResult, BenchError> {
    if plan.workload == Workload::Sessions {
        // Open one session first, so that a general error is reported before thousands of sessions are attempted.
        prepare::open(servers, plan)?.close()?;
        return started(session_load::run(servers, plan)?);
    }
    if let Some(path) = &plan.tree {
        return started(steady_load::run(servers, plan, &prepare::open_tree(servers, plan, path)?)?);
    }
    let layout = Layout::new(&servers.chroot, plan);
    let created = match prepare::create_root(servers, plan, &layout) {
        // After a connection loss, the root may exist and need cleanup. Any other error means that it was not created.
        Err(error) if !matches!(error, SessionError::ConnectionLost { .. }) => return Err(error.into()),
        created => created.map_err(BenchError::from),
    };
    let outcome = created.and_then(|session| prepare::create_all(session, plan, &layout)).and_then(|()| match plan.workload {
        Workload::Watch => watch_load::run(servers, plan, &layout),
        _ => steady_load::run(servers, plan, &layout),
    });
    if let Err(error) = prepare::remove(servers, plan, &layout.root) {
        console::message(format_args!(
            "paddock: cleanup failed and {} is left behind: {error}. Remove it with `paddock cli deleteall`",
            layout.root
        ));
    }
    started(outcome?)
}

fn started(outcome: RunResult) -> Result<RunResult, BenchError> {
    if outcome.used.is_none() && interrupt::requested() { Err(BenchError::Interrupted) } else { Ok(outcome) }
}

/// Raises this process's limit on open files as far as needed and allowed.
fn allow_files(needed: u64) -> Result<(), BenchError> {
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_none_or(|current| current >= needed) {
        return Ok(());
    }
    let raised = Rlimit { current: limit.maximum.map_or(Some(needed), |maximum| Some(maximum.min(needed))), maximum: limit.maximum };
    if limit.maximum.is_some_and(|maximum| maximum < needed) {
        return Err(BenchError::Argument {
            what: "--connections".to_owned(),
            why: format!("{needed} open files are needed and the limit is {}: see ulimit -n", limit.maximum.unwrap_or(0)),
        });
    }
    setrlimit(Resource::Nofile, raised).map_err(|error| error::system("cannot raise the open file limit")(error.into()))
}
