"""Retention and restores in a directory that has backups of several sources, or of one source that is backed up in several ways."""
import json
import pathlib
import shutil
import subprocess
import time

import pytest
from testkit import HOST, Ensemble, Server, Writer, admin_settings, released_debug, run_paddock, stage, sync, url, zk

KINDS = ("paddock", pytest.param("java", marks=pytest.mark.slow))
SECONDS = 120
# ZooKeeper otherwise allows one snapshot in five minutes.
NO_RATE_LIMIT = {"admin.rateLimiterIntervalInMS": "0"}


def back_up(directory: pathlib.Path, *options: object, code: int = 0) -> pathlib.Path:
    return pathlib.Path(json.loads(run_paddock("backup", directory, "--json", *options, code=code).stdout)["path"])


def backups(directory: pathlib.Path) -> set[pathlib.Path]:
    return set(directory.glob("backup-*"))


def chosen(directory: pathlib.Path) -> pathlib.Path:
    """The backup that a restore of the directory takes."""
    target = directory.with_name("restored")
    shutil.rmtree(target, ignore_errors=True)
    return pathlib.Path(json.loads(run_paddock("restore", directory, "--json", "--data-dir", target).stdout)["backup"])


def write(server: Server, count: int = 3) -> None:
    with zk.Client(server.host, server.port) as client:
        for _ in range(count):
            client.create("/write-", flags=zk.SEQUENTIAL)


def ensemble_of(kind: str, folder: pathlib.Path, count: int = 3) -> Ensemble:
    members = Ensemble(kind, folder, count)
    for server in members.servers.values():
        server.settings |= admin_settings() | NO_RATE_LIMIT
    return members


@pytest.mark.parametrize("kind", KINDS)
def test_all_methods_and_members_of_a_busy_ensemble_are_one_source(tmp_path, kind):
    directory = tmp_path / "backups"
    members = ensemble_of(kind, tmp_path / "members").start()
    first, second, third = members.servers.values()
    addresses = {f"{HOST}:{port}" for port, _ in members.ports.values()}
    sources = [
        ("--config", first.config_path), ("--server", second.address), ("--admin-server", url(third)),
        ("--quorum", ",".join(addresses)), ("--data-dir", second.data_dir), ("--admin-server", url(first)), ("--config", third.config_path),
    ]
    taken = []
    with Writer(members.servers.values()):
        for source in sources:
            write(first)
            taken.append(back_up(directory, *source, "--keep", 2))
            assert backups(directory) == set(taken[-2:]), source
            # The snapshot of a new member may not list the members yet.
            if source[0] != "--data-dir":
                assert set(json.loads((taken[-1] / "backup.json").read_text())["origin"]["members"]) == addresses, source
    assert chosen(directory) == taken[-1]


def test_two_ensembles_on_one_host_are_two_sources(tmp_path):
    directory = tmp_path / "backups"
    servers = [ensemble_of("paddock", tmp_path / name, 2).start().servers[1] for name in ("one", "two")]
    taken = []
    for server in servers * 3:
        write(server)
        taken.append(back_up(directory, "--server", server.address, "--keep", 2))
    assert backups(directory) == set(taken[2:])
    refusal = run_paddock("restore", directory, "--data-dir", tmp_path / "restored", code=1).stderr
    assert all(f"{newest}: the ensemble" in refusal for newest in taken[4:]), refusal
    assert chosen(taken[4]) == taken[4]


@pytest.mark.parametrize("kind", KINDS)
def test_the_last_backup_before_a_wipe_is_kept(tmp_path, kind):
    directory = tmp_path / "backups"
    members = Ensemble(kind, tmp_path / "members", 2).start()
    server = members.servers[1]
    write(server)
    good = back_up(directory, "--server", server.address, "--keep", 2)
    members.stop()
    for member in members.servers.values():
        shutil.rmtree(member.data_dir / "version-2")
        member.remove_store()
    members.start()
    later = []
    for _ in range(3):
        write(server, 20)
        later.append(back_up(directory, "--server", server.address, "--keep", 2))
    assert backups(directory) == {good, *later[1:]}


@pytest.mark.parametrize("kind", KINDS)
def test_the_backup_of_a_stopped_member_displaces_no_other(tmp_path, kind):
    directory = tmp_path / "backups"
    members = Ensemble(kind, tmp_path / "members").start()
    leader = members.servers[members.leader()]
    stopped = members.servers[members.followers()[0]]
    write(stopped)
    stopped.stop()
    write(leader)
    complete = back_up(directory, "--config", leader.config_path, "--keep", 1)
    stale = [back_up(directory, "--config", stopped.config_path, "--keep", 1, code=3) for _ in range(2)]
    assert backups(directory) == {complete, *stale}
    assert chosen(directory) == complete
    accepted = back_up(directory, "--config", stopped.config_path, "--keep", 1, "--accept-stale")
    time.sleep(1)  # A backup is dated in whole seconds.
    assert f"{complete}, was taken at" in run_paddock("backup", "verify", directory, "--max-age", 0, code=1).stderr
    assert backups(directory) == {complete, accepted}
    stopped.start()
    assert {back_up(directory, "--config", stopped.config_path, "--keep", 1)} == backups(directory)


@pytest.mark.parametrize("kind", KINDS)
def test_a_standalone_server_stays_one_source_under_other_host_names_and_as_an_ensemble(tmp_path, kind):
    directory = tmp_path / "backups"
    members = ensemble_of(kind, tmp_path / "members", 2)
    server = members.servers[1]
    as_member = server.settings
    server.settings = {key: value for key, value in as_member.items() if not key.startswith("server.")}
    server.start()
    for run in range(3):
        write(server)
        command = [stage.paddock_binary(), "backup", directory, "--data-dir", server.data_dir, "--history", "0", "--keep", "1"]
        container = ["unshare", "--map-root-user", "--uts", "sh", "-c", f'hostname job-{run} && exec "$@"', "job", *command]
        subprocess.run(container, check=True, timeout=SECONDS)
        (backup,) = backups(directory)
        assert json.loads((backup / "backup.json").read_text())["origin"]["host"] == f"job-{run}"
    backup = back_up(directory, "--admin-server", url(server), "--keep", 1)
    assert backups(directory) == {backup}
    assert json.loads((backup / "backup.json").read_text())["origin"]["directory"] == str(server.data_dir)
    server.stop()
    server.settings = as_member
    members.start()
    with members.client(2) as client:
        sync(client)
    # ZooKeeper keeps the standalone server's empty /zookeeper/config, so --server would find no quorum address.
    quorum = ",".join(f"{HOST}:{port}" for port, _ in members.ports.values())
    assert {back_up(directory, "--quorum", quorum, "--keep", 1)} == backups(directory)


def test_this_version_and_the_last_release_share_a_directory(tmp_path, server):
    directory = tmp_path / "backups"

    def run_released(*words: object) -> dict[str, str]:
        return json.loads(subprocess.check_output([released_debug.program(), *map(str, words), "--json"], timeout=SECONDS))

    for _ in range(2):
        write(server)
        old = pathlib.Path(run_released("backup", directory, "--config", server.config_path, "--keep", 2)["path"])
        assert chosen(directory) == old
        write(server)
        new = back_up(directory, "--config", server.config_path, "--keep", 2)
        assert backups(directory) == {old, new}
    assert run_released("restore", directory, "--data-dir", tmp_path / "by-release")["backup"] == str(new)
