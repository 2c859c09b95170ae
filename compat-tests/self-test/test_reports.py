"""Plants failures in tests and stage scripts, and checks that the harness detects and explains them."""
import math
import os
import pathlib
import subprocess
import sys
import textwrap

import pytest
from testkit import orphans, servers, stage, wait_for

PRELUDE = """
import pathlib, threading, time
from testkit import Server, eventually, servers, stage

def run_server_that_logs(folder, text):
    server = Server("paddock", folder / "mock")
    server.command = lambda: ["echo", text]
    server.launch()
    server.wait_end()
    return server

def fail_in_thread():
    thread = threading.Thread(target=lambda: 1 / 0)
    thread.start()
    thread.join()

PANIC = "thread 'disk' (7) panicked at src/disk.rs:1:1:\\nindex out of bounds"
"""
# The body of a test, and a text that only the right report contains.
FAULTS = {
    "thread": ("fail_in_thread()", "ZeroDivisionError"),
    "panic": ("run_server_that_logs(tmp_path, PANIC)", "index out of bounds"),
    "panic_in_deleted_log": ("run_server_that_logs(tmp_path, PANIC).log_path.unlink()", "index out of bounds"),
    "crash": ("servers.launch(['sh', '-c', 'ulimit -c 0; kill -11 $$', 'paddock'], tmp_path, tmp_path / 'log').wait()", "SIGSEGV"),
    "false_result": ("eventually(lambda: 1 == 2, seconds=0)", "did not come in 0 s"),
    "values": ("found = 1111 * 3; assert found == 1", "3333"),
    "log_tail": ("run_server_that_logs(tmp_path, 'last line'.upper()); assert False", "LAST LINE"),
    "skip_in_ci": ("stage.need('no-such-tool')", "no-such-tool not on the PATH"),
}


