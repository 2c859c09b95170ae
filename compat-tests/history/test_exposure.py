"""No command exposes a protected value on the way to its result, even if it is killed after any of its writes."""
import concurrent.futures
import contextlib
import itertools
import json
import socket
import subprocess
import threading

import pytest
from testkit import HOST, digest, fetch, stage, zk

from .scene import AUTH, DEPLOY, PRIVATE, SECONDS, connect, environment, paddock, patient, standalone, tree

EVE = "eve:password"
SHARED = (*PRIVATE, (1, "digest", digest(EVE)))
# The value and ACL that a command finds, and those that it writes. Eve and anonymous clients must never read a secret.
CHANGES = {
    "/opened": ((b"old secret", PRIVATE), (b"public", zk.OPEN)),
    "/closed": ((b"public", zk.OPEN), (b"new secret", PRIVATE)),
    "/shared": ((b"old secret", PRIVATE), (b"for Eve", SHARED)),
    "/missing": (None, (b"new secret", PRIVATE)),
}


@pytest.fixture
def server(tmp_path):
    return standalone(tmp_path / "server", {"admin.data.enabled": "true", "preAllocSize": "1024"})


def secrets(reader, paths):
    found = []
    for path in paths:
        with contextlib.suppress(zk.Refused):
            found.append((path, reader.get_data(path)[0]))
    return [(path, value) for path, value in found if b"secret" in value]


@contextlib.contextmanager
def polling(server, paths):
    stopped = threading.Event()

    def poll():
        with connect(server, EVE) as reader:
            while not stopped.wait(0.001):
                assert not secrets(reader, paths)

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        polled = pool.submit(poll)
        try:
            yield
        finally:
            stopped.set()
        polled.result()


def frame(stream):
    head = stream.read(4)
    return head + stream.read(int.from_bytes(head))


