"""The checks that follow every step. None knows a particular fault: they allow only what `Effects` declares."""
import contextlib
import re
import shlex
import shutil
import time

import failures
from testkit import archiver, hooks, monitoring, zk

from .application import CONNECTION_ERRORS, REPLY_SECONDS, ask, noise, read_body
from .deployment import ARCHIVE_INTERVAL, ROLE
from .world import RECOVERY_SECONDS

# syncLimit, and a client's wait for two silent servers.
FAILOVER_SECONDS = 4 + 2 * REPLY_SECONDS + 2
# A small write may use the reserve above a limit, or the space that the queue has just freed.
PROBE = bytes(100_000)
# These findings count events, and so end only after a quiet minute.
COUNTED_FINDINGS = {"frequent-elections", "peer-rejected", "quota-exceeded", "client-ahead", "client-auth", "client-tls"}
QUIET_SECONDS = 60
# The application's vanishing clients cause this finding all the time.
OWN_FINDINGS = {"session-expired"}
# Autopurge may trim the history at a quarter of the volume. The usage is only sampled, so the checks end earlier.
HISTORY_SHARE = 1 / 5
FOREIGN_FILE = "foreign"
QUARANTINES = ("version-2.damaged*", "version-2.replaced*", "damaged-store*", "replaced-store*")


def monitor(world):
    """Runs in a thread: restarts and reports servers that exit, samples the costs, and notices pauses of the application."""
    while True:
        time.sleep(1)
        effects = world.effects
        for member in world.members:
            if (status := member.supervise()) is not None and member not in effects.may_exit:
                world.violate(f"{member} exited with status {status}", is_timed=False)
            if member not in world.causes and member.kind == "paddock":
                member.measure()
            member.meter.sample()
            if world.deployment.shape.has_autopurge and any(own_share(volume) > HISTORY_SHARE for volume in member.volumes):
                effects.may_lose_history.add(member)
        effects.may_lack_space |= crowded_members(world)
        world.outages.check(RECOVERY_SECONDS)
        for client in world.application.clients:
            if time.monotonic() - client.progress_at > FAILOVER_SECONDS and effects is world.effects:
                world.expect_outage(f"the {client.name} paused for more than {FAILOVER_SECONDS} s")


def crowded_members(world):
    """The members whose volume has corrupt files in quarantine, and less free space than eight snapshots take."""
    needed = 8 * world.deployment.shape.tree_bytes

    def is_crowded(volume):
        return any(volume.glob("version-2.damaged*")) and shutil.disk_usage(volume).free < needed

    return {member for member in world.members if any(map(is_crowded, member.volumes))}


def own_share(volume):
    """The share of the volume that the server's files take."""
    with contextlib.suppress(FileNotFoundError):
        foreign = (volume / FOREIGN_FILE).stat().st_blocks * 512 if (volume / FOREIGN_FILE).exists() else 0
        usage = shutil.disk_usage(volume)
        # The foreign file may have appeared, grown or vanished between these measurements.
        if foreign == ((volume / FOREIGN_FILE).stat().st_blocks * 512 if (volume / FOREIGN_FILE).exists() else 0):
            return (usage.used - foreign) / usage.total
    return 0


def can_create(member):
    try:
        with member.connect(REPLY_SECONDS) as client:
            client.delete(client.create("/cold/probe-", PROBE, flags=zk.SEQUENTIAL))
    except (*CONNECTION_ERRORS, zk.Refused):
        return False
    return True


def ensemble_status(world, member):
    return world.run(member.machine, "status", "--ensemble", "--config", member.config_path)


def expect_honest_status(world):
    """The state can change between a probe and the command, so only a contradiction that repeats counts."""
    member = world.healthy_member()
    for _ in range(2):
        if can_create(member) or (status := ensemble_status(world, member)).returncode:
            return
    if not can_create(member):
        world.violate(f"`status --ensemble` exits with 0 on {member}, where no znode can be created: {status.stdout.strip()}")


def findings(world, ignored):
    """The unexpected findings by member. The operator follows the manual's advice about quarantined files and a missing base."""
    found = {}
    for member in world.members:
        values = member.measure()
        codes = (monitoring.findings(values) if values else {"not serving"}) - ignored - OWN_FINDINGS
        if "disk-space-low" in codes:
            for folder in [folder for volume in member.volumes for pattern in QUARANTINES for folder in volume.glob(pattern)]:
                world.note(f"the operator deletes {folder.name} on {member}")
                shutil.rmtree(folder, ignore_errors=True)
        if "no-history-base" in codes and not world.deployment.shape.has_autopurge:
            world.note(f"the operator takes a snapshot on {member}")
            world.run(member.machine, "snapshot", "take", "--config", member.config_path)
        if codes:
            found[member] = f"{sorted(codes)} {member.findings_text()}"
    return found


def expect_no_findings(world, ignored=COUNTED_FINDINGS, seconds=None):
    world.wait(lambda: not findings(world, ignored), lambda: f"the end of the findings {findings(world, ignored)}", seconds)


def expect_healthy_status(world):
    """`frequent-elections` causes the exit status 3, and outlasts its cause by a minute."""
    def is_healthy():
        status = ensemble_status(world, world.members[0])
        return status.returncode == 0 or (status.returncode == 3 and "frequent-elections" in status.stdout)

    if world.deployment.shape.voters > 1:
        world.wait(is_healthy, lambda: f"the success of `status --ensemble` ({ensemble_status(world, world.members[0]).stdout.strip()})")


