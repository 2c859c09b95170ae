"""Undo, point-in-time recovery and backups of a tree that exceeds the memory of the server and of the tools.

RECOVERY_MEMORY_MIB is the memory limit of the long test, whose tree is four times as large. RECOVERY_VALUE_BYTES is the size of a value.
"""
import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import time

import pytest
from memory_limit import memory_limit
from testkit import servers, stage, volumes, wait_for, zk
from testkit.archiver import AS_ARCHIVER, feed_settings, feeds

from . import stores

MIB = 1 << 20
MEMORY_BYTES = int(os.environ.get("RECOVERY_MEMORY_MIB") or 192) * MIB
VALUE_BYTES = int(os.environ.get("RECOVERY_VALUE_BYTES") or 1000)
LOG_BYTES = 512 * MIB
# The server checks every ten seconds whether its history needs a snapshot.
CHECK_SECONDS = 12


def start_server(folder, settings, prefix=()):
    """An ensemble of one, so that it has a quorum port for remote backups."""
    own = {
        "standaloneEnabled": "false", "server.1": f"{servers.HOST}:{servers.free_port()}:{servers.free_port()}",
        **feed_settings(),
    }
    server = stores.standalone(folder, stores.PATIENT | own | settings)
    server.data_dir.mkdir(exist_ok=True)
    (server.data_dir / "myid").write_text("1")
    server.prefix = list(prefix)
    return server.start(stores.SECONDS)


def connect(server):
    return zk.Client(server.host, server.port, seconds=stores.SECONDS)


