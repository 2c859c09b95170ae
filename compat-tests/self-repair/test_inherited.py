"""Files on which ZooKeeper starts, though their digests or trees disagree: Paddock serves one tree, and raises an alarm."""
import struct
import zlib

import pytest
from testkit import cluster as c
from testkit import disks, zk
from testkit.cluster import Cluster

EPOCH = 1 << 32
ALARM = "digest mismatch"
# The last section of a snapshot is a zxid and a seal: the checksum of all before it, and the path "/".
LAST_ZXID_BYTES = 8 + 13


def leave_files_of_zookeeper(server):
    """Removes what only Paddock writes."""
    server.remove_store()
    for path in server.data_dir.rglob("paddock.*"):
        path.unlink()


@pytest.mark.parametrize(("store", "pzxids"), [("memory", "012"), ("disk", "012"), ("memory", "01-"), ("memory", "00012")])
def test_trees_that_differ_become_one(tmp_path, store, pzxids):
    """Old releases leave different pzxids behind (ZOOKEEPER-3125). Each digit is that of one member; one with "-" is down."""
    with Cluster(tmp_path, store, ["paddock"] * len(pzxids)) as cluster:
        own = {server: EPOCH + 20 + int(digit) for server, digit in zip(cluster.all, pzxids, strict=True) if digit != "-"}
        for server, pzxid in own.items():
            (files := server.data_dir / "version-2").mkdir()
            (files / f"snapshot.{EPOCH + 64:x}").write_bytes(disks.snapshot_without_digest({"/app": (EPOCH + 2, pzxid)}))
            for name in ("currentEpoch", "acceptedEpoch"):
                (files / name).write_text("1")
        before = {server: c.contents(server.data_dir / "version-2") for server in own}
        c.launch(*own)
        c.expect_values(c.create(cluster.all[0], c.values("item", 5)), *own)
        served = {c.insist(server, lambda client: client.get_data("/app")[1].pzxid) for server in own}
        assert len(served) == 1, served
        winner, counts = served.pop(), list(own.values()).count
        assert counts(winner) == max(map(counts, own.values())), f"the tree with {winner:#x} has won"
        for loser in (server for server in own if own[server] != winner):
            c.expect_kept(loser.data_dir / "version-2.damaged", before[loser])
        assert any(ALARM in server.log_text() for server in own), "no log has an alarm"


def spoil_last_digest(log):
    """A record is a checksum, a length, the txn with the digest at its end, and one byte."""
    content, end = log.read_bytes(), disks.LOG_HEADER_BYTES
    while length := int.from_bytes(content[end + 8:end + 12]):
        start, end = end, end + 12 + length + 1
    txn = content[start + 12:end - 2] + bytes([content[end - 2] ^ 1])
    disks.overwrite(log, start, struct.pack(">qi", zlib.adler32(txn), len(txn)) + txn)


@pytest.mark.parametrize(("store", "voters"), [("memory", 1), ("disk", 1), ("memory", 3)])
def test_a_wrong_digest_in_zookeepers_log_only_raises_an_alarm(tmp_path, store, voters):
    """ZooKeeper logs one when a write to "/" and a create below it are in flight together. Here it is that of the last txn."""
    with Cluster(tmp_path, store, ["paddock"] * voters) as cluster:
        c.start(*cluster.all)
        written = c.create(cluster.all[0], c.values("item", 5))
        c.await_logged(written, *cluster.all)
        c.kill(*cluster.all)
        for server in cluster.all:
            leave_files_of_zookeeper(server)
            spoil_last_digest(disks.newest_log(server))
        c.start(*cluster.all)
        assert all(ALARM in server.log_text() for server in cluster.all), "a log has no alarm"
        written |= c.create(cluster.all[0], c.values("later", 5))
        c.kill(*cluster.all)
        c.start(*cluster.all)
        c.expect_values(written, *cluster.all)


@pytest.mark.parametrize("store", ["memory", "disk"])
@pytest.mark.parametrize("digest", ["agrees", "differs"])
def test_a_server_starts_if_its_snapshot_lacks_the_parent_of_a_logged_create(tmp_path, store, digest):
    """As in ZooKeeper's LoadFromLogTest: the snapshot is named after the creation of /a, and shows the tree after its deletion.

    If the root shows no trace of /a either, the tree contradicts the last digest of the log.
    """
    with Cluster(tmp_path, "disk", ["paddock"]) as cluster:
        server, = cluster.all
        client = zk.Client(server.start().host, server.port)
        created = client.get_data(client.create("/a"))[1].czxid
        client.delete(client.create("/a/b"))
        client.delete("/a")
        server.stop()
        client.abandon()
        c.succeed(server, "snapshot", "take", "--config", server.config_path)
        leave_files_of_zookeeper(server)
        late = disks.files(server, "snapshot")[-1]
        content = (late if digest == "agrees" else late.with_name("snapshot.0")).read_bytes()
        late.with_name(f"snapshot.{created:x}").write_bytes(disks.sealed(content[:-LAST_ZXID_BYTES] + created.to_bytes(8)))
        late.unlink()
        c.use_store(server, store)
        assert c.insist(server.start(), lambda client: client.children("/")) == ["zookeeper"]
        assert (ALARM in server.log_text()) == (digest == "differs"), server.log_tail()
        written = c.create(server, c.values("later", 5))
        c.expect_values(written, server.restart(kill=True))
