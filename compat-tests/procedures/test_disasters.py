"""Follows docs/operating/disaster-recovery.md while a kazoo client keeps running and holds a lock.

After a procedure that may lose writes, the client must lose its session and reconnect by itself, fencing tokens must keep increasing, and
the discarded writes must stay on disk. After any other procedure, the client must keep its session and its lock.
"""
import contextlib
import json
import os
import pathlib
import random
import re
import shutil
import urllib.request

import pytest
from testkit import Server, disks, free_port, run_paddock, servers, stage, sync, wait_for, zk
from testkit.archiver import AS_ARCHIVER, feed_settings, feeds

from .holder import LockHolder

SECONDS = 60
COMMIT_LOG_COUNT = 500
CONSENT = ("--yes", "--accept-loss")
SETTINGS = {
    "tickTime": "500", "initLimit": "40", "syncLimit": "20", "maxSessionTimeout": "600000", "preAllocSize": "64", "skipACL": "yes",
    "paddock.drainTimeMs": "0", "snapshotSizeFactor": "-1", "admin.enableServer": "true", "admin.rateLimiterIntervalInMS": "0",
}


def start(*members):
    """Starts the servers in this order, so that empty servers hear of the data before they are a quorum."""
    for member in members:
        launch(member)
    for member in members:
        member.wait_serving(SECONDS)


def launch(member):
    before = member.log_text().count("joining the ensemble")
    member.launch()
    if re.search(r"^(server\.|dynamicConfigFile)", member.config_path.read_text(), re.MULTILINE):
        wait_for(lambda: member.log_text().count("joining the ensemble") > before, "the start of the server", SECONDS)


def kill(*members):
    for member in members:
        member.kill()


def wipe(*members):
    for member in members:
        shutil.rmtree(member.data_dir / "version-2")
        member.remove_store()


def status(member):
    return run_paddock("status", "--config", member.config_path).stdout


def findings(member):
    with contextlib.suppress(FileNotFoundError):
        return (member.data_dir / "paddock.findings").read_text()
    return ""


def has_on_disk(member, text):
    return any(text.encode() in path.read_bytes() for path in member.data_dir.rglob("log.*"))


class Site:
    """The servers, and the client that holds the lock."""

    def __init__(self, folder, is_dynamic, count=3, is_standalone=False):
        self.folder = folder
        self.is_dynamic = is_dynamic
        self.lines = {}
        self.members = [self.new_member() for _ in range(count)]
        self.list_members(self.members, [] if is_standalone else self.members)
        start(*self.members)
        self.batches = 0
        self.discarded = []
        self.holder = LockHolder(self.hosts())
        self.take_lock()

    def close(self):
        self.holder.end()

    def hosts(self):
        return ",".join(member.address for member in self.members)

    def new_member(self):
        sid = len(self.lines) + 1
        settings = SETTINGS | {"reconfigEnabled": str(self.is_dynamic).lower(), "admin.serverPort": free_port()}
        settings |= feed_settings()
        member = Server("paddock", self.folder / str(sid), settings)
        member.keeps_config = True
        member.data_dir.mkdir()
        (member.data_dir / "myid").write_text(str(sid))
        self.lines[member] = f"server.{sid}={member.host}:{free_port()}:{free_port()}:participant;{member.address}"
        return member

    def list_members(self, targets, members):
        for target in targets:
            target.settings["standaloneEnabled"] = "false" if len(members) == 1 else None
            target.config_path.write_text(target.config_text() + "".join(f"{self.lines[member]}\n" for member in members))

    def take_lock(self):
        self.holder.take_lock("/lock")
        self.write()

    def write(self, count=1):
        """Makes `count` writes, waits until the running servers have logged them, and returns a text that identifies the last one."""
        self.batches += 1
        path = f"/batch-{self.batches}-end"
        self.holder.retry(lambda: [reply.get(timeout=SECONDS) for reply in [self.holder.set_async("/lock", b"") for _ in range(count - 1)]])
        running = [member for member in self.members if member.running()]
        for member in running:
            member.wait_serving(SECONDS)
        self.holder.retry(self.holder.ensure_path, path)
        self.holder.note_token(self.holder.retry(self.holder.exists, path).czxid)
        wait_for(lambda: all(has_on_disk(member, path) for member in running), "the write in every log", SECONDS)
        return path

    def expect_lock_lost(self):
        with zk.Client(self.members[0].host, self.members[0].port) as newcomer:
            newcomer.set_data("/", b"")
            self.holder.note_token(newcomer.get_data("/")[1].mzxid)
        assert not self.holder.has_kept_session(), "a session continues although acknowledged writes may be lost"
        self.take_lock()

    def expect_lock_kept(self):
        self.write()
        assert self.holder.has_kept_session(), "a session has ended although no write was lost"

    def expect_finding(self, code):
        wait_for(lambda: any(f"[{code}]" in findings(member) for member in self.members), f"the finding {code}", SECONDS)

    def expect_discarded(self, path, keeper):
        assert not self.holder.retry(self.holder.exists, path)
        self.discarded.append((path, keeper))

    def back_up(self, *options):
        source = ("--config", self.members[0].config_path)
        return json.loads(run_paddock("backup", *source, "--json", *options, self.folder / "backups").stdout)

    def restore(self, backup, *options, members=None):
        for member in members or self.members:
            (member.data_dir / "version-2").rename(member.data_dir / f"version-2.before-{self.batches}")
            member.remove_store()
            run_paddock("restore", backup["path"], "--config", member.config_path, *options)
        start(*members or self.members)

    def verify(self):
        for path, keeper in self.discarded:
            assert has_on_disk(keeper, path), f"{keeper.folder} has deleted the discarded write {path}"
        for member in self.members:
            with zk.Client(member.host, member.port) as client:
                sync(client)
                listed = re.findall("^server.*", client.get_data("/zookeeper/config")[0].decode(), re.MULTILINE)
            assert set(listed) == {self.lines[other] for other in self.members}