def run(*command, **variables):
    environment = os.environ | {"CI": "true", "QUICK": "", "PYTHONDONTWRITEBYTECODE": "", "PYTHONPATH": str(stage.TESTS / "lib")}
    return subprocess.run(command, env=environment | variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def run_pytest(folder, source, *options, **variables):
    (folder / "test_planted.py").write_text(f"import pytest\n{PRELUDE}{textwrap.dedent(source)}")
    return run(stage.TESTS / "pytest", folder, f"--basetemp={folder}/.tmp", "-o", f"cache_dir={folder}/.cache", *options, **variables)


def write_script(folder, source):
    script = folder / "run"
    script.write_text(f"#!{sys.executable}{PRELUDE}tmp_path = stage.WORK = pathlib.Path({str(folder)!r})\n{source}")
    script.chmod(0o755)
    return script


def stage_with(body):
    return f"def case(): {body}\nrun = stage.Stage('planted')\nrun.case('first', case)\nrun.case('second', print)\nrun.finish()"


def test_each_fault_fails_only_its_own_test(tmp_path):
    tests = [f"def test_{name}(tmp_path): {body}\ndef test_after_{name}(): pass" for name, (body, _) in FAULTS.items()]
    done = run_pytest(tmp_path, "\n".join(tests))
    assert done.returncode == 1, done.stdout
    for name, (_, explanation) in FAULTS.items():
        assert f"test_{name} FAILED" in done.stdout
        assert explanation in done.stdout
    assert done.stdout.splitlines()[-1] == f"{len(FAULTS)} passed, {len(FAULTS)} failed, 0 skipped"
    assert len(list(tmp_path.glob(".tmp/test[0-9]*"))) == len(FAULTS), "only failed tests keep their files"
    assert done.stdout.count("LAST LINE") == 1, "a report shows only the logs of its own test"


@pytest.mark.parametrize(("marker", "jobs"), [("", 2), pytest.param("pytestmark = pytest.mark.isolated('env')", 0, marks=pytest.mark.slow)])
def test_faults_in_other_pytest_processes_are_reported(tmp_path, marker, jobs):
    tests = [f"def test_{name}(tmp_path): {body}" for name, (body, _) in FAULTS.items()]
    done = run_pytest(tmp_path, "\n".join([marker, *tests, "def test_prints(): print(1111 * 5)"]), f"-n{jobs}")
    for explanation in ["5555", *(text for _, text in FAULTS.values())]:
        assert explanation in done.stdout
    assert done.stdout.splitlines()[-1] == f"1 passed, {len(FAULTS)} failed, 0 skipped"


def test_an_isolated_test_that_exits_early_fails(tmp_path):
    done = run_pytest(tmp_path, "@pytest.mark.isolated()\ndef test_exits(): import os; os._exit(0)")
    assert done.stdout.splitlines()[-1] == "0 passed, 1 failed, 0 skipped"


@pytest.mark.parametrize(("body", "explanation"), FAULTS.values(), ids=FAULTS)
def test_a_fault_fails_only_its_own_case_in_a_script(tmp_path, body, explanation):
    done = run(write_script(tmp_path, stage_with(body)))
    assert done.returncode == 1, done.stdout
    assert explanation in done.stdout
    assert "FAILED first" in done.stdout
    assert done.stdout.splitlines()[-1] == "1 passed, 1 failed"


@pytest.mark.parametrize(("source", "status", "summary"), [
    pytest.param(stage_with("run_server_that_logs(tmp_path, 'created /panicked at noon')"), 0, "2 passed, 0 failed", id="success"),
    pytest.param(stage_with("assert False"), 1, "1 passed, 1 failed", id="failure"),
    pytest.param("import failures\nwith failures.checked(): fail_in_thread()\nprint('1 passed, 0 failed')", 1, "0 passed, 1 failed",
                 id="thread_in_own_process"),
    pytest.param("", 1, "0 passed, 1 failed", id="no_summary"),
    pytest.param("print('0 passed, 0 failed')", 1, "0 passed, 1 failed", id="no_case"),
    pytest.param("print('3 passed, 0 failed'); exit(2)", 1, "3 passed, 1 failed", id="exit_status"),
    pytest.param("run_server_that_logs(tmp_path, PANIC); print('3 passed, 0 failed')", 1, "0 passed, 1 failed", id="unchecked_panic"),
])
def test_pytest_reports_the_outcome_of_a_script(tmp_path, source, status, summary):
    write_script(tmp_path, source)
    done = run_pytest(tmp_path, "", "--long")
    assert ("The script exited with status" in done.stdout) == bool(status), done.stdout
    assert done.returncode == status, done.stdout
    assert done.stdout.splitlines()[-1] == f"{summary}, 0 skipped"


def test_a_terminated_script_names_its_running_case(tmp_path):
    done = run(write_script(tmp_path, stage_with("import signal; signal.raise_signal(signal.SIGTERM)")))
    assert done.returncode == 143
    assert "FAILED first: terminated" in done.stdout


def test_a_hanging_test_fails_and_its_processes_end(tmp_path):
    done = run_pytest(tmp_path, """
        @pytest.fixture
        def process(tmp_path):
            servers.launch(["sleep", "600"], tmp_path, tmp_path / "sleep.log")

        @pytest.mark.timeout(0.1, func_only=True)
        def test_hangs(process):
            time.sleep(600)

        def test_process_has_ended():
            assert [process.poll() for process in servers.launched()] == [-9]
    """)
    assert "Failed: Timeout" in done.stdout
    assert "test_process_has_ended PASSED" in done.stdout


def test_a_run_kills_its_orphans_and_no_other_process(tmp_path):
    other = servers.launch(["sleep", "600"], tmp_path, tmp_path / "sleep.log")
    done = run_pytest(tmp_path, f"def test_detaches(): import os; os.system('setsid sleep 60 >/dev/null 2>&1 & echo $! >{tmp_path}/pid')")
    assert done.returncode == 0, done.stdout
    orphan = pathlib.Path("/proc", (tmp_path / "pid").read_text().strip(), "exe")
    wait_for(lambda: not orphan.exists(), "the orphan's exit")
    assert other.poll() is None


def test_an_orphan_is_recognized_while_it_starts_a_program(tmp_path):
    (tmp_path / "again").write_text("exec sh again")
    process = servers.launch(["sh", "again"], tmp_path, tmp_path / "again.log")
    for _ in range(2000):
        assert orphans.VARIABLE.encode() in orphans.environment(pathlib.Path(f"/proc/{process.pid}"), math.inf)


@pytest.mark.parametrize(("options", "quick", "passed"), [((), "true", 1), ((), "", 2), (("--long",), "", 3)])
def test_markers_select_tests_and_a_missing_tool_skips_outside_ci(tmp_path, options, quick, passed):
    done = run_pytest(tmp_path, """
        @pytest.mark.parametrize("_", [0, pytest.param(1, marks=pytest.mark.slow), pytest.param(2, marks=pytest.mark.long)])
        def test_marked(_): pass
        def test_missing(): stage.need("no-such-tool")
    """, *options, QUICK=quick, CI="")
    assert done.returncode == 0, done.stdout
    assert "no-such-tool not on the PATH" in done.stdout
    assert done.stdout.splitlines()[-1] == f"{passed} passed, 0 failed, 1 skipped"


def test_a_missing_binary_fails_also_outside_ci(tmp_path):
    done = run_pytest(tmp_path, "def test_one(server): pass", PADDOCK=str(tmp_path / "misspelled"), CI="")
    assert done.returncode == 1, done.stdout
    assert f"no server at {tmp_path}/misspelled" in done.stdout


def test_a_selection_that_matches_no_test_fails(tmp_path):
    assert run_pytest(tmp_path, "def test_one(): pass", "-k", "misspelled").returncode == pytest.ExitCode.NO_TESTS_COLLECTED


def test_setup_cases_do_not_hide_an_empty_selection_in_a_script(tmp_path):
    done = run(write_script(tmp_path, "run = stage.Stage('planted')\nrun.case('setup', print)\nrun.finish(selection='misspelled')"))
    assert done.returncode == 1
    assert "the selection has no case" in done.stdout
