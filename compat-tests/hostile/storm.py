"""A storm over more watchers than one server may have open files for: the servers of an ensemble share them."""
import collections
import multiprocessing
import pathlib
import resource
import time

from bystander import Bystander, memory_mb
from crowd import Crowd
from members import Ensemble
from stage import Missing

WATCHERS, CHANGES = 100_000, 3
VOTERS, OBSERVERS = 3, 5
PATH = "/storm"
SETTINGS = {"tickTime": "2000", "syncLimit": "5", "maxSessionTimeout": "600000"}
# Beside those of its watchers, of a server and of the process of its watchers.
OTHER_FILES = 200
# Of all servers and watchers, and of the kernel for their sockets.
MEMORY_NEEDED_MB = 4000
# For all to begin, to be told and to read, and to go.
JOIN_SECONDS, TELL_SECONDS, LEAVE_SECONDS = 180, 60, 60
# The longest that another client of any server may wait, from the first watcher to the last.
OTHERS_SECONDS = 3
# Resident memory of each server: at its peak, and without the program's own pages soon after the watchers have gone.
PEAK_MB, AFTER_MB, AFTER_SECONDS = 150, 32, 30


class Wide(Ensemble):
    """Servers that vote, and observers."""

    def lines(self, sid):
        return {key: line + ":observer" * (int(key.removeprefix("server.")) > VOTERS) for key, line in super().lines(sid).items()}


def need_room(watchers_each):
    """Missing where the machine cannot hold them."""
    files, (allowed, most) = watchers_each + OTHER_FILES, resource.getrlimit(resource.RLIMIT_NOFILE)
    if most != resource.RLIM_INFINITY and most < files:
        raise Missing(f"a process may open {most} files, {files} are needed")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(files, allowed), most))
    lines = dict(line.split(":") for line in pathlib.Path("/proc/meminfo").read_text().splitlines())
    free_mb = int(lines["MemAvailable"].split()[0]) // 1024
    if free_mb < MEMORY_NEEDED_MB:
        raise Missing(f"{free_mb} MiB of memory are free, {MEMORY_NEEDED_MB} are needed")


def watch_storm_over_an_ensemble(folder):
    """100,000 clients on eight servers watch one znode, which changes three times. Each is told of each change once, and reads the znode."""
    each = WATCHERS // (VOTERS + OBSERVERS)
    need_room(each)
    ensemble = Wide("paddock", folder, VOTERS + OBSERVERS, SETTINGS)
    try:
        ensemble.start()
        with ensemble.client(ensemble.leader()) as client:
            client.create(PATH)
        bystanders = [Bystander(server, f"/bystander{sid}") for sid, server in ensemble.servers.items()]
        crowds = [Crowd(server, f"127.0.1.{sid}", PATH, each, CHANGES) for sid, server in ensemble.servers.items()]
        did = storm(ensemble, crowds, each)
        print(f"       {did}; {others(bystanders)}; {memory(ensemble.servers.values())}", flush=True)
    finally:
        for process in multiprocessing.active_children():
            process.kill()
        for server in ensemble.servers.values():
            server.kill()


def storm(ensemble, crowds, each):
    """All come, are told, and go."""
    began = time.monotonic()
    for crowd in crowds:
        crowd.says(JOIN_SECONDS)
    joined = time.monotonic()
    with ensemble.client(ensemble.leader()) as client:
        changes = tuple(client.set_data(PATH, b"changed").mzxid for _ in range(CHANGES))
    told = max(crowd.says(TELL_SECONDS) for crowd in crowds)
    for crowd in crowds:
        crowd.may_leave()
    heard = sum((crowd.says(LEAVE_SECONDS) for crowd in crowds), collections.Counter())
    assert heard == {changes: each * len(crowds)}, f"the changes were {changes}; so many watchers were told of {heard.most_common(5)}"
    return f"{heard.total()} watchers came in {joined - began:.0f} s, were told of {CHANGES} changes and had read within {told - joined:.1f} s"


def others(bystanders):
    """What the other clients of the servers noticed."""
    results = [bystander.result() for bystander in bystanders]
    longest, p99 = (max(result[key] for result in results) for key in ("max", "p99"))
    assert sum(result["failures"] for result in results) == 0 and longest <= OTHERS_SECONDS, f"others were not served in time: {results}"
    return f"others p99 {p99:.2f} s, longest {longest:.2f} s"


def memory(servers):
    """The most that one of the servers had, and has now."""
    peak = max(memory_mb(server.pid, "VmHWM") for server in servers)
    assert peak <= PEAK_MB, f"{peak} MiB, more than {PEAK_MB}"
    end = time.monotonic() + AFTER_SECONDS
    while max(after := [memory_mb(server.pid, "RssAnon") for server in servers]) > AFTER_MB:
        assert time.monotonic() < end, f"{after} MiB after a peak of {peak}, more than {AFTER_MB}"
        time.sleep(0.5)
    return f"peak {peak} MiB, {max(after)} MiB afterwards"
