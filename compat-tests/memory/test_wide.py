"""Stalled followers and observers cannot push a voter past the memory limit of its cgroup, or cost healthy servers their connection."""
import contextlib
import os
import shutil
import signal

import pytest
from testkit import CustomEnsemble, Server, free_port, memory_limit, servers, stage, sync, wait_for, zk
from testkit.cluster import pipelined
from testkit.secured import Site

MIB = 128
OBSERVERS = range(4, 24)
SECONDS = 120
TOO_SLOW = "reads too slowly"
SYNCHRONIZED = "synchronized: serving clients"
# No timeout may end a stalled server's connection before its queue is full.
SETTINGS = {"tickTime": "2000", "initLimit": "150", "syncLimit": "150", "maxSessionTimeout": "300000", "forceSync": "no",
            "preAllocSize": "1024", "paddock.leaderTimeoutMs": "0", "paddock.store": "memory", "paddock.storeCache": None}


@contextlib.contextmanager
def wide_ensemble(folder, variant):
    """Three voters, each in its own cgroup, and twenty observers."""
    settings = SETTINGS | (Site(folder).member_settings(SETTINGS) if variant == "tls" else {})
    if variant == "masters":
        settings["observerMasterPort"] = str(free_port())
    # All observer masters listen on the same port, so each needs its own address.
    host = (lambda sid: f"127.0.1.{sid}") if variant == "masters" else (lambda _: servers.HOST)
    ensemble = CustomEnsemble("paddock", folder, OBSERVERS[-1], settings, observers=OBSERVERS, host=host)
    with contextlib.ExitStack() as cleanup:
        for sid, server in ensemble.servers.items():
            # Together, the logs take about a gigabyte.
            cleanup.callback(shutil.rmtree, server.data_dir)
            if sid in OBSERVERS:
                continue
            if variant == "disk":
                server.program = stage.disk_store_binary()
                server.settings["paddock.store"] = "disk"
            server.prefix = cleanup.enter_context(memory_limit(MIB << 20, f"-{sid}"))
            if not server.prefix:
                raise stage.Missing("this user can make no control group")
        # A group can be removed only when its processes have ended.
        cleanup.callback(servers.kill_all)
        members = list(ensemble.servers.values())
        for group in [members[:3], *(members[first:first + 5] for first in range(3, len(members), 5))]:
            for server in group:
                server.launch()
            for server in group:
                server.wait_serving(SECONDS)
        yield ensemble


def connect(server: Server) -> zk.Client:
    return zk.Client(server.host, server.port, 300_000, seconds=SECONDS)


def write_past_stalled(ensemble, stalled, size):
    """Writes until the voters have disconnected the stalled servers. These must catch up afterwards, and no other server may notice."""
    voters = [server for sid, server in ensemble.servers.items() if sid not in OBSERVERS]
    healthy = [server for server in ensemble.servers.values() if server not in stalled]
    writer = connect(ensemble.servers[ensemble.leader()])
    writer.create("/a")
    readers = [connect(server) for server in healthy]
    synchronizations = [server.log_text().count(SYNCHRONIZED) for server in healthy]
    for server in stalled:
        server.process.send_signal(signal.SIGSTOP)
    written = 0
    while sum(server.log_text().count(TOO_SLOW) for server in voters) < len(stalled):
        assert written < MIB << 20, "a queue is larger than the memory limit"
        replies = pipelined(writer, zk.SET_DATA, [zk.set_data_body("/a", os.urandom(size))] * (2_000_000 // size))
        assert not any(reply.error for reply in replies)
        written += len(replies) * size
        # This also keeps the healthy servers from lagging on a slow machine.
        for reader in readers:
            sync(reader)
    assert written > 12 << 20, "the servers were disconnected before they had used their memory"
    writer.set_data("/a", b"last")
    for server in stalled:
        server.process.send_signal(signal.SIGCONT)
    for server in stalled:
        wait_for(lambda server=server: server.log_text().count(SYNCHRONIZED) > 1, "a new synchronization", SECONDS)
        readers.append(connect(server))
    for reader in readers:
        sync(reader)
        assert reader.get_data("/a")[0] == b"last"
    assert [server.log_text().count(SYNCHRONIZED) for server in healthy] == synchronizations


@pytest.mark.long
@pytest.mark.parametrize(("variant", "size"), [("plain", 20_000), ("plain", 500_000), ("tls", 20_000), ("masters", 20_000), ("disk", 2000)])
def test_twenty_stalled_observers_fit_into_the_memory_limit(tmp_path, variant, size):
    with wide_ensemble(tmp_path, variant) as ensemble:
        write_past_stalled(ensemble, [ensemble.servers[sid] for sid in OBSERVERS], size)


@pytest.mark.long
@pytest.mark.parametrize("variant", ["plain", "tls"])
def test_twenty_healthy_observers_stay_connected_beside_a_stalled_follower(tmp_path, variant):
    with wide_ensemble(tmp_path, variant) as ensemble:
        write_past_stalled(ensemble, [ensemble.servers[ensemble.followers()[0]]], 20_000)
