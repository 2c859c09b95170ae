"""Steps that read and write large values together, each on a new direct connection, whose socket buffers are still small.

kazoo reads nothing while it sends a request, so the server must keep reading although its own replies cannot be sent.
"""
from harness import PATIENCE, ROOT, Events, check, in_parts, wait
from kazoo.protocol.serialization import int_struct, long_struct, write_string

MB = 1_000_000
EVENTS = 6000
CREATES_PER_MULTI = 1000
WRITES_DURING_EVENTS = 6


class SetWatches:
    """The request with which other clients restore their data watches."""

    type = 101

    def __init__(self, zxid, paths):
        self.zxid = zxid
        self.paths = paths

    def serialize(self):
        data_watches = int_struct.pack(len(self.paths)) + b"".join(map(write_string, self.paths))
        other_watches = int_struct.pack(0) * 2
        return long_struct.pack(self.zxid) + data_watches + other_watches

    def deserialize(self, _buffer, _offset):
        return True


def watch_all(client, paths, watcher):
    """One request for each path would double the CPU time of this stage, so this uses kazoo's internals to send only one."""
    for path in paths:
        client._data_watchers[path].add(watcher)
    result = client.handler.async_result()
    client._call(SetWatches(client.exists(paths[-1]).mzxid, paths), result)
    result.get(timeout=PATIENCE)


def value(version, size):
    """The data of a version. The period is a prime number, so that a misplaced block changes the data."""
    period = bytes((version + index) % 251 for index in range(251))
    return (period * (size // 251 + 1))[:size]


def check_value(answer, version, size):
    data, stat = answer
    check("version read", stat.version, version)
    check(f"the data of version {version} is intact", data == value(version, size), True)


def send_writes(client, path, versions, size):
    return [client.set_async(path, value(version, size)) for version in versions]


def finish_writes(client, path, writes, versions, size):
    check("versions written", [write.get(timeout=PATIENCE).version for write in writes], list(versions))
    check_value(client.get(path), versions[-1], size)
    client.delete(path)


def read_then_write(bench, name, reads, writes, size, earlier_rounds=0):
    path = f"{ROOT}/{name}"
    bench.client().create(path, value(0, size))
    client = bench.client()
    for version in range(1, earlier_rounds + 1):
        client.set(path, value(version, size))
        check_value(client.get(path), version, size)
    versions = range(earlier_rounds + 1, earlier_rounds + writes + 1)
    pending_reads = [client.get_async(path) for _ in range(reads)]
    pending_writes = send_writes(client, path, versions, size)
    for read in pending_reads:
        check_value(read.get(timeout=PATIENCE), earlier_rounds, size)
    finish_writes(client, path, pending_writes, versions, size)


def large_values_get_and_set(bench):
    read_then_write(bench, "get-and-set", reads=1, writes=1, size=MB)


def large_values_ten_and_ten(bench):
    read_then_write(bench, "ten-and-ten", reads=10, writes=10, size=MB // 2)


def large_values_after_8_mb(bench):
    read_then_write(bench, "after-8-mb", reads=10, writes=10, size=MB, earlier_rounds=4)


def large_values_eight_and_four(bench):
    read_then_write(bench, "eight-and-four", reads=8, writes=4, size=900_000)


def large_values_and_events(bench):
    """The end of one session deletes all watched znodes at once."""
    path = f"{ROOT}/burst"
    owner = bench.client()
    owner.create(path)
    # ZooKeeper hashes a parent's data for each change of a child, so the large value has no children.
    parent = owner.create(f"{path}-parent")
    watched = [f"{parent}/{number:080}" for number in range(EVENTS)]
    for first in range(0, EVENTS, CREATES_PER_MULTI):
        batch = watched[first:first + CREATES_PER_MULTI]
        multi = owner.transaction()
        for child in batch:
            multi.create(child, ephemeral=True)
        check("the multi has created all znodes", multi.commit() == batch, True)
    client = bench.client()
    events = Events()
    watch_all(client, watched, events)
    versions = range(1, WRITES_DURING_EVENTS + 1)
    writes = send_writes(client, path, versions, MB)
    owner.stop()
    for count in in_parts(range(1, EVENTS + 1)):
        wait(f"event {count}", lambda count=count: events.count() >= count)
    finish_writes(client, path, writes, versions, MB)
    found = sorted((event.type, event.path) for event in events.seen)
    check("each znode has one event", found == [("DELETED", child) for child in watched], True)


STEPS = [large_values_get_and_set, large_values_ten_and_ten, large_values_after_8_mb, large_values_eight_and_four, large_values_and_events]
