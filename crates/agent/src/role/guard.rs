//! The guard is a watchdog process for one managed service, such as a database. If the agent is killed or suspended while this host is
//! master, the guard demotes the service or fences it (stops it by force).
//!
//! The guard must work when nothing else does, so it never contacts the ensemble. It reads the lease from a file, which also lets a
//! restarted agent continue the same lease.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::thread::JoinHandle;
use std::time::Duration;

use paddock_console::guarded;
use serde_json::json;
use tracing::Level;

use crate::config::role::Role;
use crate::config::section::Section;
use crate::config::{self, Config};
use crate::records::lease::Lease;
use crate::service::guard_state::GuardState;
use crate::service::{self, Call, Service};
use crate::system::clock::Moment;
use crate::system::log::log_at;
use crate::system::process::{self, Output, POLL, own_program, wait_readable};
use crate::system::slot::SharedFile;
use crate::system::trust;

/// The file in the run directory that holds the configuration with which the agent last started.
const CONFIG_COPY: &str = "config";
/// The path of the copied configuration. Another user's file that names the same `run_dir` must not become the base of relative paths.
const CONFIG_ORIGIN: &str = "config-path";
/// The maximum sleep between deadline checks. Sleep timers stop while the machine is suspended, but the lease keeps running.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// Whether the agent has renewed or cleared `lease`. If the lease file is unreadable, `lease` must still be enforced.
fn is_superseded(path: &Path, lease: Lease) -> bool {
    GuardState::read_or_withdrawn(path).is_some_and(|newest| newest.is_none_or(|newest| newest.lease != lease))
}

fn fenced_path(run_dir: &Path, role: &str) -> PathBuf {
    run_dir.join(format!("{role}.fenced"))
}

/// Returns the `Lease::sent` time of the last lease whose expiry made the watchdog process stop the service by force.
pub(crate) fn fenced(run_dir: &Path, role: &str) -> Option<Moment> {
    SharedFile::read(&fenced_path(run_dir, role))
}

/// Whether a watchdog process has locked the lease file to demote or fence the service. That action would undo a concurrent promotion.
pub(crate) fn is_acting(lease_file: &SharedFile) -> bool {
    lease_file.file.try_lock().map(|()| lease_file.file.unlock()).is_err()
}

/// Starts the watchdog process that stops the role's service if the agent fails. The configuration is passed on standard input, because the
/// file may have changed since the agent loaded it.
pub(crate) fn spawn(config: &Config, role: &str, id: u32) -> Result<Child, String> {
    let failed = |error| format!("cannot start the guard (watchdog process) of role {role}: {error}");
    SharedFile::open(&config.run_dir.join(CONFIG_COPY), 0o600)?.write(&config.text)?;
    let origin = std::path::absolute(&config.file).map_err(failed)?;
    SharedFile::open(&config.run_dir.join(CONFIG_ORIGIN), 0o600)?.write(&origin.to_str())?;
    let mut command = own_program();
    command.args(["agent", "guard", role, &id.to_string(), "--config"]).arg(&config.file);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).process_group(0).spawn().map_err(failed)?;
    child.stdin.as_mut().expect("piped").write_all(format!("{}\n", json!(config.text)).as_bytes()).map_err(failed)?;
    Ok(child)
}

/// Runs the watchdog process, which stops a service when its lease as master expires. The watchdog treats the end of standard input as the
/// agent's exit.
pub(crate) fn run(file: &Path, role: &str, id: u32) -> Result<(), String> {
    let line = io::stdin().lines().next().and_then(Result::ok).unwrap_or_default();
    let text: String = serde_json::from_str(&line).map_err(|_| "this command is internal; only the agent starts a guard")?;
    let top = Section::parse(file, &text)?;
    let role = config::roles(&top)?.remove(role).ok_or("no such role")?;
    Guard::new(&top, role)?.watch(Some(id), &|| wait_readable(&[&io::stdin()], Duration::ZERO));
    Ok(())
}

/// Implements `paddock agent fence`, which stops each managed service when its lease expires, unless a new agent renews the lease first.
pub(crate) fn run_once(file: &Path) -> Result<(), String> {
    // Prefer the saved configuration, because an error in the current file may be the reason why the agent is down.
    let text = config::read_toml(file).unwrap_or_default();
    let run_dir = config::run_dir(&Section::recover(file, &text))?;
    let copy = run_dir.join(CONFIG_COPY);
    let (text, origin) = match SharedFile::read_with_author(&copy) {
        Some((_, Some(author))) => return Err(trust::restart_as(author, &copy)),
        Some((text, None)) => (text, SharedFile::read_with_author::<PathBuf>(&run_dir.join(CONFIG_ORIGIN))),
        None => match trust::restrict_to_author(file) {
            Some(author) => return Err(trust::restart_as(author, file)),
            None => (config::read_toml(file)?, None),
        },
    };
    let file = if let Some((origin, None)) = &origin { origin } else { file };
    let top = Section::parse(file, &text)?;
    std::thread::scope(|scope| {
        for role in config::roles(&top)?.into_values().filter(Role::is_candidate) {
            let mut guard = Guard::new(&top, role)?;
            scope.spawn(move || guard.watch(None, &|| true));
        }
        Ok(())
    })
}

