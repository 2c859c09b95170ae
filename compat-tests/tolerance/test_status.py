"""`status --ensemble` describes the present while clients write: a network partition, full volumes, and a healthy ZooKeeper leader."""
import concurrent.futures
import contextlib
import json
import shutil
import threading

from testkit import Ensemble, Writer, eventually, run_paddock, wait_for, zk
from testkit.small_disk import small_disk

from .network import SECONDS, Network
from .test_checks import STABLE, with_admin_servers

VOLUME_MIB = 100
# A member without any free block leaves the ensemble, which is a different state.
FREE_BYTES = 2 << 20


def status(server, code):
    return run_paddock("status", "--ensemble", "--config", server.config_path, code=code).stdout


def test_a_voter_without_acls_degrades_the_ensemble_until_it_is_corrected(tmp_path):
    members = with_admin_servers(Ensemble("paddock", tmp_path, 3, STABLE))
    odd, other, _ = members.servers.values()
    odd.settings["skipACL"] = "yes"
    members.start()
    finding = "skipACL is yes there and no here"
    wait_for(lambda: finding in run_paddock("status", "--config", other.config_path).stdout, "the finding", SECONDS)
    assert "different ACL or authentication settings" in status(other, 3)
    del odd.settings["skipACL"]
    odd.restart()
    eventually(lambda: status(other, 0), SECONDS)


@contextlib.contextmanager
def writes_on(host):
    """A `Writer` cannot reach the host's network."""
    stopped = threading.Event()

    def write():
        while not stopped.wait(0.05):
            host.paddock("cli", "create", "-s", "/written-")

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writing = pool.submit(write)
        try:
            yield
        finally:
            stopped.set()
        writing.result()


def test_an_isolated_follower_reports_no_quorum(tmp_path):
    with Network(tmp_path, 3) as network:
        leader, _, isolated = network.hosts
        for host in network.hosts:
            host.settings["syncLimit"] = "60"
        network.start(leader, isolated)
        with writes_on(leader):
            isolated.wait_until_it_runs("status", "--ensemble")
            isolated.nft("add table inet f; add chain inet f input { type filter hook input priority 0; }")
            isolated.nft("add rule inet f input iif eth0 drop")
            wait_for(lambda: isolated.table()["exit_status"] == 4, "the loss of the quorum", SECONDS, 0.5)

            def is_leader_unreachable():
                table = isolated.table()
                assert table["exit_status"] == 4, table
                return table["members"][0]["role"] == "unreachable"

            wait_for(is_leader_unreachable, "the end of the election connection", SECONDS, 0.5)


def test_the_status_is_3_while_no_quorum_has_disk_space(tmp_path):
    ensemble = with_admin_servers(Ensemble("paddock", tmp_path, settings=STABLE | {"preAllocSize": "8192"}))
    ballasts = []
    for server in ensemble.servers.values():
        ballasts.append(small_disk(server, server.folder / "volume", VOLUME_MIB) / "ballast")
        server.settings["dataLogDir"] = str(server.folder / "volume")
    leader = ensemble.servers[ensemble.start().leader()]
    follower = ensemble.servers[ensemble.followers()[0]]

    def is_rejected():
        with zk.Client(leader.host, leader.port, 40_000) as client:
            try:
                client.create("/large-", bytes(20_000), flags=zk.SEQUENTIAL)
            except zk.Refused:
                return True
        return False

    with Writer([leader], lambda client: client.set_data("/", b"")):
        eventually(lambda: status(follower, 0), SECONDS)
        for ballast in ballasts:
            ballast.write_bytes(bytes(shutil.disk_usage(ballast.parent).free - FREE_BYTES))
        wait_for(is_rejected, "a rejected create", SECONDS, 0.5)

        def check_summary():
            assert "no quorum has the disk space" in status(follower, 3)

        eventually(check_summary, SECONDS)
        for ballast in ballasts:
            ballast.unlink()
        eventually(lambda: status(follower, 0), SECONDS)


def test_a_zookeeper_leader_that_answers_no_query_is_healthy(tmp_path):
    """The server lines have no client addresses, so only the leader's pings show that it is alive."""
    ensemble = with_admin_servers(Ensemble(["paddock", "paddock", "java"], tmp_path, settings=STABLE))
    last, reporter, java = ensemble.servers.values()
    java.launch()
    reporter.launch()
    assert ensemble.leader(SECONDS) == 3
    last.start(SECONDS)
    with Writer([reporter]):
        done = eventually(lambda: run_paddock("status", "--ensemble", "--json", "--config", reporter.config_path), SECONDS)
    assert [member["role"] for member in json.loads(done.stdout)["members"]] == ["follower", "follower", "leader"]
