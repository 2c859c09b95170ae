"""Files that are corrupted or deleted under running servers, and disks that fill up between two purges."""
import base64
import concurrent.futures
import hashlib
import http.client
import itertools
import json
import random
import shutil
import subprocess
import threading

import pytest
from testkit import Ensemble, mntr, servers, stage, sync, wait_for, zk
from testkit.small_disk import small_disk

SECONDS = 60
ON_COMMAND = {"paddock.scrub.intervalHours": "0"}
LOGIN = "super:secret"
SOUND = "files and tree are intact\n"
NUMBERS = itertools.count()


def connect(server):
    return zk.Client(server.host, server.port, seconds=SECONDS)


def value(path):
    return f"state of {path};".encode()


def write(server, count=20):
    """Returns the paths, all acknowledged."""
    with connect(server) as client:
        paths = [f"/n{next(NUMBERS)}" for _ in range(count)]
        for path in paths:
            client.create(path, value(path))
    return paths


def expect_after_kill(group, paths):
    """All are killed at once, so each has only its own files. These must need no repair."""
    for server in group:
        server.kill()
    for server in group:
        server.log_path.unlink()
        server.launch()
    for server in group:
        server.wait_serving()
        with connect(server) as client:
            sync(client)
            assert all(client.get_data(path)[0] == value(path) for path in paths)
        assert "damaged" not in server.log_text() and "corrupt" not in server.log_text(), server.log_tail()


def figure(server, name):
    return int(mntr(server)[f"paddock_{name}"])


def newest(server, kind):
    return max(server.data_dir.glob(f"version-2/{kind}.*"), key=lambda path: int(path.name.split(".")[1], 16))


def flip(path, marker=b""):
    """Changes one bit, in place: at the marker, or at the beginning."""
    with open(path, "r+b") as file:
        content = file.read()
        at = content.index(marker)
        file.seek(at)
        file.write(bytes([content[at] ^ 1]))


def run_scrub(server):
    return subprocess.run([stage.paddock_binary(), "scrub", server.config_path], capture_output=True, text=True, timeout=SECONDS)


def scrub(server):
    done = run_scrub(server)
    assert done.returncode == 0 and done.stdout.endswith(SOUND), (done, server.log_tail())
    return done.stdout.removesuffix(SOUND)


def with_admin():
    digest = base64.b64encode(hashlib.sha1(LOGIN.encode()).digest()).decode()
    port = servers.free_port()
    return {"admin.enableServer": "true", "admin.serverPort": port, "DigestAuthenticationProvider.superDigest": f"super:{digest}"}


def post(server, headers=None):
    link = http.client.HTTPConnection(servers.HOST, server.settings["admin.serverPort"], timeout=SECONDS)
    link.request("POST", "/commands/scrub", headers={"Authorization": f"digest {LOGIN}"} if headers is None else headers)
    response = link.getresponse()
    return response.status, json.load(response)


def findings(server):
    status, body = post(server)
    assert status == 200, body
    return "\n".join(body["findings"])


@pytest.mark.parametrize("settings", ["memory"], indirect=True)
def test_corruption_on_all_members_is_repaired_by_default(tmp_path, settings):
    members = Ensemble("paddock", tmp_path, settings=settings).start()
    group = list(members.servers.values())
    paths = write(members.servers[members.leader()])
    for server, path in zip(group, paths, strict=False):
        wait_for(lambda server=server: value(paths[-1]) in newest(server, "log").read_bytes(), "the last write")
        flip(newest(server, "log"), value(path))
    for server in group:
        wait_for(lambda server=server: figure(server, "scrub_completed_seconds") and figure(server, "repairs"), "a repair", SECONDS)
        assert figure(server, "scrub_findings_total") == 1 and list(server.data_dir.glob("version-2.damaged/log.*"))
    expect_after_kill(group, paths)


def test_commands_repair_a_standalone_server(tmp_path, settings):
    server = servers.Server("paddock", tmp_path, settings | ON_COMMAND | with_admin() | {"paddock.selfRepair": "false"}).start()
    paths = write(server)
    assert post(server, headers={})[0] == 401 and figure(server, "scrub_completed_seconds") == 0
    assert findings(server) == "" and figure(server, "scrub_completed_seconds") > 0
    flip(newest(server, "snapshot"), b"zookeeper")
    assert "snapshot.0" in findings(server) and findings(server) == ""
    paths += write(server)
    flip(log := newest(server, "log"), value(paths[-1]))
    assert f"repaired: {log} is damaged" in scrub(server) and findings(server) == ""
    assert (server.data_dir / "version-2.damaged" / log.name).exists()
    if settings["paddock.store"] == "disk":
        flip(server.data_dir / "version-2/paddock.store", b"durable")
        assert "paddock.store" in findings(server) and findings(server) == ""
    expect_after_kill([server], paths + write(server))
    server.stop()
    assert "is not running" in run_scrub(server).stderr


@pytest.mark.parametrize("settings", ["memory"], indirect=True)
def test_repeated_corruption_stops_the_server(tmp_path, settings):
    server = servers.Server("paddock", tmp_path, settings | ON_COMMAND | with_admin()).start()
    paths = []
    for _ in range(5):
        paths += write(server, 1)
        flip(newest(server, "log"), value(paths[-1]))
        assert findings(server)
    flip(newest(server, "snapshot"), value(paths[-1]))
    assert run_scrub(server).returncode == 1 and server.wait_end() == 3
    expect_after_kill([server], paths)


