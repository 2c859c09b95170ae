"""The HTTP API, over one connection. These rows have no command, so they count only the server."""
import contextlib
import http.client
import json
from typing import Any

import measure
from testkit import zk
from testkit.archiver import SUPER_USER

from . import wire
from .rig import SECONDS, Rig
from .row import Row
from .wire import ROOT


class Api:
    def __init__(self, rig: Rig) -> None:
        link = http.client.HTTPConnection(rig.server.host, int(rig.server.settings["admin.serverPort"]), SECONDS)
        self.link = rig.enter_context(contextlib.closing(link))

    def request(self, path: str, body: str | None = None) -> bytes:
        headers = {"Authorization": f"digest {SUPER_USER}"} if path.startswith("/v1/changes") else {}
        self.link.request("POST" if body else "GET", path, body, headers)
        response = self.link.getresponse()
        content = response.read()
        if response.status != http.HTTPStatus.OK:
            raise measure.BenchFailed(f"{path}: status {response.status}: {content.decode()}")
        return content

    def page(self, path: str) -> dict[str, Any]:
        return dict(json.loads(self.request(path)))

    def read_feed(self, after: object) -> object:
        """Reads to the end of the feed, and returns that position."""
        while True:
            page = self.page(f"/v1/changes{ROOT}?after={after}")
            after = page["next"]
            if after == page["applied"]:
                return after


def get(rig: Rig, znodes: int) -> None:
    """A get in a tree of N znodes. The floor is the same get on the client port, and the cheapest HTTP request."""
    client = rig.serve_znodes(wire.tree(znodes))
    api = Api(rig)
    rig.measure(lambda: api.request(f"/v1/data{ROOT}"), times=300)
    rig.floor_without_client(lambda: api.request("/health/live"), lambda: client.get_data(ROOT), times=300)


def list_children(rig: Rig, children: int) -> None:
    """All pages of N children. The floor lists them on the client port, sorts them, and encodes them as JSON."""
    paths = wire.flat(children)
    client = rig.serve_znodes(paths)
    api = Api(rig)

    def read_pages() -> None:
        page = api.page(f"/v1/data{ROOT}?children")
        while page["more"]:
            page = api.page(f"/v1/data{ROOT}?children&after={page['children'][-1]}")

    rig.measure(read_pages)
    pipeline = wire.Pipeline(wire.reads(zk.GET_CHILDREN, [ROOT]))
    names = [path.removeprefix(f"{ROOT}/") for path in paths[1:]]
    rig.floor(lambda: pipeline.send(client), lambda: json.dumps(sorted(names)))


def multi(rig: Rig, operations: int) -> None:
    """A multi of N creates and deletes. The floor parses the JSON, and sends the multi to the client port."""
    client = rig.serve_znodes([ROOT])
    api = Api(rig)
    paths = wire.flat(operations // 2)[1:]
    steps = [{"op": "create", "path": path, "data": wire.value(number).decode()} for number, path in enumerate(paths)]
    body = json.dumps(steps + [{"op": "delete", "path": path} for path in reversed(paths)])
    rig.measure(lambda: api.request("/v1/multi", body), times=20)
    pipeline = wire.Pipeline(wire.multis(wire.creates(paths) + wire.deletes(paths), operations))
    rig.floor(lambda: json.loads(body), lambda: pipeline.send(client), times=20)


def serve_log(rig: Rig, paths: list[str]) -> zk.Client:
    """Creates each znode in a transaction of its own."""
    client = rig.serve_znodes([])
    wire.Pipeline(wire.creates(paths)).send(client)
    return client


def changes(rig: Rig, count: int) -> None:
    """Reads N changes from the feed. The floor reads the changed znodes on the client port."""
    paths = wire.tree(count)
    client = serve_log(rig, paths)
    api = Api(rig)
    rig.measure(lambda: api.read_feed(0))
    pipeline = wire.Pipeline(wire.reads(zk.GET_DATA, paths))
    rig.floor(lambda: pipeline.send(client))


def poll(rig: Rig, count: int) -> None:
    """A set, and a poll of the feed at the end of a log of N changes. The floor has a get over HTTP in place of the poll."""
    client = serve_log(rig, wire.tree(count))
    api = Api(rig)
    position = api.read_feed(0)

    def step() -> None:
        nonlocal position
        client.set_data(ROOT, b"")
        position = api.read_feed(position)

    rig.measure(step, times=100)
    rig.floor_without_client(lambda: client.set_data(ROOT, b""), lambda: api.request(f"/v1/data{ROOT}"), times=100)


ROWS = [
    Row("http-get", get, 1000, 50_000, is_constant=True, title="HTTP get, among {} znodes"),
    Row("http-list", list_children, 2000, 100_000, title="HTTP list of {} children"),
    Row("http-multi", multi, 20, 1000, title="HTTP multi of {} operations"),
    Row("http-changes", changes, 1000, 50_000, title="HTTP feed of {} changes"),
    Row("http-poll", poll, 1000, 50_000, is_constant=True, title="HTTP feed, one change after {}"),
]
