"""The simulated time, and each host's view of it. Processes get their clocks from the preloaded library clocks.c."""
import contextlib
import datetime
import mmap
import pathlib
import time

from . import languages, stage

MINUTE = 60
HOUR = 60 * MINUTE
DAY = 24 * HOUR
MONTH = 30 * DAY
# The sizes of the arrays in clocks.c.
HOSTS_MAX = 15
JUMPS_MAX = 65536


class Clocks:
    def __init__(self, folder):
        stage.need("cc")
        self._library = folder / "clocks.so"
        self._file = folder / "clocks"
        source = pathlib.Path(__file__).with_suffix(".c")
        languages.command(["cc", "-O2", "-shared", "-fPIC", source, "-o", self._library, "-ldl"])
        self._file.write_bytes(bytes(8 * (1 + HOSTS_MAX + 2 * JUMPS_MAX)))
        with self._file.open("r+b") as file:
            shared = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
        self._jump_count = shared[:1]
        self._errors = shared[1:1 + HOSTS_MAX]
        self._jumps = shared[1 + HOSTS_MAX:]
        self._shift = 0
        self._hosts = {}

    def variables(self, host, shifts_monotonic=False):
        """The environment for a process on `host`. A shift of the monotonic clock would end sessions and leases, so it is optional."""
        slot = self._hosts.setdefault(host, len(self._hosts))
        variables = {"LD_PRELOAD": str(self._library), "CLOCK_FILE": str(self._file), "CLOCK_HOST": str(slot)}
        return variables | ({"CLOCK_SHIFTS_MONOTONIC": "1"} if shifts_monotonic else {})

    def now(self):
        """The correct time, in Unix seconds."""
        return time.time() + self._shift

    def advance(self, seconds):
        """Advances the clocks of all hosts at the same instant."""
        self._shift += seconds
        index = 2 * (self._jump_count[0] + 1)
        self._jumps[index] = time.time_ns()
        self._jumps[index + 1] = self._shift
        self._jump_count[0] += 1

    @contextlib.contextmanager
    def wrong(self, host, seconds):
        """Within the block, the wall clock of `host` is this far ahead."""
        self._errors[self._hosts[host]] = seconds
        yield
        self._errors[self._hosts[host]] = 0


def iso(ms):
    return datetime.datetime.fromtimestamp(ms // 1000, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S") + f".{ms % 1000:03}Z"


def milliseconds(text):
    return round(datetime.datetime.fromisoformat(text).timestamp() * 1000)
