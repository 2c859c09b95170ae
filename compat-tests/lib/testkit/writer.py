"""A client that writes in the background while a test injects faults."""
import itertools
import threading
from collections.abc import Callable, Iterable
from typing import Any, Self

import zkwire as zk
from members import sync
from servers import Server
from waiting import wait_for

SESSION_MS = 40_000
SESSION_MOVED = -118
REPLY_SECONDS = 5
RECONNECT_SECONDS = 0.05
PROGRESS_SECONDS = 60


def connect_plain(server: Server, **options: Any) -> zk.Client:
    return zk.Client(server.host, server.port, SESSION_MS, seconds=REPLY_SECONDS, **options)


def create_znode(client: zk.Client) -> str:
    return client.create("/written-", flags=zk.SEQUENTIAL)


class Writer:
    """Calls `write` repeatedly in one session, and moves to the next server when its connection fails.

        with Writer(ensemble.servers.values()) as writer:
            ensemble.servers[ensemble.leader()].restart(kill=True)
        writer.verify()

    Any other error fails the test, including a rejected write and an expired session. The block begins and ends with an acknowledged
    write. If the servers will be unavailable at its end, call `stop` first. `acknowledged` has the results of `write`.
    """

    def __init__(self, servers: Iterable[Server], write: Callable[[zk.Client], Any] = create_znode, *, pause: float = 0.02,
                 connect: Callable[..., zk.Client] = connect_plain, seconds: float = PROGRESS_SECONDS) -> None:
        self.acknowledged: list[Any] = []
        self.connections_lost = 0
        self._servers = list(servers)
        self._write = write
        self._pause = pause
        self._connect = connect
        self._seconds = seconds
        self._failure: BaseException | None = None
        self._connection_error: Exception | None = None
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        try:
            self.wait_for_writes()
        except BaseException:
            self._stopped.set()
            raise
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        try:
            if not failure and not self._stopped.is_set():
                self.wait_for_writes()
        finally:
            self.stop()

    def wait_for_writes(self, count: int = 1) -> None:
        """Waits until `count` writes that began after this call are acknowledged."""
        goal = len(self.acknowledged) + count + 1
        try:
            wait_for(lambda: self._failure or len(self.acknowledged) >= goal, "an acknowledged write", self._seconds)
        except AssertionError as timeout:
            raise timeout from self._connection_error
        if self._failure:
            raise self._failure

    def stop(self) -> None:
        self._stopped.set()
        self._thread.join()
        if self._failure:
            raise self._failure

    def verify(self, paths: list[str] | None = None) -> None:
        """Asserts that every running server has the created `paths`, which by default are the results of `write`."""
        paths = list(self.acknowledged if paths is None else paths)
        assert len(set(paths)) == len(paths), "a path was created twice, so its first znode was lost"
        running = [server for server in self._servers if server.running()]
        assert running, "no server is running"
        parents = {path.rpartition("/")[0] for path in paths}
        for server in running:
            with self._connect(server) as client:
                sync(client)
                found = {f"{parent}/{name}" for parent in parents for name in client.children(parent or "/")}
            lost = sorted(set(paths) - found)
            assert not lost, f"{server.address} lost {len(lost)} acknowledged writes, starting with {lost[0]}"

    def _run(self) -> None:
        client = None
        servers = itertools.cycle(self._servers)
        while not self._stopped.is_set():
            try:
                client = self._resume(next(servers), client)
                self._write_until_stopped(client)
            except (OSError, zk.Closed) as error:
                self._connection_error = error
                self._stopped.wait(RECONNECT_SECONDS)
            except BaseException as error:
                self._failure = error
                return

    def _resume(self, server: Server, previous: zk.Client | None) -> zk.Client:
        if not previous:
            return self._connect(server)
        client = self._connect(server, session=previous.session)
        # Servers match commits by session and xid, so a new request must not reuse the xid of an unanswered request.
        client.xid = previous.xid
        return client

    def _write_until_stopped(self, client: zk.Client) -> None:
        try:
            while not self._stopped.wait(self._pause):
                self.acknowledged.append(self._write(client))
        except zk.Refused as refused:
            # A server that was paused can still process an abandoned handshake, which takes the session from this connection.
            if refused.code != SESSION_MOVED or not self.connections_lost:
                raise
        finally:
            self.connections_lost += not self._stopped.is_set()
            client.abandon()
