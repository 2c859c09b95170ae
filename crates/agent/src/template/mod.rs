//! Renders Jinja templates that read znodes and look up the masters of services. Missing or malformed data must be an error, never an empty
//! string, because an incomplete configuration file could take the application down.
//!
//! The crate `paddock_template` runs the template in a child process. This module supplies it with a snapshot of cached znodes, and
//! records what the template reads. `target` installs the result.

pub(crate) mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use paddock_template::protocol::{self, EngineLine, NOT_READ, RoleQuery, TemplateJob, ZnodeRead, unknown};
use parking_lot::Mutex;
use rustix::process::Signal;
use serde_json::{Value as Json, json};

use crate::records::Term;
use crate::records::snapshot::{Entry, Key, Replaced, Snapshot, Want, Wants};
use crate::records::view::View;
use crate::system::log::foreign;
use crate::system::process::{Group, own_program};

/// Fetching fewer znodes one by one is cheaper than another run of the engine.
const MISSES_BEFORE_DISCOVERY: u32 = 3;
const OWN_FILE: &str = "/proc/self/exe";

/// A template whose syntax has been validated.
pub(crate) struct Template {
    source: String,
    /// The last rendering. It is reused while all its inputs have the same values, so that an idle agent spawns no processes.
    last: Mutex<Option<Rendering>>,
}

impl Clone for Template {
    fn clone(&self) -> Self {
        Self { source: self.source.clone(), last: Mutex::default() }
    }
}

struct Rendering {
    job: TemplateJob,
    inputs: Vec<TemplateInput>,
    result: Result<Vec<u8>, String>,
}

/// Something that a rendering has read, with the value that it got.
enum TemplateInput {
    Znode(ZnodeRead, Option<Entry>),
    Role(RoleQuery, Result<Json, String>),
}

/// Information about the local host that rendering needs.
#[derive(Clone)]
pub(crate) struct HostFacts {
    pub host: String,
    pub site: Option<String>,
    /// The agents' root znode, whose child `roles` holds each service's failover state.
    pub root: String,
}

/// The result of [`identify`] for each role that a template has read.
pub(crate) type Holders = BTreeMap<String, String>;

pub(crate) fn identify(holder: &Term) -> String {
    format!("{} {}", holder.host, holder.address.as_ref().map(ToString::to_string).unwrap_or_default())
}

/// The znodes that a template accessed during one rendering.
#[derive(Default)]
pub(crate) struct Reads {
    pub wants: Wants,
    /// Whether the template accessed a znode that was not cached yet.
    pub is_incomplete: bool,
    /// Whether a value that the previous rendering had read has changed.
    pub has_changed: bool,
    /// Whether the template has read the data or the children of a znode that `world:anyone` cannot read.
    pub is_protected: bool,
    pub holders: Holders,
    /// The roles that the template looked up, with or without a holder.
    pub roles: BTreeSet<String>,
}

/// A callback that subscribes to a set of znodes, and advances the snapshot until it contains the given key.
pub(crate) type Fetch<'a> = &'a dyn Fn(&Wants, &Key, &mut Snapshot) -> Replaced;

impl Template {
    pub(crate) fn parse(source: &str) -> Result<Self, String> {
        if source.is_empty() {
            return Err("the template is empty; for an empty file write {# nothing #}".to_owned());
        }
        let job = TemplateJob { source: source.to_owned(), ..TemplateJob::default() };
        Scope::new(&job, &mut Snapshot::default(), &|_, _, _| Vec::new(), None, "").evaluate()?.result?;
        Ok(Self { source: source.to_owned(), last: Mutex::default() })
    }

