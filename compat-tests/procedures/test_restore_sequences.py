"""Which data an ensemble serves after a complete or partial restore, also with ZooKeeper and the last release."""
import contextlib
import re
import shutil
import socket
import time

import pytest
from testkit import cluster, released, wait_for

from .deployment import SECONDS, Deployment, Source, findings

pytestmark = pytest.mark.long


@pytest.fixture(params=["memory", "disk"])
def site(request, tmp_path):
    with Deployment(tmp_path, store=request.param) as site:
        site.begin()
        yield site


def outdated_backup(site):
    backup = site.back_up()
    site.write()
    return backup


@pytest.mark.parametrize("late", range(3))
def test_any_majority_of_restored_members_serves_even_after_a_leader_crash(site, late):
    backup = outdated_backup(site)
    site.restore(site.members, backup._replace(options=("--rollback",)))
    site.start(machine for machine in site.members if machine is not site.members[late])
    site.await_service()
    site.kill([wait_for(site.leader, "a leader", SECONDS)])
    site.start([site.members[late]])
    site.expect(backup.state, keeps_sessions=False)
    site.start(site.members)
    site.expect(site.state, keeps_sessions=True)
    assert not any("[restore-replaced]" in machine.log_text() or findings(machine, "restore-replaced") for machine in site.members)


@pytest.mark.parametrize("third", ["running", "first", "late"])
def test_a_restored_majority_wins_and_the_third_member_keeps_its_files(site, third):
    backup = outdated_backup(site)
    before = site.state
    *majority, forgotten = site.members
    site.restore(majority, backup._replace(options=("--rollback",)))
    if third != "running":
        site.kill([forgotten])
    if third == "late":
        site.start(majority)
        site.await_service()
    site.start([forgotten, *majority])
    site.expect(backup.state, keeps_sessions=False, may_diverge=[forgotten])
    site.expect_finding("data-loss", [forgotten], before)


def seed(site, count):
    """Two disks fail, and `count` of the new disks get the last backup. Returns that backup and the intact member."""
    backup = outdated_backup(site)
    intact, *failed = site.members
    site.lose_disks(failed)
    site.restore(failed[:count], backup)
    return backup, intact, failed


def await_vote_of(silent, restored):
    advice = f"waits for a vote from member {silent.sid},"
    wait_for(lambda: all(advice in cluster.waiting_line(machine) for machine in restored), "the reason for the wait", SECONDS)


def printed_options(machine):
    return tuple(re.search("`(--to-zxid .*?)`", cluster.waiting_line(machine))[1].split())


@pytest.mark.parametrize("choice", ["keep", "keep_while_absent", "rollback", "restore_all", "never_returns"])
def test_two_seeded_members_wait_beside_a_running_intact_member(site, choice):
    backup, intact, seeded = seed(site, 2)
    before = site.state
    site.start(seeded)
    site.await_newer_writes(seeded)
    site.kill(site.members)
    site.start(seeded)
    cluster.expect_no_service(*seeded, seconds=6)
    await_vote_of(intact, seeded)
    if choice == "never_returns":
        site.restore(seeded, backup._replace(options=("--rollback",)))
        site.start(seeded)
        site.expect(backup.state, keeps_sessions=False)
        return
    if choice == "keep_while_absent":
        site.repair(seeded[0], "--give-up")
        cluster.expect_no_service(*seeded, seconds=10)
        site.start([intact])
        site.expect(before, keeps_sessions=False)
        return
    site.start([intact])
    waiting = site.await_newer_writes(seeded)
    if choice == "keep":
        cluster.give_up(waiting)
        site.expect(before, keeps_sessions=False)
        site.expect_finding("restore-replaced", seeded, backup.state)
        return
    site.restore(*((seeded, backup._replace(options=("--rollback",))) if choice == "rollback" else ([intact], backup)))
    site.start(site.members)
    site.expect(backup.state, keeps_sessions=False, may_diverge=[intact])


@pytest.mark.parametrize("choice", ["keep", "restore_all"])
def test_a_repeated_restore_waits_for_an_intact_member_that_has_stopped_since(site, choice):
    backup, intact, seeded = seed(site, 2)
    before = site.state
    site.start(seeded)
    site.await_newer_writes(seeded)
    site.kill(site.members)
    site.restore(seeded, backup)
    site.start(seeded)
    await_vote_of(intact, seeded)
    if choice == "restore_all":
        site.restore([intact], backup)
    site.start([intact])
    if choice == "keep":
        cluster.give_up(site.await_newer_writes(seeded))
    site.expect(before if choice == "keep" else backup.state, keeps_sessions=False)


def test_seeded_members_wait_for_a_second_intact_member_when_the_first_is_lost(tmp_path):
    with Deployment(tmp_path, voters=5) as site:
        site.begin()
        backup = outdated_backup(site)
        site.expect(site.state, keeps_sessions=True)
        before = site.state
        *seeded, lost, kept = site.members
        site.restore(seeded, backup)
        site.kill(site.members)
        site.lose_disks([lost])
        site.start([*seeded, lost])
        await_vote_of(kept, seeded)
        site.start([kept])
        cluster.give_up(site.await_newer_writes(seeded))
        site.expect(before, keeps_sessions=False)


