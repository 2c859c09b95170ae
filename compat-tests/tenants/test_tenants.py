"""Tenants: fair shares, rate and watch limits, their reload, and the sessions of throttled clients."""
import concurrent.futures
import contextlib
import ctypes
import itertools
import json
import signal
import socket
import struct
import subprocess
import threading
import time

import pytest
from testkit import Ensemble, monitoring, servers, stage, wait_for, zk
from testkit.script_helpers import Observed

from . import held_clients

QUOTA_EXCEEDED, PING_XID, SET_WATCHES, ADD_WATCH = -125, -2, 101, 106
SO_ATTACH_FILTER = 26
# What `super:secret` hashes to.
SUPER_DIGEST = "super:lK75jTNcA+U9vtVEw5vB51mj/w4="


def tenants(**lines):
    """Keys of tenants: `a_rate=1` is `paddock.tenant.a.rate=1`."""
    return {f"paddock.tenant.{key.replace('_', '.')}": value for key, value in lines.items()}


def with_http(server):
    server.settings |= {"admin.enableServer": "true", "admin.serverAddress": servers.HOST, "admin.serverPort": servers.free_port()}
    return server


def start(folder, **lines):
    settings = {"tickTime": "200", "maxSessionTimeout": "60000", "DigestAuthenticationProvider.superDigest": SUPER_DIGEST}
    return with_http(servers.Server("paddock", folder, settings | tenants(**lines))).start()


def connect(server, timeout_ms=60000):
    return zk.Client(server.host, server.port, timeout_ms)


def metric(server, name):
    """The samples of `paddock_tenant_NAME` by tenant."""
    page = monitoring.page(server.settings["admin.serverPort"])
    lines = [line for line in page.splitlines() if line.startswith(f"paddock_tenant_{name}{{")]
    return {line.split('"')[1]: float(line.split()[-1]) for line in lines}


def reload(server, **lines):
    """Changes the file and sends SIGHUP. Returns what the server logs for it."""
    server.settings |= tenants(**lines)
    server.config_path.write_text(server.config_text())
    known = len(server.log_text())
    server.process.send_signal(signal.SIGHUP)
    wait_for(lambda: any(end in server.log_text()[known:] for end in ("configuration reloaded", "reload refused")), "the reload")
    return server.log_text()[known:]


def read_body(path, watch=False):
    return zk.buffer(path) + bytes([watch])


def backlog(count, path):
    """Reads with the xids from 2 on."""
    body = read_body(path)
    return b"".join(zk.buffer(struct.pack(">ii", xid, zk.EXISTS) + body) for xid in range(2, 2 + count))


def send(client, frames):
    """Sends as much as the socket takes."""
    client.socket.settimeout(1)
    with contextlib.suppress(TimeoutError):
        client.socket.sendall(frames)
    client.socket.settimeout(30)


def ping(client):
    """Pings. Returns the xids of the replies that came before the answer."""
    client.socket.sendall(zk.buffer(struct.pack(">ii", PING_XID, zk.PING)))
    return list(iter(lambda: client.receive().xid, PING_XID))


def exists(client, path, watch=False):
    """The error code."""
    client.submit(zk.EXISTS, read_body(path, watch))
    return client.receive().error


def test_malformed_lines_stop_the_start_and_fail_the_reload(tmp_path):
    server = start(tmp_path, a_match="/a", a_rate="7")
    for lines, key, reason in [
        ({"a_rate": "fast"}, "a.rate", "is not a whole number"),
        ({"a_match": "ip:10.0.0.0/40"}, "a.match", "is not an address or network"),
        ({"a_rte": "1"}, "a.rte", "must be paddock.tenant.NAME.match, .rate or .maxWatches"),
        ({"b_rate": "1"}, "b.rate", "has no effect without paddock.tenant.b.match"),
    ]:
        good = dict(server.settings)
        logged = reload(server, **lines)
        number = next(number for number, line in enumerate(server.config_text().splitlines(), 1) if f".{key}=" in line)
        refused = subprocess.run(server.command(), capture_output=True, text=True, timeout=60)
        assert refused.returncode == 2 and "reload refused" in logged, (refused, logged)
        for text in (logged, refused.stderr):
            assert f"{server.config_path}:{number}: paddock.tenant.{key}" in text and reason in text, text
        assert metric(server, "rate_limit") == {"a": 7}
        server.settings = good


