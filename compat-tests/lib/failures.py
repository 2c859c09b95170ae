"""Detects failures outside a test's own thread, and describes failures for the report.

pytest and the stage scripts both call `check` after each test. It reports each failure once.
"""
import atexit
import contextlib
import itertools
import linecache
import os
import pathlib
import re
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Iterator

PANIC = re.compile(rb"thread '.*panicked at ")
# No test sends these signals. A stack overflow or a failed allocation aborts a server without a panic message.
CRASH_SIGNALS = (signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV)
TAIL_LINES = 20
TAIL_BYTES = 16_000
MAX_TAILS = 10

_lock = threading.RLock()
_unreported: list[str] = []
_scanned_bytes: dict[pathlib.Path, int] = {}
_running: list[subprocess.Popen] = []


def watch_threads() -> None:
    """Makes `check` report uncaught exceptions in threads. Only scripts need this, because pytest has its own hook."""
    def record(failure: threading.ExceptHookArgs) -> None:
        with _lock:
            _unreported.append("A thread failed:\n" + "".join(traceback.format_exception(failure.exc_value)))

    threading.excepthook = record


def watch_process(process: subprocess.Popen) -> None:
    """Makes `check` report a crash of the process."""
    with _lock:
        _running.append(process)


def scan_processes() -> None:
    for process in [process for process in _running if process.poll() is not None]:
        _running.remove(process)
        if -process.returncode in CRASH_SIGNALS:
            _unreported.append(f"{process.args!r} crashed with {signal.Signals(-process.returncode).name}")


def scan_log(path: pathlib.Path | str) -> None:
    """Records the panics in the new lines of a log. Every later `check` scans this log too."""
    path = pathlib.Path(path)
    with _lock, contextlib.suppress(OSError):
        # Tests delete logs, and redirect them to pipes and devices.
        size = path.stat().st_size if path.is_file() else 0
        if size < _scanned_bytes.setdefault(path, 0):
            _scanned_bytes[path] = 0
        if size == _scanned_bytes[path]:
            return
        with path.open("rb") as log:
            log.seek(_scanned_bytes[path])
            for line in itertools.takewhile(lambda line: line.endswith(b"\n"), log):
                if PANIC.search(line):
                    line += log.readline()
                    _unreported.append(f"{path} contains a panic:\n{line.decode(errors='replace')}")
                _scanned_bytes[path] += len(line)


def scan_logs() -> None:
    for path in list(_scanned_bytes):
        scan_log(path)


def forget_logs(folder: pathlib.Path) -> None:
    """Keeps the logs of a finished test out of later reports."""
    with _lock:
        for path in [path for path in _scanned_bytes if path.is_relative_to(folder)]:
            scan_log(path)
            del _scanned_bytes[path]


def take() -> str:
    """Describes the failures since the last call. The result is empty if there were none."""
    with _lock:
        scan_logs()
        scan_processes()
        text = "\n".join(_unreported)
        _unreported.clear()
    return text


def check() -> None:
    if text := take():
        raise AssertionError(text)


@contextlib.contextmanager
def checked() -> Iterator[None]:
    """Encloses a case that runs in its own process. Its threads may fail afterwards, when the exit handlers kill the servers."""
    watch_threads()
    try:
        yield
    finally:
        threading.excepthook = threading.__excepthook__
    check()


@atexit.register
def _fail_at_exit() -> None:
    """Covers the processes that never call `check`, such as scripts that count their own results."""
    if text := take():
        sys.stdout.flush()
        print(f"FAILED {text}", file=sys.stderr, flush=True)
        # An exit handler has no other way to change the exit status.
        os._exit(1)


def log_tails(seconds: float) -> dict[pathlib.Path, str]:
    """The ends of the logs that changed in the last `seconds`, newest last."""
    tails = []
    for path in list(_scanned_bytes):
        with contextlib.suppress(OSError):
            status = path.stat()
            if status.st_size and status.st_mtime >= time.time() - seconds - 1:
                with path.open("rb") as log:
                    log.seek(max(0, status.st_size - TAIL_BYTES))
                    lines = log.read(TAIL_BYTES).decode(errors="replace").splitlines()
                tails.append((status.st_mtime, path, "\n".join(lines[-TAIL_LINES:])))
    return {path: text for _, path, text in sorted(tails)[-MAX_TAILS:]}


def describe(error: BaseException, seconds: float) -> str:
    """The report for a script's case that failed after `seconds`: the traceback, the variables in its last lines, and the logs."""
    parts = traceback.format_exception(error)
    for frame, number in list(traceback.walk_tb(error.__traceback__))[-3:]:
        words = re.findall(r"\w+", linecache.getline(frame.f_code.co_filename, number))
        for name, value in frame.f_locals.items():
            if name in words and not callable(value):
                # The repr of a partly constructed object can fail.
                with contextlib.suppress(Exception):
                    parts.append(f"  in {frame.f_code.co_name}: {name} = {value!r:.500}\n")
    parts.append(take())
    parts += [f"--- end of {path}\n{text}\n" for path, text in log_tails(seconds).items()]
    return "".join(parts)
