"""`paddock undo` creates what a deletion has removed, and changes nothing else."""
import contextlib
import json
import os
import pathlib
import pty
import random
import select
import subprocess
import threading
import time

import pytest
from testkit import same, servers, stage, wait_for, zk
from testkit.profile_clients import admin_url
from testkit.testbed import STEP_SECONDS

from . import scene
from .scene import AUTH, FEED, PRIVATE, READABLE, SECONDS, connect, paddock, patient, run, send_all, tree, undo_commands

UNDOS = int(os.environ.get("UNDOS", "100"))
ACLS = (zk.OPEN, PRIVATE, READABLE)
NO_NODE, NODE_EXISTS = -101, -110


@pytest.mark.profiles
def test_every_source_undoes_only_the_deletion(tmp_path, start):
    testbed = start(FEED)
    server = testbed.server
    application, shell = connect(server), connect(server)
    for path in ("/kafka", "/kafka/epoch", "/shop", "/shop/id", "/shop/again", "/shop/ü ?#%'", "/test"):
        application.create(path, b"1")
    application.create("/shop/locks", None, PRIVATE, zk.CONTAINER, zk.CREATE_CONTAINER)
    application.create("/shop/locks/held-", flags=zk.EPHEMERAL_SEQUENTIAL)
    archive = [stage.paddock_binary(), "archive", "--admin-server", admin_url(server), "--interval", "200ms", tmp_path / "archive"]
    servers.launch(archive, tmp_path, tmp_path / "archive.log", env=scene.environment())

    def is_archived(*words: object) -> bool:
        command = [stage.paddock_binary(), *patient(words), "--server", testbed.address, "--dry-run", *AUTH]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, timeout=STEP_SECONDS, check=False).returncode == 0

    wait_for(lambda: is_archived("restore", "archive", "--path", "/test"), "a base in the archive", SECONDS, pause=0.5)
    shell.delete("/test")
    shell.delete("/shop/again")
    application.set_data("/shop/id", b"written meanwhile")
    application.set_acl("/shop/id", READABLE)
    before = tree(application, "/shop")
    for path in reversed(zk.dump(shell, "/shop")):
        shell.delete(path)
    application.set_data("/kafka/epoch", b"2")
    run(testbed, "backup", "--data-dir", server.data_dir, "backups")
    shop, test = undo_commands(run(testbed, "history", "/", "--config", server.config_path))
    assert (shop[1], test[1]) == ("/shop", "/test")
    assert scene.get(server, "/v1/history/shop")[1]["deletions"][0]["undo"] == f"paddock {' '.join(shop)}"
    application.create("/shop", b"1")
    application.create("/shop/again", b"new")
    wait_for(lambda: is_archived(*shop[:4], "--from", "archive"), "the deletion in the archive", SECONDS, pause=0.5)
    for source in (server.data_dir, "backups", "archive", admin_url(server)):
        [command] = undo_commands(run(testbed, "history", "/shop", "--from", source).replace("HOSTS", testbed.address))
        done = json.loads(run(testbed, *command, *AUTH, "--dry-run", "--json", says="1 ephemeral znodes are left out"))
        assert done["created"] == ["/shop/id", "/shop/locks", "/shop/ü ?#%'"]
        assert (done["left"]["same"], done["left"]["other"]) == (["/shop"], ["/shop/again"])
    for words, code, says in [
        ([*shop, "--dry-run"], 3, "with --auth"),
        (["history", "/id", *shop[4:]], 0, "`paddock history /`"),
        (["undo", "/kafka", *shop[2:]], 1, "has removed nothing at or below /kafka"),
        ([*shop[:3], "0x7000000000..0x7000000001", *shop[4:]], 1, scene.log_start(testbed)),
        ([*shop[:3], "0x9..0x1", *shop[4:]], 2, "not a deletion"),
    ]:
        run(testbed, *words, code=code, says=says)
    testbed.expect_tls(*shop[:4], "--config", server.config_path, *AUTH)
    assert application.children("/shop") == ["again"]
    run(testbed, *shop, *AUTH, says="leave   /shop/again: it exists again, with other data")
    found = tree(application, "/shop")
    same((found.pop("/again")[0], found), (b"new", before))
    assert (application.get_data("/kafka/epoch")[0], application.children("/")) == (b"2", ["kafka", "shop", "zookeeper"])
    run(testbed, *shop, *AUTH, says="nothing to do")


