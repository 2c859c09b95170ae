//! Keeps a rendered file with `stale = "fallback"` or `"remove"` from outliving the lease when no render thread runs: after a stop, a crash
//! or a boot, and while the agent is suspended.
//!
//! A watchdog process, the *file guard*, reads the lease from the run directory. The render thread saves the fallback in advance, so that
//! installing it needs neither the ensemble nor the configuration.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::time::Duration;

use paddock_console::{guarded, new_file};
use serde::{Deserialize, Serialize};

use crate::agent::file_lease::{FILE, FileLease, SavedFileLease, inherited_lease};
use crate::config::output::{Render, WhenStale};
use crate::config::{self, Config};
use crate::output::file_mode;
use crate::records::snapshot::Snapshot;
use crate::system::clock::Moment;
use crate::system::log::warn;
use crate::system::process::{Program, own_program, wait_readable};
use crate::system::slot::SharedFile;
use crate::system::trust;
use crate::template::HostFacts;
use crate::template::target::{RenderError, Target};

/// The copy of the guard's instructions in `dir`, for a boot with an invalid configuration.
const SAVED_JOB: &str = "stale-files";
/// The maximum sleep between deadline checks. Sleep timers stop while the machine is suspended, but the lease keeps running.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// The pause before the guard of an agent that has exited tries again to replace a file.
const RETRY_PAUSE: Duration = Duration::from_secs(3);

/// A rendered file that must be replaced or removed when the lease ends.
#[derive(Serialize, Deserialize)]
pub(crate) struct StaleFile {
    pub path: PathBuf,
    mode: Option<u32>,
    check: Option<Vec<String>>,
    reload: Option<Vec<String>>,
    timeout: Duration,
    /// Where the last successful rendering of the fallback is saved. `None` if the file is to be removed.
    fallback: Option<PathBuf>,
    /// Where the file's permissions are saved, if it has no `mode`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    mode_record: Option<PathBuf>,
}

impl StaleFile {
    /// Returns `None` for `stale = "keep"`.
    pub(crate) fn of(config: &Config, render: &Render) -> Option<Self> {
        let Target { path, mode, check, reload, timeout, .. } = render.target.clone();
        let mode_record = mode.is_none().then(|| file_mode::record(config, &render.target));
        // The name must not depend on how the path of the configuration file was written.
        let hash = crc32fast::hash(std::path::absolute(&path).as_ref().unwrap_or(&path).as_os_str().as_encoded_bytes());
        let saved = config.dir.join(format!("render-{hash:08x}.fallback"));
        let fallback = match render.when_stale {
            WhenStale::Keep => return None,
            WhenStale::Fallback(_) => Some(saved),
            WhenStale::Remove => None,
        };
        Some(Self { path, mode, check: check.map(|check| check.0), reload: reload.map(|reload| reload.0), timeout, fallback, mode_record })
    }

    /// Returns the target, which the caller is about to replace.
    fn target(&self) -> Target {
        let [check, reload] = [&self.check, &self.reload].map(|words| words.clone().map(Program));
        let new_mode = self.mode_record.as_deref().and_then(file_mode::saved);
        let target = Target { path: self.path.clone(), mode: self.mode, new_mode, check, reload, timeout: self.timeout };
        file_mode::note_fallback(&target, self.mode_record.as_deref().filter(|_| self.fallback.is_some()));
        target
    }

    pub(crate) fn save_fallback(&self, content: &[u8]) -> Result<(), String> {
        let Some(path) = self.fallback.as_ref().filter(|path| !guarded::read(path).is_ok_and(|old| old == content)) else { return Ok(()) };
        let written = guarded::create_dir_all(path.parent().unwrap_or(Path::new("."))).and_then(|()| new_file::write(path, content, 0o600));
        written.map_err(|error| format!("cannot write {}: {error}; make the agent's dir writable", path.display()))
    }

    /// Returns the saved fallback, or `None` if the file is to be removed.
    pub(crate) fn content(&self) -> Result<Option<Vec<u8>>, String> {
        let read = |path: &PathBuf| {
            guarded::read(path).map_err(|error| format!("cannot read the saved fallback {}: {error}; check its template", path.display()))
        };
        self.fallback.as_ref().map(read).transpose()
    }

    /// A file that has never been rendered cannot be outdated.
    fn may_exist(&self) -> bool {
        self.path.try_exists().unwrap_or(true)
    }

