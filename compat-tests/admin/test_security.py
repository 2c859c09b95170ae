"""Authorization, secrets, other sites' pages, HTTPS, and the published CVEs of ZooKeeper that concern its AdminServer."""
import base64
import concurrent.futures
import contextlib
import http.client
import socket

import pytest
from testkit import HOST, certificates, digest, free_port, same, wait_for, zk

from .rig import BY_IP, SECONDS, ask, watch

ZOOKEEPERS_RULE = {"admin.snapshot.enabled": "true", "admin.restore.enabled": "true"}
BROWSER = {"User-Agent": "Mozilla/5.0", "Accept-Language": "en"}


def test_cve_2024_51504_forwarded_for_is_no_identity(rig):
    # The addresses are only text in a header.
    lists = ("192.0.2.1", "192.0.2.1, 192.0.2.9", "192.0.2.9, 192.0.2.1", "nonsense")
    for trusts, statuses in ((None, [403] * 4), ("true", [200, 403, 200, 401])):
        server = rig.server({"IPAuthenticationProvider.usexforwardedfor": trusts, **ZOOKEEPERS_RULE})
        rig.client(server).set_acl("/", ((31, "ip", "192.0.2.1"),))
        assert [ask(server, "snapshot", {**BY_IP, "X-Forwarded-For": one}).status for one in lists] == statuses
        ask(server, "snapshot", {"Authorization": "ip 192.0.2.1"}).expect(403)


def test_cve_2025_58457_snapshot_and_restore_need_every_permission(rig):
    server = rig.server({"DigestAuthenticationProvider.superDigest": digest("super:s"), **ZOOKEEPERS_RULE})
    lacking = [31 - (1 << bit) for bit in range(5)]
    rig.client(server).set_acl("/", [(perms, "digest", digest(f"u{perms}:p w")) for perms in (*lacking, 31)])
    for authorization in ("digest u31:p w", "digest super:s", "Basic " + base64.b64encode(b"u31:p w").decode()):
        backup = ask(server, "snapshot", {"Authorization": authorization}).expect(200).body
    for authorization in (*(f"digest u{perms}:p w" for perms in lacking), "digest u31:wrong", "ip"):
        ask(server, "snapshot", {"Authorization": authorization}).expect(403, "Not authorized")
        ask(server, "restore", {"Authorization": authorization}, backup).expect(403, "Not authorized")
    for authorization in ("super", "world anyone", "Basic !", "", "\xff"):
        ask(server, "restore", {"Authorization": authorization}, backup).expect(401)


def test_control_commands_give_no_more_than_zookeeper_gives(rig):
    named, root = {"Authorization": "digest ops:p"}, {"Authorization": "digest super:s"}
    # The address is only text in a header, as a proxy on this machine would add it.
    afar = {"X-Forwarded-For": "192.0.2.1"}
    callers = (BY_IP, {**BY_IP, **afar}, {"Authorization": "digest made:up", **afar}, {**named, **afar}, {**root, **afar})
    for settings, statuses in (
        ({}, [200, 403, 403, 200, 200]),
        ({"skipACL": "yes"}, [200, 403, 403, 200, 200]),
        ({"admin.restore.enabled": "false"}, [403, 403, 403, 403, 200]),
        ({"admin.restore.enabled": "false", "paddock.admin.openControl": "true"}, [200] * 5),
    ):
        server = rig.server({"DigestAuthenticationProvider.superDigest": digest("super:s"), **settings})
        rig.client(server).set_acl("/", ((31, "world", "anyone"), (31, "digest", digest("ops:p"))))
        for command in ("reload", "scrub", "disable_digest", "reset_statistic?name=latency", "shed_connections"):
            assert [ask(server, command, caller, b'{"percentage": 0}').status for caller in callers] == statuses
        for command in ("terminate_session", "terminate_connection", "reset_connection", "terminate_learner", "set_learner_master"):
            refused = [ask(server, f"{command}?session=1&id=1", caller, b"").status == 403 for caller in callers]
            assert refused == [status == 403 for status in statuses]


def test_a_bare_url_fetches_no_snapshot(rig):
    def basic(login):
        return {"Authorization": "Basic " + base64.b64encode(login.encode()).decode()}

    server = rig.server()
    ask(server, "reload", basic("a:b"), b"").expect(401)
    server = rig.server(ZOOKEEPERS_RULE)
    rig.client(server).create("/own", acl=((31, "digest", digest("alice:p")),))
    ask(server, "snapshot", basic("a:b")).expect(401, "Authorization: ip")
    ask(server, "snapshot", basic("alice:wrong")).expect(401)
    ask(server, "snapshot", basic("alice:p")).expect(200)
    ask(rig.server({"paddock.admin.openControl": "true"}), "snapshot", basic("a:b")).expect(200)
    server = rig.server({"paddock.admin.identities": f"ip:{HOST}"})
    rig.client(server).create("/own", acl=((31, "digest", digest("alice:p")),))
    assert [ask(server, "snapshot", headers).status for headers in (basic("a:b"), BY_IP)] == [403, 200]


