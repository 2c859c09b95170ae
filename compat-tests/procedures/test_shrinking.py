"""Removing a server without dynamic reconfiguration keeps the quorum, if that server stops after the followers have restarted."""
import pytest
from testkit import Ensemble, Writer

SECONDS = 120


@pytest.mark.parametrize("count", [4, pytest.param(5, marks=pytest.mark.slow)])
def test_writes_continue_at_every_step_of_removing_a_server(tmp_path, count):
    ensemble = Ensemble("paddock", tmp_path, count, settings={"tickTime": "2000"}).start()
    leader = ensemble.servers[ensemble.leader(SECONDS)]
    *followers, removed = (server for server in ensemble.servers.values() if server is not leader)
    removed_line = next(f"server.{sid}" for sid, server in ensemble.servers.items() if server is removed)

    def restart_with_new_lines(server):
        server.stop()
        # The server stays down until a write has succeeded, so the others must be a quorum.
        writer.wait_for_writes()
        server.settings[removed_line] = None
        server.start(SECONDS)

    with Writer(ensemble.servers.values()) as writer:
        for follower in followers:
            restart_with_new_lines(follower)
        removed.stop()
        writer.wait_for_writes()
        restart_with_new_lines(leader)
    writer.verify()
