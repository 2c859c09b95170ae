"""What disks do to the files of a member."""
import shutil
import struct
import subprocess
import zlib

from . import zk

LOG_HEADER_BYTES = 16
# docs/protocol/files.md describes the layout of the log and of paddock.synced.
MARK_SLOTS = (0, 4096, 8192)


def files(server, kind):
    """The logs or the snapshots, oldest first."""
    return sorted(server.data_dir.glob(f"version-2/{kind}.*"), key=lambda path: int(path.name.split(".")[1], 16))


def history(server):
    return files(server, "log") + files(server, "snapshot")


def used(path):
    """The length of a file without the zeros at its end."""
    return len(path.read_bytes().rstrip(b"\0"))


def newest_log(server):
    """The newest one that has a txn."""
    return [path for path in files(server, "log") if used(path) > LOG_HEADER_BYTES][-1]


def logged_zxid(server, value):
    """The zxid of the first logged transaction that contains the value, or None."""
    for log in files(server, "log"):
        content = log.read_bytes()
        offset = LOG_HEADER_BYTES
        while length := int.from_bytes(content[offset + 8:offset + 12]):
            txn = content[offset + 12:offset + 12 + length]
            if value in txn:
                return int.from_bytes(txn[12:20])
            offset += 12 + length + 1
    return None


def synced_zxid(server):
    """The last zxid that paddock.synced records as durable."""
    content = (server.data_dir / "version-2/paddock.synced").read_bytes()
    slots = [content[offset:offset + 36] for offset in MARK_SLOTS]
    return max((int.from_bytes(slot[24:32]) for slot in slots if zlib.adler32(slot[:32]) == int.from_bytes(slot[32:])), default=0)


def flip_in_table(server, value):
    """In a block that a read of this value needs."""
    table, = (path for path in server.store_dir.glob("*/*.sst") if value in path.read_bytes())
    flip(table, table.read_bytes().index(value))


def overwrite(path, offset, content):
    """In place, so that a running server keeps the same file."""
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(content)


def flip(path, offset=None, bit=6):
    """By default in the middle of the file; there a digit becomes a letter."""
    offset = used(path) // 2 if offset is None else offset
    overwrite(path, offset, bytes([path.read_bytes()[offset] ^ 1 << bit]))


def change_unnoticed(path, value):
    """Changes three bytes of a value by +1, -2 and +1, which leaves both sums of Adler-32 as they are."""
    offset = path.read_bytes().index(value)
    overwrite(path, offset, bytes(byte + step for byte, step in zip(value, (1, -2, 1), strict=False)))


def wipe(server):
    """Leaves what a start script writes to a new volume."""
    for path in server.data_dir.iterdir():
        if path.is_dir():
            # A running server may add files meanwhile.
            shutil.rmtree(path, ignore_errors=True)
        elif path.name != "myid":
            path.unlink(missing_ok=True)


def move(server):
    """Replaces the directory of a stopped server by a copy."""
    old = server.data_dir.rename(server.folder / "old-disk")
    subprocess.run(["cp", "-a", old, server.data_dir], check=True)
    shutil.rmtree(old)


def put_back(copy, server):
    """Replaces the directory of a stopped server by a copy that was made earlier."""
    shutil.rmtree(server.data_dir)
    shutil.copytree(copy, server.data_dir)


def sealed(content):
    """A snapshot up to the end of a section."""
    return content + struct.pack(">q", zlib.adler32(content)) + zk.buffer("/")


def snapshot_without_digest(znodes, version=0):
    """As ZooKeeper 3.5 writes it, with empty znodes. `znodes` has the czxid and the pzxid of each path."""
    content = b"ZKSN" + struct.pack(">iqii", 2, -1, 0, 0)
    root = max((czxid for czxid, _ in znodes.values()), default=0)
    builtin = {"": (0, root), **dict.fromkeys(("/zookeeper", "/zookeeper/quota", "/zookeeper/config"), (0, 0))}
    for path, (czxid, pzxid) in (builtin | znodes).items():
        stat = struct.pack(">qqqqiiiqq", czxid, czxid, 0, 0, version if path in znodes else 0, 0, 0, 0, pzxid)
        content += zk.buffer(path) + zk.buffer(b"") + struct.pack(">q", -1) + stat
    return sealed(content + zk.buffer("/"))
