"""Runs of `paddock bench`, their figures, and the tables in docs/performance.md: what the programs in this folder share."""
import functools
import json
import os
import pathlib
import platform
import re
import resource
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Any

HERE = pathlib.Path(__file__).resolve().parent
PAGE = HERE.parent / "docs" / "performance.md"
sys.path.insert(0, str(HERE.parent / "compat-tests" / "lib"))

import stage  # noqa: E402  (the path is set up one line above)

JAVA_VERSION = "3.10.0"
# The arguments of `Server` and `Ensemble` that select the ZooKeeper to compare with.
JAVA_OPTIONS = {"jvm": ("-Xmx4g",), "version": JAVA_VERSION}
# What the program is built from. A change of anything else does not outdate the figures.
SOURCES = [f":/{name}" for name in ("src", "crates", "jute", "Cargo.toml", "Cargo.lock")]
WARM_LOADS = ("get", "set", "create", "mixed:50")
MILLION = 1_000_000
FILES = 65_000
# Part of the CPU time from which a busy host distorts the figures.
STOLEN_MAX = 0.05


class BenchFailed(Exception):
    """`paddock bench` gave no result; the text says what it said."""


def bench(server, workload, *options, seconds=5, warm="1s"):
    """One run of `paddock bench` against a server; returns its JSON."""
    command = [str(stage.paddock_binary()), "bench", workload, server.address, "--json", "--pids", str(server.pid)]
    command += ["--duration", f"{seconds}s", "--warm-up", warm, *map(str, options)]
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
    if done.returncode != 0:
        raise BenchFailed(f"{' '.join(command)}: {done.stderr.strip() or done.stdout}")
    result = json.loads(done.stdout)
    if result["failures"] or result["disorder"]:
        raise BenchFailed(f"{' '.join(command)}: errors {result['errors']}, disorder {result['disorder']}")
    return result


def figures(result, kind=None):
    """The figures of one run that the tables use; times in microseconds."""
    kinds = result["kinds"]
    row = kinds[kind] if kind else max(kinds.values(), key=lambda row: row["count"])
    found = {name: row["latency_us"][name] for name in ("p50", "p99", "p99.9", "max")}
    found["ops"] = row["per_second"] if kind else result["operations_per_second"]
    found["cpu"] = result["operations_per_server_cpu_second"] or 0.0
    found["rss"] = (result["server_resident_bytes"] or 0) / 2**20
    return found


