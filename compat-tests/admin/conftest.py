"""The fixtures of the AdminServer's tests."""
import contextlib
import ctypes
import os
import pathlib
import subprocess

import pytest
from testkit import released_debug, stage

from .rig import OUTER_ADDRESS, Rig

CLONE_NEWNET = 0x40000000


@pytest.fixture
def rig(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Rig(tmp_path, stack)


@pytest.fixture
def own_network():
    """Moves the test and the processes that it starts into a new network namespace, where default ports and all addresses are free."""
    stage.need("ip")
    libc = ctypes.CDLL(None)
    with pathlib.Path("/proc/thread-self/ns/net").open("rb") as original:
        if libc.unshare(CLONE_NEWNET) != 0:
            raise stage.Missing("a network namespace needs root")
        try:
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
            subprocess.run(["ip", "address", "add", f"{OUTER_ADDRESS}/32", "dev", "lo"], check=True)
            yield
        finally:
            assert libc.setns(original.fileno(), CLONE_NEWNET) == 0


@pytest.fixture(scope="session")
def old_program():
    return pathlib.Path(os.environ.get("RELEASED") or released_debug.program()).resolve()
