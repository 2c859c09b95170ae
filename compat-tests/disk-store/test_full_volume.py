"""Three members in cgroups and on small volumes meet a znode leak and a full disk, and recover without a supervisor or an operator."""
import contextlib
import os
import random
import shutil
import signal
import subprocess
import time

import pytest
from testkit import Writer, memory_limit, servers, stage, sync, wait_for, zk
from testkit.small_disk import small_disk

from . import stores

pytestmark = pytest.mark.long

QUOTA_EXCEEDED, BAD_ARGUMENTS = -125, -8
VOLUME_MIB = 128
VALUE_BYTES = 20_000


@contextlib.contextmanager
def on_small_volumes(folder, store, settings=None, small="dataDir", kinds="paddock"):
    """Yields a running ensemble, and each member's volume, which holds the directory of the key `small`."""
    members = stores.ensemble(folder, kinds, {"paddock.store": store, "autopurge.purgeInterval": "1"} | (settings or {}))
    volumes = {}
    with contextlib.ExitStack() as cleanup:
        for sid, server in members.servers.items():
            if server.program:
                server.settings["paddock.store"] = "memory"
                continue
            volumes[sid] = small_disk(server, server.folder / "volume", VOLUME_MIB)
            server.settings[small] = str(server.folder / "volume")
            if small == "dataDir":
                (volumes[sid] / "myid").write_text(f"{sid}\n")
            # The pages of a tmpfs count against the limit.
            cgroup = cleanup.enter_context(memory_limit((VOLUME_MIB + 384) << 20, f"-{sid}"))
            if not cgroup:
                raise stage.Missing("no cgroup with a memory limit")
            server.prefix = [*cgroup, *server.prefix]
            cleanup.callback(lambda server=server: server.running() and server.kill())
        yield members.start(), volumes
        assert all(server.running() for server in members.servers.values())


def connect(members, sid):
    return members.client(sid, timeout_ms=10_000, seconds=stores.SECONDS)


@contextlib.contextmanager
def ordinary_writes(running, value_bytes):
    """Overwrites a znode throughout the block. A rejection fails the test."""
    running = list(running)
    with zk.Client(running[0].host, running[0].port) as client:
        client.create("/state", bytes(value_bytes))
    with Writer(running, lambda client: client.set_data("/state", random.randbytes(value_bytes)), pause=0.002) as writer:
        yield writer


def refusal(client, path, value_bytes=VALUE_BYTES):
    """Creates a znode with data, and returns the error code or 0."""
    try:
        client.create(path, random.randbytes(value_bytes), flags=zk.SEQUENTIAL)
    except zk.Refused as refused:
        return refused.code
    return 0


def is_accepted(members, sid):
    """Other files count only after 5 s. The probes of that time must fit into the rest of the volume, in the log and in the store."""
    with connect(members, sid) as client:
        return not refusal(client, "/probe-", value_bytes=1000)


