"""Sequence numbers at their end: ZooKeeper gives the last one again and again, Paddock refuses."""
import shutil
import struct
import zlib

import zkwire as zk
from workload import connect, expect

PARENT = "/locks"
# The parent has had so many children: two numbers are left, and 2147483647, which ZooKeeper gives to all others.
CHILDREN = 2147483645
QUOTA_EXCEEDED = -125
LOG_HEADER_BYTES, RECORD_HEADER = 16, struct.Struct(">qi")


def raise_counter(log, path):
    """Makes the create of `path` in a log file of ZooKeeper the one that raises its parent's counter to CHILDREN."""
    raw = bytearray(log.read_bytes())
    at = LOG_HEADER_BYTES
    while at < len(raw):
        _, size = RECORD_HEADER.unpack_from(raw, at)
        body = at + RECORD_HEADER.size
        # Path, data, ACL of one entry, and whether it is ephemeral; then the counter.
        counter = raw.find(path.encode() + zk.buffer(b"") + zk.acl_list(zk.OPEN) + b"\0", body, body + size)
        if counter > 0:
            counter += len(path) + len(zk.buffer(b"") + zk.acl_list(zk.OPEN)) + 1
            struct.pack_into(">i", raw, counter, CHILDREN)
            struct.pack_into(">q", raw, at, zlib.adler32(raw[body:body + size]))
            log.write_bytes(raw)
            return
        at = body + size + 1
    raise AssertionError(f"no create of {path} in {log}")


def create_all(client, names):
    """The numbers that these creates get, all in flight together, or their errors."""
    for name in names:
        client.submit(zk.CREATE, zk.create_body(f"{PARENT}/{name}-", flags=zk.EPHEMERAL_SEQUENTIAL))
    replies = [client.receive() for _ in names]
    pairs = zip(names, replies, strict=True)
    return [reply.error or int(reply.body.text().removeprefix(f"{PARENT}/{name}-")) for name, reply in pairs]


def check(journey):
    with journey.source(digest=False) as source:
        with connect(source) as client:
            client.create(PARENT)
            client.create(f"{PARENT}/first")
        source.stop()
    (log,) = (journey.data / "version-2").glob("log.*")
    raise_counter(log, f"{PARENT}/first")
    copy = journey.folder / "copy"
    shutil.copytree(journey.data, copy)
    with journey.source("source-again", digest=False) as source, connect(source) as client:
        expect([create_all(client, name) for name in "abcd"], [[2147483645], [2147483646], [2147483647], [2147483647]])
        # Those in flight together get the numbers that the documentation promises, until they are applied.
        # Only a multi ensures that the first is not yet applied.
        client.multi([(zk.CREATE, zk.create_body(f"{PARENT}/{name}-", flags=zk.EPHEMERAL_SEQUENTIAL)) for name in "ef"])
        expect("f--2147483648" in client.children(PARENT), True)
    if journey.kind == "java":
        return
    with journey.target(data=copy) as target:
        with connect(target) as client:
            expect(create_all(client, "abcd"), [2147483645, 2147483646, QUOTA_EXCEEDED, QUOTA_EXCEEDED])
            client.create(f"{PARENT}/without-a-number")
        target.restart()
        with connect(target) as client:
            expect(create_all(client, "e"), [QUOTA_EXCEEDED])