def write_data(server, code, count):
    """The values are random, so the snapshots are as large as the store."""
    body = zk.create_body if code == zk.CREATE else zk.set_data_body
    step = max(1, 300_000 // (VALUE_BYTES + 60))
    with connect(server) as client:
        for first in range(0, count, step):
            numbers = range(first, min(first + step, count))
            assert not any(client.multi([(code, body(f"/data/{number:09}", os.urandom(VALUE_BYTES))) for number in numbers]))


def fill(server, count):
    with connect(server) as client:
        for path in ("/data", "/app", "/app/config"):
            client.create(path, b"right")
    write_data(server, zk.CREATE, count)


def config_value(server):
    with connect(server) as client:
        return client.get_data("/app/config")[0]


class Tools:
    """Runs commands behind `prefix`, and records the peak resident size of each."""

    def __init__(self, folder, prefix=()):
        self.folder = folder
        self.prefix = prefix
        self.peaks = {}

    def start(self, name, *arguments):
        command = [*self.prefix, stage.paddock_binary(), *map(str, arguments)]
        environment = os.environ | AS_ARCHIVER
        with open(self.folder / f"{name}.out", "wb") as output:
            return servers.launch(command, self.folder, self.folder / f"{name}.log", stdout=output, env=environment)

    def measure(self, name, process):
        with contextlib.suppress(OSError, TypeError):
            status = pathlib.Path(f"/proc/{process.pid}/status").read_text()
            self.peaks[name] = int(re.search(r"VmHWM:\s+(\d+)", status)[1]) >> 10

    def finish(self, name, process):
        while process.poll() is None:
            self.measure(name, process)
            time.sleep(0.005)
        assert process.returncode == 0, (self.folder / f"{name}.log").read_text()
        return (self.folder / f"{name}.out").read_text()

    def run(self, name, *arguments):
        return self.finish(name, self.start(name, *arguments))


def undo_a_deletion(server, tools):
    stores.paddock("cli", "--server", server.address, "deleteall", "/app")
    advice = re.search(r"undo: paddock (.*)", tools.run("history", "history", "/app", "--config", server.config_path))[1]
    tools.run("undo", *advice.split())
    assert config_value(server) == b"right"


def archive_a_mistake(server, tools):
    """Returns the last zxid before the mistake."""
    archiver = tools.start("archiver", "archive", "--admin-server", feeds([server]), "--interval", "100ms", "archive")
    wait_for(lambda: list(tools.folder.glob("archive/line-*/base.*")), "a base snapshot", 5 * stores.SECONDS)
    with connect(server) as client:
        client.create("/after-the-base")
        before = stores.last_zxid(server)
        client.set_data("/app/config", b"wrong")
        mistake = stores.last_zxid(server)

    def archived():
        return int(json.loads(stores.paddock("archive", "list", "--json", tools.folder / "archive"))["lines"][-1]["last_zxid"], 16)

    wait_for(lambda: archived() >= mistake, "the archived mistake", stores.SECONDS)
    tools.measure("archiver", archiver)
    archiver.terminate()
    archiver.wait(stores.SECONDS)
    return hex(before)


def recover(server, tools, count):
    before = archive_a_mistake(server, tools)
    local = json.loads(tools.run("local-backup", "backup", "--json", "--config", server.config_path, "backups"))
    remote = json.loads(tools.run("remote-backup", "backup", "--json", "--server", server.address, "remote"))
    assert int(local["first_zxid"], 16) <= int(before, 16), (tools.folder / "local-backup.log").read_text()
    assert remote["digest"] == local["digest"]
    tools.run("restore-path", "restore", "--path", "/app", "--to-zxid", before, "--config", server.config_path, "--yes")
    assert config_value(server) == b"right"
    server.stop()
    assert "verified" in tools.run("verify", "archive", "verify", "archive")
    target = stores.standalone(tools.folder / "target", {"paddock.storeCache": "32MiB"})
    restored = [
        json.loads(tools.run(f"restore-{source}", "restore", source, "--json", "--to-zxid", before, "--data-dir", data_dir))
        for source, data_dir in (("archive", target.data_dir), ("backups", "from-backup"))
    ]
    assert restored[0]["digest"] == restored[1]["digest"] != local["digest"]
    with connect(target.start(5 * stores.SECONDS)) as client:
        assert client.get_data("/app/config")[0] == b"right" and client.get_data("/data")[1].numChildren == count
    target.stop()
    assert not list(tools.folder.rglob("paddock-replay-*"))


def test_the_tools_work_through_a_temporary_store(tmp_path, monkeypatch):
    monkeypatch.setenv("PADDOCK_REPLAY_MEMORY", "20KiB")
    server = start_server(tmp_path / "server", {})
    fill(server, 50)
    tools = Tools(tmp_path)
    recover(server, tools, 50)
    monkeypatch.setenv("TMPDIR", str(tmp_path / "typo"))
    assert tools.start("typo", "archive", "verify", "archive").wait(stores.SECONDS) == 0
    assert "TMPDIR is not used" in (tmp_path / "typo.log").read_text(), "a tree of this size needs a temporary store"


@pytest.mark.slow
def test_a_killed_command_leaves_no_temporary_store(tmp_path, monkeypatch):
    monkeypatch.setenv("PADDOCK_REPLAY_MEMORY", "0")
    server = start_server(tmp_path / "server", {"paddock.storeCache": "16MiB"})
    fill(server, 20 * MIB // VALUE_BYTES)
    command = [stage.paddock_binary(), "backup", "--server", server.address, tmp_path / "backups"]
    with subprocess.Popen(command, start_new_session=True) as backup:
        [file] = wait_for(lambda: list(tmp_path.glob("backups/.partial/paddock-replay-*/store/CURRENT")), "the store", 60, pause=0.001)
        os.killpg(backup.pid, signal.SIGKILL)
    assert backup.returncode == -signal.SIGKILL
    wait_for(lambda: not file.parent.parent.exists(), "the removal", stores.SECONDS)


@pytest.mark.slow
def test_a_history_without_a_base_is_reported(tmp_path):
    server = start_server(tmp_path / "server", {"autopurge.purgeInterval": "100ms", "paddock.historyBytes": "1MiB"})
    fill(server, 2 * MIB // VALUE_BYTES)

    def has_lost_its_base():
        write_data(server.restart(), zk.SET_DATA, MIB // VALUE_BYTES)
        return not stores.files(server, "snapshot")

    wait_for(has_lost_its_base, "the purge of the first snapshot", stores.SECONDS)
    wait_for(lambda: "[no-history-base]" in server.log_text(), "the finding", stores.SECONDS)
    assert Tools(tmp_path).run("backup", "backup", "--config", server.config_path, "backups")
    assert "the backup has no history" in (tmp_path / "backup.log").read_text()
    del server.settings["paddock.historyBytes"]
    server.restart()
    wait_for(lambda: stores.files(server, "snapshot"), "a new base", stores.SECONDS)
    undo_a_deletion(server, Tools(tmp_path))


def await_lasting_base(server):
    def is_settled():
        before = stores.files(server, "snapshot")
        time.sleep(CHECK_SECONDS)
        return before and before == stores.files(server, "snapshot") and not list(server.data_dir.glob("version-2/*.tmp"))

    wait_for(is_settled, "a base for the history", 5 * stores.SECONDS)


def peaks_for(folder, tree_bytes):
    """Runs the server on a volume of three times the store plus the log, and it and the tools each within the memory limit."""
    folder.mkdir()
    count = tree_bytes // VALUE_BYTES
    image = folder / "image"
    with open(image, "wb") as file:
        file.truncate(3 * count * (9 + VALUE_BYTES + 25) + LOG_BYTES)
    with contextlib.ExitStack() as stack:
        stack.callback(image.unlink)
        limits = [stack.enter_context(memory_limit(MEMORY_BYTES, suffix)) for suffix in ("-server", "-tools")]
        if not all(limits):
            raise stage.Missing("this user cannot create a cgroup: run as root")
        volume = stack.enter_context(volumes.volume(folder / "volume", "ext4", image))
        stack.callback(servers.kill_all)
        settings = {"dataDir": str(volume.path / "data"), "autopurge.purgeInterval": "1s", "paddock.storeCache": "32MiB"}
        server = start_server(folder / "server", settings | {"preAllocSize": "1024"}, limits[0])
        fill(server, count)
        # The history must outlive the log of the creates.
        while min(stores.files(server, "log")) <= 0x100000001:
            write_data(server, zk.SET_DATA, count // 4)
        await_lasting_base(server)
        tools = Tools(folder, limits[1])
        undo_a_deletion(server, tools)
        recover(server, tools, count)
    return tools.peaks


@pytest.mark.long
def test_a_tree_of_four_times_the_memory_is_recovered_in_constant_memory(tmp_path):
    small = peaks_for(tmp_path / "small", 4 * MEMORY_BYTES // 10)
    large = peaks_for(tmp_path / "large", 4 * MEMORY_BYTES)
    print({name: f"{small[name]} MiB, then {peak} MiB" for name, peak in large.items()})
    assert not {name: (small[name], peak) for name, peak in large.items() if peak >= 1.5 * small[name]}
