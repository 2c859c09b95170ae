//! Implements `paddock agent check`, which tries a configuration against the servers, this host and its databases.

use std::path::Path;

use paddock_client::session::SessionError;
use paddock_console::characters::is_unsafe;
use paddock_console::identity::User;

use crate::config::output::Render;
use crate::config::role::{Recipe, Role};
use crate::config::{Config, addresses};
use crate::daemon::validation::{ask_servers, certificate_problems, load};
use crate::ensemble::is_auth_failure;
use crate::output::file_mode::{self, FileMode};
use crate::output::render::Renderer;
use crate::records::advice;
use crate::service::database::Database;
use crate::session::access::Denials;
use crate::session::mirror::Mirror;
use crate::system::process::Program;
use crate::system::{environment, trust};
use crate::template::HostFacts;

const SHELL_ONLY: &str =
    "; the login works only in this shell, because the service does not get its HOME (for ~/.my.cnf), MYSQL_PWD or PATH";

/// Whether a running server has rejected the agent's certificate or login, or the agent has rejected the server's certificate.
fn is_refusal(error: &SessionError) -> bool {
    if matches!(error, SessionError::Sasl { .. }) { is_auth_failure(error) } else { error.is_access_denied() }
}

/// A failed trial login in the environment of the agent service.
pub(super) struct RefusedLogin {
    pub message: String,
    /// Whether the same login succeeds in this process's environment.
    pub works_in_shell: bool,
}

/// Returns the reason why the agent service cannot log in to a running database.
pub(super) fn refused_login(config: &Config, database: &Database) -> Option<RefusedLogin> {
    // The service runs as root, so another user's failure says nothing about it.
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let why = database.refused_login(&|command| environment::imitate_service(&config.run_dir, command))?;
    let works_in_shell = database.refused_login(&|_| ()).is_none();
    let remark = if works_in_shell { SHELL_ONLY } else { "" };
    Some(RefusedLogin { message: format!("the agent service cannot log in: {why}{remark}"), works_in_shell })
}

/// Fails if an untrusted user, such as the configuration's `author`, chooses the database client or its options.
pub(super) fn require_trusted_client(config: &Config, role: &Role, author: Option<User>) -> Result<(), String> {
    let options = || role.defaults_file().and_then(|file| Some(trust::explain(trust::author(file)?, file)));
    author.map(|author| trust::explain(author, &config.file)).or_else(options).map_or(Ok(()), Err)
}

/// Explains why a health check probably cannot be started.
fn check_problem(check: &Program) -> Option<String> {
    let program = check.leading_program()?;
    let name = program.0.first()?;
    if name.starts_with("http://") || name.starts_with("https://") {
        Some(format!("cannot become healthy: its check is a URL, not a command; write check = \"curl -fsS -o /dev/null {name}\""))
    } else if name.contains('/') && Path::new(name).is_relative() {
        Some(format!(
            "may not become healthy: its check {name:?} is relative to the agent's working directory, which is / under systemd; write \
             an absolute path"
        ))
    } else {
        let name = program.missing()?;
        Some(format!("cannot become healthy: its check {name:?} is not an executable file; install it or correct its path"))
    }
}

/// Returns a warning for each health check that cannot be started.
fn missing_checks(config: &Config) -> impl Iterator<Item = String> {
    config.serves.iter().filter_map(|(name, rules)| Some(format!("service {name} {}", check_problem(&rules.check.as_ref()?.program)?)))
}

/// Returns a warning for each template that fails, and for each file without `mode` that renders a protected znode.
fn render_warnings(config: &Config) -> Result<Vec<String>, String> {
    let mirror = Mirror::start(config.ensemble.clone())?;
    let warnings = |render: &Render| {
        let subscription = mirror.subscribe();
        let host_facts = HostFacts { host: config.name.clone(), site: config.site.clone(), root: config.root.clone() };
        let mut renderer = Renderer::new(&subscription, None, host_facts, config.ensemble.timeout);
        let failure = renderer.once(&render.template).err();
        let mode = FileMode::load(&render.target, Some(file_mode::record(config, &render.target)));
        // A new host may be set up before its znodes and roles exist. The running agent reports that.
        let is_early = renderer.lacks_holder() || (mode.is_new && renderer.lacks_znode());
        let effect = if config.serves.is_empty() { "" } else { ", and this host may leave service" };
        let failure = failure.filter(|_| !is_early).map(|why| format!("the template fails, so the file is not updated{effect}: {why}"));
        let private = "the file will get mode 0600, because it renders a protected znode; set mode if other users must read it";
        let is_private = mode.is_new && renderer.is_protected && render.target.mode.is_none();
        let access = mode.problem(&render.target, renderer.is_protected).or_else(|| is_private.then(|| private.to_owned()));
        let line = |text: String| format!("render {}: {}", render.target.path.display(), text.replace(is_unsafe, " "));
        failure.into_iter().chain(access).map(line).collect::<Vec<_>>()
    };
    Ok(config.outputs.renders.iter().flat_map(warnings).collect())
}

