"""`paddock restart` and `paddock member ok-to-stop` when something goes wrong. The tests share three voters and an observer."""
import json
import signal

import pytest
from testkit import run_paddock

from .operator_site import Site, relaunch

OBSERVER = 4


@pytest.fixture(scope="module")
def shared_site(tmp_path_factory):
    return Site(tmp_path_factory.mktemp("site"), 4, {"paddock.drainTimeMs": "200"}, observers=(OBSERVER,)).start()


@pytest.fixture
def site(shared_site):
    # Restarting here keeps the servers in the module's care, whatever the test has stopped.
    yield shared_site
    shared_site.start()


def test_an_alias_of_a_member_is_replaced_by_its_own_address(site):
    members = site.members("--server", f"localhost:{site.client_port}")
    assert ",".join(member["client_address"] for member in members.values()) == site.hosts()


def test_a_dry_run_prints_the_order_and_restarts_nothing(site):
    finished = site.restart(relaunch, "--dry-run", "--json", "--config", site.servers[2].config_path)
    assert [member["role"] for member in finished.json()["order"]] == ["observer", "follower", "follower", "leader"]
    assert finished.turns == []


def test_a_command_that_does_nothing_is_a_failure(site):
    finished = site.restart(lambda _: None, "--timeout", "1s", "--json", code=1)
    assert finished.turns == [(OBSERVER, "observer")]
    assert "has not stopped" in json.loads(finished.stderr.splitlines()[-1])["error"]
    assert finished.json() == {"restarted": [], "unconfirmed": OBSERVER, "not_restarted": [1, 2, 3]}


def test_a_failed_command_stops_the_restart(site):
    finished = site.restart(lambda _: 7, code=1)
    assert len(finished.turns) == 1
    assert "exit status: 7" in finished.stderr


def test_a_member_that_does_not_return_stops_the_restart(site):
    first = site.with_mode("follower")[0]
    finished = site.restart(lambda server: server.stop(), "--skip", OBSERVER, "--timeout", "2s", code=1)
    assert finished.turns == [(first, "follower")]
    assert f"server {first} has not returned" in finished.stderr
    assert f"possibly down: server {first}" in finished.stdout


def test_a_member_that_is_already_down_blocks_the_others_until_it_has_returned(site):
    other, down = site.with_mode("follower")
    (leader,) = site.with_mode("leader")
    site.servers[down].stop()
    for sid, code in {other: 1, leader: 1, down: 0, OBSERVER: 0}.items():
        assert site.run("member", "ok-to-stop", sid, "--json", code=code).json()["is_ok_to_stop"] == (code == 0)
    refused = site.restart(relaunch, "--skip", f"{down},{OBSERVER}", "--timeout", "1s", "--yes", code=1)
    assert refused.turns == []
    assert f"server {down} ({site.servers[down].address}) does not answer" in refused.stderr
    before = site.pids()
    finished = site.restart(relaunch)
    assert finished.turns[:2] == [(OBSERVER, "observer"), (down, "unreachable")]
    assert finished.turns[-1][1] == "leader"
    assert not before.items() & site.pids().items()


def test_ctrl_c_starts_no_further_member_and_reports_the_state(site):
    first, _ = site.with_mode("follower")

    def interrupt_the_second(server):
        relaunch(server)
        if server is site.servers[first]:
            site.press_ctrl_c()

    finished = site.restart(interrupt_the_second, code=-signal.SIGINT)
    assert [sid for sid, _ in finished.turns] == [OBSERVER, first]
    assert f"Restarted: server {OBSERVER}\nNot confirmed, and possibly down: server {first}\n" in finished.stdout
    assert f"--skip {OBSERVER}\n" in finished.stdout


def test_a_protected_root_needs_no_credentials(tmp_path):
    site = Site(tmp_path, 3, {"paddock.drainTimeMs": "200"}).start()
    run_paddock("cli", "--server", site.hosts(), "--auth", "digest:root:password", "setAcl", "/", "auth::cdrwa")
    assert len(site.restart(relaunch, "--timeout", "60s").turns) == 3


def test_two_voters_need_consent(tmp_path):
    site = Site(tmp_path, 2, {"paddock.drainTimeMs": "200"}).start()
    site.run("member", "ok-to-stop", 1, code=1)
    refused = site.restart(relaunch, code=1)
    assert refused.turns == []
    assert "--yes" in refused.stderr
    assert len(site.restart(relaunch, "--yes").turns) == 2
