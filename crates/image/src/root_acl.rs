//! Sets the root ACL of a new tree for the users in `ZOO_SERVER_USERS`, as Bitnami's image does when server 1 first starts.
//!
//! For a standalone server, a temporary private server sets the ACLs before the client port opens. An ensemble member cannot write without
//! a quorum, so a second process waits for one. A marker file stays in the data directory until the ACLs are set.

use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use paddock_client::sasl_args::SaslArguments;
use paddock_client::servers::{DEFAULT_PORT, Host};
use paddock_client::session::{ANY_VERSION, Options, Session, SessionError};
use paddock_client::transport::Transport;
use paddock_console::guarded;
use paddock_proto::error_code::ErrorCode;
use paddock_proto::records::data::{Acl, Id};
use rustix::process::{Pid, Signal, getppid, kill_process};

use crate::bitnami::SASL_PROVIDER;
use crate::plan::Plan;
use crate::translation::Demand;
use crate::{Stop, files, say};

const DUE_NAME: &str = "paddock.root-acl-due";
const PATHS: [&str; 3] = ["/zookeeper/quota", "/zookeeper", "/"];
/// The permissions `cdrwa`.
const ALL: i32 = 31;
const PAUSE: Duration = Duration::from_millis(100);
/// The number of failed attempts between two log messages.
const QUIET_ATTEMPTS: u32 = 600;

fn marker(plan: &Plan) -> PathBuf {
    plan.dirs.data.join(DUE_NAME)
}

/// Whether the ACLs have yet to be set.
pub(crate) fn is_due(plan: &Plan) -> bool {
    !plan.translation.owners.is_empty() && marker(plan).exists()
}

/// Writes the marker file if the tree is new, and sets the ACLs immediately if the server is standalone.
pub(crate) fn prepare(plan: &Plan, program: &Path) -> Result<(), Stop> {
    if !plan.translation.owners.is_empty() && !plan.dirs.hold_data() {
        files::write(&marker(plan), "", 0o666)?;
    }
    let is_member = Demand::Members.is_met(&plan.values) || plan.values.get("standaloneEnabled").is_some_and(|value| value == "false");
    if !is_due(plan) || is_member {
        return Ok(());
    }
    set_in_private(plan, program).map_err(|why| Stop::data(format!("cannot restrict the root ACL to ZOO_SERVER_USERS: {why}")))
}

fn set_in_private(plan: &Plan, program: &Path) -> Result<(), Box<dyn std::error::Error>> {
    let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
    let flags = format!("-Dzookeeper.authProvider.1={SASL_PROVIDER}");
    let file = plan.dirs.data.join("paddock-root-acl.cfg");
    let data = plan.dirs.data.display();
    let log = plan.dirs.log.display();
    guarded::write(
        &file,
        format!("dataDir={data}\ndataLogDir={log}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n"),
    )?;
    let mut command = Command::new(program);
    command.arg("server").arg(&file).env_clear().env("JVMFLAGS", flags).env("RUST_LOG", "error");
    command.envs(std::env::vars_os().filter(|(name, _)| name == "PADDOCK_LOG_FORMAT"));
    let mut server = command.stdin(Stdio::null()).spawn()?;
    let host = Host { name: Ipv4Addr::LOCALHOST.to_string(), port };
    let mut session = None;
    while session.is_none() && server.try_wait()?.is_none() {
        thread::sleep(PAUSE);
        session = Session::open(std::slice::from_ref(&host), Options::default()).ok();
    }
    let result = session
        .map_or_else(|| Err("the temporary server that sets the ACL exited during startup".to_owned()), |session| set(plan, session));
    if server.try_wait()?.is_none() {
        kill_process(Pid::from_child(&server), Signal::TERM)?;
        server.wait()?;
    }
    guarded::remove_file(file)?;
    Ok(result?)
}

/// Waits until the parent process, which is the server, accepts clients, and then sets the ACLs.
pub(crate) fn set_when_served(plan: &Plan) {
    let port = plan.values.get("clientPort").and_then(|port| port.parse().ok()).unwrap_or(DEFAULT_PORT);
    let host = plan.values.get("clientPortAddress").map_or_else(|| Host::loopback(port), |name| Host { name: name.clone(), port });
    let parent = getppid();
    for attempt in (1..).take_while(|_| getppid() == parent) {
        // Alternate between anonymous and SASL sessions: the server may require SASL, but a mounted JAAS file may lack this user.
        let owner = plan.translation.owners.first().filter(|_| attempt % 2 == 0).cloned();
        let (sasl_user, sasl_password) = owner.unzip();
        let open = |transport| {
            Session::open(std::slice::from_ref(&host), Options { transport, ..Options::default() }).map_err(|error| error.to_string())
        };
        let login = SaslArguments { sasl_user, sasl_password, ..SaslArguments::default() };
        match login.add_to(Transport::default()).and_then(open).and_then(|session| set(plan, session)) {
            Ok(()) => return,
            Err(why) if attempt % QUIET_ATTEMPTS == 0 => {
                say(format_args!("the root ACL is not yet restricted to ZOO_SERVER_USERS; retrying: {why}"))
            }
            Err(_) => {}
        }
        thread::sleep(PAUSE);
    }
}

/// Sets only ACLs that were never changed, because server 1 may have been wiped and have rejoined an existing ensemble.
fn set(plan: &Plan, mut session: Session) -> Result<(), String> {
    let entry = |(user, _): &(String, String)| Acl { perms: ALL, id: Id { scheme: Some("sasl".into()), id: Some(user.clone().into()) } };
    let acl: Vec<_> = plan.translation.owners.iter().map(entry).collect();
    for path in PATHS {
        let is_untouched = match session.exists(path, false) {
            Ok(stat) => stat.is_some_and(|stat| stat.aversion <= 0),
            Err(SessionError::Refused { code: ErrorCode::NO_AUTH, .. }) => false,
            Err(error) => return Err(error.to_string()),
        };
        if is_untouched {
            session.set_acl(path, &acl, ANY_VERSION).map_err(|error| error.to_string())?;
            say(format_args!("restricted the ACL of {path} to the users in ZOO_SERVER_USERS"));
        }
    }
    // Ignore errors, because the session then simply expires.
    let _ = session.close();
    guarded::remove_file(marker(plan)).map_err(|error| format!("cannot remove {DUE_NAME}: {error}"))
}
