//! Tests how a server with the disk store behaves during slow disk reads, using a storage engine whose reads can be blocked on demand.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use jute::{Decode, Encode, Reader};
use paddock_engine::{Batch, Engine, EngineView, Model, NeedsDisk, Visit};
use parking_lot::{Mutex, RwLock};
use tokio::runtime::Runtime;

use super::clock::Clock;
use super::disk::command::Command;
use super::event_writer::EventWriter;
use super::node::Node;
use super::repair::Repairs;
use super::{settings, sweep};
use crate::admin::{FourLetterWords, Word};
use crate::config::Config;
use crate::ids::{Epoch, ServerId, Zxid};
use crate::net::peers::{FetchingInbox, PeerInbox, QueueingInbox};
use crate::net::{Connection, Context, Fetcher, IdleConnections, NetSettings, THROTTLED_LAYER_BYTES_MAX};
use crate::proto::op_code::OpCode;
use crate::proto::records::client::{self as records, GetDataRequest, MultiHeader};
use crate::proto::records::data::{Acl, Id};
use crate::proto::records::txn::TxnHeader;
use crate::replica::{self, Replica, Shared};
use crate::tree::acl::AclId;
use crate::tree::data_tree::DataTree;
use crate::tree::disk::{DiskFigures, DiskOptions, Loader};
use crate::tree::stat::{CONTAINER_OWNER, StatFields};
use crate::zab::{Input, LinkId, Message, Packet, SessionPacket, SessionPacketKind, TreeDigest};

const PATIENCE: Duration = Duration::from_secs(60);

/// Reads block while a test holds the write lock of `disk`.
#[derive(Clone, Default)]
struct Stalling<T> {
    inner: T,
    disk: Arc<RwLock<()>>,
    waiting: Arc<AtomicUsize>,
}

impl<T> Stalling<T> {
    fn reading(&self) -> &T {
        self.waiting.fetch_add(1, Relaxed);
        drop(self.disk.read());
        self.waiting.fetch_sub(1, Relaxed);
        &self.inner
    }
}

impl Engine for Stalling<Model> {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.reading().get(key)
    }

    fn get_cached(&self, _: &[u8]) -> Result<Option<Vec<u8>>, NeedsDisk> {
        Err(NeedsDisk)
    }

    fn get_many(&self, keys: &[&[u8]]) -> Vec<Option<Vec<u8>>> {
        self.reading().get_many(keys)
    }

    fn get_durable(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.reading().get_durable(key)
    }

    fn try_write(&self, batch: &Batch) -> bool {
        self.inner.try_write(batch)
    }

    fn write(&self, batch: &Batch) {
        self.inner.write(batch);
    }

    fn flush(&self) {
        self.inner.flush();
    }

    fn view(&self) -> Box<dyn EngineView> {
        Box::new(Stalling { inner: self.inner.view(), disk: Arc::clone(&self.disk), waiting: Arc::clone(&self.waiting) })
    }

    fn fail(&self, reason: &str) -> ! {
        self.inner.fail(reason)
    }
}

impl EngineView for Stalling<Box<dyn EngineView>> {
    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.reading().get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: Visit<'_>) {
        self.reading().scan(from, to, visit);
    }
}

struct NoWords;

impl FourLetterWords for NoWords {
    fn allows(&self, _: Word) -> bool {
        false
    }

    fn answer(&self, _: Word, _: Option<[u8; 8]>) -> Vec<u8> {
        Vec::new()
    }
}

struct DiskNode {
    engine: Stalling<Model>,
    node: Arc<Node>,
    context: Arc<Context>,
    settings: Config,
    runtime: Runtime,
    waits_at_start: u64,
}

