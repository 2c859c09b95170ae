//! Checks that the lease state machine never allows two active hosts, even if their clock rates differ by 10%.
//!
//! In this model, messages can be delayed or lost, reads can be stale, sessions can expire at any time, and an agent can hang forever. The
//! only assumption is that the agent's watchdog process turns the service off by its deadline.

use std::collections::HashSet;
use std::time::Duration;

use crate::records::lease::Lease;
use crate::role::rule::{Machine, Owner, Phase, Sight, Step};
use crate::system::clock::Moment;

const S: Duration = Duration::from_secs(6);
/// The time that the watchdog process waits past the fencing deadline, plus the time that stopping a database may take.
const FENCE_TIME: Duration = Duration::from_millis(6000 / 48 + 6000 / 8);
/// Four ticks equal one session timeout on the faster clock, so the search includes the earliest possible promotion.
const TICK_MS: u64 = 1364;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Message {
    Claim,
    Release,
    Renewal(i64, Lease),
    Proven(i64, Lease),
    Read(Sight),
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Read,
    Prove,
    Deliver,
    Lose,
    Act,
    Resign,
    Expire,
    Restart,
}

/// The events that the search tries for the master and for the successor. Message loss is modelled by never delivering a message.
const EVENTS: [&[Event]; 2] =
    [&[Event::Prove, Event::Deliver, Event::Act, Event::Resign, Event::Expire], &[Event::Read, Event::Prove, Event::Deliver, Event::Act]];

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Host {
    clock_percent: u64,
    machine: Machine,
    stamp: i64,
    message: Option<Message>,
    is_promoted: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct World {
    ms: u64,
    hosts: Vec<Host>,
    stamp: i64,
    holder: Option<(usize, i64)>,
    is_released: bool,
    /// The master's session timeout as successors see it. Tests set it below the real timeout to verify that too short a wait is detected.
    told: Duration,
}

impl World {
    /// Creates a world in which host 0 is the elected master and its service is writable.
    fn new(clocks: &[u64], told: Duration) -> Self {
        use Event::{Act, Deliver, Prove, Read};
        let hosts = clocks.iter().map(|&clock_percent| Host { clock_percent, ..Host::default() }).collect();
        let mut world = Self { hosts, told, is_released: true, ..Self::default() };
        (0..clocks.len()).for_each(|host| world.apply(host, Act));
        for event in [Read, Deliver, Act, Deliver, Read, Deliver, Prove, Deliver, Deliver, Act, Act, Read, Deliver] {
            world.apply(0, event);
        }
        assert_eq!(world.on(), [0]);
        world
    }

    fn now(&self, host: usize) -> Moment {
        Moment(self.ms * self.hosts[host].clock_percent / 100)
    }

    /// Returns the hosts whose service is writable, or whose agent reports it as writable.
    fn on(&self) -> Vec<usize> {
        let is_on = |index: &usize| {
            let host = &self.hosts[*index];
            let now = self.now(*index);
            host.machine.is_on(now)
                || (host.is_promoted && host.machine.lease().is_some_and(|(_, lease)| now < lease.fence_at() + FENCE_TIME))
        };
        (0..self.hosts.len()).filter(is_on).collect()
    }

    fn apply(&mut self, index: usize, event: Event) {
        let now = self.now(index);
        let owner = match self.holder {
            Some((holder, token)) if holder == index => Owner::Me(token),
            Some(_) => Owner::Other,
            None if self.is_released => Owner::Released,
            None => Owner::Vanished,
        };
        let host = &mut self.hosts[index];
        let sight = Sight { owner, stamp: self.stamp, timeout: self.told };
        match (event, host.machine.step(now)) {
            (Event::Read, _) => host.message = host.message.or(Some(Message::Read(sight))),
            (Event::Prove, _) => {
                host.message = host.message.or(host.machine.token().map(|token| Message::Renewal(token, Lease { sent: now, timeout: S })))
            }
            (Event::Deliver, _) => self.deliver(index),
            (Event::Lose, _) => host.message = None,
            (Event::Resign, _) => host.machine.resign(),
            (Event::Expire, _) => self.holder = self.holder.filter(|(holder, _)| *holder != index),
            (Event::Restart, _) => {
                let saved = host.machine.lease().filter(|_| host.is_promoted);
                let is_on = host.machine.phase() == Phase::On;
                host.machine = saved.map(|(token, lease)| Machine::resumed(token, lease, is_on)).unwrap_or_default();
                host.message = None;
            }
            (Event::Act, Step::Claim) => host.message = host.message.or(Some(Message::Claim)),
            (Event::Act, Step::Release) => host.message = host.message.or(Some(Message::Release)),
            (Event::Act, Step::Promote) => host.is_promoted = host.machine.begin_promote(now),
            (Event::Act, Step::Wait) => host.machine.promoted(),
            (Event::Act, Step::Demote) => {
                host.is_promoted = false;
                host.machine.demoted();
            }
        }
    }

    fn deliver(&mut self, index: usize) {
        let now = self.now(index);
        let host = &mut self.hosts[index];
        match host.message.take() {
            Some(Message::Read(sight)) => {
                host.stamp = sight.stamp;
                host.machine.observe(now, sight);
            }
            Some(Message::Proven(token, lease)) => host.machine.proven(now, token, lease),
            // Model the real multi: the `term` znode must be unchanged, and the `holder` znode must be absent for a claim and present
            // otherwise.
            Some(write) if host.stamp == self.stamp && self.holder.is_none() == (write == Message::Claim) => {
                self.stamp += 1;
                self.is_released = write == Message::Release;
                match write {
                    Message::Renewal(token, lease) => host.message = Some(Message::Proven(token, lease)),
                    Message::Claim => self.holder = Some((index, self.stamp)),
                    _ => self.holder = None,
                }
            }
            _ => {}
        }
    }
}

/// Explores all event orderings of one failover, bounded to three writes and five ticks. Returns a state with two active hosts, if any.
fn search(clocks: [u64; 2], told: Duration) -> Option<World> {
    let start = World::new(&clocks, told);
    let stamp_max = start.stamp + 3;
    let mut seen = HashSet::new();
    let mut open = vec![start];
    let mut has_failed_over = false;
    while let Some(world) = open.pop() {
        if world.on().len() > 1 {
            return Some(world);
        }
        has_failed_over |= world.on() == [1] && world.hosts[0].is_promoted;
        let events = (0..2).flat_map(|host| EVENTS[host].iter().map(move |event| (host, *event))).map(|(host, event)| {
            let mut next = world.clone();
            next.apply(host, event);
            next
        });
        // Prune states in which host 1 can no longer be promoted within the bounds. It needs two writes: a claim and a renewal.
        let is_relevant = |next: &World| {
            let has_claimed = next.holder.is_some_and(|(holder, _)| holder == 1) || next.hosts[1].machine.token().is_some();
            next.ms <= 5 * TICK_MS && next.stamp + if has_claimed { 0 } else { 2 } <= stamp_max
        };
        let all = events.chain([World { ms: world.ms + TICK_MS, ..world.clone() }]);
        open.extend(all.filter(|next| *next != world && is_relevant(next) && seen.insert(next.clone())));
    }
    println!("{} states", seen.len());
    assert!(has_failed_over, "the bounds leave no room for a failover");
    None
}

/// Runs long random simulations of three hosts. Returns the number of promotions, or a state with two active hosts.
fn run_random(told: Duration) -> Result<u64, World> {
    let mut promotions = 0;
    for seed in 0..100 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut world = World::new(&[(); 3].map(|()| 100 + 10 * random.u64(0..2)), told);
        let mut stopped = 0;
        for _ in 0..10_000 {
            let host = random.usize(..3);
            let roll = random.usize(..1000);
            let was_promoted = world.hosts[host].is_promoted;
            match roll {
                0..3 => stopped = random.usize(..4),
                3..15 => world.apply(host, [Event::Expire, Event::Lose, Event::Resign, Event::Restart][roll % 4]),
                15..100 => world.ms += random.u64(..500),
                _ if host != stopped => world.apply(host, [Event::Read, Event::Prove, Event::Deliver, Event::Act][roll % 4]),
                _ => {}
            }
            promotions += u64::from(world.hosts[host].is_promoted && !was_promoted);
            if world.on().len() > 1 {
                return Err(world);
            }
        }
    }
    Ok(promotions)
}

#[test]
fn no_order_of_events_has_two_active_hosts() {
    assert_eq!(search([100, 110], S), None);
}

#[test]
fn no_long_run_has_two_active_hosts() {
    assert!(run_random(S).unwrap() > 500);
}

#[test]
fn the_model_detects_a_successor_that_is_promoted_too_early() {
    for told in [Duration::ZERO, S / 2] {
        assert!(search([100, 110], told).is_some());
        assert!(run_random(told).is_err());
    }
}
