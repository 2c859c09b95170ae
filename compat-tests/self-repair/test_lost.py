"""Members that have lost acknowledged writes have no vote until they have them again."""
import contextlib
import os
import socket

import pytest
from testkit import cluster as c
from testkit import disks, servers
from testkit.cluster import Cluster


@pytest.mark.parametrize("store", ["memory", "disk"])
@pytest.mark.parametrize("voters", [3, 5])
def test_a_wiped_member_does_not_vote_until_it_has_caught_up(tmp_path, store, voters):
    """Only a bare quorum has the writes. One of it is wiped, the rest of it is down, and those that missed the writes return."""
    with Cluster(tmp_path, store, ["paddock"] * voters) as cluster:
        members = cluster.started()
        *holders, wiped = members[:voters // 2 + 1]
        behind = members[voters // 2 + 1:]
        c.in_step(*behind)
        c.stop(*behind)
        written = c.create(wiped, c.values("acknowledged", 20))
        c.kill(wiped, *holders)
        disks.wipe(wiped)
        c.launch(*behind, wiped)
        c.expect_no_service(wiped, *behind)
        c.expect_waiting(wiped, "empty", *holders)
        c.start(*holders)
        c.expect_values(written, *members)
        c.expect_ready(wiped)
        c.expect_vote(cluster, wiped)


def test_wiping_one_of_two_voters_loses_no_write(tmp_path):
    """No quorum is left without it, and nobody else can have more than the other one."""
    with Cluster(tmp_path, kinds=["paddock"] * 2) as cluster:
        written = c.create(cluster.started()[0], c.values("acknowledged", 20))
        for wiped in cluster.all:
            wiped.kill()
            disks.wipe(wiped)
            wiped.start()
            c.expect_values(written, *cluster.all)


def test_wiping_two_of_three_voters_loses_no_write(tmp_path):
    with Cluster(tmp_path) as cluster:
        cluster.started()
        survivor, *wiped = cluster.all
        written = c.create(survivor, c.values("acknowledged", 20))
        c.kill(*wiped)
        for server in wiped:
            disks.wipe(server)
        wiped[0].launch()
        c.expect_waiting(wiped[0], "empty", wiped[1])
        wiped[1].launch()
        c.expect_values(written, *cluster.all)


@contextlib.contextmanager
def silent_host(port):
    """A listener with a full backlog answers no SYN."""
    with socket.create_server((servers.HOST, port), backlog=0) as listener, contextlib.ExitStack() as stack:
        for _ in range(3):
            filler = stack.enter_context(socket.socket())
            filler.setblocking(False)
            filler.connect_ex(listener.getsockname())
        yield


def test_long_init_limit_does_not_delay_a_wiped_member(tmp_path):
    """The host of another member is off. The limit is that of many installations of ClickHouse: 100 minutes with these ticks."""
    with Cluster(tmp_path, kinds=["paddock"] * 5, settings={"initLimit": "30000"}) as cluster:
        leader, other, spare, wiped, off = cluster.started()
        written = c.create(leader, c.values("acknowledged", 20))
        c.kill(wiped, off)
        disks.wipe(wiped)
        with silent_host(cluster.ports[off.sid][1]):
            c.expect_values(written, wiped.start())
            c.expect_ready(wiped)
            # It is one of a bare quorum now.
            spare.kill()
            c.expect_values(c.create(wiped, c.values("with-its-vote", 1)), leader, other)


SHORTFALLS = {
    "without its newest log": lambda log: log.unlink(),
    "with half a log": lambda log: os.truncate(log, disks.used(log) // 2),
    "with a block of zeros": lambda log: disks.overwrite(log, 4096, bytes(4096)),
}


@pytest.mark.parametrize("shortfall", SHORTFALLS)
def test_an_incomplete_copy_does_not_vote(tmp_path, shortfall):
    """The copy of a stopped member's directory lacks writes that only the leader has too, and the leader is down."""
    with Cluster(tmp_path) as cluster:
        leader, moved, behind = cluster.started()
        c.in_step(moved, behind)
        # It begins a log file.
        moved.restart()
        behind.stop()
        written = c.create(moved, c.values("acknowledged", 100))
        moved.stop()
        leader.kill()
        disks.move(moved)
        SHORTFALLS[shortfall](disks.newest_log(moved))
        c.launch(moved, behind)
        c.expect_no_service(moved, behind)
        leader.launch()
        c.expect_values(written, *cluster.all)
        c.expect_vote(cluster, moved)


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_whole_copy_keeps_its_vote(tmp_path, store):
    with Cluster(tmp_path, store) as cluster:
        leader, moved, other = cluster.started()
        written = c.create(moved, c.values("acknowledged", 20))
        c.stop(moved, other, leader)
        disks.move(moved)
        c.start(moved, other)
        c.expect_values(written, moved, other)
