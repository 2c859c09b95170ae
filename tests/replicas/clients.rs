//! Clients of the simulated ensemble, with a few requests in flight each, and the checks of their replies.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use jute::Encode;
use paddock::ids::{ConnectionId, SessionId, Zxid};
use paddock::proto::op_code::OpCode;
use paddock::proto::password;
use paddock::proto::records::client as records;
use paddock::replica::{Input, LocalSessions, Request};
use paddock::session::SessionCell;
use paddock::tree::acl::Identity;

use crate::connections::{Reading, Sent};
use crate::members;
use crate::promises::{Promises, Written};
use crate::requests::{self, Part, Read};
use crate::watches::Watches;
use crate::world::{Answer, Event, TICK_MS, Told, World};

/// Session timeouts, chosen by seed. The shortest expire long before an isolated server leaves its leader.
const SESSION_TICKS: [i32; 3] = [3, 8, 30];
/// Maximum time for which a server may serve a session that the others have closed, ms.
const BEHIND_MAX_MS: i64 = TICK_MS / 2;
/// A request is answered, or its connection is closed, within this many times syncLimit.
const ANSWER_SYNC_LIMITS: i64 = 4;

/// The reconfigurations that clients ask for, where reconfiguration is enabled.
pub(crate) enum Reconfigs {
    Any,
    To(String),
    None,
}

/// A pending request of a client.
enum PendingRequest {
    Write { parts: Vec<Part>, since: Zxid },
    Sync { known: BTreeSet<String>, since: Zxid },
    Read(Read),
    Close,
}

#[derive(Default)]
struct Client {
    session: Option<SessionId>,
    /// The last session that the client asked to close, on any connection. The close may take effect at any time.
    closing: Option<SessionId>,
    cell: Option<Arc<SessionCell>>,
    connection: Option<(usize, ConnectionId)>,
    /// The pending requests with their xids, oldest first.
    asked: VecDeque<(i32, PendingRequest)>,
    asked_ms: i64,
    /// The xid of the last request. As in kazoo, the xids restart on each connection.
    xid: i32,
    seen: Zxid,
    /// The zxid of the last reply.
    replied: Zxid,
    watches: Watches,
}

/// All clients, and what the checkers know.
pub(crate) struct Clients {
    clients: Vec<Client>,
    of: BTreeMap<ConnectionId, usize>,
    pub session_ms: i32,
    pub reconfigs: Reconfigs,
    /// This many clients send the same xids on one short connection after the other.
    pub restless_count: usize,
    next_slot: u32,
    next_name: u64,
    /// Names of persistent znodes whose creation was acknowledged.
    pub acknowledged: BTreeSet<String>,
    /// The newest zxid in a reply to a write.
    newest: Zxid,
    promises: Promises,
}

impl Clients {
    pub(crate) fn new(seed: u64, count: usize) -> Self {
        let clients = (0..count).map(|_| Client::default()).collect();
        Self {
            clients,
            of: BTreeMap::new(),
            session_ms: SESSION_TICKS[(seed / 2 % 3) as usize] * TICK_MS as i32,
            reconfigs: Reconfigs::Any,
            restless_count: 0,
            next_slot: 0,
            next_name: 0,
            acknowledged: BTreeSet::new(),
            newest: Zxid::ZERO,
            promises: Promises::default(),
        }
    }

    /// Returns fresh clients that have seen no zxid, and whose connection ids and znode names do not collide with those of `self`.
    pub(crate) fn successors(&self) -> Self {
        let Self { session_ms, next_slot, next_name, .. } = *self;
        Self { session_ms, next_slot, next_name, reconfigs: Reconfigs::None, ..Self::new(0, self.clients.len()) }
    }

    /// All replies and events, those of connections that are still open included.
    pub(crate) fn promises(mut self) -> Promises {
        self.clients.iter_mut().for_each(|client| client.watches.end(&mut self.promises));
        self.promises
    }

    /// Every client without a pending request sends one.
    pub(crate) fn act(&mut self, world: &mut World) {
        for index in 0..self.clients.len() {
            match (self.clients[index].connection, self.clients[index].asked.is_empty()) {
                (None, _) => self.connect(index, world),
                (Some((node, connection)), true) if self.clients[index].cell.is_some() => self.ask(index, node, connection, world),
                (Some((node, connection)), _) => self.wait(index, node, connection, world),
            }
            if let Some(cell) = &self.clients[index].cell
                && world.random.chance(90)
            {
                cell.touch(world.now);
            }
        }
    }

