"""Clients cannot get a server killed for lack of memory: the ceiling of the tree, and the limits that follow the memory.

--long adds each flood alone and all at once, with both stores, against three members in control groups of MEMORY_MIB (192) each.
A case prints the most anonymous memory that it saw a member use. The disk store needs DISK_STORE, or `make build-disk-store`.
"""
import contextlib
import pathlib
import signal
import subprocess

import pytest
from testkit import CustomEnsemble, Ensemble, servers, stage, wait_for, zk

from . import floods, matrix, shapes
from .matrix import number, passes

MIB = 1 << 20
BAD_ARGUMENTS = -8
IN_MEMORY = {"paddock.store": "memory", "paddock.storeCache": None}
LONG_SESSIONS = {"maxSessionTimeout": str(shapes.SESSION_MS)}


def fill(client, value=floods.VALUE):
    """Returns the paths that were created before the first refusal."""
    paths = []
    try:
        while len(paths) < 1000:
            paths.append(client.create("/n", value, flags=zk.SEQUENTIAL))
    except zk.Refused as refused:
        assert refused.code == floods.QUOTA_EXCEEDED, refused
        return paths
    raise AssertionError("nothing is refused")


def reload(server, ceiling):
    server.settings["paddock.maxTreeBytes"] = ceiling
    server.config_path.write_text(server.config_text())
    server.process.send_signal(signal.SIGHUP)


def test_the_smallest_voter_counts(tmp_path):
    ensemble = Ensemble("paddock", tmp_path, 5, IN_MEMORY)
    small = ensemble.servers[4]
    small.settings["paddock.maxTreeBytes"] = "4MiB"
    ensemble.start()

    def known(server):
        return number(server, "tree_bytes_max") if number(server, "tree_ceiling_member") == 4 else None

    def all_know(mib):
        running = [server for server in ensemble.servers.values() if server.running() and server is not small]
        wait_for(lambda: all(server.serves() and known(server) == (mib and mib * MIB) for server in running), f"a ceiling of {mib} MiB")

    def grows():
        with ensemble.client(ensemble.followers()[0]) as client:
            return passes(client)

    all_know(4)
    with ensemble.client(1) as client:
        assert len(fill(client)) == 4
    small.stop()
    former = ensemble.servers[ensemble.leader()]
    former.stop()
    ensemble.leader()
    former.start()
    all_know(4)
    assert not grows(), "the next leader knows of the member that is down"
    small.settings["paddock.maxTreeBytes"] = "8MiB"
    small.start()
    all_know(8)
    assert grows()
    reload(small, "2MiB")
    all_know(2)
    assert not grows()
    # It tells no ceiling then, as a ZooKeeper server or a release does.
    small.settings["paddock.maxTreeBytes"] = "0"
    small.restart()
    all_know(None)
    assert grows()


def test_an_observer_lowers_no_ceiling(tmp_path):
    ensemble = CustomEnsemble("paddock", tmp_path, 4, IN_MEMORY, observers=[4])
    small = ensemble.servers[4]
    small.settings["paddock.maxTreeBytes"] = "2MiB"
    with ensemble.start().client(4) as client:
        for _ in range(5):
            client.create("/n", floods.VALUE, flags=zk.SEQUENTIAL)
    wait_for(lambda: "the tree is near its memory limit" in small.log_text(), "the observer's warning")


def test_a_new_leader_grants_no_new_reserve(tmp_path):
    """The tree is far above its ceiling, so each leader has to learn from the one before where the reserve begins."""
    ensemble = Ensemble("paddock", tmp_path, 3, IN_MEMORY).start()
    with ensemble.client(1) as client:
        for _ in range(4):
            client.create("/n", floods.VALUE, flags=zk.SEQUENTIAL)
    for server in ensemble.servers.values():
        reload(server, "2MiB")
        wait_for(lambda server=server: number(server, "tree_bytes_max") == 2 * MIB, "the lower ceiling")
    granted = []
    for turn in range(4):
        leader = ensemble.leader()
        with ensemble.client(leader) as client:
            requests = [(zk.CREATE_CONTAINER, zk.create_body(f"/c{turn}-{index:04}", flags=zk.CONTAINER)) for index in range(900)]
            granted.append(sum(not reply.error for reply in floods.pipeline(client, requests)))
        ensemble.servers[leader].restart(kill=True)
        ensemble.wait_all_serving()
    assert granted[0] > 100 and granted[1:] == [0, 0, 0], granted