impl DiskNode {
    /// Creates `/hot`, `/cold` with these children, and a container that once had a child. Each znode's data is its path.
    fn new(children: &[String]) -> Self {
        let engine = Stalling::<Model>::default();
        let mut loader = Loader::new(Arc::new(engine.clone()));
        loader.predefined();
        for path in ["/hot".to_owned(), "/cold".to_owned()].into_iter().chain(children.iter().map(|name| format!("/cold/{name}"))) {
            loader.znode(&path, Some(path.as_bytes()), AclId::OPEN, StatFields::created(1, 1, 0)).expect("a path");
        }
        loader
            .znode("/container", None, AclId::OPEN, StatFields { cversion: 1, ..StatFields::created(1, 1, CONTAINER_OWNER) })
            .expect("a path");
        loader.finish(Zxid(1), false).expect("a tree");
        let options = DiskOptions { cache_bytes: 64 << 20, ..DiskOptions::default() };
        let tree = DataTree::open(Arc::new(engine.clone()), options).expect("a store").0;
        let waits_at_start = tree.disk_figures().expect("on disk").waits;
        let (settings, shared, clock) = (Config::embedded_default("data".as_ref()), Arc::new(Shared::new(tree, 1)), Clock::new(false));
        let replica = Replica::standalone(settings::replica(&settings, 1, 1), Arc::clone(&shared), &[], None, clock.now());
        let event_writer = EventWriter::start(|connection: &Arc<Connection>| connection.flush()).expect("a thread");
        let node = Node::new(replica, Arc::clone(&shared), clock, event_writer, None, Repairs::new(&settings, None), &settings);
        let fetcher = Fetcher::start(&shared, &node.stats.fetches).expect("threads");
        let net = NetSettings { session_timeout_ms_min: 1, own_descriptors_from: i32::MAX, ..settings::net(&settings) };
        let context =
            Context::new(shared, node.clone(), Arc::new(NoWords), node.table.clone(), node.stats.clone(), net, node.clock.monotonic());
        let runtime = Runtime::new().expect("threads");
        runtime.spawn(persist(Arc::clone(&node)));
        Self { engine, node, context: Arc::new(context.with_fetcher(fetcher)), settings, runtime, waits_at_start }
    }

    /// A client that has read `/hot`.
    fn client(&self, timeout_ms: i32) -> RawClient {
        let _runtime = self.runtime.enter();
        let stream = self.context.connect_in_process(([127, 0, 0, 1], 1).into(), Arc::new([])).expect("there is room");
        stream.set_nonblocking(false).and_then(|()| stream.set_read_timeout(Some(PATIENCE))).expect("a socket");
        let mut client = RawClient(stream);
        client
            .0
            .write_all(&[&44_i32.to_be_bytes()[..], &[0; 12], &timeout_ms.to_be_bytes(), &[0; 11], &[16], &[0; 16]].concat())
            .expect("open");
        client.frame();
        client.call(read(OpCode::GET_DATA, "/hot"));
        client
    }

    fn figures(&self) -> DiskFigures {
        self.node.shared.tree.read().disk_figures().expect("on disk")
    }

    fn assert_no_read_under_the_lock(&self) {
        assert_eq!(self.figures().waits, self.waits_at_start);
    }

    /// Makes the engine reject writes, then creates znodes until the buffer of unwritten changes exceeds its limit.
    fn fill_layer(&self) {
        let mut client = self.client(30_000);
        self.engine.inner.set_refusing(true);
        let data = vec![7; THROTTLED_LAYER_BYTES_MAX as usize * 2 / 3];
        ["/hot/a", "/hot/b"].into_iter().for_each(|path| _ = client.call(create(path, &data, 0)));
        until(|| self.context.fetcher.as_ref().is_some_and(|fetcher| fetcher.is_layer_full()));
    }

    fn links(&self) -> (Arc<FetchingInbox>, Arc<RecordingInbox>) {
        let (_runtime, seen) = (self.runtime.enter(), Arc::new(RecordingInbox::default()));
        (FetchingInbox::new(seen.clone(), self.context.fetcher.clone().expect("on disk")), seen)
    }
}