    /// Installs the saved fallback or removes the file, and runs `reload`. Returns whether the old content is gone, even if `reload` has
    /// failed, because the application may have been stopped first.
    pub(crate) fn apply(&self, cancelled: &dyn Fn() -> bool) -> bool {
        let result = self.content().map_err(RenderError::Data).and_then(|content| self.target().install(content.as_deref(), cancelled));
        match &result {
            Ok(false) => {}
            Ok(true) => warn(format_args!("render {}: applied the key stale, because the lease has ended", self.path.display())),
            Err(why @ RenderError::Reload(_)) => warn(format_args!(
                "render {}: applied the key stale, but {why}. If the application is running, it still uses the old file; reload it",
                self.path.display()
            )),
            Err(why) => warn(format_args!("render {}: cannot apply the key stale after the end of the lease: {why}", self.path.display())),
        }
        matches!(result, Ok(_) | Err(RenderError::Reload(_))) || !self.may_exist()
    }

    /// Replaces or removes the file during a boot. `check` is skipped, because it may need the network, and a failure would keep the file.
    fn reset(&self, content: Result<Option<Vec<u8>>, String>) -> Result<(), String> {
        let target = Target { check: None, ..self.target() };
        match content.and_then(|content| target.replace(content.as_deref(), &|| false).map_err(|error| error.to_string())) {
            Err(why) if self.may_exist() => Err(format!("{}: {why}", self.path.display())),
            _ => Ok(()),
        }
    }
}

/// The file guard's instructions. They are passed on standard input, because the configuration may change after the agent has loaded it.
#[derive(Serialize, Deserialize)]
struct GuardedFiles {
    guard: u32,
    lease_file: PathBuf,
    /// How long a running agent has to apply `stale` itself.
    grace: Duration,
    files: Vec<StaleFile>,
}

/// Starts the file guard, unless no file needs one.
pub(crate) fn spawn_guard(config: &Config, lease: &FileLease) -> Result<Option<Child>, String> {
    let files: Vec<_> = config.outputs.renders.iter().filter_map(|render| StaleFile::of(config, render)).collect();
    let saved = config.dir.join(SAVED_JOB);
    if files.is_empty() {
        let _ = guarded::remove_file(&saved);
        return Ok(None);
    }
    let job = GuardedFiles { guard: lease.guard, lease_file: config.run_dir.join(FILE), grace: config.ensemble.timeout / 12, files };
    let start = || -> io::Result<Child> {
        let line = serde_json::to_string(&job)? + "\n";
        if let Err(error) = guarded::create_dir_all(&config.dir).and_then(|()| new_file::write(&saved, line.as_bytes(), 0o600)) {
            warn(format_args!("cannot write {}: {error}; make the agent's dir writable", saved.display()));
        }
        let mut child = own_program().args(["agent", "file-guard"]).stdin(Stdio::piped()).stdout(Stdio::null()).process_group(0).spawn()?;
        child.stdin.as_mut().expect("piped").write_all(line.as_bytes())?;
        Ok(child)
    };
    start().map(Some).map_err(|error| format!("cannot start the guard (watchdog process) of the rendered files: {error}"))
}

/// Runs the file guard. The end of standard input means that the agent has exited.
pub(crate) fn run_guard() -> Result<(), String> {
    let line = io::stdin().lines().next().and_then(Result::ok).unwrap_or_default();
    let job: GuardedFiles = serde_json::from_str(&line).map_err(|_| "this command is internal; only the agent starts a guard")?;
    job.watch(&|| wait_readable(&[&io::stdin()], Duration::ZERO));
    Ok(())
}

impl GuardedFiles {
    fn watch(&self, is_orphan: &dyn Fn() -> bool) {
        let opened = guarded::open(&self.lease_file).ok();
        let began = Moment::now();
        let mut lease = SavedFileLease { guard: self.guard, until: Some(began) };
        let mut applied = None;
        loop {
            // Read the lease last. Otherwise a pause in between could make a renewed lease look expired.
            let is_orphan = is_orphan();
            let now = Moment::now();
            // If the run directory is deleted right after a stop, only the open file shows that the agent has ended the lease.
            lease = opened.as_ref().and_then(SharedFile::read_opened).unwrap_or(lease);
            lease = SharedFile::read(&self.lease_file).unwrap_or(lease);
            let Some(until) = lease.until.filter(|_| lease.guard == self.guard) else { return };
            let due = until.max(began) + self.grace;
            if now < due {
                std::thread::sleep(due.since(now).min(SLEEP_MAX));
            } else if is_orphan {
                if self.apply(true) {
                    return;
                }
                std::thread::sleep(RETRY_PAUSE);
            } else if applied.replace(until) != Some(until) {
                self.apply(false);
            } else {
                wait_readable(&[&io::stdin()], self.grace.min(SLEEP_MAX));
            }
        }
    }

