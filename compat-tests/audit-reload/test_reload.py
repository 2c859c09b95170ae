"""Configuration reloads, and the commands that replace JMX operations."""
import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import time
import zipfile

from testkit import CustomEnsemble, Ensemble, certificates, code_blocks, deps, digest, four_letter, free_port, stage, zk

from .operating import AUDITED, SECONDS, SUPER, command, connect, edit, events, hang_up, metric, paddock, refused, request, until, with_http

PAGE = stage.ROOT / "docs/operating/reload.md"
QUOTA_EXCEEDED = -125


def test_reloaded_limits_take_effect(tmp_path):
    with paddock(tmp_path) as server, connect(server) as client:
        for key in ("maxClientCnxns", "maxCnxns", "paddock.maxSessions"):
            hang_up(server, {key: 1})
            assert refused(connect, server) == "closed", key
            hang_up(server, {key: None})
            connect(server).close()
        hang_up(server, {"maxSessionTimeout": 29000, "largeRequestThreshold": 100, "largeRequestMaxBytes": 200,
                         "connection_throttle_tokens": 1, "connection_throttle_fill_count": 0})
        limited = connect(server)
        assert limited.timeout_ms == 29000 and "maxSessionTimeout=29000" in four_letter(server, "conf")
        assert refused(limited.create, "/large", bytes(300)) == refused(connect, server) == "closed"
        assert metric(server, "paddock_large_request_bytes_max") == 200
        client.create("/still-connected")


def test_a_reload_changes_the_whitelist_quota_and_log_level(tmp_path):
    def logs_bad_handshake():
        before = server.log_text().count("undecodable handshake")
        with socket.create_connection((server.host, server.port), SECONDS) as link:
            link.sendall(zk.buffer("x"))
            link.recv(1)
        hang_up(server, {})
        return server.log_text().count("undecodable handshake") > before

    with paddock(tmp_path) as server, connect(server) as client:
        client.create("/q")
        client.create("/zookeeper/quota/q")
        client.create("/zookeeper/quota/q/zookeeper_limits", b"count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=1")
        client.create("/zookeeper/quota/q/zookeeper_stats", b"count=0,bytes=0")
        client.create("/q/a")
        hang_up(server, {"enforceQuota": "true", "4lw.commands.whitelist": "mntr", "paddock.logLevel": "debug"})
        assert refused(client.create, "/q/b") == QUOTA_EXCEEDED
        assert "not in the whitelist" in four_letter(server, "ruok") and logs_bad_handshake()
        hang_up(server, {"enforceQuota": None, "4lw.commands.whitelist": "ruok", "paddock.logLevel": None})
        client.create("/q/b")
        assert four_letter(server, "ruok") == "imok" and not logs_bad_handshake()


def test_the_response_lists_keys_and_no_secret(tmp_path):
    key = "DigestAuthenticationProvider.superDigest"
    with paddock(tmp_path) as server:
        edit(server, {"maxCnxns": 9, "tickTime": 1000, key: digest("super:new"), "superDigets": digest("super:new")})
        assert request(server, "GET", "/commands/reload")[0] == 405
        assert request(server, "POST", "/commands/reload", login=None)[0] == 401
        answer = command(server, "reload")
        assert answer["changed"] == [{"key": "maxCnxns", "old": None, "new": "9"}], answer
        assert answer["needs_restart"] == [{"key": key, "old": "***", "new": "***"}, {"key": "tickTime", "old": "2000", "new": "1000"}]
        assert "dataDir" in answer["unchanged"] and answer["no_effect"] == ["superDigets"] and answer["error"] is None
        again = command(server, "reload")
        assert (again["changed"], again["needs_restart"]) == ([], answer["needs_restart"])
        assert "tickTime=2000" in four_letter(server, "conf")
        server.stop()
        assert not any(digest(login) in json.dumps(answer) + server.log_text() for login in (SUPER, "super:new"))


