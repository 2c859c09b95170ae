"""The clients that never stop: overwrites, a queue, a lock, a watch, and sessions that come and go.

Each client checks its own responses, and reports to the current step. Requests are sent in batches, which keeps hundreds of transactions
per second cheap. A request without a response may or may not have taken effect.
"""
import collections
import functools
import hashlib
import itertools
import random
import threading
import time
import traceback

from testkit import cluster, sync, zk

from .deployment import SESSION_SECONDS

QUOTA_EXCEEDED = -125
SESSION_EXPIRED = -112
SESSION_MOVED = -118
# A client leaves a server that is silent for this long.
REPLY_SECONDS = 3
ROUND_SECONDS = 0.125
KEYS = [f"/app/keys/{number}" for number in range(40)]
QUEUE = "/app/queue"
QUEUE_BATCH = 4
QUEUE_LENGTH = 12
LOCK = "/app/lock"
COUNTER = "/app/counter"
SESSIONS = "/app/sessions"
COLD_VALUE_BYTES = 32 << 10
PAST_WRITES = 16_000
CONNECTION_ERRORS = (OSError, zk.Closed)


@functools.cache
def noise(name, size):
    """Data that cannot be compressed, and that follows from its name."""
    return hashlib.shake_128(name.encode()).digest(size)


def ask(client, requests):
    """Sends pairs of an operation and its body at once, and returns the responses."""
    for code, body in requests:
        client.submit(code, body)
    replies = [client.receive() for _ in requests]
    for reply in replies:
        if reply.error in (SESSION_EXPIRED, SESSION_MOVED):
            raise zk.Refused(reply.error, "a batch")
    return replies


def read_body(path, watch=False):
    return zk.buffer(path) + bytes([watch])


class Client(threading.Thread):
    """One session, which owns an ephemeral znode and moves to the next server when its connection fails."""

    pause = ROUND_SECONDS

    def __init__(self, application):
        super().__init__(name=type(self).__name__.lower(), daemon=True)
        self.world = application.world
        self.application = application
        self.progress_at = time.monotonic()
        self._session = None
        self._xid = self.seen_zxid = 0
        self._restores = 0

    def resume(self, client):
        """Learns the outcome of the requests that the previous connection left unanswered."""

    def rewind(self):
        """The operator has restored a backup."""

    def work(self, client):
        raise NotImplementedError

    def accept(self, reply, is_growth):
        """Whether the write took effect. A rejection must be one that the current events allow."""
        self.seen_zxid = max(self.seen_zxid, reply.zxid)
        if reply.error == QUOTA_EXCEEDED:
            self.world.rejected(self.name, is_growth)
        elif reply.error:
            self.world.violate(f"a write of the {self.name} failed with error {reply.error}", is_timed=False)
        return not reply.error

    def run(self):
        members = self.world.deployment.members
        for turn in itertools.count(self.application.clients.index(self)):
            try:
                self._use(members[turn % len(members)])
            except zk.Expired:
                self._end_session()
            except zk.Refused as refused:
                if refused.code not in (SESSION_EXPIRED, SESSION_MOVED):
                    self.world.violate(f"the {self.name} got {refused}", is_timed=False)
            except CONNECTION_ERRORS:
                pass
            except Exception:
                self.world.violate(f"the {self.name} failed: {traceback.format_exc()}", is_timed=False)
            time.sleep(ROUND_SECONDS)

    def _end_session(self):
        if self._restores == self.application.restores:
            self.world.expect_outage(f"the session {self._session[0]:#x} of the {self.name} expired")
        self._session = None

    def _use(self, member):
        client = member.connect(REPLY_SECONDS, seen=self.seen_zxid, **({"session": self._session} if self._session else {}))
        try:
            client.xid = self._xid
            sync(client)
            if self._restores != self.application.restores:
                if self._session:
                    self.world.violate(f"the session of the {self.name} survived a restore", is_timed=False)
                self._restores = self.application.restores
                self.rewind()
            self._register(client)
            self.resume(client)
            while True:
                self.work(client)
                self.progress_at = time.monotonic()
                time.sleep(self.pause)
                if not self._session:
                    self._register(client)
        finally:
            self._xid = client.xid
            client.abandon()

    def _register(self, client):
        """Only a session with an ephemeral znode is global with every setting, and so must survive its server."""
        path = f"{SESSIONS}/{client.session[0]:x}"
        if not self._session:
            if self.accept(*ask(client, [(zk.CREATE, zk.create_body(path, flags=zk.EPHEMERAL))]), is_growth=True):
                self._session = client.session
        elif ask(client, [(zk.EXISTS, read_body(path))])[0].error:
            self.world.violate(f"the ephemeral znode {path} of a live session is lost", is_timed=False)


