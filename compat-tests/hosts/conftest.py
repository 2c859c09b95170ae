"""The fixture of the tests for templates, the local copy, DNS, locks, elections and watches."""
import pytest

from .scene import Scene


@pytest.fixture
def scene(pytestconfig, tmp_path):
    with Scene(tmp_path, pytestconfig.getoption("kind")) as scene:
        yield scene