def leak(client, code):
    """Creates znodes until they are rejected for five seconds on end."""
    def is_rejected():
        found = refusal(client, "/leak/n-")
        assert found in (0, code)
        return found

    for _ in range(2 * (VOLUME_MIB << 20) // VALUE_BYTES):
        if is_rejected():
            try:
                wait_for(lambda: not is_rejected(), "more space", 5)
            except AssertionError:
                assert is_rejected()
                return
    raise AssertionError("nothing is rejected")


def fill(volume, left=0):
    with open(volume / "ballast", "ab", buffering=0) as ballast:
        with contextlib.suppress(OSError):
            while True:
                ballast.write(bytes(1 << 20))
        os.ftruncate(ballast.fileno(), ballast.tell() - left)


@pytest.mark.parametrize(
    ("store", "small", "error"), [("disk", "dataDir", "quota"), ("memory", "dataDir", "quota"), ("disk", "paddock.storeDir", "compatible")]
)
def test_a_leak_is_rejected_and_can_be_deleted(tmp_path, store, small, error):
    with on_small_volumes(tmp_path, store, {"paddock.limitError": error}, small) as (members, _):
        with ordinary_writes(members.servers.values(), VALUE_BYTES) as writer, connect(members, members.followers()[0]) as client:
            for path in ("/leak", "/locks", "/config"):
                client.create(path)
            for _ in range(2):
                leak(client, QUOTA_EXCEEDED if error == "quota" else BAD_ARGUMENTS)
                goal = len(writer.acknowledged) + (VOLUME_MIB << 20) // VALUE_BYTES
                while len(writer.acknowledged) < goal:
                    writer.wait_for_writes(100)
                    refusal(client, "/leak/n-")
                names = client.children("/leak")
                assert len(names) * VALUE_BYTES > (VOLUME_MIB << 20) // 12
                client.delete(client.create("/locks/l-", b"owner", flags=zk.EPHEMERAL_SEQUENTIAL))
                client.set_data("/config", b"small")
                for name in names:
                    client.delete(f"/leak/{name}")
                wait_for(lambda: not refusal(client, "/after-"), "writes to resume", stores.SECONDS)
        for server in members.servers.values():
            assert "the disk is full: this member" not in server.log_text(), server.log_tail()


def test_a_member_that_lags_during_a_leak_rejoins_for_good(tmp_path):
    with on_small_volumes(tmp_path, "memory") as (members, _):
        lagging = members.servers[members.followers()[0]]
        others = [server for server in members.servers.values() if server is not lagging]
        with ordinary_writes(others, VALUE_BYTES) as writer:
            with connect(members, members.leader()) as client:
                client.create("/leak")
                leak(client, QUOTA_EXCEEDED)
            for change in (lagging.stop, lagging.start):
                change()
                for _ in range(30):
                    writer.wait_for_writes(100)
        assert "snapshot of the leader" in lagging.log_text() and "the disk is full" not in lagging.log_text(), lagging.log_tail()


def test_a_server_whose_snapshot_does_not_fit_still_starts(tmp_path):
    server = stores.standalone(tmp_path, {"dataDir": tmp_path / "volume", "paddock.store": "memory"})
    volume = small_disk(server, tmp_path / "volume", VOLUME_MIB)
    with zk.Client(server.start().host, server.port) as client:
        assert not any(refusal(client, "/n-") for _ in range(300))
    fill(volume, left=4 << 20)
    with zk.Client(server.restart().host, server.port) as client:
        client.delete("/n-0000000100")


def test_a_full_member_reports_one_finding_and_rejoins(tmp_path):
    """The stage production fills the volumes of the other roles, stores and layouts."""
    with on_small_volumes(tmp_path, "disk") as (members, volumes):
        sid = members.leader()
        full = members.servers[sid]
        others = [server for server in members.servers.values() if server is not full]
        with Writer(others, lambda client: client.create("/written-", bytes(5000), flags=zk.SEQUENTIAL)) as writer:
            fill(volumes[sid])
            wait_for(lambda: "This member is out of service" in full.log_text(), "the member to wait for space", stores.SECONDS)
            writer.wait_for_writes(50)
            assert full.running() and not full.serves(1)
            status = subprocess.run([*full.prefix, stage.paddock_binary(), "status", full.config_path], capture_output=True, text=True)
            assert status.stdout.count("[disk-space-low]") == 1, status
            (volumes[sid] / "ballast").unlink()
            full.wait_serving(stores.SECONDS)
        with connect(members, sid) as client:
            sync(client)
            assert {path[1:] for path in writer.acknowledged} <= set(client.children("/"))


@pytest.mark.parametrize("kinds", ["paddock", ["paddock", "paddock", "released"]], ids=["alike", "mixed"])
def test_writes_are_rejected_only_while_no_quorum_has_space(tmp_path, kinds):
    with on_small_volumes(tmp_path, "disk", kinds=kinds) as (members, volumes), ordinary_writes(members.servers.values(), 20):
        fill(volumes[1], left=2 << 20)
        fill(volumes[2], left=2 << 20)
        wait_for(lambda: not is_accepted(members, 3), "a rejection", stores.SECONDS)
        (volumes[2] / "ballast").unlink()
        wait_for(lambda: is_accepted(members, 3), "writes to resume", stores.SECONDS)
        members.servers[3].stop()
        members.wait_all_serving()
        wait_for(lambda: not is_accepted(members, 2), "a rejection, because the quorum needs the full member", stores.SECONDS)
        members.servers[3].start()


@pytest.mark.parametrize(("kind", "store"), [("java", None), ("paddock", "memory"), ("paddock", "disk")])
def test_a_steady_queue_is_never_rejected(tmp_path, kind, store):
    """ZooKeeper needs a tuned schedule and an external purge for this volume. Paddock runs with its defaults."""
    tuned = {"snapSizeLimitInKb": "8192", "preAllocSize": "1024"}
    settings = {"paddock.store": store, "autopurge.purgeInterval": "1"} if store else tuned
    server = servers.Server(kind, tmp_path, settings | {"dataDir": tmp_path / "volume"})
    small_disk(server, tmp_path / "volume", VOLUME_MIB)
    with ordinary_writes([server.start()], 1000), zk.Client(server.host, server.port) as client:
        assert not any(refusal(client, "/n-") for _ in range((VOLUME_MIB << 20) // 8 // VALUE_BYTES))
        for count in range(2 * (VOLUME_MIB << 20) // 100_000):
            client.delete(client.create("/item-", random.randbytes(100_000), flags=zk.SEQUENTIAL))
            time.sleep(0.005)
            if kind == "java" and count % 20 == 0:
                assert not run_beside(server, "purge", "-n", "3").returncode


def run_beside(server, *arguments):
    command = [*server.prefix, stage.paddock_binary(), *arguments, "--config", server.config_path]
    return subprocess.run(command, capture_output=True, text=True, timeout=stores.SECONDS)


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_the_host_check_agrees_with_the_server_and_a_key_ends_the_rejections(tmp_path, store):
    settings = {"dataDir": tmp_path / "volume", "paddock.store": store, "autopurge.purgeInterval": "1", "snapCount": "100000"}
    server = stores.standalone(tmp_path, settings)
    volume = small_disk(server, tmp_path / "volume", VOLUME_MIB)

    def is_approved():
        server.stop()
        command = [*server.prefix, server.program or stage.paddock_binary(), "config", "--strict-host", server.config_path]
        status = subprocess.run(command, check=False).returncode
        server.start()
        # The upgrade guide runs the check beside the running server.
        assert subprocess.run(command, check=False).returncode == status
        return not status

    with zk.Client(server.start().host, server.port) as client:
        assert not any(refusal(client, "/n-") for _ in range(400))
    fill(volume, left=24 << 20)
    assert not is_approved()
    with zk.Client(server.host, server.port) as client:
        wait_for(lambda: refusal(client, "/n-"), "a rejection", stores.SECONDS)
        wait_for(lambda: "unless paddock.volumeLimit=false" in server.log_text(), "the finding", stores.SECONDS)
        with open(server.config_path, "a") as config:
            config.write("paddock.volumeLimit=false\n")
        os.kill(server.pid, signal.SIGHUP)
        wait_for(lambda: not refusal(client, "/n-"), "writes to resume", stores.SECONDS)
    (volume / "ballast").unlink()
    assert is_approved()


def test_snapshot_take_does_not_displace_the_only_base_unasked(tmp_path):
    server = stores.standalone(tmp_path, {"dataDir": tmp_path / "volume", "autopurge.purgeInterval": "1"})
    volume = small_disk(server, tmp_path / "volume", VOLUME_MIB)

    def take(*options):
        return run_beside(server, "snapshot", "take", *options)

    with zk.Client(server.start().host, server.port) as client:
        assert not any(refusal(client, "/n-") for _ in range(1200))
    with zk.Client(server.restart().host, server.port) as client:
        wait_for(lambda: not take("--discard-history").returncode, "a first snapshot", stores.SECONDS)
        base = max(volume.glob("version-2/snapshot.*"), key=lambda path: path.stat().st_mtime)
        client.delete("/n-0000000500")
        refused = take()
        assert refused.returncode and "--discard-history" in refused.stderr and base.exists(), refused
        assert not take("--discard-history").returncode


def test_a_snapshot_that_cannot_fit_is_not_started(tmp_path):
    server = stores.standalone(tmp_path, {"dataDir": tmp_path / "volume"})
    volume = small_disk(server, tmp_path / "volume", VOLUME_MIB)
    with zk.Client(server.start().host, server.port) as client:
        assert not any(refusal(client, "/n-") for _ in range(300))
    fill(volume, left=4 << 20)
    taken = run_beside(server, "snapshot", "take")
    assert taken.returncode and "B are free" in taken.stderr and "No space left" not in server.log_text(), taken
    assert server.serves() and shutil.disk_usage(volume).free > 0


def test_a_full_volume_displaces_a_snapshot_whose_log_file_is_in_use(tmp_path):
    server = stores.standalone(tmp_path, {"dataDir": tmp_path / "volume", "autopurge.purgeInterval": "1"})
    volume = small_disk(server, tmp_path / "volume", VOLUME_MIB)
    with zk.Client(server.start().host, server.port) as client:
        assert not any(refusal(client, "/n-") for _ in range(300))
        assert not run_beside(server, "snapshot", "take").returncode
    snapshot = max(volume.glob("version-2/snapshot.*"), key=lambda path: path.stat().st_size)
    fill(volume, left=4 << 20)
    wait_for(lambda: not snapshot.exists(), "the removal of the snapshot", 30)
    (volume / "ballast").unlink()
    with zk.Client(server.restart().host, server.port) as client:
        assert sum(name.startswith("n-") for name in client.children("/")) == 300


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_the_default_preallocation_does_not_use_up_a_small_volume(tmp_path, store):
    server = stores.standalone(tmp_path, {"paddock.store": store, "autopurge.purgeInterval": "1", "preAllocSize": None})
    small_disk(server, tmp_path / "volume", 70)
    server.settings["dataDir"] = str(tmp_path / "volume")
    with zk.Client(server.start().host, server.port) as client:
        for _ in range(250):
            assert not refusal(client, "/n-")
