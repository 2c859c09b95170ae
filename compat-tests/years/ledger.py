"""The recording client's writes. The tree after each write follows from its number, so every restore has one exact expected result.

Write N creates the znode N, deletes the znode N - WINDOW, and sets the parent's data to N, all in one multi. The multi requires the
parent's previous version, so it fails as soon as an acknowledged write is lost.
"""
import collections
import struct

from testkit import disks, sync, zk

ROOT = "/ledger"
WINDOW = 100
# The parent's version overflows within the first months.
FIRST_VERSION = 2**31 - 100
STORED_STAT = struct.Struct(">qqqqiiiqq")

Write = collections.namedtuple("Write", "number zxid time_ms")
Znode = collections.namedtuple("Znode", "data mzxid mtime version")


def version_before(number):
    return (FIRST_VERSION + number + 2**31) % 2**32 - 2**31


def first_snapshot():
    return disks.snapshot_without_digest({ROOT: (1, 1)}, version=FIRST_VERSION)


class Ledger:
    def __init__(self):
        self.writes = []
        self._attempted = None

    def write(self, client):
        """The function for `Writer`. After a lost connection, the previous attempt may have succeeded."""
        number = len(self.writes)
        data = str(number).encode()
        is_first_attempt = self._attempted != number
        self._attempted = number
        operations = [
            (zk.SET_DATA, zk.set_data_body(ROOT, data, version_before(number))),
            (zk.CREATE, zk.create_body(f"{ROOT}/{number}", data)),
        ]
        if number >= WINDOW:
            operations.append((zk.DELETE, zk.delete_body(f"{ROOT}/{number - WINDOW}")))
        errors = client.multi(operations)
        assert not (errors and is_first_attempt), f"write {number} failed with {errors}, so an acknowledged write is lost"
        found, stat = client.get_data(ROOT)
        assert found == data, f"after write {number}, {ROOT} has the data of write {found}"
        write = Write(number, stat.mzxid, stat.mtime)
        assert not self.writes or write.zxid > self.writes[-1].zxid, f"{write} follows {self.writes[-1]}"
        self.writes.append(write)

    def last_until(self, time_ms):
        return next(write for write in reversed(self.writes) if write.time_ms <= time_ms)

    def tree_after(self, last):
        window = self.writes[max(0, last.number + 1 - WINDOW):last.number + 1]
        tree = {f"{ROOT}/{write.number}": Znode(str(write.number).encode(), write.zxid, write.time_ms, 0) for write in window}
        return tree | {ROOT: Znode(str(last.number).encode(), last.zxid, last.time_ms, version_before(last.number + 1))}


def served_number(client):
    """The number of the last write that the client's server has."""
    sync(client)
    return int(client.get_data(ROOT)[0])


def newest_snapshot(data_dir):
    return max(data_dir.glob("version-2/snapshot.*"), key=lambda path: int(path.suffix[1:], 16))


def stored_tree(data_dir):
    """The ledger's znodes in a backup or a restored directory. docs/protocol/files.md describes the format."""
    reader = zk.Reader(newest_snapshot(data_dir).read_bytes())
    reader.take(16)
    reader.take(12 * reader.integer())
    for _ in range(reader.integer()):
        reader.take(8)
        reader.acl()
    tree = {}
    while (path := reader.text()) != "/":
        data = reader.buffer()
        reader.take(8)
        _, mzxid, _, mtime, version, *_ = STORED_STAT.unpack(reader.take(STORED_STAT.size))
        if path.startswith(ROOT):
            tree[path] = Znode(data, mzxid, mtime, version)
    return tree
