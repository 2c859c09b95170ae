"""The pytest plug-in of the process tests: selection, shared fixtures, failure reports and the summary line."""
import collections
import contextlib
import os
import pathlib
import random
import shutil
import signal
import sys
import time
from collections.abc import Callable, Generator, Iterator
from typing import Any

import failures
import pytest

from . import Ensemble, Server, servers, stage, zk
from .browser import Browser
from .command_testbed import CommandTestbed

LONG_SECONDS = 6 * 3600
SEED = int(os.environ.get("SEED") or stage.default_seed())
STARTED = pytest.StashKey[float]()

# Assertions in the helper modules of a stage also show their values.
pytest.register_assert_rewrite("compat-tests")


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--long", action="store_true", help="also run the tests that are marked as long")
    parser.addoption("--keep", action="store_true", help="keep the files of tests that passed")
    parser.addoption("--kind", choices=("paddock", "java"), default="paddock", help="the server under test, in stages that support both")


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    # A terminated run must still stop its servers.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if config.getoption("numprocesses"):
        os.environ["SEED"] = str(SEED)
    if not config.option.basetemp and not config.option.help:
        # pytest empties this directory, so stages that run in parallel need one each.
        first = pathlib.Path(config.args[0].partition("::")[0]).resolve()
        config.option.basetemp = stage.WORK / "pytest" / (first if first.is_dir() else first.parent).name
        config.option.basetemp.parent.mkdir(parents=True, exist_ok=True)


def pytest_sessionstart(session: pytest.Session) -> None:
    if hasattr(session.config, "workerinput"):
        # pytest-xdist discards the standard output of its workers, where tests print their measurements.
        sys.stdout = sys.stderr
        # It stops a busy worker with SIGINT, which a background job ignores. SIGKILL would follow, and leave the servers running.
        signal.signal(signal.SIGINT, signal.default_int_handler)


def is_selected(item: pytest.Item) -> bool:
    named = {argument.partition("::")[2] for argument in item.config.args}
    if named & {item.name, item.name.partition("[")[0]}:
        return True
    if item.get_closest_marker("long"):
        return item.config.getoption("long")
    return not (item.get_closest_marker("slow") and os.environ.get("QUICK") == "true")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    config.hook.pytest_deselected(items=[item for item in items if not is_selected(item)])
    items[:] = filter(is_selected, items)
    for item in items:
        # Some tests of the gate use larger sizes with --long.
        if (config.getoption("long") or item.get_closest_marker("long")) and not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(LONG_SECONDS))


def checked_phase() -> Generator[None]:
    try:
        yield
    except stage.Missing as missing:
        pytest.skip(str(missing))
    finally:
        failures.check()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup(item: pytest.Item) -> Generator[None]:
    stage.current = item.path.parent.name
    item.stash[STARTED] = time.monotonic()
    random.seed(SEED)
    item.add_report_section("setup", "environment", f"SEED={SEED} PADDOCK={stage.paddock_binary()}")
    yield from checked_phase()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None]:
    yield from checked_phase()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Generator[None]:
    yield from checked_phase()


def forbid_skip_in_ci(report: pytest.TestReport | pytest.CollectReport) -> None:
    if report.skipped and stage.in_ci():
        report.outcome = "failed"
        report.longrepr = f"A skip is a failure with CI=true: {report.longreprtext}"


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    forbid_skip_in_ci(report)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    forbid_skip_in_ci(report)
    if report.failed:
        tails = failures.log_tails(time.monotonic() - item.stash[STARTED])
        report.sections += [(f"end of {path}", text) for path, text in tails.items()]
    return report


def pytest_unconfigure(config: pytest.Config) -> None:
    """Prints the last line in the form that compat-tests/run and tools/long read. A stage script counts with all its cases."""
    terminal = config.pluginmanager.get_plugin("terminalreporter")
    counts: collections.Counter[str] = collections.Counter()
    for category in ("passed", "failed", "error", "skipped"):
        for report in terminal.stats.get(category, []):
            counts.update(dict(getattr(report, "user_properties", ())).get("cases", {report.outcome: 1}))
    if counts:
        terminal.write_line(f"{counts['passed']} passed, {counts['failed']} failed, {counts['skipped']} skipped")


@pytest.fixture
def tmp_path(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[pathlib.Path]:
    """An empty directory, which remains if the test fails.

    pytest's own fixture puts the test's name into the path. Servers log their paths, so that name could satisfy a search of the log.
    """
    path = tmp_path_factory.mktemp(f"test{request.session.items.index(request.node)}", numbered=False)
    request.node.add_report_section("setup", "tmp_path", str(path))
    failed_before = request.session.testsfailed
    yield path
    failures.forget_logs(path)
    if request.session.testsfailed == failed_before and not request.config.getoption("keep"):
        shutil.rmtree(path, ignore_errors=True)


@pytest.fixture(scope="module", autouse=True)
def _kill_processes_of_module() -> Iterator[None]:
    yield
    servers.kill_all()


@pytest.fixture(autouse=True)
def _kill_processes_of_test(tmp_path: pathlib.Path) -> Iterator[None]:
    """Runs before `tmp_path` is removed. It spares the servers of module fixtures, even if the test has restarted them."""
    shared = [process.args for process in servers.launched() if process.poll() is None]
    yield
    servers.kill_all(spare=[process for process in servers.launched() if process.args in shared])


@pytest.fixture(scope="session")
def seed() -> int:
    """The seed of this run, which each failure report shows."""
    return SEED


@pytest.fixture
def server(tmp_path: pathlib.Path) -> Server:
    """A running standalone Paddock server."""
    return Server("paddock", tmp_path / "server").start()


@pytest.fixture
def client(server: Server) -> Iterator[zk.Client]:
    """A session on `server`."""
    session = zk.Client(server.host, server.port)
    yield session
    session.abandon()


@pytest.fixture
def ensemble(tmp_path: pathlib.Path) -> Ensemble:
    """Three running Paddock servers that have elected a leader."""
    return Ensemble("paddock", tmp_path / "ensemble").start()


@pytest.fixture
def start_testbed(tmp_path: pathlib.Path) -> Iterator[Callable[..., CommandTestbed]]:
    """Starts the servers of the current profile in `tmp_path`. Install everything first, because the test may then have no network."""
    with contextlib.ExitStack() as stack:
        def start(settings: dict[str, str] | None = None, kind: str = "paddock", **options: Any) -> CommandTestbed:
            return stack.enter_context(CommandTestbed(kind, tmp_path, settings, **options))

        yield start


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browser]:
    """Headless Chromium. Its directory, which has the screenshots, remains after the run."""
    chromium = Browser(tmp_path_factory.mktemp("browser"))
    yield chromium
    chromium.quit()