def test_connections_are_shed_as_in_zookeeper_3_10(rig):
    server = rig.server()
    clients = [rig.client(server) for _ in range(10)]
    for body, text in ((b"", "required"), (b"{", "Invalid JSON"), (b"{}", "Missing"), (b'{"percentage": 101}', "between 0 and 100")):
        ask(server, "shed", BY_IP, body).expect(400, text)
    same(ask(server, "shed", BY_IP, b'{"percentage": 30}').json,
         {"command": "shed_connections", "error": None, "connections_shed": 3, "percentage_requested": 30})

    def is_served(client):
        with contextlib.suppress(zk.Closed, OSError):
            return bool(client.children("/"))
        return False

    assert sum(map(is_served, clients)) == 7


def test_cve_2017_5637_lists_of_watches_do_not_stop_clients(rig):
    server = rig.server()
    client = rig.client(server)
    for number in range(5000):
        client.submit(zk.EXISTS, zk.buffer(f"/{number}") + b"\1")
        client.receive()
    with concurrent.futures.ThreadPoolExecutor(20) as pool:
        lists = [pool.submit(ask, server, "wchp") for _ in range(20)]
        for done in concurrent.futures.as_completed(lists):
            client.set_data("/", b"served")
            ask(server, "/health/ready").expect(200)
            assert len(done.result().json["path_to_session_ids"]) == 5000


def test_cve_2026_24308_secrets_of_the_configuration_are_not_shown(rig):
    secrets = ("ssl.keyStore.password", "ssl.quorum.trustStore.password", "DigestAuthenticationProvider.superDigest", "plugin.token")
    server = rig.server({**dict.fromkeys(secrets, "a:hunter2"), "#old.password": "hunter2"})
    ask(server, "snapshot", {"Authorization": "hunter2"}).expect(401)
    shown = "".join(ask(server, name).body.decode() for name in ("sysp", "icfg", "envi", "conf")) + server.log_text()
    assert "hunter2" not in shown and all(f"{key}=***" in shown for key in secrets), shown


def test_names_stay_text(rig):
    server, path = rig.server(), '/"<script>\\ü'
    client = rig.client(server)
    client.create(path, flags=zk.EPHEMERAL)
    watch(client, path)
    assert list(ask(server, "wchp").json["path_to_session_ids"]) == [path]
    same(list(ask(server, "dump").json["session_id_to_ephemeral_paths"].values()), [[path]])
    answer = ask(server, "%3Cb%3E%22%0D%0AX:%20y")
    assert (answer.json["command"], answer.headers["X"], answer.headers["X-Content-Type-Options"]) == ('<b>"\r\nX: y', None, "nosniff")