class Overwriter(Client):
    """A znode's version counts its writes, so a later overwrite cannot hide a lost one."""

    def __init__(self, application):
        super().__init__(application)
        self.versions = dict.fromkeys(KEYS, 0)

    def rewind(self):
        self.versions = dict(self.application.backed_up)

    def resume(self, client):
        self.versions = self.application.expect_versions(client, self.versions)

    def work(self, client):
        requests = [(zk.SET_DATA, zk.set_data_body(key, b"%032d" % (version + 1), version)) for key, version in self.versions.items()]
        replies = dict(zip(self.versions, ask(client, requests), strict=True))
        self.versions = {key: version + self.accept(replies[key], is_growth=False) for key, version in self.versions.items()}


class Queue(Client):
    """A producer and a consumer that keep the queue's length, and so the tree's size, constant."""

    def __init__(self, application):
        super().__init__(application)
        shape = self.world.deployment.shape
        self._value = noise(QUEUE, round(shape.link_bytes * shape.load * ROUND_SECONDS / QUEUE_BATCH))
        self._entries = collections.deque()

    def rewind(self):
        self._entries.clear()

    def resume(self, client):
        found = [f"{QUEUE}/{name}" for name in client.children(QUEUE)]
        if lost := set(self._entries) - set(found):
            self.world.violate(f"acknowledged queue entries are lost: {sorted(lost)}", is_timed=False)
        self._entries = collections.deque(found)

    def work(self, client):
        for reply in ask(client, [(zk.CREATE, zk.create_body(f"{QUEUE}/entry-", self._value, flags=zk.SEQUENTIAL))] * QUEUE_BATCH):
            if self.accept(reply, is_growth=True):
                path = reply.body.text()
                if self._entries and path <= self._entries[-1]:
                    self.world.violate(f"the queue entry {path} was created after {self._entries[-1]}", is_timed=False)
                self._entries.append(path)
        consumed = [self._entries.popleft() for _ in range(len(self._entries) - QUEUE_LENGTH)]
        for reply in ask(client, [(zk.DELETE, zk.delete_body(path)) for path in consumed]):
            self.accept(reply, is_growth=False)


class Contender(Client):
    """Increments a counter while it holds the lock. The version check fails only if another client held the lock too."""

    pause = 4 * ROUND_SECONDS

    def work(self, client):
        created, found, counter = ask(client, [
            (zk.CREATE, zk.create_body(LOCK, flags=zk.EPHEMERAL)), (zk.EXISTS, read_body(LOCK)), (zk.EXISTS, read_body(COUNTER)),
        ])
        if created.error != zk.NODE_EXISTS:
            self.accept(created, is_growth=True)
        if found.error or found.body.stat().ephemeralOwner != client.session[0]:
            return
        time.sleep(ROUND_SECONDS)
        requests = [(zk.SET_DATA, zk.set_data_body(COUNTER, b"", counter.body.stat().version)), (zk.DELETE, zk.delete_body(LOCK))]
        for reply in ask(client, requests):
            self.accept(reply, is_growth=False)


class Watcher(Client):
    """A client must receive a watch's event before it reads the change."""

    pause = 2 * ROUND_SECONDS

    def resume(self, client):
        self._version = None

    def work(self, client):
        (reply,) = ask(client, [(zk.EXISTS, read_body(KEYS[0], watch=True))])
        version = reply.body.stat().version
        if self._version is not None and (version < self._version or (version > self._version) != bool(client.events)):
            self.world.violate(f"the watcher read version {version} after {self._version}, with the events {client.events}", is_timed=False)
        client.events.clear()
        self._version = version