def test_own_limits_answer_with_a_code_that_old_clients_know(tmp_path):
    tenant = {"paddock.tenant.few.match": "/few", "paddock.tenant.few.maxWatches": "0"}
    server = servers.Server("paddock", tmp_path, {**IN_MEMORY, **tenant, "paddock.maxTreeBytes": "2MiB", "enforceQuota": "true"}).start()
    with zk.Client(server.host, server.port) as client:
        for path, value in (("/q", b""), ("/zookeeper/quota/q", b""), ("/zookeeper/quota/q/zookeeper_limits", b"countHardLimit=1")):
            client.create(path, value)
        client.create("/zookeeper/quota/q/zookeeper_stats", b"count=1,bytes=0")
        fill(client)
        large = (zk.CREATE, zk.create_body("/large", floods.VALUE))

        def codes():
            singles = [large, (zk.EXISTS, zk.buffer("/few") + b"\1"), (zk.CREATE, zk.create_body("/q/a"))]
            return [*client.multi([large]), *(floods.pipeline(client, [request])[0].error for request in singles)]
        assert codes() == [floods.QUOTA_EXCEEDED] * 4, codes()
        server.settings["paddock.limitError"] = "compatible"
        reload(server, "2MiB")
        wait_for(lambda: codes() == [BAD_ARGUMENTS] * 3 + [floods.QUOTA_EXCEEDED], "the other code, but for ZooKeeper's own quota")
    wait_for(lambda: "kazoo before 2.10" in server.log_text(), "the warning")

    def is_logged(key):
        return any("is refused" in line and "limit=" in line and key in line for line in server.log_text().splitlines())
    for key in ("paddock.maxTreeBytes", "paddock.tenant.NAME.maxWatches"):
        wait_for(lambda key=key: is_logged(key), f"the log line for {key}")


def test_only_the_flood_is_closed(tmp_path):
    """The watchers, the tree and the readers each take more than any fixed part of the memory would allow."""
    server = servers.Server("paddock", tmp_path, {**IN_MEMORY, **LONG_SESSIONS, "paddock.memory": "128MiB", "jute.maxbuffer": "50000000"})
    budget = memory_limits(server.start())["paddock.maxWatchBytes"] / MIB
    with contextlib.closing(shapes.SharedWatches(server)) as load:
        for _ in range(2):
            load.grow()
        load.writer.create((f"/{index}" for index in range(30)), floods.VALUE, per_multi=1)
        readers = [shapes.Link(server).opened() for _ in range(150)]
        shapes.all_ask(readers, [shapes.read_of(zk.GET_DATA, "/0", False)] * 8)
        flooder = shapes.Link(server).opened()
        with contextlib.suppress(shapes.NotServed, OSError):
            flooder.ask((shapes.read_of(zk.EXISTS, f"/{index}{'w' * 20_000}", True) for index in range(9000)), zk.NO_NODE, window=20)
            raise AssertionError("180 MB of paths are watched")
        load.use()
    wait_for(lambda: "closing a connection" in server.log_text(), "the log line for the closed connection")
    closed = [line for line in server.log_text().splitlines() if "closing a connection" in line]
    assert len(closed) == 1 and "paddock.memory" in closed[0], closed
    # The flood may use nearly all of the budget, but must leave a third of the headroom between the budget and the memory limit.
    limit = number(server, "memory_bytes") / MIB
    peak = peak_mib(server)
    assert 0.9 * budget < peak < limit - (limit - budget) / 3, f"a peak of {peak} MiB, with a budget of {budget} and a limit of {limit}"


def memory_limits(server: servers.Server) -> dict[str, int]:
    table = subprocess.run([stage.paddock_binary(), "config", "--memory", server.config_path], capture_output=True, text=True, check=True)
    return {line.split()[0]: int(line.split()[1]) for line in table.stdout.splitlines()}


def peak_mib(server):
    status = pathlib.Path(f"/proc/{server.pid}/status").read_text()
    kib = {key: int(status.partition(f"{key}:")[2].split()[0]) for key in ("VmHWM", "RssFile")}
    return (kib["VmHWM"] - kib["RssFile"]) >> 10