def test_a_rate_holds_requests_but_not_pings_until_a_reload(tmp_path):
    server = start(tmp_path)
    client, other = connect(server), connect(server)
    assert exists(client, "/a") == zk.NO_NODE
    reload(server, a_match="/a", a_rate="1")
    client.socket.sendall(backlog(5000, "/a/b"))
    answered = ping(client) + ping(client)
    assert len(answered) < 100, len(answered)
    assert all(exists(other, "/ab") == zk.NO_NODE for _ in range(200))
    reload(server, a_rate=None)
    answered += [client.receive().xid for _ in range(5000 - len(answered))]
    assert answered == list(range(2, 5002))
    assert metric(server, "cost_total")["a"] == 5000 and metric(server, "held_seconds_total")["a"] > 0
    assert "zk_paddock_tenant_cost_total_a\t5000" in servers.four_letter(server, "mntr")


def test_a_rate_is_for_all_connections_and_counts_bytes(tmp_path):
    server = start(tmp_path, a_match="/a", a_rate="1000")
    clients, began = [connect(server) for _ in range(20)], time.monotonic()
    clients[0].create("/a")
    for client in clients:
        for _ in range(3):
            client.submit(zk.SET_DATA, zk.set_data_body("/a", bytes(47 << 10)))
    assert all(client.receive().error == 0 for client in clients for _ in range(3))
    # The bucket begins with the tokens of a second, and each thread may overdraw it once.
    assert time.monotonic() - began > 1.5 and metric(server, "cost_total")["a"] == 3 + 60 * 50


def test_logins_come_before_addresses_and_subtrees(tmp_path):
    server = start(tmp_path, user_match="digest:bob", host_match="ip:192.0.2.0/24", tree_match="/t", deep_match="/t/deep")
    bob, mixed, root = connect(server), connect(server), connect(server)
    exists(bob, "/t")
    bob.auth("digest", "bob:password")
    exists(bob, "/t")
    paths = ["/t", "/t/deep/x", "/free", "/t/deeper", "/t/deep"] * 10
    mixed.socket.sendall(b"".join(zk.buffer(struct.pack(">ii", 1, zk.EXISTS) + read_body(path)) for path in paths))
    assert all(mixed.receive().error == zk.NO_NODE for _ in paths)
    reload(server, host_match="ip:127.0.0.0/8", host_rate="1")
    root.auth("digest", "super:secret")
    assert all(exists(root, "/t") == zk.NO_NODE for _ in range(100)), "the super user never waits"
    exists(bob, "/t")
    costs = metric(server, "cost_total")
    assert [costs[name] for name in ("user", "host", "tree", "deep", "/free")] == [2, 100, 21, 20, 10], costs


