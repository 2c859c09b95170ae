"""The options of the seeded sequences, and the record that lets an interrupted run continue."""
import functools
import hashlib
import os
import pathlib
from collections.abc import Generator, Iterator

import pytest
from testkit import servers, stage


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--resume", action="store_true", help="do not repeat sequences that have passed with the same binaries and test code")
    parser.addoption("--frugal", action="store_true", help="do not run ZooKeeper where its result cannot change the verdict")
    parser.addoption("--control", type=int, default=0, metavar="N", help="also run ZooKeeper for every Nth seed on which Paddock is fine")


@functools.cache
def passed_folder() -> pathlib.Path:
    checksum = hashlib.sha256()
    for path in [stage.paddock_binary(), stage.disk_store_binary(), *sorted(pathlib.Path(__file__).parent.glob("*.py"))]:
        with path.open("rb") as file:
            checksum.update(hashlib.file_digest(file, "sha256").digest())
    folder = stage.WORK / "procedures-passed" / checksum.hexdigest()[:12]
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    """A true result keeps pytest from calling the test."""
    if pyfuncitem.config.getoption("resume", False) and (passed_folder() / pyfuncitem.name).exists():
        print(f"{pyfuncitem.name} has passed before")
        return True
    return None


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if item.config.getoption("resume", False):
        if report.failed:
            (passed_folder() / item.name).unlink(missing_ok=True)
        elif report.passed and report.when == "call":
            (passed_folder() / item.name).touch()
    return report


@pytest.fixture(autouse=True)
def _share_cores_and_ports(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """With a scheduler group for each server, the sequences would starve other work. They also need more ports in total than there are."""
    monkeypatch.setattr(servers, "own_sessions", False)
    # Each parallel sequence gets one scheduler group instead.
    if "PYTEST_XDIST_WORKER" in os.environ and os.getpgrp() != os.getpid():
        os.setsid()
    yield
    servers.kill_all()
    servers.release_ports()
