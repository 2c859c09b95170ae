"""The change feed."""
import base64
import collections
import concurrent.futures
import json
import os
import random
import subprocess
import threading
import time

import pytest
from testkit import digest, same, servers, stage, wait_for, zk
from testkit.profile_clients import admin_url

from . import scene
from .scene import DEPLOY, FEED, PRIVATE, READABLE, SECONDS, SUPER, connect, get, paddock, run, send_all

WRITES = int(os.environ.get("WRITES", "1000000"))
LETTERS = {"c": 4, "d": 8, "r": 1, "w": 2, "a": 16}


@pytest.mark.profiles
def test_the_feed_requires_an_administrator(start):
    testbed = start(FEED | {"paddock.admin.identities": f"digest:{digest('ops:word')}"})
    server = testbed.server
    client = connect(server)
    callers = [None, "ip", "digest made:up", "digest super:wrong", f"digest {DEPLOY}", "digest ops:word", f"digest {SUPER}"]
    for acl in (zk.OPEN, (*PRIVATE, *zk.OPEN), READABLE):
        client.set_acl("/", acl)
        for target in ("/v1/changes/", "/v1/changes/?format=log&after=x", "/v1/history/a", "/v1/past/", "/page/history?path=/a"):
            statuses = [get(server, target, caller)[0] for caller in callers]
            assert [200 if status == 400 else status for status in statuses] == [401, 403, 403, 403, 403, 200, 200]
    run(testbed, "changes", "--admin-server", admin_url(server), login="made:up", code=1, says="PADDOCK_ADMIN_AUTHORIZATION")
    run(testbed, "changes", "--admin-server", f"{servers.HOST}:{servers.free_port()}", code=1, says="refused")
    queries = ("after=-1", "afer=1", "after=1&after=2", "after=1&since=0", "limit=0", "since=%00", "timeout=1e9")
    for query in ("/a/", "/a?format=log", *(f"/?{query}" for query in queries)):
        assert get(server, f"/v1/changes{query}")[1]["error"] == "BAD_REQUEST"


