"""A copy of a running member does not outvote the member with later writes. Crashes, and moves of stopped members, cost no vote."""
import os
import subprocess
import time

import pytest
from testkit import Writer, disks
from testkit import cluster as c
from testkit.cluster import Cluster

STORES = pytest.mark.parametrize("store", ["memory", "disk"])


def copy(server):
    target = server.folder / "copy"
    # cp reports the files that vanish meanwhile.
    subprocess.run(["cp", "-a", server.data_dir, target], check=False)
    return target


def put_old_copy_back(cluster):
    """Only the first member that is returned has the writes. The second has acknowledged them, and the third has missed them."""
    intact, copied, behind = cluster.started()
    c.await_logged(c.create(intact, c.values("old", 20)), copied, behind)
    old = copy(copied)
    behind.stop()
    written = c.create(intact, c.values("acknowledged", 20))
    c.kill(intact, copied)
    disks.put_back(old, copied)
    return intact, copied, behind, written


@pytest.mark.parametrize(("store", "self_repair"), [("memory", "true"), ("memory", "false"), ("disk", "true")])
def test_an_old_copy_waits_for_the_intact_member_across_restarts(tmp_path, store, self_repair):
    with Cluster(tmp_path, store, settings={"paddock.selfRepair": self_repair}) as cluster:
        intact, copied, behind, written = put_old_copy_back(cluster)
        behind.launch()
        for end in (c.stop, c.kill):
            copied.launch()
            c.expect_waiting(copied, "damaged", intact)
            assert "its files were copied from" in c.waiting_line(copied)
            c.expect_no_service(copied, behind)
            end(copied)
        # Neither a crash's leftovers nor their repair may make the files count as the member's own.
        (copied.data_dir / "version-2/paddock-snapshot.9.tmp").touch()
        c.succeed(copied, "repair", "--config", copied.config_path, "--yes")
        copied.launch()
        c.expect_no_service(copied, behind)
        intact.launch()
        c.expect_values(written, *cluster.all)
        assert not list(tmp_path.glob("*/data/version-2/paddock.data-loss"))
        c.expect_vote(cluster, copied)


def test_a_forced_recovery_ends_the_wait_of_an_old_copy(tmp_path):
    with Cluster(tmp_path) as cluster:
        intact, copied, behind, _ = put_old_copy_back(cluster)
        c.launch(copied, behind)
        c.expect_waiting(copied, "damaged", intact)
        c.wait_for(lambda: "most up-to-date replica (member" in c.waiting_line(copied), "the name of the best replica")
        c.give_up(copied)
        c.expect_values(c.values("old", 20), copied, behind)


@STORES
@pytest.mark.parametrize("voters", [1, 3])
def test_complete_copies_on_all_voters_serve(tmp_path, store, voters):
    with Cluster(tmp_path, store, ["paddock"] * voters, {"standaloneEnabled": "false"}) as cluster:
        if voters == 1:
            quorum, election = cluster.ports[1][:2]
            cluster.all[0].settings["server.1"] = f"{cluster.all[0].host}:{quorum}:{election}"
        written = c.create(cluster.started()[0], c.values("item", 20))
        c.await_logged(written, *cluster.all)
        copies = [copy(server) for server in cluster.all]
        c.kill(*cluster.all)
        for server, old in zip(cluster.all, copies, strict=True):
            disks.put_back(old, server)
        c.start(*cluster.all)
        c.expect_values(written, *cluster.all)
        c.expect_vote(cluster, cluster.all[0])


@STORES
def test_a_copy_rejoins_under_writes(tmp_path, store):
    with Cluster(tmp_path, store) as cluster:
        leader, copied, other = cluster.started()
        with Writer([leader, other]) as writer:
            c.await_logged(c.create(leader, c.values("item", 20)), copied)
            old = copy(copied)
            copied.kill()
            disks.put_back(old, copied)
            c.expect_values(c.values("item", 20), copied.start())
        writer.verify()


@STORES
def test_a_power_failure_costs_no_vote(tmp_path, store):
    """The file system has kept the modification time of a write to paddock.synced, but not the write."""
    with Cluster(tmp_path, store) as cluster:
        leader, *others = cluster.started()
        written = c.create(leader, c.values("item", 20))
        c.await_logged(written, *others)
        c.kill(*cluster.all)
        for server in others:
            os.utime(server.data_dir / "version-2/paddock.synced", (time.time() + 60,) * 2)
        c.start(*others)
        c.expect_values(written, *others)


@STORES
def test_a_member_that_is_stopped_after_a_crash_keeps_its_vote_on_a_new_disk(tmp_path, store):
    with Cluster(tmp_path, store) as cluster:
        leader, moved, other = cluster.started()
        written = c.create(leader, c.values("item", 20))
        c.await_logged(written, moved)
        c.kill(*cluster.all)
        moved.launch()
        c.wait_for(lambda: c.get(moved, "/metrics")[0], "the end of the start")
        moved.stop()
        disks.move(moved)
        c.start(moved, other)
        c.expect_values(written, moved, other)
