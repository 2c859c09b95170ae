//! The interface through which the agent controls a service that it fails over. One implementation runs the operator's own commands
//! (hooks), and the other manages MariaDB and MySQL.
//!
//! `demote` and `fence` must succeed only if the service has really stopped acting as master, because after their success the agent may let
//! another host take over.

pub(crate) mod database;
pub(crate) mod guard_state;
mod hooks;

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use crate::config::role::{Recipe, Role};
use crate::records::Term;
use crate::records::lease::Lease;
use crate::records::names::Address;
use crate::records::position::Position;
use crate::records::reason::Reason;

/// The context of a call to a [`Service`].
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub token: Option<i64>,
    pub term: Option<&'a Term>,
    /// Polled while the call waits. When it returns true, the call kills its child processes and fails.
    pub cancelled: &'a dyn Fn() -> bool,
    /// Called with the process group of an operator-defined command (hook) before the command runs, and with `None` afterwards.
    pub note_group: &'a dyn Fn(Option<u32>),
    /// Receives progress messages during a rebuild, and while a standby prepares for its promotion.
    pub progress: &'a dyn Fn(&str),
}

impl Call<'_> {
    pub(crate) const PLAIN: Call<'static> = Call { token: None, term: None, cancelled: &|| false, note_group: &|_| (), progress: &|_| () };
}

#[derive(Clone, Debug, Default)]
pub(crate) enum Replication {
    /// The service does not report its replication state.
    #[default]
    Unknown,
    Stopped,
    Connecting(Address),
    From(Address),
    /// Replication is running, and the service reports this lag itself.
    Lag(Duration),
}

/// The result of a successful health check.
#[derive(Clone, Debug, Default)]
pub(crate) struct Probe {
    pub position: Position,
    pub replication: Replication,
    /// Why `follow` must not run now, for example because it would disturb a backup.
    pub follow_obstacle: Option<String>,
    /// The last replication error and its remedy, formatted for appending to another message. Empty if there is no error.
    pub remark: String,
    /// A misconfiguration that an operator should fix, although the service works.
    pub warning: Option<String>,
    /// Whether the database has tables that prevent other hosts from copying it.
    pub has_uncopied_tables: bool,
    pub is_writable: Option<bool>,
    pub instance: u64,
    /// The id that identifies this database server's own transactions.
    pub origin: u64,
    /// Whether commits wait for a standby.
    pub is_synchronous: bool,
    /// The number of connected replicas that acknowledge commits.
    pub acknowledgers: u64,
    /// Describes a database session that delays a switchover, such as a backup or a long write.
    pub busy: Option<String>,
    /// Like `busy`, but without transactions that are idle or wait for a lock.
    pub running: Option<String>,
    /// Describes a running statement that may write to a non-transactional table. No planned move aborts such a statement.
    pub unabortable: Option<String>,
    /// The ids of all sessions that have a long write.
    pub long_writers: BTreeSet<String>,
    /// Whether the replication source has purged logs that this standby still needs.
    pub needs_copy: bool,
    /// Whether the database was already master before the agents managed it. Such a database stays writable while it waits to be elected.
    pub is_adopted_writer: bool,
    /// See [`Term::lineage`].
    pub lineage: Option<u64>,
    /// Whether the other hosts may need a copy if this host takes the role.
    pub is_tainted: bool,
    /// See [`Term::is_filtered`].
    pub is_filtered: bool,
    /// Why this host must not replace another holder.
    pub takeover_obstacle: Option<String>,
    /// Why clients could keep writing to this database after a switchover.
    pub switch_refusal: Option<String>,
}

/// Errant transactions, which a standby has and the master lacks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Errant {
    /// Describes the transactions if they prevent replication and promotion.
    pub divergence: Option<Reason>,
    /// If the transactions change no data, the standby's position without them.
    pub data_position: Option<Position>,
    /// Whether the transactions change no data, and `mend` has not reconciled them yet.
    pub needs_mend: bool,
    /// Whether the transactions may have been acknowledged, so that only an operator may discard them.
    pub must_be_kept: bool,
}

impl Errant {
    pub(crate) fn diverged(description: Reason) -> Self {
        Self { divergence: Some(description), ..Self::default() }
    }
}

pub(crate) trait Service: Send {
    /// Checks the service's health, and fails if it is unhealthy.
    fn probe(&mut self, call: &Call<'_>) -> Result<Probe, String>;
    /// Prepares a standby for promotion. Returns the service's status, including the replication log position from which this host would
    /// start as master.
    fn prepare(&mut self, call: &Call<'_>, accepts_loss: bool) -> Result<Probe, String>;
    /// Records that the last holder returns without some of its own transactions, whose positions it will use again.
    fn note_regression(&mut self) {}
    /// Removes whatever keeps this standby from applying the transactions that it has received, because a promotion waits for them.
    fn catch_up(&mut self, _call: &Call<'_>) -> Result<(), String> {
        Ok(())
    }
    fn promote(&mut self, call: &Call<'_>, lease: Lease, is_synchronous: bool) -> Result<(), String>;
    /// Whether the last `promote` failed so early that the service cannot have become master.
    fn has_stayed_off(&self) -> bool {
        false
    }
    /// Passes the renewed lease, which says how long this host may remain master, to a service that enforces the expiry itself.
    fn renew(&mut self, call: &Call<'_>, lease: Lease, is_synchronous: bool) -> Result<(), String>;
    /// Makes the service stop acting as master. Succeeds only if the service has certainly done so.
    fn demote(&mut self, call: &Call<'_>) -> Result<(), String>;
    /// Whether the last `demote` failed because of the agent's own configuration, such as a wrong password. The service may be healthy.
    fn is_locked_out(&self) -> bool {
        false
    }
    /// Returns the reason why the agent's credentials would fail on a new connection. Must not wait for the service.
    fn login_problem(&mut self, _call: &Call<'_>) -> Option<String> {
        None
    }
    /// Turns the service off by force after `demote` has failed.
    fn fence(&mut self, call: &Call<'_>) -> Result<(), String>;
    /// Whether `divergence` is cheap enough to run after every health check.
    fn compares_positions(&self) -> bool;
    /// Describes the service's errant transactions, which the master lacks.
    fn divergence(&mut self, call: &Call<'_>, probe: &Probe) -> Result<Errant, String>;
    fn follow(&mut self, call: &Call<'_>) -> Result<(), String>;
    /// Reconciles this standby's errant transactions, which the master lacks, without copying data. Returns a summary for the operator.
    fn mend(&mut self, _call: &Call<'_>, _has_holder: bool) -> Result<String, String> {
        Err("mend is supported only by the mariadb and mysql recipes".to_owned())
    }
    fn rebuild(&mut self, call: &Call<'_>) -> Result<(), String>;
}

/// Creates the `Service` that controls the service configured in `role`. `name` is this host's name.
pub(crate) fn open(role: &Role, name: &str, dir: &Path, run_dir: &Path) -> Result<Box<dyn Service>, String> {
    match &role.recipe {
        Recipe::Hooks(programs) => Ok(Box::new(hooks::Hooks { role: role.clone(), name: name.to_owned(), programs: programs.clone() })),
        _ => Ok(Box::new(database::Database::new(role, dir, run_dir)?)),
    }
}
