"""Members with a damaged file get well by themselves, or wait with their files as they are."""
import contextlib
import json
import re

import pytest
from testkit import cluster as c
from testkit import disks, zk
from testkit.cluster import Cluster

REFUSED = 3
REPAIRS_AN_HOUR = 5
# The store, and how to find the file. Of the tables it is the one with a value.
FILES = {
    "log": ("memory", disks.newest_log),
    "only snapshot": ("memory", lambda server: only(disks.files(server, "snapshot"))),
    "currentEpoch": ("memory", lambda server: server.data_dir / "version-2" / "currentEpoch"),
    "acceptedEpoch": ("disk", lambda server: server.data_dir / "version-2" / "acceptedEpoch"),
    "table": ("disk", None),
    "manifest": ("disk", lambda server: max(server.store_dir.glob("*/MANIFEST-*"))),
}


def only(paths):
    assert len(paths) == 1, paths
    return paths[0]


def old_files(server):
    return server.data_dir / "version-2.damaged"


def damage_log(server):
    """Stops a member and damages a txn that its start needs. Returns its files."""
    server.stop()
    disks.flip(disks.newest_log(server))
    return c.contents(server.data_dir / "version-2")


def read_corrupt_value(server, path, value):
    """The read that finds the corruption restarts the server. That lost connection is expected, so it must not count as a retry."""
    with contextlib.suppress(OSError, zk.Closed), zk.Client(server.host, server.port, seconds=10) as client:
        assert client.get_data(path)[0] == value


@pytest.mark.parametrize("file", FILES)
def test_a_corrupt_member_repairs_itself(tmp_path, file):
    store, find = FILES[file]
    with Cluster(tmp_path, store, settings={"forceSnapshotSync": "true"} if file == "only snapshot" else {}) as cluster:
        leader, _, damaged = cluster.started()
        written = c.create(leader, c.values("item", 1000))
        if file == "only snapshot":
            damaged.stop()
            disks.wipe(damaged)
            damaged.start()
        c.in_step(damaged)
        damaged.stop()
        disks.flip(find(damaged)) if find else disks.flip_in_table(damaged, written["/item-500"])
        before = c.contents(damaged.data_dir / "version-2")
        written |= c.create(leader, c.values("meanwhile", 10))
        damaged.start()
        if file == "table":
            read_corrupt_value(damaged, "/item-500", written["/item-500"])
        c.expect_values(written, damaged)
        c.expect_ready(damaged)
        if file in ("log", "only snapshot"):
            c.expect_kept(old_files(damaged), before)
        c.expect_vote(cluster, damaged)
        c.expect_values(written, damaged)


def test_damaged_store_is_built_again_without_a_leader(tmp_path):
    """Snapshot and log have everything, so the member keeps its vote."""
    with Cluster(tmp_path, "disk") as cluster:
        leader, other, damaged = cluster.started()
        written = c.create(damaged, c.values("item", 1000))
        c.stop(damaged, other, leader)
        disks.flip(FILES["manifest"][1](damaged))
        c.start(damaged, other)
        c.expect_values(written, damaged, other)


def test_a_corrupt_leader_loses_no_write(tmp_path):
    """The member that wins the election finds damage in its store only when it reads the tree for an empty member."""
    with Cluster(tmp_path, "disk", settings={"forceSnapshotSync": "true"}) as cluster:
        cluster.started()
        empty, healthy, rotten = cluster.all
        written = c.create(rotten, c.values("cold", 2000, 300))
        c.in_step(empty, healthy)
        c.stop(*reversed(cluster.leader_first(cluster.all)))
        disks.flip_in_table(rotten, written["/cold-1000"])
        disks.wipe(empty)
        c.launch(rotten, healthy, empty)
        c.expect_values(written, rotten, healthy, empty)


def test_stop_that_meets_damage_ends_the_process(tmp_path):
    """The last flush of the store fails. A restart for the repair would forget the signal."""
    with Cluster(tmp_path, "disk") as cluster:
        wiped = cluster.started()[-1]
        written = c.create(wiped, c.values("item", 20))
        disks.wipe(wiped)
        wiped.stop()
        c.expect_values(written, wiped.start())


def store_records(server):
    """Zxid and digest of a stopped member's disk store. Its files may differ: RocksDB compacts a sound store when a start opens it."""
    if server.store_dir.exists():
        found = json.loads(c.succeed(server, "snapshot", "verify", "--json", server.data_dir))
        return found["zxid"], found["digest"]
    return None


