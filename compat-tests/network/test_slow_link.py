"""A member and a remote backup copy the leader's data over a slow link, while the ensemble keeps writing."""
import concurrent.futures
import os

import pytest
from far_link import FarLink
from testkit import HOST, Ensemble, Writer, run_paddock, wait_for

SLOW = 500_000
FAST = 100_000_000
WRITES = 1500


class FarEnsemble(Ensemble):
    """Three members, of which member 1 reaches the quorum ports of the others over `link`."""

    def __init__(self, folder, settings):
        self.link = FarLink(FAST, 0)
        super().__init__("paddock", folder, settings=settings)

    def lines(self, sid):
        far = {f"server.{other}": f"{HOST}:{self.link.port(self.ports[other][0], True)}:{self.ports[other][1]}" for other in (2, 3)}
        return super().lines(sid) | (far if sid == 1 else {})

    def fill(self, megabytes):
        """Starts members 2 and 3 with a tree of this size, slows the link down, and returns the leader's id."""
        for sid in (2, 3):
            self.servers[sid].launch()
        leader = self.leader()
        with self.client(leader) as client:
            for index in range(2 * megabytes):
                client.create(f"/large{index}", os.urandom(500_000))
        self.link.back.rate = SLOW
        return leader

    def snapshots_sent(self, leader):
        return int(self.numbers(leader)["zk_snap_count"])

    def write_during_snapshot(self, leader):
        """Once a transfer has begun, commits more txns than the leader keeps in memory, and purges. Then the link becomes fast."""
        wait_for(lambda: self.snapshots_sent(leader) == 1, "a snapshot")
        with self.client(leader) as client:
            for count in range(WRITES):
                client.set_data("/", str(count).encode())
        run_paddock("purge", "--config", self.servers[leader].config_path, "-n", 3)
        self.link.back.rate = FAST


@pytest.fixture
def far(tmp_path):
    return FarEnsemble(tmp_path, {"initLimit": "60", "snapCount": "300", "forceSync": "no"})


def test_an_empty_member_needs_one_snapshot_despite_writes_and_a_purge(far):
    leader = far.fill(24)
    far.servers[1].launch()
    far.write_during_snapshot(leader)
    far.servers[1].wait_serving()
    assert far.snapshots_sent(leader) == 1
    with far.client(1) as client:
        assert client.get_data("/")[0] == str(WRITES - 1).encode()
    wait_for(lambda: not list(far.servers[leader].data_dir.glob("version-2/paddock-log-needed.*")), "the end of the log's protection")


def test_a_remote_backup_needs_one_snapshot_despite_writes_and_a_purge(far, tmp_path):
    leader = far.fill(24)
    port = far.link.port(far.ports[leader][0], True)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        backup = pool.submit(run_paddock, "backup", "--quorum", f"{HOST}:{port}", tmp_path / "backups")
        far.write_during_snapshot(leader)
        backup.result()
    assert far.snapshots_sent(leader) == 1


@pytest.mark.slow
def test_a_finding_names_a_link_that_is_slower_than_the_writes(tmp_path):
    far = FarEnsemble(tmp_path, {"initLimit": "20", "forceSync": "no"})
    leader = far.fill(8)
    with Writer([far.servers[leader]], lambda client: client.set_data("/", bytes(100_000)), pause=0.05):
        far.servers[1].launch()
        cause = "server 1 cannot catch up with this server"
        wait_for(lambda: cause in far.servers[leader].log_text(), "the finding", 180)
        assert "commits writes faster than that server receives" in far.servers[leader].log_text()
        far.link.back.rate = FAST
        far.servers[1].wait_serving(120)