struct Guard {
    role: Role,
    run_dir: PathBuf,
    service: Box<dyn Service>,
    /// The thread that runs `last_resort`, the operator's command for when fencing fails, and the expired lease for which it was started.
    escalation: Option<(Lease, JoinHandle<()>)>,
}

impl Guard {
    fn new(top: &Section<'_>, role: Role) -> Result<Self, String> {
        let run_dir = config::run_dir(top)?;
        Ok(Self { service: service::open(&role, &config::host_name(top)?, &run_dir, &run_dir)?, role, run_dir, escalation: None })
    }

    fn watch(&mut self, id: Option<u32>, is_orphan: &dyn Fn() -> bool) {
        let path = GuardState::path(&self.run_dir, &self.role.name);
        let opened = guarded::open(&path).ok();
        let began = Moment::now();
        let mut last = None;
        let mut demoted = None;
        let mut done = fenced(&self.run_dir, &self.role.name);
        let interval = SLEEP_MAX.min(self.role.timeout / 6);
        loop {
            // Check whether the agent has exited, and read the clock, before reading the lease file. Otherwise a pause in between could
            // make a renewed lease look expired.
            let is_orphan = is_orphan();
            let now = Moment::now();
            // If the run directory is deleted right after a stop, only the open file shows that the agent has cleared the lease.
            last = opened.as_ref().and_then(SharedFile::read_opened).unwrap_or(last);
            // A new agent may have created another file. If neither is readable, keep enforcing the last known lease.
            last = GuardState::read_or_withdrawn(&path).unwrap_or(last);
            let is_replaced = |guard_state: &GuardState| is_orphan && Some(guard_state.guard_id) != id && guard_state.lease.sent > began;
            let Some(guard_state) = last.filter(|guard_state| done != Some(guard_state.lease.sent) && !is_replaced(guard_state)) else {
                if is_orphan {
                    let _ = self.escalation.take().map(|(_, thread)| thread.join());
                    return;
                }
                wait_readable(&[&io::stdin()], interval);
                continue;
            };
            // A short grace period lets a running agent demote the service before this watchdog process intervenes.
            let lease = guard_state.lease;
            let grace = guard_state.lease.timeout / 48;
            let demote_at = lease.off_at() + grace;
            let fence_at = lease.fence_at() + grace;
            if now >= fence_at {
                if fenced(&self.run_dir, &self.role.name) == Some(lease.sent) || self.act(&guard_state, true) {
                    done = Some(lease.sent);
                } else {
                    std::thread::sleep(interval);
                }
            } else if now >= demote_at && !guard_state.is_demoting && demoted.replace(lease) != Some(lease) {
                self.act(&guard_state, false);
            } else {
                std::thread::sleep(if now < demote_at { demote_at.since(now).min(interval) } else { POLL });
            }
        }
    }

    /// Schedules `last_resort`, the operator's command for when fencing fails. It runs after 1/7 of the session timeout, unless the service
    /// is off or the lease is renewed by then. That is later than fencing should take (1/8 of the timeout), but before another host can be
    /// promoted. A separate thread is needed because fencing may hang.
    fn schedule_last_resort(&mut self, lease: Lease) {
        let is_new = self.escalation.as_ref().is_none_or(|(old, _)| *old != lease);
        let Some(program) = self.role.last_resort.clone().filter(|_| is_new) else { return };
        let run_dir = self.run_dir.clone();
        let role = self.role.name.clone();
        let limit = self.role.hook_timeout;
        let escalate = move || {
            std::thread::sleep(lease.timeout / 7);
            let path = GuardState::path(&run_dir, &role);
            let _lock = std::fs::File::open(&path).inspect(|file| drop(file.try_lock_shared()));
            if fenced(&run_dir, &role) != Some(lease.sent) && !is_superseded(&path, lease) {
                let result = process::run(program.command().env("PADDOCK_ROLE", &role), limit, &|| false).and_then(Output::success);
                log_at(
                    Level::ERROR,
                    format_args!(
                        "guard of role {role}: fence has not succeeded; last_resort {}",
                        result.err().as_deref().unwrap_or("has run")
                    ),
                );
            }
        };
        self.escalation = std::thread::Builder::new().spawn(escalate).ok().map(|thread| (lease, thread));
    }

