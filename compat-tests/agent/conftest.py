"""A test that uses `network` has its own network and process table, which requires root.

With RESUME=true, it is not repeated if it has passed with the same binary, scripts and manual.
"""
import collections
import functools
import hashlib
import json
import os
import statistics
from unittest import mock

import pytest
from testkit import deps, namespaces, released_debug, stage
from testkit.deployment import programs
from testkit.machines.network import PREFIX, Network
from testkit.namespaces import pending_marker


def pytest_configure(config):
    # Parallel and isolated tests inherit the first process's directory, which pytest empties for each run.
    os.environ.setdefault("DATABASE_TEMPLATES", os.path.abspath(config.option.basetemp))


def previous_program():
    return os.path.abspath(os.environ.get("RELEASED") or released_debug.program())


def install(item):
    """Installs the programs that the test's name and parameters mention."""
    stage.need("nsenter", "ip")
    with mock.patch.dict(os.environ):
        programs.install(*(kind for kind in programs.KINDS if kind in item.name))
    if "postgresql" in item.name:
        programs.patroni()
    if "java" in item.name:
        deps.java_server()


def pytest_itemcollected(item):
    if "network" in item.fixturenames:
        release = [previous_program] if "previous" in item.fixturenames else []
        item.add_marker(pytest.mark.isolated(*PREFIX, prepare=[functools.partial(install, item), *release]))


def pytest_pyfunc_call(pyfuncitem):
    if os.environ.get("RESUME") != "true" or not pending_marker(pyfuncitem):
        return None
    files = [stage.paddock_binary(), *sorted(stage.TESTS.glob("agent/*.py")), *sorted(stage.ROOT.glob("docs/agent/*.md"))]
    files += sorted(stage.TESTS.glob("lib/testkit/machines/*.py"))
    passed = stage.WORK / "agent-passed" / hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest() / pyfuncitem.name
    if not passed.exists():
        namespaces.pytest_pyfunc_call(pyfuncitem)
        passed.mkdir(parents=True)
    return True


@pytest.fixture
def previous():
    return previous_program()


@pytest.fixture
def network(tmp_path):
    programs.install()
    yield Network(tmp_path)
    found = collections.defaultdict(list)
    for file in tmp_path.glob("figures"):
        for fault, figures in map(json.loads, file.read_text().splitlines()):
            for name, value in figures.items():
                found[fault, name].append(value)
    for (fault, name), values in sorted(found.items()):
        print(f"{fault}, {len(values)} passed, {name}: median {statistics.median(values):.2f}, most {max(values):.2f}")
