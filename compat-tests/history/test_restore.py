"""`paddock history` and `paddock restore --path`."""
import contextlib
import itertools
import json
import os
import pty
import re
import select
import shlex
import subprocess
import time

import pytest
from testkit import Ensemble, Writer, code_blocks, deps, digest, same, stage, url, wait_for, zk
from testkit.browser import ENTER
from testkit.profile_clients import address, admin_url
from testkit.script_helpers import curator_jars
from testkit.testbed import STEP_SECONDS

from . import scene
from .scene import DEPLOY, FEED, PRIVATE, READABLE, SECONDS, SUPER, connect, paddock, patient, run, send_all, standalone, tree

PAGE = stage.ROOT / "docs/operating/deleted.md"
PACKAGED_CONFIG = "/etc/paddock/zoo.cfg"
AUTH = ("--auth", f"digest:{DEPLOY}")
ZNODES = int(os.environ.get("ZNODES", "10000"))


def plant(client, count):
    """/app with `count` znodes, in folders with three kinds of ACL."""
    client.create("/app", b"root", READABLE)
    acls = (zk.OPEN, PRIVATE, READABLE)
    paths = [f"/app/d{number // 100}" + (f"/n{number}" if number % 100 else "") for number in range(count - 1)]
    send_all(client, ((zk.CREATE, zk.create_body(path, os.urandom(number % 90), acls[number % 3])) for number, path in enumerate(paths)))


def delete_all(folder, server, path="/app"):
    paddock(folder, "cli", "--server", address(server), *AUTH, "deleteall", path)


def by(testbed, login):
    """How `paddock history` names a client that has the profile's credentials and this login."""
    return f"by {', '.join([login, *testbed.identities])}"


def without_counters(znodes):
    return {path: entry[:2] for path, entry in znodes.items()}


def last_zxid(client):
    return hex(client.call(zk.EXISTS, zk.buffer("/") + b"\0").zxid)


def jobs(server, *words):
    log = f"-Dlogback.configurationFile={deps.HERE / 'logback.xml'}"
    command = ["java", *deps.SMALL_JVM, log, "-Dcompat.log=OFF", "-cp", f"{curator_jars()}/*:{deps.java_server()}/*"]
    command += [stage.TESTS / "history" / "Jobs.java", server.address, DEPLOY, "/app/queue", *map(str, words)]
    return [int(line) for line in subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=SECONDS).stdout.split()]


@contextlib.contextmanager
def busy(server):
    """Keeps writing below /other, and checks at the end that exactly these writes are there."""
    client = connect(server, None)
    versions = itertools.count()
    send_all(client, ((zk.CREATE, zk.create_body(path)) for path in ["/other", *(f"/other/{number}" for number in range(100))]))

    def write(session):
        version = next(versions)
        send_all(session, ((zk.SET_DATA, zk.set_data_body(f"/other/{number}", b"%d" % version, version)) for number in range(100)))

    with Writer([server], write, connect=lambda server, **_: connect(server, None)) as writer:
        yield
    assert writer.connections_lost == 0
    rounds = len(writer.acknowledged)
    found = {(entry.data, entry.stat.version) for entry in zk.dump(client, "/other").values()}
    assert found == {(b"", 0), (b"%d" % (rounds - 1), rounds)}


def follow_the_page(folder, member):
    """Runs its two commands on a member's host, and returns the first one's output."""
    assert PACKAGED_CONFIG in (stage.ROOT / "packaging/paddock.service").read_text()
    look, undo = (shlex.split(block.replace(PACKAGED_CONFIG, str(member.config_path)))[1:]
                  for block in code_blocks(PAGE.read_text()))
    shown = paddock(folder, *look)
    [offered] = scene.undo_commands(shown)
    undo[undo.index("--deletion") + 1] = offered[3]
    assert undo == [*offered, *AUTH]
    keyboard, terminal = pty.openpty()
    os.write(keyboard, b"y\n")
    paddock(folder, *undo, stdin=terminal, says="Write this")
    os.close(keyboard)
    os.close(terminal)
    return shown


