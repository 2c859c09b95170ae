"""The ways between the two stores, ZooKeeper, and releases."""
import json
import random
import subprocess
import zlib

import pytest
from testkit import digests, released, stage, wait_for, zk
from testkit.script_helpers import histories, workload

from . import stores
from .ledger import Ledger

EVERY_KIND = {
    "extendedTypesEnabled": "true",
    "maxSessionTimeout": workload.SESSION_MS,
    "DigestAuthenticationProvider.superDigest": workload.digest_id(workload.SUPER),
}
# No znode may go by itself between two dumps.
NO_SWEEP = ["znode.container.checkIntervalMs=2000000000"]


def become(server, kind):
    server.kind = "java" if kind == "java" else "paddock"
    server.settings["paddock.store"] = None if kind == "java" else kind
    server.settings["preAllocSize"] = None if kind == "java" else stores.SETTINGS["preAllocSize"]


def every_kind_server(folder):
    server = stores.standalone(folder, EVERY_KIND)
    server.properties = NO_SWEEP
    return server


def write_every_kind(server, tag, dice):
    """Returns a session that is left open, with ephemerals."""
    client = workload.connect(server)
    work = workload.Workload(client, tag, dice)
    work.every_kind(workload.connect(server))
    work.traffic(200)
    client.abandon()
    return client.session


def digest(server):
    """The digest of the tree, as this server logs it with a txn that changes no znode."""
    client = zk.Client(server.host, server.port)
    zxid = client.call(zk.CLOSE_SESSION).zxid
    client.abandon()
    return stores.logged_digest(server, zxid)


@pytest.mark.slow
def test_memory_to_disk_to_java_and_back_keeps_the_tree(tmp_path, options):
    dice, server = random.Random(options.seed), every_kind_server(tmp_path)
    become(server, "memory")
    ledger, session = Ledger(server.start(), options.seed), write_every_kind(server, "first", dice)
    kinds = ["disk", "java", "disk", "memory"] * options.count(2, 10) + ["disk", "java", "memory"]
    for number, kind in enumerate(kinds):
        is_disk, is_taken_live = server.settings["paddock.store"] == "disk", dice.random() < 0.5
        if is_disk and (number == 1 or dice.random() < 0.5):
            stores.purge_all_snapshots(server, ledger)
        if is_disk and is_taken_live:
            stores.take_snapshot(server)
        ledger.write(server, 50)
        tree, expected = workload.take_dump(server), digest(server)
        dice.choice([server.stop, server.kill])()
        if is_disk:
            stores.verify(server)
        if is_disk and not is_taken_live:
            stores.take_snapshot(server)
        become(server, kind)
        lines = zk.differences(tree, workload.take_dump(server.start()))
        assert not lines, f"change {number}, to {kind}:\n" + "\n".join(lines)
        assert (digest(server), stores.figure(server, "digest_mismatches_count")) == (expected, 0), f"change {number}, to {kind}"
        with workload.connect(server, session) as client:
            assert client.ephemerals()
        session = write_every_kind(server, f"{kind}-{number}", dice)
    ledger.check(server)
    print(f"       {len(kinds)} changes")


def test_purged_directory_is_refused_without_the_store(tmp_path, options):
    server = stores.standalone(tmp_path).start()
    ledger = Ledger(server, options.seed)
    stores.purge_all_snapshots(server, ledger)
    server.stop()
    become(server, "java")
    stores.expect_refusal(server, "No snapshot found, but there are log entries", code=1)
    become(server, "memory")
    for trusts in ("false", "true"):
        server.settings["snapshot.trust.empty"] = trusts
        stores.expect_refusal(server, server.store_dir, "paddock snapshot take")
    stores.take_snapshot(server)
    ledger.check(server.start())


@pytest.mark.slow
def test_a_mixed_ensemble_keeps_one_tree(tmp_path, options):
    """ZooKeeper and both stores. Each leader is killed, and gets a snapshot from the next."""
    members = stores.ensemble(tmp_path, ["paddock", "java", "paddock"], {"forceSnapshotSync": "true"})
    become(members.servers[1], "memory")
    become(members.servers[2], "java")
    ledger = Ledger(members.start().servers[3], options.seed)
    for _ in range(options.count(3, 12)):
        leader = members.servers[members.leader()]
        # ZooKeeper has logged and applied all before the kill. It does not start behind a torn record of its own, and a follower that loses
        # its leader replays its log while its CommitProcessor still applies the same txns, which it reports as a digest mismatch.
        ledger.write(leader, 150)
        with zk.Client(leader.host, leader.port) as client:
            last = client.create("/logged-", flags=zk.SEQUENTIAL).encode()
        wait_for(lambda last=last: histories.holds(members.servers[2], last), "ZooKeeper's log", stores.SECONDS)
        ledger.check(members.servers[2])
        ledger.write_until_end(leader, 0, leader.kill)
        successor = members.servers[members.leader(stores.SECONDS)]
        ledger.check(successor)
        ledger.write(successor, 50)
        ledger.write(leader.start(), 150)
        for server in members.servers.values():
            ledger.check(server)
            assert stores.figure(server, "digest_mismatches_count") == 0
        common = [set(found.values()) for found in digests(members).values() if len(found) == len(members.servers)]
        assert common and all(len(values) == 1 for values in common), common


def test_replies_equal_zookeepers(tmp_path, options):
    runs = ["--seed", str(options.seed), "--runs", str(options.count(1, 20))] if options.long else ["--seed", "1", "--runs", "1"]
    done = subprocess.run([stage.TESTS / "differential" / "run", *runs, "--work", tmp_path], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


def listing(server):
    return json.loads(json.dumps(workload.take_dump(server), default=bytes.hex))


@pytest.mark.long
def test_the_format_can_be_recorded(tmp_path):
    """Writes the data of a killed server, without a snapshot and with a log to replay, and the tree that it has, to the folder RECORD."""
    dice, server = random.Random(1), every_kind_server(tmp_path).start()
    write_every_kind(server, "flushed", dice)
    for _ in range(40):
        with workload.connect(server.restart()) as client:
            client.set_data("/flushed", bytes(200_000))
        stores.purge(server)
        if not stores.files(server, "snapshot"):
            break
    write_every_kind(server, "logged", dice)
    expected = {"tree": listing(server), "digest": digest(server)}
    server.kill()
    stores.record(server, expected)


def test_released_formats_open(tmp_path):
    # Version 0.2.0 also has a sample from the commit that introduced format 2.
    for sample in released.records("disk-store", tmp_path) + released.records("disk-store-2", tmp_path):
        server = every_kind_server(tmp_path / "server")
        (sample / "data").rename(server.data_dir)
        assert not stores.files(server, "snapshot")
        with server:
            assert {"tree": listing(server), "digest": digest(server)} == json.loads((sample / "listing.json").read_text())
            write_every_kind(server, "later", random.Random(1))
            expected = digest(server)
            server.stop()
        assert stores.verify(server)[1] == expected


def test_a_released_read_error_makes_the_start_check_the_store(tmp_path):
    for sample in released.records("read-error", tmp_path):
        server = stores.standalone(tmp_path / "server")
        (sample / "data").rename(server.data_dir)
        checksums = json.loads((sample / "listing.json").read_text())
        with server, zk.Client(server.host, server.port) as client:
            assert {path: zlib.crc32(client.get_data(path)[0]) for path in checksums} == checksums
        assert "reading the whole disk store" in server.log_text()
        assert not (server.store_dir / "read-error").exists()
