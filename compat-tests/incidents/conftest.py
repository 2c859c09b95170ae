"""A test that uses `bed` runs in its own namespaces, which requires root."""
import os
import time

import pytest
from testkit import debian, deps, servers, stage
from testkit.namespaces import OWN_HOST

from .testbed import Testbed


def stagger():
    """Starting all ensembles at once would starve them of CPU."""
    with deps.exclusive("incidents-start"):
        time.sleep(2)


def pytest_itemcollected(item):
    if "bed" in item.fixturenames:
        item.add_marker(pytest.mark.isolated(*OWN_HOST, prepare=[debian.nft, stagger] if item.get_closest_marker("long") else [stagger]))
        item.add_marker(pytest.mark.timeout(900))


@pytest.fixture
def bed(tmp_path, monkeypatch, pytestconfig):
    assert os.getpid() == 1, "a test changes the network and the mounts, so it must have its own namespaces"
    stage.need("ip", "nsenter", "prlimit")
    monkeypatch.setenv("PADDOCK", str(stage.paddock_binary()))
    monkeypatch.setattr(servers, "own_sessions", False)
    monkeypatch.chdir(tmp_path)
    return Testbed(tmp_path, busy=not pytestconfig.getoption("long"))
