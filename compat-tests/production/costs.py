"""What a step may cost: the bytes that a member receives, the bytes of its snapshots, and the length of an outage.

The bounds follow from counted writes and configured rates, so that they also hold on a slow machine. The samples can miss the last second
of a connection or of a file, which only lowers a measured cost.
"""
import collections
import contextlib
import dataclasses
import re
import subprocess
import threading
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

from testkit import zk

if TYPE_CHECKING:
    from .deployment import Member
    from .world import World

WRITES = {zk.CREATE, zk.CREATE2, zk.DELETE, zk.SET_DATA, zk.MULTI}
# More than a txn's header and digest, and the frames of its PROPOSAL and COMMIT, with checksums and TLS.
TXN_OVERHEAD_BYTES = 200
# For the stats and paths in a snapshot, and the writes of commands and agents, which are not counted.
RECEIVED_MARGIN = 1.1
# For PINGs, heartbeats, sessions and handshakes.
IDLE_BYTES_PER_SECOND = 20_000
# For the znodes of the application, and the data in flight when a connection breaks.
SLACK_BYTES = 2 << 20
# The manual's bound on the snapshots for each byte that is logged, or freed in a retained snapshot.
SNAPSHOT_BYTES_PER_BYTE = 8
RETAINED_SNAPSHOTS = 3
DEFAULT_SNAP_COUNT = 100_000
# A shorter pause of the writers is no outage.
PAUSE_SECONDS = 1
LEARNER_SOCKETS = ("ss", "-Htin", "state", "established", "( dport = :2888 or dport = :2191 )")


class Writes:
    """The writes that the test's clients have sent. Some are rejected or lost, so the servers have logged at most this much."""

    def __init__(self) -> None:
        self.bytes = 0
        self.txns = 0
        self._lock = threading.Lock()

    def count(self, code: int, body: bytes) -> None:
        if code in WRITES:
            with self._lock:
                self.bytes += len(body) + TXN_OVERHEAD_BYTES
                self.txns += 1


@dataclasses.dataclass
class Totals:
    """The counts of one member, since the first start or during one step."""

    logged: int
    txns: int
    # What was logged while the member's process was down.
    missed: int
    # What its leaders and observer masters have sent it.
    received: int
    # The snapshots that it has written of its own tree.
    snapshot_bytes: int
    seconds: float

    def __sub__(self, earlier: Totals) -> Totals:
        return Totals(*(now - then for now, then in zip(dataclasses.astuple(self), dataclasses.astuple(earlier), strict=True)))


class Meter:
    """Measures one member from outside, in the same way for every program."""

    def __init__(self, member: Member, writes: Writes) -> None:
        self._member = member
        self._writes = writes
        self._received: dict[str, int] = {}
        self._snapshot_sizes: collections.Counter[str] = collections.Counter()
        self._missed = 0
        self._logged_at_stop: int | None = None
        self.started_at = 0.0

    @property
    def received(self) -> int:
        return sum(self._received.copy().values())

    @property
    def missed(self) -> int:
        stopped = self._logged_at_stop
        return self._missed + (0 if stopped is None else self._writes.bytes - stopped)

    def note_stop(self) -> None:
        self._logged_at_stop = self._writes.bytes

    def note_start(self) -> None:
        self._missed = self.missed
        self._logged_at_stop = None
        self.started_at = time.monotonic()

    def sample(self) -> None:
        listing = subprocess.check_output([*self._member.machine.prefix, *LEARNER_SOCKETS], text=True)
        self._received |= {ends: int(count) for ends, count in re.findall(r"(\S+ +\S+) *\n\t.*\bbytes_received:(\d+)", listing)}
        self._snapshot_sizes |= dict(self._snapshot_files())

    def _snapshot_files(self) -> Iterator[tuple[str, int]]:
        for path in self._member.data_dir.glob("version-2/snapshot.*"):
            with contextlib.suppress(FileNotFoundError):
                yield path.name, path.stat().st_size

    def totals(self) -> Totals:
        self.sample()
        written = re.findall(r"snapshot written .*/(snapshot\.\w+)", self._member.log_text())
        snapshot_bytes = sum(self._snapshot_sizes[name] for name in written)
        return Totals(self._writes.bytes, self._writes.txns, self.missed, self.received, snapshot_bytes, time.monotonic())


def expect_cheap_synchronization(world: World, member: Member, step: Totals, events: int) -> None:
    """A member receives each txn once, except that a snapshot may replace what it has missed, and must if it is smaller."""
    if member in world.effects.needs_only_log:
        catch_up = min(step.missed, world.tree_bytes)
    else:
        catch_up = world.effects.snapshots * events * world.tree_bytes
    allowed = RECEIVED_MARGIN * (step.logged - step.missed + catch_up) + IDLE_BYTES_PER_SECOND * step.seconds + SLACK_BYTES
    if step.received > allowed:
        world.violate(f"the synchronization of {member} took too many bytes: it received {step.received}, but at most {allowed:.0f} were "
                      f"needed, since it missed {step.missed} of {step.logged} logged bytes, and the tree has {world.tree_bytes}")


def expect_cheap_snapshots(world: World, member: Member, step: Totals, events: int) -> None:
    """Each event may replace the retained snapshots once, and `snapCount` causes a snapshot after at least half as many txns."""
    snap_count = re.search(r"^snapCount=(\d+)", member.config_path.read_text(), re.MULTILINE)
    counted = 1 + 2 * step.txns / (int(snap_count[1]) if snap_count else DEFAULT_SNAP_COUNT)
    freed = world.effects.leaked_bytes + world.effects.deleted_bytes
    allowed = SNAPSHOT_BYTES_PER_BYTE * (step.logged + RETAINED_SNAPSHOTS * freed)
    allowed += (events * (RETAINED_SNAPSHOTS + 1) + counted) * world.tree_bytes
    if step.snapshot_bytes > allowed:
        world.violate(f"the snapshots of {member} took too many bytes: it wrote {step.snapshot_bytes}, but {step.logged} logged and "
                      f"{freed} freed bytes justify at most {allowed:.0f}", is_timed=False)


class Outages:
    """Bounds each period without a write: once a quorum runs, it lasts for one transfer and the fixed part of a recovery.

    The transfer may begin again if a member returns, or a member fails that may be its sender. A follower's failure does not restart it.
    """

    def __init__(self, world: World) -> None:
        self._world = world
        self._running = set(world.members)
        self._transfer_began = time.monotonic()
        self._quorum_since = time.monotonic()
        self.longest_seconds = 0.0

    def check(self, recovery_seconds: float) -> None:
        world = self._world
        effects = world.effects
        now = time.monotonic()
        running = {member for member in world.members if member.is_enabled and member not in world.causes} - effects.may_lack_space
        absent = set(world.members) - running
        if running - self._running or not all(member.is_follower for member in self._running - running):
            self._transfer_began = now
        # A restart or a short fault may lie between two checks.
        self._transfer_began = max(self._transfer_began, world.calm_since, *(member.meter.started_at for member in world.members))
        self._running = running
        if not world.is_quorum_without(absent) or (absent and effects.has_destroyed_disk):
            self._quorum_since = now
        began = max(self._quorum_since, *(client.progress_at for client in world.application.writers))
        if now - began > PAUSE_SECONDS:
            self.longest_seconds = max(self.longest_seconds, now - began)
        transferred = self._transfer_began + (1 + world.is_overlapping) * world.transfer_seconds
        if now > max(began, transferred) + recovery_seconds + effects.retry_seconds:
            world.violate(f"an outage lasted longer than one transfer of {world.transfer_seconds:.0f} s and {recovery_seconds} s more")
