//! The ways in which applications get the agent's data: HTTP, DNS, rendered templates and the local copy. This module starts their threads.

mod copy;
pub(crate) mod dns;
mod file_holders;
pub(crate) mod file_mode;
pub(crate) mod http;
pub(crate) mod render;
pub(crate) mod stale_files;

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use crate::agent::Agent;
use crate::config::Config;
use crate::config::output::LocalCopy;
use crate::output::copy::Store;
use crate::session::mirror::Mirror;

/// Starts the DNS server, the template renderers and the mirroring of znodes to local files, where configured. Returns the threads to wait
/// for at shutdown.
pub(crate) fn start(agent: &Arc<Agent>) -> Result<Vec<JoinHandle<()>>, String> {
    let config = &agent.config;
    let outputs = &agent.config.outputs;
    if let Some(settings) = &outputs.dns {
        dns::server::start(agent, settings).map_err(|error| cannot_listen(config, settings.listen, &error))?;
    }
    if outputs.renders.is_empty() && outputs.copy.is_none() {
        return Ok(Vec::new());
    }
    let mirror = Mirror::start(config.ensemble.clone())?;
    let woken = Arc::clone(&mirror);
    agent.on_change(Box::new(move || woken.wake()));
    let builder = |name: &str| thread::Builder::new().name(name.to_owned());
    let mut threads = Vec::new();
    if let Some(settings) = &outputs.copy {
        let agent = Arc::clone(agent);
        let mirror = Arc::clone(&mirror);
        let store = open_store(config, settings)?;
        threads.push(builder("copy").spawn(move || store.run(&agent, &mirror)));
    }
    for index in 0..outputs.renders.len() {
        let agent = Arc::clone(agent);
        let mirror = Arc::clone(&mirror);
        threads.push(builder("render").spawn(move || render::run(&agent, &mirror, &agent.config.outputs.renders[index])));
    }
    threads.into_iter().collect::<Result<_, _>>().map_err(|error| format!("cannot start a thread: {error}"))
}

/// Checks that the new configuration's DNS port and its directory for mirrored znodes are usable, while a reload can still be cancelled.
pub(crate) fn check_reload(old: &Config, new: &Config) -> Result<(), String> {
    if let Some(listen) = new.outputs.dns.as_ref().map(|dns| dns.listen) {
        let is_own = old.outputs.dns.as_ref().is_some_and(|dns| dns.listen.port() == listen.port());
        let trial = SocketAddr::new(listen.ip(), if is_own { 0 } else { listen.port() });
        UdpSocket::bind(trial).and_then(|_| TcpListener::bind(trial)).map_err(|error| cannot_listen(new, listen, &error))?;
    }
    new.outputs.copy.iter().try_for_each(|settings| open_store(new, settings).map(drop))
}

fn cannot_listen(config: &Config, listen: SocketAddr, error: &io::Error) -> String {
    config.error("dns", &format!("cannot listen on {listen}: {error}; free the port or choose another in dns.listen"))
}

fn open_store(config: &Config, settings: &LocalCopy) -> Result<Store, String> {
    let dir = config.dir.join("copy");
    Store::open(&dir, settings).map_err(|error| config.error("dir", &format!("cannot use {}: {error}", dir.display())))
}
