"""Wrong server lines start no second ensemble, and ordinary changes of the membership need no consent."""
import itertools
import re
import shlex

import pytest
from testkit import Writer, four_letter, released, wait_for
from testkit import cluster as c
from testkit.cluster import Cluster
from testkit.script_helpers import reconfig

KINDS = ["paddock", pytest.param("java", marks=pytest.mark.slow)]
RECONFIG = {"reconfigEnabled": "true", "skipACL": "yes", "standaloneEnabled": "false"}


def use_lines(cluster, server, voters, observers=()):
    """Takes effect at the server's next start."""
    for sid, (key, line) in enumerate(cluster.lines(server.sid).items(), 1):
        server.settings[key] = line if sid in voters else f"{line}:observer" if sid in observers else None


def start_with(cluster, voters, observers=()):
    members = [cluster.servers[sid] for sid in (*voters, *observers)]
    for server in members:
        use_lines(cluster, server, voters, observers)
    c.start(*members)
    return members


def check_config(server):
    server.config_path.write_text(server.config_text())
    return c.succeed(server, "config", server.config_path)


def last_zxid(server):
    return re.search("Zxid: (.*)", four_letter(server, "srvr"))[1]


def consent(server):
    before = server.config_path.read_bytes()
    c.succeed(server, *shlex.split(re.search("`paddock (.*?)`", c.waiting_line(server))[1]))
    assert server.config_path.read_bytes() == before


@pytest.mark.parametrize(("store", "voters", "settings"), [
    ("memory", (), {}),
    ("disk", (1,), {"standaloneEnabled": "false"}),
    ("memory", (1,), RECONFIG),
], ids=["standalone", "sole-voter", "reconfig"])
def test_a_member_that_lost_its_lines_waits_and_rejoins(tmp_path, store, voters, settings):
    with Cluster(tmp_path, store, settings=settings) as cluster:
        alone, *others = cluster.all
        c.start(*cluster.all)
        c.expect_values(c.create(others[0], c.values("early", 5)), alone)
        alone.stop()
        use_lines(cluster, alone, voters)
        alone.launch()
        c.expect_waiting(alone, "membership")
        assert "the voters 1, 2, 3, but" in c.waiting_line(alone) and four_letter(alone, "ruok") == "imok"
        assert c.command(alone, "repair", "--config", alone.config_path, "--give-up", "--yes", "--accept-loss").returncode == 2
        refused = c.command(alone, "repair", "--config", alone.config_path, "--accept-membership")
        assert refused.returncode != 0 and "still running (servers 2, 3)" in refused.stdout, refused
        written = c.create(others[0], c.values("late", 5))
        c.await_logged(written, *others)
        c.expect_no_service(alone, seconds=1)
        c.kill(*cluster.all)
        use_lines(cluster, alone, (1, 2, 3))
        c.start(alone, others[0])
        c.expect_values(written, alone, others[0])


@pytest.mark.parametrize(("voters", "settings", "way"), [
    ((), {}, "running"), ((), {}, "stopped"), ((), {}, "myid"), ((1,), RECONFIG, "running"),
], ids=["running", "stopped", "myid", "reconfig"])
def test_three_shrink_to_one_with_consent(tmp_path, voters, settings, way):
    with Cluster(tmp_path, settings=settings) as cluster:
        alone = cluster.servers[1]
        c.start(*cluster.all)
        written = c.create(alone, c.values("item", 5))
        c.await_logged(written, alone)
        assert "Nothing was changed" in c.succeed(alone, "repair", "--config", alone.config_path, "--accept-membership")
        c.kill(*cluster.all)
        use_lines(cluster, alone, voters)
        alone.launch()
        c.expect_waiting(alone, "membership")
        if way != "running":
            alone.kill()
        if way == "myid":
            (alone.data_dir / "myid").unlink()
        else:
            consent(alone)
        if way != "running":
            alone.launch()
        c.expect_values(written, alone)
        c.expect_ready(alone)
        c.expect_values(written, alone.restart())


def test_consent_covers_only_the_lines_that_it_named(tmp_path):
    with Cluster(tmp_path, kinds=["paddock"] * 5) as cluster:
        first, *_ = start_with(cluster, count_to(3))
        c.stop(*cluster.all)
        use_lines(cluster, first, (1, 4, 5))
        first.config_path.write_text(first.config_text())
        c.succeed(first, "repair", "--config", first.config_path, "--accept-membership")
        use_lines(cluster, first, ())
        assert "--accept-membership" in check_config(first)
        diagnosis = c.command(first, "repair", "--config", first.config_path)
        assert diagnosis.returncode == 1 and "--accept-membership" in diagnosis.stdout and "can start" not in diagnosis.stdout, diagnosis
        first.launch()
        c.expect_waiting(first, "membership")


def test_renumbered_servers_serve_after_consent(tmp_path):
    with Cluster(tmp_path) as cluster:
        written = c.create(cluster.started()[0], c.values("item", 5))
        c.stop(*cluster.all)
        for server in cluster.all:
            server.settings |= {key.replace(".", ".1"): line for key, line in cluster.lines(server.sid).items()}
            use_lines(cluster, server, ())
            (server.data_dir / "myid").write_text(f"1{server.sid}\n")
        assert "--accept-membership" in check_config(cluster.all[0])
        c.launch(*cluster.all)
        for server in cluster.all:
            wait_for(lambda server=server: "lists the voters 11, 12, 13" in c.waiting_line(server), "the reason for the wait", c.SECONDS)
        c.expect_no_service(*cluster.all, seconds=1)
        for server in cluster.all:
            c.succeed(server, "repair", "--config", server.config_path, "--accept-membership")
        c.expect_values(written, *cluster.all)


