//! Renders Jinja templates that read znodes and look up the masters of services. Missing or malformed data must be an error, never an empty
//! string, because an incomplete configuration file could take the application down.
//!
//! `engine` runs the template in a child process. This module answers the template's function calls from a snapshot of cached
//! znodes. `target` installs the result.

pub(crate) mod engine;
mod protocol;
mod strict;
pub(crate) mod target;

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::process::Signal;
use serde_json::{Value as Json, json};

use crate::records::Term;
use crate::records::snapshot::{Content, Part, Snapshot, Want};
use crate::records::view::View;
use crate::system::process::{Group, own_program};
use protocol::{EngineLine, FunctionCall, PATH_BYTES_MAX, TemplateJob, encode, unknown};

/// The maximum size of a znode that a template may read without `raw=true`.
const DATA_BYTES_MAX: usize = 64 << 10;
/// The punctuation that a child znode's name may contain unless the template passes `raw=true`.
const NAME_PUNCTUATION: &str = "-_.:@=,+%[]";
/// Fetching fewer znodes one by one is cheaper than another run of the engine.
const MISSES_BEFORE_DISCOVERY: u32 = 3;
const NOT_READ: &str = "not read yet";
const OWN_FILE: &str = "/proc/self/exe";

/// A template whose syntax has been validated.
pub(crate) struct Template {
    source: String,
    /// The last rendering. It is reused while all its function calls return the same values, so that an idle agent spawns no processes.
    last: Mutex<Option<Rendering>>,
}

impl Clone for Template {
    fn clone(&self) -> Self {
        Self { source: self.source.clone(), last: Mutex::default() }
    }
}

struct Rendering {
    job: TemplateJob,
    /// The template's function calls in order, each with the hash of its result.
    calls: Vec<(FunctionCall, u64)>,
    result: Result<Vec<u8>, String>,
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
    pub wants: BTreeSet<Want>,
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

/// A callback that subscribes to a set of znodes, and waits for a snapshot that contains the requested data or child list of the given
/// path.
pub(crate) type Fetch<'a> = &'a dyn Fn(&BTreeSet<Want>, &str, Part) -> Option<Arc<Snapshot>>;

impl Template {
    pub(crate) fn parse(source: &str) -> Result<Self, String> {
        if source.is_empty() {
            return Err("the template is empty; for an empty file write {# nothing #}".to_owned());
        }
        evaluate(TemplateJob { source: source.to_owned(), ..TemplateJob::default() }, &|_| encode(Ok(Json::Null)))?.result?;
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
        snapshot: Arc<Snapshot>,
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
        let scope = Scope::new(&job, snapshot, fetch, view, &host_facts.root);
        let answer = |call: &FunctionCall| encode(scope.answer(call));
        let mut last = self.last.lock();
        let is_outdated = |(call, old): &(FunctionCall, u64)| {
            let differs = hash(&answer(call)) != *old;
            scope.reads.lock().has_changed |= differs && *old != hash(&encode(Err(unknown(&call.name, NOT_READ))));
            differs
        };
        let kept = last.take().filter(|last| last.job == job && !last.calls.iter().any(is_outdated));
        let result = kept.map_or_else(|| evaluate(job.clone(), &answer), Ok).and_then(|rendering| last.insert(rendering).result.clone());
        (result, scope.reads.into_inner())
    }
}

fn hash(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

/// Runs the template engine, which enforces its own time limit. Returns `Err` only for transient failures. Errors in the template are
/// stored in the `Rendering`, so that they are cached.
fn evaluate(job: TemplateJob, answer: &dyn Fn(&FunctionCall) -> String) -> Result<Rendering, String> {
    // `/proc/self/exe` refers to the running version even after an upgrade, so both processes use the same protocol.
    let mut command = if Path::new(OWN_FILE).exists() { Command::new(OWN_FILE) } else { own_program() };
    command.arg0("paddock");
    let mut engine = Group::spawn(command.arg("template-engine").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()))?;
    let mut input = engine.child().stdin.take().expect("piped");
    let output = engine.child().stdout.take().expect("piped");
    let mut calls = Vec::new();
    let mut result = None;
    let _ = input.write_all(protocol::line(&job).as_bytes());
    for line in BufReader::new(output).lines().map_while(|line| serde_json::from_str(&line.ok()?).ok()) {
        match line {
            EngineLine::Call(call) => {
                let reply = answer(&call);
                calls.push((call, hash(&reply)));
                let _ = input.write_all(reply.as_bytes());
            }
            EngineLine::End(outcome) => {
                result = Some(outcome.into_result().map(|text| text.as_str().unwrap_or_default().into()));
                break;
            }
        }
    }
    let status = engine.finish().map_err(|error| format!("cannot wait for the template engine: {error}"))?;
    let has_crashed = [Signal::ABORT, Signal::SEGV].iter().any(|signal| status.signal() == Some(signal.as_raw()));
    let crash = || has_crashed.then(|| Err("an expression or a value of the template is too long or too deeply nested".to_owned()));
    Ok(Rendering {
        job,
        calls,
        result: result.or_else(crash).ok_or_else(|| format!("the template engine exited without a result ({status})"))?,
    })
}

/// The data from which the template's function calls are answered during one rendering.
struct Scope<'a> {
    job: &'a TemplateJob,
    snapshot: Mutex<Arc<Snapshot>>,
    fetch: Fetch<'a>,
    view: Option<Arc<View>>,
    root: &'a str,
    reads: Mutex<Reads>,
    /// How many uncached znodes the template has asked for, and the count at which `discover` runs next.
    misses: Cell<u32>,
    discover_at: Cell<u32>,
}