    /// Checks that a waiting client has not waited too long, and occasionally abandons its connection.
    fn wait(&mut self, index: usize, node: usize, connection: ConnectionId, world: &mut World) {
        let client = &self.clients[index];
        let sync_limit_ms = world.timing.sync_limit_ms();
        assert!(
            client.asked.is_empty() || world.now - client.asked_ms <= ANSWER_SYNC_LIMITS * sync_limit_ms,
            "a request of {:?} is lost",
            client.session
        );
        if let Some(suspended_ms) = world.suspended_ms(node, connection) {
            let session_ms = i64::from(self.session_ms);
            let hold_ms = if world.holds_connections { sync_limit_ms.min(session_ms / 2) } else { 0 };
            assert!(suspended_ms <= hold_ms.max(session_ms / 4) + 1, "a connection waits for a leader for {suspended_ms} ms");
            if client.closing != client.session {
                self.check_alive(index, world);
            }
        }
        // Give up only soon after sending, or a lost request would never be detected.
        if client.cell.is_some() && world.now - client.asked_ms < 3 * TICK_MS && world.random.chance(3) {
            self.abort_session(index);
        }
    }

    /// The client abandons its connection without the server noticing.
    fn abort_session(&mut self, index: usize) {
        let client = &mut self.clients[index];
        (client.connection, client.cell) = (None, None);
        client.asked.clear();
        client.watches.end(&mut self.promises);
    }

    fn connect(&mut self, index: usize, world: &mut World) {
        let node = world.random.between(0, world.nodes.len() as i64 - 1) as usize;
        // A client refuses a server that is behind what it has seen (docs/protocol/client.md §2.3).
        if world.nodes[node].replica.is_none() || self.clients[index].seen > world.nodes[node].shared.tree.read().last_zxid() {
            return;
        }
        self.next_slot += 1;
        let connection = ConnectionId { slot: self.next_slot, generation: 0 };
        self.of.insert(connection, index);
        self.clients[index].connection = Some((node, connection));
        self.clients[index].xid = 0;
        world.connect_client(node, connection);
        world.say(|| format!("{node} gets the connection {} of {:?}", connection.slot, self.clients[index].session));
        let input = match self.clients[index].session {
            None => Input::OpenSession { connection, timeout_ms: self.session_ms, takes_read_only: false },
            Some(session) => {
                let password = password::generate(session).to_vec();
                Input::ResumeSession { connection, session, password, timeout_ms: self.session_ms, takes_read_only: false }
            }
        };
        world.turn(node, vec![input]);
    }

    fn ask(&mut self, index: usize, node: usize, connection: ConnectionId, world: &mut World) {
        if index < self.restless_count {
            return self.ask_once(index, node, connection, world);
        }
        if world.random.chance(2) {
            return self.hang_up(index, world);
        }
        self.clients[index].asked_ms = world.now;
        if world.random.chance(3) {
            // The network delays a write, for longer than its client waits.
            let (sent, at) = (self.write(index, connection, world), world.now + world.random.between(0, 8 * TICK_MS));
            world.at(at, Event::Late { node, connection, sent });
            return self.abort_session(index);
        }
        // Client 0 only reads while its server is unplugged, because a pending write would block all further replies.
        let only_reads = world.random.chance(30) || (index == 0 && world.unplugged.contains(&node));
        let writes = if only_reads { 0 } else { world.random.pick(&[1, 1, 1, 2, 5]).expect("there are some") };
        for _ in 0..writes {
            let sent = self.write(index, connection, world);
            world.receive(node, connection, sent);
            if matches!(self.clients[index].asked.back(), Some((_, PendingRequest::Close))) {
                return;
            }
            if world.random.chance(30) {
                self.read(index, node, connection, world);
            }
        }
        if only_reads {
            self.read(index, node, connection, world);
        }
    }

