//! The agent's main thread starts the other threads, handles signals, and reports to systemd. It also starts a watchdog process, the
//! *guard*, for each service that this host can be master of.
//!
//! On SIGTERM, the agent demotes its services, so that other hosts can take over. On SIGUSR2, the agent exits without demoting them, so
//! that a restarted agent can resume the ZooKeeper session and avoid a failover. SIGHUP works like SIGUSR2, but replaces the process with a
//! new agent.

mod health_check;
mod link;
pub(crate) mod validation;

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::CommandExt;
use std::process::Child;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use paddock_console::{guarded, identity, systemd};
use paddock_http::{HttpThread, Options, Reply, Request};
use paddock_tls::watcher::{self, StoreNotice};
use procfs::process::Process;
use rustix::process::{Pid, WaitOptions, waitpid};
use tokio::signal::unix::{SignalKind, signal};

use crate::agent::file_lease::FileLease;
use crate::agent::health::ServiceHealth;
use crate::agent::{Agent, answers};
use crate::config::role::Role;
use crate::config::{Config, addresses};
use crate::failure::Failure;
use crate::output;
use crate::output::http;
use crate::output::stale_files::{self, StaleFile};
use crate::records::Condition;
use crate::role::guard;
use crate::role::{Candidacy, worker};
use crate::service;
use crate::service::database::Database;
use crate::session::saved::saved_ticket;
use crate::system::clock::Moment;
use crate::system::log::{log, warn};
use crate::system::slot::SharedFile;
use crate::system::{environment, listen, process};

/// How long to wait for a quorum before reporting readiness to systemd anyway, so that an ensemble outage does not block the boot.
const READY_WAIT: Duration = Duration::from_secs(10);
/// How long a restarted agent delays HTTP requests while it waits for its first lease renewal. This hides the restart from load balancers.
const RESUME_WAIT: Duration = Duration::from_millis(400);
const THREADS_WAIT: Duration = Duration::from_secs(2);
const DRAIN_MAX: Duration = Duration::from_secs(5);
const LEFTOVER_FILE: &str =
    "a rendered file could not be replaced or removed, and may still say that this host serves; its guard (watchdog process) keeps trying";
const TICK: Duration = Duration::from_secs(2);

