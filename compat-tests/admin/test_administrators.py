"""The key `paddock.admin.identities`, and the operator's work on a tree with ACLs."""
import os
import signal

from testkit import HOST, digest, run_paddock, same, stage, wait_for, zk

from .rig import BY_IP, ask, port, snapshot, watch

KEY = "paddock.admin.identities"
PRIVATE = ((31, "digest", digest("owner:p")),)
AS_OPS = {"Authorization": "digest ops:p"}


def test_a_reload_adds_and_removes_an_administrator(rig):
    server = rig.server()
    rig.client(server).create("/app", acl=PRIVATE)
    refusal = ask(server, "snapshot", AS_OPS).expect(403, KEY).body.decode()
    assert HOST not in refusal and digest("ops:p") not in refusal
    assert "`snapshot`, `restore`, control commands" in run_paddock("config", server.config_path).stderr
    original = server.config_path.read_text()
    server.config_path.write_text(f"{original}{KEY}=digest:{digest('ops:p')}\n")
    assert KEY not in run_paddock("config", server.config_path).stderr
    os.kill(server.pid, signal.SIGHUP)
    wait_for(lambda: ask(server, "snapshot", AS_OPS).status == 200, "the reload")
    server.config_path.write_text(f"{original}{KEY}=digest:ops:plain-password\n")
    assert b"plain-password" not in ask(server, "reload", AS_OPS, b"").expect(400, KEY).body
    server.config_path.write_text(original)
    same(ask(server, "reload", AS_OPS, b"").json["changed"], [{"key": KEY, "old": "***", "new": None}])
    ask(server, "snapshot", AS_OPS).expect(403)
    assert digest("ops:p") not in server.log_text()


def test_a_restore_is_refused_if_a_znode_becomes_protected_during_the_upload(rig):
    server = rig.server()
    empty = snapshot(server)
    link = rig.socket(server, b"POST /commands/restore HTTP/1.1\r\nAuthorization: ip\r\nContent-Length: %d\r\n\r\n" % len(empty))
    wait_for(lambda: list(server.data_dir.glob("version-2/paddock-snapshot-upload.*")), "the start of the upload")
    client = rig.client(server)
    client.create("/app", acl=PRIVATE)
    link.sendall(empty)
    assert link.recv(100).startswith(b"HTTP/1.1 403")
    assert "app" in client.children("/")


def test_open_control_keeps_its_effect_but_gives_no_data(rig):
    server = rig.server({"paddock.admin.openControl": "true"})
    rig.client(server).create("/app", acl=PRIVATE)
    ask(server, "reload", BY_IP, b"").expect(200)
    ask(server, "snapshot", BY_IP).expect(403, KEY)


def test_commands_use_the_local_socket_or_the_users_password(rig):
    def run(*words, login=None, code=0):
        done = run_paddock(*words, code=code, env=os.environ | ({"PADDOCK_AUTH": f"digest:{login}"} if login else {}))
        return done.stdout + done.stderr

    server = rig.server({KEY: f"digest:{digest('ops:p')}"})
    remote, local = ("--admin-server", f"{HOST}:{port(server)}"), ("--config", server.config_path)
    owner = rig.client(server)
    owner.auth("digest", b"owner:p")
    owner.create("/locks", acl=PRIVATE)
    owner.create("/locks/job")
    watch(owner, owner.create("/locks/job/holder", flags=zk.EPHEMERAL))
    assert "/locks/job/holder" in run("sessions", *local)
    assert all("/locks/job/holder" in run("sessions", *remote, login=login) for login in ("owner:p", "ops:p"))
    anonymous = run("sessions", *remote)
    assert "holder" not in anonymous and "and 1 more" in anonymous and "omitted the paths" in anonymous
    assert run("sessions", "/locks/job", *remote, code=1) == run("sessions", "/locks/guess", *remote, code=1)
    assert "no ephemeral znode" in run("sessions", "/missing/job", *remote, code=3)
    run("backup", rig.folder / "local", *local)
    run("backup", rig.folder / "remote", *remote, login="ops:p")
    assert "refused the AdminServer command" not in server.log_text()
    session = hex(owner.session[0])
    assert KEY in run("expire-session", session, *remote, login="owner:p", code=1)
    run("expire-session", session, *local)


def test_reports_hide_paths_from_callers_that_lack_the_mandatory_authentication(rig):
    server = rig.server({"enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"})
    client = rig.client(server)
    client.auth("digest", b"owner:p")
    client.create("/member", flags=zk.EPHEMERAL)
    lists = [ask(server, "dump", headers).json["session_id_to_ephemeral_paths"] for headers in ({}, AS_OPS)]
    same(lists, [{str(client.session[0]): paths} for paths in ([], ["/member"])])


def test_paddock_dev_needs_no_credentials_to_expire_sessions_on_a_tree_with_acls():
    script = '"$0" cli create /app x world:anyone:r && "$0" expire-session 0x1'
    assert "the session does not exist" in run_paddock("dev", "--", "sh", "-c", script, stage.paddock_binary(), code=1).stderr