/// Simulates the log thread.
async fn persist(node: Arc<Node>) {
    loop {
        let commands = node.log.take().commands;
        if let Some((zxid, _)) = commands.last().and_then(Command::appended) {
            node.submit(vec![replica::Input::Zab(Input::Persisted(zxid))]);
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[track_caller]
fn until(holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < PATIENCE);
        std::thread::sleep(Duration::from_millis(1));
    }
}

type RawRequest = (OpCode, Vec<u8>);

struct RawClient(UnixStream);

impl RawClient {
    /// Sends the requests with xids counting from 1.
    fn send(&mut self, requests: &[RawRequest]) {
        let frame = |((op, body), xid): (&RawRequest, i32)| {
            [[8 + body.len() as i32, xid, op.0].map(i32::to_be_bytes).as_flattened(), body].concat()
        };
        self.0.write_all(&requests.iter().zip(1..).flat_map(frame).collect::<Vec<_>>()).expect("open");
    }

    fn frame(&mut self) -> Vec<u8> {
        let mut length = [0; 4];
        self.0.read_exact(&mut length).expect("a frame");
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut frame).expect("all of it");
        frame
    }

    /// The body of the next frame, which has this xid and no error.
    #[track_caller]
    fn reply(&mut self, xid: i32) -> Vec<u8> {
        let mut frame = self.frame();
        assert_eq!([&frame[..4], &frame[12..16]], [xid.to_be_bytes(), [0; 4]]);
        frame.split_off(16)
    }

    #[track_caller]
    fn call(&mut self, request: RawRequest) -> Vec<u8> {
        self.send(&[request]);
        self.reply(1)
    }
}

fn read(op: OpCode, path: &str) -> RawRequest {
    (op, GetDataRequest { path: Some(path.into()), watch: op == OpCode::GET_CHILDREN2 }.to_vec())
}

fn set(path: &str, data: &[u8]) -> RawRequest {
    (OpCode::SET_DATA, records::SetDataRequest { path: Some(path.into()), data: Some(data.into()), version: -1 }.to_vec())
}

fn create(path: &str, data: &[u8], flags: i32) -> RawRequest {
    let acl = Some(vec![Acl { perms: 31, id: Id { scheme: Some("world".into()), id: Some("anyone".into()) } }]);
    (OpCode::CREATE, records::CreateRequest { path: Some(path.into()), data: Some(data.into()), acl, flags }.to_vec())
}

fn delete(path: &str) -> RawRequest {
    (OpCode::DELETE, records::DeleteRequest { path: Some(path.into()), version: -1 }.to_vec())
}

/// Encodes a multi request or a multi reply, which have the same framing.
fn multi(op: OpCode, parts: &[RawRequest]) -> RawRequest {
    let part = |(op, body): &RawRequest| [MultiHeader { type_: op.0, done: false, err: 0 }.to_vec(), body.clone()].concat();
    (op, parts.iter().flat_map(part).chain(MultiHeader { type_: -1, done: true, err: -1 }.to_vec()).collect())
}

fn data(reply: &[u8]) -> Vec<u8> {
    records::GetDataResponse::decode(&mut Reader::new(reply)).expect("data and stat").data.unwrap_or_default().into_owned()
}

fn numbered(count: usize, digits: usize) -> Vec<String> {
    (0..count).map(|number| format!("{number:0digits$}")).collect()
}

fn list(names: &[String]) -> Vec<u8> {
    records::GetChildrenResponse { children: Some(names.iter().map(|name| Some(name.into())).collect()) }.to_vec()
}