/// Names the defaults that can delay commits, move a role or take a standby out of service, although no key shows that.
fn notes(config: &Config) -> Vec<String> {
    let mut notes = Vec::new();
    for (name, role) in &config.roles {
        if role.is_lossless_by_default() {
            notes.push(format!("role {name}: each commit waits for the standby, unless you set lossless = false on both hosts"));
        } else if matches!(role.recipe, Recipe::Patroni { .. }) {
            let seconds = role.max_lag.as_secs_f64();
            notes.push(format!("role {name}: a standby is not readable while it lags more than {seconds} s (max_lag)"));
        }
    }
    let groups = config.serves.iter().filter(|(_, rules)| rules.same_site && rules.needs.len() > 1);
    notes.extend(groups.map(|(name, rules)| {
        format!("service {name}: if one of the roles {} moves to another site, the others follow it (same_site)", rules.needs.join(", "))
    }));
    notes
}

pub(super) fn run(file: &Path, author: Option<User>) -> Result<String, String> {
    let config = load(file)?;
    addresses::unusable(&config).map_or(Ok(()), Err)?;
    let mut text = format!("{} is valid", file.display());
    let answer = ask_servers(&config)?;
    let renders = if answer.is_ok() { render_warnings(&config)? } else { Vec::new() };
    text += &match answer {
        Ok(Denials { role: Some(why), .. }) => return Err(config.error("auth_file", &why)),
        Ok(Denials { host, .. }) => host.map(|why| format!("\nwarning: {why}")).unwrap_or_default(),
        Err(why) if is_refusal(&why) => return Err(config.error("servers", &why.to_string())),
        Err(why) => format!("; session_timeout was not checked against the servers, nor were the credentials: {why}"),
    };
    let missing = [addresses::missing_listener(&config), addresses::missing_service(&config), config.missing_writers()];
    text.extend(missing.iter().flatten().map(|warning| format!("\nwarning: {warning}")));
    text.extend(renders.iter().map(|warning| format!("\nwarning: {warning}")));
    text.extend(missing_checks(&config).map(|warning| format!("\nwarning: {warning}")));
    text.extend(certificate_problems().map(|problem| format!("\nwarning: tls: {problem}")));
    for (name, role) in &config.roles {
        text.extend(role.has_manual_failover().then(|| format!("\nwarning: role {name}: {}", advice::manual_failover(name))));
        text.extend(role.unfenced_time().map(|time| {
            format!(
                "\nwarning: role {name}: without a fence hook, a failover waits {} s (hook_timeout) for demote on the lost holder; add \
                 fence, or lower hook_timeout",
                time.as_secs_f64()
            )
        }));
        let Ok(database) = Database::new(role, &config.dir, &config.run_dir) else { continue };
        if let Err(why) = require_trusted_client(&config, role, author) {
            text.extend([format!("\nwarning: role {name}: the database was not checked: {why}")]);
            continue;
        }
        if let Some(RefusedLogin { message, .. }) = refused_login(&config, &database) {
            return Err(format!("{}: role {name}: {message}", file.display()));
        }
        let warnings = database.inspect();
        text.extend(warnings.iter().map(|warning| format!("\nwarning: role {name}: {warning}")));
    }
    text.extend(notes(&config).iter().map(|note| format!("\nnote: {note}")));
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_that_cannot_start_gets_a_warning() {
        for (word, part) in [("http://127.0.0.1/health?a=1", "is a URL"), ("./check-web", "absolute path"), ("/no/such", "install it")] {
            for check in [Program::shell(word), Program::shell(&format!(" {word} --quick")), Program(vec![word.to_owned()])] {
                assert!(check_problem(&check).is_some_and(|text| text.contains(part)), "{check:?}");
            }
        }
    }

    #[test]
    fn a_line_that_only_the_shell_can_judge_gets_no_warning() {
        for line in ["/bin/sh -c true", "cd /srv && ./check", "exit 0", "A=/b c", "$HOME/check", "~/check", "'/a b'", "/no/such || true"] {
            assert_eq!(check_problem(&Program::shell(line)), None, "{line}");
        }
    }
}
