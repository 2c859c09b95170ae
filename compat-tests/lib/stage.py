"""What every stage script shares: where things lie, counting results, skipping.

A stage is an executable `compat-tests/<stage>/run`. Its last line is `N passed, N failed` (with `, N skipped` when
something was skipped); it ends with 0 if nothing failed, 1 if something failed, 77 if the whole stage was skipped.
With CI=true in the environment a skip is a failure. With QUICK=true the cases that stages.toml leaves to `make long` do not run.
"""
import fnmatch
import os
import pathlib
import random
import shutil
import signal
import sys
import threading
import time
import tomllib

import failures
import profiles

ROOT = pathlib.Path(__file__).resolve().parents[2]
TESTS = ROOT / "compat-tests"
DEPS = TESTS / ".deps"
SHARED_WORK = TESTS / ".work"
# A stage can run in several profiles, and for several parallel targets of tools/long, at the same time.
TARGET_WORK = SHARED_WORK / os.environ.get("TEST_WORK", "")
WORK = TARGET_WORK if profiles.NAME == profiles.DEFAULT else TARGET_WORK / f"in-{profiles.NAME}"
SKIPPED = 77
RETRY_PREFIX = "unsteady: "
# The name of the running stage. pytest sets it before each test.
current = pathlib.Path(sys.argv[0]).resolve().parent.name


class Missing(Exception):
    """A tool or a package that a stage needs cannot be had; the text says which."""


def in_ci():
    return os.environ.get("CI", "").lower() == "true"


def paddock_binary():
    """The server under test: PADDOCK of the environment, else the release build of this repository."""
    chosen = os.environ.get("PADDOCK")
    return pathlib.Path(chosen).resolve() if chosen else ROOT / "target" / "release" / "paddock"


def plain_binary():
    """A server without the feature disk-store: PLAIN of the environment, else the server under test."""
    chosen = os.environ.get("PLAIN")
    return pathlib.Path(chosen).resolve() if chosen else paddock_binary()


def left_to_long(name):
    """Patterns for the titles of the cases of a stage that this run leaves out."""
    if os.environ.get("QUICK") != "true":
        return []
    return tomllib.loads((TESTS / "stages.toml").read_text())["left-to-long"].get(name, [])


def disk_store_binary():
    """A server with the feature disk-store: DISK_STORE of the environment, else that of `make build-disk-store`."""
    binary = pathlib.Path(os.environ.get("DISK_STORE") or ROOT / "target" / "disk-store" / "paddock").resolve()
    if not binary.exists():
        raise Missing(f"no server at {binary}: make build-disk-store, or set DISK_STORE")
    return binary


def need(*tools):
    """Raises Missing unless every tool is on the PATH."""
    absent = [tool for tool in tools if shutil.which(tool) is None]
    if absent:
        raise Missing(f"{', '.join(absent)} not on the PATH")


class Stage:
    """Runs named cases and reports them in the agreed form; `case` may be called by several threads."""

    def __init__(self, name, keep=False):
        self.name = name
        self.work = WORK / name
        self.keep = keep
        self.passed = self.failed = self.skipped = 0
        self.left_out = left_to_long(name)
        random.seed(default_seed())
        self.lock = threading.RLock()
        self.titles = []
        self.active = []
        failures.watch_threads()
        # A terminated stage must still run the interpreter's exit handlers, which end the servers.
        signal.signal(signal.SIGTERM, self.terminate)
        shutil.rmtree(self.work, ignore_errors=True)
        self.work.mkdir(parents=True)

    def terminate(self, *_):
        for title in list(self.active):
            os.write(2, f"FAILED {title}: terminated\n".encode())
        sys.exit(143)

    def case(self, title, function, *arguments, **named):
        """Runs one case; an exception is a failure, Missing a skip. Returns what the case returned, or None."""
        if any(fnmatch.fnmatchcase(title, pattern) for pattern in self.left_out):
            with self.lock:
                print(f"long   {title}", flush=True)
            return None
        began = time.monotonic()
        self.titles.append(title)
        self.active.append(title)
        try:
            answer = function(*arguments, **named)
            failures.check()
        except Missing as missing:
            self.skip(title, missing)
            return None
        except Exception as error:
            with self.lock:
                self.failed += 1
                print(f"FAILED {title}\n{failures.describe(error, time.monotonic() - began)}", flush=True)
            return None
        finally:
            self.active.remove(title)
        with self.lock:
            self.passed += 1
            print(f"ok     {title} ({time.monotonic() - began:.1f} s)", flush=True)
        return answer

    def skip(self, title, why):
        with self.lock:
            if in_ci():
                self.failed += 1
                print(f"FAILED {title}: skipped although CI=true: {why}", flush=True)
            else:
                self.skipped += 1
                print(f"skip   {title}: {why}", flush=True)

    def finish(self, selection=""):
        """Prints the last line and ends the process with the stage's exit code. Some case's title must contain `selection`."""
        # The exit handlers kill the servers, so a thread that fails from now on does not indicate a fault.
        threading.excepthook = threading.__excepthook__
        if late := failures.take():
            self.failed += 1
            print(f"FAILED {self.name}: after the last case\n{late}", flush=True)
        if self.passed + self.failed + self.skipped == 0 or (selection and not any(selection in title for title in self.titles)):
            self.failed += 1
            print(f"FAILED {self.name}: the selection has no case", flush=True)
        if self.failed == 0 and not self.keep:
            shutil.rmtree(self.work, ignore_errors=True)
        tail = f", {self.skipped} skipped" if self.skipped else ""
        print(f"{self.passed} passed, {self.failed} failed{tail}", flush=True)
        if self.failed:
            sys.exit(1)
        sys.exit(SKIPPED if self.skipped and not self.passed else 0)


def skip_stage(name, why):
    """Ends the process because a whole stage cannot run here."""
    if in_ci():
        print(f"{name}: {why}; a skip is a failure with CI=true\n0 passed, 1 failed", flush=True)
        sys.exit(1)
    print(f"{name}: {why}; stage skipped\n0 passed, 0 failed, 1 skipped", flush=True)
    sys.exit(SKIPPED)


def default_seed() -> int:
    """A fixed seed in the gate, so that a rerun cannot hide a failure, and a fresh one elsewhere."""
    return 1 if os.environ.get("QUICK") == "true" else random.SystemRandom().randrange(10**6)


def report_retry(cause: str) -> None:
    """Prints a line that the summary of compat-tests/run counts. It goes to standard error, since some rigs print JSON."""
    sys.stderr.write(f"{RETRY_PREFIX}{cause}\n")


def ensemble_timeouts(tick_ms: int) -> dict[str, str]:
    """Settings that keep the gate's load from causing elections in the stages that stages.toml marks with `stable_leader`."""
    if os.environ.get("QUICK") != "true":
        return {}
    stages = tomllib.loads((TESTS / "stages.toml").read_text())["stages"]
    if not stages.get(current, {}).get("stable_leader"):
        return {}
    return {
        # A failed election can last initLimit, so this stays below the time for which cases wait for a leader.
        "initLimit": str(max(10, 10_000 // tick_ms)),
        "syncLimit": str(20_000 // tick_ms),
        # Followers tolerate a paused leader for three times as long.
        "paddock.leaderTimeoutMs": "2000",
        "paddock.leaderPlacement": "false",
    }
