"""The state that events and checks share: which causes are active, what the events have declared, and which promises are broken."""
import contextlib
import dataclasses
import subprocess
import threading
import time

from testkit import sync, zk

from .application import CONNECTION_ERRORS, Application
from .costs import Outages
from .deployment import Deployment

# The part of the recovery bound that does not depend on the data: detection, an election, a restart and pauses between attempts.
RECOVERY_SECONDS = 20
POLL_SECONDS = 0.25


class Abandoned(Exception):
    """A promise is broken, and the step cannot continue."""


@dataclasses.dataclass
class Effects:
    """What the events of one step declare. Each field stands for an effect that the manual documents."""

    # The voters that no event affects were no quorum at some time.
    has_outage: bool = False
    # The tree has reached a limit, so writes that add data may be rejected.
    rejects_growth: bool = False
    # A disk was wiped or corrupted. That member may wait for all others before it votes.
    has_destroyed_disk: bool = False
    # The snapshot transfers that the events need, if none is interrupted.
    snapshots: int = 0
    # The time that a server may pause before its next attempt.
    retry_seconds: int = 0
    # What a leak has added to the tree.
    leaked_bytes: int = 0
    # What the operator has deleted of the initial tree.
    deleted_bytes: int = 0
    # The members that have only missed txns which every log still has.
    needs_only_log: set = dataclasses.field(default_factory=set)
    # The members that may need a snapshot, that may exit, and that may lose their history.
    may_synchronize: set = dataclasses.field(default_factory=set)
    may_exit: set = dataclasses.field(default_factory=set)
    may_lose_history: set = dataclasses.field(default_factory=set)
    # The members on whose tight volume a repair has quarantined files. These count as another program's until the operator deletes them.
    may_lack_space: set = dataclasses.field(default_factory=set)


class World:
    def __init__(self, folder, shape):
        self.began = time.monotonic()
        self.deployment = Deployment(folder, shape)
        self.members = self.deployment.members
        self.application = Application(self)
        self.effects = Effects()
        # The text of each violation, and whether a stall of the machine could explain it.
        self.violations = {}
        # The members that have not yet recovered from an event, and the member or None of each cause that is still active.
        self.disturbed = set()
        self.causes = []
        self.calm_since = self.began
        self.is_overlapping = False
        self.outages = Outages(self)
        self._lock = threading.Lock()

    def note(self, text):
        print(f"{time.strftime('%T', time.gmtime())} {time.monotonic() - self.began:5.1f} s  {text}\n", end="", flush=True)

    def violate(self, text, is_timed=True):
        if text not in self.violations:
            self.violations[text] = is_timed
            self.note(f"VIOLATION: {text}")

    def abandon(self, text, is_timed=True):
        self.violate(text, is_timed)
        raise Abandoned

    def expect_outage(self, what):
        if not self.effects.has_outage:
            self.violate(f"{what}, although a healthy quorum existed")

    def rejected(self, who, is_growth):
        lacks_space = not self.is_quorum_without(self.disturbed | self.effects.may_lack_space)
        if not (is_growth and (self.effects.rejects_growth or lacks_space)):
            self.expect_outage(f"a write of the {who} that {'adds' if is_growth else 'adds no'} data was rejected")

    def is_quorum_without(self, members):
        return 2 * sum(member.is_voter and member not in members for member in self.members) > self.deployment.shape.voters

    @property
    def tree_bytes(self):
        return self.deployment.shape.tree_bytes + self.effects.leaked_bytes

    @property
    def transfer_seconds(self):
        shape = self.deployment.shape
        return self.tree_bytes / (shape.link_bytes * (1 - 2 * shape.load))

    @property
    def bound_seconds(self):
        """The time for a recovery: the tree may cross a link twice, because a leader may have to synchronize before its followers."""
        return RECOVERY_SECONDS + self.effects.retry_seconds + 2 * self.transfer_seconds

    def wait(self, question, what, seconds=None):
        """Returns the first true answer. It must come within the bound, which counts from the removal of the last cause."""
        began = time.monotonic()
        while True:
            with contextlib.suppress(*CONNECTION_ERRORS):
                if answer := question():
                    return answer
            limit = seconds or self.bound_seconds
            if not self.causes and time.monotonic() > max(began, self.calm_since) + limit:
                self.abandon(f"{what() if callable(what) else what} did not happen within {limit:.0f} s")
            time.sleep(POLL_SECONDS)

    def wait_serving(self, *members):
        for member in members or self.members:
            self.wait(member.mode, f"the return of {member} to service")

    def leader(self):
        return next((member for member in self.members if member not in self.causes and member.mode() in ("leader", "standalone")), None)

    def wait_for_leader(self):
        return self.wait(self.leader, "an election")

    @contextlib.contextmanager
    def cause(self, *members):
        """Encloses the time during which a fault is active. No recovery is due meanwhile."""
        entries = list(members) or [None]
        with self._lock:
            self.causes += entries
        try:
            yield
        finally:
            with self._lock:
                self.calm_since = time.monotonic()
                for entry in entries:
                    self.causes.remove(entry)

    def declare_synchronization(self, *members):
        """Each of these members may need one snapshot. So may the observers, if they lose the server that they follow."""
        affected = {*members, *(other for other in self.members if not other.is_voter)}
        self.effects.snapshots += len(affected)
        self.effects.may_synchronize |= affected

    @contextlib.contextmanager
    def disturbing(self, *members):
        """Encloses an event that takes members out of the healthy quorum, and then waits for their return."""
        with self._lock:
            self.disturbed |= set(members)
            self.effects.has_outage |= not self.is_quorum_without(self.disturbed)
            self.declare_synchronization(*members)
        yield
        self.wait_serving(*members)
        with self._lock:
            self.disturbed -= set(members)

    def healthy_member(self):
        return next((member for member in self.members if member not in self.disturbed), self.members[0])

    def session(self, action, member=None):
        """Returns the result of `action` for a new client that has seen all writes. After a lost connection, it is called again."""
        def attempt():
            try:
                with (member or self.healthy_member()).connect(RECOVERY_SECONDS) as client:
                    sync(client)
                    return [action(client)]
            except zk.Refused as refused:
                self.abandon(f"the operator's client got {refused}")
        return self.wait(attempt, f"a response from {member or 'the ensemble'}")[0]

    def run(self, host, *words, **variables):
        try:
            done = self.deployment.run(host, *words, **variables)
        except subprocess.TimeoutExpired as expired:
            self.abandon(f"`paddock {' '.join(map(str, words))}` on {host.name} did not end within {expired.timeout:.0f} s")
        with open(self.deployment.folder / "commands.log", "a") as log:
            log.write(f"{time.strftime('%T', time.gmtime())} {host.name}$ paddock {' '.join(map(str, words))}\n")
            log.write(f"{done.stdout}[exit status {done.returncode}]\n")
        return done

    def succeed(self, host, *words, **variables):
        """Returns the output. A command that fails beside another event is repeated once, after the ensemble has recovered."""
        done = self.run(host, *words, **variables)
        if done.returncode and self.is_overlapping:
            self.wait(lambda: not self.causes, "the end of the other event")
            self.wait_serving()
            done = self.run(host, *words, **variables)
        if done.returncode:
            self.abandon(f"`paddock {' '.join(map(str, words))}` on {host.name} exited with {done.returncode}: {done.stdout.strip()}")
        return done.stdout