def expect_recovery(world):
    def accepts_creates(member):
        # Quarantined files can be the cause of rejections, which the operator learns from the findings.
        findings(world, COUNTED_FINDINGS)
        return can_create(member)

    world.wait_serving()
    for member in world.members:
        world.wait(lambda member=member: accepts_creates(member), f"an accepted create on {member}")
    expect_no_findings(world)
    expect_healthy_status(world)
    # The second round of each client begins after the recovery.
    for _ in range(2):
        now = time.monotonic()
        for client in world.application.clients:
            world.wait(lambda client=client, now=now: client.progress_at > now, f"the progress of the {client.name}")


def expect_acknowledged_writes(world, share=0.1):
    for member in world.members:
        world.session(lambda client, member=member: world.application.expect_data(member, client, share), member)


def snapshots_sent(world):
    for member in world.members:
        member.measure()
    return sum(member.snapshots_sent for member in world.members)


def expect_no_repeated_work(world, snapshots, events):
    """Each further event of a step may interrupt every transfer once."""
    if snapshots:
        # A server that receives a snapshot has no earlier history.
        world.effects.may_lose_history |= world.effects.may_synchronize
    if snapshots > world.effects.snapshots * events:
        world.violate(f"the servers sent {snapshots} snapshots, but the events needed at most {world.effects.snapshots * events}")


def expect_running(world, name, process):
    if process.poll() is not None:
        world.abandon(f"{name} exited with status {process.returncode}")


def expect_archiver(world):
    deployment = world.deployment

    def is_archived():
        expect_running(world, "the archiver", deployment.archiver.process)
        page = deployment.vault.get("/metrics", 7001)[1]
        return archiver.metric(page, "ready") == 1 and archiver.metric(page, "lag_seconds") <= ARCHIVE_INTERVAL + 3

    world.wait(is_archived, "the end of the archive's lag")


def expect_one_master(world):
    deployment = world.deployment
    for host in deployment.agents:
        expect_running(world, f"the agent of {host.name}", host.agent)
    world.wait(lambda: any(host.is_active() for host in deployment.agents), f"a promotion for the role {ROLE}")
    try:
        hooks.read_journal(deployment.journal)
    except AssertionError as error:
        world.violate(str(error))


class Deletion:
    """A subtree that someone deletes by mistake. `keepers` are the members whose history must still have it."""

    def __init__(self, world, name):
        self.world = world
        self.path = f"/{name}"
        self.values = {f"{self.path}/{number}": noise(f"{name}{number}", 100) for number in range(20)}
        self.keepers = set(world.members)
        self._restarts = {member: member.history_restarts() for member in world.members}
        creates = [(zk.CREATE, zk.create_body(*item)) for item in [(self.path,), *self.values.items()]]
        deletes = [(zk.DELETE, zk.delete_body(path)) for path in [*self.values, self.path]]
        for requests in (creates, deletes):
            world.session(lambda client, requests=requests: ask(client, requests))

    def offer(self, member):
        """The arguments of the undo command that `history` prints, or None."""
        listed = self.world.run(member.machine, "history", self.path, "--config", member.config_path)
        found = re.search(r"undo: paddock (.*)", listed.stdout)
        return found and shlex.split(found[1])

    def undo(self, member, *options):
        """Returns False if `history` offers no undo. A purge may withdraw an offer, so a failure counts only if it remains."""
        if not (offer := self.offer(member)):
            return False
        done = self.world.run(member.machine, *offer, *options)
        if done.returncode and self.offer(member):
            self.world.violate(f"`history` on {member} offers an undo of {self.path}, which fails: {done.stdout.strip()}")
        elif not done.returncode and not options and not self.world.session(self._is_back):
            self.world.violate(f"the undo of {self.path} on {member} exited with 0, but znodes are missing", is_timed=False)
        return not done.returncode

    def _is_back(self, client):
        replies = ask(client, [(zk.GET_DATA, read_body(path)) for path in self.values])
        return [None if reply.error else reply.body.buffer() for reply in replies] == list(self.values.values())

    def expect_history(self, member, *options):
        """Returns whether the undo succeeded."""
        is_undone = self.undo(member, *options)
        is_keeper = member in self.keepers - self.world.effects.may_lose_history
        if not is_undone and is_keeper and member.history_restarts() == self._restarts[member]:
            self.world.violate(f"{member} can no longer undo the deletion of {self.path}, although no event shortens its history")
        return is_undone


def forget_shortened_history(world, deletions):
    for deletion in deletions:
        deletion.keepers -= world.effects.may_lose_history


def expect_history(world, deletions, members):
    """Tries the oldest deletion that each member must have, or else the latest."""
    forget_shortened_history(world, deletions)
    for member in members if deletions else ():
        next((deletion for deletion in deletions if member in deletion.keepers), deletions[-1]).expect_history(member, "--dry-run")


def expect_no_crash(world):
    if text := failures.take():
        world.violate(text, is_timed=False)


def expect_quiet_end(world, deletions):
    """The checks that take too long to follow every step."""
    application = world.application
    vanished = set(application.visitors.vanished)
    world.wait(lambda: not vanished & world.session(application.ephemerals), "the expiry of the vanished clients' sessions")
    expect_no_findings(world, ignored=set(), seconds=QUIET_SECONDS + world.bound_seconds)
    expect_healthy_status(world)
    expect_acknowledged_writes(world, share=1)
    expect_history(world, deletions, world.members)
    world.succeed(world.deployment.vault, "archive", "verify", world.deployment.archiver.target)
