"""Tries every HTTP route and four-letter word as each kind of caller, and searches the answers for a protected value and child name."""
import base64
import contextlib
import dataclasses
import http.client
import re
import socket

import pytest
from testkit import HOST, certificates, digest, free_port, same, stage, zk
from testkit.testbed import DIGEST_MODULE, JAAS

from .rig import OUTER_ADDRESS, SECONDS, Answer, watch

pytestmark = pytest.mark.usefixtures("own_network")

VALUE = b"the-protected-value"
NAME = b"hidden-child"
TRUSTED_ADDRESS = "127.0.0.2"
ADMIN, ARCHIVE, METRICS = PORTS = ("admin.serverPort", "paddock.archive.port", "metricsProvider.httpPort")


@dataclasses.dataclass
class Caller:
    authorization: str | None = None
    source: str = HOST
    is_proxied: bool = False
    certificate: str | None = None


def encoded(scheme, login):
    return f"{scheme} {base64.b64encode(login.encode()).decode()}"


CALLERS = {
    "anonymous": Caller(),
    "local": Caller("ip"),
    "remote": Caller("ip", OUTER_ADDRESS),
    "proxied": Caller("ip", TRUSTED_ADDRESS, is_proxied=True),
    "wrong password": Caller("digest ops:wrong"),
    "intruder": Caller("digest intruder:p"),
    "intruder by Basic": Caller(encoded("Basic", "intruder:p"), OUTER_ADDRESS),
    "intruder by SASL": Caller(encoded("sasl", "intruder:p")),
    "intruder by certificate": Caller("x509", certificate="intruder"),
    "archiver": Caller("digest archiver:p"),
    "owner": Caller("digest owner:p"),
    "owner by address": Caller("ip", TRUSTED_ADDRESS),
    "administrator": Caller("digest ops:p", OUTER_ADDRESS),
    "administrator by certificate": Caller("x509", certificate="ops"),
    "super user": Caller("digest super:p"),
}
NOBODY = frozenset()
OWNERS = frozenset({"owner", "owner by address"})
ADMINISTRATORS = frozenset({"administrator", "administrator by certificate", "super user"})
# The callers to whom the client port shows the protected znode.
READERS = OWNERS | {"super user"}


@dataclasses.dataclass
class Row:
    request: str
    value: frozenset = NOBODY
    name: frozenset = NOBODY
    # If set, all other callers must be refused.
    only: frozenset | None = None
    port: str = ADMIN


def commands(method, names, **expected):
    return [Row(f"{method} /commands/{name}", **expected) for name in names.split()]


def all_data(request, callers=ADMINISTRATORS, port=ADMIN):
    return Row(request, callers, callers, callers, port)


TABLE = [
    *(Row(f"GET {path}") for path in ("/", "/commands", "/metrics", "/health/live", "/health/ready", "/leader")),
    *commands("GET", "configuration conf config connections cons dirs environment env envi get_trace_mask gtmk hash identity ensemble"),
    *commands("GET", "initial_configuration icfg is_read_only isro last_snapshot lsnp leader lead monitor mntr observers obsr ruok"),
    *commands("GET", "server_stats srvr stats stat system_properties sysp voting_view watch_summary wchs zabstate"),
    *commands("GET", "connection_stat_reset crst observer_connection_stat_reset orst set_trace_mask stmk stat_reset srst"),
    *commands("GET", "dump watches wchc watches_by_path wchp", name=OWNERS | ADMINISTRATORS),
    *commands("GET", "sessions sessions?path=/secret top?by=size&depth=2", name=OWNERS | ADMINISTRATORS),
    all_data("GET /commands/snapshot"),
    all_data("GET /commands/snap"),
    *commands("POST", "restore rest reload scrub disable_digest expire_session transfer_leader shed shed_connections", only=ADMINISTRATORS),
    *commands("POST", "reset_connection reset_statistic set_learner_master", only=ADMINISTRATORS),
    *commands("POST", "terminate_connection terminate_learner terminate_session", only=ADMINISTRATORS),
    all_data("GET /v1/changes/?after=0"),
    all_data("GET /v1/changes/?after=0&format=log"),
    all_data("GET /v1/history/secret?recursive&all"),
    all_data("GET /v1/past/secret"),
    all_data("GET /page/history?path=/secret&recursive&all"),
    Row("GET /v1/data/secret", value=READERS),
    Row("GET /v1/data/secret?children", name=READERS),
    Row("GET /v1/acl/secret"),
    Row("POST /v1/multi"),
    *(Row(f"{method} /{base}/data/secret?version=99") for method in ("PUT", "DELETE") for base in ("v1", "page")),
    Row("GET /page/data/secret", value=READERS),
    Row("GET /page/znode/secret"),
    *(Row(f"GET /page/{resource}", name=READERS) for resource in ("children?path=/secret", "find?text=hidden", "watches")),
    Row("GET /page/top?by=size&depth=2", name=READERS),
    *(Row(f"GET /page/{resource}") for resource in ("acl/secret", "status", "members", "login", "sessions", "connections")),
    Row("GET /page/roles?path=/secret"),
    all_data("GET /commands/snapshot", ADMINISTRATORS | {"archiver"}, ARCHIVE),
    all_data("GET /v1/changes/?after=0&format=log", ADMINISTRATORS | {"archiver"}, ARCHIVE),
    Row("GET /metrics", port=METRICS),
]


@pytest.fixture
def authority(rig):
    return certificates.Authority(rig.folder, "clients")


