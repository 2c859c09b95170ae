"""The REST API, and the checks that it shares with the web page's requests."""
import base64
import subprocess
import time
from urllib.parse import quote

from testkit import admin_settings, certificates, code_blocks, digest, same, servers, stage, url, wait_for, zk
from testkit.browser import retry

from .fixtures import ALICE, BOB, DATA, PRIVATE, READABLE, SECONDS, call, ensemble, fill, receive, send, standalone, watch

PAGE_READS = [f"GET /page/{rest}" for rest in ("data/", "acl/", "znode/", "children?path=/", "find", "sessions", "connections", "watches")]


def await_figure(server, name, value):
    wait_for(lambda: call(server, "GET /page/status")[name] == value, f"{value} {name}", SECONDS)


def waiting(server, target):
    """The connection of a request that has set its watch, which counts twice."""
    connection = send(server, f"GET /v1/data{target}&timeout=600")
    await_figure(server, "watches", 2)
    return connection


def test_writes_are_seen_by_a_client(tmp_path):
    with standalone(tmp_path, {**DATA, "extendedTypesEnabled": "true"}) as (server, client):
        path, value = '/a/b/ü "<i>%2F+?#', bytes(range(256))
        target = f"/v1/data{quote(path)}"
        call(server, f"PUT {target}", value, 404, "NO_NODE")
        call(server, f"PUT {target}?parents&version=0", value, 404, "NO_NODE")
        assert call(server, f"PUT {target}?parents", value, 201)["path"] == path
        (data, stat), znode = client.get_data(path), call(server, f"GET {target}")
        assert (data, base64.b64decode(znode["base64"]), call(server, f"GET {target}?raw")) == (value,) * 3
        assert {name: int(str(field), 0) for name, field in znode["stat"].items()} == stat._asdict()
        call(server, "POST /v1/data/copy?json", znode, 201)
        call(server, "POST /v1/data/copy", b"", 409, "NODE_EXISTS")
        call(server, "PUT /v1/data/copy?version=1", b"", 409, "BAD_VERSION")
        assert client.get_data("/copy")[0] == value
        call(server, "PUT /v1/data/copy?version=0&json", {"data": None})
        assert client.get_data("/copy")[0] is None
        assert call(server, "POST /v1/data/a/?sequential", b"", 201)["path"] == "/a/0000000001"
        call(server, "POST /v1/data/a/lease?ttl=600000", b"", 201)
        call(server, "POST /v1/data/a/box?container", b"", 201)
        call(server, "DELETE /v1/data/a", None, 409, "NOT_EMPTY")
        call(server, "DELETE /v1/data/a?recursive&version=7", None, 409, "BAD_VERSION")
        assert call(server, "DELETE /v1/data/a?recursive")["deleted"] == 6
        call(server, "DELETE /v1/data/copy?version=1")
        assert client.children("/") == ["zookeeper"]


def test_a_czxid_protects_a_recreated_znode(tmp_path):
    with standalone(tmp_path, DATA) as (server, client):
        old = call(server, "POST /v1/data/a", b"old", 201)["stat"]["czxid"]
        client.delete("/a")
        call(server, f"PUT /v1/data/a?czxid={old}", b"mine", 404, "NO_NODE")
        new = call(server, "POST /v1/data/a", b"theirs", 201)["stat"]["czxid"]
        before = client.get_data("/a")
        for request, body in (("PUT /v1/data/a?", b""), ("PUT /v1/acl/a?", ["world:anyone:r"]), ("DELETE /v1/data/a?", None),
                              ("DELETE /v1/data/a?recursive&", None)):
            call(server, f"{request}version=0&czxid={old}", body, 409, "BAD_VERSION")
            call(server, f"{request}version=1&czxid={new}", body, 409, "BAD_VERSION")
            call(server, f"{request}czxid=", body, 400, "BAD_REQUEST")
        for operation in ({"op": "set", "data": ""}, {"op": "delete"}, {"op": "check", "version": 0}):
            operations = [{"op": "create", "path": "/b"}, {**operation, "path": "/a", "czxid": old}]
            assert call(server, "POST /v1/multi", operations, 409, "BAD_VERSION")["index"] == 1
        assert (client.get_data("/a"), sorted(client.children("/"))) == (before, ["a", "zookeeper"])
        call(server, f"PUT /v1/data/a?czxid={new}", b"mine")
        call(server, "POST /v1/multi", [{"op": "set", "path": "/a", "data": "", "czxid": new}])
        call(server, f"PUT /v1/acl/a?czxid={new}", ["world:anyone:cda"])
        call(server, f"PUT /v1/acl/a?czxid={new}", ["world:anyone:cdrwa"])
        call(server, "PUT /v1/data/a/b/c?parents", b"", 201)
        call(server, "DELETE /v1/data/a?recursive&maxChildren=0", None, 409, "NOT_EMPTY")
        assert call(server, f"DELETE /v1/data/a?recursive&maxChildren=1&czxid={new}")["deleted"] == 3


