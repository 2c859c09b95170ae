"""The removal of TTL znodes and containers, with ten checks and at most 1,000 removals per second."""
import time

from testkit import wait_for, zk

from . import wire
from .rig import CHECK_INTERVAL_MS, SECONDS, Rig
from .row import Control, Row
from .wire import ROOT

DAY_MS = 86_400_000
IDLE_CHECKS = 10


def ttl_creates(count: int, ttl_ms: int) -> wire.Pipeline:
    return wire.Pipeline((zk.CREATE_TTL, zk.create_body(path, flags=zk.TTL, ttl=ttl_ms)) for path in wire.flat(count)[1:])


def measure_removal(rig: Rig, client: zk.Client, cause: wire.Pipeline) -> None:
    def step() -> None:
        cause.send(client)
        wait_for(lambda: client.get_data(ROOT)[1].numChildren == 0, "the removal", SECONDS)

    rig.measure(step)


def ttl(rig: Rig, znodes: int) -> None:
    """N TTL znodes are created, and expire."""
    measure_removal(rig, rig.serve_znodes([ROOT]), ttl_creates(znodes, 1))


def containers(rig: Rig, count: int) -> None:
    """N containers lose their only child, and are removed."""
    client = rig.serve_znodes([ROOT])
    parents = wire.flat(count)[1:]
    children = [f"{parent}/child" for parent in parents]
    wire.Pipeline((zk.CREATE_CONTAINER, zk.create_body(path, flags=zk.CONTAINER)) for path in parents).send(client)
    wire.fill(client, wire.creates(children))
    measure_removal(rig, client, wire.Pipeline(wire.multis(wire.deletes(children))))


def idle_check(rig: Rig, znodes: int) -> None:
    """One check of N TTL znodes, none of which has expired."""
    ttl_creates(znodes, DAY_MS).send(rig.serve_znodes([ROOT]))
    rig.settle()
    # `Rig.measure` would wait for the disk store to become idle, and count the checks during that wait too.
    before = rig.running_seconds()
    time.sleep(IDLE_CHECKS * CHECK_INTERVAL_MS / 1000)
    rig.seconds = (rig.running_seconds() - before) / IDLE_CHECKS


ROWS = [
    Row("cleanup-ttl", ttl, 100, 1000, Control.ZOOKEEPER),
    Row("cleanup-containers", containers, 100, 1000, Control.ZOOKEEPER),
    Row("cleanup-idle", idle_check, 1000, 50_000, Control.ZOOKEEPER),
    Row("disk-cleanup-idle", idle_check, 1000, 50_000, Control.ZOOKEEPER, has_disk_store=True),
]
