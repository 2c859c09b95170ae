"""`cargo install` from a folder and from a repository's URL: each gives a program that serves from an empty folder.

The first build shares the repository's build folder, so that only Paddock itself is compiled again. The URL is tried with --long. What
comes from it is the last commit, built without optimizations: they cost minutes and are tested by every other stage. It has a build
folder of its own, since Cargo takes its checkouts for immutable and would link crates that were built from other sources.
The server listens on port 2181, its default.
"""

import os
import pathlib
import shutil
import subprocess
import tempfile
import time

import pytest
from testkit import servers, stage, zk

SERVER = (servers.HOST, 2181)
INSTALL_SECONDS = 1800
START_SECONDS = 30
SOURCES = {"path": ["--path", ".", "--target-dir", "target"], "git": ["--debug", "--git", stage.ROOT.as_uri(), "paddock"]}

pytestmark = pytest.mark.timeout(2 * INSTALL_SECONDS)


@pytest.fixture(scope="module", params=["path", pytest.param("git", marks=pytest.mark.long)])
def program(request, tmp_path_factory):
    stage.need("cargo", "git")
    root = tmp_path_factory.mktemp(request.param)
    command = ["cargo", "install", "--locked", "--root", str(root), *SOURCES[request.param]]
    done = subprocess.run(
        command,
        cwd=stage.ROOT,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=INSTALL_SECONDS,
    )
    assert done.returncode == 0, done.stdout[-3000:]
    return root / "bin" / "paddock"


def answer(word):
    try:
        return servers.four_letter(SERVER, word)
    except OSError:
        return ""


def test_the_installed_program_serves_from_an_empty_folder(program, tmp_path):
    """Without a configuration it serves port 2181 and keeps its data below the folder that it was started in."""
    assert not answer("srvr"), "port 2181 is busy: something else serves there"
    environment = {key: value for key, value in os.environ.items() if not key.endswith("JVMFLAGS")}
    with open(f"{tmp_path}.log", "wb") as log:
        server = subprocess.Popen([program, "server"], cwd=tmp_path, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    try:
        deadline = time.monotonic() + START_SECONDS
        while "Mode: standalone" not in answer("srvr"):
            assert server.poll() is None, f"ended with {server.returncode}"
            assert time.monotonic() < deadline, f"does not serve after {START_SECONDS} s"
            time.sleep(0.05)
        with zk.Client(*SERVER) as client:
            client.create("/installed", b"yes")
            assert client.get_data("/installed")[0] == b"yes"
    finally:
        server.terminate()
        code = server.wait(START_SECONDS)
    assert code == 0, f"ended with {code}"
    assert any((tmp_path / "data" / "version-2").iterdir())


def test_the_installed_program_runs_a_temporary_ensemble(program: pathlib.Path) -> None:
    """`paddock dev` needs neither the checkout nor root."""
    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        copy = shutil.copy(program, directory)
        command = [copy, "dev", "--members", "3", "--", copy, "cli", "create", "/installed"]
        user = "nobody" if os.geteuid() == 0 else None
        done = subprocess.run(command, cwd="/", env={}, user=user, capture_output=True, text=True, timeout=INSTALL_SECONDS)
    assert done.returncode == 0 and "Created /installed" in done.stderr, done