@pytest.mark.parametrize(("count", "has_curator"), [
    pytest.param(300, False, marks=pytest.mark.profiles),
    pytest.param(ZNODES - 51, True, marks=pytest.mark.long),
])
def test_the_manual_recovers_a_deleted_subtree_and_identifies_the_client(tmp_path, start, count, has_curator):
    testbed = start(needs_ensemble=True)
    members = testbed.ensemble
    first = testbed.server
    culprit_id, second = next((sid, server) for sid, server in members.servers.items() if server is not first)
    third = next(server for server in testbed.members if server not in (first, second))
    client = connect(third)
    plant(client, count)
    client.create("/app/queue", b"", PRIVATE)
    if has_curator:
        jobs(first, 0, 150)
    else:
        send_all(client, ((zk.CREATE, zk.create_body("/app/queue/qn-", b"%d" % job, PRIVATE, zk.SEQUENTIAL)) for job in range(150)))
    client.call(zk.SYNC, zk.buffer("/"))
    send_all(client, ((zk.DELETE, zk.delete_body(f"/app/queue/{name}")) for name in client.children("/app/queue")[:100]))
    before = tree(client, "/app")
    with busy(first):
        delete_all(tmp_path, second)
        # This member need not be part of the quorum that has logged it.
        wait_for(lambda: "delete /app\n" in run(testbed, "history", "/app", "--from", first.data_dir), "the last delete", SECONDS)
        began = time.monotonic()
        shown = follow_the_page(tmp_path, first)
        seconds = time.monotonic() - began
        same(tree(client, "/app"), before)
    culprit = rf"/app and {len(before) - 1} znodes below it were deleted .*\n"
    culprit += rf"    {by(testbed, 'digest:deploy')} from 127.0.0.1:\d+, session 0x{culprit_id}\w+ on member {culprit_id}\n"
    assert re.search(culprit, shown) and "its undo command:\n    100 znodes below /app/queue" in shown, shown
    assert client.children("/") == ["app", "other", "zookeeper"]
    if has_curator:
        assert jobs(third, 150, 20, "take") == list(range(100, 170))
        print(f"{len(before)} znodes are back, and the culprit is named, after two commands and {seconds:.1f} s")
        assert seconds < 60, "the recovery must take less than a minute"
    else:
        assert client.create("/app/queue/qn-", flags=zk.SEQUENTIAL) == "/app/queue/qn-0000000150"
    for server in members.servers.values():
        assert scene.get(server, "/v1/history/app", "ip")[0] == 403
    # The culprit's member is down: the note says so, and its own files still tell.
    second.kill()
    members.leader()
    paddock(tmp_path, "history", "/app", "--config", first.config_path, says=f"member {culprit_id} cannot identify its clients")
    paddock(tmp_path, "history", "/app", "--config", second.config_path, says="were deleted")
    shown = paddock(tmp_path, "history", "/app", "--from", second.data_dir)
    assert f"{by(testbed, 'digest:deploy')} from" in shown.partition("below it were deleted")[2]


@pytest.mark.long
def test_a_zookeeper_member_cannot_identify_its_clients(tmp_path):
    members = Ensemble(["paddock", "paddock", "java"], tmp_path, settings=scene.PATIENT).start()
    first, _, java = members.servers.values()
    client = connect(first)
    plant(client, 30)
    before = tree(client, "/app")
    delete_all(tmp_path, java)
    client.call(zk.SYNC, zk.buffer("/"))
    paddock(tmp_path, "history", "/app", "--config", first.config_path, says="member 3 cannot identify its clients: it runs ZooKeeper")
    assert "by an unrecorded client, session 0x3" in follow_the_page(tmp_path, first)
    same(tree(client, "/app"), before)


@pytest.mark.long
def test_the_web_page_shows_the_history_only_with_permission(tmp_path, browser):
    server = standalone(tmp_path / "server", FEED)
    client, markup = connect(server), "<img src=x onerror=alert(1)>"
    client.create("/app", b"host=db1\nlimit=10")
    client.set_data("/app", b"host=db1\nlimit=20")
    connect(server, f"{markup}:x").set_data("/app", f"host={markup}\nlimit=20".encode())
    client.set_acl("/app", READABLE)
    client.create("/app/child")
    delete_all(tmp_path, server)
    browser.go(f"{url(server)}/#tree/app")
    browser.emulate()
    for login, is_shown in ((DEPLOY, False), (SUPER, True)):
        client.create("/named", acl=PRIVATE, flags=zk.SEQUENTIAL)
        browser.click("#login")
        browser.keys(login.replace(":", "\ue004") + ENTER)
        browser.sees("body:not(:has([open])) #login", "Log out")
        browser.click("#load-history")
        if not is_shown:
            browser.sees("#history-note", "Only administrators")
            assert browser.text("#history-rows") == ""
            browser.click("#login")
    for text in ("2 znodes of /app", "paddock undo /app", "digest:deploy", "- limit=10", f"+ host={markup}", f"digest:{markup}"):
        browser.sees("#history-rows", text)
    for name, scheme, is_phone in (("light", "light", False), ("phone", "dark", True)):
        browser.emulate(scheme, is_phone)
        browser.screenshot(f"history-{name}")
    assert browser.errors() == []