@pytest.mark.parametrize("port", ["closed", "proxy"])
@pytest.mark.parametrize("choice", ["keep", "rollback"])
def test_two_seeded_members_wait_for_a_stopped_member(site, port, choice):
    backup, intact, seeded = seed(site, 2)
    before = site.state
    site.kill([intact])
    with socket.create_server(("127.0.0.1", intact.ports[1]), backlog=1000) if port == "proxy" else contextlib.nullcontext():
        site.start(seeded)
        cluster.expect_no_service(*seeded, seconds=8)
        await_vote_of(intact, seeded)
        if choice == "rollback":
            site.restore(seeded, backup._replace(options=printed_options(seeded[0])))
            site.start(seeded)
            site.await_service()
        else:
            site.repair(seeded[0], "--give-up")
            cluster.expect_no_service(*seeded, seconds=6)
    if choice == "keep":
        site.start([intact])
    site.expect(before if choice == "keep" else backup.state, keeps_sessions=False)


@pytest.mark.parametrize("intact_is", ["running", "later", "gone"])
def test_a_seeded_and_an_empty_member_keep_the_writes_of_an_intact_member(site, intact_is):
    backup, intact, failed = seed(site, 1)
    if intact_is != "running":
        site.kill([intact])
    site.start(failed)
    if intact_is != "running":
        cluster.expect_no_service(*failed)
    if intact_is == "gone":
        site.repair(failed[1], "--give-up")
        cluster.expect_no_service(*failed, seconds=6)
        await_vote_of(intact, failed[:1])
        site.restore(failed, backup._replace(options=printed_options(failed[0])))
        site.start(failed)
    else:
        site.start([intact])
    site.expect(backup.state if intact_is == "gone" else site.state, keeps_sessions=False)


def test_an_ensemble_returns_to_quarantined_files(site):
    """The procedure of docs/operating/self-repair.md."""
    backup = outdated_backup(site)
    before = site.state
    *majority, third = site.members
    site.restore(majority, backup._replace(options=("--rollback",)))
    site.start(majority)
    site.expect(backup.state, keeps_sessions=False, may_diverge=[third])
    shutil.copytree(third.data_dir / "version-2.damaged", site.folder / "old" / "version-2")
    site.succeed("backup", "--data-dir", site.folder / "old", site.folder / "old-backups")
    site.restore(site.members, Source(site.folder / "old-backups", (), before))
    site.start(site.members)
    site.expect(before, keeps_sessions=False)


def test_members_that_are_restored_and_started_in_turn_report_no_replaced_restore(site):
    backup = outdated_backup(site)
    site.kill(site.members)
    for count, machine in enumerate(site.members, 1):
        site.restore([machine], backup._replace(options=("--rollback",)))
        site.start([machine])
        if count > 1:
            site.await_service()
    site.expect(backup.state, keeps_sessions=False)
    assert not any(machine.data_dir.joinpath("version-2", "paddock.restore-replaced").exists() for machine in site.members)


@pytest.mark.parametrize("is_foreign", [False, True], ids=["own", "foreign"])
@pytest.mark.parametrize("is_restarted", [False, True], ids=["serving", "restarted"])
def test_an_intact_majority_keeps_its_data_and_sessions_while_each_member_is_restored_in_turn(site, is_foreign, is_restarted):
    backup = site.foreign_backup() if is_foreign else outdated_backup(site)
    for machine in site.members:
        site.kill(site.members if is_restarted else [])
        site.restore([machine], backup)
        site.start([machine, *site.members])
        site.expect(site.state, keeps_sessions=True)
        site.expect_finding("restore-replaced", [machine], backup.state)


@pytest.mark.parametrize("gives_up", [False, True], ids=["third", "give_up"])
def test_a_restored_and_an_intact_member_wait(site, gives_up):
    backup = outdated_backup(site)
    intact, absent, restored = site.members
    site.kill(site.members)
    site.restore([restored], backup)
    site.start([restored, intact])
    site.await_newer_writes([restored])
    cluster.expect_no_service(restored, intact, seconds=6)
    if gives_up:
        cluster.give_up(restored)
    else:
        site.start([absent])
    site.expect(site.state, keeps_sessions=not gives_up)
    site.expect_finding("restore-replaced", [restored], backup.state)


def test_an_intact_member_wins_against_an_empty_member_and_a_newer_backup(site):
    intact, empty, restored = site.members
    stale = site.state
    site.kill([intact])
    site.await_service()
    site.write()
    backup = site.back_up()
    site.lose_disks([empty, restored])
    site.restore([restored], backup)
    site.start([restored, empty])
    cluster.expect_no_service(restored, empty)
    site.start([intact])
    site.expect(stale, keeps_sessions=False)
    site.expect_finding("restore-replaced", [restored], backup.state)
    site.expect_finding("data-loss", site.members)