def test_watches_have_a_limit(tmp_path):
    server = start(tmp_path, a_match="/a", a_maxWatches="3")
    one, two, other = connect(server), connect(server), connect(server)
    assert [exists(one, f"/a/{name}", True) for name in "xy"] + [exists(two, "/a", True)] == [zk.NO_NODE] * 3
    assert (exists(two, "/a/z", True), exists(two, "/a/z"), exists(one, "/a/x", True)) == (QUOTA_EXCEEDED, zk.NO_NODE, zk.NO_NODE)
    assert exists(other, "/b", True) == zk.NO_NODE
    other.create("/a")
    assert exists(two, "/a/z", True) == zk.NO_NODE, "a watch that has fired is free again"
    watching = read_body("/a", True)
    for code, body in [(zk.GET_DATA, watching), (zk.GET_CHILDREN, watching), (ADD_WATCH, zk.buffer("/a") + bytes(4))]:
        two.submit(code, body)
        assert two.receive().error == QUOTA_EXCEEDED
    moved = connect(server)
    moved.call(SET_WATCHES, bytes(12) + struct.pack(">i", 2) + zk.buffer("/a/p") + zk.buffer("/a/q") + bytes(4))
    assert [metric(server, name) for name in ("watches", "watches_limit", "watches_refused_total")] == [{"a": 5}, {"a": 3}, {"a": 4}]
    one.close()
    moved.abandon()
    wait_for(lambda: metric(server, "watches") == {"a": 1}, "the end of their watches")


def test_a_cached_child_list_follows_every_change(tmp_path):
    client, names = connect(start(tmp_path)), {f"n{number}" for number in range(10_002)}
    client.create("/l")
    assert not client.multi([(zk.CREATE, zk.create_body(f"/l/{name}")) for name in names])
    for deleted, created in [((), ()), (["n1"], ()), ((), ["x"]), (["n2"], ["y"])]:
        changes = [(zk.DELETE, zk.delete_body(f"/l/{name}")) for name in deleted]
        assert not client.multi(changes + [(zk.CREATE, zk.create_body(f"/l/{name}")) for name in created])
        names = names.difference(deleted).union(created)
        assert client.children("/l") == client.children("/l") == sorted(names)


def lose_host(client):
    """Makes the kernel drop every packet for this socket, unacknowledged."""
    drop_all = ctypes.create_string_buffer(struct.pack("=HBBI", 6, 0, 0, 0))
    client.socket.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("@HP", 1, ctypes.addressof(drop_all)))


def test_only_a_dead_client_loses_its_lock(tmp_path):
    """Each backlog lasts for ten minutes or more. That of 60,000 reads is more than the server reads ahead."""
    timeout_ms, server, short, long = 4000, start(tmp_path), backlog(2000, "/a"), backlog(60_000, "/a")
    fates = {
        "silent": (short, lambda client: None),
        "silent-long": (long, lambda client: None),
        "killed": (short, zk.Client.abandon),
        "killed-long": (long, zk.Client.abandon),
        "stopped": (short, ping),
        "host-lost": (short, lose_host),
    }
    observer = connect(server)
    observer.create("/locks")
    reload(server, a_match="/a", a_rate="1")
    clients, began, lost = [], {}, {}
    for name, (frames, fate) in fates.items():
        clients.append(client := connect(server, timeout_ms))
        client.create(f"/locks/{name}", flags=zk.EPHEMERAL)
        send(client, frames)
        fate(client)
        began[name] = time.monotonic()

    def are_lost():
        for name in fates.keys() - lost.keys() - set(observer.children("/locks")):
            lost[name] = round(time.monotonic() - began[name], 1)
        return len(lost) >= 4

    wait_for(are_lost, "the end of four sessions", 60)
    print(f"  locks lost after s, with a timeout of {timeout_ms / 1000}: {json.dumps(lost)}")
    assert observer.children("/locks") == ["silent", "silent-long"]


class Flood:
    """Connections that keep sets outstanding, and check the order of the replies."""

    def __init__(self, members, path, connections, outstanding=16, size=100):
        with connect(members[0]) as client:
            client.create(path)
        self.is_over, self.counts, self.errors = False, [], []
        self.clients = [connect(members[number % len(members)]) for number in range(connections)]
        body = zk.set_data_body(path, bytes(size))
        self.threads = [threading.Thread(target=self.write, args=(client, body, outstanding), daemon=True) for client in self.clients]
        for thread in self.threads:
            thread.start()

    def write(self, client, body, outstanding):
        try:
            while not self.is_over:
                xids = [client.submit(zk.SET_DATA, body) for _ in range(outstanding)]
                assert [client.receive()[::2] for _ in xids] == [(xid, 0) for xid in xids]
            self.counts.append(client.xid)
        except (AssertionError, OSError, zk.Closed) as error:
            self.errors.append(error)

    def end(self):
        """Returns the number of acknowledged sets."""
        self.is_over = True
        for thread in self.threads:
            thread.join()
        assert not self.errors, self.errors
        return sum(self.counts)


