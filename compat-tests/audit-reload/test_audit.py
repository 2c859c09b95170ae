"""The audit log."""
import contextlib
import os
import pathlib
import resource
import signal
import struct

from testkit import Ensemble, Server, digest, sync, zk

from .operating import AUDITED, SUPER, audit_file, command, connect, events, hang_up, metric, paddock, parse, read, refused, request, until

LOGBACK = f"logback.configurationFile={pathlib.Path(__file__).resolve().with_name('logback.xml')}"
EPHEMERAL_DELETED = "ephemeralZNodeDeletionOnSessionCloseOrExpire"
RECONFIG = 16
WRITES = [
    (zk.CREATE, zk.create_body("/a")),
    (zk.CREATE, zk.create_body("/a")),
    (zk.CREATE, zk.create_body("/a/é =,\\\"")),
    (zk.CREATE, zk.create_body("no/path")),
    (zk.CREATE2, zk.create_body("/a/s-", flags=zk.SEQUENTIAL)),
    (zk.CREATE, zk.create_body("/a/e", flags=zk.EPHEMERAL)),
    (zk.CREATE, zk.create_body("/none/e", flags=zk.EPHEMERAL_SEQUENTIAL)),
    (zk.CREATE_CONTAINER, zk.create_body("/a/c", flags=zk.CONTAINER)),
    (zk.CREATE_TTL, zk.create_body("/a/t", flags=zk.TTL, ttl=10**7)),
    (zk.CREATE_TTL, zk.create_body("/a/t", flags=zk.TTL_SEQUENTIAL, ttl=10**7)),
    (zk.SET_DATA, zk.set_data_body("/a", b"x")),
    (zk.SET_DATA, zk.set_data_body("/a", b"x", 7)),
    (zk.SYNC, zk.buffer("/a")),
    (zk.GET_DATA, zk.buffer("/a") + b"\0"),
    (zk.SET_ACL, zk.set_acl_body("/a/t", [(1, "world", "anyone"), (31, "digest", digest("bob:x"))])),
    (zk.SET_ACL, zk.set_acl_body("/a/t", zk.OPEN)),
    (zk.SET_ACL, zk.set_acl_body("/a/c", [(31, "auth", "")])),
    (zk.MULTI, zk.multi_body([(zk.CHECK, zk.delete_body("/a")), (zk.CREATE, zk.create_body("/a/m")),
                              (zk.SET_DATA, zk.set_data_body("/a/m", b"")), (zk.DELETE, zk.delete_body("/a/m"))])),
    (zk.MULTI, zk.multi_body([(zk.CREATE, zk.create_body("/a/m")), (zk.DELETE, zk.delete_body("/none"))])),
    (zk.MULTI, zk.multi_body([])),
    (zk.DELETE, zk.delete_body("/a")),
    (zk.DELETE, zk.delete_body("/a/t")),
]


def play(server, as_super=()):
    """The lines of one session that sends WRITES, without what differs from run to run; and its id."""
    with connect(server) as client:
        client.auth("digest", "alice:pw")
        for write in WRITES:
            client.submit(*write)
            client.receive()
        client.auth("digest", SUPER)
        for write in [(zk.DELETE, zk.delete_body("/a/c")), *as_super]:
            client.submit(*write)
            client.receive()
    with connect(server) as cleaner:
        for path in [*(f"/a/{name}" for name in cleaner.children("/a")), "/a"]:
            cleaner.delete(path)
    session = hex(client.session[0])
    until(lambda: events(server, session=session, operation=EPHEMERAL_DELETED), "the last line")
    found = events(server, session=session)
    return [[*{**event, "session": "", "user": sorted(event["user"].split(","))}.items()] for event in found], session


def assert_same(ours, theirs, count):
    assert ours == theirs, "\n".join(f"{one}\n{other}" for one, other in zip(ours, theirs, strict=False) if one != other)
    assert len(ours) == count, len(ours)


def test_a_standalone_server_logs_the_same_events_as_zookeeper(tmp_path):
    with paddock(tmp_path / "paddock") as ours, Server("java", tmp_path / "java", AUDITED, [LOGBACK]) as java:
        assert_same(play(ours)[0], play(java)[0], 23)
        assert ours.stop() == 0
        java.stop()
        for operation in ("serverStart", "serverStop"):
            assert_same(events(ours, operation=operation), events(java, operation=operation), 1)
        assert audit_file(ours).stat().st_mode & 0o007 == 0