    /// Pipelines a sync, a read and a write, and then reconnects. The write is often delayed until the next connection reuses its xid.
    fn ask_once(&mut self, index: usize, node: usize, connection: ConnectionId, world: &mut World) {
        if self.clients[index].xid > 0 {
            return self.hang_up(index, world);
        }
        self.clients[index].asked_ms = world.now;
        let sync = self.request(index, connection, self.sync());
        world.receive(node, connection, sync);
        self.read(index, node, connection, world);
        let sent = self.write(index, connection, world);
        if world.random.chance(50) {
            let at = world.now + world.random.between(0, TICK_MS);
            world.at(at, Event::Late { node, connection, sent });
            self.abort_session(index);
        } else {
            world.receive(node, connection, sent);
        }
    }

    fn read(&mut self, index: usize, node: usize, connection: ConnectionId, world: &mut World) {
        let read = requests::read(&mut world.random);
        let session = self.clients[index].cell.as_ref().expect("it has a session").id();
        let xid = self.number(index, PendingRequest::Read(read.clone()));
        world.receive(node, connection, Sent::Read(Reading { session, xid, read }));
    }

    /// Builds a random write, sync or session close.
    fn write(&mut self, index: usize, connection: ConnectionId, world: &mut World) -> Sent {
        let request = match world.random.between(0, 99) {
            0 => (OpCode::CLOSE_SESSION, Vec::new(), PendingRequest::Close),
            1..25 => self.sync(),
            _ => {
                self.next_name += 1;
                let parts = match &self.reconfigs {
                    Reconfigs::Any if world.changes && world.random.chance(5) => {
                        vec![members::change(world.nodes.len(), &mut world.random)]
                    }
                    Reconfigs::To(members) => vec![Part::Reconfig { members: members.clone() }],
                    _ => requests::write(&mut world.random, self.next_name),
                };
                let (op, body) = requests::encode(&parts);
                (op, body, PendingRequest::Write { parts, since: self.newest })
            }
        };
        self.request(index, connection, request)
    }

    fn sync(&self) -> (OpCode, Vec<u8>, PendingRequest) {
        let body = records::SyncRequest { path: Some("/".into()) }.to_vec();
        (OpCode::SYNC, body, PendingRequest::Sync { known: self.acknowledged.clone(), since: self.newest })
    }

    fn request(&mut self, index: usize, connection: ConnectionId, (op, body, asked): (OpCode, Vec<u8>, PendingRequest)) -> Sent {
        let session = Arc::clone(self.clients[index].cell.as_ref().expect("it has a session"));
        let (xid, identities) = (self.number(index, asked), [Identity::new("ip", "10.0.0.1")].into());
        Sent::Write(Request { connection, session, xid, op, body: body.into(), identities })
    }

    fn number(&mut self, index: usize, asked: PendingRequest) -> i32 {
        let client = &mut self.clients[index];
        if matches!(asked, PendingRequest::Close) {
            client.closing = client.session;
        }
        client.xid += 1;
        if let (PendingRequest::Write { parts, .. }, Some(session)) = (&asked, client.session) {
            self.promises.sent.entry(session).or_default().push_back((client.xid, parts.clone()));
        }
        client.asked.push_back((client.xid, asked));
        client.xid
    }

    /// The client closes its connection, and reconnects later.
    fn hang_up(&mut self, index: usize, world: &mut World) {
        let client = &mut self.clients[index];
        let Some((node, connection)) = client.connection.take() else { return };
        client.asked.clear();
        client.watches.end(&mut self.promises);
        if let Some(cell) = client.cell.take()
            && world.end(node, connection)
        {
            world.turn(node, vec![Input::Disconnected { connection, session: cell.id() }]);
        }
    }

