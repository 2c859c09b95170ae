//! Simulates gray failures (hung disks, CPU throttling and selective packet loss), and the health measurements that reveal them to Zab.

use paddock::ids::ServerId;
use paddock::zab::{Input, LocalHealth, Placement};

use super::{Event, World};

/// A throttled process runs for `1 / RUNNING_PART` of each period.
const RUNNING_PART: i64 = 10;

/// A gray failure: the server is degraded, but keeps running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sickness {
    HungDisk,
    /// All traffic on the server's quorum port is dropped.
    FilteredPort,
    /// The server's quorum connections stall at the first large packet, as with an MTU mismatch.
    NarrowPath,
    /// CPU throttling with this period in ms. The process runs for a tenth of each period.
    Throttled(i64),
    /// Extra latency in ms to and from the server.
    Far(i64),
}

/// The state of a server's host, which survives restarts. Times use the simulation's global clock.
#[derive(Clone, Copy, Default)]
pub(crate) struct Host {
    pub priority: Option<u8>,
    pub keeps_lead: bool,
    /// When the first hanging disk call began. If the log is idle, that call is the periodic disk probe.
    hung_at: Option<i64>,
    /// The disk has a write to finish when it works again.
    owes_write: bool,
    busy_since: i64,
    synced_at: Option<i64>,
    period_ms: Option<i64>,
    report_at: i64,
}

impl World {
    /// Enables health checks on the Paddock servers from their next start.
    pub(crate) fn turn_on_health(&mut self, report_interval_ms: i64) {
        self.timing.report_interval_ms = report_interval_ms;
        self.hosts = vec![Host::default(); self.nodes.len()];
    }

    pub(super) fn start_local_health(&mut self, node: usize) {
        if !self.hosts.is_empty() && !self.nodes[node].is_java {
            (self.hosts[node].report_at, self.hosts[node].owes_write) = (self.now, false);
            self.after(0, Event::LocalHealth { node, run: self.nodes[node].run, planned: self.now });
        }
    }

    pub(super) fn measure(&mut self, node: usize, planned: i64) {
        let (now, report_interval_ms, is_busy) = (self.now, self.timing.report_interval_ms, self.nodes[node].disk.is_busy());
        let host = &mut self.hosts[node];
        let call_at = [host.hung_at, is_busy.then_some(host.busy_since)].into_iter().flatten().min();
        if call_at.is_none() {
            host.synced_at = host.synced_at.max(Some(now - self.random.between(0, report_interval_ms)));
        }
        let disk_wait_ms = call_at.map_or(0, |call_at| (planned - call_at).max(0));
        let cpu_wait_ms = (planned >= host.report_at).then_some(now - planned);
        if cpu_wait_ms.is_some() {
            host.report_at = host.report_at.max(now - report_interval_ms / 2)
                + self.random.between(report_interval_ms * 4 / 5, report_interval_ms * 6 / 5);
        }
        let planned =
            host.report_at.min(if disk_wait_ms >= report_interval_ms / 2 { now + report_interval_ms / 10 } else { i64::MAX }).max(now + 1);
        let local_health =
            LocalHealth { disk_wait_ms, synced_ago_ms: host.synced_at.map(|at| now - at), is_log_backlogged: false, cpu_wait_ms };
        let placement = Placement { priority: host.priority.unwrap_or(1), is_on: !host.keeps_lead };
        self.nodes[node].zab.iter_mut().for_each(|zab| zab.set_placement(placement));
        self.at(planned, Event::LocalHealth { node, run: self.nodes[node].run, planned });
        self.input(node, Input::LocalHealth(local_health));
    }

    pub(super) fn note_disk_call(&mut self, node: usize) {
        self.hosts.get_mut(node).into_iter().for_each(|host| host.busy_since = self.now);
    }

    /// Whether the disk finishes the write that is due.
    pub(super) fn disk_answers(&mut self, node: usize) -> bool {
        let Some(host) = self.hosts.get_mut(node) else { return true };
        host.owes_write = host.hung_at.is_some();
        if !host.owes_write {
            host.synced_at = Some(host.busy_since);
        }
        !host.owes_write
    }

    /// Pauses a throttled process that has used its CPU quota for this period.
    pub(super) fn throttle(&mut self, node: usize) {
        if let Some(period_ms) = self.hosts.get(node).and_then(|host| host.period_ms)
            && self.now % period_ms >= period_ms / RUNNING_PART
        {
            self.nodes[node].stopped_until = self.nodes[node].stopped_until.max(Some(self.now - self.now % period_ms + period_ms));
        }
    }

    pub(super) fn redial(&mut self, node: usize, peer: ServerId) {
        let peer = peer.0 as usize - 1;
        self.network.forgotten.retain(|pair| *pair != [node, peer] && *pair != [peer, node]);
        self.repeat_mail(node, peer);
        self.repeat_mail(peer, node);
    }

    pub(crate) fn infect(&mut self, node: usize, sickness: Sickness) {
        self.say(|| format!("{node} falls ill: {sickness:?}"));
        match sickness {
            Sickness::HungDisk => {
                _ = self.hosts[node].hung_at.get_or_insert(self.now + self.random.between(0, self.timing.report_interval_ms))
            }
            Sickness::FilteredPort => self.network.filtered.push(node),
            Sickness::NarrowPath => self.network.narrow.push(node),
            Sickness::Throttled(period_ms) => self.hosts[node].period_ms = Some(period_ms),
            Sickness::Far(ms) => self.network.distance_ms[node] = ms,
        }
    }

    /// Picks a random gray failure, with durations scaled to the report interval.
    pub(crate) fn any_sickness(&mut self) -> Sickness {
        let period_ms = self.timing.report_interval_ms / self.random.pick(&[10, 2, 1]).expect("a period");
        let distance_ms = self.random.between(0, self.timing.report_interval_ms / 5);
        let all = [
            Sickness::HungDisk,
            Sickness::FilteredPort,
            Sickness::NarrowPath,
            Sickness::Throttled(period_ms.max(10)),
            Sickness::Far(distance_ms),
        ];
        self.random.pick(&all).expect("a sickness")
    }

    /// Occasionally gives one of `nodes` a gray failure and a random leader priority.
    pub(crate) fn infect_one_of(&mut self, nodes: &[usize]) {
        if !self.hosts.is_empty() && self.random.chance(30) {
            let (node, sickness) = (self.random.pick(nodes).expect("there is a server"), self.any_sickness());
            self.hosts[node].priority = Some(self.random.between(0, 2) as u8);
            self.infect(node, sickness);
        }
    }

    /// Ends all gray failures.
    pub(crate) fn cure(&mut self) {
        for node in 0..self.hosts.len() {
            let host = &mut self.hosts[node];
            (host.hung_at, host.period_ms, self.network.distance_ms[node]) = (None, None, 0);
            if std::mem::take(&mut host.owes_write) {
                self.after(0, Event::Disk { node, run: self.nodes[node].run });
            }
        }
        self.network.filtered.clear();
        self.network.narrow.clear();
        for (stream, end) in std::mem::take(&mut self.network.blocked) {
            self.after(0, Event::Stream { stream, end });
        }
    }
}
