"""A pytest plug-in that runs each stage script, compat-tests/STAGE/run, as one test."""
import pathlib
import re
import subprocess
import tomllib
from collections.abc import Iterator

import pytest

from . import stage

GATE_STAGES = tomllib.loads((stage.TESTS / "stages.toml").read_text())["stages"]
SUMMARY = re.compile(r"(\d+) passed, (\d+) failed(?:, (\d+) skipped)?")
# Some scripts compile Rust, or wait for a build that has the lowest priority.
SCRIPT_SECONDS = 3600
STOP_SECONDS = 60


def pytest_collect_file(file_path: pathlib.Path, parent: pytest.Collector) -> pytest.File | None:
    is_stage = file_path.name == "run" and file_path.parent != stage.TESTS
    return Script.from_parent(parent, path=file_path) if is_stage else None


class Script(pytest.File):
    def collect(self) -> Iterator[pytest.Item]:
        item = ScriptRun.from_parent(self, name="script")
        item.add_marker(pytest.mark.timeout(SCRIPT_SECONDS) if self.path.parent.name in GATE_STAGES else pytest.mark.long)
        if GATE_STAGES.get(self.path.parent.name, {}).get("profiles"):
            item.add_marker(pytest.mark.profiles)
        yield item


class ScriptRun(pytest.Item):
    def reportinfo(self) -> tuple[pathlib.Path, int, str]:
        return self.path, 0, self.nodeid

    def runtest(self) -> None:
        # A pipe would stay open for as long as any descendant of the script runs.
        log_path = pathlib.Path(f"{self.config.option.basetemp}.script.log")
        command = [self.path, *(["--kind", "java"] if self.config.getoption("kind") == "java" else [])]
        with log_path.open("wb") as log:
            process = subprocess.Popen(command, cwd=stage.TESTS, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            status = process.wait()
        finally:
            stop(process)
            output = log_path.read_text(errors="replace").rstrip()
            print(f"\n{output}")
        summary = SUMMARY.fullmatch(output.rpartition("\n")[2])
        if not summary:
            pytest.fail(f"The script exited with status {status} and no summary.", pytrace=False)
        passed, failed, skipped = map(int, summary.groups("0"))
        if status not in (0, stage.SKIPPED) or not passed + skipped:
            failed = max(failed, 1)
        self.user_properties.append(("cases", {"passed": passed, "failed": failed, "skipped": skipped}))
        if failed:
            pytest.fail(f"The script exited with status {status}: {summary[0]}. Its output is above.", pytrace=False)
        if not passed:
            pytest.skip("The script skipped all its cases.")


def stop(process: subprocess.Popen[bytes]) -> None:
    process.terminate()
    try:
        process.wait(STOP_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
