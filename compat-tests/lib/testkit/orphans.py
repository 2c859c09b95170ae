"""A pytest plug-in that kills the processes that a run leaves behind, such as an agent's guard or the servers of an interrupted worker.

These processes have lost their parent and may have their own session, so an inherited environment variable identifies them.
"""
import contextlib
import ctypes
import os
import pathlib
import signal
import time
import uuid

# A nested run adds its own variable, and keeps that of the outer run.
VARIABLE = f"PYTEST_RUN_{uuid.uuid4().hex}"
# The system call's number on x86-64 and arm64. A Python that was built for an old glibc lacks `signal.pidfd_send_signal`.
PIDFD_SEND_SIGNAL = 424
# The total wait for empty environments. A process that was started without variables uses it up.
EXEC_SECONDS = 2
ENVIRONMENT_BYTES_MAX = 2 << 20


def pytest_configure() -> None:
    os.environ[VARIABLE] = "1"


def environment(process: pathlib.Path, deadline: float) -> bytes:
    """The environment is empty during an `exec`. It is also empty for zombies and kernel threads, but those have no executable."""
    while True:
        # A second read would end early if an `exec` came in between.
        with open(process / "environ", "rb", buffering=0) as file:
            variables = file.read(ENVIRONMENT_BYTES_MAX)
        if variables or not (process / "exe").exists() or time.monotonic() >= deadline:
            return variables
        time.sleep(0.001)


def pytest_unconfigure() -> None:
    deadline = time.monotonic() + EXEC_SECONDS
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            # Unlike a process ID, the descriptor cannot come to mean another process.
            descriptor = os.open(process, os.O_RDONLY)
            try:
                if VARIABLE.encode() in environment(process, deadline):
                    ctypes.CDLL(None).syscall(PIDFD_SEND_SIGNAL, descriptor, signal.SIGKILL, None, 0)
            finally:
                os.close(descriptor)
