"""What the AdminServer gives to callers on other hosts. The addresses belong to the test's own network namespace."""
import contextlib
import http.client
import itertools

import pytest
from testkit import HOST, digest, run_paddock, same, wait_for, zk

from .rig import OUTER_ADDRESS, SECONDS, Answer, port

pytestmark = pytest.mark.usefixtures("own_network")

KEY = "paddock.admin.identities"
EXPOSED = {"admin.serverAddress": "0.0.0.0", "DigestAuthenticationProvider.superDigest": digest("super:s"),
           KEY: f"digest:{digest('ops:p')}"}
OWNER_ONLY = ((31, "digest", digest("owner:p")),)
RARE_PROXY_HEADERS = ("X-Forwarded-Host", "X-Envoy-External-Address", "CF-Connecting-IP", "True-Client-IP")
# The source address, the destination address and further headers.
ROUTES = {
    "local": (HOST, HOST, {}),
    "remote": (OUTER_ADDRESS, OUTER_ADDRESS, {}),
    "sidecar": ("127.0.0.6", OUTER_ADDRESS, {}),
    "HTTP sidecar": (HOST, HOST, {"X-Forwarded-Proto": "http"}),
    "proxy": (HOST, HOST, {"X-Forwarded-For": OUTER_ADDRESS}),
    **{name: (HOST, HOST, {name: OUTER_ADDRESS}) for name in RARE_PROXY_HEADERS},
}
USERS = {"stranger": "ip", "owner": "digest owner:p", "super": "digest super:s", "ops": "digest ops:p"}


def call(server, command, route, user="stranger", body=None):
    source, destination, headers = ROUTES[route]
    with contextlib.closing(http.client.HTTPConnection(destination, port(server), SECONDS, (source, 0))) as link:
        path = command if command.startswith("/") else f"/commands/{command}"
        link.request("GET" if body is None else "POST", path, body, {"Authorization": USERS[user], **headers})
        return Answer(link.getresponse())


def super_client(rig, server):
    client = rig.client(server)
    client.auth("digest", b"super:s")
    return client


@pytest.mark.parametrize(("snapshot_key", "restore_key"), [(None, None), ("true", None), (None, "true"), ("false", "false")])
def test_who_may_snapshot_and_restore(rig, snapshot_key, restore_key):
    keys = {"snapshot": snapshot_key, "restore": restore_key}
    server = rig.server(EXPOSED | {f"admin.{command}.enabled": value for command, value in keys.items()})
    client = super_client(rig, server)
    client.create("/app")
    found = {}
    expected = {}
    for root, tree in itertools.product(("open", "restricted"), ("protected", "unprotected")):
        client.set_acl("/", zk.OPEN if root == "open" else OWNER_ONLY)
        client.set_acl("/app", OWNER_ONLY if tree == "protected" else zk.OPEN)
        for command, route, user in itertools.product(keys, ROUTES, USERS):
            case = (root, tree, command, route, user)
            # An authorized restore rejects the empty body with 400, which leaves the tree unchanged for the next case.
            answer = call(server, command, route, user, b"" if command == "restore" else None)
            found[case] = (answer.status, KEY.encode() in answer.body)
            if (root, tree) != ("open", "unprotected") and keys[command] is None and user not in {"super", "ops"}:
                expected[case] = (403, True)
            elif (root, user) == ("restricted", "stranger"):
                expected[case] = (403, False)
            elif keys[command] == "false":
                expected[case] = (503, False)
            else:
                expected[case] = (200 if command == "snapshot" else 400, False)
    same(found, expected)


def test_a_read_only_znode_counts_as_protected_after_a_restart_and_a_restore(rig, tmp_path):
    server = rig.server(EXPOSED)
    empty = call(server, "snapshot", "remote").expect(200).body
    # /zookeeper/config has the same ACL, and does not count.
    rig.client(server).create("/app", acl=((1, "world", "anyone"),))
    protected = call(server, "snapshot", "local", "ops").expect(200).body
    server.restart()
    call(server, "restore", "remote", body=empty).expect(403)
    refused = run_paddock("backup", tmp_path / "backups", "--admin-server", f"{OUTER_ADDRESS}:{port(server)}", code=1)
    assert KEY in refused.stderr
    for command in ("restore", "snapshot"):
        line = f"refused the AdminServer command {command} from {OUTER_ADDRESS}"
        wait_for(lambda line=line: line in server.log_text(), line)
    call(server, "restore", "local", "ops", empty).expect(200)
    call(server, "restore", "remote", body=protected).expect(200)
    call(server, "snapshot", "remote").expect(403)
    rig.client(server).delete("/app")
    call(server, "snapshot", "remote").expect(200)


