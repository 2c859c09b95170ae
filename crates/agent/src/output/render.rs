//! Keeps a rendered file up to date. Each file has its own thread, so that a hung `check` or `reload` command cannot delay other files.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use crate::agent::Agent;
use crate::config::output::{Render, WhenStale};
use crate::output::file_holders::FileHolders;
use crate::output::file_mode::{self, FileMode};
use crate::output::stale_files::StaleFile;
use crate::records::snapshot::{Key, Part, Replaced, Snapshot, Want, Wants};
use crate::session::mirror::{Mirror, Subscription, TOO_FAST};
use crate::system::clock::Moment;
use crate::template::target::RenderError;
use crate::template::{Holders, HostFacts, Reads, Template};

const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);
/// The longest pause while a failing `reload` can keep the host out of service. The application may only have been stopped for a while.
const RETRY_FOR_SERVICE_MAX: Duration = Duration::from_secs(2);
/// After this many renderings in a row that needed further znodes, and a session timeout, the template counts as unable to keep up.
const MISSES_MAX: u32 = 10;

/// Renders templates from a [`Mirror`], which is a znode cache that is updated through ZooKeeper watches. The renderer adds each znode that
/// a template reads to that cache.
pub(crate) struct Renderer<'a> {
    subscription: &'a Subscription,
    /// The agent, which knows each service's master. It is `None` in `paddock render`, which reads the masters from `subscription` instead.
    agent: Option<&'a Agent>,
    host_facts: HostFacts,
    snapshot: Snapshot,
    wants: Wants,
    /// The znodes that the fallback template reads. They are fetched in advance, because the fallback is rendered without a quorum.
    fallback_wants: Wants,
    /// How long to wait for the first data: half the session timeout.
    grace: Duration,
    /// Until this time, data that has not arrived yet is not treated as stale. Otherwise a restart could remove the output file.
    grace_until: Moment,
    /// The role holders that the last rendering names.
    holders: Holders,
    /// The roles that any rendering has looked up.
    roles: BTreeSet<String>,
    /// The number of renderings in a row that needed further znodes, and when the first of them ended.
    misses: Option<(u32, Moment)>,
    /// Where an agent saves the fallback.
    stale_file: Option<StaleFile>,
    /// Whether the last rendering has read a znode that `world:anyone` cannot read.
    pub is_protected: bool,
}

impl<'a> Renderer<'a> {
    /// Creates a renderer that reads znodes through `subscription`. `timeout` is the session timeout.
    pub(crate) fn new(subscription: &'a Subscription, agent: Option<&'a Agent>, host_facts: HostFacts, timeout: Duration) -> Self {
        let mut renderer = Self {
            subscription,
            agent,
            host_facts,
            snapshot: Snapshot::default(),
            wants: Wants::default(),
            fallback_wants: Wants::default(),
            grace: timeout / 2,
            grace_until: Moment::now() + timeout / 2,
            holders: Holders::new(),
            roles: BTreeSet::new(),
            misses: None,
            stale_file: None,
            is_protected: false,
        };
        renderer.want(Wants::default());
        renderer
    }

    fn want(&mut self, mut wants: Wants) {
        wants.include(&self.fallback_wants);
        if self.agent.is_none() {
            // Without an agent, only the znode cache's session can detect a lost quorum. The cache connects only once a znode is requested,
            // so always request the root.
            wants.insert(Want::Data("/".to_owned()));
        }
        if !wants.is_empty() {
            wants.insert(Want::Acls);
        }
        if self.wants.is_empty() && !wants.is_empty() && self.subscription.state().fresh_until == Moment(0) {
            self.grace_until = Moment::now() + self.grace;
        }
        self.subscription.want(&wants);
        self.wants = wants;
    }

    /// Returns the time at which the data that the template has read from the ensemble becomes stale.
    pub(crate) fn fresh_until(&self) -> Moment {
        let roles = self.agent.map(|agent| agent.view().lease.map_or(Moment(0), |lease| lease.off_at()));
        roles.into_iter().chain((!self.wants.is_empty()).then(|| self.subscription.state().fresh_until)).min().unwrap_or_default()
    }