def test_a_multi_is_all_or_nothing(tmp_path):
    with standalone(tmp_path, DATA) as (server, client):
        operations = [{"op": "create", "path": "/m"}, {"op": "create", "path": "/m/n-", "sequential": True},
                      {"op": "set", "path": "/m", "base64": "AP8="}, {"op": "check", "path": "/m", "version": 0},
                      {"op": "delete", "path": "/m/n-0000000000"}]
        assert call(server, "POST /v1/multi", operations, 409, "BAD_VERSION")["index"] == 3
        assert client.children("/") == ["zookeeper"]
        operations[3]["version"] = 1
        results = call(server, "POST /v1/multi", operations)["results"]
        assert (len(results), results[1]["path"], results[2]["stat"]["version"]) == (5, "/m/n-0000000000", 1)
        assert (client.get_data("/m")[0], client.children("/m")) == (b"\0\xff", [])


def test_a_wait_misses_no_change(tmp_path):
    with standalone(tmp_path, DATA) as (server, client):
        before = call(server, "GET /v1/data/w", None, 404)["zxid"]
        waiter = waiting(server, f"/w?wait={before}")
        client.create("/w", b"1")
        waiter = waiting(server, f"/w?raw&wait={receive(waiter).body['zxid']}")
        client.create("/w/child")
        client.set_data("/w", b"2")
        answer = receive(waiter)
        assert (answer.body, answer.headers["X-Version"]) == (b"2", "1")
        zxid = answer.headers["X-Zxid"]
        waiter = waiting(server, f"/w?children&wait={zxid}")
        client.delete("/w/child")
        assert receive(waiter).body["children"] == []
        # Changes between two requests, and none.
        same(call(server, f"GET /v1/data/w?wait={before}&timeout=600")["data"], "2")
        call(server, f"GET /v1/data/w/child?wait={zxid}&timeout=600", None, 404, "NO_NODE")
        assert call(server, f"GET /v1/data/w?wait={zxid}&timeout=1")["data"] == "2"
        waiter = waiting(server, f"/w?wait={zxid}")
        client.delete("/w")
        assert receive(waiter).status == 404
        waiting(server, f"/?wait={zxid}").close()
        await_figure(server, "watches", 0)
        await_figure(server, "sessions", 1)


def test_a_wait_outlasts_the_session_timeout_and_idle_sessions_close(tmp_path):
    with servers.Server("paddock", tmp_path, {**admin_settings(), **DATA, "tickTime": "200"}) as server:
        began = time.monotonic()
        call(server, "GET /v1/data/?wait=0&timeout=5")
        assert time.monotonic() - began >= 5
        await_figure(server, "sessions", 0)
        assert "zk_stale_sessions_expired\t0\n" in servers.four_letter(server, "mntr")


def test_waits_leave_room_for_other_requests(tmp_path):
    with standalone(tmp_path, DATA) as (server, client):
        waiters = [send(server, "GET /v1/data/?wait=0&timeout=600&raw") for _ in range(256)]
        await_figure(server, "watches", 2 * 256)
        call(server, "GET /v1/data/?wait=0", None, 429, "TOO_MANY_WAITS")
        client.set_data("/", b"go")
        assert {receive(waiter).body for waiter in waiters} == {b"go"}


