"""The fixture of the AdminServer's tests."""
import contextlib

import pytest

from .rig import Rig


@pytest.fixture
def rig(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Rig(tmp_path, stack)