def replace_one_disk(site):
    kill(*site.members)
    wipe(site.members[1])
    start(*site.members)
    site.expect_lock_kept()


def move_with_a_backup(site):
    """A follower may lack the last write, so the backup is the leader's."""
    site.members.sort(key=lambda member: "Mode: leader" not in status(member))
    kill(*site.members[1:])
    site.members[0].stop()
    site.restore(site.back_up("--accept-stale"), "--keep-sessions")
    site.expect_lock_kept()


def restore_offline(site):
    backup = site.back_up()
    later = site.write()
    kill(*site.members)
    site.restore(backup)
    site.expect_lock_lost()
    site.expect_discarded(later, site.members[0])


def restore_to_a_point_in_time(site):
    site.write()
    zxid = site.holder.token
    later = site.write()
    backup = site.back_up()
    kill(*site.members)
    site.restore(backup, "--to-zxid", hex(zxid))
    site.expect_lock_lost()
    site.expect_discarded(later, site.members[0])


def restore_one_member(site):
    backup = site.back_up()
    kill(site.members[0])
    site.write()
    site.restore(backup, members=site.members[:1])
    site.expect_lock_kept()
    site.expect_finding("restore-replaced")


def restore_online(site):
    backup = site.back_up()
    later = site.write()
    leader = next(member for member in site.members if "Mode: leader" in status(member))
    snapshot = pathlib.Path(backup["path"], "version-2", f"snapshot.{backup['last_zxid'].removeprefix('0x')}")
    url = f"http://{leader.host}:{leader.settings['admin.serverPort']}/commands/restore"
    request = urllib.request.Request(url, snapshot.read_bytes(), {"Authorization": "ip", "Content-Type": "application/octet-stream"})
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=SECONDS).close()
    site.members[0].wait_serving(SECONDS)
    site.expect_lock_lost()
    site.expect_discarded(later, leader)
    assert not any((member.data_dir / "paddock.repairs").exists() for member in site.members), "a restore is not corruption"


def write_without_first_member(site):
    """Returns a write from an epoch that the first member has never seen. Afterwards no server runs."""
    kill(*site.members)
    start(*site.members[1:])
    path = site.write(20)
    kill(*site.members)
    return path


def lose_two_disks(site):
    write_without_first_member(site)
    wipe(*site.members[1:])
    start(*site.members)
    site.expect_lock_lost()


def force_recovery(site):
    stale, wiped, absent = site.members
    later = write_without_first_member(site)
    wipe(wiped)
    run_paddock("repair", "--config", wiped.config_path, "--give-up", *CONSENT)
    start(stale, wiped)
    site.expect_lock_lost()
    # The second catch-up is a routine one, which deletes the files that the previous routine catch-up has replaced.
    for _ in range(2):
        kill(absent)
        site.write(COMMIT_LOG_COUNT + 50)
        start(absent)
    site.expect_lock_kept()
    site.expect_discarded(later, absent)


