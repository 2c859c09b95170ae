"""The part `everyday` of side-by-side: the loads that ensembles mostly have, paced or with one request in flight, and none at all."""
import functools
import pathlib
import statistics
import time
from collections.abc import Mapping

import measure
from contenders import Contender
from measure import head, medians, number, row, say

# Arguments of `paddock bench`.
LOADS = {
    "set, 200 per second": "set -c 30 -o 1 --rate 200",
    "90 % reads, 3,000 per second": "mixed:90 -c 300 -o 1 --rate 3000",
    "set 9×1": "set -c 9 -o 1",
    "multi of 10 sets, 9×1": "multi:10 -c 9 -o 1",
    "set of 100 KB, 9×1": "set -c 9 -o 1 --size 100000 --keys 100",
    "get of 100 KB, 9×1": "get -c 9 -o 1 --size 100000 --keys 100",
    "list of 1,000 children, 9×1": "children:1000 -c 9 -o 1 --keys 5",
    "event for 1,000 watchers": "watch -c 1000",
    "2,000 sessions, 50 at a time": "sessions -c 2000 -o 50",
}
IDLE_SECONDS = 3


def run(contender: Contender, arguments: str, seconds: float) -> list[float]:
    """µs of the servers' CPU time for one operation, and p50 and p99 of the slowest kind of operation."""
    result = measure.bench(contender.target(), *arguments.split(), seconds=seconds, warm="300ms")
    slowest = max((kind["latency_us"] for kind in result["kinds"].values()), key=lambda latency: latency["p50"])
    return [1e6 * result["server_cpu_seconds"] / result["operations"], slowest["p50"], slowest["p99"]]


def thread_ns(contender: Contender) -> dict[pathlib.Path, int]:
    """The CPU time of each thread. That of a process counts in steps of 10 ms."""
    found = {}
    for path in (path for pid in contender.pids() for path in pathlib.Path(f"/proc/{pid}/task").glob("*/schedstat")):
        try:
            found[path] = int(path.read_text().split()[0])
        except (FileNotFoundError, ProcessLookupError):
            continue
    return found


def idle(contender: Contender) -> list[float]:
    """µs of CPU time in a second."""
    before = thread_ns(contender)
    time.sleep(IDLE_SECONDS)
    return [sum(ns - before.get(path, 0) for path, ns in thread_ns(contender).items()) / 1000 / IDLE_SECONDS]


def table(contenders: Mapping[str, Contender], rounds: int, seconds: float) -> list[str]:
    """The contenders are `paddock`, `java` and optionally `released`."""
    for arguments in LOADS.values():
        run(contenders["java"], arguments, seconds)
    titles = ("CPU time per operation, µs", "CPU efficiency relative to ZooKeeper", "p50, µs", "p99, µs")
    lines: list[str] = head("workload on three servers (Paddock / ZooKeeper)", *titles)
    ratios = []
    for title, arguments in LOADS.items():
        found = medians(rounds, {name: functools.partial(run, each, arguments, seconds) for name, each in contenders.items()})
        cpu, p50, p99 = (f"{number(own)} / {number(other)}" for own, other in zip(found["paddock"], found["java"], strict=True))
        ratios.append(found["java"][0] / found["paddock"][0])
        lines.append(row(title, cpu, f"{ratios[-1]:.1f}", p50, p99))
        if "released" in found:
            say(f"{title}: {found['released'][0] / found['paddock'][0]:.2f} of released")
    say(f"geometric mean {statistics.geometric_mean(ratios):.2f}, least {min(ratios):.2f}")
    for each in contenders.values():
        each.settle()
    found = medians(rounds, {name: functools.partial(idle, each) for name, each in contenders.items()})
    (own,), (other,) = found["paddock"], found["java"]
    return [*lines, row("one idle second", f"{number(own)} / {number(other)}", f"{other / own:.1f}", "", "")]