@pytest.mark.parametrize("count", [pytest.param(20, marks=pytest.mark.profiles), pytest.param(100_000, marks=pytest.mark.long)])
def test_an_undo_continues_despite_another_client_and_after_a_kill(start, count):
    testbed = start()
    server = testbed.server
    client = connect(server)
    paths = ["/app", *(f"/app/n{number:06}" for number in range(count))]
    send_all(client, ((zk.CREATE, zk.create_body(path, b"old")) for path in paths))
    before = tree(client, "/app")
    seconds = SECONDS if count > 2000 else STEP_SECONDS
    run(testbed, "cli", "--server", testbed.address, "deleteall", "/app", seconds=seconds)
    [words] = undo_commands(run(testbed, "history", "/", "--config", server.config_path, seconds=seconds))
    command = [stage.paddock_binary(), *patient(words)]
    if count > 2000:
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL) as killed:
            wait_for(lambda: "app" in client.children("/"), "the first step", SECONDS)
            killed.kill()
        assert len(client.children("/app")) < count - 1, "the undo was done before the kill"
    keyboard, terminal = pty.openpty()
    with subprocess.Popen(command, stdin=terminal, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as undo:
        assert select.select([undo.stderr], [], [], seconds)[0], "no question came"
        with contextlib.suppress(zk.Refused):
            client.create("/app", b"old")
        client.create(paths[-1], b"new", READABLE)
        os.write(keyboard, b"y\n")
        said = b"".join(undo.communicate(timeout=seconds)).decode()
    assert undo.returncode == 0 and f"{paths[-1]}: another client has just created it" in said, said
    assert f"{paths[-1]} was recreated and has lost its ACL" in said, said
    client.set_acl(paths[-1], zk.OPEN)
    last = paths[-1].removeprefix("/app")
    same(tree(client, "/app"), before | {last: (b"new", *before[last][1:])})


class Application(threading.Thread):
    """Writes below its home, and remembers the last acknowledged data and ACL of each znode that it has not deleted itself."""

    def __init__(self, server: servers.Server, home: str, seed: float) -> None:
        super().__init__(daemon=True)
        self.client, self.random, self.ends = connect(server), random.Random(seed), threading.Event()
        self.client.create(home)
        self.znodes = {home: (b"", zk.OPEN)}
        self.is_done = False
        for _ in range(self.random.randrange(10, 80)):
            self.step()

    def step(self) -> None:
        path, data, acl = self.random.choice(sorted(self.znodes)), self.random.randbytes(8), self.random.choice(ACLS)
        child, choice = f"{path}/{self.random.choice('abcd')}", self.random.randrange(10)
        try:
            if choice < 3:
                self.client.set_data(path, data)
                self.znodes[path] = (data, self.znodes[path][1])
            elif choice < 4:
                self.client.set_acl(path, acl)
                self.znodes[path] = (self.znodes[path][0], acl)
            elif choice < 9:
                self.znodes[self.client.create(child, data, acl)] = (data, acl)
            else:
                job = self.client.create(f"{path}/job-{data.hex()}x", data, acl)
                self.znodes[job] = (data, acl)
                self.client.delete(job)
                del self.znodes[job]
        except zk.Refused as refused:
            if refused.code not in (NO_NODE, NODE_EXISTS):
                raise

    def run(self) -> None:
        while not self.ends.wait(0.003):
            self.step()
        self.is_done = True


def accident(folder: pathlib.Path, server: servers.Server, paths: list[str], chance: random.Random) -> None:
    """Deletes some subtrees, wholly or in part: by `deleteall`, by one session, or by a session for each few znodes."""
    for root in chance.sample([path for path in paths if path.count("/") <= 2], chance.randint(1, 2)):
        doomed = sorted((path for path in paths if f"{path}/".startswith(f"{root}/")), key=lambda path: -path.count("/"))
        if (way := chance.randrange(3)) == 0:
            command = [str(stage.paddock_binary()), "cli", "--server", server.address, *AUTH, "deleteall", root, "-b", "2"]
            subprocess.run(command, cwd=folder, capture_output=True, timeout=SECONDS, check=False)
            continue
        del doomed[chance.choice([len(doomed), chance.randint(1, len(doomed))]):]
        size = len(doomed) if way == 1 else chance.randint(1, 4)
        for start in range(0, len(doomed), size):
            with connect(server) as client:
                for path in doomed[start:start + size]:
                    with contextlib.suppress(zk.Refused):
                        client.delete(path)
                    time.sleep(0.002)


def one_random_undo(folder: pathlib.Path, server: servers.Server, seed: int) -> int:
    """Returns the number of znodes that came back."""
    chance = random.Random(seed)
    applications = {home: Application(server, home, chance.random()) for home in (f"/{name}{seed}" for name in ("kafka", "shop", "pay"))}
    paths = sorted(path for application in list(applications.values())[1:] for path in application.znodes)
    client = connect(server)
    began = client.call(zk.SYNC, zk.buffer("/")).zxid
    for application in applications.values():
        application.start()
    accident(folder, server, paths, chance)
    for application in applications.values():
        application.ends.set()
        application.join(SECONDS)
        assert application.is_done, "an application has failed"
    before = zk.dump(client)
    shown = paddock(folder, "history", "/", "--config", server.config_path, "-n", 1000)
    for words in undo_commands(shown):
        if int(words[3].partition("..")[0], 16) > began:
            paddock(folder, *words, *AUTH)
    after = zk.dump(client)
    for home, application in applications.items():
        found = {path: (entry.data, tuple(entry.acl)) for path, entry in after.items() if f"{path}/".startswith(f"{home}/")}
        same(found, application.znodes)
        application.client.close()
    same({path: (after[path].stat.mzxid, after[path].stat.aversion) for path in before},
         {path: (entry.stat.mzxid, entry.stat.aversion) for path, entry in before.items()})
    client.close()
    return len(after) - len(before)


@pytest.mark.long
@pytest.mark.parametrize(("store", "seeds"), [("memory", range(UNDOS)), ("disk", range(UNDOS, 2 * UNDOS))], ids=["memory", "disk"])
def test_random_deletions_are_undone_exactly(tmp_path, store, seeds):
    settings = {"paddock.store": store, "autopurge.purgeInterval": "500ms", "paddock.historyAge": "30s", "preAllocSize": "64"}
    server = servers.Server("paddock", tmp_path / "server", {**scene.PATIENT, **settings, "snapCount": "60" if store == "memory" else None})
    server.program = stage.disk_store_binary() if store == "disk" else None
    znodes = 0
    for seed in seeds:
        # A start begins a new log file, also with a disk store.
        if seed % 3 == 0 or not server.running():
            server.stop()
            server.start()
        try:
            znodes += one_random_undo(tmp_path, server, seed)
        except AssertionError as error:
            raise AssertionError(f"seed {seed}: {error}") from error
    purged = server.log_text().count("purged path=")
    print(f"{len(seeds)} undos brought back {znodes} znodes, while {purged} files were purged")
    assert znodes > len(seeds)
