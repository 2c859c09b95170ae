"""Compares the costs of this binary with those of the last release: bytes, outages and idle CPU time. `make costs` runs these tests."""
import json
import os
import pathlib
import time

import pytest
from testkit import Ensemble, Server, released, zk
from testkit.small_disk import small_disk

from . import plan, runs
from .play import COSTS_FILE, NOT_JUDGED, PASSED
from .promises import FAILOVER_SECONDS

pytestmark = pytest.mark.long

# The last release must be able to play these: leaks, wipes and crashes on tight volumes; partitions and restarts with the disk store.
DRAWN_SEEDS = (1073, 2029)
BYTES_RATIO_MAX = 1.25
TIME_RATIO_MAX = 1.5
IDLE_SECONDS = 30
# The kernel counts CPU time in ticks of 10 ms, and each thread's count is rounded.
IDLE_SLACK_SECONDS = 0.1
OLD_FILES = 6000


def measure(drawn, folder, server=None):
    """The costs of each step that was played to its end. Only this binary must keep the promises."""
    status, output = runs.run(drawn, folder, server)
    if status == NOT_JUDGED and not server:
        pytest.skip(f"seed {drawn.seed} is not judged, because the machine stalled in {runs.ATTEMPTS} attempts")
    assert status == PASSED or server, f"{drawn}\n{output}"
    for line in output.splitlines():
        if "VIOLATION" in line:
            print(f"seed {drawn.seed}, the last release: {line}")
    assert (folder / COSTS_FILE).exists(), f"no step was completed:\n{output}"
    return [json.loads(line) for line in (folder / COSTS_FILE).read_text().splitlines()]


@pytest.mark.parametrize("number", [*plan.WRITTEN, *DRAWN_SEEDS])
def test_a_seed_costs_no_more_than_with_the_last_release(tmp_path, number):
    drawn = plan.draw(number)
    steps = list(zip(measure(drawn, tmp_path / "released", released.program()), measure(drawn, tmp_path / "run"), strict=False))
    old, new = ({name: sum(step[name] for step in side) for name in side[0]} for side in zip(*steps, strict=True))
    print(f"seed {number}, {len(steps)} steps: the last release {old}, this binary {new}")
    # A longer run logs more. The timing of a run decides about one snapshot, and in a drawn seed about one transfer.
    scale = BYTES_RATIO_MAX * max(1, new["logged"] / old["logged"])
    tree_bytes = drawn.shape.tree_bytes
    assert new["received"] <= scale * old["received"] + (0 if number in plan.WRITTEN else tree_bytes)
    assert new["snapshot_bytes"] <= scale * old["snapshot_bytes"] + tree_bytes * (drawn.shape.voters + drawn.shape.observers)
    assert new["outage_seconds"] <= TIME_RATIO_MAX * old["outage_seconds"] + FAILOVER_SECONDS


def idle_cpu_seconds(servers):
    def used():
        stats = [pathlib.Path(f"/proc/{server.pid}/stat").read_text().rsplit(")", 1)[1].split() for server in servers]
        return sum(int(stat[11]) + int(stat[12]) for stat in stats) / os.sysconf("SC_CLK_TCK")

    # The work that follows a start is no idle work.
    time.sleep(IDLE_SECONDS / 2)
    before = used()
    time.sleep(IDLE_SECONDS)
    return used() - before


def expect_no_more_idle_cpu(servers):
    seconds = []
    for program in (released.program(), None):
        for server in servers:
            server.program = program
            server.launch()
        for server in servers:
            server.wait_serving()
        seconds.append(idle_cpu_seconds(servers))
        for server in servers:
            server.stop()
    old, new = seconds
    print(f"CPU time in {IDLE_SECONDS} idle seconds: the last release {old:.2f} s, this binary {new:.2f} s")
    assert new <= TIME_RATIO_MAX * old + IDLE_SLACK_SECONDS


def test_an_idle_ensemble_needs_no_more_cpu_than_with_the_last_release(tmp_path):
    expect_no_more_idle_cpu(list(Ensemble("paddock", tmp_path).servers.values()))


def test_an_idle_server_with_many_files_on_a_small_volume_needs_no_more_cpu_than_with_the_last_release(tmp_path):
    server = Server("paddock", tmp_path, {"preAllocSize": 4, "snapCount": 2, "forceSync": "no", "paddock.logLevel": "error"})
    files = small_disk(server, server.data_dir, 3000) / "version-2"
    with server, zk.Client(server.host, server.port) as client:
        while len(os.listdir(files)) < OLD_FILES:
            for _ in range(300):
                client.set_data("/", b"")
    expect_no_more_idle_cpu([server])
