"""A test with the marker `isolated` has only a loopback network. Its object store must be installed by the marker's `prepare`."""
import pytest
from testkit.object_stores import installs


@pytest.fixture(autouse=True)
def _loopback_only(request):
    if request.node.get_closest_marker("isolated"):
        installs.isolate()
