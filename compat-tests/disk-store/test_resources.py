"""Memory and descriptors: a catch-up and a replay stay within the cache, and clients cannot take the files of the store."""
import contextlib
import os
import pathlib
import re
import signal
import threading

import pytest
from testkit import servers, stage, sync, wait_for, zk

from . import stores

MIB = 1 << 20
CACHE_MIB = 16
SETTINGS = {"paddock.storeCache": f"{CACHE_MIB}MiB"}
VALUE_BYTES = 50_000
IN_FLIGHT = 20


def write_all(server, code, paths, value):
    body = zk.create_body if code == zk.CREATE else zk.set_data_body
    with zk.Client(server.host, server.port, seconds=stores.SECONDS) as client:
        for first in range(0, len(paths), IN_FLIGHT):
            sent = [client.submit(code, body(path, value)) for path in paths[first : first + IN_FLIGHT]]
            assert not any(client.receive().error for _ in sent)


def expect_all(server, paths, value):
    with zk.Client(server.host, server.port, seconds=stores.SECONDS) as client:
        sync(client)
        assert all(client.get_data(path)[0] == value for path in [*paths[::50], paths[-1]])


@contextlib.contextmanager
def peak_mib(server):
    """Yields a list whose one item is the most anonymous memory of the server so far."""
    peak, done = [0], threading.Event()

    def watch():
        while not done.wait(0.005):
            with contextlib.suppress(OSError, TypeError):
                status = pathlib.Path(f"/proc/{server.pid}/status").read_text()
                peak[0] = max(peak[0], int(re.search(r"RssAnon:\s+(\d+)", status)[1]) >> 10)

    watcher = threading.Thread(target=watch)
    watcher.start()
    try:
        yield peak
    finally:
        done.set()
        watcher.join()


def many_paths(is_long):
    """Their data is five times the cache, or twenty times."""
    return [f"/{number}" for number in range((20 if is_long else 5) * CACHE_MIB * MIB // VALUE_BYTES)]


def expect_start_within(server, in_step):
    with peak_mib(server) as peak:
        server.start(stores.SECONDS)
    print(f"       {in_step} MiB in step, {peak[0]} MiB until it is back")
    assert peak[0] <= in_step + CACHE_MIB


def start_ensemble(folder, kinds="paddock"):
    """Returns the leader and server 1, which follows it."""
    members = stores.ensemble(folder, kinds, SETTINGS)
    late, *others = members.servers.values()
    # Otherwise the allocator keeps what was freed for a second, and the figures depend on the speed of the machine.
    late.prefix = ["env", "MIMALLOC_PURGE_DELAY=0"]
    for server in others:
        # A ZooKeeper leader sends a snapshot unless it has the txns in memory.
        server.properties += ["zookeeper.commitLogCount=2000"] * (server.kind == "java")
        server.launch()
    for server in others:
        server.wait_serving()
    late.start()
    return members.servers[members.leader()], late


@pytest.mark.slow
def test_a_catch_up_stays_within_the_cache(tmp_path, options):
    catch_up(tmp_path / "paddock", many_paths(options.long), "paddock")
    if options.long:
        catch_up(tmp_path / "java", many_paths(is_long=False), ["paddock", "java", "java"])


def catch_up(folder, paths, kinds):
    leader, late = start_ensemble(folder, kinds)
    with peak_mib(late) as in_step:
        write_all(late, zk.CREATE, paths, os.urandom(VALUE_BYTES))
    late.stop()
    before, value = stores.generations(late), os.urandom(VALUE_BYTES)
    write_all(leader, zk.SET_DATA, paths, value)
    expect_start_within(late, in_step[0])
    assert stores.generations(late) == before, "it got txns, and no snapshot"
    expect_all(late, paths, value)
    expect_all(late.restart(kill=True), paths, value)


@pytest.mark.slow
def test_a_replay_stays_within_the_cache(tmp_path, options):
    """Behind an old store, and into a new one. A member knows of no txn in its log that it is committed."""
    (_, server), paths, value = start_ensemble(tmp_path), many_paths(options.long), os.urandom(VALUE_BYTES)
    server.stop()
    link = server.data_dir / "version-2" / "paddock.store"
    old_link = link.read_bytes()
    stores.copy(server.store_dir, tmp_path / "old")
    with peak_mib(server.start()) as in_step:
        write_all(server, zk.CREATE, paths, value)
    for is_built in (False, True):
        server.stop()
        link.write_bytes(old_link)
        server.remove_store()
        if not is_built:
            stores.copy(tmp_path / "old", server.store_dir)
        expect_start_within(server, in_step[0])
        expect_all(server, paths, value)


def test_stored_txns_are_taken_back(tmp_path):
    """A leader logs more than its layer may hold, and nobody else does. Its next start writes that to the store."""
    members, paths = stores.ensemble(tmp_path).start(), [f"/{number}" for number in range(5)]
    leader, others = members.servers[members.leader()], [members.servers[sid] for sid in members.followers()]
    client = zk.Client(leader.host, leader.port)
    committed = stores.last_zxid(leader)
    for server in others:
        os.kill(server.pid, signal.SIGSTOP)
        os.waitid(os.P_PID, server.pid, os.WSTOPPED)
    for path in paths:
        client.submit(zk.CREATE, zk.create_body(path, bytes(500_000) + b"end of value"))
    *_, log = stores.files(leader, "log").values()
    wait_for(lambda: log.read_bytes().count(b"end of value") == len(paths), "the leader's log", stores.SECONDS)
    servers.kill_all()
    client.abandon()
    leader.log_path.unlink()
    leader.launch()
    wait_for(lambda: "LOOKING" in leader.log_text(), "the end of the replay", stores.SECONDS)
    leader.stop()
    assert stores.verify(leader)[0] > committed
    for server in others:
        server.launch()
    members.wait_all_serving(stores.SECONDS)
    with zk.Client(leader.start(stores.SECONDS).host, leader.port) as client:
        assert client.children("/") == ["zookeeper"]


def test_idle_clients_leave_the_store_its_files(tmp_path, options):
    """The store gets more tables than the reserve for log and snapshots has descriptors; with --long more than its own share."""
    stage.need("prlimit")
    server, files_max, paths = stores.standalone(tmp_path), 96, []
    server.prefix = ["prlimit", f"--nofile={files_max}", "--"]
    server.start()
    with zk.Client(server.host, server.port, seconds=stores.SECONDS) as client, contextlib.ExitStack() as idle:
        while len(list(server.store_dir.glob("*/*.sst"))) < (files_max // 2 if options.long else files_max // 6):
            with contextlib.suppress(zk.Closed, ConnectionError):
                for _ in range(files_max):
                    idle.callback(zk.Client(server.host, server.port).abandon)
                raise AssertionError("no client is refused")
            for _ in range(5):
                paths.append(f"/{os.urandom(6).hex()}")
                client.create(paths[-1], os.urandom(200_000))
        assert all(len(client.get_data(path)[0]) == 200_000 for path in paths)
    wait_for(server.serves, "a free descriptor", stores.SECONDS)
    with zk.Client(server.restart().host, server.port) as client:
        assert len(client.get_data(paths[0])[0]) == 200_000
