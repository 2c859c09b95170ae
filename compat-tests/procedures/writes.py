"""The client of the rig: it writes numbered batches of znodes, and reads which of them a member has."""
import collections
import concurrent.futures
import contextlib
import hashlib
import itertools
import re
import threading
import time

from testkit import disconnects, retry, sync, wait_for, zk

SECONDS = 20
VALUE_BYTES = 100
# While a copy is made: the pause between writes, and their highest number.
PAUSE_SECONDS, MOST = 0.002, 150
LOST_CONNECTION = (OSError, zk.Closed)


def path(batch, number):
    return f"/batch-{batch}-{number:03}"


def value(name):
    return hashlib.shake_128(name.encode()).digest(VALUE_BYTES)


def batch_of(name):
    return int(name.split("-")[1])


def by_batch(paths):
    """The number of writes in each batch. The keys are text, as in JSON."""
    return dict(collections.Counter(str(batch_of(name)) for name in sorted(paths)))


@contextlib.contextmanager
def connect(machine):
    """Raises one of LOST_CONNECTION only after a timeout, an election or a restart. Any other closed connection is an AssertionError."""
    with disconnects.explained(machine), zk.Client(machine.host, machine.port, seconds=SECONDS / 4) as client:
        yield client


def write(machines, batch, count, acknowledged):
    """Adds each write to `acknowledged`, and returns the last zxid once all members have it. Raises AssertionError on failure."""
    waiting = [path(batch, number) for number in range(count)]
    turn, last_zxid = itertools.cycle(machines), 0

    def attempt():
        nonlocal last_zxid
        with contextlib.suppress(*LOST_CONNECTION), connect(next(turn)) as client:
            while waiting:
                try:
                    last_zxid = client.call(zk.CREATE, zk.create_body(waiting[0], value(waiting[0])), waiting[0]).zxid
                except zk.Refused as refusal:
                    if refusal.code != zk.NODE_EXISTS:
                        raise AssertionError(str(refusal)) from None
                acknowledged.add(waiting.pop(0))
        return not waiting
    retry(attempt, f"the acknowledgement of batch {batch}", SECONDS)
    wait_for(lambda: all(applied(machine) >= last_zxid for machine in machines), f"batch {batch} on all members", SECONDS)
    return last_zxid


def applied(machine):
    found = re.search("^Zxid: 0x(.*)$", machine.ask("srvr"), re.MULTILINE)
    return int(found[1], 16) if found else -1


@contextlib.contextmanager
def meanwhile(machine, batch, acknowledged):
    """Writes from before the block begins until it ends."""
    begun, ended = threading.Event(), threading.Event()

    def keep_writing():
        with contextlib.suppress(*LOST_CONNECTION, zk.Refused), connect(machine) as client:
            for name in (path(batch, number) for number in range(MOST)):
                client.create(name, value(name))
                acknowledged.add(name)
                begun.set()
                if ended.is_set():
                    break
                time.sleep(PAUSE_SECONDS)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        writing = pool.submit(keep_writing)
        writing.add_done_callback(lambda _: begun.set())
        begun.wait()
        try:
            yield
        finally:
            ended.set()
        writing.result()


def read(machine, is_whole):
    """The member's znodes but for /zookeeper and /lock, as zkwire.dump gives them. Unless `is_whole`, only the root has an entry."""
    with connect(machine) as client:
        sync(client)
        if is_whole:
            return {name: entry for name, entry in zk.dump(client).items() if not name.startswith(("/zookeeper", "/lock"))}
        data, stat = client.get_data("/")
        return {"/": zk.Entry(data, None, stat, client.children("/"))}


def present(tree):
    """The writes that a tree has, with their right data if that was read."""
    names = (f"/{child}" for child in tree["/"].children if child.startswith("batch-"))
    return {name for name in names if name not in tree or tree[name].data == value(name)}