@pytest.mark.parametrize("are_behind", [False, True])
def test_voters_and_observers_swap_roles_if_the_observers_have_every_write(tmp_path, are_behind):
    with Cluster(tmp_path, kinds=["paddock"] * 4) as cluster:
        start_with(cluster, (1, 2), observers=(3, 4))
        voters, observers = cluster.all[:2], cluster.all[2:]
        written = c.create(voters[0], c.values("early", 5))
        wait_for(lambda: len({last_zxid(server) for server in cluster.all}) == 1, "equal histories", c.SECONDS)
        if are_behind:
            c.stop(*observers)
            written |= c.create(voters[0], c.values("late", 5))
        c.kill(*voters)
        c.stop(*observers)
        for server in cluster.all:
            use_lines(cluster, server, (3, 4), observers=(1, 2))
        assert "Start all listed servers" in check_config(observers[0])
        c.launch(*cluster.all)
        if are_behind:
            wait_for(lambda: "may have newer writes" in c.waiting_line(observers[0]), "the reason for the wait", c.SECONDS)
            c.expect_no_service(*cluster.all, seconds=3)
            c.stop(*cluster.all)
            start_with(cluster, (1, 2), observers=(3, 4))
        c.expect_values(written, *cluster.all)


def roll(cluster, old, new, observers=()):
    """Changes the voters in the order of a StatefulSet: pods are added or removed first, and the others restart from the highest down."""
    c.stop(*(cluster.servers[sid] for sid in old if sid not in new))
    added = [sid for sid in new if sid not in old and sid not in observers]
    kept = [sid for sid in reversed(new) if sid not in added]
    for sid in added + kept:
        server = cluster.servers[sid]
        server.stop()
        use_lines(cluster, server, new)
        server.launch()
        # The old and the new lines need not have a common quorum meanwhile, so only the port is awaited.
        wait_for(lambda server=server: answers(server), f"the start of member {sid}", c.SECONDS)
    c.serving(*(cluster.servers[sid] for sid in new))


def answers(server):
    try:
        return four_letter(server, "ruok") == "imok"
    except OSError:
        return False


def count_to(size):
    return range(1, size + 1)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("sizes", [
    (3, 4, 3, 2, 1),
    pytest.param((3, 4, 5, 4, 3), marks=pytest.mark.slow),
    pytest.param((3, 5, 3), marks=pytest.mark.slow),
    pytest.param((1, 2, 3), marks=pytest.mark.slow),
], ids=lambda sizes: "-".join(map(str, sizes)))
def test_scaling_under_writes_needs_no_consent(tmp_path, kind, sizes):
    with Cluster(tmp_path, kinds=[kind] * max(sizes)) as cluster:
        start_with(cluster, count_to(sizes[0]))
        with Writer(cluster.all) as writer:
            for old, new in itertools.pairwise(sizes):
                roll(cluster, count_to(old), count_to(new))
                writer.wait_for_writes(5)
        writer.verify()


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_observers_are_promoted_under_writes(tmp_path, kind):
    with Cluster(tmp_path, kinds=[kind] * 5) as cluster:
        start_with(cluster, count_to(3), observers=(4, 5))
        with Writer(cluster.all) as writer:
            roll(cluster, count_to(3), count_to(5), observers=(4, 5))
        writer.verify()


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_all_addresses_change_between_writes(tmp_path, kind):
    with Cluster(tmp_path, kinds=[kind] * 3) as cluster:
        c.start(*cluster.all)
        with Writer(cluster.all) as writer:
            c.stop(*cluster.all)
            cluster.ports = {sid: ports[::-1] for sid, ports in cluster.ports.items()}
            start_with(cluster, count_to(3))
        writer.verify()


@pytest.mark.slow
@pytest.mark.parametrize("other", ["java", "released"])
def test_members_change_during_a_rollback_before_a_second_migration(tmp_path, other):
    with Cluster(tmp_path, settings={"standaloneEnabled": "false"}) as cluster:
        alone = cluster.servers[1]
        c.start(*cluster.all)
        written = c.create(alone, c.values("paddock", 5))
        c.await_logged(written, alone)
        c.stop(*cluster.all)
        program = alone.program
        alone.kind, alone.program = ("java", None) if other == "java" else ("paddock", released.program())
        written |= c.create(start_with(cluster, [1])[0], c.values("rolled-back", 5))
        alone.stop()
        assert (alone.data_dir / "version-2/paddock.members").exists()
        alone.kind, alone.program = "paddock", program
        c.expect_values(written, alone.start())


def test_a_reconfig_updates_the_record(tmp_path):
    with Cluster(tmp_path, settings=RECONFIG) as cluster:
        alone = cluster.servers[1]
        for server in cluster.all:
            server.keeps_config = True
            for other in cluster.all:
                server.settings[f"server.{other.sid}"] += f";{other.address}"
        c.start(*cluster.all)
        written = c.create(alone, c.values("item", 5))
        c.insist(alone, lambda client: reconfig.reconfig(client, leaving="2,3"))
        c.expect_values(written, alone)
        wait_for(lambda: "server.2" not in (alone.data_dir / "version-2/paddock.members").read_text(), "the new record", c.SECONDS)
        c.kill(*cluster.all)
        c.expect_values(written, alone.start())