def heavy(server):
    return {name for name, value in metric(server, "heavy").items() if value}


def test_a_flood_yields_to_a_writer_on_another_member(tmp_path):
    ensemble = Ensemble("paddock", tmp_path, settings={"maxSessionTimeout": "60000", "syncLimit": "20"})
    for server in ensemble.servers.values():
        with_http(server)
    flooded, other = (ensemble.servers[sid] for sid in ensemble.start().followers())
    flood = Flood([flooded], "/flood", 12, size=40_000)
    wait_for(lambda: metric(flooded, "cost_total").get("/flood", 0) > 10_000, "the flood")
    assert not heavy(flooded) and metric(flooded, "held_seconds_total")["/flood"] == 0, "alone, it is not held"
    quiet = connect(other)
    quiet.create("/quiet")
    wait_for(lambda: quiet.set_data("/quiet", b"") and metric(flooded, "held_seconds_total")["/flood"] > 0, "the window")
    wait_for(lambda: quiet.set_data("/quiet", b"") and heavy(flooded) == {"/flood"}, "the metric")
    # Connections that end while they wait must give their room back, or the rest would stand still.
    for _ in range(10):
        victim = connect(flooded)
        for _ in range(4):
            victim.submit(zk.SET_DATA, zk.set_data_body("/flood/none", bytes(200_000)))
        victim.abandon()
    before = quiet.get_data("/flood")[1].version
    wait_for(lambda: quiet.set_data("/quiet", b"") and quiet.get_data("/flood")[1].version > before + 200, "more of the flood")
    flooded.settings["paddock.fairShares"] = "false"
    reload(flooded)
    wait_for(lambda: not heavy(flooded), "the end of fair shares")
    assert flood.end() == quiet.set_data("/flood", b"").version - 1


def write_in_order(client, path, is_over):
    """Each set names the version that the one before it leaves, and a read behind a sync must see the last. Returns their number."""
    client.create(path)
    version = 0
    while not is_over.is_set():
        xids = [client.submit(zk.SET_DATA, zk.set_data_body(path, bytes(40_000), version + step)) for step in range(16)]
        version += 16
        if version % 80 == 0:
            xids.append(client.submit(zk.SYNC, zk.buffer(path)))
        assert [client.receive()[::2] for _ in xids] == [(xid, 0) for xid in xids]
        assert client.get_data(path)[1].version == version
    return version


@contextlib.contextmanager
def throttled_flood(ensemble):
    """A flood through all members. Gives a function that writes quietly through each, until the flood has gone on as a heavy writer."""
    members, is_over = list(ensemble.servers.values()), threading.Event()
    quiet = [connect(server) for server in members]
    for path in ("/flood", "/quiet"):
        quiet[0].create(path)

    def write_quietly():
        began = quiet[0].set_data("/quiet", b"").mzxid
        for client in itertools.cycle(quiet):
            if client.set_data("/quiet", b"").mzxid > began + 1500:
                break
            time.sleep(0.01)
        assert heavy(ensemble.servers[ensemble.leader()]) == {"/flood"}

    with concurrent.futures.ThreadPoolExecutor(3 * len(members)) as pool:
        writers = [pool.submit(write_in_order, connect(server), f"/flood/{number}", is_over) for number, server in enumerate(members * 3)]
        try:
            yield write_quietly
        finally:
            is_over.set()
        assert all(writer.result() for writer in writers)