def test_bad_file_changes_nothing(tmp_path):
    bad = {"clientPort": "x", "maxCnxns": "1O", "enforceQuota": "ture", "paddock.logLevel": "loud", "paddock.audit.file": tmp_path,
           "minSessionTimeout": 10**6, "dataDir": None}
    with paddock(tmp_path) as server:
        good = {**server.settings, "maxClientCnxns": 77}
        for key, value in bad.items():
            server.settings = dict(good)
            edit(server, {key: value})
            answer = command(server, "reload", 400)
            assert key in answer["error"] and not answer["changed"], answer
        server.config_path.unlink()
        os.kill(server.pid, signal.SIGHUP)
        until(lambda: len(events(server, operation="reload", result="failure")) == len(bad) + 1, "all refusals")
        assert "maxClientCnxns=0\n" in four_letter(server, "conf") and metric(server, "paddock_reload_failures") == len(bad) + 1


def test_certificates_are_renewed(tmp_path):
    def name_of_server():
        link = socket.create_connection((server.host, port), SECONDS)
        with certificates.context(authority, new).wrap_socket(link, server_hostname="localhost") as secure:
            return dict(part[0] for part in secure.getpeercert()["subject"])["commonName"]

    authority, port = certificates.Authority(tmp_path), free_port()
    old, new = authority.issue("old"), authority.issue("new")
    settings = {"secureClientPort": port, "secureClientPortAddress": "127.0.0.1", "client.certReload": "false"}
    with paddock(tmp_path / "server", {**settings, **certificates.settings(old, authority)}) as server:
        assert command(server, "reload")["certificates"] == {"client": "unchanged"}
        old.pem.write_text("broken")
        assert command(server, "reload", 400)["certificates"] == {"client": "failed"} and name_of_server() == "old"
        old.pem.write_bytes(new.pem.read_bytes())
        assert command(server, "reload")["certificates"] == {"client": "renewed"} and name_of_server() == "new"


def operate_on_sessions(server):
    client, witness = connect(server, timeout_ms=10**6), connect(server, timeout_ms=10**6)
    client.create("/e", flags=zk.EPHEMERAL)
    session = hex(client.session[0])
    command(server, f"reset_connection?session={session}")
    assert f"recved=0,sent=0,sid={session}" in four_letter(server, "cons")
    command(server, f"terminate_connection?session={client.session[0]}")
    assert refused(client.receive) == "closed"
    client = connect(server, timeout_ms=10**6, session=client.session)
    assert client.ephemerals() == ["/e"]
    command(server, f"terminate_session?session={session}")
    assert refused(client.receive) == "closed"
    until(lambda: "e" not in witness.children("/"), "the end of the session")
    until(lambda: events(server, operation="terminate_session", target=session, result="success"), "its audit line")
    witness.close()


def test_jmx_replacements_work_on_a_standalone_server(tmp_path):
    with paddock(tmp_path, {"maxSessionTimeout": 10**6}) as server:
        operate_on_sessions(server)
        refused(connect(server).auth, "unknown", "")
        assert metric(server, "auth_failed_count") == 1
        command(server, "reset_statistic?name=auth_failed")
        assert metric(server, "auth_failed_count") == 0
        for name in ("terminate_session", "terminate_session?session=0xg", "reset_statistic?name=x", "terminate_learner?id="):
            assert "must be" in command(server, name, 400)["error"]
        for name in ("terminate_session?session=1", "terminate_learner?id=1", "set_learner_master?id=1"):
            command(server, name, 404)
            assert request(server, "POST", f"/commands/{name}", login=None)[0] == 401


