"""What requests cost and count: batches as Pulsar and ClickHouse send them, quotas, and the counters of ZooKeeper 3.10."""
import struct

from testkit import Server, mntr, wait_for, zk

MULTI_READ = 22
QUOTA_EXCEEDED = -125


def frame(code, body):
    return zk.buffer(struct.pack(">ii", 1, code) + body)


def test_small_multi_reads_let_writes_share_their_commits(client, server):
    client.create("/cursor")
    before = int(mntr(server)["cnt_fsynctime"])
    marks = [b"mark-%04d" % number for number in range(300)]
    read = frame(MULTI_READ, zk.multi_body([(zk.GET_DATA, zk.buffer("/cursor") + b"\0")]))
    client.socket.sendall(b"".join(frame(zk.SET_DATA, zk.set_data_body("/cursor", mark)) + read for mark in marks))
    replies = [client._frame() for _ in range(2 * len(marks))]
    assert all(mark in reply for mark, reply in zip(marks, replies[1::2], strict=True)), "a read saw the wrong write"
    fsyncs = int(mntr(server)["cnt_fsynctime"]) - before
    assert fsyncs <= len(marks) / 4, fsyncs


def test_a_multi_is_as_large_as_jute_maxbuffer_allows(tmp_path):
    server = Server("paddock", tmp_path, {"jute.maxbuffer": 8 << 20}).start()
    with zk.Client(server.host, server.port, seconds=120) as client:
        client.create("/rows")
        client.call(zk.MULTI, zk.multi_body([(zk.CREATE, zk.create_body(f"/rows/{number}")) for number in range(110_000)]))
        assert client.get_data("/rows")[1].numChildren == 110_000
    assert int(mntr(server)["paddock_multi_ops_max"]) >= 800_000


def with_quota(folder, limits):
    server = Server("paddock", folder, {"enforceQuota": "true"}).start()
    client = zk.Client(server.host, server.port)
    client.create("/tenant")
    for path, data in (("", b""), ("/zookeeper_limits", limits), ("/zookeeper_stats", b"")):
        client.create(f"/zookeeper/quota/tenant{path}", data)
    return server, client


def test_a_soft_quota_warns_and_refuses_nothing(tmp_path):
    server, client = with_quota(tmp_path, b"count=3,bytes=-1")
    for number in range(50):
        client.create(f"/tenant/{number}")
    warning = "Quota exceeded: /tenant [current count=4, softCountLimit=3]"
    wait_for(lambda: warning in server.log_text(), "the warning")
    assert server.log_text().count("Quota exceeded") < 10, "the warnings have no limit"


def test_neither_a_multi_nor_a_pipeline_passes_a_hard_quota(tmp_path):
    _, client = with_quota(tmp_path, b"count=-1,bytes=-1=;countHardLimit=20")
    creates = [zk.create_body(f"/tenant/{number}") for number in range(400)]
    assert QUOTA_EXCEEDED in client.multi([(zk.CREATE, body) for body in creates])
    assert client.children("/tenant") == []
    client.socket.sendall(b"".join(frame(zk.CREATE, body) for body in creates))
    for _ in creates:
        client._frame()
    assert len(client.children("/tenant")) == 19


def test_operations_and_ttl_znodes_are_counted(tmp_path):
    server = Server("paddock", tmp_path, {"extendedTypesEnabled": "true"}).start()
    with zk.Client(server.host, server.port) as client:
        client.create("/plain")
        client.create("/ttl", flags=5, code=zk.CREATE_TTL, ttl=3_600_000)
        for _ in range(3):
            client.get_data("/plain")
        client.delete("/ttl")
        client.delete("/plain")
        expected = {"op_count_create_session": "1", "op_count_create": "2", "op_count_get_data": "3", "op_count_delete": "2",
                    "op_count_total": "8", "op_count_set_data": "0", "ttl_node_created_count": "1", "ttl_node_deleted_count": "1"}
        wait_for(lambda: expected.items() <= mntr(server).items(), f"the counts {expected}")