@pytest.mark.profiles
def test_a_feed_request_waits_for_changes_and_skips_none(start):
    testbed = start({**FEED, "snapCount": "10"})
    server = testbed.server
    client = connect(server)
    start = get(server, "/v1/changes/app")[1]["next"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(get, server, f"/v1/changes/app?after={start}&timeout={SECONDS}")
        client.create("/apple")
        client.create("/app", None)
        [txn] = waiting.result()[1]["txns"]
    assert txn["changes"] == [{"op": "create", "path": "/app", "data": None, "acl": ["world:anyone:cdrwa"]}]
    words = ("changes", "/app", "--admin-server", admin_url(server), "--no-follow")
    testbed.expect_tls(*words)
    assert len(run(testbed, *words, "--since", "1 hour ago").splitlines()) == 1
    wait_for(lambda: client.set_data("/apple", b"") and len(list(server.data_dir.glob("version-2/snapshot.*"))) > 5, "snapshots", SECONDS)
    run(testbed, "purge", "--count", 3, server.data_dir)
    status, gone = get(server, f"/v1/changes/app?after={start}")
    assert status == 410
    status, page = get(server, f"/v1/changes/app?after={gone['oldest']}")
    assert (status, page["txns"], page["next"]) == (200, [], page["applied"])
    assert get(server, f"/v1/changes/app?after={int(gone['oldest'], 16) - 1}")[0] == 410
    assert get(server, "/v1/changes/app?after=0x7000000001")[0] == 409
    run(testbed, *words, "--after", start, code=3, says=gone["oldest"])
    run(testbed, *words, "--since", "1 hour ago", code=3, says=gone["oldest"])
    run(testbed, "restore", "--config", server.config_path, "--path", "/app", "--to-zxid", start, code=1, says="oldest snapshot")


class Mirror:
    """A tree that knows nothing but the lines of `paddock changes`."""

    def __init__(self, folder, members, preferred):
        self.folder = folder
        self.urls = [admin_url(server) for server in members.servers.values()]
        self.preferred = admin_url(preferred)
        self.znodes, self.position, self.changes = {}, 0, 0
        self.start()

    def start(self):
        random.shuffle(self.urls)
        self.urls.sort(key=lambda url: url != self.preferred)
        command = [stage.paddock_binary(), "changes", "/t", "--admin-server", ",".join(self.urls)]
        command += ["--after", hex(self.position), "--progress"]
        self.process = servers.launch(command, self.folder, self.folder / "changes.log", stdout=subprocess.PIPE, env=scene.environment())
        self.thread = threading.Thread(target=self.read, daemon=True)
        self.thread.start()

    def restart(self):
        assert self.process.poll() is None, (self.folder / "changes.log").read_text()
        self.process.kill()
        self.process.wait()
        self.thread.join()
        self.start()

    def read(self):
        for txn in (json.loads(line) for line in self.process.stdout if line.endswith(b"\n")):
            zxid = int(txn.get("zxid") or txn["next"], 16)
            assert zxid > self.position, txn
            for change in txn.get("changes", ()):
                self.apply(change, txn)
            self.position = zxid

    def apply(self, change, txn):
        """Each change must fit the one before it, so that none is missing even if a later one hides that."""
        path, operation, zxid = change["path"], change["op"], int(txn["zxid"], 16)
        self.changes += 1
        if operation == "delete":
            del self.znodes[path]
            return
        if operation == "create":
            assert path not in self.znodes, txn
            owner = int(txn["session"], 16) if "ephemeral" in change else 0
            self.znodes[path] = {"czxid": zxid, "version": 0, "aversion": 0, "ephemeralOwner": owner}
        znode = self.znodes[path]
        for key in {"version", "aversion"} & change.keys():
            znode[key] += 1
            assert znode[key] == change[key], txn
        if operation != "setAcl":
            data = base64.b64decode(change["base64"]) if "base64" in change else None if change["data"] is None else change["data"].encode()
            znode.update(data=data, mzxid=zxid, mtime=txn["time"])
        if "acl" in change:
            entries = [(entry.split(":", 1)[0], *entry.split(":", 1)[1].rsplit(":", 1)) for entry in change["acl"]]
            znode["acl"] = [(sum(map(LETTERS.get, letters)), scheme, name) for scheme, name, letters in entries]

    def catch_up(self, zxid):
        wait_for(lambda: self.position >= zxid or not self.thread.is_alive(), "the end of the feed", SECONDS)
        assert self.thread.is_alive(), (self.folder / "changes.log").read_text()


def random_write(may_nest=True):
    path = f"/t/{random.randrange(20)}/{random.randrange(100)}"
    data, acl = random.choice([None, b"", b"text \xc3\xa4\n", random.randbytes(40)]), random.choice([zk.OPEN, PRIVATE, READABLE])
    kind = random.randrange(20)
    if kind < 2 and may_nest:
        return zk.MULTI, zk.multi_body([random_write(False) for _ in range(2)])
    if kind < 4 and may_nest:
        return zk.SET_ACL, zk.set_acl_body(path, acl)
    if kind < 6:
        return zk.DELETE, zk.delete_body(path)
    if kind < 10:
        return zk.CREATE, zk.create_body(path, data, acl, random.choice([zk.PERSISTENT] * 9 + [zk.EPHEMERAL]))
    return zk.SET_DATA, zk.set_data_body(path, data)


def write_through(server, count, fault):
    """Sends random writes, with a fault while some are in flight. Returns the number that succeeded."""
    # The feed must also report sessions that expire, and a reply may have to wait for an election.
    client = connect(server, timeout_ms=10000, seconds=SECONDS)
    done = 0
    try:
        for start in range(0, count, 500):
            for _ in range(500):
                client.submit(*random_write())
            if start == count // 1000 * 500:
                fault()
            replies = [client.receive() for _ in range(500)]
            done += sum(reply.error == 0 and reply.body.raw[:4] != b"\xff" * 4 for reply in replies)
        client.close()
    except (OSError, zk.Closed, zk.Refused):
        client.abandon()
    return done


@pytest.mark.parametrize(("writes", "round_writes"), [
    pytest.param(3000, 1000, marks=pytest.mark.profiles),
    pytest.param(WRITES, 20000, marks=pytest.mark.long),
])
def test_the_feed_alone_rebuilds_the_tree_despite_faults(tmp_path, start, writes, round_writes):
    testbed = start({**FEED, "snapCount": str(2 * round_writes), "minSessionTimeout": "1000"}, needs_ensemble=True)
    members = testbed.ensemble
    with connect(testbed.server) as client:
        send_all(client, ((zk.CREATE, zk.create_body(path)) for path in ["/t", *(f"/t/{number}" for number in range(20))]))
    mirror = Mirror(tmp_path, members, testbed.server)
    done = 0
    counts = collections.Counter()
    began = time.monotonic()
    faults = {
        "kills of the leader": lambda: members.servers[members.leader()].kill(),
        "restarts of the reader": mirror.restart,
        "kills of a follower": lambda: members.servers[random.choice(members.followers())].kill(),
        "purges": lambda: [paddock(tmp_path, "purge", "--count", 3, server.data_dir) for server in members.servers.values()],
        "stops of the leader": lambda: members.servers[members.leader()].stop(),
    }

    def newest():
        with connect(members.servers[members.leader()]) as client:
            return client.set_data("/t", b"").mzxid

    while done < writes or len(counts) < len(faults):
        name = list(faults)[counts.total() % len(faults)]
        done += write_through(random.choice(list(members.servers.values())), round_writes, faults[name])
        counts[name] += 1
        for server in members.servers.values():
            if not server.running():
                server.launch()
        members.wait_all_serving(SECONDS)
        mirror.catch_up(newest())
    client = connect(members.servers[members.leader()])
    # Sessions that a kill has left behind still expire.
    for path, entry in [item for item in list(mirror.znodes.items()) if item[1]["ephemeralOwner"]]:
        client.submit(zk.DELETE, zk.delete_body(path))
        assert client.receive().error in (0, zk.NO_NODE), entry
    client.create("/t/mine", flags=zk.EPHEMERAL)
    mirror.catch_up(client.set_data("/t", b"end").mzxid)
    fields = ("czxid", "mzxid", "mtime", "version", "aversion", "ephemeralOwner")
    same(mirror.znodes, {path: {"data": entry.data, "acl": list(entry.acl), **{name: getattr(entry.stat, name) for name in fields}}
                         for path, entry in zk.dump(client, "/t").items()})
    print(f"{len(mirror.znodes)} znodes are equal after {done} successful writes, {mirror.changes} changes and "
          f"{', '.join(f'{count} {name}' for name, count in counts.items())}, in {time.monotonic() - began:.0f} s")
