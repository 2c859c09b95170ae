"""A power failure keeps the later blocks of an unacknowledged batch, but loses an earlier block."""
import os

import pytest
from testkit import Server, Writer, run_paddock, zk


def tear_the_last_batch(server):
    mark = server.data_dir / "version-2/paddock.synced"
    log = server.data_dir / "version-2/log.1"
    client = zk.Client(server.host, server.port, 40_000)
    client.create("/acknowledged")
    synced = mark.read_bytes()
    written = mark.stat()
    client.create("/torn", b"x" * 10_000)
    client.create("/later")
    server.kill()
    mark.write_bytes(synced)
    os.utime(mark, ns=(written.st_atime_ns, written.st_mtime_ns))
    with open(log, "r+b") as file:
        os.pwrite(file.fileno(), bytes(4096), 4096)
    return log


@pytest.mark.parametrize("next_kind", ["paddock", "java"])
def test_the_next_server_starts_without_the_torn_batch(tmp_path, next_kind):
    server = Server("paddock", tmp_path).start()
    log = tear_the_last_batch(server)
    assert "unfinished last write" in run_paddock("log", "verify", log, code=1).stdout
    if next_kind == "java":
        run_paddock("migrate", "files", "--config", server.config_path, "--release", server.version, "--to", "java")
    with Server(next_kind, tmp_path, clean=False) as restarted, zk.Client(restarted.host, restarted.port, 40_000) as client:
        assert sorted(client.children("/")) == ["acknowledged", "zookeeper"]


def test_an_append_during_a_verification_is_not_a_torn_batch(server):
    with Writer([server], pause=0.001):
        for _ in range(20):
            run_paddock("log", "verify", server.data_dir / "version-2/log.1")