@pytest.mark.parametrize("settings", ["memory"], indirect=True)
def test_the_id_and_epoch_files_are_restored(tmp_path, settings):
    members = Ensemble("paddock", tmp_path, settings=settings | ON_COMMAND).start()
    paths, (first, second, third) = write(members.servers[members.leader()]), members.servers.values()
    wait_for(lambda: value(paths[-1]) in newest(third, "log").read_bytes(), "the last write")
    epoch, myid, mark = first.data_dir / "version-2/acceptedEpoch", second.data_dir / "myid", third.data_dir / "version-2/paddock.synced"
    promised = epoch.read_text()
    flip(epoch)
    myid.unlink()
    mark.unlink()
    wait_for(lambda: epoch.read_text() == promised and myid.exists() and mark.exists(), "the files")
    expect_after_kill([first, second, third], paths)


def write_during(server, harm):
    """Several clients write before, during and after the harm, without an error. Returns the paths."""
    done = threading.Event()

    def writer():
        paths = write(server, 5)
        while not done.is_set():
            paths += write(server, 5)
        return paths

    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        writers = [pool.submit(writer) for _ in range(3)]
        try:
            paths = write(server, 5)
            harm()
            paths += write(server, 1)
        finally:
            done.set()
        return paths + [path for each in writers for path in each.result()]


def remove_logs(server):
    for path in [*server.data_dir.glob("version-2/log.*"), server.data_dir / "version-2/paddock.synced"]:
        path.unlink(missing_ok=True)


def test_writes_survive_when_all_members_lose_their_logs(tmp_path, settings):
    members = Ensemble("paddock", tmp_path, settings=settings | ON_COMMAND | {"syncLimit": "40"}).start()
    group = list(members.servers.values())
    paths = write_during(members.servers[members.leader()], lambda: [remove_logs(server) for server in group])
    wait_for(lambda: all(figure(server, "repairs") for server in group), "the repairs")
    expect_after_kill(group, paths)


def test_no_write_is_acknowledged_into_a_lost_file(tmp_path, settings):
    """The kill follows the acknowledgement at once."""

    def replace(server):
        log = newest(server, "log")
        shutil.copy(log, tmp_path / "copy")
        (tmp_path / "copy").rename(log)

    def remove_directory(server):
        shutil.rmtree(server.data_dir)

    # A store in a directory of its own outlives dataDir.
    server = servers.Server("paddock", tmp_path, settings | ON_COMMAND | {"paddock.storeDir": tmp_path / "store"}).start()
    paths = []
    for harm in (remove_logs, lambda server: newest(server, "log").rename(tmp_path / "away"), replace, remove_directory):
        client = connect(server)
        paths += [*write(server), f"/n{next(NUMBERS)}"]
        harm(server)
        client.create(paths[-1], value(paths[-1]))
        server.kill()
        client.abandon()
        expect_after_kill([server], paths)


def test_writes_survive_when_all_members_lose_their_directories(tmp_path, settings):
    """First idle, then busy. A member with a disk store starts again, and builds it from the snapshot that it has just written."""
    members = Ensemble("paddock", tmp_path, settings=settings | ON_COMMAND | {"syncLimit": "40"}).start()
    group = list(members.servers.values())
    paths = write(members.servers[members.leader()])

    def remove_all():
        for server in group:
            server.data_dir.rename(server.folder / "old")
            shutil.rmtree(server.folder / "old")

    def await_repairs():
        wait_for(lambda: all((server.data_dir / "paddock.repairs").exists() for server in group), "the repairs", SECONDS)
        for server in group:
            wait_for(lambda server=server: settings["paddock.store"] == "memory" or server.store_dir.exists(), "the store", SECONDS)
            server.wait_serving()

    remove_all()
    await_repairs()
    if settings["paddock.store"] == "memory":
        paths += write_during(members.servers[members.leader()], remove_all)
        await_repairs()
    expect_after_kill(group, paths)


@pytest.mark.parametrize("settings", ["disk"], indirect=True)
def test_corruption_in_a_cached_table_is_found(tmp_path, settings):
    members = Ensemble("paddock", tmp_path, settings=settings | ON_COMMAND).start()
    paths, server = write(members.servers[members.leader()]), members.servers[members.followers()[0]]
    with connect(server.restart()) as client:
        sync(client)
        assert all(client.get_data(path)[0] == value(path) for path in paths)
    assert scrub(server) == ""
    flip(max(server.store_dir.glob("generation.*/*.sst"), key=lambda path: path.stat().st_size))
    assert run_scrub(server).returncode == 1
    wait_for(lambda: server.serves() and figure(server, "repairs") == 1, "the repair", SECONDS)
    expect_after_kill([server], paths)


def test_a_full_disk_is_purged(tmp_path, settings):
    # With the memory store the log meets the full disk, or a snapshot. A disk store has no snapshots here.
    schedule = {"snapCount": "20"} if settings["paddock.store"] == "memory" else {}
    server = servers.Server("paddock", tmp_path, settings | schedule | {"autopurge.purgeInterval": "1"})
    small_disk(server, server.data_dir, mib=24)
    paths = write(server.start())
    with connect(server) as client:
        client.create("/large")
        for _ in range(600):
            client.set_data("/large", random.randbytes(100_000))
    expect_after_kill([server], paths)