#[test]
fn a_disk_read_blocks_no_other_client_and_preserves_request_order() {
    let server = DiskNode::new(&numbered(100, 1));
    let (mut cold, mut hot) = (server.client(50), server.client(60_000));
    let (stalled, fetches) = (server.engine.disk.write(), server.node.stats.fetches.fetches.value());
    let get = |path: &str| read(OpCode::GET_DATA, path);
    let first = [get("/hot"), get("/cold/0"), set("/cold/0", b"new"), get("/cold/0"), get("/hot")];
    cold.send(&first.into_iter().chain((6..100).map(|xid| get(&format!("/cold/{xid}")))).collect::<Vec<_>>());
    assert_eq!(data(&cold.reply(1)), b"/hot");
    hot.call(set("/hot", b"meanwhile"));
    assert_eq!(data(&hot.call(get("/hot"))), b"meanwhile");
    std::thread::sleep(Duration::from_millis(100));
    let now_ms = server.context.now_ms();
    IdleConnections::new(1).look(&server.node.table, now_ms);
    let session = server.node.table.all().iter().filter_map(|connection| connection.session()).find(|session| session.timeout_ms() == 50);
    assert!(session.is_some_and(|session| session.touched_ms() >= now_ms), "a client that waits counts as alive");
    drop(stalled);
    let replies = [2, 3, 4, 5].map(|xid| cold.reply(xid));
    assert_eq!([0, 2, 3].map(|index| data(&replies[index])), [&b"/cold/0"[..], b"new", b"meanwhile"]);
    (6..100).for_each(|xid| assert_eq!(data(&cold.reply(xid)), format!("/cold/{xid}").as_bytes()));
    assert_eq!(server.node.stats.fetches.fetches.value(), fetches + 1, "buffered requests share a fetch");
    server.assert_no_read_under_the_lock();
}

#[test]
fn every_kind_of_request_is_fetched_first() {
    let large = "x".repeat(2000);
    let server = DiskNode::new(&[numbered(20, 1), vec!["1/a".to_owned(), "7/1700000000".to_owned(), large.clone()]].concat());
    let mut client = server.client(30_000);
    let paths = |path: &'static str| Some(vec![Some(path.into())]);
    let watches = records::SetWatches {
        relative_zxid: 99,
        data_watches: paths("/cold/10"),
        exist_watches: paths("/cold/no"),
        child_watches: paths("/cold/11"),
    };
    for request in [
        create("/cold/1/b", b"", 0),
        create("/cold/7/s-", b"", 3),
        delete("/cold/2"),
        read(OpCode::EXISTS, "/cold/3"),
        read(OpCode::GET_ACL, "/cold/4"),
        read(OpCode::GET_DATA, &format!("/cold/{large}")),
        read(OpCode::GET_CHILDREN, "/cold/1"),
        multi(OpCode::MULTI, &[set("/cold/5", b""), create("/cold/new", b"", 0), (OpCode::CHECK, delete("/cold/6").1)]),
        multi(
            OpCode::MULTI_READ,
            &[read(OpCode::GET_CHILDREN, "/cold/7"), read(OpCode::GET_DATA, "/cold/8"), read(OpCode::GET_DATA, "/no")],
        ),
        (OpCode::SET_WATCHES, watches.to_vec()),
    ] {
        let (op, misses) = (request.0, server.node.stats.fetches.misses.value());
        client.call(request);
        assert_eq!((server.node.stats.fetches.misses.value(), server.figures().waits), (misses + 1, server.waits_at_start), "{op:?}");
    }
    assert_eq!(client.call(read(OpCode::GET_ALL_CHILDREN_NUMBER, "/cold")), 25_i32.to_be_bytes());
    server.assert_no_read_under_the_lock();
}

#[test]
fn a_fetch_ends_with_its_connection() {
    let names = numbered(2000, 1);
    let server = DiskNode::new(&names);
    let (mut client, before) = (server.client(30_000), server.figures().fetched_znodes);
    let (stalled, fetches) = (server.engine.disk.write(), server.node.stats.fetches.fetches.value());
    let reads: Vec<_> = names.iter().map(|name| read(OpCode::GET_DATA, &format!("/cold/{name}"))).collect();
    client.send(&[multi(OpCode::MULTI_READ, &reads)]);
    until(|| server.engine.waiting.load(Relaxed) > 0);
    server.node.table.all().iter().for_each(|connection| connection.close());
    until(|| server.node.table.is_empty());
    drop(stalled);
    until(|| server.node.stats.fetches.fetches.value() > fetches);
    assert!(server.figures().fetched_znodes - before < 200);
}