    /// Runs the template. Waits for uncached znodes only until the current data becomes stale, so that replacing or removing a stale output
    /// file is not delayed.
    fn evaluate(&mut self, template: &Template, is_stale: bool) -> (Result<Vec<u8>, String>, Reads) {
        let (state, _) = self.subscription.update(&mut self.snapshot);
        let deadline = self.fresh_until().min(state.fresh_until);
        let fetch = |wants: &Wants, key: &Key, snapshot: &mut Snapshot| {
            if Moment::now() >= deadline {
                return Vec::new();
            }
            let mut all = Wants::from_iter([Want::Acls]);
            all.include(wants);
            all.include(&self.wants);
            self.subscription.want(&all);
            await_entry(self.subscription, key, snapshot, deadline)
        };
        template.render(&self.host_facts, &mut self.snapshot, self.agent.map(Agent::view), is_stale, &fetch)
    }

    /// Renders the template. Returns `None` while znodes are still being fetched; this thread is unparked when they arrive.
    pub(crate) fn render(&mut self, template: &Template, is_stale: bool) -> Option<Result<Vec<u8>, RenderError>> {
        let (result, mut reads) = self.evaluate(template, is_stale);
        let is_outrun = self.count_miss(&reads) && !is_stale;
        if (reads.is_incomplete && !is_outrun) || is_stale {
            reads.wants.include(&self.wants);
        }
        self.want(reads.wants);
        self.holders = reads.holders;
        self.is_protected = reads.is_protected || (is_stale && self.is_protected);
        self.roles.extend(reads.roles);
        if is_outrun {
            return Some(Err(RenderError::Data(TOO_FAST.to_owned())));
        }
        (is_stale || (!reads.is_incomplete && Moment::now() < self.fresh_until())).then(|| result.map_err(RenderError::Data))
    }

    /// Renders the template once. Fails if no fresh data arrives for one session timeout.
    pub(crate) fn once(&mut self, template: &Template) -> Result<Vec<u8>, RenderError> {
        let began = Moment::now();
        loop {
            if let Some(result) = self.render(template, false) {
                return result;
            }
            let time = (self.fresh_until().max(began) + self.grace * 2).remaining();
            if time.is_zero() {
                return Err(RenderError::Data(self.subscription.state().why_stale().to_owned()));
            }
            thread::park_timeout(time);
        }
    }

    /// Whether the last rendering has read a znode that does not exist.
    pub(crate) fn lacks_znode(&self) -> bool {
        let is_absent = |path: &String, part: Part| matches!(self.snapshot.entries.get(&(path.clone(), part)), Some(Ok(None)));
        self.wants.iter().any(|want| match want {
            Want::Data(path) => is_absent(path, Part::Data),
            Want::Names(path) => is_absent(path, Part::Names),
            _ => false,
        })
    }

    /// Whether a renderer without an agent has looked up a role that has no holder.
    pub(crate) fn lacks_holder(&self) -> bool {
        self.roles.iter().any(|role| self.snapshot.view.as_ref().is_none_or(|view| view.holder(role).is_err()))
    }

    /// Returns whether the template keeps needing znodes that its snapshot lacks, because their paths change faster than they are read.
    fn count_miss(&mut self, reads: &Reads) -> bool {
        self.misses.take_if(|_| !reads.is_incomplete);
        if !reads.is_incomplete || !reads.has_changed || reads.wants.is_subset(&self.wants) {
            return false;
        }
        let (count, since) = self.misses.get_or_insert((0, Moment::now()));
        *count = count.saturating_add(1);
        *count >= MISSES_MAX && Moment::now() >= *since + self.grace * 2
    }

    /// Renders `template`, and prefetches the znodes that `fallback` reads, because `fallback` is rendered after the quorum is lost.
    fn prepare(&mut self, template: &Template, fallback: &Template) -> Option<Result<Vec<u8>, RenderError>> {
        let (content, reads) = self.evaluate(fallback, true);
        content.iter().for_each(|content| self.save_fallback(content));
        self.fallback_wants = reads.wants;
        let result = self.render(template, false);
        self.is_protected |= reads.is_protected;
        result
    }

    fn save_fallback(&self, content: &[u8]) {
        if let Some((agent, file)) = self.agent.zip(self.stale_file.as_ref()) {
            agent.set_problem(&format!("fallback of {}", file.path.display()), file.save_fallback(content).err());
        }
    }