def test_long_lists_come_in_pages(tmp_path):
    with standalone(tmp_path, DATA) as (server, client):
        names = fill(client, "/many", 12000)
        first = call(server, "GET /v1/data/many?children")
        second = call(server, f"GET /v1/data/many?children&after={first['children'][-1]}")
        same((first["more"], second["more"], first["children"] + second["children"]), (True, False, names))
        assert call(server, "GET /v1/data/many?children&raw&contains=1199&limit=2") == b"item-0001199\nitem-0011199\n"
        call(server, "GET /v1/data/many?children&raw", None, 400)
        call(server, "DELETE /v1/data/many?recursive", None, 413, "TOO_LARGE")
        assert call(server, "GET /page/find?text=item")["count"] == 12000
        for name in names[:2000]:
            watch(client, f"/many/{name}")
        watches = call(server, "GET /page/watches")
        assert (watches["count"], len(watches["rows"])) == (2000, 200)


def test_acls_apply_to_the_login_and_the_address_of_the_caller(tmp_path):
    with standalone(tmp_path, DATA) as (server, client):
        client.create("/private", b"1", PRIVATE)
        client.create("/private/hidden")
        watch(client, "/private/hidden")
        for target in ("/v1/data/private", "/v1/data/private?children", "/v1/acl/private",
                       "/page/znode/private", "/page/children?path=/private"):
            call(server, f"GET {target}", login=ALICE)
            for login in (None, BOB, "alice:wrong"):
                call(server, f"GET {target}", None, 403, "NO_AUTH", login=login)
        for request in ("PUT /v1/data/private", "POST /v1/data/private/x", "DELETE /v1/data/private?recursive",
                        "GET /v1/data/private?wait=999"):
            call(server, request, None, 403, "NO_AUTH", login=BOB)
        for resource in ("find", "watches"):
            assert [call(server, f"GET /page/{resource}?text=hidden", login=login)["count"] for login in (ALICE, BOB)] == [1, 0]
        call(server, "PUT /v1/acl/private?version=0", ["auth::cdrwa", "ip:127.0.0.2:r"], login=ALICE)
        assert call(server, "GET /v1/acl/private", source="127.0.0.2")["acl"] == ["digest:alice:x:cdrwa", "ip:127.0.0.2:r"]
        for headers in ({}, {"X-Forwarded-For": "127.0.0.2"}, {"X-Forwarded-For": "127.0.0.2", "Authorization": "ip 127.0.0.2"}):
            call(server, "GET /v1/data/private", None, 403, headers=headers)
        call(server, "POST /v1/data/bob/own?parents&acl=auth::cdrwa", b"", 201, headers={"Authorization": f"digest {BOB}"})
        assert call(server, "GET /v1/acl/bob", login=BOB)["acl"] == [f"digest:{digest(BOB)}:cdrwa"]


def test_by_default_only_a_known_login_writes(tmp_path):
    with standalone(tmp_path, {"DigestAuthenticationProvider.superDigest": digest("super:user")}) as (server, client):
        client.create("/open", b"1")
        client.create("/of-alice", b"1", READABLE)
        call(server, "GET /v1/data/open", None, 403, "DISABLED", login=ALICE)
        for request in ("PUT /page/data/open", "DELETE /page/data/open", "POST /page/data/new", "PUT /page/acl/open"):
            call(server, request, None, 401, "LOGIN_REQUIRED")
            call(server, request, None, 401, "LOGIN_REQUIRED", headers={"Authorization": "ip"})
            call(server, request, None, 403, "UNKNOWN_IDENTITY", login="alice:wrong")
        assert client.get_data("/open")[0] == b"1"
        call(server, "PUT /page/data/open", b"2", login=ALICE)
        call(server, "PUT /page/data/of-alice", b"2", login="super:user")
        server.settings["admin.page.enabled"] = "false"
        server.restart()
        for request in ("GET /", "GET /page/status", *PAGE_READS):
            call(server, request, None, 404, "DISABLED")


