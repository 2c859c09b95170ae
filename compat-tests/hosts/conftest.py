"""The fixture of the tests for templates, the local copy, DNS, locks, elections and watches."""
import pytest

from .scene import ProfileScene, Scene


@pytest.fixture
def scene(request, pytestconfig, tmp_path):
    build = ProfileScene if request.node.get_closest_marker("profiles") else Scene
    with build(tmp_path, pytestconfig.getoption("kind")) as scene:
        yield scene
