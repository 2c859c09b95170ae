"""docs/test-your-application.md: its commands, its JSON, and the tests of the four projects in examples/.

The projects run in a copy, as a user would run them. Rust runs as an example of the root package instead, which reuses the dependencies
that `make test` has compiled. A second test, which the gate leaves out, builds it from its own Cargo.toml.
"""
import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys

import pytest
from testkit import code_blocks, deps, languages, stage

PAGE = stage.ROOT / "docs/test-your-application.md"
# Includes downloads, and waiting for the lock on Cargo's build directory.
COMMAND_SECONDS = 1800

pytestmark = pytest.mark.timeout(2 * COMMAND_SECONDS)


def run(folder: pathlib.Path, *command: str | pathlib.Path, **variables: str) -> str:
    """Runs a command with the binary under test on the PATH, and returns its output."""
    program = folder / "bin/paddock"
    if not program.is_symlink():
        program.parent.mkdir()
        program.symlink_to(stage.paddock_binary())
    environment = {**os.environ, **variables, "PATH": f"{program.parent}:{os.environ['PATH']}"}
    log = folder / "output.log"
    with open(log, "wb") as output:
        process = subprocess.Popen(command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output,
                                   start_new_session=True)
    try:
        process.wait(COMMAND_SECONDS)
    finally:
        # An interrupted test does not stop its `paddock dev`.
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGTERM)
    text = log.read_text(errors="replace")
    assert process.returncode == 0, f"{command} exited with status {process.returncode}\n{text[-4000:]}"
    return text


def copy(language: str, folder: pathlib.Path) -> None:
    shutil.copytree(stage.ROOT / "examples" / language, folder, dirs_exist_ok=True, ignore=shutil.ignore_patterns("target", ".*", "__*"))


def test_the_commands_of_the_page_work(tmp_path: pathlib.Path) -> None:
    [block] = code_blocks(PAGE.read_text())
    assert "Created /hello" in run(tmp_path, "bash", "-ec", block)
    [shown] = map(json.loads, code_blocks(PAGE.read_text(), "json"))
    run(tmp_path, "paddock", "dev", "--", "sh", "-c", 'cp "$PADDOCK_DEV" actual.json')
    actual = json.loads((tmp_path / "actual.json").read_text())
    assert shown.keys() == actual.keys() and shown["servers"][0].keys() == actual["servers"][0].keys(), actual


def test_the_python_example_passes(tmp_path: pathlib.Path) -> None:
    copy("python", tmp_path)
    requirements = tmp_path / "requirements.txt"

    def install(target: pathlib.Path) -> None:
        languages.command([sys.executable, "-m", "venv", target])
        languages.command([target / "bin/pip", "--disable-pip-version-check", "-q", "install", "-r", requirements])

    environment = languages.once("example-python", requirements.read_text(), install)
    assert "3 passed" in run(tmp_path, environment / "bin/python", "-m", "pytest")


def test_the_java_example_passes(tmp_path: pathlib.Path) -> None:
    stage.need("java", "mvn")
    copy("java", tmp_path)
    options = " ".join(deps.SMALL_JVM)
    output = run(tmp_path, "mvn", "-B", "test", f"-DargLine={options}", MAVEN_OPTS=f"{os.environ.get('MAVEN_OPTS', '')} {options}")
    assert "Tests run: 3, Failures: 0, Errors: 0, Skipped: 0" in output


def test_the_go_example_passes(tmp_path: pathlib.Path) -> None:
    copy("go", tmp_path)
    assert run(tmp_path, "go", "test", "-v", **languages.go_environment()).count("--- PASS") == 3


def test_the_rust_example_passes(tmp_path: pathlib.Path) -> None:
    stage.need("cargo")
    assert "3 passed" in run(tmp_path, "cargo", "test", "--manifest-path", stage.ROOT / "Cargo.toml", "--workspace", "--locked",
                             "--example", "rust")


@pytest.mark.slow
def test_a_copy_of_the_rust_example_passes(tmp_path: pathlib.Path) -> None:
    stage.need("cargo")
    copy("rust", tmp_path)
    assert "3 passed" in run(tmp_path, "cargo", "test")