def damage_items(members, written):
    """Kills them, and damages each log at a later txn than the one before. Returns their files, and what the last can read."""
    c.await_logged(written, *members)
    # After a kill the disk store needs its log too.
    c.kill(*members)
    for number, server in enumerate(members, 1):
        log = disks.newest_log(server)
        disks.flip(log, log.read_bytes().index(written[f"/item-{20 * number}"]))
    return [c.contents(server.data_dir / "version-2") for server in members], c.values("item", 20 * len(members))


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_two_damaged_members_wait_for_the_third(tmp_path, store):
    with Cluster(tmp_path, store) as cluster:
        healthy, *damaged = cluster.started()
        written = c.create(healthy, c.values("item", 100))
        c.await_logged(written, healthy)
        logs, _ = damage_items(damaged, written)
        healthy.kill()
        stores = [store_records(server) for server in damaged]
        c.launch(*damaged)
        c.expect_no_service(*damaged)
        for server, files in zip(damaged, logs, strict=True):
            c.expect_waiting(server, "damaged", healthy)
            c.expect_contents(server.data_dir / "version-2", files)
        c.kill(*damaged)
        assert [store_records(server) for server in damaged] == stores
        c.launch(*cluster.all)
        c.expect_values(written, *cluster.all)
        for server, files in zip(damaged, logs, strict=True):
            c.expect_ready(server)
            c.expect_kept(old_files(server), files)


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_three_damaged_members_wait_until_one_gives_up(tmp_path, store):
    """Acknowledged writes lie behind the damage. The command runs on the worst copy, and the best one leads."""
    with Cluster(tmp_path, store) as cluster:
        written = c.create(cluster.started()[0], c.values("item", 100))
        best, *others = cluster.all
        logs, readable = damage_items([*others, best], written)
        c.launch(*cluster.all)
        c.expect_no_service(*cluster.all)
        for server, files in zip([*others, best], logs, strict=True):
            c.wait_for(lambda server=server: "which no member can read" in c.waiting_line(server), "a line on the hidden writes")
            c.expect_waiting(server, "damaged")
            assert c.waiting_line(server).endswith(f"replica (member {best.sid})"), c.waiting_line(server)
            c.expect_contents(server.data_dir / "version-2", files)
        c.give_up(others[0])
        for server in cluster.all:
            assert c.read(server, list(written)) == readable, f"member {server.sid} does not serve what the best copy has"
            c.expect_ready(server)
        accepted = [server.sid for server in cluster.all if re.search(c.MAY_BE_MISSING, server.log_text())]
        assert accepted == [best.sid], f"members {accepted} have taken their copy for the best"
        for server, files in zip(others, logs, strict=False):
            c.expect_kept(old_files(server), files)
        c.expect_kept(best.data_dir / "version-2.kept.1", {name: checksum for name, checksum in logs[-1].items() if "log." in name})
        c.wait_for(lambda: not (others[0].data_dir / "paddock.accept-loss").exists(), "the removal of paddock.accept-loss")


def write_three_epochs(cluster):
    """Each epoch begins a log file. The stops flush a disk store, which therefore has the first two epochs. Returns the writes."""
    written = {}
    for run, end in enumerate([c.stop, c.stop, c.kill]):
        written |= c.create(cluster.started()[0], c.values(f"run-{run}", 5))
        c.await_logged(written, *cluster.all)
        end(*cluster.all)
    return written


def lose_second_epoch(server, written):
    """Also deletes the snapshot of the last start, which a kill can interrupt. The remaining zxids show no gap."""
    for path in disks.history(server):
        if written["/run-1-0"] in path.read_bytes():
            path.unlink()


def test_two_members_that_lost_the_log_of_an_epoch_do_not_outvote_the_third(tmp_path):
    with Cluster(tmp_path) as cluster:
        written = write_three_epochs(cluster)
        healthy, *damaged = cluster.all
        c.succeed(healthy, "log", "verify", *disks.files(healthy, "log"))
        for server in damaged:
            lose_second_epoch(server, written)
            verified = c.command(server, "log", "verify", *disks.files(server, "log"))
            assert verified.returncode == 1 and "transactions are missing" in verified.stdout, verified.stdout
        c.start(*damaged, healthy)
        c.expect_values(written, *cluster.all)


def test_repair_does_not_truncate_at_a_gap_that_the_disk_store_covers(tmp_path):
    with Cluster(tmp_path, "disk") as cluster:
        written = write_three_epochs(cluster)
        for server in cluster.all:
            lose_second_epoch(server, written)
            c.succeed(server, "repair", "--config", server.config_path, "--yes", "--accept-loss")
        c.start(*cluster.all)
        c.expect_values(written, *cluster.all)


def expect_refusal(server, files):
    server.launch()
    assert server.wait_end(c.SECONDS) == REFUSED, server.log_tail()
    assert disks.newest_log(server).name in server.log_tail(), server.log_tail()
    c.expect_contents(server.data_dir / "version-2", files)


def test_without_self_repair_damage_ends_the_start(tmp_path):
    with Cluster(tmp_path, settings={"paddock.selfRepair": "false"}) as cluster:
        damaged = cluster.started()[-1]
        c.create(damaged, c.values("item", 100))
        expect_refusal(damaged, damage_log(damaged))


def test_damage_ends_the_start_of_a_standalone_server(tmp_path):
    with Cluster(tmp_path, kinds=["paddock"]) as cluster:
        server, = cluster.all
        c.create(server.start(), c.values("item", 100))
        expect_refusal(server, damage_log(server))
        assert f"`paddock repair --config {server.config_path}`" in server.log_text(), server.log_tail()


def test_damage_again_and_again_ends_the_process(tmp_path):
    """Only the files of the last repair are kept, since the leader had the last readable txn of each."""
    with Cluster(tmp_path) as cluster:
        damaged, written = cluster.started()[-1], {}
        for number in range(REPAIRS_AN_HOUR):
            written |= c.create(damaged, c.values(f"item-{number}", 50))
            before = damage_log(damaged)
            c.expect_values(written, damaged.start())
            c.expect_kept(old_files(damaged), before)
            kept = [path.name for path in damaged.data_dir.glob("version-2.damaged*/**/log.*")]
            assert not list(damaged.data_dir.glob("version-2.kept.*"))
            assert sorted(kept) == sorted(name for name in before if name.startswith("log.")), kept
        assert f"paddock_repairs {REPAIRS_AN_HOUR}" in c.get(damaged, "/metrics")[1]
        written |= c.create(damaged, c.values("last", 50))
        expect_refusal(damaged, damage_log(damaged))
        # The end is a signal, and a supervisor's next start goes on.
        c.expect_values(written, damaged.start())
