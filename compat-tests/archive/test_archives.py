"""The archive as an operator meets it: kills, retention, damage, an ensemble that goes back, and wrong settings."""
import itertools
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess

import pytest
from testkit import deps, stage, wait_for, zk
from testkit.object_stores import installs
from testkit.object_stores.seaweed import BUCKET, Seaweed

from .harness import PASSWORD, QUICKLY, SECONDS, Archiver, Writes, assert_exact, ensemble, milliseconds, moment, now_ms, standalone

RESTORES = int(os.environ.get("RESTORES") or 100)


@pytest.mark.slow
@pytest.mark.isolated(prepare=[installs.seaweed, deps.java_server])
@pytest.mark.parametrize(("kills", "restores"), [(2, 1), pytest.param(3 * max(1, RESTORES // 20), RESTORES, marks=pytest.mark.long)])
def test_restores_from_s3_after_kills_are_exact(tmp_path, kills, restores):
    """The third kill is that of the S3 server, whose start takes too long for `make gate`."""
    s3 = Seaweed(tmp_path / "s3")
    members = ensemble(tmp_path / "members")
    with members.client(1) as client:
        # More than a TLS connection takes before its handshake has ended.
        client.create("/large", random.randbytes(500_000))
    writer = Writes(members.servers.values())
    s3.make_bucket()
    options = (*QUICKLY, "--base-interval", "8s")
    archiver = Archiver(tmp_path, members.servers.values(), f"s3://{BUCKET}/a b/zk", *options, variables=s3.variables)
    archiver.start().wait_for_log("stored a base")

    def kill_archiver():
        archiver.kill()
        writer.wait_for_writes(5)
        archiver.start()

    def kill_leader():
        members.servers[members.leader()].restart(kill=True)

    for kill in itertools.islice(itertools.cycle([kill_archiver, kill_leader, s3.restart]), kills):
        writer.wait_for_writes(random.randint(10, 60))
        kill()
    live, ended_ms = writer.finish(), now_ms()
    archiver.wait_restorable(ended_ms)
    archiver.stop()
    members.stop()
    (line,) = archiver.lines()
    assert "verified" in archiver.run("archive", "verify", archiver.target)
    first_ms = milliseconds(line["from"]) + 999
    for number in range(restores):
        ms = random.randint(first_ms, ended_ms)
        # A time that names a second includes all of it.
        text, ms = (moment(ms), ms) if number % 2 else (moment(ms)[:-5] + "Z", ms // 1000 * 1000 + 999)
        assert_exact(archiver.restore("--to-time", text, kind="java"), live, ms)
    assert_exact(archiver.restore(), live, ended_ms)

    wrong = archiver.run(*archiver.arguments, code=1, AWS_SECRET_ACCESS_KEY=s3.secret[1:])
    assert "Check the access key" in wrong, wrong
    assert "Create the bucket" in archiver.run("archive", "list", "s3://no-such-bucket", code=1)
    assert "is not an archive" in archiver.run("restore", f"s3://{BUCKET}/typo", "--data-dir", tmp_path / "none", code=1)
    assert not any(secret in archiver.log() + wrong for secret in (s3.secret[1:], PASSWORD, "X-Amz"))
    print(f"       {restores} restores on ZooKeeper were exact; {kills} kills, {len(live) - 1} writes, {line['bases']} bases, no gap")


def test_two_archivers_keep_the_retention_and_corruption_is_found(tmp_path):
    server, target = standalone(tmp_path / "server"), tmp_path / "archive"
    writer = Writes([server])
    options = (*QUICKLY, "--base-interval", "1s", "--keep", "3s")
    first, second = (Archiver(tmp_path / name, [server], target, *options).start() for name in ("first", "second"))
    wait_for(lambda: "stored a base" in first.log() + second.log(), "a base of either archiver", SECONDS)
    began_ms = now_ms()
    wait_for(lambda: milliseconds(first.lines()[0]["from"] or moment(0)) > began_ms, "the removal of the first base", SECONDS)
    first.stop()
    second.stop()
    first = Archiver(tmp_path / "third", [server], target, *QUICKLY, "--keep", "1d", "--base-interval", "1s").start()
    first.wait_for_log("stored a base", 2)
    first.stop()
    first.arguments[-2] = "1d"
    first.start()
    writer.wait_for_writes(60)
    live, ended_ms = writer.finish(), now_ms()
    wait_for(lambda: now_ms() > ended_ms, "a later millisecond")
    with zk.Client(server.host, server.port) as client:
        client.delete(max(live))
    first.wait_restorable(now_ms())
    first.stop()
    assert len(first.lines()) == 1 and "verified" in first.run("archive", "verify", target)
    assert_exact(first.restore("--to-time", moment(ended_ms)), live, ended_ms)
    assert all(file.stat().st_mode & 0o077 == 0 for file in target.rglob("*"))
    for ms in (began_ms, now_ms() + 60_000):
        assert "line-000001 covers" in first.refusal("--to-time", moment(ms))
    assert "delete" in first.run("history", max(live), "--from", target)
    rollback = ("--path", "/w", "--to-time", moment(ended_ms), "--yes", "--save", tmp_path / "saved")
    first.run("restore", target, "--server", server.address, *rollback)
    with zk.Client(server.host, server.port) as client:
        assert client.get_data(max(live))[0] == live[max(live)].data

    *_, segment, _ = sorted(target.glob("*/log.*"))
    sound = segment.read_bytes()
    for content, finding in ((sound[:-1], "is corrupt"), (None, "is incomplete")):
        segment.write_bytes(content) if content else segment.unlink()
        said = first.refusal()
        assert finding in said and finding in first.run("archive", "verify", target, code=1), said
        last = said.split("--to-zxid ")[1].split(",")[0]
        assert set(first.restore("--to-zxid", last)) == {path for path, entry in live.items() if entry.stat.czxid <= int(last, 16)}


def test_a_rolled_back_ensemble_gets_a_new_timeline(tmp_path):
    """First to an older copy of its files, with which it gives out the same zxids again. Then it loses everything."""
    server = standalone(tmp_path / "server")
    writer = Writes([server])
    writer.wait_for_writes(5)
    writer.stop()
    server.stop()
    shutil.copytree(server.data_dir, tmp_path / "copy")
    archiver = Archiver(tmp_path, [server.start()], tmp_path / "archive", *QUICKLY).start()
    states = []
    for number, count in enumerate((20, 60)):
        writer = Writes([server], pause=0.002)
        writer.wait_for_writes(count)
        live = writer.finish()
        if number:
            # The member's copy is known, as that of a clone of its disk would be.
            assert "has diverged from the archive" in archiver.run(*archiver.arguments, code=1)
            archiver.arguments[1:1] = ["--take-over", "line-000001"]
            archiver.start()
        archiver.wait_for_log("stored a base", number + 1)
        states.append((live, now_ms() + 100))
        archiver.wait_restorable(states[-1][1])
        assert bool(archiver.metric("last_gap_timestamp_seconds")) == bool(number)
        archiver.stop()
        server.stop()
        server.remove_store()
        for file in server.data_dir.glob("version-2/[ls]*.*"):
            file.unlink()
        if not number:
            shutil.copytree(tmp_path / "copy", server.data_dir, dirs_exist_ok=True)
        else:
            shutil.rmtree(server.data_dir)
        server.start()
    archiver.arguments[2] = "line-000002"
    archiver.start().wait_for_log("stored a base", 3)
    archiver.stop()
    for live, ms in states:
        assert_exact(archiver.restore("--to-time", moment(ms)), live, ms)
    assert "lost its data" in archiver.refusal()
    assert "verified" in archiver.run("archive", "verify", archiver.target)


@pytest.mark.isolated
def test_wrong_settings_and_a_full_target_are_explained(tmp_path):
    server = standalone(tmp_path / "server")
    archiver = Archiver(tmp_path, [server], tmp_path / "archive", *QUICKLY)
    said = archiver.run(*archiver.arguments, code=1, PADDOCK_ADMIN_AUTHORIZATION="digest archiver:a-wrong-one")
    assert "PADDOCK_ADMIN_AUTHORIZATION" in said and "a-wrong-one" not in said, said
    assert "is not an archive, and already holds" in archiver.run(*archiver.arguments[:-1], server.data_dir, code=1)
    assert "set AWS_ENDPOINT_URL" in archiver.run(*archiver.arguments[:-1], "s3://bucket", code=2)
    assert "no base" in archiver.run("archive", "verify", archiver.target, code=1)

    stage.need("unshare")
    script = 'mount -t tmpfs -o size=1m none "$0" && exec "$@"'
    archiver.prefix = ["unshare", "--map-root-user", "--mount", "sh", "-c", script, str(archiver.target)]
    if subprocess.run([*archiver.prefix, "true"], check=False).returncode:
        raise stage.Missing("the right to mount a file system")
    writer = Writes([server])
    archiver.start().wait_for_log("stored a base")
    archiver.target = pathlib.Path(f"/proc/{archiver.process.pid}/root{archiver.target}")
    while "Free up disk space" not in archiver.log():
        subprocess.run(["sh", "-c", 'cat /dev/zero >>"$0" 2>/dev/null', archiver.target / ".filler"], check=False)
        writer.wait_for_writes(5)
    writer.wait_for_writes(20)
    assert archiver.metric('failures_total{task="write"}') > 0
    assert "verified" in archiver.run("archive", "verify", archiver.target)
    (archiver.target / ".filler").unlink()
    live, ended_ms = writer.finish(), now_ms()
    archiver.wait_restorable(ended_ms)
    assert_exact(archiver.restore(), live, ended_ms)
    assert not list(archiver.target.glob(".partial*"))[1:], "a failed write leaves nothing"


@pytest.mark.long
def test_a_lost_ensemble_is_restored(tmp_path):
    """By the steps of the manual. Before that a member freezes, and after it the archiver goes on and refuses another ensemble."""
    members = ensemble(tmp_path / "members")
    everyone = list(members.servers.values())
    archiver = Archiver(tmp_path, everyone, tmp_path / "archive", *QUICKLY).start()
    archiver.wait_for_log("stored a base")
    everyone[0].process.send_signal(signal.SIGSTOP)
    members.leader()
    writer = Writes(everyone[1:])
    writer.wait_for_writes(20)
    live, ended_ms = writer.finish(), now_ms()
    archiver.wait_restorable(ended_ms)
    archiver.stop()
    middle_ms = sorted(entry.stat.ctime for entry in live.values())[10]
    limit = ["--to-time", moment(middle_ms)]
    for server in everyone:
        server.kill()
        shutil.rmtree(server.data_dir / "version-2")
        server.remove_store()
        said = json.loads(archiver.run("restore", archiver.target, "--config", server.config_path, "--json", *limit))
        limit = ["--to-zxid", said["last_zxid"]]
    with members.start().client(1) as client:
        assert_exact(zk.dump(client, "/w"), live, middle_ms)
        assert client.set_data("/w", b"later").mzxid > live["/w"].stat.mzxid
    archiver.arguments[1:1] = ["--take-over", "line-000001"]
    archiver.start().wait_for_log("stored a base", 2)
    archiver.wait_restorable(now_ms())
    archiver.stop()
    assert len(archiver.lines()) == 2 and archiver.restore()["/w"].data == b"later"
    assert_exact(archiver.restore("--to-time", moment(ended_ms)), live, ended_ms)
    stranger = Archiver(tmp_path / "stranger", [standalone(tmp_path / "other")], archiver.target)
    assert "Give this ensemble another target" in stranger.run(*stranger.arguments, code=1)
    assert len(archiver.lines()) == 2
