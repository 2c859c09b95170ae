"""The disk store's operations that `benches/disk-store` leaves out. Unless a row says "cached", a restart first empties the cache."""
from collections.abc import Sequence

from testkit import zk

from . import wire
from .rig import Rig
from .row import Control, Row
from .wire import ROOT

READ_ONLY = ((1 | 16, "world", "anyone"),)


def measure_requests(rig: Rig, paths: Sequence[str], requests: Sequence[wire.Request], times: int = 1, is_cached: bool = False) -> None:
    rig.serve_znodes(paths)
    if rig.has_disk_store and not is_cached:
        rig.server.restart()
    client = rig.connect()
    pipeline = wire.Pipeline(requests)
    rig.measure(lambda: pipeline.send(client), times=times)


def list_children(rig: Rig, children: int) -> None:
    """Lists N children, as the mean of five requests."""
    measure_requests(rig, wire.flat(children), wire.reads(zk.GET_CHILDREN, [ROOT]), 5)


def list_cached(rig: Rig, children: int) -> None:
    """Lists N cached children, as the mean of five requests."""
    measure_requests(rig, wire.flat(children), wire.reads(zk.GET_CHILDREN, [ROOT]), 5, is_cached=True)


def count(rig: Rig, znodes: int) -> None:
    """Counts N descendants, as the mean of five requests."""
    measure_requests(rig, wire.tree(znodes), wire.reads(wire.GET_ALL_CHILDREN_NUMBER, [ROOT]), 5)


def delete(rig: Rig, znodes: int) -> None:
    """N pipelined deletes."""
    paths = wire.tree(znodes)
    measure_requests(rig, paths, wire.deletes(paths[1:]))


def multi_sets(paths: Sequence[str]) -> list[wire.Request]:
    return wire.multis(((zk.SET_DATA, zk.set_data_body(path, wire.value(0))) for path in paths), 10)


def multi(rig: Rig, znodes: int) -> None:
    """Sets N znodes with multis of ten operations."""
    paths = wire.tree(znodes)
    measure_requests(rig, paths, multi_sets(paths))


def multi_cached(rig: Rig, znodes: int) -> None:
    """Sets N cached znodes with multis of ten operations."""
    paths = wire.tree(znodes)
    measure_requests(rig, paths, multi_sets(paths), is_cached=True)


def set_acl(rig: Rig, znodes: int) -> None:
    """Sets the ACLs of N znodes."""
    paths = wire.tree(znodes)
    measure_requests(rig, paths, [(zk.SET_ACL, zk.set_acl_body(path, READ_ONLY)) for path in paths[-znodes:]])


def ephemerals(rig: Rig, znodes: int) -> None:
    """A session creates N ephemeral znodes, and lists them."""
    requests = wire.creates(wire.flat(znodes)[1:], zk.EPHEMERAL) + wire.reads(zk.GET_EPHEMERALS, ["/"])
    measure_requests(rig, [ROOT], requests)


def close_session(rig: Rig, znodes: int) -> None:
    """Closes a session that has N ephemeral znodes."""
    client = rig.serve_znodes([ROOT])
    wire.fill(client, wire.creates(wire.flat(znodes)[1:], zk.EPHEMERAL))
    if rig.has_disk_store:
        rig.server.restart()
        client = zk.Client(rig.server.host, rig.server.port, session=client.session)
    rig.measure(client.close)


def restart(rig: Rig, znodes: int) -> None:
    """Starts after a crash that followed the creation of N znodes."""
    rig.serve({})
    wire.fill(rig.connect(), wire.creates(wire.tree(znodes)))
    rig.server.kill()
    rig.measure(rig.server.start)


ROWS = [
    Row(f"disk-{name}", scenario, 1000, large, Control.ZOOKEEPER, has_disk_store=True)
    for name, scenario, large in (
        ("list", list_children, 50_000), ("count", count, 50_000), ("delete", delete, 20_000), ("multi", multi, 20_000),
        ("set-acl", set_acl, 20_000), ("ephemerals", ephemerals, 20_000), ("close-session", close_session, 20_000),
        ("restart", restart, 50_000), ("cached-list", list_cached, 50_000), ("cached-multi", multi_cached, 20_000),
    )
]
