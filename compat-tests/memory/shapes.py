"""Loads of real products that grow in steps, for a comparison of what fits into a given memory."""
import contextlib
import itertools
import selectors
import socket
import struct
from collections.abc import Iterable, Iterator, Sequence

from testkit import Server, zk

SESSION_MS = 3_600_000
SECONDS = 300
ADD_WATCH, SET_WATCHES = 106, 101
RECURSIVE = 1
# Requests that a client has in flight.
WINDOW = 500


class NotServed(Exception):
    """A request was refused, or a connection was closed."""


def frame(code: int, body: bytes, xid: int = 1) -> bytes:
    return struct.pack(">iii", len(body) + 8, xid, code) + body


def read_of(code: int, path: str, watches: bool) -> bytes:
    return frame(code, zk.buffer(path) + bytes([watches]))


def batches(items: Iterable[bytes], size: int) -> Iterator[list[bytes]]:
    rest = iter(items)
    while batch := list(itertools.islice(rest, size)):
        yield batch


class Link:
    """A session that only counts its replies, so that it can send millions of requests."""

    def __init__(self, server: Server, session: bytes = bytes(8) + zk.buffer(bytes(16))) -> None:
        self.socket = socket.create_connection((server.host, server.port), SECONDS)
        self.socket.sendall(zk.buffer(struct.pack(">iqi", 0, 0, SESSION_MS) + session + b"\0"))
        self.session, self.rest, self.skipped = session, b"", 0

    def opened(self) -> Link:
        answer = self.socket.recv(41, socket.MSG_WAITALL)
        while 0 < len(answer) < 41 and (more := self.socket.recv(41 - len(answer))):
            answer += more
        if len(answer) < 41 or not any(answer[8:12]):
            raise NotServed("no session")
        self.session = answer[12:40]
        return self

    def take(self, allowed: int) -> int:
        """Reads once. Returns the number of frames that have ended. A multi that failed begins with the type -1."""
        data = self.socket.recv(1 << 20)
        if not data:
            raise NotServed("a connection was closed")
        at = self.skipped
        data, count = self.rest + data, int(0 < at <= len(data))
        while at + 4 <= len(data):
            (length,) = struct.unpack_from(">i", data, at)
            if at + min(4 + length, 29) > len(data):
                break
            (error,) = struct.unpack_from(">i", data, at + 16)
            if error not in (0, allowed) or (length >= 25 and data[at + 20:at + 25] == b"\xff\xff\xff\xff\0"):
                raise NotServed(f"a request was refused ({error})")
            at += 4 + length
            count += at <= len(data)
        self.rest, self.skipped = data[at:], max(0, at - len(data))
        return count

    def expect(self, count: int, allowed: int = 0) -> None:
        while count > 0:
            count -= self.take(allowed)

    def ask(self, frames: Iterable[bytes], allowed: int = 0, window: int = WINDOW) -> None:
        for batch in batches(frames, window):
            self.socket.sendall(b"".join(batch))
            self.expect(len(batch), allowed)

    def create(self, paths: Iterable[str], value: bytes = b"", flags: int = zk.PERSISTENT, per_multi: int = 20, window: int = 25) -> None:
        tail = zk.create_body("", value, flags=flags)[4:]
        operations = (struct.pack(">i?i", zk.CREATE, False, -1) + zk.buffer(path) + tail for path in paths)
        self.ask((frame(zk.MULTI, b"".join(batch) + zk.multi_body([])) for batch in batches(operations, per_multi)), window=window)


def all_ask(links: Sequence[Link], frames: Sequence[bytes]) -> None:
    """All send at once, and then each reads as soon as it can."""
    for link in links:
        link.socket.sendall(b"".join(frames))
    with selectors.DefaultSelector() as selector:
        missing = {selector.register(link.socket, selectors.EVENT_READ, link).data: len(frames) for link in links}
        while missing:
            ready = selector.select(SECONDS)
            if not ready:
                raise NotServed("no reply")
            for key, _ in ready:
                missing[key.data] -= key.data.take(0)
                if not missing[key.data]:
                    del missing[key.data]
                    selector.unregister(key.fileobj)


def service(number: int) -> str:
    return f"/services/com.example.orders.api.fulfilment.WarehouseReservationService-{number:07}-providers"


class Shape:
    """The first line of a shape's comment says what its size counts. `factor` is 1 where the values are the bulk."""

    step = 1
    factor = 2
    clients = 0
    properties: tuple[str, ...] = ()

    def __init__(self, server: Server) -> None:
        self.server, self.size = server, 0
        self.writer = Link(server).opened()
        self.writer.create(["/services"])
        self.links = [Link(server).opened() for _ in range(self.clients)]

    def grow(self) -> None:
        self.add(range(self.size, self.size + self.step))
        self.size += self.step

    def add(self, numbers: range) -> None:
        raise NotImplementedError

    def use(self) -> None:
        """What the clients do at this size. It shows that all are still connected."""
        all_ask([self.writer, *self.links], [frame(zk.PING, b"", -2)])

    def close(self) -> None:
        for link in (self.writer, *self.links):
            with contextlib.suppress(OSError):
                link.socket.close()


