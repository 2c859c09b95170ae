"""A pytest plug-in that kills the processes that a run leaves behind, such as an agent's guard or the servers of an interrupted worker.

These processes have lost their parent and may have their own session, so an inherited environment variable identifies them.
"""
import contextlib
import os
import pathlib
import signal
import uuid

# A nested run adds its own variable, and keeps that of the outer run.
VARIABLE = f"PYTEST_RUN_{uuid.uuid4().hex}"


def pytest_configure() -> None:
    os.environ[VARIABLE] = "1"


def pytest_unconfigure() -> None:
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            # Unlike a process ID, the descriptor cannot come to mean another process.
            descriptor = os.open(process, os.O_RDONLY)
            try:
                if VARIABLE.encode() in (process / "environ").read_bytes():
                    signal.pidfd_send_signal(descriptor, signal.SIGKILL)
            finally:
                os.close(descriptor)
