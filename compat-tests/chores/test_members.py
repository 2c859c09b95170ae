"""`paddock member add` and `remove` beyond the chore of growing, and the reports of a partial list of client addresses."""
import itertools
import re
import shlex
import signal

import pytest
from testkit import Writer, eventually, run_paddock

from .operator_site import EACH, SUPER, SUPER_DIGEST, Site, host, printed_json, relaunch, set_lines

DYNAMIC = {"reconfigEnabled": "true", "DigestAuthenticationProvider.superDigest": SUPER_DIGEST, "paddock.drainTimeMs": "200"}


def voters(site):
    return [sid for sid, member in site.members().items() if member["is_voter"]]


@pytest.mark.parametrize("kind", ["paddock", pytest.param("java", marks=pytest.mark.long)])
def test_an_addition_can_be_interrupted_and_repeated_and_the_leader_can_be_removed(tmp_path, kind):
    site = Site(tmp_path, 3, DYNAMIC, kind=kind).start()
    add = ("member", "add", host(4), "--json")
    refused = site.run(*add, code=1)
    assert "super user" in refused.stderr
    assert not refused.stdout
    interrupted = site.run(*add, *SUPER, code=-signal.SIGINT, meanwhile=lambda output: printed_json(output) and site.press_ctrl_c())
    assert "has not caught up" in site.run(*add, *SUPER, "--timeout", "1s", code=1).stderr
    assert voters(site) == [1, 2, 3]
    site.prepare(4, interrupted.json()["server_lines"], kind).launch()
    for _ in range(2):
        assert site.run(*add, *SUPER).json() == interrupted.json()
        assert voters(site) == [1, 2, 3, 4]
    (leader,) = site.with_mode("leader")
    site.run("member", "remove", leader, *SUPER)
    site.servers[leader].stop()
    eventually(lambda: site.run("member", "ok-to-stop", voters(site)[0]))
    assert voters(site) == [sid for sid in (1, 2, 3, 4) if sid != leader]


def test_a_partial_list_of_client_addresses_is_a_warning_and_a_finding(tmp_path):
    site = Site(tmp_path, 3, DYNAMIC).start()
    shell = ("cli", "--server", site.hosts(), *SUPER, "reconfig")
    full_lines = [f"{site.line(sid)};{server.address}" for sid, server in site.servers.items()]

    def assert_finding(is_expected):
        assert ("[partial-client-addresses]" in run_paddock("status", "--config", site.servers[1].config_path).stdout) == is_expected

    def assert_announced(server):
        assert "Curator" in run_paddock("config", server.config_path).stderr

    assert f"connect only to {site.servers[3].address}." in run_paddock(*shell, "-add", full_lines[2]).stderr
    eventually(lambda: assert_finding(True))
    assert "Curator" in site.run("member", "list").stderr
    eventually(lambda: assert_announced(site.servers[1]))
    assert not run_paddock(*shell, "-members", ",".join(full_lines)).stderr
    eventually(lambda: assert_finding(False))

    def start_observer(output):
        site.prepare(4, printed_json(output)["server_lines"]).launch()

    site.run("member", "add", f"{site.line(4)}:observer", "--json", *SUPER, meanwhile=start_observer)
    assert site.members()[4]["server_line"] == f"{site.line(4)}:observer;{site.servers[4].address}"
    site.run("member", "add", host(4), *SUPER)
    assert voters(site) == [1, 2, 3, 4]


@pytest.mark.long
def test_the_printed_steps_add_and_remove_a_server_without_reconfig(tmp_path):
    site = Site(tmp_path, 3).start()

    def restart_as_printed(plan):
        (printed,) = re.findall(r"^paddock (restart .*) --each ", "\n".join(plan["steps"]), re.MULTILINE)
        for sid, server in site.servers.items():
            if f"server.{sid}=" in "".join(plan["server_lines"]):
                set_lines(server, plan["server_lines"])
        site.run(*shlex.split(printed), "--each", EACH, each=stop_write_and_start)

    def stop_write_and_start(server):
        server.stop()
        # The server stays down until a write has succeeded, so the others must be a quorum.
        writer.wait_for_writes()
        server.launch()

    with Writer(list(site.servers.values())) as writer:
        plan = site.run("member", "add", host(4), "--json", code=1).json()
        site.prepare(plan["myid"], plan["server_lines"]).start()
        restart_as_printed(plan)
        assert voters(site) == [1, 2, 3, 4]
        (removed,) = site.with_mode("leader")
        plan = site.run("member", "remove", removed, "--json", code=1).json()
        assert "leadership" in plan["steps"][0]
        relaunch(site.servers[removed])
        site.start()
        restart_as_printed(plan)
        site.servers[removed].stop()
        assert voters(site) == [sid for sid in (1, 2, 3, 4) if sid != removed]
    writer.verify()


@pytest.mark.parametrize("sizes", [(3, 2), pytest.param((3, 2, 1, 2, 3), marks=pytest.mark.long)], ids=["shrink", "shrink-and-grow"])
def test_the_printed_steps_announce_an_interruption_if_there_are_too_few_voters(tmp_path, sizes):
    site = Site(tmp_path, sizes[0], {"paddock.drainTimeMs": "200"}).start()
    new_ids = itertools.count(sizes[0] + 1)

    def named_in(steps, verb):
        (step,) = [step for step in steps if step.startswith(f"{verb} these servers")]
        return [site.servers[int(sid)] for sid in re.findall(r"\d+", step)]

    for size in sizes[1:]:
        run_paddock("cli", "--server", site.hosts(), "create", f"/before-{len(site.servers)}-to-{size}")
        znodes = run_paddock("cli", "--server", site.hosts(), "ls", "/").stdout
        change = ("add", site.line(next(new_ids))) if size > len(site.servers) else ("remove", min(site.servers))
        plan = site.run("member", *change, "--json", code=1).json()
        steps = plan["steps"]
        assert "interrupts the service" in "".join(steps)
        for server in named_in(steps, "Stop"):
            server.stop()
        for server in named_in(steps, "Start"):
            set_lines(server, plan["server_lines"] if "myid" in plan else steps[0].splitlines()[1:])
            server.launch()
        if "myid" in plan:
            site.prepare(plan["myid"], plan["server_lines"])
        else:
            del site.servers[plan["id"]]
        site.start()
        assert voters(site) == list(site.servers)
        for server in site.servers.values():
            assert run_paddock("cli", "--server", server.address, "ls", "/").stdout == znodes
