"""Clients that load servers at a pace, in threads."""
import contextlib
import random
import threading
import time
from collections.abc import Callable, Iterator, Sequence

from testkit import Server, zk

from .fixtures import SECONDS

Requests = Sequence[tuple[int, bytes]]


def get(path: str, watch: bool = False) -> tuple[int, bytes]:
    return zk.GET_DATA, zk.buffer(path) + bytes([watch])


def put(path: str, size: int) -> tuple[int, bytes]:
    return zk.SET_DATA, zk.set_data_body(path, bytes(size))


def zipf(paths: Sequence[str], exponent: float, count: int) -> Callable[[], Requests]:
    """Rounds of `count` reads. The first path is the most frequent."""
    requests, weights = [get(path) for path in paths], [rank ** -exponent for rank in range(1, len(paths) + 1)]
    return lambda: random.choices(requests, weights, k=count)


@contextlib.contextmanager
def running(server: Server, next_round: Callable[[], Requests], login: str | None = None, pause: float = 0.05) -> Iterator[zk.Client]:
    """A client that sends one round of requests after the other."""
    client, stop = zk.Client(server.host, server.port, seconds=SECONDS), threading.Event()
    if login:
        client.auth("digest", login.encode())

    def repeat() -> None:
        # A case may kill its server.
        with contextlib.suppress(zk.Closed, OSError):
            while not stop.is_set():
                for _ in [client.submit(code, body) for code, body in next_round()]:
                    client.receive()
                client.events.clear()
                time.sleep(pause)

    thread = threading.Thread(target=repeat, daemon=True)
    thread.start()
    try:
        yield client
    finally:
        stop.set()
        thread.join(SECONDS)
        client.abandon()
