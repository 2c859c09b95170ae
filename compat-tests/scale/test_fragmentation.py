"""Whatever was written and deleted before, a server accepts most of the data that a new server accepts."""
import itertools
import pathlib
import random
import re

import pytest
from testkit import Server, mntr, wait_for, zk

MEMORY_MIB = 192
QUOTA_EXCEEDED = -125
BATCH_BYTES = 100_000


def write(client, operations):
    """Sends the operations as multis. The server may reject one for lack of memory, but only until defragmentation has caught up."""
    def is_accepted():
        errors = client.multi(batch)
        assert not errors or QUOTA_EXCEEDED in errors
        return not errors

    batch = []
    size = 0
    for operation in operations:
        batch.append(operation)
        size += len(operation[1])
        if size >= BATCH_BYTES:
            wait_for(is_accepted, "room for a write")
            batch.clear()
            size = 0
    wait_for(is_accepted, "room for a write")


def create(client, names, size, acl=lambda _: zk.OPEN):
    write(client, ((zk.CREATE, zk.create_body(f"/{name}", bytes(size), acl(name))) for name in names))


def resize(client, names, size):
    write(client, ((zk.SET_DATA, zk.set_data_body(f"/{name}", bytes(size))) for name in names))


def delete(client, names):
    write(client, ((zk.DELETE, zk.delete_body(f"/{name}")) for name in names))


def share(names, percent):
    return random.Random(1).sample(names, len(names) * percent // 100)


def growing_values(client):
    names = range(20_000)
    create(client, names, 1000)
    for step in range(1, 9):
        names = share(names, 85)
        resize(client, names, int(1000 * 1.25 ** step))


def shrinking_values(client):
    names = range(3000)
    create(client, names, 32_000)
    for size in 16_000, 8000, 4000:
        names = share(names, 85)
        resize(client, names, size)


def small_znodes_deleted(client):
    names = range(650_000)
    create(client, names, 8)
    resize(client, names, 8)
    delete(client, share(names, 95))


def half_deleted_after_shuffling(client):
    names = range(100_000)
    create(client, names, 0)
    resize(client, share(names, 100), 1000)
    delete(client, names[::2])


def generations_leave_survivors(client):
    for size in 300, 700, 1500, 3000, 7000, 14_000:
        names = [f"{size}-{index}" for index in range(60_000_000 // (size + 150))]
        create(client, names, size)
        delete(client, share(names, 90))


def distinct_acls_deleted(client):
    names = range(100_000)
    create(client, names, 8, lambda name: (*zk.OPEN, (1, "digest", f"{name:0100}:hash")))
    delete(client, share(names, 90))


def peak_mib(server):
    return int(re.search(r"VmHWM:\s+(\d+)", pathlib.Path(f"/proc/{server.pid}/status").read_text())[1]) >> 10


SLOW = [shrinking_values, small_znodes_deleted, half_deleted_after_shuffling, generations_leave_survivors, distinct_acls_deleted]


@pytest.mark.parametrize("pattern", [growing_values, *(pytest.param(pattern, marks=pytest.mark.slow) for pattern in SLOW)])
def test_freed_memory_is_usable_again_and_the_log_replays_within_the_limit(tmp_path, pattern):
    server = Server("paddock", tmp_path, {"paddock.memory": f"{MEMORY_MIB}MiB", "forceSync": "no"})
    server.start()
    # No new server accepts more than this limit.
    limit = int(mntr(server)["paddock_tree_bytes_max"])
    names = itertools.count()

    def fill():
        while not client.multi([(zk.CREATE, zk.create_body(f"/fill-{next(names)}", bytes(20_000)))]):
            pass
        return int(mntr(server)["paddock_tree_bytes"]) / limit

    with zk.Client(server.host, server.port) as client:
        pattern(client)
        wait_for(lambda: fill() >= 0.75, "room for 75 % of the tree's limit")
        print(f"accepted {fill():.0%} of the limit, with a peak of {peak_mib(server)} MiB")
    assert peak_mib(server) <= MEMORY_MIB
    server.restart(kill=True)
    assert peak_mib(server) <= MEMORY_MIB
