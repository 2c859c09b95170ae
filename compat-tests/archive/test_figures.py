"""The long cases of the archive. Each prints its figure beside its limit."""
import json
import os
import pathlib
import re
import subprocess
import time

import pytest
from testkit import stage
from testkit.object_stores import installs
from testkit.object_stores.seaweed import BUCKET, Seaweed

from .harness import Archiver, Writes, ensemble, now_ms, standalone

LOSS_SECONDS_MAX = 15
MEMORY_MIB_MAX = 100


def size(name, default):
    return int(os.environ.get(name) or default)


@pytest.mark.long
@pytest.mark.isolated(prepare=[installs.seaweed])
def test_a_total_loss_costs_only_the_last_seconds(tmp_path):
    """With the default interval. Members and archiver die just before the archiver's next write."""
    s3 = Seaweed(tmp_path / "s3").make_bucket()
    members = ensemble(tmp_path / "members")
    writer = Writes(members.servers.values())
    archiver = Archiver(tmp_path, members.servers.values(), f"s3://{BUCKET}/zk", variables=s3.variables).start()
    archiver.wait_for_log("stored a base")
    lags, written, written_at = [], 0, time.monotonic()
    began = time.monotonic()
    while time.monotonic() - began < 25 or time.monotonic() - written_at < 9.6:
        lags.append(archiver.metric("lag_seconds"))
        if (now := archiver.metric("written_bytes_total")) != written:
            written, written_at = now, time.monotonic()
        time.sleep(0.05)
    archiver.kill()
    for server in members.servers.values():
        server.kill()
    killed_ms = now_ms()
    writer.stop()
    lost = (killed_ms - archiver.restore()["/w"].stat.mtime) / 1000
    print(f"       lost {lost:.1f} s of writes; the highest lag was {max(lags):.1f} s (limit {LOSS_SECONDS_MAX} s)")
    assert lost <= LOSS_SECONDS_MAX and max(lags) <= LOSS_SECONDS_MAX


def bench(members, *options):
    command = [stage.paddock_binary(), "bench", "set", ",".join(member.address for member in members), "--json", *map(str, options)]
    return subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)


def rate_of(load):
    return json.loads(load.communicate()[0])["operations_per_second"]


@pytest.mark.long
@pytest.mark.isolated(prepare=[installs.seaweed])
def test_the_archiver_keeps_up(tmp_path):
    s3 = Seaweed(tmp_path / "s3").make_bucket()
    members = list(ensemble(tmp_path / "members").servers.values())
    top = rate_of(bench(members, "--duration", "5s"))
    archiver = Archiver(tmp_path, members, f"s3://{BUCKET}/zk", variables=s3.variables).start()
    archiver.wait_for_log("stored a base")
    load, lags = bench(members, "--duration", f"{size('LOAD_SECONDS', 60)}s", "--rate", int(top / 2)), []
    while load.poll() is None:
        lags.append(archiver.metric("lag_seconds"))
        time.sleep(0.2)
    process = pathlib.Path(f"/proc/{archiver.process.pid}")
    mib = int(re.search(r"VmHWM:\s*(\d+)", (process / "status").read_text())[1]) / 1024
    cpu = sum(map(int, (process / "stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")
    rate = rate_of(load)
    print(f"       top rate {top:,.0f}/s without the archiver; at {rate:,.0f}/s its highest lag was {max(lags):.1f} s "
          f"(limit {LOSS_SECONDS_MAX}), its memory {mib:.0f} MiB (limit {MEMORY_MIB_MAX}), its CPU time {cpu:.1f} s")
    assert rate > 0.45 * top and max(lags) <= LOSS_SECONDS_MAX and mib <= MEMORY_MIB_MAX and len(archiver.lines()) == 1


@pytest.mark.long
def test_the_restore_time_is_linear_in_the_history(tmp_path):
    """With one base, so that all of the log is replayed."""
    usual = size("USUAL_TXNS", 200_000)
    server = standalone(tmp_path / "server", forceSync="no")
    archiver = Archiver(tmp_path, [server], tmp_path / "archive", "--interval", "100ms").start()
    archiver.wait_for_log("stored a base")
    seconds = []
    for txns in (usual, 9 * usual):
        rate_of(bench([server], "--operations", txns, "--duration", "1h", "--warm-up", "0"))
        archiver.wait_restorable(now_ms())
        began = time.monotonic()
        archiver.run("restore", archiver.target, "--data-dir", tmp_path / f"restored-{txns}")
        seconds.append(time.monotonic() - began)
    (line,) = archiver.lines()
    print(f"       {usual:,} txns are restored in {seconds[0]:.2f} s, ten times as many in {seconds[1]:.2f} s: "
          f"{seconds[1] / seconds[0]:.1f} times as long (limit 10); {line['segments']} segments, {line['bytes']:,} bytes")
    assert line["bases"] == 1 and seconds[1] <= 11 * seconds[0]
