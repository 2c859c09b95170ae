"""Growth from one server keeps the data and the sessions, whatever the order of starts and the number of attempts."""
import time

import pytest
from testkit import cluster, released, stage, wait_for

from .deployment import SECONDS, Deployment, findings

pytestmark = pytest.mark.long
FILE_BYTES_MAX = 500_000


@pytest.fixture(params=[True, False], ids=["standalone", "sole_voter"])
def site(request, tmp_path):
    with Deployment(tmp_path, voters=1) as site:
        site.fleet.declare(["A"], [], is_standalone=request.param)
        yield site


def list_three_members(site):
    site.kill(site.members)
    site.fleet.declare(list("ABC"), [], is_standalone=False)


def expect_growth(site, order, needs_all=False):
    for name in order:
        site.start([site.fleet[name]])
        # A majority serves before the last server starts, even if it is a majority of empty servers.
        if len(site.fleet.up) > 1 and not needs_all:
            site.await_service()
    site.expect(site.state, keeps_sessions=True)
    assert not any(findings(machine, "data-loss") for machine in site.members)


def fail_to_synchronize(site):
    """The old server accepts a new epoch, but the new servers cannot store its snapshot."""
    stage.need("prlimit")
    old, *new = site.members
    site.start([old])
    for machine in new:
        machine.prefix = ["prlimit", f"--fsize={FILE_BYTES_MAX}", "--core=0"]
        site.start([machine])
        machine.prefix = []
    wait_for(lambda: any(not machine.running() or "File too large" in machine.log_since_start() for machine in new), "a failure", SECONDS)
    assert not old.mode(), "the attempt has succeeded"
    site.kill(site.members)


@pytest.mark.parametrize("order", ["ABC", "BAC", "BCA"])
@pytest.mark.parametrize("past", ["new", "restored", "released"])
def test_growth_keeps_sessions_in_any_order_of_starts(site, order, past):
    old = site.fleet["A"]
    if past == "released":
        old.program = released.program()
    site.begin()
    if past == "restored":
        site.restore([old], site.back_up())
        site.start([old])
        site.expect(site.state, keeps_sessions=False)
    # A standalone server with an epoch above 0 may be a former member, so its new peers wait for all voters.
    needs_all = site.fleet.is_standalone and past == "restored" and order[-1] != "A"
    list_three_members(site)
    old.program = site.program
    expect_growth(site, order, needs_all)


@pytest.mark.parametrize("order", ["ABC", "CAB", "BCA"])
@pytest.mark.parametrize("between", ["nothing", "wipe", "run_alone"])
def test_growth_keeps_sessions_after_failed_attempts(site, order, between):
    fleet = site.fleet
    is_standalone = fleet.is_standalone
    site.begin()
    cluster.create(fleet["A"], cluster.values("large", 8, FILE_BYTES_MAX // 5))
    for _ in range(2):
        list_three_members(site)
        fail_to_synchronize(site)
        if between == "wipe":
            site.lose_disks(site.members[1:])
        elif between == "run_alone":
            fleet.aside = set("BC")
            fleet.declare(["A"], [], is_standalone)
            site.start([fleet["A"]])
            # The old server cannot know whether the new ones have synchronized, in which case they are a quorum.
            wait_for(lambda: "--accept-membership" in cluster.waiting_line(fleet["A"]), "the reason for the wait", SECONDS)
            site.repair(fleet["A"], "--accept-membership")
            site.expect(site.state, keeps_sessions=True)
    list_three_members(site)
    site.start(fleet[name] for name in order)
    site.expect(site.state, keeps_sessions=True)


def test_a_standalone_server_moves_into_an_ensemble_with_its_sessions(tmp_path):
    with Deployment(tmp_path, voters=1) as site:
        site.fleet.declare(["A"], [], is_standalone=True)
        site.begin()
        site.kill(site.members)
        backup = site.back_up(machine=site.members[0])
        list_three_members(site)
        site.restore(site.members[:1], backup._replace(options=("--keep-sessions",)))
        expect_growth(site, "ABC", needs_all=True)


def test_growth_keeps_sessions_if_all_servers_crash_repeatedly(site):
    site.begin()
    list_three_members(site)
    for step in range(12):
        site.start(site.members)
        time.sleep(step * 0.03)
        site.kill(site.members)
    site.start(site.members)
    site.expect(site.state, keeps_sessions=True)


def test_the_loss_of_both_new_disks_after_growth_ends_sessions(site):
    site.begin()
    list_three_members(site)
    expect_growth(site, "ABC")
    stale = site.state
    site.kill(site.members[:1])
    site.await_service()
    site.write()
    site.lose_disks(site.members[1:])
    site.start(site.members)
    site.expect(stale, keeps_sessions=False)
    site.expect_finding("data-loss", site.members)
