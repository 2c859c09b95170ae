"""`paddock.watchReplayBytes` as Java's client and Curator see it. Reconnects.java has the clients; this file restarts the members."""
import functools
import json
import os
import pathlib
import random
import struct
import subprocess

import pytest
from testkit import Ensemble, deps, servers, zk
from testkit.script_helpers import curator_jars

HERE = pathlib.Path(__file__).resolve().parent
RESTART_EVERY = 4
SET_WATCHES2 = 105
# A start rebuilds only the events behind the last flush of a disk store, whose moment a test cannot choose.
SETTINGS = {"preAllocSize": "1024", "paddock.store": "memory", "paddock.storeCache": None}


@functools.cache
def class_path():
    return f"{curator_jars()}/*{os.pathsep}{deps.java_server()}/*"


def reconnect(folder, rounds, replay_bytes):
    """What the clients report, and the number of incomplete replays."""
    settings = {"paddock.watchReplayBytes": replay_bytes, "maxSessionTimeout": "60000", **SETTINGS}
    members = Ensemble("paddock", folder, settings=settings).start()
    addresses = ",".join(server.address for server in members.servers.values())
    log = f"-Dlogback.configurationFile={deps.HERE / 'logback.xml'}"
    command = ["java", *deps.SMALL_JVM, log, "-Dcompat.log=OFF", "-cp", class_path(), HERE / "Reconnects.java", addresses]
    clients = servers.launch(command, folder, folder / "clients.log", stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
    for number in range(rounds + 1):
        assert clients.stdout.readline() == "away\n", (folder / "clients.log").read_text()
        server = members.servers[random.choice([members.leader(), random.randint(1, 3)])]
        if number % RESTART_EVERY == 1:
            # The member to which the clients return knows of their gap only by its log.
            server.restart(kill=True)
            members.wait_all_serving()
        print(server.port if number < rounds else -server.port, file=clients.stdin)
    report = json.loads(clients.stdout.readline() or (folder / "clients.log").read_text())
    incomplete = sum(int(members.numbers(sid).get("zk_paddock_watch_replays_incomplete_total", 0)) for sid in members.servers)
    members.stop()
    return report, incomplete


@pytest.mark.parametrize("rounds", [4, pytest.param(int(os.environ.get("RECONNECTS") or 200), marks=pytest.mark.long)])
def test_watchers_miss_nothing(tmp_path, rounds):
    report, incomplete = reconnect(tmp_path / "on", rounds, "16MiB")
    assert report["expected"] > 5 * rounds and report["hidden"] > 0, report
    assert (report["missed"], report["forbidden"], report["in_order"], report["stale_caches"], incomplete) == (0, 0, True, 0, 0), report
    print(f"       with the replay, {rounds} reconnects: {report}")


def test_a_long_replay_after_a_restart_is_complete(tmp_path):
    """More events than a quick request may look at, rebuilt from the log. Without the key there are none."""
    server = servers.Server("paddock", tmp_path, SETTINGS).start()
    client = zk.Client(server.host, server.port)
    with zk.Client(server.host, server.port) as writer:
        writer.create("/w")
        before = writer.set_data("/w", b"").mzxid
        for _ in range(12):
            writer.multi([(zk.SET_DATA, zk.set_data_body("/w", b""))] * 1000)
    request = struct.pack(">q4i", before, 0, 0, 0, 0) + struct.pack(">i", 1) + zk.buffer("/")
    for replay_bytes, expected in (("1MiB", 12_000), ("0", 0)):
        server.settings["paddock.watchReplayBytes"] = replay_bytes
        client.abandon()
        client = zk.Client(server.restart(kill=True).host, server.port, session=client.session)
        client.call(SET_WATCHES2, request)
        zxids = [event[0] for event in client.events]
        assert zxids == [before + 1 + number // 1000 for number in range(expected)], len(zxids)


def test_nothing_from_before_the_session_is_replayed(tmp_path: pathlib.Path) -> None:
    """Whatever zxid a client names, also if its session is a local one."""
    request = struct.pack(">q4i", 0, 0, 0, 0, 0) + struct.pack(">i", 1) + zk.buffer("/")
    for is_local in ("false", "true"):
        settings = {"paddock.watchReplayBytes": "1MiB", "localSessionsEnabled": is_local, **SETTINGS}
        members = Ensemble("paddock", tmp_path / is_local, settings=settings).start()
        server = members.servers[1]
        with members.client(1) as writer:
            writer.create("/before")
            client = zk.Client(server.host, server.port)
            client.abandon()
            writer.create("/after")
        with zk.Client(server.host, server.port, session=client.session) as client:
            client.call(SET_WATCHES2, request)
            assert [event[-1] for event in client.events] == ["/after"], client.events
        members.stop()


@pytest.mark.long
def test_watchers_miss_events_without_the_replay(tmp_path):
    control, _ = reconnect(tmp_path / "off", 4, "0")
    print(f"       without the replay, 4 reconnects: {control}")
    assert control["missed"] > 0 and control["stale_caches"] > 0 and control["duplicates"] == 0