#[test]
fn a_streamed_list_is_a_consistent_view_and_keeps_the_reply_order() {
    let mut names = numbered(12_000, 5);
    let server = DiskNode::new(&names);
    let (mut lister, mut other) = (server.client(30_000), server.client(30_000));
    ["/cold/00000", "/cold/11999"].into_iter().for_each(|path| _ = other.call(read(OpCode::EXISTS, path)));
    let stalled = server.engine.disk.write();
    lister.send(&[delete("/cold/00000"), read(OpCode::GET_CHILDREN2, "/cold"), read(OpCode::GET_DATA, "/hot")]);
    lister.reply(1);
    until(|| server.figures().open_views == 1);
    other.call(delete("/cold/11999"));
    drop(stalled);
    names.remove(0);
    let reply = lister.reply(2);
    assert!(reply[..reply.len() - 68] == list(&names), "the names, then a stat");
    assert!(lister.reply(-1).ends_with(b"/cold"), "the event follows the reply that set its watch");
    let (hot, _) = (lister.reply(3), names.pop());
    let (children, listed) = (read(OpCode::GET_CHILDREN, "/cold"), (OpCode::GET_CHILDREN, list(&names)));
    let reply = lister.call(multi(OpCode::MULTI_READ, &[children.clone(), read(OpCode::GET_DATA, "/hot"), children.clone()]));
    assert!(reply == multi(OpCode::MULTI_READ, &[listed.clone(), (OpCode::GET_DATA, hot), listed]).1);
    lister.send(&[multi(OpCode::MULTI_READ, &vec![children; 700])]);
    assert_eq!(lister.frame()[12..], (-5_i32).to_be_bytes(), "the limit on the reply counts what would be streamed");
    assert_eq!(lister.call(read(OpCode::GET_ALL_CHILDREN_NUMBER, "/cold")), 11_998_i32.to_be_bytes());
    server.assert_no_read_under_the_lock();
}

#[test]
fn a_streamed_list_waits_for_a_slow_client_until_a_timeout() {
    let names = numbered(100, 60_000);
    let server = DiskNode::new(&names);
    let (mut slow, mut gone) = (server.client(60_000), server.client(50));
    [&mut slow, &mut gone].into_iter().for_each(|client| client.send(&[read(OpCode::GET_CHILDREN, "/cold")]));
    until(|| server.node.stats.metrics.own.paddock_slow_readers_closed.value() == 1);
    assert!(server.node.stats.output.bytes() < 1 << 20);
    assert!(slow.reply(1) == list(&names));
    until(|| server.figures().open_views == 0 && server.node.stats.streams.bytes() == 0);
}

#[test]
fn a_full_write_buffer_blocks_writes_but_not_reads() {
    let server = DiskNode::new(&numbered(1, 1));
    let (mut writer, mut reader) = (server.client(30_000), server.client(30_000));
    server.fill_layer();
    writer.send(&[read(OpCode::EXISTS, "/hot"), set("/hot", b"later")]);
    writer.reply(1);
    reader.call(read(OpCode::SYNC, "/"));
    ["/hot", "/cold/0"].into_iter().for_each(|path| assert_eq!(data(&reader.call(read(OpCode::GET_DATA, path))), path.as_bytes()));
    server.engine.inner.set_refusing(false);
    writer.reply(2);
    assert_eq!((server.figures().layer_bytes, server.node.stats.fetches.throttles.value()), (0, 1));
}

