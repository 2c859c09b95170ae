"""A server with a disk store and no other voter waits for a log file only if the store lacks its writes."""
import pytest
from testkit import cluster as c
from testkit import disks
from testkit.cluster import Cluster

REFUSED = 3


def single_server(cluster, is_member):
    server, = cluster.all
    if is_member:
        quorum, election = cluster.ports[1][:2]
        server.settings |= {"standaloneEnabled": "false", "server.1": f"{server.host}:{quorum}:{election}"}
    return server


@pytest.mark.parametrize("is_member", [False, True], ids=["standalone", "sole_voter"])
@pytest.mark.parametrize("lost", ["newest", "all"])
def test_a_disk_store_waits_for_the_log_after_it(tmp_path, is_member, lost):
    with Cluster(tmp_path, "disk", ["paddock"]) as cluster:
        server = single_server(cluster, is_member)
        flushed = c.create(server.start(), c.values("flushed", 5))
        written = c.create(server.restart(), c.values("logged", 5))
        server.kill()
        newest = disks.newest_log(server)
        files = {path: path.read_bytes() for path in ([newest] if lost == "newest" else disks.history(server))}

        def expect_refusal():
            for path in files:
                path.unlink()
            server.launch()
            assert server.wait_end(c.SECONDS) == REFUSED and f"{newest} is missing" in server.log_tail(), server.log_tail()

        expect_refusal()
        for path, content in files.items():
            path.write_bytes(content)
        c.expect_values(flushed | written, server.start())

        c.create(server.restart(), c.values("lost", 5))
        server.kill()
        newest = disks.newest_log(server)
        files = [newest] if lost == "newest" else disks.history(server)
        expect_refusal()
        assert c.command(server, "repair", "--config", server.config_path, "--yes").returncode == 1
        c.succeed(server, "repair", "--config", server.config_path, "--yes", "--accept-loss")
        c.expect_values(flushed | written, server.start())


@pytest.mark.parametrize("is_member", [False, True], ids=["standalone", "sole_voter"])
def test_a_disk_store_starts_without_a_log_that_it_contains(tmp_path, is_member):
    with Cluster(tmp_path, "disk", ["paddock"]) as cluster:
        server = single_server(cluster, is_member)
        written = c.create(server.start(), c.values("flushed", 5))
        server.stop()
        disks.newest_log(server).unlink()
        c.expect_values(written, server.start())
