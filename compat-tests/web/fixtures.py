"""Servers with an AdminServer, requests to it, and the identities of the cases."""
import base64
import collections
import contextlib
import http.client
import json

from testkit import Ensemble, admin_settings, digest, servers, zk

SECONDS = 60
ALICE, BOB = "alice:sécret", "bob:builder"
DATA = {"admin.data.enabled": "true"}

Answer = collections.namedtuple("Answer", "status headers body")


PRIVATE = ((31, "digest", digest(ALICE)),)
READABLE = (*PRIVATE, (1, "world", "anyone"))


@contextlib.contextmanager
def standalone(folder, settings=None):
    """A server, and an ordinary client that has logged in as Alice."""
    with servers.Server("paddock", folder, {**admin_settings(), "maxSessionTimeout": "600000", **(settings or {})}) as server:
        client = zk.Client(server.host, server.port, timeout_ms=600000, seconds=SECONDS)
        client.auth("digest", ALICE.encode())
        yield server, client
        client.abandon()


@contextlib.contextmanager
def ensemble(folder, settings=None):
    """The leader and the two followers."""
    members = Ensemble("paddock", folder, settings={"initLimit": "40", "syncLimit": "20", **(settings or {})})
    for server in members.servers.values():
        server.settings.update(admin_settings())
    try:
        members.start()
        yield [members.servers[sid] for sid in (members.leader(), *members.followers())]
    finally:
        members.stop()


def send(server, request, body=None, login=None, headers=None, source=servers.HOST, tls=None):
    """Sends `request`, a method and a target, and returns the connection. A body that is not bytes is sent as JSON."""
    place = {"host": servers.HOST, "port": int(server.settings["admin.serverPort"]), "timeout": SECONDS, "source_address": (source, 0)}
    connection = http.client.HTTPSConnection(**place, context=tls) if tls else http.client.HTTPConnection(**place)
    basic = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"} if login else {}
    connection.request(*request.split(), body if isinstance(body, bytes | None) else json.dumps(body), {**basic, **(headers or {})})
    return connection


def receive(connection):
    with contextlib.closing(connection):
        response = connection.getresponse()
        body = response.read()
    return Answer(response.status, response.headers, json.loads(body) if "json" in response.headers.get("Content-Type", "") else body)


def call(server, request, body=None, status=200, error=None, **options):
    """The body of the response, which must have this status and this name of an error."""
    answer = receive(send(server, request, body, **options))
    assert answer.status == status and (not error or answer.body["error"] == error), (request[:200], answer.status, answer.body)
    return answer.body


def fill(client, parent, count):
    """Creates a parent with children, and returns their names."""
    names = [f"item-{number:07}" for number in range(count)]
    client.create(parent)
    for start in range(0, count, 2000):
        client.multi([(zk.CREATE, zk.create_body(f"{parent}/{name}")) for name in names[start:start + 2000]])
    return names


def watch(client, path):
    client.call(zk.GET_DATA, zk.buffer(path) + b"\1")