def kinds(testbed, path):
    """The paths below `path` that were last created as containers or with a time to live."""
    report = json.loads(run(testbed, "history", path, "--from", testbed.server.data_dir, "-r", "-n", 10000, "--json"))
    created = {change["path"].removeprefix(path): change for change in report["changes"] if change["op"] == "create"}
    return {name: change.get("ttl", "container") for name, change in created.items() if "ttl" in change or "container" in change}


def restore_from_every_source(start, kind, count):
    testbed = start({**FEED, "snapCount": "20"} if kind == "paddock" else {}, kind)
    server = testbed.server
    client = connect(server)
    plant(client, count)
    client.create("/app/locks", None, PRIVATE, zk.CONTAINER, zk.CREATE_CONTAINER)
    client.create("/app/locks/ü ?#%", b"\xff\0")
    client.create("/app/locks/held-", flags=zk.EPHEMERAL_SEQUENTIAL)
    client.create("/app/lease", b"", zk.OPEN, zk.TTL, zk.CREATE_TTL, 3_600_000)
    client.set_acl("/app/d0", READABLE)
    before, zxid = tree(client, "/app"), last_zxid(client)
    moment = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    wait_for(lambda: time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()) != moment, "the next second")
    delete_all(testbed.folder, server)
    first = json.loads(run(testbed, "history", "/app", "--from", server.data_dir, "--json"))["deletions"][0]["zxid"]
    run(testbed, "backup", "--data-dir", server.data_dir, "--history", 100, "backups")
    moments = [("--before-zxid", first), ("--to-zxid", zxid), ("--to-time", moment)]
    sources = [server.data_dir, "backups", admin_url(server)] if kind == "paddock" else [server.data_dir]
    for number, (source, moment) in enumerate((source, moment) for source in sources for moment in moments[:3 if count < 1000 else 1]):
        into = f"/copy{number}" if number else "/app"
        words = ("restore", source, "--server", testbed.address, "--path", "/app", "--into", into, *moment, *AUTH)
        run(testbed, *words, "--yes", says="1 ephemeral znodes are left out")
        same(tree(client, into), before)
        if moment == moments[0]:
            assert kinds(testbed, into) == {"/locks": "container", "/lease": 3_600_000}
        run(testbed, *words, says="nothing to do")
    return server


@pytest.mark.profiles
def test_every_source_gives_the_same_subtree(start):
    restore_from_every_source(start, "paddock", 30)


@pytest.mark.long
def test_restore_and_undo_work_on_zookeeper(tmp_path, start):
    server = restore_from_every_source(start, "java", ZNODES)
    jobs(server, 0, 30, "take")
    jobs(server, 30, 10)
    delete_all(tmp_path, server)
    words = scene.undo_commands(paddock(tmp_path, "history", "/app", "--config", server.config_path))[0]
    paddock(tmp_path, *words, code=3, says="the undo is incomplete")
    paddock(tmp_path, *words, *AUTH)
    assert jobs(server, 40, 10, "take") == list(range(30, 50))


@pytest.mark.profiles
def test_values_and_acls_come_back_and_what_they_replace_is_saved(tmp_path, start):
    testbed = start()
    server = testbed.server
    client, other = connect(server), connect(server, "a password without a name")
    plant(client, 5)
    client.set_data("/app/d0", b"a=1\nb=2")
    before, zxid = tree(client, "/app"), last_zxid(client)
    other.set_data("/app/d0", b"a=1\nb=\x1b3")
    other.auth("digest", b"eve:hunter2")
    other.set_acl("/app/d0", READABLE)
    client.create("/app/d0/new")
    client.create("/app/live")
    client.create("/app/live/e", flags=zk.EPHEMERAL)
    changed = tree(client, "/app")
    shown = run(testbed, "history", "/app/d0", "--config", server.config_path)
    value = rf"set /app/d0\n    {by(testbed, 'digest:')} from .*\n    - b=2\n    \+ b=\\x1b3\n"
    assert re.search(rf"{value}.*setAcl /app/d0\n    {by(testbed, 'digest:eve, digest:')}", shown), shown
    record = (server.data_dir / "paddock.writers").read_text()
    assert not any(secret in record for secret in ("password", "hunter2", "secret", digest(DEPLOY))), record
    assert record.count("\n") == 3
    words = ("restore", "--config", server.config_path, "--path", "/app", "--to-zxid", zxid, "--prune", *AUTH)
    testbed.expect_tls(*words, "--yes")
    run(testbed, *words, "--dry-run", says="0 znodes to create, 1 to change, 1 to delete")
    run(testbed, *words, "--json", code=1, says="OVERWRITES the present data or ACL of 1 znodes and deletes 1")
    run(testbed, *words, code=1, says="Add --yes to proceed")
    run(testbed, *words, "--yes", "--save", "missing/file", code=1, says="nothing was written")
    same(tree(client, "/app"), changed)
    run(testbed, *words, "--yes", says="1 newer znodes are kept")
    same(without_counters(tree(client, "/app")), without_counters(before | {"/live": changed["/live"]}))
    [saved] = tmp_path.glob("paddock-replaced-*.json")
    assert saved.stat().st_mode & 0o077 == 0
    run(testbed, "cli", "--server", testbed.address, *AUTH, "import", "--overwrite", "/app", saved)
    assert client.get_data("/app/d0")[0] == b"a=1\nb=\x1b3"


