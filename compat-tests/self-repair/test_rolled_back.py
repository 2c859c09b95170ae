"""One server keeps writes that the rest of the ensemble has lost. That server neither erases newer writes nor blocks the ensemble."""
import os
import pathlib
import shutil
import signal
import time

import pytest
from testkit import Server, disks, retry, servers
from testkit import cluster as c
from testkit.cluster import Cluster

# Long enough for two rounds of a loop in which empty voters elect a leader and then step down for the survivor.
STABLE_SECONDS = 10


def kill_together(*members: Server) -> None:
    """Pauses all servers first, so that none of them starts an election."""
    for server in members:
        server.process.send_signal(signal.SIGSTOP)
    c.kill(*members)


def back_up(server: Server) -> pathlib.Path:
    """Copies the files of a running server at one moment, as a volume snapshot does."""
    server.process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, server.pid, os.WSTOPPED)
    backup = shutil.copytree(server.data_dir, server.folder / "backup")
    server.process.send_signal(signal.SIGCONT)
    return backup


def rejoin(server: Server) -> None:
    """The server must either serve again by itself, or print a command after which it serves."""
    c.wait_for(lambda: server.serves() or "--give-up" in c.waiting_line(server), f"service or advice from server {server.sid}", c.SECONDS)
    if not server.serves():
        c.give_up(server)
    c.serving(server)


def expect_replaced(server: Server, lost: dict[str, bytes]) -> None:
    """The server no longer serves the lost writes, but has kept files that contain them."""
    assert not c.read(server, list(lost)), f"server {server.sid} serves writes that the ensemble does not have"
    kept = b"".join(path.read_bytes() for path in server.data_dir.glob("version-2.*/*") if path.is_file())
    assert all(value in kept for value in lost.values()), f"server {server.sid} has erased the only copy of acknowledged writes"


def czxid(server: Server, path: str) -> int:
    return c.insist(server, lambda client: client.get_data(path)[1].czxid)


def force_recovery(cluster: Cluster, absence: signal.Signals, elections: int) -> tuple[dict[str, bytes], dict[str, bytes], int]:
    """Servers 1 and 2 continue from a backup that is `elections` epochs old, while server 3 is absent.

    Returns the writes that the ensemble has now, the writes that only server 3 has, and the zxid of the last lost write.
    """
    restored, wiped, absent = cluster.all
    written = c.create(cluster.started()[0], c.values("saved", 20))
    c.await_logged(written, restored)
    backup = back_up(restored)
    for _ in range(elections):
        kill_together(*cluster.all)
        c.start(*cluster.all)
    lost = c.create(absent, c.values("lost", 10))
    c.await_logged(lost, absent)
    last_lost = czxid(absent, list(lost)[-1])
    absent.process.send_signal(absence)
    kill_together(restored, wiped)
    disks.put_back(backup, restored)
    disks.wipe(wiped)
    c.launch(restored, wiped)
    c.expect_waiting(wiped, "empty", absent)
    c.wait_for(lambda: f"member {restored.sid}" in c.waiting_line(wiped), "the name of the best copy")
    c.give_up(wiped)
    return written | c.create(restored, c.values("new", 30)), lost, last_lost


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_restart_does_not_reverse_a_forced_recovery(tmp_path: pathlib.Path, store: str) -> None:
    with Cluster(tmp_path, store) as cluster:
        written, lost, last_lost = force_recovery(cluster, signal.SIGKILL, elections=4)
        first, second, absent = cluster.all
        absent.launch()
        c.wait_for(lambda: absent.serves() or c.waiting_line(absent), "service or advice from the returning server", c.SECONDS)
        kill_together(*cluster.all)
        # The diverged server gets the chance to win an election against a single other voter.
        c.launch(absent, first)
        time.sleep(c.QUIET_SECONDS)
        second.launch()
        c.expect_values(written, first, second)
        assert czxid(first, "/new-0") > last_lost, "the forced recovery reuses zxids"
        rejoin(absent)
        c.expect_values(written, absent)
        expect_replaced(absent, lost)