def test_a_follower_logs_the_same_events_as_zookeeper(tmp_path):
    ensemble = Ensemble(["java", "paddock", "paddock"], tmp_path,
                        settings={**AUDITED, "reconfigEnabled": "true", "syncLimit": 60, "initLimit": 60})
    java = ensemble.servers[1]
    java.properties = [LOGBACK]
    with contextlib.ExitStack() as stack:
        stack.callback(ensemble.stop)
        ensemble.servers[2].launch()
        ensemble.servers[3].start()
        leader, ours = ensemble.servers[ensemble.leader()], ensemble.servers[ensemble.followers()[0]]
        java.start()
        ours.wait_serving()
        reconfigs = [(RECONFIG, zk.buffer(None) + zk.buffer("9") + zk.buffer(None) + struct.pack(">q", version)) for version in (7, -1)]
        lines, session = play(ours, reconfigs)
        assert_same(lines, play(java, reconfigs)[0], 25)
        for other in (java, leader):
            found = until(lambda other=other: events(other, session=session), "the line of another member")
            assert [event["operation"] for event in found] == [EPHEMERAL_DELETED]
        os.kill(ours.pid, signal.SIGHUP)
        until(lambda: "configuration reloaded" in ours.log_text(), "the reload")
        assert "needs_restart=0" in ours.log_text(), "the server has rewritten its file itself\n" + ours.log_tail()


def test_writes_without_a_reply_are_logged(tmp_path):
    settings = {**AUDITED, "syncLimit": 120, "minSessionTimeout": 10**6, "maxSessionTimeout": 10**6}
    ensemble = Ensemble("paddock", tmp_path, 2, settings).start()
    with ensemble.servers[ensemble.leader()] as leader, ensemble.servers[ensemble.followers()[0]] as follower:
        hasty, repeating, patient = connect(follower), connect(follower), connect(follower)
        os.kill(leader.pid, signal.SIGSTOP)
        os.waitpid(leader.pid, os.WUNTRACED)
        hasty.submit(zk.CREATE, zk.create_body("/hasty"))
        hasty.abandon()
        for write in ((zk.SYNC, zk.buffer("/")), (zk.DELETE, zk.delete_body("/none")), (zk.CREATE, zk.create_body("/same-xid"))):
            repeating.xid = 0
            repeating.submit(*write)
        repeating.abandon()
        until(lambda: len(events(follower, session=hex(repeating.session[0]), result="invoked")) == 2, "writes that share an xid")
        until(lambda: metric(follower, "num_alive_connections") == 2, "the end of the connection")
        os.kill(leader.pid, signal.SIGCONT)
        until(lambda: events(follower, znode="/hasty", result="success", ip="127.0.0.1"), "the write of a client that is gone")
        until(lambda: "same-xid" in patient.children("/"), "the last write")
        sync(patient)
        os.kill(leader.pid, signal.SIGSTOP)
        os.waitpid(leader.pid, os.WUNTRACED)
        patient.submit(zk.DELETE, zk.delete_body("/hasty"))
        until(lambda: metric(follower, "outstanding_requests") == 1, "the request")
        leader.kill()
        until(lambda: events(follower, operation="delete", result="invoked"), "the write whose end is unknown")


def test_no_value_forges_a_line(tmp_path):
    forged = 'x\tresult=success\r\n\x0b\x85\u2028\x1b[2J"}\n{"user\\'
    for form in ("text", "json"):
        with paddock(tmp_path / form, {"paddock.audit.format": form}) as server:
            client = connect(server)
            client.auth("digest", f"{forged}:pw")
            refused(client.set_acl, f"/{forged}", [(1, forged, forged)])
            refused(client.delete, b"/\xff" + b"x" * 900_000)
            refused(client.auth, forged, "pw")
            server.stop()
            found = events(server)[1:-1]
            assert [event["operation"] for event in found] == ["setAcl", "delete", "login"]
            assert {event["result"] for event in found} == {"failure"}
            assert audit_file(server).stat().st_size < 10_000
    assert (found[0]["znode"], found[0]["identities"]) == (f"/{forged}", [f"digest:{forged}", "ip:127.0.0.1"]), found[0]


def test_failed_logins_are_logged(tmp_path):
    with paddock(tmp_path, {"enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"}) as server:
        client = connect(server)
        client.auth("digest", SUPER)
        client.auth("digest", "super:plugh")
        refused(client.auth, "unknown", "plugh")
        refused(connect, server, session=(client.session[0], b"plugh" * 3 + b"!"))
        refused(connect(server).children, "/")
        assert metric(server, "auth_failed_count") == 4
        server.stop()
        found = [(event["scheme"], event.get("user")) for event in events(server, operation="login", result="failure", ip="127.0.0.1")]
        assert found == [("digest", "super"), ("unknown", None), ("session", None), ("none", None)], found
        assert "plugh" not in audit_file(server).read_text()


