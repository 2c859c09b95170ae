//! Reloads `zoo.cfg` and certificates, and reopens the audit log. A new configuration must be applied completely or not at all.

use std::path::PathBuf;
use std::sync::Arc;

use paddock_tls::Refresh;
use parking_lot::Mutex;

use super::view::NodeView;
use crate::admin::CommandResponder;
use crate::config::{self, Change, Changes, Config, Level, Loaded, MemoryPlan};
use crate::findings::{self, Code};
use crate::net::Context;
use crate::net::peers::PeerSettings;
use crate::server::audit::Operator;
use crate::server::ensemble::{checks, join};
use crate::server::node::Node;
use crate::server::ports::certificates::Certificates;
use crate::server::process::log_filter::{configured_filter, set_filter};
use crate::server::settings;

/// The active configuration, and the file that a reload reads.
pub(in crate::server) struct Source {
    pub(in crate::server) running: Loaded,
    pub(in crate::server) file: Option<PathBuf>,
}

#[derive(Default)]
pub(in crate::server) struct Report {
    /// The absolute path of the file that was applied.
    pub(in crate::server) file: Option<PathBuf>,
    pub(in crate::server) changes: Changes,
    /// The configuration warnings that startup would log.
    pub(in crate::server) warnings: Vec<String>,
    /// The result of reloading the certificates of each kind of port: `client`, `quorum`, `admin` or `metrics`.
    pub(in crate::server) certificates: Vec<(&'static str, Refresh)>,
    pub(in crate::server) errors: Vec<String>,
}

/// The parts of a server that a reload changes.
pub(in crate::server) struct Reloader {
    /// Locked during a reload.
    pub(in crate::server) source: Mutex<Source>,
    pub(in crate::server) node: Arc<Node>,
    pub(in crate::server) view: Arc<NodeView>,
    pub(in crate::server) context: Arc<Context>,
    pub(in crate::server) words: Arc<CommandResponder<NodeView>>,
    pub(in crate::server) certificates: Arc<Certificates>,
}

impl Reloader {
    /// Reloads the configuration and the certificates, and logs the result. Blocks on the disk and on locks.
    pub(in crate::server) fn reload(&self, operator: Operator<'_>) -> Report {
        let mut source = self.source.lock();
        let node = &self.node;
        let report = self.take(&mut source).unwrap_or_else(|errors| {
            tracing::error!(errors = errors.join("; "), "reload refused: nothing has changed");
            Report { errors, ..Report::default() }
        });
        if !report.errors.is_empty() {
            node.stats.metrics.own.paddock_reload_failures.inc();
        }
        let keys: Vec<&str> = report.changes.changed.iter().map(|change| change.key.as_str()).collect();
        node.audit.operation("reload", operator, &keys.join(","), report.errors.is_empty());
        // Close the audit log last, so that its final line records who disabled it.
        if !source.running.config.logs.audit_enabled {
            node.with_replica(|_| node.audit.close());
        }
        report
    }

    fn take(&self, source: &mut Source) -> Result<Report, Vec<String>> {
        let read = source.file.as_ref().map(|file| config::load(file, &config::environment())).transpose();
        let new = read.map_err(|error| error.to_string().lines().map(str::to_owned).collect::<Vec<_>>())?;
        let (next, changes) = source.running.reloaded(new.as_ref().unwrap_or(&source.running))?;
        configured_filter(next.config.logs.level.as_deref()).map_err(|error| vec![error])?;
        // This is the last step that can fail and the first with a side effect, which keeps the reload atomic.
        self.node.audit.open(&next.config).map_err(|error| vec![error.to_string()])?;
        self.apply(&next.config);
        let warnings = next.notices.iter().filter(|notice| notice.level == Level::Warn).map(ToString::to_string).collect();
        report_unknown_keys(&next);
        report_pending_restart(&changes);
        source.running = next;
        let certificates = self.certificates.refresh(&self.node.stats.metrics);
        checks::repeat_after_reload(&self.node);
        let errors = certificates.iter().filter_map(|(name, refresh)| match refresh {
            Refresh::Failed(error) => Some(format!("the old {name} certificates stay in use: {error}")),
            Refresh::Renewed | Refresh::Unchanged => None,
        });
        let file = source.file.as_ref().and_then(|file| std::path::absolute(file).ok());
        let report = Report { file, changes, warnings, errors: errors.collect(), certificates };
        log(&report);
        Ok(report)
    }

    /// Puts a configuration into force, at startup and after a reload. Every copy of a reloadable key, and every value derived from one,
    /// must be set here. The caller must hold no lock.
    pub(in crate::server) fn apply(&self, settings: &Config) {
        let node = &self.node;
        node.config.set(settings.clone());
        // A reload has rejected an invalid level, and startup has warned about it.
        if let Ok(filter) = configured_filter(settings.logs.level.as_deref()) {
            set_filter(filter);
        }
        self.context.limits.set(&settings::net(settings));
        self.context.set_tenants(&settings.tenants);
        self.words.set_whitelist(settings::whitelist(settings));
        node.with_replica(|replica| {
            replica.set_limits(MemoryPlan::of(settings).sessions_max as usize, settings.tree.enforce_quota);
            node.update_replay_window(replica);
            replica.set_placement(join::placement(settings));
            replica.limit_syncs(settings.ensemble.snap_syncs_max, settings.ensemble.diff_syncs_max);
            if settings.ensemble.is_member {
                replica.set_timing(join::timing(settings));
            }
        });
        node.set_memory_limits(settings);
        if let Some(peers) = node.peers() {
            peers.set_limits(&PeerSettings::new(settings, join::server_id(settings)));
        }
    }
}

/// Reports unknown keys that may be meant to protect the server, or ends that finding if there is none.
pub(in crate::server) fn report_unknown_keys(loaded: &Loaded) {
    let keys = loaded.unknown_security_keys().join(", ");
    let text = || {
        format!(
            "unknown keys have no effect, although they may be security settings: {keys}. Correct or remove them in zoo.cfg or the JVM \
             flags"
        )
    };
    findings::set(Code::UnknownSecurityKey, "", (!keys.is_empty()).then(text));
}

/// The finding names no values, because every user may read it.
fn report_pending_restart(changes: &Changes) {
    let keys = Vec::from_iter(changes.needs_restart.iter().map(|change| change.key.as_str())).join(", ");
    findings::set(Code::RestartPending, "", (!keys.is_empty()).then(|| format!("a restart is pending, to apply the changed keys {keys}")));
    // `paddock status` may follow the reload at once.
    findings::file::update();
}

fn log(Report { changes, warnings, errors, .. }: &Report) {
    for warning in warnings.iter().chain(errors) {
        tracing::warn!(warning, "reload");
    }
    for Change { key, old, new } in &changes.changed {
        tracing::info!(key, old, new, "reload: changed");
    }
    for Change { key, old, new } in &changes.needs_restart {
        tracing::warn!(key, old, new, "reload: needs a restart");
    }
    let changed = changes.changed.len();
    let unchanged = changes.unchanged.len();
    let needs_restart = changes.needs_restart.len();
    tracing::info!(changed, unchanged, needs_restart, "configuration reloaded");
}