def lose_two_hosts(site):
    survivor, *lost = site.members
    later = write_without_first_member(site)
    run_paddock("repair", "--config", survivor.config_path, "--force-new-ensemble", *CONSENT)
    start(survivor)
    site.members = [survivor, site.new_member(), site.new_member()]
    site.holder.set_hosts(site.hosts())
    site.expect_lock_lost()
    if site.is_dynamic:
        for count, member in enumerate(site.members[1:], 2):
            site.list_members([member], site.members[:count])
            start(member)
            run_paddock("cli", "--server", survivor.address, "reconfig", "-add", site.lines[member])
    else:
        kill(survivor)
        site.list_members(site.members, site.members)
        start(*site.members)
    site.expect_lock_kept()

    # The lost hosts return first, and are serving when the recovered ensemble holds an election.
    kill(*site.members)
    start(*lost)
    start(*site.members)
    lost[0].kill()
    wait_for(lambda: "can form a second ensemble" in findings(survivor), "a finding about the lost host", SECONDS)
    kill(*lost)
    site.expect_lock_kept()
    site.expect_discarded(later, lost[1])


PROCEDURES = [
    replace_one_disk, move_with_a_backup, restore_offline, restore_to_a_point_in_time, restore_one_member, restore_online, lose_two_disks,
    force_recovery, lose_two_hosts,
]


def play(folder, is_dynamic, procedures, chance):
    with contextlib.closing(Site(folder, is_dynamic)) as site:
        for procedure in procedures:
            print(procedure.__name__)
            chance.shuffle(site.members)
            procedure(site)
            site.verify()


@pytest.mark.parametrize("is_dynamic", [False, pytest.param(True, marks=pytest.mark.slow)], ids=["static", "dynamic"])
def test_each_procedure_ends_sessions_exactly_if_it_may_lose_writes(tmp_path, is_dynamic):
    play(tmp_path, is_dynamic, PROCEDURES, random)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(int(os.environ.get("SEQUENCES", "20"))))
def test_random_sequences_of_disasters(tmp_path, seed):
    chance = random.Random(seed)
    play(tmp_path, seed % 2 == 1, chance.choices(PROCEDURES, k=4), chance)


def test_a_new_ensemble_needs_a_stopped_survivor_a_lost_quorum_and_consent(ensemble):
    survivor, second, third = ensemble.servers.values()
    with ensemble.client(1) as client:
        client.create("/data")
    wait_for(lambda: has_on_disk(survivor, "/data"), "the write in the log")
    command = ("repair", "--config", survivor.config_path, "--force-new-ensemble")
    assert "paddock.lock" in run_paddock(*command, *CONSENT, code=1).stderr
    kill(survivor, second)
    files = [survivor.config_path, survivor.data_dir / "version-2/acceptedEpoch"]
    before = [path.read_text() for path in files]
    assert "are a quorum (servers 1, 3)" in run_paddock(*command, *CONSENT, code=1).stderr
    kill(third)
    assert "LOST: any write after transaction 0x" in run_paddock(*command, "--yes", code=1).stdout
    assert [path.read_text() for path in files] == before
    assert "Keep servers 2, 3 off" in run_paddock(*command, *CONSENT).stdout
    assert (survivor.data_dir / "repair-1/zoo.cfg").read_text() == before[0]


def test_a_new_ensemble_is_refused_while_a_member_that_only_the_log_names_completes_a_quorum(tmp_path):
    with contextlib.closing(Site(tmp_path, is_dynamic=True)) as site:
        survivor, second, third = original = site.members
        added = site.new_member()
        site.list_members([added], [*original, added])
        start(added)
        site.holder.retry(site.holder.reconfig, site.lines[added], "3", None)
        kill(third)
        site.write()
        kill(survivor, second)
        site.list_members([survivor], original)
        command = ("repair", "--config", survivor.config_path, "--force-new-ensemble", *CONSENT)
        assert "are a quorum (servers 1, 4)" in run_paddock(*command, code=1).stderr
        kill(added)
        assert "Keep servers 2, 3, 4 off" in run_paddock(*command).stdout


def test_the_lock_command_ends_its_program_and_its_successor_gets_a_higher_token(tmp_path):
    with contextlib.closing(Site(tmp_path, is_dynamic=False)) as site:
        lock = ["lock", "--server", site.hosts(), "--session-timeout", "600s", "/job", "--", "sh", "-c"]
        first = servers.launch([stage.paddock_binary(), *lock, "echo $PADDOCK_TOKEN > token; sleep 600"], tmp_path, tmp_path / "lock.log")
        token = wait_for((tmp_path / "token").read_text, "the lock", SECONDS, errors=(FileNotFoundError,))
        site.write()
        replace_one_disk(site)
        assert first.poll() is None
        lose_two_disks(site)
        assert first.wait(SECONDS) == 76
        assert int(run_paddock(*lock, "echo $PADDOCK_TOKEN").stdout) > site.holder.token > int(token)


