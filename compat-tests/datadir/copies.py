"""Copies of a data directory that are made while its server works: each has every write that was acknowledged before."""
import contextlib
import functools
import shutil
import subprocess
import threading
import time

import zkwire as zk
from workload import expect

WRITERS = 4
SECONDS_BEFORE = 1.0
SECONDS_AFTER = 1.5
SECONDS_BETWEEN = 0.05
DATA = b"x" * 400


def in_order(is_reversed, source, target):
    """One file after the other by name, as rsync does, or the other way round. The server writes between two files."""
    for path in sorted((path for path in source.rglob("*") if path.is_file()), reverse=is_reversed):
        place = target / path.relative_to(source)
        place.parent.mkdir(parents=True, exist_ok=True)
        # A temporary file may be gone by now.
        with contextlib.suppress(FileNotFoundError):
            shutil.copy(path, place)
        time.sleep(SECONDS_BETWEEN)


def by(command, source, target):
    """By a program; tar says with 1 that a file changed meanwhile."""
    target.mkdir(parents=True, exist_ok=True)
    done = subprocess.run(["bash", "-o", "pipefail", "-c", command, "copy", str(source), str(target)], stderr=subprocess.PIPE, text=True)
    if done.returncode > 1:
        raise AssertionError(f"{command}: {done.stderr}")


WAYS = {
    "cp -r": functools.partial(by, 'cp -r "$1/." "$2"'),
    "cp -a": functools.partial(by, 'cp -a "$1/." "$2"'),
    "tar": functools.partial(by, 'tar -C "$1" -cf "$2.tar" .; [ $? -le 1 ] && tar -C "$2" -xf "$2.tar"'),
    "by name": functools.partial(in_order, False),
    "by name, reversed": functools.partial(in_order, True),
}


class Writers:
    """Clients that create znodes until they are stopped, and remember which were acknowledged."""

    def __init__(self, server):
        self.counts, self.is_over = [0] * WRITERS, False
        self.threads = [threading.Thread(target=self.write, args=(server, number)) for number in range(WRITERS)]
        for thread in self.threads:
            thread.start()

    def write(self, server, number):
        try:
            with zk.Client(server.host, server.port) as client:
                while not self.is_over:
                    client.create(f"/{number}-{self.counts[number]}", DATA)
                    self.counts[number] += 1
        except (OSError, zk.Closed):
            pass  # The server was killed.

    def stop(self):
        self.is_over = True
        for thread in self.threads:
            thread.join()


def check(way, puts_back, is_killed, journey):
    """Copies the directory under load. The copy is served in a place of its own, or put back over the original files."""
    copy = journey.folder / "copy"
    with journey.target() as server:
        writers = Writers(server)
        time.sleep(SECONDS_BEFORE)
        acknowledged = list(writers.counts)
        way(journey.data, copy)
        time.sleep(SECONDS_AFTER)
        if is_killed:
            server.kill()
        writers.stop()
        if not is_killed:
            server.stop()
    if puts_back:
        way(copy, journey.data)
    server = journey.target("again", data=journey.data if puts_back else copy)
    # Such a copy of a disk store is not of one moment: it is built again from snapshot and log.
    server.remove_store()
    (server.data_dir / "version-2" / "paddock.store").unlink(missing_ok=True)
    with server:
        with zk.Client(server.host, server.port) as client:
            found = set(client.children("/"))
            missing = [f"{number}-{n}" for number, count in enumerate(acknowledged) for n in range(count) if f"{number}-{n}" not in found]
            expect(missing[:5], [])
            client.create("/it-goes-on")
        server.restart(kill=True)


def cases():
    """Pairs: title and function."""
    for name, way in WAYS.items():
        yield f"{name}, served elsewhere", functools.partial(check, way, False, True)
        yield f"{name}, put back", functools.partial(check, way, True, False)
    yield "cp -r, put back after a kill", functools.partial(check, WAYS["cp -r"], True, True)
