//! Simulates the election port: delivers votes between servers and checks their content.

use paddock::ids::{Epoch, ServerId, Zxid};
use paddock::zab::{Input, Notification, ServerState};

use super::{Event, Node, World};

impl World {
    pub(super) fn notify(&mut self, from: usize, to: ServerId, notification: Notification) {
        self.check_vote(from, &notification);
        let to = to.0 as usize - 1;
        self.network.mailboxes[from][to].last = Some(notification.clone());
        self.post(from, to, notification);
    }

    /// Checks that a server's vote for itself reports only durable state. A server that has lost data is exempt, because it may adopt its
    /// own earlier vote from a peer. That is safe, because the actual histories are compared when it leads.
    fn check_vote(&self, node: usize, notification: &Notification) {
        let Node { id, disk, .. } = &self.nodes[node];
        if notification.state == ServerState::Looking && notification.vote.leader == *id && !disk.was_lost {
            assert!(
                notification.vote.zxid <= disk.last_zxid(),
                "a vote's zxid is durable: {} of {}",
                notification.vote.zxid,
                disk.last_zxid()
            );
            // A vote with zxid -1 is an abstention, which no server adopts. Its epoch 1 only tells empty servers that the ensemble has
            // data.
            let only_tells_of_history = notification.vote.zxid == Zxid(-1) && notification.vote.peer_epoch == Epoch(1);
            assert!(only_tells_of_history || Some(notification.vote.peer_epoch) <= disk.current_epoch, "a vote's epoch is durable");
            assert!(notification.vote.peer_epoch >= notification.vote.zxid.epoch(), "a server with a txn of an epoch has adopted it");
        }
    }

    pub(super) fn post(&mut self, from: usize, to: usize, notification: Notification) {
        let late = if self.random.chance(self.network.late_percent) { self.random.between(20, 100) } else { 0 };
        let arrival = self.now + self.network.latency(&mut self.random) + late + self.network.distance(from, to);
        let mailbox = &mut self.network.mailboxes[from][to];
        // The new notification replaces a pending one, and arrives no later than that one would have.
        let arrival = mailbox.due.as_ref().map_or(arrival, |(due, _)| arrival.min(*due).max(self.now));
        let last_signal = self.nodes[from].failover.arrivals.get(&to).filter(|_| self.network.keeps_order);
        let arrival = last_signal.map_or(arrival, |last| arrival.max(last + 1));
        mailbox.due = Some((arrival, notification));
        self.at(arrival, Event::Mail { from, to });
    }

    pub(super) fn mail(&mut self, from: usize, to: usize) {
        let mailbox = &mut self.network.mailboxes[from][to];
        if mailbox.due.as_ref().is_none_or(|(due, _)| *due > self.now) {
            return;
        }
        let Some((_, notification)) = mailbox.due.take() else { return };
        let is_dropped = self.network.drops_votes(from, to);
        if is_dropped && !self.network.rejects_connections {
            return;
        }
        if self.nodes[to].zab.is_some() && !is_dropped {
            let from = self.nodes[from].id;
            self.input(to, Input::Notification { from, notification });
        } else if self.nodes[from].zab.is_some() {
            let peer = self.nodes[to].id;
            self.input(from, Input::PeerUnreachable(peer));
        }
    }
}