def test_jmx_replacements_work_in_an_ensemble(tmp_path):
    settings = {**AUDITED, "observerMasterPort": free_port(), "syncLimit": 1000, "initLimit": 1000, "maxSessionTimeout": 10**6}
    # Each server needs its own address, because all of them listen on the same observerMasterPort.
    ensemble = CustomEnsemble("paddock", tmp_path, 4, settings, host=lambda sid: f"127.0.0.{sid}", observers=[4])
    for server in ensemble.servers.values():
        server.settings.update(with_http())
    ensemble.start()
    with contextlib.ExitStack() as stack:
        members = {sid: stack.enter_context(server) for sid, server in ensemble.servers.items()}
        leader, (one, other, _) = members[ensemble.leader()], ensemble.followers()
        operate_on_sessions(members[one])
        assert metric(leader, "max_proposal_size") > 0
        command(leader, "reset_statistic?name=proposals")
        assert metric(leader, "max_proposal_size") == -1
        for sid in (one, other, one):
            command(members[4], f"set_learner_master?id={sid}")
            until(lambda sid=sid: metric(members[4], "observer_master_id") == sid, "the other master")
        command(members[4], f"set_learner_master?id={ensemble.leader()}", 404)
        for master, sid in ((members[one], 4), (leader, other)):
            elections = metric(members[sid], "looking_count")
            command(master, f"terminate_learner?id={sid}")
            until(lambda sid=sid, before=elections: (metric(members[sid], "looking_count") or 0) > before, "the end of its role")
            ensemble.wait_all_serving(SECONDS)
        until(lambda: metric(leader, "synced_followers") == 2, "both followers")
        os.kill(members[other].pid, signal.SIGSTOP)
        hang_up(leader, {"syncLimit": 4})
        until(lambda: metric(leader, "synced_followers") != 2, "the timeout, long before 1000 ticks")


def test_longer_timeouts_apply_to_open_connections(tmp_path):
    settings = {"tickTime": 200, "syncLimit": 10, "initLimit": 10, "maxSessionTimeout": 10**6}
    ensemble = Ensemble("paddock", tmp_path, 2, settings).start()
    with contextlib.ExitStack() as stack:
        members = [stack.enter_context(server) for server in ensemble.servers.values()]
        for server in members:
            hang_up(server, {"syncLimit": 1000, "initLimit": 1000})
        ensemble.wait_all_serving(SECONDS)
        client = connect(members[0], timeout_ms=10**6)
        for server in members:
            os.kill(server.pid, signal.SIGSTOP)
            time.sleep(2.5)  # Longer than the old limits.
            os.kill(server.pid, signal.SIGCONT)
            client.set_data("/", b"still connected")


def test_the_manual_lists_every_jmx_method():
    stage.need("javap")
    jar = deps.java_server(deps.DEFAULT_VERSION) / f"zookeeper-{deps.DEFAULT_VERSION}.jar"
    with zipfile.ZipFile(jar) as archive:
        beans = [name.removesuffix(".class") for name in archive.namelist() if name.endswith("MXBean.class")]
    methods = re.findall(r"abstract \S+ (?!get|is)(\w+)\(", subprocess.check_output(["javap", "-cp", jar, *beans], text=True))
    missing = [name for name in methods if f"`{name}`" not in PAGE.read_text()]
    assert len(methods) > 40 and not missing, missing


def test_the_commands_of_the_manual_work(tmp_path):
    stage.need("curl")
    with paddock(tmp_path) as server:
        script = "".join(code_blocks(PAGE.read_text()))
        script = script.replace(":8080", f":{server.settings['admin.serverPort']}").replace("paddock ", f"{stage.paddock_binary()} ")
        client = connect(server)
        names = {"PADDOCK_CONFIG": str(server.config_path), "LOGIN": SUPER, "SESSION": hex(client.session[0]), "no_proxy": "*"}
        subprocess.run(["sh", "-ec", script], env={**os.environ, **names}, check=True, stdout=subprocess.DEVNULL, timeout=SECONDS)
        until(lambda: len(events(server, operation="reload")) == 1, "the reload")
        assert refused(client.receive) == "closed"
