"""Three members in cgroups and on small volumes meet a znode leak and a full disk, and recover without a supervisor or an operator."""
import contextlib
import os
import random
import shutil
import subprocess

import pytest
from testkit import Writer, memory_limit, stage, sync, wait_for, zk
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


def refusal(client, path):
    """Creates a znode with data, and returns the error code or 0."""
    try:
        client.create(path, random.randbytes(VALUE_BYTES), flags=zk.SEQUENTIAL)
    except zk.Refused as refused:
        return refused.code
    return 0


def is_accepted(members, sid):
    with connect(members, sid) as client:
        return not refusal(client, "/probe-")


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
        with connect(members, members.followers()[0]) as client:
            for path in ("/leak", "/locks", "/config"):
                client.create(path)
            for _ in range(2):
                leak(client, QUOTA_EXCEEDED if error == "quota" else BAD_ARGUMENTS)
                names = client.children("/leak")
                assert len(names) * VALUE_BYTES > (VOLUME_MIB << 20) // 12
                client.delete(client.create("/locks/l-", b"owner", flags=zk.EPHEMERAL_SEQUENTIAL))
                client.set_data("/config", b"small")
                for name in names:
                    client.delete(f"/leak/{name}")
                wait_for(lambda: not refusal(client, "/after-"), "writes to resume", stores.SECONDS)
        for server in members.servers.values():
            assert "the disk is full: this member" not in server.log_text(), server.log_tail()


@pytest.mark.parametrize(
    ("store", "small", "role"), [("disk", "dataDir", "leader"), ("disk", "dataDir", "follower"), ("memory", "dataLogDir", "leader")]
)
def test_one_full_disk_stops_no_write_and_its_member_rejoins(tmp_path, store, small, role):
    with on_small_volumes(tmp_path, store, small=small) as (members, volumes):
        sid = members.leader() if role == "leader" else members.followers()[0]
        full = members.servers[sid]
        others = [server for server in members.servers.values() if server is not full]
        with Writer(others, lambda client: client.create("/written-", bytes(5000), flags=zk.SEQUENTIAL)) as writer:
            fill(volumes[sid])
            wait_for(lambda: "This member is out of service" in full.log_text(), "the member to wait for space", stores.SECONDS)
            writer.wait_for_writes(50)
            assert full.running() and not full.serves(1)
            (volumes[sid] / "ballast").unlink()
            full.wait_serving(stores.SECONDS)
        with connect(members, sid) as client:
            sync(client)
            assert {path[1:] for path in writer.acknowledged} <= set(client.children("/"))


@pytest.mark.parametrize("kinds", ["paddock", ["paddock", "paddock", "released"]], ids=["alike", "mixed"])
def test_writes_are_rejected_only_while_no_quorum_has_space(tmp_path, kinds):
    with on_small_volumes(tmp_path, "disk", kinds=kinds) as (members, volumes):
        # A leader before 0.8.0 would enforce no limit.
        wait_for(lambda: members.leader() != 3 or not members.servers[3].restart(), "a leader other than the third member", stores.SECONDS)
        members.wait_all_serving()
        fill(volumes[1], left=8 << 20)
        fill(volumes[2], left=8 << 20)
        wait_for(lambda: not is_accepted(members, 3), "a rejection", stores.SECONDS)
        (volumes[2] / "ballast").unlink()
        wait_for(lambda: is_accepted(members, 3), "writes to resume", stores.SECONDS)
        members.servers[3].stop()
        members.wait_all_serving()
        wait_for(lambda: not is_accepted(members, 2), "a rejection, because the quorum needs the full member", stores.SECONDS)
        members.servers[3].start()


def test_a_snapshot_that_cannot_fit_is_not_started(tmp_path):
    server = stores.standalone(tmp_path, {"dataDir": tmp_path / "volume"})
    volume = small_disk(server, tmp_path / "volume", VOLUME_MIB)
    with zk.Client(server.start().host, server.port) as client:
        assert not any(refusal(client, "/n-") for _ in range(300))
    fill(volume, left=4 << 20)
    command = [*server.prefix, stage.paddock_binary(), "snapshot", "take", "--config", server.config_path]
    taken = subprocess.run(command, capture_output=True, text=True, timeout=stores.SECONDS)
    assert taken.returncode and "MiB are free" in taken.stderr and "No space left" not in server.log_text(), taken
    assert server.serves() and shutil.disk_usage(volume).free > 0


def test_a_full_volume_displaces_a_snapshot_whose_log_file_is_in_use(tmp_path):
    server = stores.standalone(tmp_path, {"dataDir": tmp_path / "volume", "autopurge.purgeInterval": "1"})
    volume = small_disk(server, tmp_path / "volume", VOLUME_MIB)
    with zk.Client(server.start().host, server.port) as client:
        assert not any(refusal(client, "/n-") for _ in range(300))
        take = [*server.prefix, stage.paddock_binary(), "snapshot", "take", "--config", server.config_path]
        subprocess.run(take, check=True, timeout=stores.SECONDS)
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
