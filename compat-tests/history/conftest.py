"""The servers of the history tests."""
import functools

import pytest

from .scene import PROPERTIES


@pytest.fixture
def start(start_testbed):
    return functools.partial(start_testbed, properties=PROPERTIES)
