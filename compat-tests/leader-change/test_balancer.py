"""A rolling restart behind HAProxy, whose clients know no other address."""
import contextlib
import pathlib
import selectors
import threading

import pytest
from testkit import Ensemble, debian, servers, wait_for, zk

CLIENTS = 600
SESSION_MS = 600_000
# With leastconn it prefers the member that is losing its connections. Its checks take longer than a drain.
CONFIGURATION = """
global
    maxconn 2000
    nbthread 1
listen zookeeper
    bind {host}:{port}
    mode tcp
    balance leastconn
    option redispatch 1
    timeout connect 5s
    timeout client 10m
    timeout server 10m
"""

pytestmark = pytest.mark.usefixtures("patient")


class Clients:
    """Sessions that reconnect when they are closed, and a stream of new ones. A handshake that fails is a failure."""

    def __init__(self, port: int) -> None:
        self.port, self.opened, self.moved = port, 0, 0
        self.failures: list[str] = []
        self.is_over = threading.Event()
        self.held = selectors.DefaultSelector()
        for _ in range(CLIENTS):
            self.hold(zk.Client(servers.HOST, port, SESSION_MS))
        self.threads = [threading.Thread(target=work, daemon=True) for work in (self.reconnect, self.open_sessions)]
        for thread in self.threads:
            thread.start()

    def hold(self, client: zk.Client) -> None:
        self.held.register(client.socket, selectors.EVENT_READ, client)

    def reconnect(self) -> None:
        while not self.is_over.is_set():
            for key, _ in self.held.select(0.1):
                self.held.unregister(key.fileobj)
                key.data.abandon()
                try:
                    self.hold(zk.Client(servers.HOST, self.port, SESSION_MS, key.data.session))
                    self.moved += 1
                except (OSError, zk.Closed, zk.Expired) as error:
                    self.failures.append(f"a reconnect: {error!r}")

    def open_sessions(self) -> None:
        while not self.is_over.wait(0.02):
            try:
                zk.Client(servers.HOST, self.port, SESSION_MS).abandon()
                self.opened += 1
            except (OSError, zk.Closed) as error:
                self.failures.append(f"a new session: {error!r}")

    def end(self) -> None:
        self.is_over.set()
        for thread in self.threads:
            thread.join()
        for key in list(self.held.get_map().values()):
            key.data.abandon()


def is_open(port: int) -> bool:
    with contextlib.suppress(OSError):
        return servers.four_letter((servers.HOST, port), "ruok") == "imok"
    return False


def all_members_are_up(log: pathlib.Path) -> bool:
    text = log.read_text()
    return text.count(" is DOWN") == text.count(" is UP")


def test_a_rolling_restart_behind_haproxy_fails_no_session(tmp_path: pathlib.Path) -> None:
    root = debian.unpacked("haproxy", "haproxy", "liblua5.3-0", "libopentracing-c-wrapper0", "libopentracing1")
    ensemble = Ensemble("paddock", tmp_path, settings={"tickTime": "2000", "maxSessionTimeout": str(SESSION_MS)}).start()
    port = servers.free_port()
    members = "".join(f"    server member{sid} {server.address} check\n" for sid, server in ensemble.servers.items())
    (tmp_path / "haproxy.cfg").write_text(CONFIGURATION.format(host=servers.HOST, port=port) + members)
    servers.launch([root / "usr/sbin/haproxy", "-db", "-f", "haproxy.cfg"], tmp_path, tmp_path / "haproxy.log",
                   env=debian.environment(root))
    wait_for(lambda: is_open(port), "HAProxy")
    clients = Clients(port)
    for server in ensemble.servers.values():
        server.restart()
        enough = clients.opened + 20
        wait_for(lambda enough=enough: clients.opened >= enough or clients.failures, "new sessions")
        # HAProxy needs two checks to use a member again. Faster restarts could leave it without any member.
        wait_for(lambda: all_members_are_up(tmp_path / "haproxy.log"), "HAProxy's check of the restarted member")
    wait_for(lambda: clients.moved >= CLIENTS or clients.failures, "a reconnect of each client", 120)
    clients.end()
    print(f"       {clients.opened} new sessions, {clients.moved} reconnects, {len(clients.failures)} failures")
    assert not clients.failures, clients.failures[:5]
