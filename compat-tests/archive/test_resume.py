"""An archiver that starts on a corrupt archive."""
import pytest
from testkit import wait_for, zk

from .harness import QUICKLY, SECONDS, Archiver, get, standalone


@pytest.mark.slow
def test_a_corrupt_last_segment_starts_a_new_timeline_once_a_member_answers(tmp_path):
    server = standalone(tmp_path / "server")
    archiver = Archiver(tmp_path, [server], tmp_path / "archive", *QUICKLY).start()
    archiver.wait_for_log("stored a base")
    with zk.Client(server.host, server.port) as client:
        client.create("/w", b"value")
    wait_for(lambda: list(archiver.target.glob("*/log.*")), "a segment", SECONDS)
    archiver.stop()
    server.stop()
    max(archiver.target.glob("*/log.*")).write_bytes(b"corrupt")
    assert "is corrupt" in archiver.refusal()

    archiver.start().wait_for_log("cannot read the change feed")
    assert [get(archiver.port, path)[0] for path in ("/health/ready", "/other")] == [503, 404]
    server.start()
    archiver.wait_for_log("stored a base", 2)
    archiver.stop()
    assert len(archiver.lines()) == 2
    assert archiver.restore()["/w"].data == b"value"
