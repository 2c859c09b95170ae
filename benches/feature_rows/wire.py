"""Requests that are encoded before a measurement, and a client that pipelines them with as little work as Python allows."""
import itertools
import json
import struct
from collections.abc import Iterable, Sequence

from testkit import zk

ROOT = "/app"
CHILDREN_PER_PARENT = 100
WINDOW = 500
OPERATIONS_PER_MULTI = 500
GET_CHILDREN2, GET_ALL_CHILDREN_NUMBER = 12, 104
# The length, xid, zxid and error code of a response.
RESPONSE = struct.Struct(">iiqi")

type Request = tuple[int, bytes]


def value(number: int) -> bytes:
    """About 100 bytes of JSON, which differ between znodes."""
    return json.dumps({"weight": number, "token": f"{number * 2654435761:x}", "note": "." * 55}).encode()


def flat(count: int, root: str = ROOT) -> list[str]:
    """The root and its `count` children."""
    return [root, *(f"{root}/n{number * 2654435761 % 2**32:08x}" for number in range(count))]


def tree(count: int, root: str = ROOT) -> list[str]:
    """The root, and two levels with `count` leaves. Parents come first."""
    parents = flat(count // CHILDREN_PER_PARENT, root)
    return parents + [path for parent in parents[1:] for path in flat(CHILDREN_PER_PARENT, parent)[1:]]


def creates(paths: Iterable[str], flags: int = zk.PERSISTENT) -> list[Request]:
    return [(zk.CREATE, zk.create_body(path, value(number), flags=flags)) for number, path in enumerate(paths)]


def deletes(paths: Sequence[str]) -> list[Request]:
    return [(zk.DELETE, zk.delete_body(path)) for path in reversed(paths)]


def reads(code: int, paths: Iterable[str]) -> list[Request]:
    watch = b"" if code in (zk.GET_ACL, GET_ALL_CHILDREN_NUMBER, zk.GET_EPHEMERALS) else b"\0"
    return [(code, zk.buffer(path) + watch) for path in paths]


def multis(requests: Iterable[Request], size: int = OPERATIONS_PER_MULTI) -> list[Request]:
    return [(zk.MULTI, zk.multi_body(batch)) for batch in itertools.batched(requests, size, strict=False)]


class Pipeline:
    """Requests in windows, each of which is sent with one system call."""

    def __init__(self, requests: Iterable[Request]) -> None:
        frames = (struct.pack(">iii", len(body) + 8, 1, code) + body for code, body in requests)
        self.windows = [(b"".join(batch), len(batch)) for batch in itertools.batched(frames, WINDOW, strict=False)]

    def send(self, client: zk.Client) -> None:
        """Waits for all responses, and fails if one has an error code."""
        read = client.incoming.read
        for frames, count in self.windows:
            client.socket.sendall(frames)
            for _ in range(count):
                length, _, _, error = RESPONSE.unpack(read(RESPONSE.size))
                if error:
                    raise zk.Refused(error, "a pipelined request")
                read(length + 4 - RESPONSE.size)


def fill(client: zk.Client, requests: Iterable[Request]) -> None:
    for code, body in multis(requests):
        if errors := client.call(code, body).body.multi_errors():
            raise zk.Refused(min(errors), "a multi")