@pytest.mark.profiles
def test_a_refused_restore_writes_nothing(tmp_path, start):
    testbed = start()
    server = testbed.server
    client = connect(server)
    client.create("/top")
    client.create("/top/open")
    send_all(client, ((zk.CREATE, zk.create_body(f"/top/open/{number}")) for number in range(2500)))
    client.create("/top/private", acl=PRIVATE)
    client.create("/top/private/child")
    zxid = last_zxid(client)
    delete_all(tmp_path, server, "/top")
    words = ("restore", "--config", server.config_path, "--yes", "--path")
    for more, code, says in [
        (("/top", "--to-zxid", zxid), 1, "/top/private: cannot restore its children"),
        (("/top", "--to-zxid", zxid, "--auth", "digest:deploy:wrong"), 1, "with --auth"),
        (("/top/open", "--to-zxid", zxid), 1, "/top does not exist: restore that path"),
        (("/tpo", "--to-zxid", zxid), 1, "/tpo did not exist"),
        (("/top", "--before-zxid", "0x7000000001"), 1, scene.log_start(testbed)),
        (("/top", "--to-time", "2 days ago"), 1, "/top did not exist"),
        (("/top", "--to-time", "2999-01-01 00:00"), 1, "the history has no state"),
        (("/top", "--to-time", "at noon"), 2, '"10 minutes ago"'),
        (("/top",), 2, "give the restore point"),
        (("/top/", "--to-zxid", zxid), 2, "not the path of a znode"),
        (("/zookeeper/config", "--to-zxid", zxid), 2, "is managed by the servers"),
        (("/top", "--to-zxid", zxid, "--server", f"{testbed.address}/chroot"), 2, "no chroot"),
        (("/top", admin_url(server)), 1, "admin.changes.enabled=true"),
        (("/top", tmp_path), 1, "holds no history"),
    ]:
        run(testbed, *words, *more, code=code, says=says)
    assert client.children("/") == ["zookeeper"]


@pytest.mark.profiles
def test_a_concurrent_change_stops_a_restore_and_a_second_run_resumes(tmp_path, start):
    testbed = start()
    server = testbed.server
    client = connect(server)
    plant(client, 2500)
    client.create("/app/z", b"old")
    before, zxid = tree(client, "/app"), last_zxid(client)
    for name in client.children("/app")[:-1]:
        send_all(client, ((zk.DELETE, zk.delete_body(path)) for path in reversed(zk.dump(client, f"/app/{name}"))))
    client.set_data("/app/z", b"wrong")
    words = ("restore", "--config", server.config_path, "--path", "/app", "--to-zxid", zxid, "--skip-counters", *AUTH)
    testbed.wait_logged()
    keyboard, terminal = pty.openpty()
    command = [stage.paddock_binary(), *patient(words)]
    with subprocess.Popen(command, cwd=tmp_path, stdin=terminal, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as restore:
        assert select.select([restore.stderr], [], [], STEP_SECONDS)[0], "no question came"
        client.set_data("/app/z", b"concurrent")
        os.write(keyboard, b"y\n")
        said = restore.communicate(timeout=STEP_SECONDS)[1].decode()
    assert restore.returncode == 1 and "another client has changed /app/z" in said and "2000 of 2500 operations" in said, said
    assert client.get_data("/app/z")[0] == b"concurrent"
    run(testbed, *words, "--yes", says="499 znodes to create, 1 to change")
    same(without_counters(tree(client, "/app")), without_counters(before))


def test_the_record_is_bounded_and_an_open_connection_stays_named(tmp_path):
    server = standalone(tmp_path / "server", {"paddock.writersBytes": "4096"})
    lasting = connect(server)
    lasting.create("/a")
    for number in range(60):
        with connect(server, f"user{number}:x") as client:
            client.set_data("/a", b"")
    lasting.delete("/a")
    shown = paddock(tmp_path, "history", "/a", "--config", server.config_path, "-n", 100)
    assert all(text in shown for text in ("delete /a\n    by digest:deploy", "by digest:user59", "by an unrecorded client")), shown
    assert sum(path.stat().st_size for path in server.data_dir.glob("paddock.writers*")) <= 4096
