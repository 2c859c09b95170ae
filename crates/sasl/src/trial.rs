//! Tests a server's Kerberos credentials against the KDC without starting the server, for `paddock config` and `paddock migrate check`.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use paddock_kerberos::ErrorKind;

use super::quorum::QuorumLogin;
use super::{Client, Error, Logins, Port, Server, Step};

/// The hosts of the `server.N` lines.
#[derive(Clone, Debug, Default)]
pub struct Hosts {
    /// This member's host, if its id is known.
    pub own: Option<String>,
    /// The other members' hosts.
    pub others: Vec<String>,
}

/// The result of one test step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The step succeeded.
    Works,
    /// The step could not be tested, and the server does not depend on it.
    Untried,
    /// Authentication fails for some peers, or for all peers until a KDC responds.
    Fails,
    /// This member cannot authenticate to any other member, and the failure is not temporary.
    CannotJoin,
}

/// The outcome of one step.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The severity.
    pub verdict: Verdict,
    /// One line for the operator.
    pub text: String,
}

/// Tests all JAAS sections in parallel, and waits at most `limit` for the results. Returns no findings if Kerberos is not used.
#[must_use]
pub fn run(logins: &Logins, hosts: &Hosts, limit: Duration) -> Vec<Finding> {
    let mut trials = Vec::new();
    if let Some(quorum) = logins.quorum.clone() {
        let hosts = hosts.clone();
        let if_late = if quorum.learner.is_some() { Verdict::Fails } else { Verdict::Untried };
        trials.push(("between servers", if_late, start(move |report| try_member(&quorum, &hosts, report))));
    }
    if let Some(clients) = logins.clients.as_ref().filter(|clients| clients.server.is_kerberos() && clients.may_ask_kdc) {
        let clients = Arc::clone(clients);
        trials.push(("for clients", Verdict::Untried, start(move |report| try_own_ticket(&clients.server, report))));
    }
    let deadline = Instant::now() + limit;
    let mut findings = Vec::new();
    for (subject, if_late, receiver) in trials {
        let mut add = |verdict, text: &str| findings.push(Finding { verdict, text: format!("Kerberos {subject}: {text}") });
        loop {
            match receiver.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(Finding { verdict, text }) => add(verdict, &text),
                Err(RecvTimeoutError::Timeout) => {
                    break add(if_late, &format!("the authentication test against the KDC did not finish within {} s", limit.as_secs()));
                }
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
    }
    findings
}

struct Report(Sender<Finding>);

impl Report {
    fn add(&self, verdict: Verdict, text: String) {
        // Sending fails after the time limit, because the receiver has been dropped.
        let _ = self.0.send(Finding { verdict, text });
    }
}

fn start(trial: impl FnOnce(&Report) + Send + 'static) -> mpsc::Receiver<Finding> {
    let (sender, receiver) = mpsc::channel();
    let report = Report(sender.clone());
    if let Err(error) = thread::Builder::new().name("kerberos-trial".into()).spawn(move || trial(&report)) {
        Report(sender).add(Verdict::Fails, format!("cannot start the authentication test: {error}"));
    }
    receiver
}

/// A server needs no KDC to accept tickets, so only a key mismatch counts as a failure.
fn try_own_ticket(server: &Server, report: &Report) {
    let Server::Kerberos(acceptor) = server else { return };
    match acceptor.try_own_ticket() {
        Ok(principal) => report.add(Verdict::Works, format!("the KDC's tickets for {principal} are accepted")),
        Err(error) if error.kind() == ErrorKind::KeyMismatch => report.add(Verdict::Fails, format!("new tickets will be refused: {error}")),
        Err(error) => report.add(Verdict::Untried, format!("the keytab could not be tested against the KDC: {error}")),
    }
}

fn try_member(quorum: &QuorumLogin, hosts: &Hosts, report: &Report) {
    let Some(learner) = quorum.learner.as_ref().filter(|learner| learner.is_kerberos()) else {
        return try_own_ticket(&quorum.server, report);
    };
    let worst = |error: &Error| if error.is_kdc_unreachable() || hosts.others.is_empty() { Verdict::Fails } else { Verdict::CannotJoin };
    if let Err(error) = learner.log_in() {
        return report.add(worst(&error), format!("this member cannot authenticate to the KDC: {error}"));
    }
    let failures: Vec<_> = hosts.others.iter().filter_map(|host| Some((host, learner.start(Port::Quorum, host).err()?))).collect();
    for (host, error) in &failures {
        let verdict = if failures.len() == hosts.others.len() { worst(error) } else { Verdict::Fails };
        report.add(verdict, format!("this member gets no ticket for {host}: {error}"));
    }
    if failures.is_empty() {
        report.add(Verdict::Works, "this member authenticates to the KDC, and gets a ticket for each of the other members".to_owned());
    }
    // If this member's `server.N` line has a wildcard address, the host name that the other members use for it is unknown.
    match hosts.own.as_ref().filter(|host| !host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())) {
        None => try_own_ticket(&quorum.server, report),
        Some(own) => match log_in_to_itself(quorum, learner, own, &hosts.others) {
            Ok(()) => report.add(Verdict::Works, "this server has a valid member principal, and accepts the KDC's tickets".to_owned()),
            Err(error) => report.add(Verdict::Fails, format!("this member cannot authenticate to itself: {error}")),
        },
    }
}

/// Runs both sides of the exchange locally. This shows whether the other members will accept this member's principal, and whether this
/// member will accept their tickets.
fn log_in_to_itself(quorum: &QuorumLogin, learner: &Client, own: &str, others: &[String]) -> Result<(), Error> {
    let (mut client, mut token) = learner.start(Port::Quorum, own)?;
    let mut server = quorum.server.start();
    loop {
        match server.step(&token)? {
            Step::Challenge(challenge) => token = client.step(Some(&challenge))?.unwrap_or_default(),
            Step::Done(user, _) => return quorum.authorize(&user, &[&[own.to_owned()], others].concat()),
        }
    }
}