    /// Renders the template from the cached znodes in `snapshot`. The masters of services are looked up in `view`, or in `snapshot` if
    /// `view` is `None`.
    ///
    /// Uncached znodes are loaded through `fetch`, so that one run discovers everything that the template reads. Such a result mixes
    /// several snapshots and is marked incomplete. The next call validates the result against a single snapshot.
    pub(crate) fn render(
        &self,
        host_facts: &HostFacts,
        snapshot: &mut Snapshot,
        view: Option<Arc<View>>,
        is_stale: bool,
        fetch: Fetch<'_>,
    ) -> (Result<Vec<u8>, String>, Reads) {
        let job = TemplateJob {
            source: self.source.clone(),
            host: Some(host_facts.host.clone()),
            site: host_facts.site.clone(),
            is_stale,
            is_discovery: false,
        };
        let mut scope = Scope::new(&job, snapshot, fetch, view, &host_facts.root);
        let mut last = self.last.lock();
        let kept = last.take().filter(|last| last.job == job && last.inputs.iter().all(|input| scope.is_unchanged(input)));
        let result = kept.map_or_else(|| scope.evaluate(), Ok).and_then(|rendering| last.insert(rendering).result.clone());
        // An error names a path or a role, which the template may have built from protected data.
        let is_protected = scope.reads.is_protected;
        (result.map_err(|why| if is_protected { foreign(&why) } else { why }), scope.reads)
    }
}

fn start_engine() -> Result<Group, String> {
    // `/proc/self/exe` refers to the running version even after an upgrade, so both processes use the same protocol.
    let mut command = if Path::new(OWN_FILE).exists() { Command::new(OWN_FILE) } else { own_program() };
    command.arg0("paddock");
    Group::spawn(command.arg("template-engine").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()))
}

/// The data from which the template's function calls are answered during one rendering.
struct Scope<'a> {
    job: &'a TemplateJob,
    snapshot: &'a mut Snapshot,
    /// The entries that `fetch` has changed since the engine last received any.
    unsent: Replaced,
    fetch: Fetch<'a>,
    view: Option<Arc<View>>,
    root: &'a str,
    reads: Reads,
    /// How many uncached znodes the template has asked for, and the count at which `discover` runs next.
    misses: u32,
    discover_at: u32,
}

impl<'a> Scope<'a> {
    fn new(job: &'a TemplateJob, snapshot: &'a mut Snapshot, fetch: Fetch<'a>, view: Option<Arc<View>>, root: &'a str) -> Self {
        let discover_at = if job.is_discovery { u32::MAX } else { MISSES_BEFORE_DISCOVERY };
        Self { job, snapshot, unsent: Vec::new(), fetch, view, root, reads: Reads::default(), misses: 0, discover_at }
    }

    /// Runs the template engine, which enforces its own time limit. Returns `Err` only for transient failures. Errors in the template are
    /// stored in the `Rendering`, so that they are cached.
    fn evaluate(&mut self) -> Result<Rendering, String> {
        let mut engine = start_engine()?;
        let mut input = engine.child().stdin.take().expect("piped");
        let output = engine.child().stdout.take().expect("piped");
        let mut inputs = Vec::new();
        let mut has_sent_snapshot = false;
        let mut result = None;
        let _ = input.write_all(protocol::line(self.job).as_bytes());
        for line in BufReader::new(output).lines().map_while(|line| EngineLine::parse(&line.ok()?)) {
            match line {
                EngineLine::Read(read) => inputs.push(self.input(read)),
                EngineLine::Fetch(read) => {
                    inputs.push(self.input(read));
                    let unsent = std::mem::take(&mut self.unsent);
                    let _ = match std::mem::replace(&mut has_sent_snapshot, true) {
                        true => protocol::send_entries(&mut input, &self.snapshot.entries, &mut unsent.iter().map(|(key, _)| key)),
                        false => protocol::send_entries(&mut input, &self.snapshot.entries, &mut self.snapshot.entries.keys()),
                    };
                }
                EngineLine::Role(query) => {
                    let answer = self.answer(&query);
                    let _ = input.write_all(protocol::line(&answer).as_bytes());
                    inputs.push(TemplateInput::Role(query, answer));
                }
                EngineLine::End(outcome) => {
                    result = Some(outcome.map(String::into_bytes));
                    break;
                }
            }
        }
        let status = engine.finish().map_err(|error| format!("cannot wait for the template engine: {error}"))?;
        if result.is_none() && [Signal::ABORT, Signal::SEGV].iter().any(|signal| status.signal() == Some(signal.as_raw())) {
            // The engine has not reported its last reads, so a change of any cached znode may repair the template.
            let keys: Vec<Key> = self.snapshot.entries.keys().cloned().collect();
            inputs.extend(keys.into_iter().map(|key| self.input(ZnodeRead { key, is_test: false })));
            result = Some(Err("an expression or a value of the template is too long or too deeply nested".to_owned()));
        }
        let result = result.ok_or_else(|| format!("the template engine exited without a result ({status})"))?;
        Ok(Rendering { job: self.job.clone(), inputs, result })
    }