class Visitors(threading.Thread):
    """Short sessions with an ephemeral znode. Most close, and some vanish."""

    def __init__(self, application):
        super().__init__(daemon=True)
        self.world = application.world
        self.closed = set()
        self.vanished = set()

    def run(self):
        for number, member in enumerate(itertools.cycle(self.world.deployment.members)):
            time.sleep(4 * ROUND_SECONDS)
            try:
                client = member.connect(REPLY_SECONDS, timeout_ms=SESSION_SECONDS * 1000 // 5)
                try:
                    path = client.create(f"{SESSIONS}/visitor-{number}", flags=zk.EPHEMERAL)
                    if number % 7:
                        client.close()
                    (self.closed if number % 7 else self.vanished).add(path)
                finally:
                    client.abandon()
            except (*CONNECTION_ERRORS, zk.Refused):
                # The lasting clients judge rejections and outages.
                continue


class Application:
    def __init__(self, world):
        self.world = world
        self.cold = [f"/cold/{number}" for number in range(world.deployment.shape.tree_bytes // COLD_VALUE_BYTES)]
        self.restores = 0
        # The versions that the restored backup must have.
        self.backed_up = {}
        self.overwriter = Overwriter(self)
        self.writers = [self.overwriter, Queue(self)]
        self.clients = [*self.writers, Contender(self), Contender(self), Watcher(self)]
        self.visitors = Visitors(self)

    def install(self, client):
        for path in ("/cold", "/app", "/app/keys", QUEUE, COUNTER, SESSIONS):
            client.create(path)
        values = {key: b"%032d" % 0 for key in KEYS} | {path: noise(path, COLD_VALUE_BYTES) for path in self.cold}
        replies = cluster.pipelined(client, zk.CREATE, [zk.create_body(path, value) for path, value in values.items()])
        assert not any(reply.error for reply in replies), "the servers rejected the initial tree"

    @staticmethod
    def age(client):
        """Gives the servers a past, with a long log or more snapshots than autopurge must keep."""
        cluster.pipelined(client, zk.SET_DATA, [zk.set_data_body(COUNTER, b"")] * PAST_WRITES)

    def start(self):
        for client in self.clients:
            client.progress_at = time.monotonic()
            client.start()
        self.visitors.start()

    def rewind(self, versions):
        """Call this while all servers are stopped."""
        self.backed_up = versions
        self.restores += 1
        self.visitors.vanished |= self.visitors.closed
        self.visitors.closed = set()

    def expect_versions(self, client, acknowledged):
        """Returns the versions that the client's server has."""
        versions = {}
        lost = []
        for key, reply in zip(KEYS, ask(client, [(zk.GET_DATA, read_body(key)) for key in KEYS]), strict=True):
            data, stat = reply.body.buffer(), reply.body.stat()
            versions[key] = stat.version
            if stat.version < acknowledged[key] or int(data) != stat.version:
                lost.append(f"{key} has version {stat.version} and value {int(data)}, but {acknowledged[key]} was acknowledged")
        if lost:
            self.world.violate(f"acknowledged writes are lost: {lost[0]}", is_timed=False)
        return versions

    def expect_data(self, member, client, share):
        """Reads this share of the values that never change."""
        paths = random.sample(self.cold, round(share * len(self.cold)))
        acknowledged = self.overwriter.versions
        closed = set(self.visitors.closed)
        sync(client)
        self.expect_versions(client, acknowledged)
        replies = cluster.pipelined(client, zk.GET_DATA, [read_body(path) for path in paths])
        wrong = [path for path, reply in zip(paths, replies, strict=True)
                 if reply.error or reply.body.buffer() != noise(path, COLD_VALUE_BYTES)]
        if wrong:
            self.world.violate(f"{member} has lost or changed {len(wrong)} znodes, such as {wrong[0]}", is_timed=False)
        if left := closed & self.ephemerals(client):
            self.world.violate(f"{member} has ephemeral znodes of closed sessions: {sorted(left)}", is_timed=False)

    @staticmethod
    def ephemerals(client):
        return {f"{SESSIONS}/{name}" for name in client.children(SESSIONS)}