def stolen_seconds() -> float:
    return int(pathlib.Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK")


def medians(rounds: int, measurements: Mapping[Any, Callable[[], Sequence[float]]]) -> dict[Any, list[float]]:
    """Makes the named measurements in turns. Each returns a list of figures; this returns the median of each, by name."""
    runs = {name: [] for name in measurements}
    began, stolen_before = time.monotonic(), stolen_seconds()
    for _ in range(rounds):
        for name, measurement in measurements.items():
            # What one server has left in the page cache is not the next one's to wait for.
            os.sync()
            runs[name].append(measurement())
    for name, found in runs.items():
        say(f"  {name}: {' '.join(number(run[0]) for run in found)}")
    stolen = (stolen_seconds() - stolen_before) / (time.monotonic() - began) / (os.cpu_count() or 1)
    if stolen > STOLEN_MAX:
        say(f"  the host has taken {stolen:.0%} of the CPU time from this virtual machine: measure again later")
    return {name: [statistics.median(values) for values in zip(*found)] for name, found in runs.items()}


def in_turns(servers, rounds, measure):
    """Measures each server in turns; returns the median of every named figure for each kind."""
    names = {}

    def run(server):
        names.update(found := measure(server))
        return [found[name] for name in names]

    found = medians(rounds, {server.kind: functools.partial(run, server) for server in servers})
    return {kind: dict(zip(names, values)) for kind, values in found.items()}


def settle(cpu_seconds: Callable[[], float]) -> None:
    """Waits until snapshots and compactions have ended: the function gives the CPU time of the servers."""
    used = -1.0
    while (now := cpu_seconds()) - used > 0.025:
        used = now
        time.sleep(0.25)


def warm_up(servers, seconds):
    for server in servers:
        for load in WARM_LOADS if seconds else ():
            bench(server, load, seconds=max(1, seconds // len(WARM_LOADS)), warm="0s")


def number(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}"


def row(*cells):
    return "| " + " | ".join(str(cell) for cell in cells) + " |"


def head(*cells: str) -> list[str]:
    return [row(*cells), "|" + "---|" * len(cells)]


def judged(text, target, is_met):
    """Returns the text for a table. The target goes to the terminal only: it means nothing to a reader of the page."""
    say(f"{text}: target {target} {'met' if is_met else 'missed'}")
    return text


def keep_znodes(server, count):
    """Leaves `count` znodes in a server: a run of `paddock bench` that is killed as soon as its load is on."""
    command = [str(stage.paddock_binary()), "bench", "get", server.address, "-k", str(count), "-c", "1", "-o", "1", "-d", "1h", "--progress"]
    running = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)
    try:
        if not any("ops/s" in line for line in running.stderr):
            raise BenchFailed(f"{' '.join(command)} ended with {running.wait()}")
    finally:
        running.kill()
        running.wait()


def say(line):
    print(line, file=sys.stderr, flush=True)


def output_of(*command):
    return subprocess.run(command, cwd=HERE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout.strip()


def machine():
    """What the figures are worth only together with."""
    model = re.search(r"model name\s*:\s*(.*)", pathlib.Path("/proc/cpuinfo").read_text())
    memory = int(re.search(r"MemTotal:\s*(\d+)", pathlib.Path("/proc/meminfo").read_text()).group(1)) / 2**20
    cpu = model.group(1) if model else platform.machine()
    say("load average: " + ", ".join(f"{value:.1f}" for value in os.getloadavg()))
    java = output_of("java", "-version").splitlines()[0]
    return f"{os.cpu_count()} × {cpu}, {memory:.0f} GiB, Linux {platform.release()}, {java}"


def commit():
    dirty = " with uncommitted changes" if output_of("git", "status", "--porcelain", "--untracked-files=no", "--", *SOURCES) else ""
    return output_of("git", "log", "-1", "--format=%h", "--", *SOURCES) + dirty


def version():
    return re.search(r'^version = "(.*)"', (HERE.parent / "Cargo.toml").read_text(), re.MULTILINE).group(1)


def write_part(options, program, part, lines):
    """Puts the table of one part into the page, with what is needed to repeat it."""
    how = f"`benches/{program} --parts {part}`, {options.secs} s each, median of {options.rounds}, commit {commit()}. Machine: {machine()}."
    write(options.output, f"{program} {part}", [how, "", *lines])


def write_setup(path, peers):
    """Names version, commit and machine for the whole page."""
    versions = f"Unless stated otherwise, figures are of version {version()} at commit {commit()}, beside {peers}, on one machine:"
    write(path, "setup", [versions, f"{machine()}."])


def write(path, name, lines, names_its_version=False):
    """Replaces the lines between the marks of this name in a file. Any file but the page gets missing marks at its end.

    A table begins with a line on how it was measured, and an empty one. The page says that once, and takes no table of another commit."""
    begin, end = f"<!-- {name}: begin -->", f"<!-- {name}: end -->"
    text = path.read_text(encoding="utf-8") if path.exists() else "# Results\n"
    if path == PAGE and name != "setup" and not names_its_version:
        if f"commit {commit()}," not in text:
            print("\n".join([*lines, f"not written: {path} is of another commit; run all of side-by-side first"]), flush=True)
            return
        lines = lines[2:]
    section = "\n".join([begin, *lines, end])
    if begin in text and end in text:
        before, rest = text.split(begin, 1)
        text = before + section + rest.split(end, 1)[1]
    elif path == PAGE:
        print("\n".join([*lines, f"not written: {path} has no table \"{name}\"; --output FILE keeps it"]), flush=True)
        return
    else:
        text = text.rstrip("\n") + "\n\n" + section + "\n"
    path.write_text(text, encoding="utf-8")
    print(f"written to {path}", flush=True)


def raise_file_limit():
    """Ten thousand connections need as many open files, in the servers too."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = FILES if hard == resource.RLIM_INFINITY else min(FILES, hard)
    resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
