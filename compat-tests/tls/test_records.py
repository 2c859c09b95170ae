"""No TLS record on a client port continues after the end of a message. kazoo and the C client would leave the rest unread."""
import itertools
import select
import socket
import struct

import pytest
from testkit import mntr, zk
from testkit.cluster import pipelined, use_store
from testkit.secured import Client, connect

CHILDREN = 12_000
# These values end a reply before, at and after the end of a record or of a batch.
VALUE_BYTES = [0, *range(16_290, 16_296), *range(65_440, 65_448), 1_000_000]


def read_body(path, watch=False):
    return zk.buffer(path) + bytes([watch])


def messages_of_records(link, count):
    """Reads `count` messages. OpenSSL returns at most one record per call."""
    received = b""
    for _ in range(count):
        while len(received) < 4 or len(received) < 4 + struct.unpack_from(">i", received)[0]:
            record = link.recv(1 << 20)
            assert record, "the server has closed the connection"
            received += record
        assert len(received) == 4 + struct.unpack_from(">i", received)[0], "the record continues after the end of a message"
        yield received[4:]
        received = b""


@pytest.mark.parametrize("store", ["memory", "disk"])
def test_each_message_ends_its_record(site, store):
    server = site.server()
    use_store(server, store)
    with server, Client(server.port, None) as writer, Client(server.secure_port, site.alice) as client:
        values = [writer.create(f"/{size}", bytes(size)) for size in VALUE_BYTES]
        writer.create("/list")
        assert not writer.multi([(zk.CREATE, zk.create_body(f"/list/{number:020}")) for number in range(CHILDREN)])
        assert all(reply.error == 0 for reply in pipelined(client, zk.GET_DATA, [read_body(path, watch=True) for path in values]))
        # Small replies surround large ones, which fill the socket and which the disk store streams.
        requests = [(zk.GET_DATA, read_body(path)) for path in values] + [(zk.EXISTS, read_body("/"))] * 200
        requests += [(zk.GET_CHILDREN, read_body("/list")), (zk.CREATE, zk.create_body("/new", flags=zk.SEQUENTIAL))]
        client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 16)
        xids = [client.submit(*request) for request in requests * 8]
        # The events arise while the server is still sending.
        select.select([client.socket], [], [])
        assert not writer.multi([(zk.SET_DATA, zk.set_data_body(path, b"")) for path in values[:-1]])
        answered = [zk.HEADER.unpack_from(message)[0] for message in messages_of_records(client.socket, len(xids) + len(values) - 1)]
        assert [xid for xid in answered if xid != zk.EVENT_XID] == xids
        assert store == "memory" or int(mntr(server)["paddock_store_streamed_replies_total"]) > 0


def test_a_long_answer_to_a_four_letter_word_fills_its_records(site):
    with site.server() as server, Client(server.port, None) as client:
        paths = [f"/{number:0200}" for number in range(1000)]
        pipelined(client, zk.EXISTS, [read_body(path, watch=True) for path in paths])
        with connect(server.secure_port, site.alice) as link:
            link.sendall(b"wchp")
            records = list(itertools.takewhile(len, (link.recv(1 << 20) for _ in itertools.count())))
        assert sorted(b"".join(records).decode().split()[::2]) == paths
        assert {len(record) for record in records[:-1]} == {1 << 14}
