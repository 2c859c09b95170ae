"""A tree that is wrong, or of another history, is never served or passed on."""
import contextlib
import select
import socket
import socketserver
import threading

import pytest
from testkit import cluster as c
from testkit import disks, servers
from testkit.cluster import Cluster

VALUE = b"mmm is the value that was written"
RETRY_SECONDS = 10
# For all of that time. Without a pause between them there are hundreds.
CONNECTIONS_MAX = 15


@pytest.mark.parametrize("kind", ["log", "snapshot"])
@pytest.mark.parametrize("others", ["serve", "are down"])
def test_a_wrong_value_with_right_checksums_is_not_served(tmp_path, kind, others):
    """Member 3 has the wrong value, and wins an election among equals. `others` serve at its start, or are down."""
    with Cluster(tmp_path, settings={"snapCount": "100"} if kind == "snapshot" else {}) as cluster:
        cluster.started()
        first, second, wrong = cluster.all
        written = c.create(wrong, {"/setting": VALUE})
        while len(written) < 20 or (kind == "snapshot" and len(disks.files(wrong, kind)) < 2):
            written |= c.create(wrong, c.values(f"other-{len(written)}", 20))
        c.in_step(first, second)
        c.wait_for(lambda: VALUE in disks.files(wrong, kind)[-1].read_bytes(), f"the value in the {kind}")
        c.stop(*([wrong] if others == "serve" else reversed(cluster.leader_first(cluster.all))))
        disks.change_unnoticed(disks.files(wrong, kind)[-1], VALUE)
        wrong.launch()
        if others == "are down":
            second.launch()
            # Snapshot and log may still lead to the right tree; then it has its vote.
            with contextlib.suppress(AssertionError):
                c.wait_for(wrong.serves, "a leader", c.QUIET_SECONDS)
            if wrong.serves():
                c.expect_values(written, wrong, second)
            first.launch()
        c.expect_values(written, wrong, first, second)
        c.expect_vote(cluster, wrong)
        c.expect_values(written, wrong)


def expect_outside(server, before):
    c.expect_no_service(server)
    c.expect_waiting(server, "other_history")
    c.expect_kept(server.data_dir / "version-2", before)


@pytest.mark.parametrize(("store", "role"), [("memory", "observer"), ("memory", "voter"), ("disk", "voter")])
def test_a_member_that_missed_a_restore_serves_no_dropped_write(tmp_path, store, role):
    """It has writes of an epoch after the backup. The restored members must not give out their zxids again."""
    observers = int(role == "observer")
    with Cluster(tmp_path, store, ["paddock"] * (3 + observers), observers=observers) as cluster:
        *restored, missed = cluster.started()
        leader = restored[0]
        written = c.create(leader, c.values("saved", 5))
        c.succeed(leader, "backup", "--config", leader.config_path, tmp_path / "backups")
        leader.restart()
        dropped = c.create(missed, c.values("dropped", 5))
        seen = c.insist(missed, lambda client: client.get_data("/dropped-0")[1].czxid)
        c.stop(*cluster.all)
        before = c.contents(missed.data_dir / "version-2")
        for server in restored:
            disks.wipe(server)
            c.succeed(server, "restore", tmp_path / "backups", "--config", server.config_path, "--rollback")
        c.start(*restored)
        written |= c.create(leader, c.values("later", 30))
        missed.launch()
        c.wait_for(lambda: missed.serves() or c.waiting_line(missed), "its service or its reason", c.SECONDS)
        written |= c.create(leader, c.values("latest", 5))
        with contextlib.suppress(AssertionError):
            c.wait_for(missed.serves, "its service", c.QUIET_SECONDS)
        if missed.serves():
            c.expect_values(written, missed)
            assert not c.read(missed, list(dropped)), "it serves writes that the restore has dropped"
        else:
            expect_outside(missed, before)
        c.expect_values(written, *restored)
        epoch = c.insist(leader, lambda client: client.get_data("/later-0")[1].czxid) >> 32
        assert epoch > seen >> 32, f"epoch {epoch} is used again"


def new_ensemble_without(cluster, survivor):
    """The other members are wiped and begin again, in the epoch in which the survivor has 100 writes. Returns the new leader."""
    c.create(survivor, c.values("old", 100))
    c.stop(*cluster.all)
    others = [server for server in cluster.all if server is not survivor]
    for server in others:
        disks.wipe(server)
    c.start(*others)
    return cluster.leader_first(others)[0]


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_survivor_stays_out_of_a_new_ensemble(tmp_path, store):
    """The new ensemble has passed its last zxid."""
    with Cluster(tmp_path, store) as cluster:
        survivor = cluster.started()[0]
        leader = new_ensemble_without(cluster, survivor)
        before = c.contents(survivor.data_dir / "version-2")
        written = c.create(leader, c.values("new", 200))
        survivor.launch()
        expect_outside(survivor, before)
        c.expect_values(written, leader)
        c.succeed(survivor, "repair", "--config", survivor.config_path, "--give-up", "--yes", "--accept-loss")
        c.expect_values(written, survivor)
        assert not c.read(survivor, ["/old-0"])
        c.expect_kept(survivor.data_dir / "version-2.damaged", before)


class Counter(socketserver.ThreadingTCPServer):
    """Passes connections on to a port, and counts them."""

    daemon_threads = True

    def __init__(self, port):
        super().__init__((servers.HOST, 0), None)
        self.target, self.count = (servers.HOST, port), 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, near, _):
        self.count += 1
        with contextlib.suppress(OSError), socket.create_connection(self.target) as far:
            while data := (ready := select.select([near, far], [], [])[0][0]).recv(65536):
                (far if ready is near else near).sendall(data)

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


def test_member_ahead_of_the_leader_retries_slowly(tmp_path):
    """It also stays out when the leader has passed its last zxid."""
    with Cluster(tmp_path) as cluster:
        ahead = cluster.started()[0]
        leader = new_ensemble_without(cluster, ahead)
        before = c.contents(ahead.data_dir / "version-2")
        c.create(leader, c.values("new", 5))
        quorum, election = cluster.ports[leader.sid]
        with Counter(quorum) as counter:
            ahead.settings[f"server.{leader.sid}"] = f"{servers.HOST}:{counter.server_address[1]}:{election}"
            ahead.launch()
            c.wait_for(lambda: counter.count, "its first connection", c.SECONDS)
            c.expect_no_service(ahead, seconds=RETRY_SECONDS)
            assert counter.count <= CONNECTIONS_MAX, f"{counter.count} connections in {RETRY_SECONDS} s"
            c.create(leader, c.values("more", 200))
            ahead.kill()
            ahead.launch()
            expect_outside(ahead, before)