impl<'a> Scope<'a> {
    fn new(job: &'a TemplateJob, snapshot: Arc<Snapshot>, fetch: Fetch<'a>, view: Option<Arc<View>>, root: &'a str) -> Self {
        let discover_at = Cell::new(if job.is_discovery { u32::MAX } else { MISSES_BEFORE_DISCOVERY });
        Self { job, snapshot: Mutex::new(snapshot), fetch, view, root, reads: Mutex::default(), misses: Cell::new(0), discover_at }
    }

    /// Runs the template a second time, without stopping at uncached znodes, so that they can all be fetched together. Some templates
    /// cannot continue without a value, for example because they calculate with it. For those, the runs become ever rarer.
    fn discover(&self, snapshot: &Arc<Snapshot>) {
        self.misses.update(|count| count + 1);
        if self.misses.get() < self.discover_at.get() {
            return;
        }
        let job = TemplateJob { is_discovery: true, ..self.job.clone() };
        let scope = Scope::new(&job, Arc::clone(snapshot), &|_, _, _| None, self.view.clone(), self.root);
        // The actual rendering reports any error.
        let _ = evaluate(job.clone(), &|call| encode(scope.answer(call)));
        let wants = &mut self.reads.lock().wants;
        let known = wants.len();
        wants.extend(scope.reads.into_inner().wants);
        if wants.len() == known {
            self.discover_at.set(self.misses.get().saturating_mul(2));
        }
    }

    fn answer(&self, call: &FunctionCall) -> Result<Json, String> {
        let name = &call.name;
        match call.function.as_str() {
            "role" => self.role(name),
            "held" => self.held(name),
            "get" | "text" => self.data(name, call.is_raw).map(Json::from),
            "children" => self.children(name, call.min.unwrap_or(0), call.is_raw),
            "exists" => Ok(self.read(name, Part::Data)?.is_some().into()),
            other => Err(unknown(other, "this function belongs to another Paddock version; restart this process")),
        }
    }

    fn note<T>(&self, path: &str, want: fn(String) -> Want, found: Option<T>) -> Result<T, String> {
        let mut reads = self.reads.lock();
        reads.wants.insert(want(path.to_owned()));
        reads.is_incomplete |= found.is_none();
        found.ok_or_else(|| unknown(path, NOT_READ))
    }

