"""Keeps the Linux namespaces of a test from affecting later tests.

A test with `@pytest.mark.isolated(*prefix, prepare=[...])` runs, with its fixtures, in a second pytest process behind the command `prefix`.
The first process calls the functions in `prepare` beforehand, because nothing can be downloaded in a new network namespace.
"""
import contextlib
import ctypes
import os
import signal
import subprocess
from collections.abc import Iterator

import pytest

from . import servers, stage
from .plugin import SEED

INSIDE = "ISOLATED_TEST"
# A prefix for root. The kernel kills all of the test's processes when the test or the first pytest process exits.
OWN_HOST = ("setpriv", "--pdeathsig", "KILL", "unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child")
CLONE_FS = 0x200


def pending_marker(item: pytest.Item) -> pytest.Mark | None:
    return None if os.environ.get(INSIDE) else item.get_closest_marker("isolated")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    if pending_marker(item):
        item.fixturenames = ["tmp_path", "_kill_processes_of_test"]


def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    marker = pending_marker(pyfuncitem)
    if not marker:
        return None
    stage.need(*marker.args[:1])
    if subprocess.run([*marker.args, "true"], check=False).returncode != 0:
        pytest.skip("this user cannot create the test's namespaces")
    for step in marker.kwargs.get("prepare", ()):
        step()
    log = pyfuncitem.funcargs["tmp_path"] / "pytest.log"
    command = [*marker.args, stage.TESTS / "pytest", f"{pyfuncitem.path}::{pyfuncitem.name}", f"--basetemp={log.parent}/in", "--keep"]
    command += ["-qqq", "-rs", *(["--long"] if pyfuncitem.config.getoption("long") else [])]
    process = servers.launch(command, os.getcwd(), log, env=os.environ | {INSIDE: "true", "SEED": str(SEED)})
    try:
        process.wait()
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGTERM)
            process.wait(servers.STOP_SECONDS)
    output, passed, rest = log.read_text(errors="replace").partition("\n1 passed, 0 failed, 0 skipped")
    if process.returncode == 0 and "\n0 passed, 0 failed, 1 skipped" in output:
        pytest.skip(output)
    if process.returncode != 0 or not passed:
        pytest.fail(output + rest, pytrace=False)
    print(output.removesuffix("."), end="")
    return True


@contextlib.contextmanager
def restored() -> Iterator[None]:
    """Returns this thread to its present namespaces after the block. This serves fixtures that several tests share."""
    if os.geteuid() != 0:
        raise stage.Missing("the namespaces require root")
    libc = ctypes.CDLL(None, use_errno=True)
    saved = [os.open(f"/proc/thread-self/ns/{kind}", os.O_RDONLY) for kind in ("net", "uts", "mnt")]
    # Joining a mount namespace resets the working directory, which no other thread may share.
    with contextlib.chdir("."):
        try:
            yield
        finally:
            libc.unshare(CLONE_FS)
            for descriptor in saved:
                assert libc.setns(descriptor, 0) == 0, os.strerror(ctypes.get_errno())
                os.close(descriptor)
