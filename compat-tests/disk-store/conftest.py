"""Every server of this stage uses the disk store. With --long, the tests use larger sizes, such as 300 kills.

DISK_STORE_PERCENT scales these sizes, but never below those of the gate.
"""
import os
import types

import pytest
from testkit import profiles, servers, stage


@pytest.fixture(autouse=True)
def _disk_store(monkeypatch):
    monkeypatch.setenv("PLAIN", str(stage.plain_binary()))
    monkeypatch.setenv("PADDOCK", str(stage.disk_store_binary()))
    monkeypatch.setenv("TEST_PROFILE", "disk")
    monkeypatch.setattr(servers, "STORE_SETTINGS", profiles.STORES["disk"])


@pytest.fixture
def options(seed, pytestconfig):
    is_long = pytestconfig.getoption("long")
    percent = int(os.environ.get("DISK_STORE_PERCENT") or 100)

    def count(usual, full):
        return max(usual, full * percent // 100) if is_long else usual

    return types.SimpleNamespace(seed=seed, long=is_long, count=count)