#[test]
fn the_sweep_removes_a_container_that_is_not_cached() {
    let server = DiskNode::new(&[]);
    let (mut client, mut sweep) = (server.client(30_000), server.settings.tree.clone());
    let (stalled, count) = (server.engine.disk.write(), || server.node.shared.tree.read().node_count());
    let before = count();
    sweep.container_check_interval_ms = 1;
    server.runtime.spawn(sweep::run(Arc::clone(&server.node), sweep, server.context.fetcher.clone()));
    until(|| server.figures().open_views == 1);
    client.call(set("/hot", b"meanwhile"));
    drop(stalled);
    until(|| count() == before - 1);
    server.assert_no_read_under_the_lock();
}

#[derive(Default)]
struct RecordingInbox(Mutex<Vec<Input>>);

impl RecordingInbox {
    /// Asserts that exactly the expected inputs have arrived since the last call.
    #[track_caller]
    fn expect(&self, inputs: &[Input], indexes: &[usize]) {
        until(|| self.0.lock().len() >= indexes.len());
        assert_eq!(std::mem::take(&mut *self.0.lock()), indexes.iter().map(|&index| inputs[index].clone()).collect::<Vec<_>>());
    }
}

impl PeerInbox for RecordingInbox {
    fn submit(&self, inputs: Vec<Input>) {
        self.enqueue(inputs);
    }

    fn is_full(&self) -> bool {
        false
    }
}

impl QueueingInbox for RecordingInbox {
    fn enqueue(&self, inputs: Vec<Input>) {
        self.0.lock().extend(inputs);
    }

    fn may_read_with_backlog(&self, waiting_bytes: usize) -> bool {
        waiting_bytes < 1000
    }
}

fn session_packet(kind: SessionPacketKind, data: Vec<u8>) -> Packet {
    Packet::Session(SessionPacket { kind, zxid: Zxid(-1), data: Some(data.into()), authinfo: None })
}

fn forwarded((op, body): RawRequest) -> Packet {
    session_packet(SessionPacketKind::Request, [&[0; 12][..], &op.0.to_be_bytes(), &body].concat())
}

#[test]
fn a_proposal_is_logged_during_its_fetch_and_its_commit_waits() {
    let server = DiskNode::new(&numbered(2, 1));
    let ((links, seen), stalled) = (server.links(), server.engine.disk.write());
    // A setData txn has the same encoding as a setData request, so `set` can build its body.
    let txn =
        |zxid, path| [TxnHeader { client_id: 1, cxid: 1, zxid, time: 1, type_: OpCode::SET_DATA.0 }.to_vec(), set(path, b"").1].concat();
    let proposal = |zxid, path| Packet::Proposal { zxid: Zxid(zxid), payload: txn(zxid, path).into() };
    let (commit, ping) = (|zxid| Packet::Commit { zxid: Zxid(zxid) }, || session_packet(SessionPacketKind::Ping, Vec::new()));
    let sync = session_packet(SessionPacketKind::Sync, Vec::new());
    let packets = [proposal(2, "/"), proposal(3, "/cold/0"), commit(2), commit(3), sync, ping(), Packet::UpToDate, ping()];
    let mut inputs = Vec::from(packets.map(|packet| Input::LeaderPacket(LinkId(1), packet)));
    inputs.push(Input::LeaderDisconnected(LinkId(1)));
    inputs.chunks(2).for_each(|batch| links.submit(batch.to_vec()));
    seen.expect(&inputs, &[0, 1, 2, 5]);
    drop(stalled);
    seen.expect(&inputs, &[3, 4, 6, 7, 8]);
    let inform = [Input::LeaderPacket(LinkId(2), Packet::Inform { zxid: Zxid(4), payload: txn(4, "/cold/1").into() })];
    let stalled = server.engine.disk.write();
    links.submit(inform.to_vec());
    seen.expect(&inform, &[]);
    drop(stalled);
    seen.expect(&inform, &[0]);
    assert!(["/cold/0", "/cold/1"].iter().all(|path| server.node.shared.tree.read().is_cached(path)));
}

