import time
from collections.abc import Callable, Iterator
from contextlib import closing

import pytest
from conftest import Ensemble
from kazoo.retry import KazooRetry
from worker import Worker


def eventually(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.02)


def distribute(config: bytes, workers: list[Worker]) -> None:
    KazooRetry(max_tries=-1, deadline=60)(workers[0].client.set, "/config", config)
    eventually(lambda: all(worker.config == config for worker in workers))


@pytest.fixture
def workers(ensemble: Ensemble) -> Iterator[list[Worker]]:
    """An active worker and a standby."""
    with closing(Worker(ensemble.connect)) as first:
        first.client.create("/config")
        eventually(first.is_active)
        with closing(Worker(ensemble.connect)) as second:
            eventually(lambda: len(first.client.get_children("/election")) == 2)
            yield [first, second]


def test_configuration_reaches_every_worker(workers: list[Worker]) -> None:
    distribute(b"blue", workers)
    distribute(b"green", workers)


def test_standby_takes_over_after_session_expiry(ensemble: Ensemble, workers: list[Worker]) -> None:
    first, second = workers
    ensemble.expire(first.client.client_id[0])
    eventually(lambda: second.is_active() and not first.is_active())
    # The first worker must restore its watch and its candidacy in a new session.
    distribute(b"blue", workers)
    second.close()
    eventually(first.is_active)


def test_workers_survive_a_killed_leader(ensemble: Ensemble, workers: list[Worker]) -> None:
    first, second = workers
    ensemble.kill_leader()
    distribute(b"blue", workers)
    eventually(lambda: first.is_active() != second.is_active())