enum Message {
    Changed,
    Stop,
    Restart,
    Reload,
    Refused(String),
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, String> {
    thread::Builder::new().name(name.to_owned()).spawn(work).map_err(|error| format!("cannot start a thread: {error}"))
}

fn wait_until(limit: Duration, is_done: &dyn Fn() -> bool) {
    let deadline = Moment::now() + limit;
    while !is_done() && Moment::now() < deadline {
        thread::sleep(Duration::from_millis(5));
    }
}

fn cannot_listen(config: &Config, error: &std::io::Error) -> String {
    config.error("listen", &format!("cannot listen on {}: {error}; free the port or choose another", config.listen))
}

/// Starts the threads that serve DNS, write local files, run checks, and manage each service's failover. Returns the threads to wait for
/// at shutdown.
fn start_parts(agent: &Arc<Agent>) -> Result<Vec<JoinHandle<()>>, String> {
    let mut threads = output::start(agent)?;
    for name in agent.config.serves.iter().filter(|(_, rules)| rules.check.is_some()).map(|(name, _)| name.clone()) {
        let own = Arc::clone(agent);
        threads
            .push(spawn("check", move || own.config.serves[&name].check.iter().for_each(|check| health_check::run(&own, &name, check)))?);
    }
    for (name, candidacy) in &agent.candidacies {
        let service = service::open(&candidacy.role, &agent.config.name, &agent.config.dir, &agent.config.run_dir)?;
        let own = Arc::clone(agent);
        let role = name.clone();
        threads.push(spawn("role", move || worker::run(&*own, &own.config, &own.candidacies[&role], service))?);
        let own = Arc::clone(agent);
        let role = name.clone();
        spawn("term file", move || own.candidacies[&role].keep_term_file(&*own))?;
    }
    Ok(threads)
}

/// This is only a warning, because an agent that refuses to restart after an upgrade would cause a failover.
fn warn_of_foreign_config(config: &Config) {
    for file in config.roles.values().filter_map(Role::defaults_file).chain([config.file.as_path()]) {
        if identity::is_protected()
            && let Ok(Some(user)) = guarded::controlling_user(file)
        {
            let file = file.display();
            warn(format_args!(
                "user {} can change {file}, and so run programs as root; let only root write the file and its directories",
                user.uid
            ));
        }
    }
}

/// `supervise` reports the problems.
fn log_renewal(notice: StoreNotice<'_>) {
    if let StoreNotice::Renewed(text) = notice {
        log(text);
    }
}

pub(crate) fn run(config: Config) -> Result<(), Failure> {
    reap_inherited();
    warn_of_foreign_config(&config);
    watcher::report_to(log_renewal);
    let run_dir = config.run_dir.clone();
    guarded::create_dir_all(&run_dir).map_err(|error| config.error("run_dir", &format!("cannot create {}: {error}", run_dir.display())))?;
    let saved = Arc::new(SharedFile::open(&run_dir.join("session"), 0o600)?);
    saved.file.try_lock().map_err(|_| format!("another agent uses {}; stop it, or give each agent its own dir", run_dir.display()))?;
    let port = listen::tcp(config.listen).map_err(|error| cannot_listen(&config, &error))?;
    environment::publish(&run_dir)?;
    let is_resumed = saved_ticket(&config).is_some();
    let http = HttpThread::start()?;
    let (sender, messages) = mpsc::channel();
    listen_for_signals(&http, &sender);
    let mut candidacies = BTreeMap::new();
    let mut guards = Vec::new();
    for role in config.roles.values().filter(|role| role.is_candidate()) {
        let candidacy = Candidacy::open(role, &config.dir, &run_dir, is_resumed)?;
        guards.push(guard::spawn(&config, &role.name, candidacy.guard_id)?);
        candidacies.insert(role.name.clone(), candidacy);
    }
    let (wake_sender, wake_receiver) = UnixDatagram::pair()?;
    wake_sender.set_nonblocking(true).and(wake_receiver.set_nonblocking(true))?;
    log(format_args!("agent {} on http://{}, Paddock {}", config.name, port.local_addr()?, env!("CARGO_PKG_VERSION")));
    let may_serve = SharedFile::open(&run_dir.join(answers::FILE), 0o644)?;
    let file_lease = FileLease::open(&config)?;
    let mut file_guard = stale_files::spawn_guard(&config, &file_lease)?;
    let health = ServiceHealth::open(&config, is_resumed)?;
    let agent = Arc::new(Agent::new(config, candidacies, may_serve, file_lease, health, wake_sender)?);
    agent.set_problem("writers", agent.config.missing_writers());
    let mut threads = start_parts(&agent)?;
    let for_link = Arc::clone(&agent);
    let for_http = Arc::clone(&agent);
    let changes = sender.clone();
    let ticket = Arc::clone(&saved);
    agent.on_change(Box::new(move || drop(changes.send(Message::Changed))));
    let link =
        spawn("session", move || drop(link::run(&for_link, &wake_receiver, &ticket).map_err(|why| sender.send(Message::Refused(why)))))?;
    wait_until(RESUME_WAIT, &|| !is_resumed || is_settled(&agent));
    let handler = move |request: Request| -> Reply { Box::pin(std::future::ready(http::respond(&for_http, &request))) };
    // Any `Host` header is accepted, because load balancers send the website's name in health checks.
    let options = Options { connections_max: 128, allowed_hosts: vec!["*".to_owned()], ..Options::default() };
    http.serve(port, options, Arc::new(handler))?;
    let last = supervise(&agent, &messages, &mut guards, &mut file_guard);
    agent.stop();
    threads.extend(agent.is_leaving().then_some(link));
    wait_until(THREADS_WAIT, &|| threads.iter().all(JoinHandle::is_finished));
    if agent.is_leaving() {
        agent.set_problem("file lease", agent.file_lease.end(threads.iter().all(JoinHandle::is_finished)).err());
    }
    match last {
        Message::Reload => Err(format!(
            "cannot restart the agent to reload its configuration: {}",
            process::own_program().args(std::env::args_os().skip(1)).exec()
        )
        .into()),
        Message::Refused(why) => Err(Failure::Invalid(why)),
        Message::Stop if agent.candidacies.values().any(Candidacy::is_guarded) => {
            Err("a service could not be demoted and may still be active; its guard (watchdog process) keeps trying to fence it"
                .to_owned()
                .into())
        }
        Message::Stop if agent.file_lease.has_leftover() => Err(LEFTOVER_FILE.to_owned().into()),
        _ => Ok(()),
    }
}

/// Whether a restarted agent knows enough to answer health checks.
fn is_settled(agent: &Agent) -> bool {
    agent.view().lease.is_some()
        && agent.candidacies.values().all(|candidacy| candidacy.state.lock().report.state != Condition::Starting)
        && (!agent.may_leave_service() || agent.roster().is_some())
}

/// Reaps the children that were started before a reload replaced this process with `exec`, so that they do not become zombies.
fn reap_inherited() {
    let children = Process::myself().and_then(|own| own.task_main_thread()?.children()).unwrap_or_default();
    for pid in children.into_iter().filter_map(|pid| Pid::from_raw(pid.cast_signed())) {
        let _ =
            spawn("reap", move || while waitpid(Some(pid), WaitOptions::empty()).is_err_and(|error| error == rustix::io::Errno::INTR) {});
    }
}

fn listen_for_signals(http: &HttpThread, sender: &mpsc::Sender<Message>) {
    let listen = |kind, message: fn() -> Message| {
        let sender = sender.clone();
        http.spawn(async move {
            let Ok(mut signals) = signal(kind) else { return };
            while signals.recv().await.is_some() && sender.send(message()).is_ok() {}
        });
    };
    listen(SignalKind::terminate(), || Message::Stop);
    listen(SignalKind::interrupt(), || Message::Stop);
    listen(SignalKind::user_defined2(), || Message::Restart);
    listen(SignalKind::hangup(), || Message::Reload);
    listen(SignalKind::child(), || Message::Changed);
}

/// Runs the main loop, which sends keep-alive messages to systemd and restarts any dead process in `guards`. Those processes stop the
/// services if the agent fails. Returns the message that makes the agent exit or reload.
fn supervise(agent: &Agent, messages: &mpsc::Receiver<Message>, guards: &mut [Child], file_guard: &mut Option<Child>) -> Message {
    let ready_at = Moment::now() + READY_WAIT;
    let mut respawn_at = Moment::now();
    let mut is_address_missing = true;
    agent.set_problem("address", addresses::unusable(&agent.config));
    addresses::missing_service(&agent.config).into_iter().for_each(warn);
    loop {
        if is_address_missing {
            let problem = addresses::missing_listener(&agent.config);
            is_address_missing = problem.is_some();
            agent.set_problem("listen", problem);
        }
        for ((name, candidacy), guard) in agent.candidacies.iter().zip(guards.iter_mut()) {
            if Moment::now() >= respawn_at && !matches!(guard.try_wait(), Ok(None)) {
                warn(format_args!("role {name}: the guard (watchdog process) has exited; restarting it"));
                agent.set_problem("guard", guard::spawn(&agent.config, name, candidacy.guard_id).map(|new| *guard = new).err());
                respawn_at = Moment::now() + TICK / 2;
            }
        }
        if Moment::now() >= respawn_at && file_guard.as_mut().is_some_and(|guard| !matches!(guard.try_wait(), Ok(None))) {
            warn("the guard (watchdog process) of the rendered files has exited; restarting it");
            agent.set_problem("file guard", stale_files::spawn_guard(&agent.config, &agent.file_lease).map(|new| *file_guard = new).err());
            respawn_at = Moment::now() + TICK / 2;
        }
        agent.set_problem("tls", validation::certificate_problems().reduce(|first, next| format!("{first}; {next}")));
        // `status_text` takes the other threads' locks. If a thread hangs while holding one, systemd's watchdog therefore fires.
        let ready = if agent.view().lease.is_some() || Moment::now() >= ready_at { "READY=1\n" } else { "" };
        let sent = systemd::notify(&format!("{ready}WATCHDOG=1\nSTATUS={}", status_text(agent)));
        agent.set_problem("systemd", sent.err().map(|error| format!("cannot notify: {error}; check NOTIFY_SOCKET")));
        match messages.recv_timeout(TICK).unwrap_or(Message::Changed) {
            Message::Changed => {}
            Message::Reload => match prepare_reload(agent) {
                Ok(()) => return Message::Reload,
                Err(why) => agent.set_problem("reload", Some(format!("the old configuration stays in effect: {why}"))),
            },
            Message::Stop => {
                let _ = systemd::notify("STOPPING=1");
                let drained_at = Moment::now() + drain_time(agent);
                leave(agent);
                wait_until(drained_at.remaining(), &|| !agent.view().is_fresh(Moment::now()));
                return Message::Stop;
            }
            last => return last,
        }
    }
}

/// How long a stopping agent fails its health checks before it applies `stale`. A load balancer needs that time to notice, and would
/// otherwise send requests to the fallback.
fn drain_time(agent: &Agent) -> Duration {
    let config = &agent.config;
    let has_stale_files = config.outputs.renders.iter().any(|render| StaleFile::of(config, render).is_some());
    if has_stale_files && !config.serves.is_empty() { DRAIN_MAX.min(config.ensemble.timeout / 3) } else { Duration::ZERO }
}

fn status_text(agent: &Agent) -> String {
    let roles = agent.candidacies.iter().map(|(name, candidacy)| format!("{name} {}", candidacy.state.lock().report.state.word()));
    let serves = agent
        .config
        .serves
        .iter()
        .map(|(name, serve)| format!("{name} {}", answers::in_service(agent, name, serve).map_or("off", |_| "on")));
    let link = answers::fresh(agent, &agent.view()).err().unwrap_or("connected".to_owned());
    [link].into_iter().chain(roles).chain(serves).chain(agent.problems().pop()).collect::<Vec<_>>().join("; ")
}

fn prepare_reload(agent: &Agent) -> Result<(), String> {
    let old = &agent.config;
    let new = validation::load(&agent.config.file)?;
    if agent.candidacies.values().any(|candidacy| candidacy.state.lock().report.state == Condition::Rebuilding) {
        return Err("a rebuild is running; reload after it has finished".to_owned());
    } else if new.listen != old.listen {
        let port = if new.listen.port() == old.listen.port() { 0 } else { new.listen.port() };
        TcpListener::bind((new.listen.ip(), port)).map_err(|error| cannot_listen(&new, &error))?;
    }
    output::check_reload(old, &new)?;
    try_servers(agent, &new)?;
    try_databases(agent, &new)?;
    log("reloading");
    if !new.continues(&old.identity()) || new.run_dir != old.run_dir {
        leave(agent);
    }
    Ok(())
}

/// Fails if the new configuration loses access to the ensemble. A fault that the current one shares does not block a reload.
fn try_servers(agent: &Agent, new: &Config) -> Result<(), String> {
    match validation::ask_servers(new)? {
        Err(why) if agent.view().is_fresh(Moment::now()) => Err(new.error("servers", &why.to_string())),
        Ok(denials) if denials.role.is_some() || denials.host.is_some() => {
            let _ = systemd::notify("WATCHDOG=1");
            let old = validation::ask_servers(&agent.config).ok().and_then(Result::ok).unwrap_or_default();
            let lost = denials.role.filter(|_| old.role.is_none()).or(denials.host.filter(|_| old.host.is_none()));
            lost.map_or(Ok(()), |why| Err(new.error("auth_file", &why)))
        }
        _ => Ok(()),
    }
}

/// Fails if the new configuration cannot manage a database that the current one can. A role that has already failed is not tried, so that
/// a stopped database does not block a reload.
fn try_databases(agent: &Agent, new: &Config) -> Result<(), String> {
    for (name, role) in &new.roles {
        let is_working = agent.candidacies.get(name).is_some_and(|candidacy| candidacy.state.lock().report.state != Condition::Failed);
        if is_working && let Ok(mut database) = Database::new(role, &new.dir, &new.run_dir) {
            let _ = systemd::notify("WATCHDOG=1");
            database.try_configuration().map_err(|why| format!("role {name}: {why}; then reload again"))?;
        }
    }
    Ok(())
}

/// Steps down as master of all services. Waits until each service is demoted and, if a quorum is reachable, until the ensemble shows that
/// another host may take over.
fn leave(agent: &Agent) {
    let began = Moment::now();
    agent.leave();
    answers::save(agent);
    for candidacy in agent.candidacies.values() {
        wait_until(candidacy.role.hook_timeout + candidacy.role.timeout, &|| !candidacy.is_guarded());
        wait_until(candidacy.role.timeout, &|| candidacy.state.lock().machine.token().is_none() || !agent.view().is_fresh(Moment::now()));
    }
    // An idle standby's report changes only now, to say that its agent is shutting down. The master must see that change to tell this
    // stop from a host failure, and to keep the standby in sync during a restart.
    let is_in_sync = || agent.candidacies.values().any(|candidacy| candidacy.is_in_sync(&agent.config.name));
    wait_until((began + agent.config.ensemble.timeout / 6).remaining(), &|| !is_in_sync());
}
