"""Runs each test with both stores. The disk store needs `make build-disk-store`, or the variable DISK_STORE."""
import pytest
from testkit import servers, stage


@pytest.fixture(params=["memory", "disk"])
def settings(request, monkeypatch):
    monkeypatch.setattr(servers, "STORE_SETTINGS", {})
    if request.param == "disk":
        monkeypatch.setenv("PADDOCK", str(stage.disk_store_binary()))
    return {"paddock.store": request.param, "preAllocSize": "64"}