def test_the_log_is_closed_to_strangers_even_if_snapshots_are_open(rig):
    server = rig.server(EXPOSED | {"admin.changes.enabled": "true", "admin.snapshot.enabled": "true"})
    rig.client(server).create("/app", acl=OWNER_ONLY)
    for path, route in itertools.product(("/v1/changes/app?after=0", "/v1/history/app"), ROUTES):
        assert [call(server, path, route, user).status for user in USERS] == [403, 403, 200, 200]


def test_a_key_in_a_jvm_flag_is_explicit_too(rig, monkeypatch):
    monkeypatch.setenv("JVMFLAGS", "-Dzookeeper.admin.snapshot.enabled=true")
    server = rig.server(EXPOSED)
    rig.client(server).create("/app", acl=OWNER_ONLY)
    call(server, "snapshot", "remote").expect(200)


def test_a_caller_behind_a_sidecar_cannot_expire_a_session(rig):
    server = rig.server(EXPOSED)
    command = f"expire_session?session={rig.client(server).session[0]}"
    call(server, command, "sidecar", body=b"").expect(403)
    call(server, command, "local", body=b"").expect(200)


def test_a_proxied_visitor_is_not_local_and_has_only_a_trusted_forwarded_address(rig):
    def shown(server, route):
        return [path for path in ("/open", "/local", "/outer") if call(server, f"/page/data{path}", route).status == 200]

    for settings, expected in (
        ({}, {"local": ["/open", "/local"], "proxy": [], "HTTP sidecar": []}),
        ({"clientPortAddress": "0.0.0.0"}, {"local": ["/open", "/local"], "proxy": ["/open"], "HTTP sidecar": ["/open"]}),
        ({"clientPortAddress": "0.0.0.0", "IPAuthenticationProvider.usexforwardedfor": "true"},
         {"local": ["/open", "/local"], "proxy": ["/open", "/outer"], "HTTP sidecar": ["/open"]}),
    ):
        server = rig.server(settings | {KEY: f"ip:{HOST}"})
        client = rig.client(server)
        for path, acl in (("/open", zk.OPEN), ("/local", ((31, "ip", HOST),)), ("/outer", ((31, "ip", OUTER_ADDRESS),))):
            client.create(path, acl=acl)
        client.create("/member", flags=zk.EPHEMERAL)
        same({route: shown(server, route) for route in expected}, expected)
        assert [b"/member" in call(server, "dump", route).body for route in expected] == [bool(paths) for paths in expected.values()]
        assert [call(server, "snapshot", route).status for route in expected] == [200, 403, 403]
        assert {call(server, "snapshot", route).status for route in RARE_PROXY_HEADERS} == {403}


def test_an_open_root_is_a_finding_only_if_it_exposes_protected_znodes(rig):
    def has_finding(server):
        return "[open-root-acl]" in run_paddock("status", server.config_path).stdout

    disabled = {"admin.snapshot.enabled": "false", "admin.restore.enabled": "false"}
    enabled = {"admin.snapshot.enabled": "true"}
    harmless = [rig.server(settings) for settings in (enabled, EXPOSED, EXPOSED | disabled, EXPOSED | enabled | {"skipACL": "yes"})]
    unprotected = rig.server(EXPOSED | enabled)
    exposed = rig.server(EXPOSED | enabled)
    for server in (*harmless, exposed):
        rig.client(server).create("/app", acl=OWNER_ONLY)
    wait_for(lambda: has_finding(exposed), "the finding")
    rig.client(exposed).set_acl("/", OWNER_ONLY)
    wait_for(lambda: not has_finding(exposed), "the end of the finding")
    assert [has_finding(server) for server in (*harmless, unprotected)] == [False] * 5