def test_a_tree_above_the_ceiling_starts_and_shrinks(tmp_path):
    server = servers.Server("paddock", tmp_path, {"paddock.store": "memory", "paddock.storeCache": None, "paddock.memory": "64MiB"}).start()
    shown = memory_limits(server)
    assert shown["paddock.memory"] == number(server, "memory_bytes") == 64 * MIB
    assert shown["paddock.maxTreeBytes"] == number(server, "tree_bytes_max") > 0
    assert shown["paddock.maxOutputBytes"] == number(server, "output_bytes_max") < 64 * MIB
    with zk.Client(server.host, server.port) as client:
        paths = fill(client)
        warnings = ("the tree is near its memory limit", "the tree has reached its memory limit")
        wait_for(lambda: all(text in server.log_text() for text in warnings), "both warnings")
        reads = zk.multi_body([(zk.GET_DATA, zk.buffer(paths[0]) + b"\0")] * 20)
        assert floods.pipeline(client, [(floods.MULTI_READ, reads)])[0].error == -5, "the largest reply follows the memory"
    server.settings["paddock.maxTreeBytes"] = "2MiB"
    server.restart(kill=True)
    with zk.Client(server.host, server.port) as client:
        assert not passes(client) and client.get_data(paths[0])[0] == floods.VALUE
        client.set_data(paths[0], floods.VALUE[::-1])
        client.delete(client.create("/lock-", b"me", flags=zk.EPHEMERAL_SEQUENTIAL))
        for path in paths[1:]:
            client.delete(path)
        assert passes(client)


def test_the_checks_compare_the_running_server_with_the_limits(tmp_path):
    server = servers.Server("java", tmp_path, IN_MEMORY).start()
    with zk.Client(server.host, server.port) as client:
        for _ in range(9):
            client.create("/n", floods.VALUE, flags=zk.SEQUENTIAL)
    for ceiling, codes, is_told in (("20MiB", [0, 0], False), ("10MiB", [0, 0], True), ("8MiB", [2, 1], True)):
        server.settings["paddock.maxTreeBytes"] = ceiling
        server.config_path.write_text(server.config_text())
        for command, code in zip((["config"], ["migrate", "check", server.address, "--config"]), codes, strict=True):
            done = subprocess.run([stage.paddock_binary(), *command, server.config_path], capture_output=True, text=True, check=False)
            assert (done.returncode, "paddock.maxTreeBytes" in done.stdout + done.stderr) == (code, is_told), done
    subprocess.run([stage.paddock_binary(), "config", "--no-comparison", server.config_path], capture_output=True, check=True)


def test_an_idle_server_returns_what_is_freed(tmp_path):
    server = servers.Server("paddock", tmp_path, {"paddock.store": "memory", "paddock.storeCache": None}).start()

    def anonymous_mib():
        return int(pathlib.Path(f"/proc/{server.pid}/status").read_text().partition("RssAnon:")[2].split()[0]) >> 10

    with zk.Client(server.host, server.port) as client:
        paths = [client.create("/n", bytes(1_000_000), flags=zk.SEQUENTIAL) for _ in range(100)]
        assert anonymous_mib() > 90
        for path in paths:
            client.delete(path)
    wait_for(lambda: anonymous_mib() < 40, "less than 40 MiB", 30)


@pytest.mark.parametrize("option", ["-v", pytest.param("-d", marks=pytest.mark.long)])
def test_the_memory_limit_follows_ulimit(tmp_path, option):
    server = servers.Server("paddock", tmp_path, {"paddock.store": "memory", "paddock.storeCache": None, "snapSizeLimitInKb": "20000"})
    server.prefix = ["sh", "-c", f'ulimit {option} {384 << 10} && exec "$@"', "sh"]
    with zk.Client(server.start().host, server.port) as client:
        assert number(server, "memory_bytes") == 192 * MIB
        paths = fill(client)
    with zk.Client(server.restart(kill=True).host, server.port) as client:
        client.delete(paths[0])
        client.delete(paths[1])
        assert passes(client)


@pytest.mark.slow
def test_members_survive_a_brief_flood(tmp_path):
    matrix.survives(tmp_path, "memory", ["large", "unread"], hold_seconds=0)


@pytest.mark.long
@pytest.mark.parametrize("name", [*floods.FLOODS, "all"])
@pytest.mark.parametrize("store", ["memory", "disk"])
def test_members_survive_a_flood(tmp_path, store, name):
    matrix.survives(tmp_path, store, floods.FLOODS if name == "all" else [name], hold_seconds=5)