    fn is_renewed(&self) -> bool {
        SharedFile::read::<SavedFileLease>(&self.lease_file).is_some_and(|lease| lease.until > Some(Moment::now()))
    }

    /// Returns whether no file has kept its old content.
    fn apply(&self, is_orphan: bool) -> bool {
        let is_renewed = || self.is_renewed();
        // If a running agent has replaced the file, it also runs `reload`.
        let is_due = |file: &&StaleFile| is_orphan || !file.content().is_ok_and(|content| content == guarded::read(&file.path).ok());
        std::thread::scope(|scope| {
            let threads: Vec<_> = self.files.iter().filter(is_due).map(|file| scope.spawn(|| file.apply(&is_renewed))).collect();
            threads.into_iter().all(|thread| thread.join().unwrap_or(false))
        })
    }
}

/// Implements `paddock agent reset-files`. The application may be waiting to start after this command, so a `reload` command could block.
/// It is left to the agent.
pub(crate) fn reset(config: &Config) -> Result<String, String> {
    if Moment::now() < inherited_lease(config) {
        return Ok("the agent has a lease, so no file was changed".to_owned());
    }
    let mut errors = Vec::new();
    for render in &config.outputs.renders {
        let Some(file) = StaleFile::of(config, render) else { continue };
        let content = file.content().or_else(|why| without_data(config, render).map(Some).ok_or(why));
        errors.extend(file.reset(content).err());
    }
    if errors.is_empty() { Ok(String::new()) } else { Err(errors.join("\n")) }
}

/// Like [`reset`], for the files of the last agent that ran. `file` is invalid, so no agent will start and reset them.
pub(crate) fn reset_saved(file: &Path) {
    let Ok((bytes, None)) = trust::read(&config::dir_despite_errors(file).join(SAVED_JOB)) else { return };
    let Ok(job) = serde_json::from_slice::<GuardedFiles>(&bytes) else { return };
    for file in job.files.iter().filter(|_| !job.is_renewed()) {
        if let Err(why) = file.reset(file.content()) {
            paddock_console::message(format_args!("paddock agent: {why}"));
        }
    }
}

fn without_data(config: &Config, render: &Render) -> Option<Vec<u8>> {
    let WhenStale::Fallback(template) = &render.when_stale else { return None };
    let host_facts = HostFacts { host: config.name.clone(), site: config.site.clone(), root: config.root.clone() };
    template.render(&host_facts, &mut Snapshot::default(), Some(Arc::default()), true, &|_, _, _| Vec::new()).0.ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::golden_tests::assert_json_file;

    #[test]
    fn an_ended_lease_is_not_enforced_after_its_file_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("site.conf");
        std::fs::write(&path, "written by the operator").unwrap();
        let file =
            StaleFile { path: path.clone(), mode: None, check: None, reload: None, timeout: SLEEP_MAX, fallback: None, mode_record: None };
        let job = GuardedFiles { guard: 1, lease_file: dir.path().join(FILE), grace: Duration::ZERO, files: vec![file] };
        let lease_file = SharedFile::open(&job.lease_file, 0o600).unwrap();
        lease_file.write(&SavedFileLease { guard: 1, until: Some(Moment::now() + Duration::from_secs(15)) }).unwrap();
        // The agent stops after the guard's first round.
        let has_begun = std::cell::Cell::new(false);
        job.watch(&|| {
            let has_stopped = has_begun.replace(true);
            if has_stopped {
                lease_file.write(&SavedFileLease { guard: 1, until: None }).unwrap();
                let _ = std::fs::remove_file(&job.lease_file);
            }
            has_stopped
        });
        assert!(path.exists());
    }

    #[test]
    fn the_instructions_of_the_guard_keep_their_bytes() {
        let timeout = Duration::from_secs(30);
        let removed = StaleFile { path: "/a".into(), mode: None, check: None, reload: None, timeout, fallback: None, mode_record: None };
        let replaced = StaleFile {
            path: "/b".into(),
            mode: Some(0o640),
            check: Some(vec!["check".to_owned(), "{}".to_owned()]),
            reload: Some(vec!["reload".to_owned()]),
            timeout,
            fallback: Some("/b.fallback".into()),
            mode_record: None,
        };
        let grace = Duration::from_millis(500);
        assert_json_file(
            "stale-files",
            &GuardedFiles { guard: 7, lease_file: "/run/file-lease".into(), grace, files: vec![removed, replaced] },
        );
    }
}