def test_other_sites_read_and_change_nothing(rig):
    server = rig.server({"admin.allowedHosts": "zk.example.com, *.corp.example"})
    hosts = ("evil.example", "localhost.evil.example", "127.0.0.1.evil.example:80", "evilcorp.example")
    foreign = [{"Origin": origin} for origin in ("http://evil.example", "null", f"http://{HOST}:1", "\xff")]
    foreign += [{"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}, {"Referer": "http://evil.example/"}]
    for headers in (*foreign, *({"Host": host} for host in hosts), {"Host": "evil.example", "Origin": "http://evil.example"}):
        for path in ("stmk?traceMask=1", "envi", "/metrics"):
            ask(server, path, headers).expect(403)
    ask(server, "stmk?traceMask=1", BROWSER).expect(403)
    assert ask(server, "gtmk", BROWSER).json["tracemask"] == 306
    for host in ("localhost:9", "[::1]:8080", "10.1.2.3", socket.gethostname(), "zk.default.svc", "ZK.example.com.", "a.corp.example"):
        ask(server, "srst", {**BROWSER, "Host": host, "Referer": f"http://{host}/commands"}).expect(200)
    for host in ("zk-0", "printer.local", "zk-0.zk.default.svc.cluster.local"):
        ask(server, "srst", {**BROWSER, "Host": host, "Referer": f"http://{host}/commands"}).expect(403, "admin.allowedHosts")
        ask(server, "srst", {"Host": host}).expect(200)
    ask(server, "/health/ready", {"Host": "balancer.example", "User-Agent": "kube-probe/1.33"}).expect(200)
    ask(server, "/health/ready", {"Host": "evil.example", **BROWSER}).expect(403)


def outcome(server, tls, path="ruok"):
    with contextlib.suppress(OSError, http.client.HTTPException):
        return ask(server, path, {"Authorization": "x509"}, tls=tls).status
    return "closed"


def test_https_and_x509_work_as_in_zookeeper(rig):
    ca, peers, foreign = (certificates.Authority(rig.folder, name) for name in ("ca", "peers", "foreign"))
    own, both = ca.issue("server"), rig.folder / "both.pem"
    both.write_text(ca.pem.read_text() + peers.pem.read_text())
    settings = {**certificates.settings(own, ca), **certificates.settings(own, ca, "ssl.quorum."), "ssl.quorum.trustStore.location": both,
                "admin.portUnification": "true", "admin.needClientAuth": "true", **ZOOKEEPERS_RULE,
                "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory"}
    # A CA that is trusted for servers alone cannot vouch for a client's name.
    leaves = (ca.issue("admin"), ca.issue("other"), peers.issue("admin"), foreign.issue("admin"), ca.issue("old", expired=True), None)
    clients = [certificates.context(ca, leaf) for leaf in leaves]
    for kind in ("java", "paddock"):
        server = rig.server({**settings, "secureClientPort": free_port(), "secureClientPortAddress": HOST}, kind)
        rig.client(server).set_acl("/", ((31, "x509", "CN=admin,O=Paddock"),))
        assert (kind, [outcome(server, tls, "snapshot") for tls in (*clients, None)]) == (kind, [200, 403, 401, *["closed"] * 3, 401])
        assert ask(server, "ruok", tls=clients[0]).headers["Strict-Transport-Security"] == "max-age=86400; includeSubDomains"
        assert ask(server, "monitor", tls=clients[0]).json["insecure_admin_count"] == 1
        secure = socket.create_connection((HOST, server.settings["secureClientPort"]), SECONDS)
        with clients[0].wrap_socket(secure, server_hostname=HOST):
            wait_for(lambda server=server: len(ask(server, "cons").json["secure_connections"]) == 1, f"{kind}'s secure connection")
        server.kill()


def test_an_https_only_port_renews_its_certificate(rig):
    old, new = (certificates.Authority(rig.folder, name) for name in ("old", "new"))
    own = old.issue("server")
    server = rig.server({"ssl.quorum.keyStore.location": own.pem, "admin.forceHttps": "true", "admin.portUnification": "true"})
    for sent in (b"", b"\x16\x03\x01\x02", b"\x16" + bytes(999)):
        rig.socket(server, sent)
    assert [outcome(server, tls) for tls in (certificates.context(old), certificates.context(new), None)] == [200, "closed", 400]
    new.issue("server").pem.replace(own.pem)
    wait_for(lambda: outcome(server, certificates.context(new)) == 200, "the new certificate", SECONDS)


def test_https_without_a_key_store_closes_this_port_alone(rig):
    for key in ("admin.forceHttps", "admin.portUnification"):
        server = rig.server({key: "true"})
        rig.client(server).create("/served")
        wait_for(lambda server=server: "running without the AdminServer" in server.log_text(), "the warning", SECONDS)
        same((outcome(server, None), "ssl.quorum.keyStore.location" in server.log_text()), ("closed", True))


@pytest.mark.slow
def test_an_open_root_does_not_bypass_required_client_certificates(rig):
    ca = certificates.Authority(rig.folder)
    own = ca.issue("server")
    server = rig.server({
        **certificates.settings(own, ca), **certificates.settings(own, ca, "ssl.quorum."),
        "secureClientPort": free_port(), "secureClientPortAddress": HOST, "admin.portUnification": "true", "admin.needClientAuth": "true",
        "DigestAuthenticationProvider.superDigest": digest("super:s"),
    }, start=False)
    server.settings.update({"clientPort": None, "clientPortAddress": None})
    server.launch()
    wait_for(lambda: outcome(server, None, "/health/ready") == 200, "the start", SECONDS)
    ask(server, "snapshot", BY_IP).expect(403, "Clients need a certificate")
    ask(server, "snapshot", BY_IP, tls=certificates.context(ca, ca.issue("client"))).expect(200)
    ask(server, "snapshot", {"Authorization": "digest super:s"}).expect(200)


@pytest.mark.slow
def test_basic_credentials_are_found_among_many_acls(rig):
    server = rig.server(ZOOKEEPERS_RULE)
    client = rig.client(server)
    # The server searches about 8,000 entries in one step.
    for node in range(11):
        client.create(f"/n{node}", acl=[(31, "digest", digest(f"u{node}:{entry}")) for entry in range(1000)])
    for login, status in [*((f"u{node}:7", 200) for node in range(11)), ("u9:wrong", 401)]:
        ask(server, "snapshot", {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"}).expect(status)
