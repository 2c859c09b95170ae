"""Runs one scenario program, and enforces the time limit of its steps, so that the limit is the same in every language.

The program prints these lines. Any other line is a detail of a failure.

    begin STEP           The program then waits for a line on its standard input. The step's time starts with that line.
    change the leader    The program waits in the same way, until the leader has changed. The wait does not count.
    next part            Restarts the time limit, in a step that needs much CPU time. A stall exceeds it in any part.
    ok STEP
    FAILED STEP: REASON
    done
"""
import contextlib
import queue
import subprocess
import threading
import time

from testkit import servers
from testkit.testbed import STEP_SECONDS

# Prefixes of step names.
LARGE = "large_"
LARGE_VALUES = "large_values_"
LEADER_CHANGE = "change the leader"


class Barrier:
    """Holds the programs that arrive until it is opened. A program that has ended counts as arrived."""

    def __init__(self, names):
        self._arrived = {name: threading.Event() for name in names}
        self._opened = threading.Event()

    def arrive(self, name):
        self._arrived[name].set()

    def arrive_and_wait(self, name):
        self.arrive(name)
        self._opened.wait()

    def wait_for_all(self):
        for arrived in self._arrived.values():
            arrived.wait()

    def open(self):
        self._opened.set()


class Schedule:
    """Keeps apart the steps that would disturb each other on the shared servers.

    Large values come after all steps with short session timeouts, and the leader change comes last.
    """

    def __init__(self, names, concurrent_large_steps):
        self.large_values = Barrier(names)
        self.leader_change = Barrier(names)
        self.large_steps = threading.Semaphore(concurrent_large_steps)

    def leave(self, name):
        self.large_values.arrive(name)
        self.leader_change.arrive(name)


class ScenarioProcess(threading.Thread):
    """Starts the program, and reports each step to `tally`."""

    def __init__(self, name, command, environment, log_path, schedule, tally):
        super().__init__(name=name, daemon=True)
        self._log_path = log_path
        self._schedule = schedule
        self._tally = tally
        self._lines = queue.SimpleQueue()
        self._held = contextlib.ExitStack()
        self._step = "the program's start"
        self._restart_clock()
        self._outcomes = []
        # `launch` gives the program its own share of the CPU, so that its steps do not wait for the other programs.
        streams = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        self.process = servers.launch(command, log_path.parent, log_path, env=environment, **streams)
        threading.Thread(target=self._read_lines, daemon=True).start()
        self.start()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def run(self):
        try:
            self._follow()
        except (queue.Empty, subprocess.TimeoutExpired):
            self._tally.fail(f"{self.name}: {self._step} has not finished after {STEP_SECONDS:.0f} s, so the program was killed")
        except Exception as error:
            self._tally.fail(f"{self.name}: {error!r} in {self._step}; see {self._log_path}")
        finally:
            self.kill()
            self._held.close()
            self._schedule.leave(self.name)

    def _restart_clock(self, used=0):
        self._step_began = time.monotonic() - used
        self._part_began = self._step_began

    def _read_lines(self):
        with open(self.process.stdout.fileno(), errors="replace", closefd=False) as lines:
            for line in lines:
                self._lines.put(line.rstrip("\n"))
        self._lines.put(None)

    def _follow(self):
        last = None
        while (line := self._lines.get(timeout=max(0, self._part_began + STEP_SECONDS - time.monotonic()))) is not None:
            last = line
            if line.startswith("begin "):
                self._begin_step(line.removeprefix("begin "))
            elif line == LEADER_CHANGE:
                self._wait_for_leader_change()
            elif line == "next part":
                self._part_began = time.monotonic()
            elif line.startswith(("ok ", "FAILED ")):
                self._end_step(line)
            elif line != "done":
                self._tally.note(f"    {line}")
        status = self.process.wait(STEP_SECONDS)
        if last != "done" or not self._outcomes or (status == 0) != all(self._outcomes):
            self._tally.fail(f"{self.name}: exited with status {status} in {self._step}; see {self._log_path}")

    def _begin_step(self, step):
        self._step = f"the step {step}"
        if step.startswith(LARGE_VALUES):
            self._schedule.large_values.arrive_and_wait(self.name)
        if step.startswith(LARGE):
            self._held.enter_context(self._schedule.large_steps)
        self._restart_clock()
        self.process.stdin.write(b"\n")

    def _wait_for_leader_change(self):
        used = time.monotonic() - self._step_began
        self._schedule.leader_change.arrive_and_wait(self.name)
        self._restart_clock(used)
        self.process.stdin.write(b"\n")

    def _end_step(self, line):
        outcome, _, text = line.partition(" ")
        report = self._tally.succeed if outcome == "ok" else self._tally.fail
        report(f"{self.name}: {text} ({time.monotonic() - self._step_began:.2f} s)")
        self._outcomes.append(outcome == "ok")
        self._held.close()
        self._step = f"the cleanup after {self._step}"
        self._restart_clock()
