//! `paddock render`: renders one template from znodes, without a running agent.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use serde_json::json;

use super::connection::{Connection, Exit, FAILED, USAGE, print};
use super::signals;
use crate::config::output::{Render, WhenStale};
use crate::config::read_text;
use crate::output::file_mode::FileMode;
use crate::output::render::Renderer;
use crate::records::names;
use crate::session::mirror::Mirror;
use crate::system::clock::parse_duration;
use crate::system::process::Program;
use crate::template::target::{RenderError, Target, parse_mode};
use crate::template::{HostFacts, Template};

const CHECK_FAILED: u8 = 3;
const RELOAD_FAILED: u8 = 4;
const WRITE_FAILED: u8 = 5;

/// Renders a template with roles and znodes, to standard output or into a file.
///
/// Exit codes: 0 written or unchanged, 1 data is missing, 2 bad arguments or template, 3 check failed, 4 reload failed,
/// 5 the file cannot be written.
#[derive(Args)]
pub struct Arguments {
    /// The template file, in Jinja syntax.
    template: PathBuf,
    /// The output file, which is overwritten. The result is then printed as a line of JSON.
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// A shell command that must accept the new file, $PADDOCK_FILE, before it replaces the old one.
    #[arg(long, value_name = "COMMAND", requires = "to")]
    check: Option<String>,
    /// A shell command to run after the file has changed.
    #[arg(long, value_name = "COMMAND", requires = "to")]
    reload: Option<String>,
    /// The output file's permissions. Defaults to those of the existing file, else 0600 if a znode is protected, else 0644.
    #[arg(long, requires = "to", value_parser = parse_mode)]
    mode: Option<u32>,
    /// The timeout for each check or reload command.
    #[arg(long, value_name = "TIME", default_value = "30s", requires = "to", value_parser = parse_duration)]
    timeout: Duration,
    /// Keeps the file up to date until stopped by a signal.
    #[arg(long, requires = "to")]
    watch: bool,
    /// The minimum time between two updates of the file.
    #[arg(long, value_name = "TIME", default_value = "1s", requires = "watch", value_parser = parse_duration)]
    interval: Duration,
    /// What to do with the file when no quorum is reachable. The default is keep; remove deletes the file.
    #[arg(long, requires = "watch", value_parser = WhenStale::WORDS)]
    stale: Option<String>,
    /// The template to render when no quorum is reachable.
    #[arg(long, value_name = "FILE", requires = "watch")]
    fallback: Option<PathBuf>,
    /// The value of `site` in the template.
    #[arg(long, value_parser = names::name)]
    site: Option<String>,
    /// The znode below which agents keep their roles.
    #[arg(long, value_name = "PATH", default_value = "/paddock", value_parser = names::znode)]
    root: String,
    #[command(flatten)]
    connection: Connection,
}

fn load(file: &Path) -> Result<Template, Exit> {
    Template::parse(&read_text(file).map_err(|why| (USAGE, why))?).map_err(|why| (USAGE, format!("{}: {why}", file.display())))
}

fn exit(file: &Path, failure: &RenderError) -> Exit {
    let code = match failure {
        RenderError::Data(_) => FAILED,
        RenderError::Check(_) => CHECK_FAILED,
        RenderError::Reload(_) => RELOAD_FAILED,
        RenderError::Write(_) => WRITE_FAILED,
    };
    (code, format!("{}: {failure}", file.display()))
}

fn line(file: &Path, result: &Result<bool, String>, is_stale: bool) -> String {
    let event = result.as_ref().map_or("failed", |is_updated| if *is_updated { "updated" } else { "unchanged" });
    format!("{}\n", json!({ "event": event, "file": file.display().to_string(), "stale": is_stale, "problem": result.as_ref().err() }))
}

impl Arguments {
    pub(crate) fn run(&self) -> Result<u8, Exit> {
        let template = load(&self.template)?;
        let ensemble = self.connection.ensemble()?;
        let timeout = ensemble.timeout;
        let subscription = Mirror::start(ensemble).map_err(|why| (FAILED, why))?.subscribe();
        let host = rustix::system::uname().nodename().to_string_lossy().split('.').next().unwrap_or_default().to_owned();
        let mut renderer =
            Renderer::new(&subscription, None, HostFacts { host, site: self.site.clone(), root: self.root.clone() }, timeout);
        let once = |renderer: &mut Renderer<'_>| renderer.once(&template).map_err(|failure| exit(&self.template, &failure));
        let Some(path) = &self.to else { return print(once(&mut renderer)?).map(|_| 0) };
        if path.canonicalize().is_ok_and(|path| self.template.canonicalize().ok() == Some(path)) {
            return Err((USAGE, "--to would overwrite the template itself; choose another file".to_owned()));
        }
        let [check, reload] = [&self.check, &self.reload].map(|line| line.as_deref().map(Program::shell));
        let target = Target { path: path.clone(), mode: self.mode, new_mode: None, check, reload, timeout: self.timeout };
        let stopping = || signals::stopping().map_err(|why| (FAILED, why));
        if !self.watch {
            let content = once(&mut renderer)?;
            let mut mode = FileMode::load(&target, None);
            let prepared = mode.prepare(&target, renderer.is_protected);
            mode.print_problem(&target, renderer.is_protected);
            let is_updated = prepared.install(Some(&content), &stopping()?).map_err(|failure| exit(path, &failure))?;
            return print(line(path, &Ok(is_updated), false)).map(|_| 0);
        }
        let when_stale = WhenStale::new(self.stale.as_deref(), &template, self.fallback.as_deref().map(load).transpose()?);
        let when_stale = when_stale.map_err(|why| (USAGE, format!("--stale {why}")))?;
        let mut last = None;
        renderer.keep_current(&Render { template, target, when_stale, interval: self.interval }, &stopping()?, &mut |result, is_stale| {
            let state = Some((result.clone().err(), is_stale));
            if result == Ok(true) || state != last {
                let _ = print(line(path, &result, is_stale));
            }
            last = state;
        });
        Ok(0)
    }
}
