"""Faults of the ensemble while somebody writes to a product, and the check that nothing acknowledged is lost.

A product has an `ensemble` and two methods: `write(key)` stores a number and may be repeated, and `stored()` lists the numbers.
"""
import contextlib
import itertools
import threading

import jvm
import waiting
from members import Ensemble, wait_for

SECONDS = 120
WRITES_PER_STEP = 5
PAUSE_SECONDS = 0.05
KEYS = itertools.count()


class UsualEnsemble(Ensemble):
    """Three servers with the tick of ZooKeeper's sample configuration, for which the products' default session timeouts are made."""

    def __init__(self, kind, folder, **options):
        super().__init__(kind, folder, settings={"tickTime": "2000", "syncLimit": "5"}, **options)


class Load(threading.Thread):
    """Writes one key after the other, and repeats a write that is refused."""

    def __init__(self, product):
        super().__init__(daemon=True)
        self.product = product
        self.acknowledged = []
        self.refusal = None
        self.ended = threading.Event()

    def run(self):
        key = next(KEYS)
        while not self.ended.wait(PAUSE_SECONDS):
            try:
                self.product.write(key)
            except Exception as refusal:
                self.refusal = refusal
            else:
                self.acknowledged.append(key)
                key = next(KEYS)

    def proceed(self):
        """Waits until some more writes are acknowledged."""
        wanted = len(self.acknowledged) + WRITES_PER_STEP
        try:
            wait_for(lambda: len(self.acknowledged) >= wanted, "the next writes", SECONDS)
        except AssertionError as late:
            raise late from self.refusal


@contextlib.contextmanager
def load(product):
    """Gives a function that waits for more writes. At the end each acknowledged key must be stored once."""
    writer = Load(product)
    writer.start()
    try:
        writer.proceed()
        yield writer.proceed
        writer.proceed()
    finally:
        writer.ended.set()
        writer.join(SECONDS)
    assert not writer.is_alive(), f"a write got no answer in {SECONDS} s"
    stored = eventually(product.stored)
    wrong = {key: stored.count(key) for key in writer.acknowledged if stored.count(key) != 1}
    assert not wrong, f"of {len(writer.acknowledged)} acknowledged keys, these are not stored exactly once: {wrong}"


def eventually(function, *arguments):
    """The result of the first call that raises nothing: a product refuses requests while it renews its session."""
    return waiting.eventually(lambda: function(*arguments), SECONDS, errors=(Exception,))


def kill_all_servers(ensemble):
    for server in ensemble.servers.values():
        server.kill()
    ensemble.start()


def outlives_the_leader(product):
    with load(product) as proceed, jvm.without_leader(product.ensemble):
        proceed()


def outlives_all_servers(product):
    with load(product):
        kill_all_servers(product.ensemble)


LEADER_KILLED = "the server that leads the ensemble is killed under load"
ALL_KILLED = "all servers of the ensemble are killed under load"
CASES = {LEADER_KILLED: outlives_the_leader, ALL_KILLED: outlives_all_servers}
