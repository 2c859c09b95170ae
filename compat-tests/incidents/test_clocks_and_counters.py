"""A wrong clock and a sequence counter near its end are findings, which end with their cause."""
import os
import signal
import struct
import subprocess
import time

import pytest
from testkit import CustomEnsemble, Ensemble, disks, stage, wait_for, zk

from .test_degraded_service import SECONDS, findings, wait_finding


def wait_no_finding(members, code):
    wait_for(lambda: not any(findings(server, code) for server in members), f"the end of {code}", SECONDS, 1)


@pytest.mark.slow
def test_a_wrong_clock_is_named_until_it_is_corrected_and_a_pause_is_no_wrong_clock(tmp_path):
    library = tmp_path / "clock.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, stage.TESTS.parent / "benches/shifted_clock.c"], check=True)
    ensemble = CustomEnsemble("paddock", tmp_path, 4, observers=[4])
    members = ensemble.servers.values()

    def shift(sid, seconds):
        (tmp_path / f"shift-{sid}").touch()
        os.utime(tmp_path / f"shift-{sid}", (seconds, seconds))

    for sid, server in ensemble.servers.items():
        shift(sid, 5 * sid)
        server.prefix = ["env", f"LD_PRELOAD={library}", f"CLOCK_SHIFT={tmp_path}/shift-{sid}"]
    ensemble.start()
    time.sleep(10)
    ensemble.servers[1].process.send_signal(signal.SIGSTOP)
    time.sleep(45)
    ensemble.servers[1].process.send_signal(signal.SIGCONT)
    time.sleep(7)
    assert not any("clock-difference" in server.log_text() for server in members)

    def expect(server, wrong, direction):
        def is_named():
            texts = findings(server, "clock-difference")
            return len(texts) == 1 and f"the clock of server {wrong} is " in texts[0] and f"{direction} most servers" in texts[0]
        wait_for(is_named, f"a finding about server {wrong}", SECONDS, 1)

    shift(2, 6 * 3600)
    for server in members:
        expect(server, 2, "ahead of")
    shift(2, 0)
    wait_no_finding(members, "clock-difference")
    shift(4, -365 * 86400)
    expect(ensemble.servers[4], 4, "behind")


def snapshot_with_a_queue(counter):
    content = b"ZKSN" + struct.pack(">iqii", 2, -1, 0, 0)
    for path in ("", "/zookeeper", "/zookeeper/quota", "/zookeeper/config", "/queue"):
        cversion = counter if path == "/queue" else 0
        content += zk.buffer(path) + zk.buffer(b"") + struct.pack(">qqqqqiiiqq", -1, 0, 0, 0, 0, 0, cversion, 0, 0, 0)
    return disks.sealed(content + zk.buffer("/"))


@pytest.mark.slow
def test_a_sequence_near_its_end_is_reported_across_a_leader_crash_until_its_parent_is_deleted(tmp_path):
    ensemble = Ensemble("paddock", tmp_path)
    members = ensemble.servers.values()
    for server in members:
        (server.data_dir / "version-2").mkdir()
        (server.data_dir / "version-2/snapshot.1").write_bytes(snapshot_with_a_queue(2_100_000_000))
    with ensemble.start().client(1) as client:
        client.delete(client.create("/queue/n-", flags=zk.SEQUENTIAL))
    for server in members:
        assert "only 47483646 sequence numbers are left" in wait_finding(server, "sequence-exhaustion")
    crashed = ensemble.servers[ensemble.leader()]
    crashed.restart(kill=True)
    ensemble.wait_all_serving()
    assert '"/queue"' in wait_finding(ensemble.servers[ensemble.leader()], "sequence-exhaustion")
    with ensemble.client(1) as client:
        client.delete(client.create("/queue/n-", flags=zk.SEQUENTIAL))
    wait_for(lambda: "47483645" in "".join(findings(crashed, "sequence-exhaustion")), "the finding after the restart", SECONDS, 1)
    with ensemble.client(1) as client:
        client.delete("/queue")
    wait_no_finding(members, "sequence-exhaustion")
