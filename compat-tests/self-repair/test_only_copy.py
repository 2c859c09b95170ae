"""The only copy of some writes outlasts empty members, repairs and cleaning jobs."""
import pytest
from testkit import cluster as c
from testkit import disks, servers
from testkit.cluster import Cluster


def standalone_with(cluster, wanted):
    """Member 1 gets these znodes as a standalone server. Returns it, stopped and with the lines of the ensemble."""
    old, lines = cluster.servers[1], cluster.lines(1)
    old.settings.update(dict.fromkeys(lines))
    c.create(old.start(), wanted)
    old.stop()
    old.settings.update(lines)
    return old


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_new_members_that_start_first_adopt_the_standalone_data(tmp_path, store):
    """They have begun a history, but with a session only."""
    with Cluster(tmp_path, store) as cluster:
        written, new = c.values("old", 100), cluster.all[1:]
        old = standalone_with(cluster, written)
        c.start(*new)
        c.in_step(*new)
        old.start()
        c.expect_values(written, *cluster.all)


def test_wiped_members_that_elected_twice_adopt_the_survivors_data(tmp_path):
    """So their history has no zxid in common with its own."""
    with Cluster(tmp_path) as cluster:
        survivor, *wiped = cluster.started()
        written = c.create(survivor, c.values("old", 100))
        c.await_logged(written, survivor)
        c.kill(*cluster.all)
        for server in wiped:
            disks.wipe(server)
        c.start(*wiped)
        c.stop(*wiped)
        c.start(*wiped)
        c.in_step(*wiped)
        survivor.start()
        c.expect_values(written, *cluster.all)


def join_by_command(cluster, old):
    """The others begin a history with data. The old server stays out until the printed command. Returns its old files."""
    before, new = c.contents(old.data_dir / "version-2"), cluster.all[1:]
    c.start(*new)
    written = c.create(new[0], c.values("new", 10))
    old.launch()
    c.expect_waiting(old, "other_history")
    c.expect_kept(old.data_dir / "version-2", before)
    c.expect_values(written, *new)
    c.give_up(old)
    c.expect_values(written, old)
    assert not c.read(old, list(c.values("old", 50))), "it serves writes of the history that it has left"
    c.expect_kept(old.data_dir / "version-2.damaged", before)
    return before


def test_standalone_server_with_the_same_epoch_joins_by_command(tmp_path):
    """As in ZooKeeper's TruncateTest, its zxids are those of the ensemble and go further. ZooKeeper cuts its log and mixes both trees."""
    with Cluster(tmp_path) as cluster:
        old = standalone_with(cluster, {})
        for path in (old.data_dir / "version-2").iterdir():
            path.unlink()
        (old.data_dir / "version-2" / "snapshot.100000000").write_bytes(disks.snapshot_without_digest({}))
        standalone_with(cluster, c.values("old", 50))
        assert disks.newest_log(old).name == "log.100000001"
        join_by_command(cluster, old)


def test_second_repair_keeps_the_only_copy(tmp_path):
    with Cluster(tmp_path) as cluster:
        old = standalone_with(cluster, c.values("old", 50))
        before = join_by_command(cluster, old)
        for number in range(2):
            written = c.create(old, c.values(f"item-{number}", 50))
            old.stop()
            disks.flip(disks.newest_log(old))
            c.expect_values(written, old.start())
            c.expect_kept(old.data_dir / "version-2.kept.1", before)


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_missing_lock_file_costs_no_history(tmp_path, store):
    """A job that deletes old files takes it from all members at once."""
    with Cluster(tmp_path, store, settings={"snapCount": "100"}) as cluster:
        written = c.create(cluster.started()[0], c.values("item", 300))
        c.in_step(*cluster.all)
        history = [path for server in cluster.all for path in disks.history(server)]
        locks = [server.data_dir / "version-2" / "paddock.lock" for server in cluster.all]
        for lock in [*locks, *tmp_path.glob("*/data/paddock-store/paddock.lock")]:
            lock.unlink()
        c.wait_for(lambda: all(lock.exists() for lock in locks), "new lock files", c.SECONDS)
        written |= c.create(cluster.all[0], c.values("later", 5))
        c.expect_values(written, *cluster.all)
        assert not (gone := [path for path in history if not path.exists()]), gone
        assert not (aside := list(tmp_path.glob("*/data/version-2.*"))), aside
        twin = servers.Server("paddock", tmp_path / "twin", {"dataDir": cluster.all[0].data_dir})
        twin.launch()
        assert twin.wait_end(c.SECONDS) and "in use" in twin.log_text(), twin.log_tail()