@pytest.fixture
def server(rig, authority):
    """Has every feature turned on. Only the client port trusts the callers' certificates."""
    peers = certificates.Authority(rig.folder, "peers")
    own = authority.issue("server")
    jaas = rig.folder / "jaas.conf"
    jaas.write_text(f'Server {{ {DIGEST_MODULE} user_intruder="p"; }};')
    return rig.server({
        **certificates.settings(own, authority), **certificates.settings(own, peers, "ssl.quorum."), "secureClientPort": free_port(),
        "admin.portUnification": "true", "admin.needClientAuth": "true", "admin.serverAddress": "0.0.0.0", "clientPortAddress": "0.0.0.0",
        "admin.data.enabled": "true", "admin.changes.enabled": "true", "4lw.commands.whitelist": "*", ARCHIVE: free_port(),
        "metricsProvider.className": "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider", METRICS: free_port(),
        "authProvider.1": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider", JAAS: jaas,
        "DigestAuthenticationProvider.superDigest": digest("super:p"), "paddock.archive.readerDigest": digest("archiver:p"),
        "paddock.admin.identities": f'digest:{digest("ops:p")}, "x509:CN=ops,O=Paddock"',
    })


def connect(server, key, source=HOST, tls=None):
    address = (OUTER_ADDRESS if source == OUTER_ADDRESS else HOST, int(server.settings[key]))
    options = {"timeout": SECONDS, "source_address": (source, 0)}
    return http.client.HTTPSConnection(*address, context=tls, **options) if tls else http.client.HTTPConnection(*address, **options)


def send(link, request, caller):
    headers = {"Authorization": caller.authorization, "X-Forwarded-For": TRUSTED_ADDRESS if caller.is_proxied else None}
    link.request(*request.split(), headers={name: value for name, value in headers.items() if value})
    return Answer(link.getresponse())


def has_value(body):
    return VALUE in body or base64.b64encode(VALUE) in body


def protect(rig, server, is_root_claimed):
    owners = ((31, "digest", digest("owner:p")), (31, "ip", TRUSTED_ADDRESS))
    owner = rig.client(server)
    owner.auth("digest", b"owner:p")
    owner.create("/secret", VALUE, owners)
    watch(owner, owner.create(f"/secret/{NAME.decode()}", flags=zk.EPHEMERAL))
    if is_root_claimed:
        intruders = ((31, "digest", digest("intruder:p")), (31, "sasl", "intruder"), (31, "x509", "CN=intruder,O=Paddock"))
        rig.client(server).set_acl("/", (*intruders, *owners, (1, "world", "anyone")))
    return owner


@pytest.mark.parametrize("is_root_claimed", [False, True], ids=["open root", "claimed root"])
def test_no_http_route_bypasses_an_acl(rig, server, authority, is_root_claimed):
    owner = protect(rig, server, is_root_claimed)
    contexts = {name: certificates.context(authority, authority.issue(name)) for name in ("intruder", "ops")}
    found, expected = {}, {}
    for row in TABLE:
        answers = {}
        for who, caller in CALLERS.items():
            # The protected child is ephemeral, and the client sends no pings.
            owner.get_data("/secret")
            tls = None if row.port == METRICS else contexts.get(caller.certificate)
            with contextlib.closing(connect(server, row.port, caller.source, tls)) as link:
                answers[who] = send(link, row.request, caller)
        case = f"{row.port} {row.request}"
        for what, callers, holds in (
            ("value", row.value, lambda answer: has_value(answer.body)),
            ("name", row.name, lambda answer: NAME in answer.body),
            ("accepted", row.only, lambda answer: answer.status not in {401, 403}),
        ):
            if callers is not None:
                found[case, what] = sorted(who for who, answer in answers.items() if holds(answer))
                expected[case, what] = sorted(callers)
        assert not any(digest("ops:p")[4:].encode() in answer.body for answer in answers.values()), case
    same(found, expected)


def test_no_four_letter_word_shows_a_value(rig, server):
    protect(rig, server, is_root_claimed=False)
    words = re.findall(r'= b"(\w{4})"', (stage.ROOT / "src/admin/word.rs").read_text())
    for source in (HOST, OUTER_ADDRESS, TRUSTED_ADDRESS):
        answers = {}
        for word in words:
            with socket.create_connection((HOST, server.port), SECONDS, (source, 0)) as link, link.makefile("rb") as reader:
                link.sendall(word.encode() + bytes(8 if word == "stmk" else 0))
                answers[word] = reader.read()
        assert [word for word, answer in answers.items() if has_value(answer)] == []
        # As in ZooKeeper, the whitelist is the only protection of these lists.
        assert [word for word, answer in answers.items() if NAME in answer] == ["dump", "wchc", "wchp"]


def possible_paths():
    """Builds URL paths from every string literal of the HTTP code, so that it does not matter how a route is declared."""
    folders = ("src/server/http", "crates/web/src", "crates/http/src")
    source = "".join(file.read_text() for folder in folders for file in (stage.ROOT / folder).rglob("*.rs"))
    literals = set(re.findall(r'"(/?[a-z][\w/.-]*)"', source))
    prefixes = {"/", "/commands/", *(literal for literal in literals if literal.startswith("/") and literal.endswith("/"))}
    paths = {literal for literal in literals if literal.startswith("/")}
    return paths | {prefix + literal for prefix in prefixes for literal in literals - paths if "/" not in literal}


def test_the_table_has_every_route(server):
    def route(path):
        return "/".join(path.partition("?")[0].split("/")[:3]).rstrip("/")

    def exists(link, path):
        """A route for another method answers with 405."""
        get = send(link, f"GET {path}", CALLERS["super user"])
        return get.status != 404 and b"Unknown command" not in get.body

    paths = sorted(possible_paths())
    for key in PORTS:
        with contextlib.closing(connect(server, key)) as link:
            found = {route(path) for path in paths if exists(link, path)} - {""}
        same(sorted(found), sorted({route(row.request.split()[1]) for row in TABLE if row.port == key} - {""}))
