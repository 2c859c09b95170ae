//! Simulates the server side of client connections: queued requests, and the replies that are buffered during a leader change.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use paddock::ids::{ConnectionId, SessionId};
use paddock::replica::{Input, Request};
use paddock::request::read::ReadContext;
use paddock::tree::data_tree::DataTree;
use paddock::tree::watch::WatchAccess;

use crate::requests::Read;
use crate::world::{Event, Told, World};

/// A read. It may wait for the write before it, whose xid is one less.
pub(crate) struct Reading {
    pub session: SessionId,
    pub xid: i32,
    pub read: Read,
}

/// What a client sends.
pub(crate) enum Sent {
    Write(Request),
    Read(Reading),
}

/// What a replica does to connections, in the order of its effects.
pub(crate) enum Act {
    Tell(ConnectionId, Told),
    Suspend(ConnectionId),
    Unsuspend(ConnectionId),
    CloseAll,
}

#[derive(Default)]
pub(crate) struct Connection {
    /// Requests that are not executed yet.
    unread: VecDeque<Sent>,
    /// The xid of the newest write that has no reply yet.
    writing: Option<i32>,
    /// While the connection is suspended: the time of the suspension, and the buffered replies and events.
    held: Option<(i64, Vec<Told>)>,
    is_closed: bool,
    /// Set once the session's close has been proposed.
    drops_requests: bool,
}

/// Reads that wait for a write, by connection and by the xid of that write.
pub(crate) type Behind = BTreeMap<(ConnectionId, i32), Reading>;

/// Answers a read, and sets its watch.
pub(crate) fn look(tree: &DataTree, watches: WatchAccess<'_>, connection: ConnectionId, Reading { session, xid, read }: &Reading) -> Told {
    let ((op, body), mut frame) = (read.encode(), Vec::new());
    ReadContext::new(tree, watches, (connection.slot, *session), &[], false).answer(*xid, op, &body, &mut frame);
    Told::Read { xid: *xid, zxid: tree.last_zxid(), frame }
}

impl World {
    pub(crate) fn connect_client(&mut self, node: usize, connection: ConnectionId) {
        self.nodes[node].connections.insert(connection, Connection::default());
    }

    /// Removes a connection and its watches. Returns false if it was already removed.
    pub(crate) fn end(&mut self, node: usize, connection: ConnectionId) -> bool {
        let own = &mut self.nodes[node];
        own.behind.retain(|(of, _), _| *of != connection);
        own.shared.watches.lock().remove_watcher(connection.slot);
        own.connections.remove(&connection).is_some()
    }

    /// For how long a connection has been suspended, ms.
    pub(crate) fn suspended_ms(&self, node: usize, connection: ConnectionId) -> Option<i64> {
        let own = self.nodes[node].connections.get(&connection).filter(|own| !own.is_closed)?;
        own.held.as_ref().map(|(since, _)| self.now - since)
    }

    /// Receives a request. Some writes bypass a suspension, as if the server had read them just before it.
    pub(crate) fn receive(&mut self, node: usize, connection: ConnectionId, sent: Sent) {
        let was_read = self.random.chance(30);
        let Some(own) = self.nodes[node].connections.get_mut(&connection).filter(|own| !own.is_closed) else { return };
        match sent {
            Sent::Write(request) if was_read && own.unread.is_empty() => self.submit(node, request),
            sent => own.unread.push_back(sent),
        }
        self.execute(node, connection);
    }

    fn submit(&mut self, node: usize, request: Request) {
        let Some(own) = self.nodes[node].connections.get_mut(&request.connection) else { return };
        own.drops_requests |= request.session.is_closing();
        if !own.drops_requests {
            own.writing = Some(request.xid);
            self.say(|| format!("{node} gets the request {} on {}", request.xid, request.connection.slot));
            self.turn(node, vec![Input::Request(request)]);
        }
    }

    /// Executes the requests of a connection, unless it is suspended or a read has to wait for the lease.
    pub(crate) fn execute(&mut self, node: usize, connection: ConnectionId) {
        loop {
            let (has_lease, shared) = (self.now <= self.nodes[node].lease_until_ms, Arc::clone(&self.nodes[node].shared));
            let Some(own) = self.nodes[node].connections.get_mut(&connection).filter(|own| own.held.is_none() && !own.is_closed) else {
                return;
            };
            match (own.unread.pop_front_if(|sent| has_lease || matches!(sent, Sent::Write(_))), own.writing) {
                (None, _) => return,
                _ if own.drops_requests => {}
                (Some(Sent::Write(request)), _) => self.submit(node, request),
                (Some(Sent::Read(reading)), Some(xid)) => drop(self.nodes[node].behind.insert((connection, xid), reading)),
                (Some(Sent::Read(reading)), None) => {
                    let told = look(&shared.tree.read(), WatchAccess::Free(&shared.watches), connection, &reading);
                    self.tell(node, connection, told);
                }
            }
        }
    }

    /// Schedules the queued requests that this turn may have unblocked.
    pub(crate) fn wake_connections(&mut self, node: usize) {
        let waiting = self.nodes[node].connections.iter().filter(|(_, own)| own.held.is_none() && !own.unread.is_empty());
        for connection in waiting.map(|(&connection, _)| connection).collect::<Vec<_>>() {
            self.at(self.now, Event::Execute { node, connection });
        }
    }

    pub(crate) fn act(&mut self, node: usize, act: Act) {
        match act {
            Act::Tell(connection, told) => self.tell(node, connection, told),
            Act::Suspend(connection) => {
                self.say(|| format!("{node} suspends {}", connection.slot));
                if let Some(own) = self.nodes[node].connections.get_mut(&connection) {
                    assert!(own.held.replace((self.now, Vec::new())).is_none(), "a connection is suspended once");
                }
            }
            Act::Unsuspend(connection) => {
                self.say(|| format!("{node} goes on with {}", connection.slot));
                let held = self.nodes[node].connections.get_mut(&connection).and_then(|own| own.held.take());
                self.kept += usize::from(held.is_some());
                held.into_iter().flat_map(|(_, held)| held).for_each(|told| self.tell(node, connection, told));
            }
            Act::CloseAll => {
                let open = self.nodes[node].connections.iter().filter(|(_, own)| own.held.is_none());
                for connection in open.map(|(&connection, _)| connection).collect::<Vec<_>>() {
                    self.tell(node, connection, Told::Closed);
                }
            }
        }
    }

    /// Closes all client connections of a crashed server.
    pub(crate) fn drop_connections(&mut self, node: usize) {
        for connection in self.nodes[node].connections.keys().copied().collect::<Vec<_>>() {
            self.tell(node, connection, Told::Closed);
            self.end(node, connection);
        }
    }

    fn tell(&mut self, node: usize, connection: ConnectionId, told: Told) {
        let Some(own) = self.nodes[node].connections.get_mut(&connection).filter(|own| !own.is_closed) else { return };
        if let Told::Reply { xid, .. } = told {
            own.writing.take_if(|newest| *newest == xid);
        }
        own.is_closed = matches!(told, Told::Closed);
        match &mut own.held {
            Some((_, held)) if !own.is_closed => held.push(told),
            _ => self.at(self.now + 1, Event::Client { connection, told }),
        }
    }
}