    /// A client gets a reply or an event.
    pub(crate) fn told(&mut self, connection: ConnectionId, told: Told, world: &mut World) {
        let Some(&index) = self.of.get(&connection) else { return };
        if self.clients[index].connection.is_none_or(|(_, current)| current != connection) {
            return;
        }
        match told {
            Told::Opened(cell) => {
                let client = &mut self.clients[index];
                assert!(client.session.is_none_or(|session| session == cell.id()), "a client gets its own session");
                (client.session, client.cell) = (Some(cell.id()), Some(cell));
            }
            Told::Refused => {
                self.clients[index].session = None;
                self.lost(index, world);
            }
            Told::Closed => self.lost(index, world),
            Told::Reply { xid, zxid, answer, children } => {
                if let Some(asked) = self.replied(index, xid, zxid) {
                    self.answered(index, (xid, asked), (zxid, answer), &children, world);
                }
            }
            Told::Read { xid, zxid, frame } => {
                self.check_alive(index, world);
                let Some(PendingRequest::Read(read)) = self.replied(index, xid, zxid) else { panic!("the answer to no read") };
                let found = read.decode(&frame);
                self.clients[index].watches.answered(&read, &found, zxid);
                self.promises.reads.push((zxid, read, found));
            }
            Told::Event { zxid, event, path } => {
                let client = &mut self.clients[index];
                client.seen = client.seen.max(zxid);
                client.watches.fire(zxid, event, &path, &mut self.promises);
            }
        }
    }

    /// Checks that a server stops serving a closed session in time. Otherwise a client could believe that it still holds a lock.
    fn check_alive(&self, index: usize, world: &mut World) {
        let client = &self.clients[index];
        if let (Some((node, _)), Some(session)) = (client.connection, client.session) {
            let outlived_ms = world.outlived_ms(node, session);
            assert!(outlived_ms <= BEHIND_MAX_MS, "{session} is over for {outlived_ms} ms, and server index {node} answers in it");
        }
    }

    fn lost(&mut self, index: usize, world: &mut World) {
        self.hang_up(index, world);
        self.clients[index].cell = None;
    }

    /// Checks the order of a reply, and returns the request that it answers.
    fn replied(&mut self, index: usize, xid: i32, zxid: Zxid) -> Option<PendingRequest> {
        let client = &mut self.clients[index];
        assert!(zxid >= client.seen, "session order: the zxid of a session goes back from {} to {zxid}", client.seen);
        client.seen = zxid;
        client.watches.seen(zxid);
        let (asked, request) = client.asked.pop_front().expect("a reply has a request");
        let is_write = matches!(request, PendingRequest::Write { .. });
        assert!(!is_write || zxid > client.replied, "session order: an earlier reply already showed the write {zxid}");
        client.replied = zxid;
        assert_eq!(xid, asked, "session order: replies come in the order of the requests");
        Some(request)
    }

    fn answered(
        &mut self,
        index: usize,
        (xid, asked): (i32, PendingRequest),
        (zxid, answer): (Zxid, Answer),
        children: &[String],
        world: &mut World,
    ) {
        match asked {
            PendingRequest::Write { parts, since } => self.written(index, (xid, parts), (zxid, since), answer, world.local_sessions),
            PendingRequest::Sync { known, since } => {
                assert!(zxid >= since, "a sync is answered at {zxid}, although {since} was acknowledged before it");
                let missing: Vec<_> = known.iter().filter(|name| !children.contains(name)).collect();
                assert!(answer.is_ok() && missing.is_empty(), "a sync shows what was acknowledged before it: {missing:?}");
            }
            PendingRequest::Close => {
                self.promises.closed.extend(self.clients[index].session.take().map(|session| (zxid, session)));
                self.lost(index, world);
            }
            PendingRequest::Read(_) => panic!("a read is answered as if it were a write"),
        }
    }

    fn written(&mut self, index: usize, (xid, parts): (i32, Vec<Part>), (zxid, since): (Zxid, Zxid), answer: Answer, local: LocalSessions) {
        let is_ephemeral = |part: &Part| matches!(part, Part::Create { flags, .. } if requests::is_ephemeral(*flags));
        let asked_by = (self.clients[index].session.expect("it has a session"), xid);
        if let Ok(created) = &answer {
            assert!(!parts.iter().any(is_ephemeral) || local != LocalSessions::Kept, "a local session owns no ephemerals");
            assert!(zxid > since, "linearizable writes: {parts:?} at {zxid}, begun after {since} was told");
            self.newest = self.newest.max(zxid);
            // Track only the names that start with `p` or `m`, because no client deletes those znodes.
            let names = created.iter().filter_map(|path| path.strip_prefix('/'));
            self.acknowledged.extend(names.filter(|name| name.starts_with(['p', 'm'])).map(Into::into));
        }
        self.promises.writes.push(Written { zxid, asked_by, parts, outcome: answer });
    }
}
