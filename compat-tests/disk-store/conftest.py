"""Every server of this stage uses the disk store. With --long, the tests use larger sizes, such as 300 kills."""
import types

import pytest
from testkit import servers, stage


@pytest.fixture(autouse=True)
def _disk_store(monkeypatch):
    monkeypatch.setenv("PLAIN", str(stage.plain_binary()))
    monkeypatch.setenv("PADDOCK", str(stage.disk_store_binary()))
    monkeypatch.setenv("TEST_STORE", "disk")
    monkeypatch.setattr(servers, "STORE_SETTINGS", servers.STORES["disk"])


@pytest.fixture
def options(seed, pytestconfig):
    return types.SimpleNamespace(seed=seed, long=pytestconfig.getoption("long"))