/// A leadership transfer must not overtake proposals, or the new leader would lack them. Nor may a tree digest, because the follower skips
/// a digest whose zxid differs from its last applied zxid.
#[test]
fn a_handover_and_a_digest_wait_behind_a_commit_but_no_heartbeat_does() {
    for message in [Message::HandOver { successor: ServerId(2), cause: None }, Message::LeaderTree(TreeDigest { zxid: Zxid(2), value: 7 })]
    {
        let server = DiskNode::new(&numbered(1, 1));
        let ((links, seen), stalled) = (server.links(), server.engine.disk.write());
        let header = TxnHeader { client_id: 1, cxid: 1, zxid: 2, time: 1, type_: OpCode::SET_DATA.0 };
        let proposal = Packet::Proposal { zxid: Zxid(2), payload: [header.to_vec(), set("/cold/0", b"").1].concat().into() };
        let heartbeat = Message::Heartbeat { window_ms: 500, sent_ms: 0 };
        let packets = [proposal, Packet::Commit { zxid: Zxid(2) }, heartbeat.packet(Epoch(1)), message.packet(Epoch(1))];
        let inputs = packets.map(|packet| Input::LeaderPacket(LinkId(1), packet));
        links.submit(inputs.to_vec());
        seen.expect(&inputs, &[0, 2]);
        drop(stalled);
        seen.expect(&inputs, &[1, 3]);
    }
}

#[test]
fn a_learner_disconnect_does_not_wait_for_a_fetch() {
    let server = DiskNode::new(&numbered(1, 1));
    let ((links, seen), _stalled) = (server.links(), server.engine.disk.write());
    let inputs = [Input::LearnerPacket(LinkId(1), forwarded(delete("/cold/0"))), Input::LearnerDisconnected(LinkId(1))];
    links.submit(inputs.to_vec());
    seen.expect(&inputs, &[1]);
}

#[test]
fn fetches_and_write_stalls_delay_forwarded_writes_but_not_acks() {
    let server = DiskNode::new(&numbered(1, 1));
    let ((links, seen), stalled) = (server.links(), server.engine.disk.write());
    let cached = || forwarded(set("/", b""));
    let packets = [(1, forwarded(delete("/cold/0"))), (1, cached()), (1, Packet::Ack { zxid: Zxid(2) }), (2, cached())];
    let inputs = packets.map(|(link, packet)| Input::LearnerPacket(LinkId(link), packet));
    links.submit(inputs.to_vec());
    seen.expect(&inputs, &[2, 3]);
    drop(stalled);
    seen.expect(&inputs, &[0, 1]);
    assert!(server.node.shared.tree.read().is_cached("/cold/0"));
    server.fill_layer();
    links.submit(inputs[..3].to_vec());
    seen.expect(&inputs, &[2]);
    assert!(!links.is_full());
    links.submit(vec![Input::LearnerPacket(LinkId(1), forwarded(set("/", &vec![0; 1 << 20]))); 16]);
    assert!(links.is_full());
    server.engine.inner.set_refusing(false);
    until(|| !links.is_full() && seen.0.lock().len() == 18);
}

#[test]
fn a_write_stall_pauses_reading_from_the_leader_before_the_write_buffer_is_full() {
    let server = DiskNode::new(&[]);
    let (links, _) = server.links();
    let mut client = server.client(30_000);
    assert!(links.may_read_from_leader());
    server.engine.inner.set_refusing(true);
    client.call(create("/hot/a", &[7; 2000], 0));
    until(|| !links.may_read_from_leader());
    assert!(!server.context.fetcher.as_ref().is_some_and(|fetcher| fetcher.is_layer_full()));
    server.engine.inner.set_refusing(false);
    until(|| links.may_read_from_leader());
}
