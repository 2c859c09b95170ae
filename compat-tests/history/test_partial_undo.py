"""`paddock undo` when it cannot restore everything: a client has recreated a parent, or an ACL denies a write."""
import json
import re
import shlex

import pytest
from testkit import digest, same, servers, zk
from testkit.profile_clients import admin_url

from .scene import AUTH, FEED, PRIVATE, READABLE, SUPER, connect, run, tree

AS_SUPER = ("--auth", f"digest:{SUPER}")


def delete(server: servers.Server, paths: list[str]) -> list[str]:
    """Deletes the znodes in reverse order, and returns the arguments that undo all of these deletes."""
    with connect(server, SUPER) as client:
        zxids = [client.call(zk.DELETE, zk.delete_body(path)).zxid for path in reversed(paths)]
    return ["undo", "/app", "--deletion", f"{zxids[0]:#x}..{zxids[-1]:#x}", "--config", str(server.config_path)]


@pytest.mark.profiles
def test_a_recreated_parent_regains_its_counter_and_acl(start):
    testbed = start({**FEED, "authProvider.x509": "org.apache.zookeeper.server.auth.X509AuthenticationProvider"})
    server = testbed.server
    client = connect(server)
    acls = {"/app": PRIVATE, "/app/ids": zk.OPEN, "/app/it's $HOME": (*READABLE, (1, "x509", "CN=a b,O=c")), "/app/config": PRIVATE}
    for path, acl in acls.items():
        client.create(path, None, acl)
    for _ in range(5):
        client.delete(client.create("/app/ids/id-", flags=zk.SEQUENTIAL))
    before = tree(client, "/app")
    undo = delete(server, list(acls))
    for path in list(acls)[:3]:
        client.create(path, b"")
    client.delete(client.create("/app/ids/id-", flags=zk.SEQUENTIAL))

    below = ["undo", "/app/config", *undo[2:4], "--from", admin_url(server), "--server", testbed.address, "--dry-run", "--json"]
    [parent] = json.loads(run(testbed, *below))["lost_acls"]
    words = shlex.split(parent["command"])
    assert words[2:4] + words[-5:-1] == ["--server", testbed.address, "setAcl", "-v", "0", "/app"]
    options = " ".join(words[4:-5])
    assert ("--tls-ca" in options, "--sasl-" in options) == (testbed.has_tls, testbed.has_sasl)
    assert testbed.has_tls or testbed.has_sasl or not options

    shown = run(testbed, *undo, *AUTH, says="1 recreated znodes may already have issued")
    same(tuple(tree(client, "/app")[""][1]), zk.OPEN)
    commands = re.findall(r"restore the ACL: paddock (.*)", shown)
    assert len(commands) == 2
    for command in commands:
        run(testbed, *shlex.split(command))
    same({path: entry[1:] for path, entry in tree(client, "/app").items()}, {path: entry[1:] for path, entry in before.items()})
    assert client.create("/app/ids/id-", flags=zk.SEQUENTIAL) == "/app/ids/id-0000000005"
    assert "ACL" not in run(testbed, *undo, *AUTH, says="nothing to do")


@pytest.mark.parametrize("kind", [pytest.param("paddock", marks=pytest.mark.profiles), pytest.param("java", marks=pytest.mark.long)])
def test_denied_znodes_do_not_block_the_rest(start, kind):
    testbed = start(FEED, kind)
    server = testbed.server
    client = connect(server, SUPER)
    # The first two are not deleted. Their ACLs are unreadable and therefore look alike, but only the second allows a create.
    acls = {
        "/app/a-closed": ((31, "digest", digest("other:x")),),
        "/app/b-dropbox": ((4, "world", "anyone"),),
        "/app/ip": ((31, "ip", "192.0.2.1"),),
        "/app/no-create": ((27, "world", "anyone"),),
        "/app/no-delete": ((23, "world", "anyone"),),
        "/app/open": zk.OPEN,
    }
    client.create("/app")
    for path, acl in acls.items():
        client.create(path, b"parent", acl)
        client.create(f"{path}/child", b"child")
    client.create("/app/ip/child/below")
    client.delete(client.create("/app/no-delete/gone"))
    before = tree(client, "/app")
    undo = delete(server, sorted({f"/app{path}" for path in before if path} - set(list(acls)[:2])))
    denied = ["/app/a-closed/child", "/app/ip/child", "/app/ip/child/below", "/app/no-create/child"]
    guards = ["/app/a-closed", "/app/ip", "/app/no-create", "/app/no-delete"]

    planned = json.loads(run(testbed, *undo, "--dry-run", "--json", code=3))
    same(planned["denied"], {"znodes": denied, "counters": ["/app/no-delete"], "by": guards})
    assert client.children("/app") == ["a-closed", "b-dropbox"]
    shown = run(testbed, *undo, code=3, says="ACLs deny restoring 4 znodes and 1 sequence counters")
    assert re.findall(r"denied  (/.*)", shown) == denied
    same({path: entry[:2] for path, entry in tree(client, "/app").items()},
         {path: entry[:2] for path, entry in before.items() if f"/app{path}" not in denied})
    run(testbed, *undo, code=1, says="/app/ip exists, but this session may not read it")
    run(testbed, *undo, *AS_SUPER, says="4 znodes are back")
    after = tree(client, "/app")
    same({path: (*entry[:2], min(entry[2], before[path][2])) for path, entry in after.items()}, before)
