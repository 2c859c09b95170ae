"""The tests share the files of the image, and the namespaces that `jail.image` enters."""
import contextlib

import pytest
from testkit import namespaces

from . import jail

ENTERED = contextlib.ExitStack()


@pytest.fixture(autouse=True)
def _image():
    if not jail.image.cache_info().currsize:
        ENTERED.enter_context(namespaces.restored())
        jail.image()


@pytest.hookimpl(trylast=True)
def pytest_runtest_teardown(item, nextitem):
    """pytest has no fixture scope for a directory that is not a package."""
    if not nextitem or nextitem.path.parent != item.path.parent:
        jail.image.cache_clear()
        ENTERED.close()