class SharedWatches(Shape):
    """clients that watch the same 4,000 znodes (service discovery)"""

    step = 10

    def add(self, numbers: range) -> None:
        if not self.size:
            self.writer.create(map(service, range(4000)))
        reads = [read_of(zk.GET_DATA, service(number), True) for number in range(4000)]
        for _ in numbers:
            self.links.append(Link(self.server).opened())
            self.links[-1].ask(reads)


class DistinctWatches(Shape):
    """watches of different paths, by 50 clients (waits for tasks)"""

    step, clients = 25_000, 50

    def add(self, numbers: range) -> None:
        for index, link in enumerate(self.links):
            link.ask((read_of(zk.EXISTS, service(number), True) for number in numbers[index::self.clients]), zk.NO_NODE)


class RecursiveWatches(Shape):
    """subtrees that 200 clients watch recursively (Curator's caches)"""

    step, clients = 200, 200

    def add(self, numbers: range) -> None:
        self.writer.create(map(service, numbers))
        requests = [frame(ADD_WATCH, zk.buffer(service(number)) + struct.pack(">i", RECURSIVE)) for number in numbers]
        all_ask(self.links, requests)
        self.writer.create(f"{service(number)}/host" for number in numbers)
        for link in self.links:
            link.expect(len(numbers))


class WideFolder(Shape):
    """children of one znode, which are listed (a queue)"""

    step, properties = 25_000, ("jute.maxbuffer=50000000",)

    def add(self, numbers: range) -> None:
        self.writer.create((f"/services/queue-{number:010}" for number in numbers), bytes(8))

    def use(self) -> None:
        self.writer.ask([read_of(zk.GET_CHILDREN, "/services", False)])


class Documents(Shape):
    """values of 10 KB (Solr's states)"""

    step, factor = 250, 1

    def add(self, numbers: range) -> None:
        self.writer.ask((frame(zk.CREATE, zk.create_body(f"/services/{number}", bytes(10_000))) for number in numbers), window=50)


class LargeValues(Shape):
    """values of 5 MB, which 20 clients read at once (Pinot's ideal states)"""

    factor, clients, properties = 1, 20, ("jute.maxbuffer=50000000",)

    def add(self, numbers: range) -> None:
        self.writer.ask(frame(zk.CREATE, zk.create_body(f"/services/{number}", bytes(5_000_000))) for number in numbers)

    def use(self) -> None:
        all_ask(self.links, [read_of(zk.GET_DATA, f"/services/{self.size - 1}", False)])


class LargeMultis(Shape):
    """znodes from multis of 5,000 creates (ClickHouse's parts)"""

    step = 10_000

    def add(self, numbers: range) -> None:
        self.writer.create([f"/services/{self.size}"])
        self.writer.create((f"/services/{self.size}/all_{number}_{number}_0" for number in numbers), bytes(50), per_multi=5000, window=2)


class Ephemerals(Shape):
    """ephemerals of 5,000 sessions (providers of services)"""

    step, clients = 25_000, 5000

    def add(self, numbers: range) -> None:
        self.writer.create([f"/services/{self.size}"])
        tail = zk.create_body("", bytes(20), flags=zk.EPHEMERAL)[4:]
        for index, link in enumerate(self.links):
            paths = (f"/services/{self.size}/host-{number:08}" for number in numbers[index::self.clients])
            link.socket.sendall(frame(zk.MULTI, zk.multi_body([(zk.CREATE, zk.buffer(path) + tail) for path in paths])))
        for link in self.links:
            link.expect(1)


class Reconnects(Shape):
    """watches of each of 2,000 clients that reconnect at once and read 500 KB (a restart)"""

    step, clients = 100, 2000

    def add(self, numbers: range) -> None:
        if not self.size:
            self.writer.create(["/configuration"], bytes(500_000))
        self.writer.create(map(service, numbers))

    def use(self) -> None:
        for link in self.links:
            link.socket.close()
        self.links = [Link(self.server, link.session) for link in self.links]
        for link in self.links:
            link.opened()
        # The Java client sends its watches in requests of 128 KB.
        lists = batches((zk.buffer(service(number)) for number in range(self.size)), 1400)
        watches = [frame(SET_WATCHES, struct.pack(">qi", 1 << 60, len(paths)) + b"".join(paths) + bytes(8), -8) for paths in lists]
        all_ask(self.links, [*watches, read_of(zk.GET_DATA, "/configuration", False)])


SHAPES = {shape.__name__: shape for shape in Shape.__subclasses__()}