@pytest.mark.parametrize("is_late", [False, True], ids=["first", "late"])
def test_one_restored_member_wins_against_empty_members_once_all_run(site, is_late):
    backup = outdated_backup(site)
    restored, *empty = site.members
    site.lose_disks(site.members)
    site.restore([restored], backup)
    if is_late:
        site.start(empty)
        site.await_service()
    else:
        site.start([restored, empty[0]])
        cluster.expect_no_service(restored, empty[0])
    site.start(site.members)
    site.expect(backup.state, keeps_sessions=False)


@pytest.mark.parametrize("count", [1, 2, 3])
def test_members_restored_with_their_sessions_keep_them_once_every_voter_has_answered(site, count):
    leader = wait_for(site.leader, "a leader", SECONDS)
    site.kill([machine for machine in site.members if machine is not leader])
    site.kill([leader])
    backup = site.back_up("--accept-stale", machine=leader)
    site.restore(site.members[:count], backup._replace(options=("--keep-sessions",)))
    site.start(site.members[:2])
    await_vote_of(site.members[2], site.members[:min(count, 2)])
    site.start(site.members)
    site.expect(site.state, keeps_sessions=True)


def restore_with_release(site, members, backup):
    site.kill(members)
    site.program = released.program()
    for machine in members:
        site.move_aside(machine)
        site.succeed("restore", backup.path, "--config", machine.config_path)
    site.program = site.fleet.programs["this"]


@pytest.mark.parametrize("count", [1, 2, 3])
def test_a_restore_works_if_the_last_release_has_restored_some_members(site, count):
    backup = outdated_backup(site)
    restore_with_release(site, site.members[:count], backup)
    site.restore(site.members[count:], backup)
    site.start(site.members)
    site.expect(backup.state, keeps_sessions=False)


def test_an_intact_majority_keeps_its_sessions_if_the_last_release_has_restored_one_member(site):
    restore_with_release(site, site.members[:1], outdated_backup(site))
    site.start(site.members)
    site.expect(site.state, keeps_sessions=True)


def begin_mixed(site, program, older):
    if program == "released":
        site.fleet.programs[program] = released.program()
    for name in older:
        site.fleet.use_program(site.fleet[name], program)
    site.begin()


@pytest.mark.parametrize("program", ["released", "zookeeper"])
@pytest.mark.parametrize("older", ["A", "C", "AB", "BC", "ABC"])
def test_a_restored_mixed_ensemble_serves_and_keeps_later_writes_through_an_upgrade(tmp_path, program, older):
    with Deployment(tmp_path) as site:
        begin_mixed(site, program, older)
        backup = outdated_backup(site)
        site.restore(site.members, backup)
        site.start(site.members)
        # A ZooKeeper leader does not end sessions.
        site.expect(backup.state, keeps_sessions=None if program == "zookeeper" else False)
        # The older program leaves the record of the restore in place. That record must not cost the upgraded member its vote.
        upgraded = site.fleet[older[0]]
        lagging = next(machine for machine in site.members if machine is not upgraded)
        site.kill([lagging])
        site.await_service()
        site.write()
        site.kill(site.members)
        for machine in site.members:
            site.fleet.use_program(machine, "this")
        site.start([lagging, upgraded])
        site.expect(site.state, keeps_sessions=True)


def test_a_restored_member_follows_an_intact_majority_of_the_last_release(tmp_path):
    with Deployment(tmp_path) as site:
        begin_mixed(site, "released", "AB")
        backup = site.foreign_backup()
        restored = site.fleet["C"]
        site.restore([restored], backup)
        site.start([restored])
        site.expect(site.state, keeps_sessions=True)
        site.expect_finding("restore-replaced", [restored], backup.state)


def test_two_forced_survivors_and_a_new_server_serve_one_history_and_keep_the_other(tmp_path):
    with Deployment(tmp_path, voters=5) as site:
        site.begin()
        site.kill(site.members)
        fleet = site.fleet
        shared = site.state
        states = {}
        for name in "AB":
            site.repair(fleet[name], "--force-new-ensemble")
            fleet.aside = set(fleet.machines)
            fleet.declare([name], [], is_standalone=False)
            site.start([fleet[name]])
            # The survivors cannot know each other's zxids.
            site.zxid = 0
            site.expect(shared, keeps_sessions=False)
            site.write(fleet[name].sid)
            states[fleet[name]] = site.state
            site.kill(site.members)
        fleet.aside = set()
        fleet.declare(list("ABF"), [], is_standalone=False)
        site.start(states)
        time.sleep(cluster.QUIET_SECONDS)
        site.start(site.members)

        def has_advice():
            lines = [line for machine in states for line in findings(machine, "no-quorum")]
            return any("has diverged" in line and "empty its data directories" in line for line in lines)

        # The survivors elect a leader by themselves only if the clock gave them different epochs.
        wait_for(lambda: site.leader() or has_advice(), "a leader, or a finding with the remedy", SECONDS)
        if leader := site.leader():
            (loser,) = (machine for machine, state in states.items() if state != site.served(leader))
        else:
            loser = fleet["A"]
            site.kill([loser])
            site.move_aside(loser)
            site.start([loser])
        del states[loser]
        site.expect(*states.values(), keeps_sessions=None, may_diverge=[loser])
