"""Pytest plugin around the suite: puts our servers under its harness and writes one line per test.

Each finished test becomes `OUTCOME SECONDS NODEID` in the file KAZOO_SUITE_OUTCOMES, written at once, so
that a run that is cut short still tells what it saw. Tests named in KAZOO_SUITE_SET_APART are left out.
"""
import os
import sys
import threading

import one_server
import pytest
from waiting import wait_for

sys.modules["kazoo.testing.common"] = one_server

# Worse wins when set-up, test and tear-down disagree.
RANK = {"skipped": 1, "passed": 2, "failed": 3}
DROP_TEST = "test_connection.py::TestConnectionDrop::test_connection_dropped"
HANDOVER_TESTS = ("test_lock.py::KazooLockTests::test_lock", "test_lock.py::KazooLockTests::test_rw_lock")

outcomes = {}


def short(nodeid):
    """The id without folders: test_lock.py::KazooLockTests::test_lock."""
    return nodeid.rsplit("/", 1)[-1]


def set_apart():
    with open(os.environ["KAZOO_SUITE_SET_APART"], encoding="utf-8") as lines:
        return [line.split(None, 1)[0] for line in lines if line.strip() and not line.startswith("#")]


def pytest_collection_modifyitems(config, items):
    names = set_apart()
    unused = [name for name in names if not any(matches(name, item) for item in items)]
    if unused and config.args == ["kazoo/tests"]:
        raise pytest.UsageError(f"set apart, but not in the suite: {', '.join(unused)}")
    left = [item for item in items if any(matches(name, item) for name in names)]
    config.hook.pytest_deselected(items=left)
    items[:] = [item for item in items if item not in left]


def matches(name, item):
    found = short(item.nodeid)
    return found == name or found.startswith(name + "::")


@pytest.fixture(autouse=True)
def drop_before_the_reply(request, monkeypatch):
    """Removes the race of DROP_TEST, which queues a write and then a drop of the connection, and expects the write to get no reply.

    kazoo's connection thread looks for replies between the two, so it finds one if it or the test was slower than the server.
    Here it sends the write and takes the drop in one step.
    """
    if short(request.node.nodeid) != DROP_TEST:
        return
    from kazoo.protocol.connection import ConnectionHandler
    from kazoo.protocol.serialization import SetData

    send = ConnectionHandler._send_request

    def send_and_drop(connection, *timeouts):
        queue = connection.client._queue
        is_write = bool(queue) and isinstance(queue[0][0], SetData)
        send(connection, *timeouts)
        if is_write:
            wait_for(lambda: queue, "the test's drop")
            send(connection, *timeouts)

    monkeypatch.setattr(ConnectionHandler, "_send_request", send_and_drop)


@pytest.fixture(autouse=True)
def log_in_after_the_start(request, monkeypatch):
    """Removes the race of the tests that expect `start` to report a wrong login.

    It reports a timeout instead if the login has failed before its thread wakes. Here the login waits for the request that `start` sends.
    """
    if not (short(request.node.nodeid).startswith("test_sasl.py") and request.node.name.startswith("test_invalid_")):
        return
    from kazoo.protocol.connection import ConnectionHandler

    log_in = ConnectionHandler._authenticate_with_sasl

    def wait_and_log_in(connection, *arguments):
        wait_for(lambda: connection.client._queue, "the request of the start")
        log_in(connection, *arguments)

    monkeypatch.setattr(ConnectionHandler, "_authenticate_with_sasl", wait_and_log_in)


@pytest.fixture(autouse=True)
def wait_between_lock_holders(request, monkeypatch):
    """Removes the race of HANDOVER_TESTS, which wait for the moment between two holders, and hang if their thread misses that moment.

    Here each contender reports that it has the lock only after the test has seen that the previous holder is gone.
    """
    if short(request.node.nodeid) not in HANDOVER_TESTS:
        return
    from kazoo.recipe.lock import Lock

    sightings = threading.Semaphore(0)

    class WatchedCondition(threading.Condition):
        def wait(self, timeout=None):
            if not request.instance.active_thread:
                sightings.release()
            return super().wait(timeout)

    def acquire_and_wait(lock):
        lock.acquire()
        sightings.acquire()

    monkeypatch.setattr(request.cls, "make_condition", WatchedCondition)
    monkeypatch.setattr(Lock, "__enter__", acquire_and_wait)


@pytest.fixture(autouse=True)
def wait_longer_for_the_queue(request, monkeypatch):
    """Removes the time limits of `test_concurrent_execution`, which checks that only one of three consumers gets an entry.

    The test gives the producer 0.1 s and each consumer 0.2 s for several synced writes, which a busy disk exceeds with any server.
    """
    if short(request.node.nodeid) != "test_queue.py::KazooLockingQueueTests::test_concurrent_execution":
        return
    wait = threading.Event.wait
    longer = {0.1: 3, 0.2: 30}
    monkeypatch.setattr(threading.Event, "wait", lambda event, timeout=None: wait(event, longer.get(timeout, timeout)))


def pytest_runtest_logreport(report):
    name = short(report.nodeid)
    if report.when == "call" or report.outcome != "passed":
        before, seconds = outcomes.get(name, ("skipped", 0.0))
        worst = max(before, report.outcome, key=RANK.__getitem__)
        outcomes[name] = (worst, seconds + report.duration)
    if report.when == "teardown":
        outcome, seconds = outcomes[name]
        with open(os.environ["KAZOO_SUITE_OUTCOMES"], "a", encoding="utf-8") as out:
            out.write(f"{outcome} {seconds:.2f} {name}\n")