def start_mixed(folder, kinds):
    ensemble = Ensemble(kinds, folder, settings={"maxSessionTimeout": "60000", "initLimit": "60", "syncLimit": "20"})
    for server in ensemble.servers.values():
        if server.kind == "paddock":
            with_http(server).settings["admin.changes.enabled"] = "true"
    return ensemble.start()


def test_throttled_writes_keep_their_order_through_a_change_of_leader(tmp_path):
    ensemble = start_mixed(tmp_path, ["paddock"] * 3)
    with throttled_flood(ensemble) as write_quietly:
        for _ in range(2):
            write_quietly()
            address = f"http://{servers.HOST}:{ensemble.servers[ensemble.leader()].settings['admin.serverPort']}"
            subprocess.run([stage.paddock_binary(), "transfer-leader", "--admin-server", address], check=True, stdout=subprocess.PIPE)
        write_quietly()


def test_the_writes_through_a_zookeeper_follower_are_not_reordered(tmp_path):
    """It would leave a write unanswered whose commit comes before that of an older one."""
    with throttled_flood(start_mixed(tmp_path, ["java", "paddock", "paddock"])) as write_quietly:
        write_quietly()


@pytest.mark.slow
def test_the_writes_of_an_unlisted_zookeeper_observer_are_not_reordered(tmp_path):
    """The observer connects through a follower and no voter lists it, so the leader cannot know that a ZooKeeper server takes part."""
    ensemble = Observed(["paddock"] * 3, ["java"], tmp_path, {"maxSessionTimeout": "60000", "syncLimit": "20"})
    for sid in (1, 2, 3):
        del ensemble.servers[sid].settings["server.4"]
    observer = ensemble.start().servers[4]
    assert any(ensemble.numbers(sid).get("zk_synced_observers") == "1" for sid in ensemble.followers())
    busy = connect(observer)
    quiet = connect(observer)
    busy.create("/flood")
    quiet.create("/quiet")

    def flood() -> None:
        for _ in range(5):
            xids = [busy.submit(zk.SET_DATA, zk.set_data_body("/flood", bytes(50_000))) for _ in range(200)]
            assert [busy.receive()[::2] for _ in xids] == [(xid, 0) for xid in xids]

    with concurrent.futures.ThreadPoolExecutor() as pool:
        flooding = pool.submit(flood)
        while not flooding.done():
            quiet.set_data("/quiet", b"")
            time.sleep(0.002)
        flooding.result()


def bench_cost(members, path, load):
    """Runs `paddock bench set` below `path`. Returns the cost of its sets."""
    with connect(members[0]) as client:
        client.create(path)
    address = ",".join(server.address for server in members) + path
    command = [stage.paddock_binary(), "bench", "set", address, *load.split(), "-d", "4s", "-w", "2s", "--json"]
    result = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=300).stdout)
    return result["operations"] * (3 + result["data_bytes"] // 1024)


@pytest.mark.long
def test_more_connections_and_larger_values_gain_nothing(tmp_path):
    for count in (1, 3):
        ensemble = Ensemble("paddock", tmp_path / str(count), count, {"syncLimit": "20"}).start()
        members = list(ensemble.servers.values())
        for number, load in enumerate(("-c 200 -o 16", "-c 50 -o 1 -s 1000000 -k 16")):
            with concurrent.futures.ThreadPoolExecutor() as pool:
                many, few = pool.map(bench_cost, (members, members[:1]), (f"/many{number}", f"/few{number}"), (load, "-c 2 -o 500"))
            print(f"  {count} members, {load} beside 2 connections on one member: {many / (many + few):.0%} of the cost", flush=True)
            assert many < 3 * few and few < 3 * many
        ensemble.stop()


@pytest.mark.long
def test_real_clients_keep_their_connections(tmp_path):
    commands = held_clients.build()
    server = start(tmp_path, **{f"{name}_{key}": value for name in commands for key, value in (("match", f"/{name}"), ("rate", "1"))})
    held_clients.check(server, commands)
