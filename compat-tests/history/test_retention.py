"""The history is kept for a day despite autopurge, within its size limit, and no longer than `paddock purge` allows."""
import os
import pathlib
import re
import time

import pytest
from testkit import same, servers, stage, wait_for, zk

from . import scene
from .scene import SECONDS, connect, paddock, send_all, standalone, tree, undo_commands

PURGING = {"autopurge.purgeInterval": "100ms", "preAllocSize": "16"}
HOUR = 3600


def files(server: servers.Server, kind: str = "snapshot") -> list[pathlib.Path]:
    """The oldest first."""
    found = [path for path in server.data_dir.glob(f"version-2/{kind}.*") if re.fullmatch(r"\w+\.[0-9a-f]+", path.name)]
    return sorted(found, key=lambda path: int(path.suffix[1:], 16))


def make_older(path: pathlib.Path, hours: float) -> str:
    """Returns its new time as the commands print it."""
    then = time.time() - hours * HOUR
    os.utime(path, (then, then))
    return time.strftime("%Y-%m-%d %H:%M:%S+00:00", time.gmtime(then))


def write_snapshots(server: servers.Server, count: int, data: bytes = b"") -> None:
    wanted = server.log_text().count("snapshot written") + count
    with connect(server) as client:
        def write_and_count() -> int:
            send_all(client, [(zk.SET_DATA, zk.set_data_body("/", data))] * 5)
            return server.log_text().count("snapshot written")

        wait_for(lambda: write_and_count() >= wanted, f"{count} snapshots", SECONDS, pause=0)


def test_a_day_of_history_survives_autopurge_but_not_a_manual_purge(tmp_path):
    server = standalone(tmp_path / "server", {**PURGING, "snapCount": "10"})
    client = connect(server)
    client.create("/app", b"root")
    client.create("/app/config", b"value")
    before = tree(client, "/app")
    write_snapshots(server, 4)
    paddock(tmp_path, "cli", "--server", server.address, "deleteall", "/app")
    write_snapshots(server, 5)
    first, second, base, *younger = files(server)
    # The longest interval between snapshots does not count, because it may come from a wrong clock.
    for path, hours in zip(younger[2::-1], (10, 20, 30), strict=True):
        make_older(path, hours)
    since = make_older(base, 40)
    wait_for(lambda: not first.exists() and not second.exists(), "the purge", SECONDS)
    paddock(tmp_path, "status", server.config_path, says=f"History: since {since}\nMode")
    [words] = undo_commands(paddock(tmp_path, "history", "/", "--config", server.config_path))
    paddock(tmp_path, *words)
    same(tree(client, "/app"), before)
    server.stop()
    server.start()
    wait_for(lambda: f"History: since {since}" in paddock(tmp_path, "status", "--server", server.address), "the reach by mntr", SECONDS)
    server.stop()
    paddock(tmp_path, "purge", server.config_path, "-n", 3, says="can no longer be undone")
    assert len(files(server)) == 3
    paddock(tmp_path, *words, code=1, says="the history has no state")


def test_the_history_stays_within_its_size_limit(tmp_path):
    for name, settings, bound in (("bounded", {"paddock.historyBytes": "1MiB"}, 1 << 20), ("off", {"paddock.historyAge": "0"}, 0)):
        server = standalone(tmp_path / name, {**PURGING, "snapCount": "10", "paddock.store": "memory", **settings})
        write_snapshots(server, 25 if bound else 5, bytes(8_000))

        def is_within(server: servers.Server = server, bound: int = bound) -> bool:
            try:
                taken = sum(min(path.stat().st_size, path.stat().st_blocks * 512) for path in files(server) + files(server, "log"))
            except FileNotFoundError:
                return False
            count = len(files(server))
            return "purged path=" in server.log_text() and (taken <= bound and count > 3 if bound else count == 3)

        wait_for(is_within, "the purge", SECONDS)


@pytest.mark.long
def test_a_disk_store_writes_the_snapshots_that_an_undo_needs(tmp_path):
    settings = {**scene.PATIENT, **PURGING, "paddock.store": "disk", "paddock.historyAge": "0"}
    server = servers.Server("paddock", tmp_path / "server", settings)
    server.program = stage.disk_store_binary()

    def roll(count: int) -> None:
        """Each start begins a log file."""
        for _ in range(count):
            server.stop()
            with connect(server.start()) as client:
                client.set_data("/", bytes(5_000))

    with connect(server.start()) as client:
        client.create("/app", b"root")
        client.create("/app/config", b"value")
        before = tree(client, "/app")
    roll(7)
    wait_for(lambda: not files(server), "the purge of the first snapshot", SECONDS)
    paddock(tmp_path, "status", server.config_path, says="there is no snapshot")
    del server.settings["paddock.historyAge"]
    roll(1)
    [first] = wait_for(lambda: files(server), "a snapshot for the history", SECONDS)
    paddock(tmp_path, "cli", "--server", server.address, "deleteall", "/app")
    roll(7)
    assert files(server) == [first]
    make_older(first, 25)
    wait_for(lambda: len(files(server)) == 2, "the snapshot of the next day", SECONDS)
    roll(7)
    [words] = undo_commands(paddock(tmp_path, "history", "/", "--config", server.config_path))
    paddock(tmp_path, *words)
    same(tree(connect(server), "/app"), before)
    make_older(files(server)[1], 25)
    wait_for(lambda: len(files(server)) == 3, "the snapshot of the third day", SECONDS)
    # The longest interval between snapshots does not count, so the second snapshot must be two days old to replace the first.
    _, second, third = files(server)
    for path, hours in ((first, 75), (second, 50), (third, 25)):
        make_older(path, hours)
    wait_for(lambda: not first.exists(), "the purge of what is older than a day", SECONDS)
    assert files(server)[:2] == [second, third]
