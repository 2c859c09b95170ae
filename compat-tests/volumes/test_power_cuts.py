"""All servers lose power at the same moment, on real file systems. The device neither tears nor reorders writes; `tests/recovery` does."""
import contextlib
import os
import random
import signal
import time

import pytest
from testkit import Ensemble, Server, Writer, stage, sync, zk
from testkit.volumes import FILE_SYSTEMS, run, volume

CUTS = int(os.environ.get("CUTS", "30"))
WRITERS = 3
SETTINGS = {"tickTime": "2000", "snapCount": "300", "autopurge.purgeInterval": "1"}


def create(client):
    value = random.randbytes(random.choice([10, 100, 3000, 5000, 20_000]))
    return client.create("/written-", value, flags=zk.SEQUENTIAL), value


def pause(servers):
    for server in servers:
        os.kill(server.pid, signal.SIGSTOP)
        os.waitid(os.P_PID, server.pid, os.WSTOPPED)


def cut_power(servers, disks):
    pause(servers)
    for disk in disks:
        disk.cut_power()
    for server, disk in zip(servers, disks, strict=True):
        server.kill()
        disk.remount()


def write_until_the_power_fails(servers, disks):
    """Returns the path and value of each acknowledged write."""
    with contextlib.ExitStack() as stack:
        writers = [stack.enter_context(Writer([random.choice(servers)], create, pause=0)) for _ in range(WRITERS)]
        writers[0].wait_for_writes(random.randrange(10, 150))
        cut_power(servers, disks)
        for writer in writers:
            writer.stop()
    return [write for writer in writers for write in writer.acknowledged]


def start(servers):
    for server in servers:
        server.launch()
    for server in servers:
        server.wait_serving()


def check_power_cuts(directory, file_system, count, cuts, settings):
    settings = SETTINGS | settings
    if count == 1:
        servers = [Server("paddock", directory, settings)]
    else:
        servers = list(Ensemble("paddock", directory, count, settings).servers.values())
    with contextlib.ExitStack() as stack:
        disks = [stack.enter_context(volume(server.data_dir, file_system)) for server in servers]
        for sid, server in enumerate(servers, 1):
            server.program = stage.disk_store_binary() if settings.get("paddock.store") == "disk" else None
            (server.data_dir / "myid").write_text(str(sid))
            run("sync", "--file-system", server.data_dir)
            stack.callback(server.kill)
        names = set()
        start(servers)
        for cut in range(cuts):
            written = write_until_the_power_fails(servers, disks)
            names |= {path[1:] for path, _ in written}
            if cut % 3 == 1:
                # The next power failure interrupts the recovery or the election.
                for server in servers:
                    server.launch()
                time.sleep(random.uniform(0, 0.3))
                cut_power(servers, disks)
            start(servers)
            for server in servers:
                with zk.Client(server.host, server.port, 40_000) as client:
                    sync(client)
                    assert not names - set(client.children("/")), f"{server.address} lost acknowledged writes"
                    assert [path for path, value in written if client.get_data(path)[0] != value] == []


def test_acknowledged_writes_survive_a_power_cut(tmp_path):
    check_power_cuts(tmp_path, "ext4", 1, 3, {})


def test_a_power_cut_loses_writes_without_fsync(tmp_path):
    with pytest.raises(AssertionError, match="lost acknowledged writes"):
        check_power_cuts(tmp_path, "ext4", 1, 3, {"forceSync": "no", "snapCount": "100000", "preAllocSize": "256"})


@pytest.mark.long
@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("store", ["memory", "disk"])
@pytest.mark.parametrize("file_system", FILE_SYSTEMS)
def test_acknowledged_writes_survive_many_power_cuts(tmp_path, file_system, store, count):
    check_power_cuts(tmp_path, file_system, count, CUTS, {"paddock.store": store})