def test_limits_quotas_and_the_audit_log_apply(tmp_path):
    settings = {"enforceQuota": "true", "jute.maxbuffer": "2000", "maxClientCnxns": "2", "audit.enable": "true"}
    with standalone(tmp_path, {**DATA, **settings}) as (server, client):
        for path, data in (("", b""), ("/zookeeper_limits", b"count=-1,bytes=-1=;byteHardLimit=5"),
                           ("/zookeeper_stats", b"count=0,bytes=0")):
            client.create(f"/zookeeper/quota/q{path}", data)
        call(server, "PUT /v1/data/q", b"1234", 201, login=BOB, source="127.0.0.2")
        audit = server.data_dir / "zookeeper_audit.log"
        wait_for(lambda: "user=bob,127.0.0.2\tip=127.0.0.2\toperation=create\tznode=/q\t" in audit.read_text(), "the audit line", SECONDS)
        assert "failure" not in audit.read_text()
        call(server, "PUT /v1/data/q", b"123456", 507, "QUOTA_EXCEEDED")
        for size, status in ((1900, 201), (1999, 413), (5000, 413)):
            call(server, "PUT /v1/data/large", bytes(size), status)
        waiter = waiting(server, "/?wait=0")
        call(server, "GET /v1/data/", None, 429, "TOO_MANY_CONNECTIONS")
        waiter.close()


def test_enforced_authentication_applies(tmp_path):
    with standalone(tmp_path, {**DATA, "enforce.auth.enabled": "true", "enforce.auth.schemes": "digest"}) as (server, _):
        for request in ("GET /v1/data/", "PUT /v1/data/", *PAGE_READS):
            call(server, request, None, 401, "LOGIN_REQUIRED")
            call(server, request, login=ALICE)


def test_a_server_that_requires_certificates_requires_them_over_http(tmp_path):
    clients, peers = certificates.Authority(tmp_path / "clients", "clients"), certificates.Authority(tmp_path / "peers", "peers")
    both = tmp_path / "both.pem"
    both.write_text(clients.pem.read_text() + peers.pem.read_text())
    own = peers.issue("server")
    server = servers.Server("paddock", tmp_path / "server", {
        **admin_settings(), **DATA, **certificates.settings(own, clients), **certificates.settings(own, peers, "ssl.quorum."),
        "ssl.quorum.trustStore.location": str(both), "admin.portUnification": "true", "admin.needClientAuth": "true",
        "secureClientPort": str(servers.free_port()), "secureClientPortAddress": servers.HOST, "ssl.clientHostnameVerification": "true",
    })
    server.settings.update(clientPort=None, clientPortAddress=None)
    server.launch()
    with server:
        retry(lambda: call(server, "GET /health/ready"))
        client, peer = certificates.context(peers, clients.issue("app")), certificates.context(peers, own)
        for request in ("GET /v1/data/", "PUT /v1/data/", *PAGE_READS):
            for options in ({}, {"login": ALICE}, {"tls": peer}, {"tls": client, "source": "127.0.0.2"}):
                call(server, request, None, 403, **options)
            call(server, request, tls=client)
        for request in ("GET /commands/snapshot", "POST /commands/restore", "POST /commands/reload"):
            call(server, request, b"x" if request.startswith("POST") else None, 403, login=ALICE)
        call(server, "POST /commands/reload", tls=client, login=ALICE)
        call(server, "POST /page/data/own?acl=auth::cdrwa", b"", 201, tls=client)
        assert call(server, "GET /v1/acl/own", tls=client)["acl"] == ["x509:CN=app,O=Paddock:cdrwa"]
        call(server, "PUT /v1/acl/", ["auth::cdrwa"], tls=client, login=ALICE)
        call(server, "GET /commands/sessions", login=ALICE)
        call(server, "POST /commands/reload", None, 403, login=ALICE)


