"""Each scenario has its own network and process table, which requires root. The run ends with the table of recovery times."""
import os

import pytest
from testkit.machines.network import Network
from testkit.namespaces import INSIDE

from . import packages
from .trial import Trial, results_file


def pytest_configure(config):
    # Parallel and isolated tests inherit the first process's directory, which pytest empties for each run.
    os.environ.setdefault("DATABASE_TEMPLATES", os.path.abspath(config.option.basetemp))


def pytest_terminal_summary(terminalreporter):
    has_run = {"passed", "failed"} & terminalreporter.stats.keys()
    if has_run and not os.environ.get(INSIDE) and results_file().exists():
        terminalreporter.write_line("\n| Visitors can write again after | Unbound | BIND | PowerDNS | Aim |\n|---|---|---|---|---|")
        for row in sorted(results_file().read_text().splitlines(), key=lambda row: row.split(" | ")[0]):
            terminalreporter.write_line(row)


@pytest.fixture
def trial(tmp_path):
    packages.install()
    running = Trial(Network(tmp_path))
    yield running
    running.save_visits()


@pytest.fixture
def website(trial):
    return trial.website