    /// Demotes or fences the service, and returns whether that succeeded. Logs only afterwards, because a blocked log may be what stalled
    /// the agent.
    fn act(&mut self, guard_state: &GuardState, is_fence: bool) -> bool {
        let path = GuardState::path(&self.run_dir, &self.role.name);
        let _lock = std::fs::File::open(&path).inspect(|file| drop(file.try_lock_shared()));
        if is_superseded(&path, guard_state.lease) {
            return true;
        }
        guard_state.kill_hook();
        if is_fence {
            self.schedule_last_resort(guard_state.lease);
        }
        let is_late = || !is_fence && Moment::now() >= guard_state.lease.fence_at();
        let call = Call { token: Some(guard_state.token), cancelled: &is_late, ..Call::PLAIN };
        let result = if is_fence { self.service.fence(&call) } else { self.service.demote(&call) };
        if is_fence && result.is_ok() {
            let _ =
                SharedFile::open(&fenced_path(&self.run_dir, &self.role.name), 0o600).and_then(|slot| slot.write(&guard_state.lease.sent));
        }
        if is_fence {
            let outcome = result.as_ref().map_or_else(|why| format!("THE SERVICE MAY STILL BE ON: {why}"), |()| "fenced".to_owned());
            let level = if result.is_ok() { Level::WARN } else { Level::ERROR };
            log_at(level, format_args!("guard of role {}: the lease has ended; {outcome}", self.role.name));
        }
        result.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expired_lease_is_enforced_unless_it_was_renewed_or_cleared() {
        let lease = Lease { sent: Moment(0), timeout: Duration::from_secs(600) };
        let expired = GuardState { guard_id: 1, token: 1, lease, is_on: true, is_demoting: false, hook: None };
        let renewed = GuardState { lease: Lease { sent: Moment(1), ..lease }, ..expired };
        for (content, is_enforced) in [(Some(Some(expired)), true), (None, true), (Some(Some(renewed)), false), (Some(None), false)] {
            let dir = tempfile::tempdir().unwrap();
            let run_dir = dir.path();
            let table = format!("[hooks]\nfence = ['touch', '{}']", run_dir.join("off").display());
            let role = Role::parse("db", &Section::parse(Path::new("f"), &table).unwrap(), "/paddock", lease.timeout).unwrap();
            let service = service::open(&role, "a", run_dir, run_dir).unwrap();
            if let Some(content) = content {
                SharedFile::open(&GuardState::path(run_dir, "db"), 0o600).unwrap().write(&content).unwrap();
            }
            assert!(Guard { role, run_dir: run_dir.to_owned(), service, escalation: None }.act(&expired, true));
            assert_eq!([run_dir.join("off").exists(), fenced(run_dir, "db").is_some()], [is_enforced; 2], "{content:?}");
        }
    }

    /// The first attempt to fence the service fails, and leaves the lease file unreadable.
    #[test]
    fn the_last_known_lease_is_enforced_while_its_file_is_unreadable() {
        let dir = tempfile::tempdir().unwrap();
        let run_dir = dir.path();
        let script = format!("cd {}; [ -s db.lease ] && true >db.lease && exit 1; touch off", run_dir.display());
        let table = format!("[hooks]\nfence = ['sh', '-c', '{script}']");
        let role = Role::parse("db", &Section::parse(Path::new("f"), &table).unwrap(), "/paddock", Duration::from_secs(600)).unwrap();
        let service = service::open(&role, "a", run_dir, run_dir).unwrap();
        let lease = Lease { sent: Moment(0), timeout: Duration::from_secs(1) };
        let expired = GuardState { guard_id: 1, token: 1, lease, is_on: true, is_demoting: false, hook: None };
        SharedFile::open(&GuardState::path(run_dir, "db"), 0o600).unwrap().write(&expired).unwrap();
        Guard { role, run_dir: run_dir.to_owned(), service, escalation: None }.watch(Some(1), &|| true);
        assert!(GuardState::read(&GuardState::path(run_dir, "db")).is_none() && run_dir.join("off").exists());
    }

    #[test]
    fn a_cleared_lease_is_not_enforced_after_its_file_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let run_dir = dir.path();
        let table = format!("[hooks]\nfence = ['touch', '{}']", run_dir.join("off").display());
        let role = Role::parse("db", &Section::parse(Path::new("f"), &table).unwrap(), "/paddock", Duration::from_secs(1)).unwrap();
        let service = service::open(&role, "a", run_dir, run_dir).unwrap();
        let path = GuardState::path(run_dir, "db");
        let lease_file = SharedFile::open(&path, 0o600).unwrap();
        let lease = Lease { sent: Moment::now(), timeout: Duration::from_secs(20) };
        lease_file.write(&GuardState { guard_id: 1, token: 1, lease, is_on: true, is_demoting: false, hook: None }).unwrap();
        // The agent stops after the guard's first round.
        let has_begun = std::cell::Cell::new(false);
        let is_orphan = || {
            let has_stopped = has_begun.replace(true);
            if has_stopped {
                lease_file.write(&None::<GuardState>).unwrap();
                let _ = std::fs::remove_file(&path);
            }
            has_stopped
        };
        Guard { role, run_dir: run_dir.to_owned(), service, escalation: None }.watch(Some(1), &is_orphan);
        assert!(!run_dir.join("off").exists());
    }
}
