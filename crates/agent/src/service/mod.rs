//! The service behind a role: the operator's own hooks, or a recipe.

pub(crate) mod database;
mod hooks;

use std::path::Path;
use std::time::Duration;

use crate::config::role::{Recipe, Role};
use crate::records::Term;
use crate::records::names::Address;
use crate::records::position::Position;
use crate::role::rule::Lease;

/// The circumstances of a call.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub token: Option<i64>,
    pub term: Option<&'a Term>,
    /// Asked while the call waits. Its programs are killed when it is true.
    pub cancelled: &'a dyn Fn() -> bool,
    /// Gets the process group of a hook before it runs, and `None` after it.
    pub note_group: &'a dyn Fn(Option<u32>),
    /// Gets a line that tells operators how far a rebuild is.
    pub progress: &'a dyn Fn(&str),
}

impl Call<'_> {
    pub const PLAIN: Call<'static> = Call { token: None, term: None, cancelled: &|| false, note_group: &|_| (), progress: &|_| () };
}

#[derive(Clone, Debug, Default)]
pub(crate) enum Replication {
    /// The service does not tell.
    #[default]
    Unknown,
    Stopped,
    Connecting(Address),
    From(Address),
    /// It runs, and the service measures the lag.
    Lag(Duration),
}

/// The state of a service that is well.
#[derive(Clone, Debug, Default)]
pub(crate) struct Probe {
    pub position: Position,
    pub replication: Replication,
    /// An error of replication in brackets behind a blank, or empty.
    pub remark: String,
    /// What an operator should correct, though the service works.
    pub warning: Option<String>,
    pub is_writable: Option<bool>,
    pub instance: u64,
    /// The server id.
    pub origin: u64,
    /// Whether commits wait for a standby.
    pub is_synchronous: bool,
    /// Connected standbys that acknowledge commits.
    pub acknowledgers: u64,
    /// The session that a planned switch waits for.
    pub busy: Option<String>,
    /// Whether its source no longer has the log that it needs.
    pub needs_copy: bool,
    /// Whether it is the writer of a pair that has had no term yet, and was left on for that reason.
    pub is_adopted_writer: bool,
}

pub(crate) trait Service: Send {
    /// Fails if the service is not well.
    fn probe(&mut self, call: &Call<'_>) -> Result<Probe, String>;
    /// Gives the position at which a term of this host would begin.
    fn prepare(&mut self, call: &Call<'_>, accepts_loss: bool) -> Result<Probe, String>;
    fn promote(&mut self, call: &Call<'_>, lease: Lease, is_synchronous: bool) -> Result<(), String>;
    /// Whether the last `promote` has failed before it could have turned the service on.
    fn has_stayed_off(&self) -> bool {
        false
    }
    /// Passes a new lease to a service that ends it by itself.
    fn renew(&mut self, call: &Call<'_>, lease: Lease, is_synchronous: bool) -> Result<(), String>;
    /// Succeeds only if the service is off.
    fn demote(&mut self, call: &Call<'_>) -> Result<(), String>;
    /// The same by force.
    fn fence(&mut self, call: &Call<'_>) -> Result<(), String>;
    /// Whether `divergence` needs only the record, so that it can be asked at any time.
    fn compares_positions(&self) -> bool;
    /// Names what the service has and the term's holder has not.
    fn divergence(&mut self, call: &Call<'_>, probe: &Probe) -> Result<Option<String>, String>;
    fn follow(&mut self, call: &Call<'_>) -> Result<(), String>;
    /// Ends a divergence without a copy, and gives what was done.
    fn mend(&mut self, _call: &Call<'_>) -> Result<String, String> {
        Err("only the recipes for databases can mend".to_owned())
    }
    fn rebuild(&mut self, call: &Call<'_>) -> Result<(), String>;
}

/// The service of a role on the host `name`. Its files go into `dir`.
pub(crate) fn open(role: &Role, name: &str, dir: &Path, run_dir: &Path) -> Result<Box<dyn Service>, String> {
    match &role.recipe {
        Recipe::Hooks(programs) => Ok(Box::new(hooks::Hooks { role: role.clone(), name: name.to_owned(), programs: programs.clone() })),
        _ => Ok(Box::new(database::Database::new(role, dir, run_dir)?)),
    }
}
