"""Empty and restored members do not take a voter's silence for consent to discard its data."""
import re
import shlex
import socket

import pytest
from testkit import cluster as c
from testkit import disks
from testkit.cluster import Cluster


def await_vote_of(silent, *waiting):
    advice = f"waits for a vote from member {silent.sid},"
    c.wait_for(lambda: all(advice in c.waiting_line(server) for server in waiting), "the reason for the wait", c.SECONDS)


def proxy_of(cluster, server):
    """Accepts connections on the election port of a stopped member."""
    line = cluster.lines(server.sid)[f"server.{server.sid}"]
    return socket.create_server(("127.0.0.1", int(line.split(";")[0].split(":")[2])), backlog=1000)


def test_empty_members_wait_for_a_voter_whose_port_is_open(tmp_path):
    with Cluster(tmp_path) as cluster:
        *wiped, intact = cluster.started()
        written = c.create(intact, c.values("item", 10))
        c.await_logged(written, intact)
        c.kill(*cluster.all)
        for server in wiped:
            disks.wipe(server)
        with proxy_of(cluster, intact):
            c.launch(*wiped)
            await_vote_of(intact, *wiped)
            c.expect_no_service(*wiped, seconds=4)
            assert c.command(wiped[0], "repair", "--config", wiped[0].config_path, "--give-up", "--yes", "--accept-loss").returncode == 2
            c.kill(*wiped)
        c.launch(intact, *wiped)
        c.expect_values(written, *cluster.all)


def test_the_printed_command_starts_a_new_ensemble_behind_a_proxy(tmp_path):
    with Cluster(tmp_path) as cluster:
        *new, absent = cluster.all
        with proxy_of(cluster, absent):
            c.launch(*new)
            await_vote_of(absent, *new)
            for server in new:
                assert not server.serves()
                c.succeed(server, *shlex.split(re.search("`paddock (.*?)`", c.waiting_line(server))[1]))
            c.wait_for(lambda: all(server.serves() for server in new), "service", c.SECONDS)
            written = c.create(new[0], c.values("item", 10))
        absent.start()
        c.expect_values(written, absent)
        assert not any((server.data_dir / "initialize").exists() for server in new)


@pytest.mark.parametrize("when", ["before_the_start", "while_waiting"])
def test_initialize_survives_a_restart_but_not_the_first_leader(tmp_path, when):
    with Cluster(tmp_path) as cluster:
        first, second, absent = cluster.all
        with proxy_of(cluster, absent):
            if when == "while_waiting":
                first.launch()
                await_vote_of(absent, first)
                c.succeed(first, "initialize", first.config_path)
                c.wait_for(lambda: "declared this member new" in first.log_text(), "the end of the wait", c.SECONDS)
            else:
                (first.data_dir / "initialize").touch()
                first.launch()
                c.wait_for(lambda: c.get(first, "/metrics")[0], "the end of the start")
            first.kill()
            c.launch(first, second)
            await_vote_of(absent, second)
            c.succeed(second, "initialize", second.config_path)
            c.wait_for(lambda: first.serves() and second.serves(), "service", c.SECONDS)
        assert not any((server.data_dir / "initialize").exists() for server in (first, second))


def test_an_initialized_disk_completes_no_quorum_with_a_lagging_member(tmp_path):
    with Cluster(tmp_path) as cluster:
        intact, replaced, lagging = cluster.started()
        c.kill(lagging)
        c.wait_for(lambda: intact.serves() and replaced.serves(), "service", c.SECONDS)
        written = c.create(intact, c.values("item", 10))
        c.kill(intact, replaced)
        c.succeed(replaced, "initialize", replaced.config_path, "--force", "--myid", str(replaced.sid))
        c.launch(replaced, lagging)
        c.expect_waiting(replaced, "empty", intact)
        intact.launch()
        c.expect_values(written, *cluster.all)


@pytest.mark.parametrize("kind", ["paddock", "java"])
def test_two_of_three_new_members_start_without_the_third(tmp_path, kind):
    with Cluster(tmp_path, "memory", [kind] * 3) as cluster:
        c.start(*cluster.all[:2])
        c.expect_values(c.create(cluster.all[0], c.values("item", 10)), cluster.all[1])


@pytest.mark.parametrize("options", [[], ["--keep-sessions"]], ids=["default", "keep_sessions"])
def test_restored_members_wait_for_a_stopped_voter_and_keep_its_writes(tmp_path, options):
    with Cluster(tmp_path) as cluster:
        *restored, intact = cluster.started()
        written = c.create(intact, c.values("saved", 10))
        c.succeed(intact, "backup", "--config", intact.config_path, tmp_path / "backups")
        written |= c.create(intact, c.values("later", 10))
        c.await_logged(written, intact)
        c.kill(*cluster.all)
        for server in restored:
            disks.wipe(server)
            c.succeed(server, "restore", tmp_path / "backups", "--config", server.config_path, *options)
        c.launch(*restored)
        await_vote_of(intact, *restored)
        c.expect_no_service(*restored, seconds=4)
        intact.launch()
        c.wait_for(lambda: f"member {intact.sid} has newer writes" in c.waiting_line(restored[0]), "the newer writes", c.SECONDS)
        c.give_up(restored[0])
        c.expect_values(written, *cluster.all)
