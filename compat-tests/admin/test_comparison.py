"""Every command and alias beside a Java server in the same role: status, content type, keys and JSON types."""
import re
import time

import pytest
from testkit import sync, zk

from .rig import BY_IP, ask, expect_expired, snapshot, watch

ALIASES = ("conf", "config", "cons", "env", "envi", "gtmk", "icfg", "isro", "lsnp", "lead", "mntr", "obsr", "srvr", "stat", "sysp", "wchc",
           "wchp", "wchs", "snap", "stmk", "crst", "orst", "srst")
SAME_BYTES = ("ruok", "isro", "gtmk", "stmk?traceMask=7", "gtmk", "stmk", "stmk?traceMask=x", "nope", "ruok/", "wchs", "srst", "snap")
# Properties that describe a JVM, or that the test gives to it.
OF_JVM = re.compile(
    r"/(java\.|jdk\.|sun\.|native\.|std(in|out|err)\.|user\.(country|language|timezone)|logback|compat\.|jetty\.|zookeeper\.jmx)"
)
# Sessions that must last through a comparison without a ping.
SETTINGS = {"minSessionTimeout": 600_000, "maxSessionTimeout": 600_000}


def shape(value, path=""):
    """Each path with its type. Ids and times as keys count as one key, and so do the items of an array."""
    found = {f"{path}: {type(value).__name__}"}
    if isinstance(value, dict):
        return found.union(*(shape(item, f"{path}/{'N' if key.isdigit() else key}") for key, item in value.items()))
    return found.union(*(shape(item, f"{path}[]") for item in value)) if isinstance(value, list) else found


def use(rig, server, role):
    client = rig.client(server)
    client.create(f"/{role}", b"x", flags=zk.EPHEMERAL)
    # A Java member counts its own write of /zookeeper/config, and so has the metrics of this namespace from its start.
    client.create(f"/zookeeper/{role}", flags=zk.EPHEMERAL)
    # `hash` has an entry for every 128 txns.
    for _ in range(130):
        client.submit(zk.SET_DATA, zk.set_data_body(f"/{role}", b"y"))
    for _ in range(130):
        client.receive()
    watch(client, f"/{role}")
    return client


def differences(java, paddock, request, headers=None):
    theirs, ours = (ask(server, request, headers) for server in (java, paddock))
    heads = [(one.status, one.headers["Content-Type"], one.json["command"], one.json["error"], "last_zxid" in one.headers,
              "snapshot_size" in one.headers) for one in (theirs, ours)]
    missing, added = shape(theirs.json) - shape(ours.json), shape(ours.json) - shape(theirs.json)
    if theirs.json["command"] == "system_properties":
        missing = {key for key in missing if not OF_JVM.match(key)}
    if theirs.json["command"] == "monitor":
        added = {key for key in added if not re.search(r"paddock_|\bop_count_|\bttl_node_", key)}
    return [f"{request}: {heads}, missing {sorted(missing)}, added {sorted(added)}"] if heads[0] != heads[1] or missing or added else []


def compare(java, paddock, role):
    links = [re.findall(r'<a href="/commands/(\w+)">\1</a>\n<br/>\n', ask(server, "/commands").body.decode()) for server in (java, paddock)]
    assert ([name for name in links[1] if name in links[0]], len(links[0])) == (links[0], 28)
    names = sorted(set(links[0]) - {"restore"}, key=lambda name: ("reset" in name, name))
    found = [line for name in (*names, *ALIASES) for line in differences(java, paddock, name)]
    for authorization in ("ip", "digest", "nonsense x", "x509", "digest a:b"):
        # Java's limiter wants another millisecond.
        time.sleep(0.01)
        found += differences(java, paddock, "snapshot?streaming=false", {"Authorization": authorization})
    for request in SAME_BYTES:
        assert ask(paddock, request).body == ask(java, request).body
    for request, options in (("restore", {"body": b"x"}), ("rest", {"body": b"x"}), ("ruok", {"method": "TRACE"}), ("/none", {})):
        assert ask(paddock, request, **options).status == ask(java, request, **options).status
    return [f"{role} {line}" for line in found]


def test_a_standalone_server_answers_like_zookeeper(rig):
    java, paddock = pair = [rig.server(SETTINGS, kind) for kind in ("java", "paddock")]
    clients = {server.kind: use(rig, server, "standalone") for server in pair}
    for kind, client in clients.items():
        client.create("/made-by", kind.encode())
    found = compare(java, paddock, "standalone")
    streams = [ask(server, "snapshot", BY_IP).expect(200) for server in pair]
    for stream, target, source in zip(streams, reversed(pair), pair, strict=True):
        assert (stream.headers["Content-Type"], int(stream.headers["snapshot_size"])) == ("application/octet-stream", len(stream.body))
        restored = ask(target, "restore", BY_IP, stream.body).expect(200).json
        assert restored == {"last_zxid": int(stream.headers["last_zxid"], 16), "command": "restore", "error": None}
        assert rig.client(target).get_data("/made-by")[0] == source.kind.encode()
    # A restored ephemeral znode remains until its owner reconnects.
    expect_expired(rig, paddock, clients["java"])
    rig.client(paddock).create("/later")
    paddock.stop()
    paddock.kind = "java"
    assert sorted(rig.client(paddock.start()).children("/")) == ["later", "made-by", "zookeeper"]
    assert not found, "\n".join(found)


@pytest.mark.slow
def test_leader_follower_and_observer_answer_like_zookeeper(rig):
    ensembles = [rig.ensemble(kind, observer=3, settings=SETTINGS) for kind in ("java", "paddock")]
    java, paddock = ({role: ensemble.servers[sid] for sid, role in ensemble.modes().items()} for ensemble in ensembles)
    assert sorted(paddock) == ["follower", "leader", "observer"]
    for client in [use(rig, server, role) for role, server in (*java.items(), *paddock.items())]:
        sync(client)
    [observer] = ask(paddock["leader"], "observers").json["observers"]
    assert observer["sid"] == 3 and observer["requests"] > 130 and observer["packets_sent"] > 390, observer
    found = [line for role in paddock for line in compare(java[role], paddock[role], role)]
    assert ask(paddock["leader"], "observers").json["observers"][0]["requests"] == 0
    assert {ask(server, "leader").json["leader_id"] for server in paddock.values()} == {ensembles[1].leader()}
    ensembles[0].stop()
    paddock["observer"].kind = "java"
    paddock["observer"].restart()
    ask(paddock["leader"], "restore", BY_IP, snapshot(paddock["leader"])).expect(409, "every member must be a Paddock server")
    assert not found, "\n".join(found)