    /// Runs the template a second time, without stopping at uncached znodes, so that they can all be fetched together. Some templates
    /// cannot continue without a value, for example because they calculate with it. For those, the runs become ever rarer.
    fn discover(&mut self) {
        self.misses += 1;
        if self.misses < self.discover_at {
            return;
        }
        let job = TemplateJob { is_discovery: true, ..self.job.clone() };
        let mut scope = Scope::new(&job, self.snapshot, &|_, _, _| Vec::new(), self.view.clone(), self.root);
        // The actual rendering reports any error.
        let _ = scope.evaluate();
        if scope.reads.wants.is_subset(&self.reads.wants) {
            self.discover_at = self.misses.saturating_mul(2);
        }
        self.reads.wants.include(&scope.reads.wants);
    }

    /// Repeats a read of the last rendering, and returns whether the template would get the same value.
    fn is_unchanged(&mut self, input: &TemplateInput) -> bool {
        let (is_same, was_read) = match input {
            TemplateInput::Znode(read, old) => match (old, &self.read(read)) {
                (Some(Ok(Some(old))), Some(Ok(Some(new)))) => {
                    (read.is_test || Arc::ptr_eq(old, new) || (old.data == new.data && old.names == new.names), true)
                }
                (old, new) => (old == new, old.is_some()),
            },
            TemplateInput::Role(query, old) => (*old == self.answer(query), *old != Err(unknown(self.root, NOT_READ))),
        };
        self.reads.has_changed |= was_read && !is_same;
        is_same
    }

    fn input(&mut self, read: ZnodeRead) -> TemplateInput {
        let entry = self.read(&read);
        TemplateInput::Znode(read, entry)
    }

    /// Subscribes to a znode, and fetches it if it is not cached. Returns `None` if it has not arrived in time.
    fn read(&mut self, read: &ZnodeRead) -> Option<Entry> {
        self.reads.wants.insert_read(&read.key);
        let mut entry = self.snapshot.entries.get(&read.key).cloned();
        if entry.is_none() {
            self.reads.is_incomplete = true;
            self.discover();
            self.unsent.extend((self.fetch)(&self.reads.wants, &read.key, self.snapshot));
            entry = self.snapshot.entries.get(&read.key).cloned();
        }
        self.reads.is_protected |= !read.is_test && matches!(&entry, Some(Ok(Some(content))) if !content.is_public);
        entry
    }

    fn answer(&mut self, query: &RoleQuery) -> Result<Json, String> {
        match query {
            RoleQuery::Holder(name) => self.role(name),
            RoleQuery::IsHeld(name) => self.held(name),
        }
    }

    fn view(&mut self, role: &str) -> Result<Arc<View>, String> {
        self.reads.roles.insert(role.to_owned());
        if let Some(view) = &self.view {
            return Ok(Arc::clone(view));
        }
        self.reads.wants.insert(Want::View(self.root.to_owned()));
        self.reads.is_incomplete |= self.snapshot.view.is_none();
        self.snapshot.view.clone().ok_or_else(|| unknown(self.root, NOT_READ))
    }

    fn held(&mut self, name: &str) -> Result<Json, String> {
        let view = self.view(name)?;
        let role = view.roles.get(name);
        match role.and_then(|role| role.unknown.as_ref()) {
            Some(why) => Err(unknown(&format!("role {name}"), why)),
            None => Ok(role.is_some_and(|role| role.active().is_some()).into()),
        }
    }

    fn role(&mut self, name: &str) -> Result<Json, String> {
        let view = self.view(name)?;
        let term = view.holder(name)?;
        self.reads.holders.insert(name.to_owned(), identify(term));
        let mut fields = vec![("name", json!(term.host)), ("term", term.number.into()), ("token", view.roles[name].token.into())];
        fields.extend(term.site.as_ref().map(|site| ("site", json!(site))));
        if let Some(address) = &term.address {
            fields.extend([("address", address.to_string().into()), ("host", json!(address.host)), ("port", address.port.into())]);
        }
        Ok(Json::from_iter(fields))
    }
}