    fn read(&self, path: &str, part: Part) -> Result<Option<Arc<Content>>, String> {
        if path.len() > PATH_BYTES_MAX || !paddock_proto::path::is_valid(path) {
            return Err(unknown(path, "not the path of a znode, such as /shop/limits"));
        }
        let want = if part == Part::Data { Want::Data } else { Want::Names };
        if part == Part::Data {
            self.read_siblings_ahead(path);
        }
        let mut snapshot = self.snapshot.lock();
        if self.note(path, want, snapshot.get(path, part)).is_err() {
            self.discover(&snapshot);
            if let Some(newer) = (self.fetch)(&self.reads.lock().wants, path, part) {
                *snapshot = newer;
            }
        }
        self.note(path, want, snapshot.get(path, part))?.clone().map_err(|why| unknown(path, &why))
    }

    /// A template that lists children and reads one of them probably reads all. Reading them together saves a round trip for each, and
    /// lets a snapshot include a new child.
    fn read_siblings_ahead(&self, path: &str) {
        let parent = path.rsplit_once('/').map(|(parent, _)| parent).filter(|parent| !parent.is_empty()).unwrap_or("/");
        let wants = &mut self.reads.lock().wants;
        if wants.contains(&Want::Names(parent.to_owned())) {
            wants.insert(Want::Children(parent.to_owned()));
        }
    }

    fn content(&self, path: &str, part: Part) -> Result<Arc<Content>, String> {
        let content = self.read(path, part)?.ok_or_else(|| unknown(path, "no such znode"))?;
        self.reads.lock().is_protected |= !content.is_public;
        Ok(content)
    }

    fn data(&self, path: &str, is_raw: bool) -> Result<String, String> {
        let content = self.content(path, Part::Data)?;
        if content.data.len() > DATA_BYTES_MAX && !is_raw {
            return Err(unknown(path, &format!("more than {DATA_BYTES_MAX} bytes; raw=true allows that")));
        }
        let text = std::str::from_utf8(&content.data).map_err(|_| unknown(path, "not UTF-8"))?;
        Ok(if is_raw { text } else { text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']) }.to_owned())
    }

    fn children(&self, path: &str, min: usize, is_raw: bool) -> Result<Json, String> {
        let names = &self.content(path, Part::Names)?.names;
        if names.len() < min {
            return Err(unknown(path, &format!("{} children, fewer than min={min}", names.len())));
        }
        match names.iter().find(|name| !is_raw && !name.chars().all(|c| c.is_alphanumeric() || NAME_PUNCTUATION.contains(c))) {
            Some(name) => Err(unknown(
                &format!("{path}/{name}"),
                &format!("the name has special characters other than {NAME_PUNCTUATION}; raw=true allows that"),
            )),
            None => Ok(json!(names)),
        }
    }

    fn view(&self, role: &str) -> Result<Arc<View>, String> {
        self.reads.lock().roles.insert(role.to_owned());
        self.view.clone().map_or_else(|| self.note(self.root, Want::View, self.snapshot.lock().view.clone()), Ok)
    }

    fn held(&self, name: &str) -> Result<Json, String> {
        let view = self.view(name)?;
        let role = view.roles.get(name);
        match role.and_then(|role| role.unknown.as_ref()) {
            Some(why) => Err(unknown(&format!("role {name}"), why)),
            None => Ok(role.is_some_and(|role| role.active().is_some()).into()),
        }
    }

    fn role(&self, name: &str) -> Result<Json, String> {
        let view = self.view(name)?;
        let term = view.holder(name)?;
        self.reads.lock().holders.insert(name.to_owned(), identify(term));
        let mut fields = vec![("name", json!(term.host)), ("term", term.number.into()), ("token", view.roles[name].token.into())];
        fields.extend(term.site.as_ref().map(|site| ("site", json!(site))));
        if let Some(address) = &term.address {
            fields.extend([("address", address.to_string().into()), ("host", json!(address.host)), ("port", address.port.into())]);
        }
        Ok(Json::from_iter(fields))
    }
}