def test_running_voter_rejoins_after_a_forced_recovery(tmp_path: pathlib.Path) -> None:
    with Cluster(tmp_path) as cluster:
        written, lost, _ = force_recovery(cluster, signal.SIGSTOP, elections=0)
        absent = cluster.servers[3]
        absent.process.send_signal(signal.SIGCONT)
        # Until the server notices its closed links, it reports its old role.
        time.sleep(c.QUIET_SECONDS)
        rejoin(absent)
        c.expect_values(written, *cluster.all)
        expect_replaced(absent, lost)
        c.expect_vote(cluster, absent)


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_running_observer_rejoins_after_a_rollback(tmp_path: pathlib.Path, store: str) -> None:
    with Cluster(tmp_path, store, ["paddock"] * 4, observers=1) as cluster:
        *voters, observer = cluster.started()
        written = c.create(observer, c.values("saved", 20))
        c.await_logged(written, *voters)
        # The voters keep running, so that the backups and the lost writes have the same epoch.
        backups = [back_up(server) for server in voters]
        lost = c.create(observer, c.values("lost", 20))
        c.await_logged(lost, observer)
        kill_together(*voters)
        c.wait_for(lambda: not observer.serves(), "the end of the observer's service")
        for server, backup in zip(voters, backups, strict=True):
            disks.put_back(backup, server)
        c.start(*voters)
        written |= c.create(voters[0], c.values("new", 5))
        rejoin(observer)
        c.expect_values(written, *cluster.all)
        expect_replaced(observer, lost)


def expect_stable_service(voters: list[Server]) -> None:
    """A busy machine can cause an election, so one uninterrupted period is enough."""
    def is_stable() -> bool:
        deadline = time.monotonic() + STABLE_SECONDS
        while all(server.serves() for server in voters):
            if time.monotonic() > deadline:
                return True
            time.sleep(0.2)
        return False

    retry(is_stable, "uninterrupted service by the voters", c.SECONDS)


@pytest.mark.parametrize("role", ["weightless", "observer"])
def test_survivor_that_cannot_lead_is_copied_to_the_voters(tmp_path: pathlib.Path, role: str) -> None:
    weights = {"group.1": "1:2:3:4", "weight.1": "1", "weight.2": "1", "weight.3": "1", "weight.4": "0"}
    is_observer = role == "observer"
    with Cluster(tmp_path, kinds=["paddock"] * 4, settings=None if is_observer else weights, observers=int(is_observer)) as cluster:
        *voters, survivor = cluster.all
        c.start(*cluster.all)
        written = c.create(survivor, c.values("old", 50))
        c.await_logged(written, survivor)
        kill_together(*cluster.all)
        for server in voters:
            disks.wipe(server)
        c.start(*voters)
        survivor.launch()
        expect_stable_service(voters)
        c.expect_waiting(survivor, "other_history")
        # The remaining steps follow the printed advice.
        assert "paddock.diverged" in c.waiting_line(survivor), c.waiting_line(survivor)
        c.stop(*cluster.all)
        (survivor.data_dir / "version-2/paddock.diverged").unlink()
        for server in voters:
            disks.wipe(server)
            shutil.copytree(survivor.data_dir, server.data_dir, ignore=shutil.ignore_patterns("myid"), dirs_exist_ok=True)
        c.launch(*cluster.all)
        c.expect_values(written, *cluster.all)


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_routine_snapshots_leave_at_most_one_copy(tmp_path: pathlib.Path, store: str) -> None:
    """The leader does not read its log, so it cannot confirm the last transaction of a follower that is far behind."""
    with Cluster(tmp_path, store, settings={"snapshotSizeFactor": "-1"}) as cluster:
        members = cluster.started()
        follower = next(server for server in members if "Mode: follower" in servers.four_letter(server, "srvr"))
        writer = next(server for server in members if server is not follower)
        copy = follower.data_dir / "version-2.replaced"
        for number in range(3):
            c.await_logged(c.create(writer, c.values(f"before-{number}", 5)), follower)
            follower.stop()
            log = disks.newest_log(follower).name
            if is_blocked := number == 0:
                copy.touch()
            c.expect_values(c.create(writer, c.values(f"missed-{number}", 600)), follower.start())
            if is_blocked:
                assert "Cannot keep the files" in follower.log_text(), follower.log_tail()
                copy.unlink()
            else:
                assert (copy / log).exists() and list(follower.data_dir.glob("version-2.*")) == [copy], follower.log_tail()