    /// Renders the fallback. If its data is missing, as after a boot, returns its last successful rendering.
    fn fall_back(&mut self, fallback: &Template) -> Option<Result<Option<Vec<u8>>, RenderError>> {
        let rendered = self.render(fallback, true)?.inspect(|content| self.save_fallback(content)).map(Some);
        let result = rendered.or_else(|error| self.stale_file.as_ref().and_then(|file| file.content().ok()).ok_or(error));
        (result.is_ok() || Moment::now() >= self.grace_until).then_some(result)
    }

    /// Until this time, a file is left unchanged although its data has not arrived. A file that must not outlive the lease needs the lease
    /// of this agent or of its predecessor for that.
    fn patient_until(&self) -> Moment {
        let lease = self.agent.filter(|_| self.stale_file.is_some()).map(|agent| agent.file_lease.until());
        lease.map_or(self.grace_until, |until| until.min(self.grace_until))
    }

    /// Returns the file's next content, in which `None` removes the file. Returns `None` if there is nothing to do yet.
    fn next_content(&mut self, render: &Render, is_stale: bool) -> Option<Result<Option<Vec<u8>>, RenderError>> {
        match (&render.when_stale, is_stale) {
            (WhenStale::Fallback(fallback), false) => self.prepare(&render.template, fallback).map(|result| result.map(Some)),
            (_, false) => self.render(&render.template, false).map(|result| result.map(Some)),
            _ if Moment::now() < self.patient_until() => None,
            (WhenStale::Fallback(fallback), true) => self.fall_back(fallback),
            (WhenStale::Remove, true) => Some(Ok(None)),
            (WhenStale::Keep, true) => {
                let why = self.subscription.state().why_stale().to_owned();
                Some(Err(RenderError::Data(format!("the data is stale, so the file is left unchanged: {why}"))))
            }
        }
    }

    /// Updates the file until `is_stopping` returns true. `report` receives the result of each attempt (`Ok(true)` if the file was
    /// updated), and whether the data is stale.
    pub(crate) fn keep_current(
        &mut self,
        render: &Render,
        is_stopping: &dyn Fn() -> bool,
        report: &mut dyn FnMut(Result<bool, String>, bool),
    ) {
        let mut failed = None;
        let mut retry_at = Moment(0);
        let mut backoff = RETRY_FIRST;
        // `interval` does not delay the first update with fresh data.
        let mut has_been_fresh = false;
        let mut file = self.agent.map(|agent| FileHolders::load(agent, &render.target.path));
        let mut mode = FileMode::load(&render.target, self.agent.map(|agent| file_mode::record(&agent.config, &render.target)));
        while !is_stopping() {
            let view = self.agent.map(Agent::view).unwrap_or_default();
            let is_stale = Moment::now() >= self.fresh_until();
            let content = self.next_content(render, is_stale);
            let target = mode.prepare(&render.target, self.is_protected);
            has_been_fresh |= !is_stale;
            // A starting agent applies `stale` before a quorum could have answered. That is not reported as a problem.
            let is_starting = is_stale && Moment::now() < self.grace_until;
            // Neither a slow command nor `interval` may delay the replacement of stale content.
            let expires = !is_stale && !matches!(render.when_stale, WhenStale::Keep);
            let is_over = || is_stopping() || (expires && Moment::now() >= self.fresh_until());
            match content {
                None => {}
                Some(Err(failure)) => {
                    self.note_update(render, false, false);
                    if let Some(file) = &file {
                        file.failed(&view);
                    }
                    report(Err(failure.to_string()), is_stale);
                }
                Some(Ok(content)) if failed.as_ref() == Some(&content) && Moment::now() < retry_at => {}
                Some(Ok(content)) => {
                    self.note_start(render, file.as_ref());
                    if let (Some(file), None) = (&file, &failed) {
                        file.publish(&[]);
                    }
                    if is_stale && content.is_some() {
                        mode.note_fallback(&target);
                    }
                    let result = target.install(content.as_deref(), &is_over);
                    self.note_mode(render, &mut mode, !is_stale && matches!(result, Ok(_) | Err(RenderError::Reload(_))));
                    match (&mut file, &result) {
                        (Some(file), Ok(_) | Err(RenderError::Reload(_))) => file.installed(&self.holders),
                        (Some(file), Err(_)) => file.failed(&view),
                        (None, _) => {}
                    }
                    self.note_update(render, result.is_ok(), matches!(result, Err(RenderError::Reload(_))) && !is_over());
                    let result = result.map_err(|failure| failure.to_string());
                    backoff = if failed.as_ref() == Some(&content) { self.retry_max(render).min(backoff * 2) } else { RETRY_FIRST };
                    failed = result.is_err().then_some(content);
                    retry_at = if failed.is_some() { Moment::now() + backoff } else { Moment(0) };
                    let has_acted = result != Ok(false);
                    report(result, is_stale && !is_starting);
                    if has_acted && has_been_fresh {
                        let end = Moment::now() + render.interval;
                        while Moment::now() < end && !is_over() {
                            thread::park_timeout(if expires { end.min(self.fresh_until()) } else { end }.remaining());
                        }
                        continue;
                    }
                }
            }
            self.wait(is_stale, retry_at);
        }
    }

