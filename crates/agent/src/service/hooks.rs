//! Implements [`Service`] with the operator's own hook commands. Values are passed only in environment variables, never on a command line,
//! so that znode contents cannot inject shell code.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use super::{Call, Errant, Probe, Replication, Service};
use crate::config::role::Role;
use crate::records::lease::Lease;
use crate::records::position::Position;
use crate::records::reason::{Reason, ReasonCode};
use crate::system::log::foreign;
use crate::system::process::{Output, Program, Running};

const NO_REBUILD_HOOK: &str = "the role has no rebuild hook";
/// A shell wrapper that blocks a hook until the agent's watchdog process knows the hook's process group and can kill it. Without this, an
/// agent that was suspended just before starting `promote` could run the hook long after its lease expired.
const GATE: &str = r#"read -r _ && exec "$@" </dev/null"#;
/// The exit status with which the operator's `rejoin` command reports that this host has data that the master lacks.
const DIVERGED: i32 = 3;

pub(super) struct Hooks {
    pub role: Role,
    pub name: String,
    pub programs: BTreeMap<&'static str, Program>,
}

impl Hooks {
    fn command(&self, hook: &str, program: &Program, call: &Call<'_>) -> Command {
        let holder = call.term.and_then(|term| term.address.as_ref());
        let variables = [
            ("PADDOCK_HOOK", Some(hook.to_owned())),
            ("PADDOCK_ROLE", Some(self.role.name.clone())),
            ("PADDOCK_NAME", Some(self.name.clone())),
            ("PADDOCK_ADDRESS", self.role.address.as_ref().map(ToString::to_string)),
            ("PADDOCK_TOKEN", call.token.map(|token| token.to_string())),
            ("PADDOCK_TERM", call.term.map(|term| term.number.to_string())),
            ("PADDOCK_TERM_START", call.term.map(|term| term.start.as_str().to_owned())),
            ("PADDOCK_HOLDER", call.term.map(|term| term.host.clone())),
            ("PADDOCK_HOLDER_HOST", holder.map(|address| address.host.clone())),
            ("PADDOCK_HOLDER_PORT", holder.map(|address| address.port.to_string())),
        ];
        let mut command = Program::shell(GATE).command();
        command.arg(hook).args(&program.0).stdin(Stdio::piped()).envs(variables.map(|(key, value)| (key, value.unwrap_or_default())));
        command
    }

    /// Runs a hook and returns its output, or `None` if the hook is not configured.
    fn output(&self, hook: &str, call: &Call<'_>) -> Result<Option<Output>, String> {
        let Some(program) = self.programs.get(hook) else { return Ok(None) };
        let mut running = Running::start(&mut self.command(hook, program, call))?;
        running.is_check = matches!(hook, "check" | "position");
        (call.note_group)(Some(running.group.child().id()));
        if let Some(mut gate) = running.group.child().stdin.take().filter(|_| !(call.cancelled)()) {
            let _ = gate.write_all(b"\n");
        }
        let output = running.wait(if hook == "rebuild" { self.role.rebuild_timeout } else { self.role.hook_timeout }, call.cancelled);
        (call.note_group)(None);
        output.map(Some).map_err(|why| format!("hook {hook} {why}"))
    }

    fn run(&self, hook: &str, call: &Call<'_>) -> Result<Option<String>, String> {
        self.output(hook, call)?.map(Output::success).transpose().map_err(|why| format!("hook {hook} {why}"))
    }
}

impl Service for Hooks {
    fn probe(&mut self, call: &Call<'_>) -> Result<Probe, String> {
        self.run("check", call)?;
        let Some(text) = self.run("position", call)? else { return Ok(Probe::default()) };
        let mut words = text.split_whitespace();
        let position =
            Position::parse(words.next().ok_or("hook position printed nothing")?).map_err(|why| format!("hook position: {why}"))?;
        let lag = words.next().map(|word| word.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()));
        let lag = lag.map(|lag| lag.ok_or("hook position: its second word must be the lag in seconds")).transpose()?;
        Ok(Probe { position, replication: lag.map_or(Replication::Stopped, Replication::Lag), ..Probe::default() })
    }

    fn prepare(&mut self, call: &Call<'_>, _: bool) -> Result<Probe, String> {
        self.probe(call)
    }

    fn promote(&mut self, call: &Call<'_>, _: Lease, _: bool) -> Result<(), String> {
        self.run("promote", call).map(drop)
    }

    fn renew(&mut self, _: &Call<'_>, _: Lease, _: bool) -> Result<(), String> {
        Ok(())
    }

    fn demote(&mut self, call: &Call<'_>) -> Result<(), String> {
        self.run("demote", call).map(drop)
    }

    fn fence(&mut self, call: &Call<'_>) -> Result<(), String> {
        self.run(if self.programs.contains_key("fence") { "fence" } else { "demote" }, call).map(drop)
    }

    fn compares_positions(&self) -> bool {
        false
    }

    fn divergence(&mut self, call: &Call<'_>, _: &Probe) -> Result<Errant, String> {
        match self.output("rejoin", call)? {
            Some(output) if output.status.code() == Some(DIVERGED) => {
                let text = format!("only this host has: {}", foreign(output.stdout.trim()));
                Ok(Errant::diverged(match self.programs.contains_key("rebuild") {
                    true => Reason::other(text),
                    false => Reason::new(ReasonCode::NoRebuildHook, format!("{text}; {NO_REBUILD_HOOK}")),
                }))
            }
            Some(output) => output.success().map(|_| Errant::default()).map_err(|why| format!("hook rejoin {why}")),
            None => Ok(Errant::default()),
        }
    }

    fn follow(&mut self, call: &Call<'_>) -> Result<(), String> {
        self.run("follow", call).map(drop)
    }

    fn rebuild(&mut self, call: &Call<'_>) -> Result<(), String> {
        (call.progress)("running the rebuild hook");
        self.run("rebuild", call)?.map(drop).ok_or_else(|| NO_REBUILD_HOOK.to_owned())
    }
}