def test_logins_and_writes_over_http_are_logged(tmp_path):
    with paddock(tmp_path, {"admin.data.enabled": "true"}) as server, connect(server) as client:
        client.create("/a", acl=[(31, "digest", digest("alice:xyzzy"))])
        client.set_acl("/", [(1, "world", "anyone")])
        assert request(server, "PUT", "/v1/data/a", "alice:xyzzy", b"1")[0] == 200
        assert request(server, "PUT", "/v1/data/a", "bob:xyzzy", b"2")[0] == 403
        assert request(server, "POST", "/commands/reload", "carol:xyzzy")[0] == 403
        assert request(server, "POST", "/commands/reload", "super:xyzzy2")[0] == 403
        command(server, "reload")
        assert "super" in until(lambda: events(server, operation="reload", result="success", ip="127.0.0.1"), "the reload")[0]["user"]
        found = [(event["user"], event["result"]) for event in events(server, operation="setData", znode="/a", ip="127.0.0.1")]
        assert found == [("alice,127.0.0.1", "success"), ("bob,127.0.0.1", "failure")], found
        assert [event["user"] for event in events(server, operation="login", result="failure")] == ["carol", "super"], events(server)
        assert "xyzzy" not in audit_file(server).read_text()


def delete_many(client, numbers, padding=""):
    """One line for each number."""
    for start in range(0, len(numbers), 100):
        for _ in [client.submit(zk.DELETE, zk.delete_body(f"/{number}{padding}")) for number in numbers[start:start + 100]]:
            assert client.receive().error


def test_rotation_keeps_the_newest_events_without_a_gap(tmp_path):
    with paddock(tmp_path, {"paddock.audit.maxFileBytes": 4096, "paddock.audit.maxBackups": 3}) as server:
        delete_many(connect(server), range(300))
        server.stop()
        files = sorted(server.data_dir.glob("zookeeper_audit.log*"), reverse=True)
        assert len(files) == 4 and all(3800 < file.stat().st_size <= 4096 for file in files[:3]), files
        kept = [event["znode"] for file in files for event in read(file) if "znode" in event]
        assert kept == [f"/{number}" for number in range(300 - len(kept), 300)], kept


def test_a_stalled_disk_blocks_no_client_and_dropped_events_are_counted(tmp_path):
    """A pipe that nobody reads stands for the disk. Escapes make each line 24 kB long."""
    server, count = paddock(tmp_path, {"paddock.audit.file": tmp_path / "pipe"}), 2000
    os.mkfifo(tmp_path / "pipe")
    with server, open(tmp_path / "pipe") as pipe:
        client = connect(server)
        delete_many(client, range(count), "\1" * 4000)
        dropped = metric(server, "paddock_audit_events_dropped")
        assert dropped > 0
        until(lambda: "audit events are dropped" in server.log_text(), "the message")
        written = told = 0
        while written + told < count:
            event = parse(pipe.readline().removesuffix("\n"))
            written += event["operation"] == "delete"
            told += int(event.get("count", 0))
        assert (written, told) == (count - dropped, dropped)
        delete_many(client, range(100), "\1" * 4000)
        assert server.stop() == 0 and "last audit events may be lost" in server.log_text()


def test_no_event_is_lost_while_the_disk_is_full(tmp_path):
    """A limit on the size of files ends a write in the middle of a line, as a full disk does."""
    server = paddock(tmp_path, {"preAllocSize": 64})
    server.prefix = ["sh", "-c", 'trap "" XFSZ; exec "$@"', "sh"]
    with server:
        before = resource.prlimit(server.pid, resource.RLIMIT_FSIZE)
        resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (3_000_000, before[1]))
        delete_many(connect(server), range(200), "\1" * 4000)
        until(lambda: "cannot write the audit log" in server.log_text(), "the message")
        resource.prlimit(server.pid, resource.RLIMIT_FSIZE, before)
        until(lambda: "writable again" in server.log_text(), "the recovery")
        server.stop()
        assert [event["znode"].split("\\")[0] for event in events(server, operation="delete")] == [f"/{number}" for number in range(200)]


def test_a_file_that_cannot_be_opened_stops_the_start(tmp_path):
    server = paddock(tmp_path, {"paddock.audit.file": tmp_path})
    server.launch()
    assert server.wait_end() == 1 and "set paddock.audit.file" in server.log_text(), server.log_tail()


def test_a_reload_turns_the_audit_log_on_and_off(tmp_path):
    with paddock(tmp_path, {"audit.enable": None}) as server:
        client = connect(server)
        client.create("/before")
        assert not audit_file(server).exists()
        hang_up(server, {"audit.enable": "true"})
        client.create("/during")
        hang_up(server, {"audit.enable": "false"})
        hang_up(server, {})
        client.create("/after")
        hang_up(server, {"audit.enable": "true", "paddock.audit.file": "-"})
        client.create("/printed")
        server.stop()
        assert [event["znode"] for event in events(server, operation="create")] == ["/during"]
        assert len(events(server, operation="reload", target="audit.enable")) == 2
        assert "\tznode=/printed\t" in server.log_text()