def test_the_archiver_keeps_discarded_writes_and_starts_a_new_timeline(tmp_path):
    def archive():
        command = [stage.paddock_binary(), "archive", "--admin-server", feeds(site.members), "--interval", "200ms", tmp_path / "archive"]
        servers.launch(command, tmp_path, tmp_path / "archiver.log", env=AS_ARCHIVER)

    def restored(zxid):
        target = tmp_path / "restored"
        shutil.rmtree(target, ignore_errors=True)
        command = ("restore", tmp_path / "archive", "--to-zxid", hex(zxid), "--data-dir", target)
        wait_for(lambda: run_paddock(*command), "the write in the archive", SECONDS, 0.5, errors=(AssertionError,))
        return next(target.glob("version-2/snapshot.*")).read_text(errors="replace")

    def await_bases(count):
        wait_for(lambda: (tmp_path / "archiver.log").read_text().count("stored a base") >= count, "a base", SECONDS)

    with contextlib.closing(Site(tmp_path, is_dynamic=False)) as site:
        archive()
        await_bases(1)
        kill(site.members[0])
        discarded = site.write()
        discarded_zxid = site.holder.token
        assert discarded in restored(discarded_zxid)
        kill(*site.members)
        wipe(*site.members[1:])
        start(*site.members)
        site.expect_lock_lost()
        await_bases(2)
        later = site.write()
        tree = restored(site.holder.token)
        assert later in tree and discarded not in tree
        assert discarded in restored(discarded_zxid)


@pytest.mark.parametrize("is_member", [False, True], ids=["standalone", "sole_voter"])
@pytest.mark.parametrize("is_repaired", [False, True], ids=["salvaged", "repaired"])
def test_a_single_server_with_a_shortened_log_ends_its_sessions_once(tmp_path, is_member, is_repaired):
    with contextlib.closing(Site(tmp_path, is_dynamic=False, count=1, is_standalone=not is_member)) as site:
        server = site.members[0]
        first = site.write()
        last = site.write(20)
        server.stop()
        log = disks.newest_log(server)
        offset = log.read_bytes().find(first.encode())
        if is_repaired:
            disks.overwrite(log, offset, b"\xff" * 200)
            run_paddock("repair", "--config", server.config_path, *CONSENT)
        else:
            os.truncate(log, offset)
        server.start()
        site.expect_lock_lost()
        site.expect_finding("data-loss")
        assert has_on_disk(server, last) == is_repaired
        server.restart(kill=True)
        site.expect_lock_kept()


def test_a_standalone_server_restored_from_an_ensemble_lists_no_members_and_grows_with_its_sessions(tmp_path):
    with contextlib.closing(Site(tmp_path, is_dynamic=False)) as site:
        site.members[1].kill()
        wipe(site.members[1])
        start(site.members[1])
        # The snapshot that this member has received lists the members.
        site.members.insert(0, site.members.pop(1))
        backup = site.back_up()
        kill(*site.members)
        del site.members[1:]
        site.list_members(site.members, [])
        site.restore(backup)
        site.expect_lock_lost()
        assert not site.holder.get("/zookeeper/config")[0]
        kill(*site.members)
        site.members += [site.new_member(), site.new_member()]
        site.list_members(site.members, site.members)
        launch(site.members[0])
        kill(site.members[0])
        start(*site.members)
        site.expect_lock_kept()
        site.verify()


def test_the_config_znode_shows_an_edited_dynamic_file(tmp_path):
    with contextlib.closing(Site(tmp_path, is_dynamic=True)) as site:
        run_paddock("cli", "--server", site.hosts(), "reconfig", "-add", site.lines[site.members[0]])
        site.write()
        for member in site.members:
            member.stop()
        site.members.pop()
        for member in site.members:
            dynamic_file = pathlib.Path(re.search("dynamicConfigFile=(.*)", member.config_path.read_text())[1])
            dynamic_file.write_text("\n".join(site.lines[other] for other in site.members))
        start(*site.members)
        site.verify()


def test_a_restored_standalone_server_ends_its_sessions(server, client, tmp_path):
    client.create("/lock", flags=zk.EPHEMERAL)
    run_paddock("backup", "--config", server.config_path, tmp_path / "backups")
    restored = Server("paddock", tmp_path / "restored")
    run_paddock("restore", tmp_path / "backups", "--data-dir", restored.data_dir)
    restored.start()

    def is_expired():
        # The server closes the connection until it has committed the end of the session.
        with pytest.raises((zk.Expired, zk.Closed)) as refusal:
            zk.Client(restored.host, restored.port, session=client.session)
        return refusal.type is zk.Expired

    with zk.Client(restored.host, restored.port) as successor:
        assert "lock" in successor.children("/"), "the holder may rely on its lock until it reconnects"
        wait_for(is_expired, "the expiry")
        successor.create("/lock", flags=zk.EPHEMERAL)
