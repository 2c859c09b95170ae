"""Backups in a bucket, which is a mock here so that requests can fail at will. `test_clouds.py` uses real servers."""
import json
import os
import random
import shutil
import signal
import threading
import time

import pytest
from testkit import Server, servers, stage, wait_for, zk
from testkit.object_stores.mock import Bucket, error

from .harness import QUICKLY, SECONDS, Archiver, now_ms, standalone

pytestmark = pytest.mark.isolated
TARGET = "s3://bucket/zk"


class Site:
    """A server, a bucket, and commands whose temporary files stay in `scratch`."""

    def __init__(self, folder):
        self.server, self.bucket, self.scratch = standalone(folder / "server"), Bucket(), folder / "scratch"
        self.scratch.mkdir()
        self.tools = Archiver(folder, [self.server], TARGET, *QUICKLY, variables={**self.bucket.variables, "TMPDIR": str(self.scratch)})
        self.run = self.tools.run
        self.create("/w")

    def create(self, path, data=b""):
        with zk.Client(self.server.host, self.server.port) as client:
            client.create(path, data)

    def command(self, *options):
        return ["backup", "--config", str(self.server.config_path), *options, TARGET]

    def back_up(self, *options):
        return json.loads(self.run(*self.command("--json", *options)))

    def listed(self):
        return json.loads(self.run("backup", "list", "--json", TARGET))

    def paths(self):
        return [backup["path"] for backup in self.listed()["backups"]]

    def restored_znodes(self, source, *options):
        folder = self.tools.folder / "restored"
        result = json.loads(self.run("restore", source, "--json", "--data-dir", folder, *options))
        assert not (folder / "version-2").stat().st_mode & 0o077
        shutil.rmtree(folder)
        return result["znodes"]


@pytest.fixture
def site(tmp_path):
    site = Site(tmp_path)
    yield site
    wait_for(lambda: not list(site.scratch.iterdir()), "the removal of all temporary files", SECONDS)


def test_backups_in_a_bucket_are_kept_verified_and_restored(site):
    assert "holds no backup" in site.run("backup", "verify", TARGET, code=1)
    made = []
    for number in range(3):
        site.create(f"/w/{number}")
        made.append(site.back_up("--keep", "2"))
    values = {f"/w/large{number}": random.randbytes(1_000_000) for number in range(9)}
    for path, value in values.items():
        site.create(path, value)
    made.append(site.back_up("--keep", "2"))
    paths = [backup["path"] for backup in made]
    assert [backup["removed"] for backup in made] == [[], [], paths[:1], paths[1:2]]
    assert site.paths() == paths[2:] and not site.bucket.names(paths[0])
    assert max(map(len, site.bucket.objects.values())) < 9_000_000, "a large file is stored in parts"
    assert json.loads(site.run("backup", "verify", "--json", "--max-age", "1h", TARGET))["verified"]
    time.sleep(1)  # A backup is dated in whole seconds.
    assert "--max-age" in json.loads(site.run("backup", "verify", "--json", "--max-age", "0", TARGET, code=1))["error"]

    restored = Server("paddock", site.tools.folder / "drill", {"preAllocSize": "64"})
    site.run("restore", TARGET, "--data-dir", restored.data_dir)
    with restored, zk.Client(restored.host, restored.port) as client:
        assert all(client.get_data(path)[0] == value for path, value in values.items())
    assert site.restored_znodes(paths[2]) == made[2]["znodes"]
    assert site.restored_znodes(TARGET, "--to-zxid", made[0]["last_zxid"]) == made[0]["znodes"]
    site.run("restore", paths[2], "--server", f"{site.server.host}:{site.server.port}", "--path", "/w", "--into", "/old")
    with zk.Client(site.server.host, site.server.port) as client:
        assert sorted(client.children("/old")) == ["0", "1", "2"]

    # Each part is intact by itself, so only the manifest's checksum reveals this.
    first, second = (name for name in site.bucket.names(paths[3]) if f"snapshot.{made[3]['last_zxid'][2:]}." in name)
    objects = site.bucket.objects
    objects[first], objects[second] = objects[second], objects[first]
    assert "checksum mismatch" in site.run("backup", "verify", TARGET, code=1)
    del objects[second]
    assert "is missing" in site.tools.refusal()
    assert "verified" in site.run("backup", "verify", paths[2])


