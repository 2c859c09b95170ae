"""Clients that make a server hold as much as they can. A flood is a generator: each step sends some requests on one connection."""
import contextlib
import itertools
import struct
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass

from testkit import Server, zk

QUOTA_EXCEEDED = -125
MULTI_READ = 22
SESSION_MS = 40_000
PARENTS = ("/large", "/small", "/ephemeral", "/acl")
BIG = "/big"
VALUE = bytes(range(256)) * 3900
NUMBERS = itertools.count()


def pipeline(client: zk.Client, requests: Iterable[tuple[int, bytes]]) -> list[zk.Reply]:
    return [client.receive() for _ in [client.submit(*request) for request in requests]]


def creates(client: zk.Client, bodies: list[bytes]) -> None:
    """One multi, and single creates for the room that it does not fit into."""
    pipeline(client, [(zk.MULTI, zk.multi_body([(zk.CREATE, body) for body in bodies])), *((zk.CREATE, body) for body in bodies[:20])])


def large(client: zk.Client) -> Iterator[None]:
    """Overwrites too, so that log, links and snapshots have work at the ceiling."""
    value, paths = VALUE[:200_000 + next(NUMBERS) % 2 * 700_000], []
    for step in itertools.count():
        replies = pipeline(client, [(zk.CREATE, zk.create_body("/large/n", value, flags=zk.SEQUENTIAL))] * 3)
        paths += [reply.body.text() for reply in replies if not reply.error]
        pipeline(client, [(zk.SET_DATA, zk.set_data_body(path, value)) for path in paths[-1 - step % max(1, len(paths)):][:1]])
        yield


def small(client: zk.Client) -> Iterator[None]:
    while True:
        creates(client, [zk.create_body("/small/n", flags=zk.SEQUENTIAL)] * 5000)
        yield


def ephemerals(client: zk.Client) -> Iterator[None]:
    size, count = (50_000, 10) if next(NUMBERS) % 3 == 0 else (100, 3000)
    while True:
        creates(client, [zk.create_body("/ephemeral/n", VALUE[:size], flags=zk.EPHEMERAL_SEQUENTIAL)] * count)
        yield


def acls(client: zk.Client) -> Iterator[None]:
    others = [(1, "digest", f"user{index}:x") for index in range(next(NUMBERS) % 2 * 200)]
    while True:
        lists = ([*zk.OPEN, (1, "digest", f"{next(NUMBERS)}:x"), *others] for _ in range(20 if others else 2000))
        creates(client, [zk.create_body("/acl/n", acl=acl, flags=zk.SEQUENTIAL) for acl in lists])
        yield


def watches(client: zk.Client) -> Iterator[None]:
    padding, count = ("w" * 2000, 100) if next(NUMBERS) % 2 else ("w", 1000)
    while True:
        pipeline(client, [(zk.EXISTS, zk.buffer(f"/{padding}{next(NUMBERS)}") + b"\1") for _ in range(count)])
        yield


def unread(client: zk.Client) -> Iterator[None]:
    read = zk.buffer(BIG) + b"\0"
    request = (MULTI_READ, zk.multi_body([(zk.GET_DATA, read)] * (1 + next(NUMBERS) % 60))) if next(NUMBERS) % 3 else (zk.GET_DATA, read)
    while True:
        client.submit(*request)
        time.sleep(0.1)
        yield


def unread_writes(client: zk.Client) -> Iterator[None]:
    """The server reads ahead as far as its memory allows."""
    for _ in range(10):
        client.submit(zk.GET_DATA, zk.buffer(BIG) + b"\0")
    while True:
        client.submit(zk.SET_DATA, zk.set_data_body("/missing", VALUE))
        yield


def half_sent(client: zk.Client) -> Iterator[None]:
    client.socket.sendall(struct.pack(">i", 1_000_000) + VALUE[:900_000])
    while True:
        client.socket.sendall(b"x")
        time.sleep(0.2)
        yield


@dataclass(frozen=True)
class Flood:
    steps: Callable[[zk.Client], Iterator[None]]
    connections: int
    # Whether it fills the tree of the memory store, and of the disk store. Any other ends with closed connections.
    fills: tuple[bool, bool] = (False, False)


FLOODS = {
    "large": Flood(large, 6, (True, False)),
    "small": Flood(small, 3, (True, False)),
    "ephemerals": Flood(ephemerals, 9, (True, True)),
    "acls": Flood(acls, 6, (True, True)),
    "watches": Flood(watches, 6),
    "unread": Flood(unread, 90),
    "unread-writes": Flood(unread_writes, 30),
    "half-sent": Flood(half_sent, 60),
}


class Running:
    """A flood on its connections, which are spread over the servers. One that is closed comes back with a new session."""

    def __init__(self, flood: Flood, targets: list[Server]) -> None:
        self.flood, self.steps, self.closed = flood, 0, 0
        self.stopped = threading.Event()
        places = itertools.islice(itertools.cycle(targets), flood.connections)
        self.threads = [threading.Thread(target=self.run, args=(server,), daemon=True) for server in places]
        for thread in self.threads:
            thread.start()

    def run(self, server: Server) -> None:
        while not self.stopped.is_set():
            try:
                client = zk.Client(server.host, server.port, SESSION_MS)
            except (OSError, zk.Closed):
                self.stopped.wait(0.2)
                continue
            try:
                for _ in itertools.takewhile(lambda _: not self.stopped.is_set(), self.flood.steps(client)):
                    self.steps += 1
            except (OSError, zk.Closed):
                self.closed += 1
                self.stopped.wait(0.2)
            with contextlib.suppress(OSError):
                client.abandon()

    def stop(self) -> None:
        self.stopped.set()
        for thread in self.threads:
            thread.join()