def run_until_write(server, folder, words, root, count):
    """Relays a command's requests one by one, and kills it after `count` of them have changed the tree. Returns whether it did."""
    observer = connect(server)
    states = [tree(observer, "/")]
    lock = threading.Lock()

    def relay(link):
        with link, socket.create_connection((HOST, server.port)) as upstream, contextlib.suppress(ConnectionError):
            requests, replies = link.makefile("rb"), upstream.makefile("rb")
            while request := frame(requests):
                with lock:
                    if len(states) > count:
                        return
                    upstream.sendall(request)
                    reply = frame(replies)
                    if (state := tree(observer, "/")) != states[-1]:
                        states.append(state)
                    if len(states) > count:
                        command.kill()
                        return
                link.sendall(reply)

    with observer, socket.create_server((HOST, 0)) as listener, concurrent.futures.ThreadPoolExecutor(8) as pool:
        listener.settimeout(0.02)
        line = [stage.paddock_binary(), *patient(words(f"{HOST}:{listener.getsockname()[1]}", root))]
        command = subprocess.Popen(line, cwd=folder, env=environment(), stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        relays = []
        while command.poll() is None:
            with contextlib.suppress(TimeoutError):
                relays.append(pool.submit(relay, listener.accept()[0]))
        for relayed in relays:
            relayed.result(SECONDS)
    assert len(states) > count or command.returncode == 0
    return len(states) > count


@pytest.mark.parametrize("name", ["restore", "import", "cp", "undo"])
def test_a_killed_command_exposes_no_value_and_can_be_repeated(tmp_path, server, name):
    owner = connect(server)
    readers = [connect(server, EVE), connect(server, None)]
    owner.create("/wanted")
    for path, (_, wanted) in CHANGES.items():
        owner.create(f"/wanted{path}", *wanted)
    paddock(tmp_path, "cli", "--server", server.address, *AUTH, "export", "/wanted", "wanted.json")
    zxid = owner.get_data("/wanted")[1].pzxid
    deletions = {}

    def prepare(root):
        owner.create(root)
        if name == "undo":
            paths = [owner.create(root + path, *wanted) for path, (_, wanted) in CHANGES.items()]
            deleted = [owner.call(zk.DELETE, zk.delete_body(path)).zxid for path in (*paths, root)]
            deletions[root] = f"{deleted[0]:#x}..{deleted[-1]:#x}"
            return
        for path, (found, _) in CHANGES.items():
            if found:
                owner.create(root + path, *found)

    def words(address, root):
        target = ("--server", address, *AUTH)
        return {
            "restore": ("restore", server.config_path, *target, "--path", "/wanted", "--into", root, "--to-zxid", hex(zxid), "--yes"),
            "import": ("cli", *target, "import", "--overwrite", root, "wanted.json"),
            "cp": ("cli", *target, "cp", "--overwrite", "/wanted", root),
            "undo": ("undo", root, *target, "--from", server.config_path, "--deletion", deletions.get(root)),
        }[name]

    for count in itertools.count(1):
        root = f"/target{count}"
        paths = [root + path for path in CHANGES]
        prepare(root)
        with polling(server, paths):
            is_killed = run_until_write(server, tmp_path, words, root, count)
            assert [secrets(reader, paths) for reader in readers] == [[], []], f"after write {count}"
            paddock(tmp_path, *words(server.address, root))
        assert tree(owner, root) == tree(owner, "/wanted")
        if not is_killed:
            break
    assert count > 1, "the command was never killed"


def write_import(folder, *znodes):
    (folder / "file.json").write_text(json.dumps({"znodes": list(znodes)}))
    return ("import", "--overwrite", "/app", "file.json")


def test_an_acl_does_not_open_if_the_data_is_rejected(tmp_path):
    server = standalone(tmp_path / "server", {"enforceQuota": "true"})
    owner = connect(server)
    owner.create("/app", b"secret", PRIVATE)
    cli = ("cli", "--server", server.address, *AUTH)
    paddock(tmp_path, *cli, "setquota", "-B", "10", "/app")
    words = write_import(tmp_path, {"path": "/", "data": "a public value above the quota"})
    paddock(tmp_path, *cli, *words, code=1, says="cannot write /app")
    assert not secrets(connect(server, None), ["/app"])


@pytest.mark.parametrize("acl", [zk.OPEN, (*PRIVATE, (31, "digest", digest(EVE)))], ids=["open", "shared"])
def test_an_auth_entry_replaces_the_existing_acl(tmp_path, server, acl):
    owner = connect(server)
    owner.create("/app", b"public", acl)
    cli = ("cli", "--server", server.address, *AUTH)
    paddock(tmp_path, *cli, *write_import(tmp_path, {"path": "/", "data": "secret", "acl": ["auth::cdrwa"]}))
    assert not secrets(connect(server, EVE), ["/app"])
    paddock(tmp_path, *cli, "import", "/app", "file.json", says="1 already up to date")


def test_a_session_without_authentication_is_refused_only_if_no_order_is_safe(tmp_path, server):
    client = connect(server, None)
    for path in ("/app", "/app/a"):
        client.create(path, b"old")
    cli = ("cli", "--server", server.address)
    private = {"path": "/a", "data": "secret", "acl": [f"digest:{digest(DEPLOY)}:cdrwa"]}
    words = write_import(tmp_path, {"path": "/", "data": "new"}, private)
    paddock(tmp_path, *cli, words[0], "--dry-run", *words[1:], code=1, says="Give credentials with --auth")
    paddock(tmp_path, *cli, *words, code=1, says="nothing was written")
    assert [client.get_data(path)[0] for path in ("/app", "/app/a")] == [b"old", b"old"]
    paddock(tmp_path, *cli, *write_import(tmp_path, {"path": "/a", "data": "new", "acl": ["world:anyone:r"]}))
    assert tree(client, "/app")["/a"][:2] == (b"new", [(1, "world", "anyone")])


def test_a_reader_of_both_values_gets_its_watch_event(tmp_path, server):
    owner = connect(server)
    owner.create("/app", b"old")
    reader = connect(server, EVE)
    reader.call(zk.GET_DATA, zk.buffer("/app") + b"\1")
    acl = [f"digest:{digest(DEPLOY)}:cdrwa", f"digest:{digest(EVE)}:r"]
    paddock(tmp_path, "cli", "--server", server.address, *AUTH, *write_import(tmp_path, {"path": "/", "data": "new", "acl": acl}))
    assert reader.get_data("/app")[0] == b"new" and len(reader.events) == 1


def test_the_http_api_creates_each_znode_with_its_acl(server):
    paths = ["/a", "/a/b", "/a/b/c"]
    target = "/v1/data/a/b/c?parents=true&acl=auth::cdrwa"
    with polling(server, paths):
        status, _ = fetch(server.settings["admin.serverPort"], target, f"digest {DEPLOY}", "POST", b"secret")
    assert status == 201
    # A znode whose ACL has never changed had that ACL in every state in which the server could have been killed.
    entries = zk.dump(connect(server), "/a")
    assert [(tuple(entries[path].acl), entries[path].stat.aversion) for path in paths] == [(PRIVATE, 0)] * 3