def test_an_interrupted_upload_is_no_backup(site):
    good = site.back_up()
    site.create("/w/later")
    has_parts, is_killed = threading.Event(), threading.Event()

    def stall(method, name):
        if method == "PUT" and name.endswith("backup.json"):
            has_parts.set()
            is_killed.wait(SECONDS)
            return error(500, "InternalError")
        return None

    site.bucket.intercept = stall
    job = servers.launch([stage.paddock_binary(), *site.command("--keep", "1")], site.tools.folder, site.tools.folder / "job.log",
                         env=site.tools.variables)
    assert has_parts.wait(SECONDS)
    os.kill(job.pid, signal.SIGKILL)
    job.wait()
    unfinished, = site.listed()["unfinished"]
    assert site.paths() == [good["path"]] and site.restored_znodes(TARGET) == good["znodes"]
    assert "verified" in site.run("backup", "verify", TARGET)

    before = dict(site.bucket.objects)
    for answer, reason in ((error(403, "AccessDenied"), "403"), ((200, {"ETag": '"1"'}, b""), "does not list the objects")):
        site.bucket.intercept = lambda method, name, answer=answer: method == "PUT" and "snapshot" in name and answer
        assert reason in site.run(*site.command("--keep", "1"), code=1)
        assert site.bucket.objects == before

    site.bucket.intercept = lambda *_: None
    site.bucket.objects["zk/backup-2020-01-01T00-00-00Z-0badc0de/parts/log.1.000000.gz"] = b"abandoned"
    newest = site.back_up("--keep", "1")["path"]
    assert site.paths() == [newest] and site.listed()["unfinished"] == [unfinished], "a recent upload may still be running"


def test_a_bucket_keeps_the_last_backup_before_a_wipe(site):
    site.create("/w/precious")
    before = site.back_up("--keep", "1")["path"]
    site.server.stop()
    shutil.rmtree(site.server.data_dir / "version-2")
    site.server.start()
    for number in range(4):
        site.create(f"/new{number}")
        newest = site.back_up("--keep", "1")["path"]
        assert site.paths() == [before, newest]


def test_simultaneous_backups_are_no_lost_writes(site):
    is_waiting, may_read = threading.Event(), threading.Event()

    def stall(_method, name):
        if not name and not is_waiting.is_set():
            listing = site.bucket.listing({})
            is_waiting.set()
            may_read.wait(SECONDS)
            return listing
        return None

    # The job that starts first reads the server last.
    site.bucket.intercept = stall
    job = servers.launch([stage.paddock_binary(), *site.command("--keep", "1")], site.tools.folder, site.tools.folder / "job.log",
                         env=site.tools.variables)
    assert is_waiting.wait(SECONDS)
    behind = site.back_up("--keep", "1")
    site.create("/w/later")
    may_read.set()
    assert job.wait(SECONDS) == 0
    first, second = site.listed()["backups"]
    assert first["path"] == behind["path"] and first["sequence"] > second["sequence"]
    assert site.restored_znodes(TARGET) == behind["znodes"] + 1
    site.create("/w/latest")
    newest = site.back_up("--keep", "1")["path"]
    assert site.paths() == [newest]


def test_a_local_backup_that_was_copied_into_the_bucket_is_usable(site):
    local = json.loads(site.run("backup", "--json", "--config", site.server.config_path, folder := site.tools.folder / "local"))
    site.bucket.objects |= {f"zk/{file.relative_to(folder)}": file.read_bytes() for file in folder.rglob("*") if file.is_file()}
    assert site.restored_znodes(TARGET) == local["znodes"]
    removed, = site.back_up("--keep", "1")["removed"]
    assert not site.bucket.names(removed)


def test_backups_and_an_archive_share_a_prefix(site):
    site.back_up()
    site.create("/w/archived")
    site.tools.start().wait_restorable(now_ms())
    site.tools.stop()
    archived = site.restored_znodes(TARGET)
    site.bucket.objects["zk/backup-notes/parts/readme"] = b"not ours"
    others = {name: content for name, content in site.bucket.objects.items() if not name.startswith("zk/backup-2")}
    site.create("/w/later")
    newest = site.back_up("--keep", "1")
    assert site.paths() == [newest["path"]] and others.items() <= site.bucket.objects.items()
    assert "verified" in site.run("archive", "verify", TARGET)
    said = site.tools.refusal()
    assert newest["path"] in said
    assert site.restored_znodes(TARGET, "--to-zxid", said.split("--to-zxid ")[1].split()[0]) == archived
    assert site.restored_znodes(newest["path"]) == archived + 1
