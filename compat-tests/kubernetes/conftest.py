"""The image, the chart and the commands of docs/operating/kubernetes.md under a real kubelet and containerd, with a client that writes.

It needs root on Debian, and installs Podman there to build the images. The node runs in namespaces of its own, and ends with the stage.
The released program is RELEASED, or a debug build from the history of this repository.
The logs of the node and of all pods are in .work/kubernetes/node.
"""
import os
import pathlib
import tempfile
from unittest import mock

import pytest
from testkit import installs, stage
from testkit.plugin import LONG_SECONDS

from . import images, node, writer

# The variable that tells the process in the node's namespaces where the images are.
BUILT = "NODE_IMAGES"


def run_on_a_node(items):
    """Installs and builds while the network is there, and then runs the tests in a second pytest process without it."""
    stage.need("ip", "unshare", "setpriv", "findmnt", "openssl", "keytool", "git")
    # Podman needs a short path.
    with tempfile.TemporaryDirectory(prefix="paddock-") as folder:
        with mock.patch.dict(os.environ):
            images.build(pathlib.Path(folder))
        images.java()
        node.install()
        installs.helm()
        installs.python_packages(*writer.REQUIREMENTS)
        command = [stage.TESTS / "pytest", f"--basetemp={stage.WORK}/kubernetes", *(f"{item.path}::{item.name}" for item in items)]
        status = node.isolated(command, os.environ | {BUILT: folder, "CI": "true"})
    assert status == 0, "the report of the tests is above"


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config, items):
    """The selected tests share one node, so outside its namespaces a single test stands for them."""
    own = [item for item in items if item.path.parent == pathlib.Path(__file__).parent]
    if own and BUILT not in os.environ and not config.option.collectonly:
        outer = pytest.Function.from_parent(own[0].parent, name="test_on_a_node", callobj=lambda: run_on_a_node(own))
        outer.add_marker(pytest.mark.timeout(LONG_SECONDS))
        items[:] = [*(item for item in items if item not in own), outer]


@pytest.fixture(scope="module")
def built():
    return pathlib.Path(os.environ[BUILT])


@pytest.fixture(scope="module")
def the_node(built, tmp_path_factory):
    return node.Node(tmp_path_factory.getbasetemp() / "node", built / "images.tar")