    fn retry_max(&self, render: &Render) -> Duration {
        let affects_service =
            |agent: &Agent| agent.config.serves.values().any(|rules| agent.pending_files.is_reload_failing_for(&render.target.path, rules));
        if self.agent.is_some_and(affects_service) { RETRY_FOR_SERVICE_MAX } else { RETRY_MAX }
    }

    fn note_mode(&self, render: &Render, mode: &mut FileMode, is_installed: bool) {
        if is_installed {
            mode.installed(&render.target);
        }
        if let Some(agent) = self.agent {
            agent.set_problem(&format!("mode of {}", render.target.path.display()), mode.problem(&render.target, self.is_protected));
        } else {
            mode.print_problem(&render.target, self.is_protected);
        }
    }

    /// Records that new content is being installed. Only services depend on that.
    fn note_start(&self, render: &Render, file: Option<&FileHolders<'_>>) {
        if let Some((agent, file)) = self.agent.filter(|agent| !agent.config.serves.is_empty()).zip(file) {
            agent.set_problem("pending files", agent.pending_files.note_start(&render.target, file.holders.clone()).err());
        }
    }

    /// Records whether the application has the file's content. Only services depend on that.
    fn note_update(&self, render: &Render, is_current: bool, has_reload_failed: bool) {
        let Some(agent) = self.agent.filter(|agent| !agent.config.serves.is_empty()) else { return };
        let saved = if is_current {
            agent.pending_files.note_current(&render.target.path)
        } else {
            agent.pending_files.note_pending(&render.target.path, has_reload_failed.then_some(&self.roles))
        };
        agent.set_problem("pending files", saved.err());
    }

    /// Parks the thread until it is unparked, a retry is due, or the data has to be checked for staleness.
    fn wait(&self, was_stale: bool, retry_at: Moment) {
        let timers = [retry_at, self.grace_until, self.patient_until()].into_iter().map(Moment::remaining).filter(|time| !time.is_zero());
        thread::park_timeout(timers.fold(if was_stale { RETRY_FIRST } else { self.fresh_until().remaining() }, Duration::min));
    }
}

/// Advances `snapshot` until it contains `key`, or `deadline` passes.
fn await_entry(subscription: &Subscription, key: &Key, snapshot: &mut Snapshot, deadline: Moment) -> Replaced {
    let mut replaced = subscription.update(snapshot).1;
    while snapshot.entries.get(key).is_none() && Moment::now() < deadline {
        thread::park_timeout(deadline.remaining());
        replaced.extend(subscription.update(snapshot).1);
    }
    // Parking may have consumed the unpark token that the render loop waits for, so restore the token.
    thread::current().unpark();
    replaced
}

/// Keeps the file of one `[[render]]` table up to date until the agent stops.
pub(crate) fn run(agent: &Agent, mirror: &Mirror, render: &Render) {
    let config = &agent.config;
    let part = format!("render {}", render.target.path.display());
    let host_facts = HostFacts { host: config.name.clone(), site: config.site.clone(), root: config.root.clone() };
    let subscription = mirror.subscribe();
    let mut renderer = Renderer::new(&subscription, Some(agent), host_facts, config.ensemble.timeout);
    renderer.stale_file = StaleFile::of(config, render);
    renderer.keep_current(render, &|| agent.is_stopping(), &mut |result, is_stale| {
        if result == Ok(true) {
            crate::system::log::log(format_args!("{part}: updated"));
        }
        let stale = || format!("stale: {}", subscription.state().why_stale());
        agent.set_problem(&part, result.err().or_else(|| is_stale.then(stale)));
    });
    if renderer.stale_file.is_some_and(|file| agent.is_leaving() && !file.apply(&|| false)) {
        agent.file_lease.note_leftover();
    }
}