def test_followers_write_and_a_member_without_a_quorum_does_not(tmp_path):
    with ensemble(tmp_path, DATA) as (leader, follower, other):
        call(follower, "PUT /v1/data/a", b"1", 201)
        call(follower, "PUT /v1/acl/a", ["ip:127.0.0.2:w", "world:anyone:r"])
        call(follower, "PUT /v1/data/a", b"2", 403, "NO_AUTH")
        zxid = call(follower, "PUT /v1/data/a", b"2", source="127.0.0.2")["zxid"]
        assert call(other, "GET /v1/data/a?sync&raw") == b"2"
        waiter = waiting(follower, f"/a?wait={zxid}")
        other.kill()
        leader.kill()
        assert receive(waiter).body["error"] == "CONNECTION_LOSS"
        for request in ("GET /v1/data/a", "PUT /v1/data/b", *PAGE_READS):
            call(follower, request, None, 503, "NOT_SERVING")
        follower.settings["readonlymode.enabled"] = "true"
        follower.restart()
        call(follower, "GET /v1/data/a", None, 503, "NOT_SERVING")
        assert (call(follower, "GET /v1/data/a?stale&raw"), call(follower, "GET /page/data/a?raw")) == (b"2", b"2")
        call(follower, "GET /v1/data/a", None, 503, "NOT_SERVING")
        call(follower, "PUT /page/data/b", b"", 503, "NOT_READ_ONLY", login=ALICE)


def test_bad_input_is_explained_and_changes_nothing(tmp_path):
    with standalone(tmp_path, DATA) as (server, client):
        client.create("/a", b"1")
        before = zk.dump(client)
        for request, body, status, text in (
            *((f"PUT /v1/data/{path}", b"", 400, "not the path") for path in ("a/", "/a", "a/../b", "a%00", "a%0D%0AX:%20y")),
            *((f"PUT /v1/data/a?version={version}", b"", 400, "whole number") for version in ("", "x", "0.0", "4294967296")),
            ("PUT /v1/data/a?verison=5", b"", 400, "takes version"),
            ("PUT /v1/data/a?version=5&version=0", b"", 400, "twice"),
            ("PUT /v1/data/a?json", {}, 400, "data or base64"),
            ("PUT /v1/data/a?json", {"data": 5}, 400, "a string"),
            ("PUT /v1/data/a?json", {"base64": "!"}, 400, "cannot be decoded"),
            ("PUT /v1/data" + "/deep" * 200 + "?parents", b"", 400, "at most 100"),
            ("POST /v1/data/b?ephemeral", b"", 400, "use ttl"),
            ("POST /v1/data/b?ttl=5", b"", 400, "extendedTypesEnabled"),
            ("POST /v1/data/b?acl=world", b"", 400, "world:anyone:cdrwa"),
            ("PUT /v1/acl/a", [], 400, "empty"),
            ("DELETE /v1/data/?recursive", None, 400, "reserved"),
            ("DELETE /v1/data/a", {"version": 5}, 400, "no body"),
            ("GET /v1/data/a?wait=1&timeout=601", None, 400, "0 to 600"),
            ("POST /v1/multi", b"[" * 10000, 400, "not JSON"),
            ("POST /v1/multi", [{"a": 0}] * 100000, 413, "JSON values"),
            ("POST /v1/multi", [{"op": "delete", "path": "/a"}, {"op": "get", "path": "/a"}], 400, "op must be"),
            ("POST /v1/multi", [{"op": "delete", "path": "/a", "version": None}], 400, "whole number"),
            ("GET /v1/datas", None, 404, "/v1/data/PATH"),
        ):
            message = call(server, request, body, status)["message"]
            assert text in message, (request, message)
        call(server, "PATCH /v1/data/a", b"", 405)
        call(server, "PUT /v1/data/a", b"", 400, headers={"If-Match": '"5"'})
        call(server, "PUT /v1/data/a", b"", 401, headers={"Authorization": "Bearer x"})
        for headers in ({"Origin": "http://other.example"}, {"Host": "other.example"}):
            for request in ("GET /v1/data/a", "POST /v1/data/b", "GET /page/status", *PAGE_READS):
                call(server, request, None, 403, headers=headers)
        same(zk.differences(before, zk.dump(client)), [])


def test_the_examples_of_the_manual_work(tmp_path):
    stage.need("curl")
    blocks = code_blocks((stage.ROOT / "docs/reference/http-data.md").read_text())
    with standalone(tmp_path, DATA) as (server, client):
        script = "".join(blocks).replace("http://127.0.0.1:8080", url(server))
        done = subprocess.run(["sh", "-ec", script], cwd=tmp_path, capture_output=True, text=True, timeout=SECONDS)
        assert done.returncode == 0, done.stdout + done.stderr
        assert (client.get_data("/app/mode")[0], (tmp_path / "mode.txt").read_text()) == (b"red", "green")
