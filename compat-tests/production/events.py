"""What can happen to a deployment. The operator follows only the manual and the commands' advice.

An event causes a fault or runs a procedure, and declares the effects that the manual documents for it in `world.effects`. It checks only
that its commands did what they report. Adding an event, or changing what `plan.py` draws, changes the meaning of every seed.
"""
import contextlib
import dataclasses
import os
import re
import shlex
import shutil
import signal
import socket
import ssl
import subprocess
import time
from collections.abc import Callable

from testkit import HOST, disks, four_letter, released, zk
from testkit.archiver import AS_SUPER_USER, SUPER_USER
from testkit.clocks import HOUR, MINUTE
from testkit.profile_clients import tls_context
from testkit.testbed import JAVA_CIPHERS

from . import promises
from .application import COLD_VALUE_BYTES, CONNECTION_ERRORS, QUOTA_EXCEEDED, REPLY_SECONDS, ask, noise
from .deployment import NAMES, ROLE, resize

# A seed may begin with one of these events. Its servers then start with the earlier program.
ORIGINS = ("upgrade", "migration")
LEAK_VALUE_BYTES = 16 << 10
LEAK_BATCH = 8
LEAK_SECONDS = 30
# A shortage of this length is too short to cost the history.
BRIEF_SECONDS = 1.5
AMPLE_BYTES = 128 << 20
# The longest pause of a member that lacks space.
SPACE_RETRY_SECONDS = 30
# A long absence misses this many times the tree's size, which is far from both a snapshot's cost and twice that.
ABSENCE_TREES = 1.8
CLEANUP_BYTES = 2 << 20


@dataclasses.dataclass(frozen=True)
class Kind:
    play: Callable
    applies: Callable = lambda shape: True
    # Whether it needs a member that no other event of the step uses.
    has_member: bool = False
    overlaps: bool = True
    destroys: bool = False
    weight: int = 1


EVENTS = {}


def kind(**properties):
    def register(play):
        EVENTS[play.__name__] = Kind(play, **properties)
        return play
    return register


def is_ensemble(shape):
    return shape.voters > 1


def is_never_drawn(shape):
    """The event needs the deployment of a seed in `plan.WRITTEN`."""
    return False


def declare_missed_txns(world, member):
    """Without autopurge and corruption, the leader's log has everything that a follower misses, unless another event intervenes."""
    has_whole_log = not world.deployment.shape.has_autopurge and not any(other.was_corrupted for other in world.members)
    if has_whole_log and member.is_follower and not world.is_overlapping:
        world.effects.needs_only_log.add(member)


def hold(world, seconds):
    """Lets a fault last, while a monitor asks for the status."""
    end = time.monotonic() + seconds
    time.sleep(seconds / 2)
    if is_ensemble(world.deployment.shape):
        promises.expect_honest_status(world)
    time.sleep(max(0, end - time.monotonic()))


def stop(world, member):
    # A JVM exits with 143 after SIGTERM.
    if (status := member.power_off(kill=False)) and member.kind == "paddock" and member not in world.effects.may_exit:
        world.violate(f"{member} exited with status {status} after SIGTERM")


def leader_last(world):
    leader = world.wait_for_leader()
    return sorted(world.members, key=lambda member: (member is leader, member.is_voter))


@kind(has_member=True, weight=3)
def crash(world, event, member):
    """In the odd variants, the host stays down until the others serve without it."""
    def is_dispensable():
        has_quorum = world.is_quorum_without([other for other in world.members if not other.is_enabled])
        return not has_quorum or world.application.overwriter.progress_at > time.monotonic() - 1

    declare_missed_txns(world, member)
    with world.disturbing(member):
        with world.cause(member):
            member.power_off(kill=True)
            hold(world, event.seconds)
        if event.variant % 2 and not world.effects.has_destroyed_disk:
            world.wait(is_dispensable, f"a write without {member}")
        member.power_on()


@kind(applies=is_never_drawn, has_member=True)
def long_absence(world, event, member):
    declare_missed_txns(world, member)
    goal = member.meter.missed + ABSENCE_TREES * world.tree_bytes
    with world.disturbing(member), world.cause(member):
        member.power_off(kill=True)
        world.wait(lambda: member.meter.missed > goal or world.violations, "the writes that the member misses")
        member.power_on()


@kind(applies=is_never_drawn, has_member=True)
def crash_during_transfer(world, event, member):
    """A follower's host stays down from the middle of a wiped member's snapshot, which the quorum therefore needs."""
    other = next(other for other in world.members if other is not member and other.mode() == "follower")
    with world.disturbing(member):
        member.power_off(kill=True)
        member.wipe()
        goal = member.meter.received + world.tree_bytes // 4
        member.power_on()
        world.wait(lambda: member.meter.received > goal, f"the start of a snapshot for {member}")
        with world.disturbing(other):
            other.power_off(kill=True)
            stopped = time.monotonic() + 1
            world.wait(lambda: world.application.overwriter.progress_at > stopped or world.violations, f"a write without {other}")
            other.power_on()


@kind(overlaps=False)
def power_failure(world, event, _):
    with world.disturbing(*world.members), world.cause(*world.members):
        for member in world.members:
            member.power_off(kill=True)
        for member in world.members:
            time.sleep(event.seconds / 4)
            member.power_on()


@kind(has_member=True)
def freeze(world, event, member):
    with world.disturbing(member), world.cause(member):
        member.process.send_signal(signal.SIGSTOP)
        hold(world, event.seconds)
        member.process.send_signal(signal.SIGCONT)


@kind(applies=is_ensemble, has_member=True, weight=2)
def partition(world, event, member):
    with world.disturbing(member), world.cause(member), world.deployment.network.cut(member.machine):
        hold(world, event.seconds)


@kind(applies=is_ensemble, has_member=True, destroys=True, weight=2)
def wipe(world, event, member):
    with world.disturbing(member), world.cause(member):
        member.power_off(kill=True)
        member.wipe()
        member.power_on()


@kind(has_member=True, destroys=True)
def corruption(world, event, member):
    """A bit flips in the newest log or snapshot. A restart finds it, or a scrub, which is the only remedy for a standalone server."""
    def flip():
        with contextlib.suppress(FileNotFoundError, IndexError):
            pattern = member.log_dir.glob("version-2/log.*") if event.variant % 2 else member.data_dir.glob("version-2/snapshot.*")
            path = sorted(pattern, key=lambda path: int(path.name.split(".")[1], 16))[-1]
            world.note(f"a bit flips in {path.name} on {member}")
            disks.flip(path)

    world.effects.may_lose_history.add(member)
    member.was_corrupted = True
    with world.disturbing(member):
        if is_ensemble(world.deployment.shape) and event.variant % 3:
            with world.cause(member):
                member.power_off(kill=True)
                flip()
                member.power_on()
        else:
            flip()
            world.succeed(member.machine, "scrub", "--config", member.config_path)


@kind(applies=is_ensemble, overlaps=False, has_member=True, destroys=True)
def old_copy_put_back(world, event, member):
    """The operator replaces a member's files with a copy from the running server. In the odd variants, only a bare quorum has the later
    writes, all hosts crash, and the member returns together with the voters that have missed those writes."""
    def await_progress():
        now = time.monotonic()
        world.wait(lambda: world.application.overwriter.progress_at > now, "a write after the copy")

    copies = {volume: world.deployment.folder / f"copy-of-{member}-{volume.name}" for volume in member.volumes}
    for volume, copy in copies.items():
        # cp reports the files that vanish meanwhile.
        subprocess.run(["cp", "-a", volume, copy], stderr=subprocess.DEVNULL, check=False)
    voters = [other for other in world.members if other.is_voter and other is not member]
    behind = voters[:(world.deployment.shape.voters - 1) // 2] if event.variant % 2 else []
    ahead = [other for other in world.members if other is not member and other not in behind] if event.variant % 2 else []
    world.effects.may_lose_history.add(member)
    with world.disturbing(member, *behind, *ahead):
        for other in behind:
            stop(world, other)
        await_progress()
        with world.cause(member, *behind, *ahead):
            for other in [member, *ahead]:
                other.power_off(kill=True)
            member.wipe()
            for volume, copy in copies.items():
                subprocess.run(["cp", "-a", f"{copy}/.", volume], check=True)
                shutil.rmtree(copy)
            for other in [member, *behind]:
                other.power_on()
            time.sleep(event.seconds if ahead else 0)
            for other in ahead:
                other.power_on()


@kind(applies=lambda shape: shape.voters > 2, overlaps=False, has_member=True)
def server_lines_lost(world, event, member):
    """A member restarts with a zoo.cfg that lists no server, or only itself in the odd variants. The operator then restores the file."""
    original = member.config_path.read_text()
    lines = [line for line in original.splitlines() if not line.startswith(("server.", "dynamicConfigFile=", "peerType=", "clientPort="))]
    own = [f"server.{member.sid}={member.name}:2888:3888;2181", "standaloneEnabled=false"]
    lines += own if event.variant % 2 else ["clientPort=2181", "standaloneEnabled=true", "reconfigEnabled=false"]
    with world.disturbing(member), world.cause(member):
        stop(world, member)
        member.config_path.write_text("\n".join([*lines, ""]))
        member.power_on()
        world.wait(lambda: member.mode() or (member.data_dir / "paddock.waiting").exists(), f"the start of {member}")
        hold(world, event.seconds)
        if mode := member.mode():
            world.violate(f"{member} is a {mode} server without the other members", is_timed=False)
        stop(world, member)
        member.config_path.write_text(original)
        member.power_on()


@kind(applies=is_ensemble, overlaps=False, has_member=True)
def new_address(world, event, member):
    """The host returns with another address, and its name follows a little later."""
    deployment = world.deployment
    # A server exits if it cannot bind the address that its name still has.
    world.effects.may_exit.add(member)
    with world.disturbing(member), world.cause(member):
        member.power_off(kill=True)
        member.machine.use_address(next(deployment.new_addresses))
        member.host = member.machine.ip
        member.power_on()
        hold(world, event.seconds)
        deployment.publish_names()


@kind(weight=3)
def leak(world, event, _):
    """A client creates znodes at half the link's rate. Once rejected, it keeps trying, and in the odd variants it overwrites too."""
    def has_parent(client):
        return ask(client, [(zk.CREATE, zk.create_body("/leak", value))])[0].error in (0, zk.NODE_EXISTS)

    shape, effects = world.deployment.shape, world.effects
    value = noise("leak", LEAK_VALUE_BYTES)
    create = (zk.CREATE, zk.create_body("/leak/entry-", value, flags=zk.SEQUENTIAL))
    overwrite = (zk.SET_DATA, zk.set_data_body("/leak", value))
    effects.rejects_growth = True
    # Another event may have filled the volumes.
    world.wait(lambda: world.session(has_parent), "the creation of /leak")
    # Without a limit in reach, a longer leak would only make the test slower.
    end = time.monotonic() + (LEAK_SECONDS if shape.tree_limit_bytes or shape.volume_bytes < 20 * shape.tree_bytes else event.seconds)
    rejected_at = None
    with world.cause():
        while time.monotonic() < end:
            member = world.leader() or world.healthy_member()
            with contextlib.suppress(*CONNECTION_ERRORS, zk.Refused), member.connect(REPLY_SECONDS) as client:
                while (began := time.monotonic()) < end:
                    replies = ask(client, [create, *[overwrite if rejected_at and event.variant % 2 else create] * (LEAK_BATCH - 1)])
                    effects.leaked_bytes += LEAK_VALUE_BYTES * sum(not reply.error for reply in replies[:1 if rejected_at else None])
                    if replies[0].error == QUOTA_EXCEEDED and not rejected_at:
                        world.note(f"the leak is rejected after {effects.leaked_bytes >> 20} MiB")
                        rejected_at = began
                        end = began + 2 * event.seconds
                    time.sleep(max(0, began + 2 * LEAK_BATCH * LEAK_VALUE_BYTES / shape.link_bytes - time.monotonic()))
            time.sleep(0.25)
        hold(world, 0)
    world.succeed(world.deployment.office, "cli", "--server", world.deployment.addresses, "deleteall", "/leak")
    if world.session(lambda client: "leak" in client.children("/")):
        world.violate("`deleteall /leak` exited with 0, but /leak exists", is_timed=False)


def occupy(volume, left_bytes):
    with open(volume / promises.FOREIGN_FILE, "ab") as file:
        while (size := shutil.disk_usage(volume).free - left_bytes) > 0:
            # The server takes space at the same time.
            with contextlib.suppress(OSError):
                os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, min(size, 16 << 20))


def fill(world, event, members):
    """Another program fills a volume: briefly and almost, or for longer, and then in most variants completely."""
    effects = world.effects
    is_brief = event.seconds == 2
    volumes = [member.volumes[event.variant % len(member.volumes)] for member in members]
    with world.disturbing(*members), world.cause(*members):
        if not is_brief:
            # A member retries with a growing pause, and a standalone server exits.
            effects.retry_seconds = SPACE_RETRY_SECONDS
            effects.snapshots += 3 * len(members)
            effects.may_exit |= set() if is_ensemble(world.deployment.shape) else set(members)
        # Taking or freeing most of a large volume is slow, so the shortage itself is a small, separate step.
        for volume in volumes:
            occupy(volume, AMPLE_BYTES)
        began = time.monotonic()
        for volume in volumes:
            occupy(volume, world.deployment.shape.tree_bytes + (8 << 20) if is_brief or event.variant < 4 else 0)
        if is_brief:
            time.sleep(BRIEF_SECONDS)
        else:
            hold(world, 1.5 * event.seconds)
        files = [volume / promises.FOREIGN_FILE for volume in volumes]
        for file in files:
            os.truncate(file, max(0, file.stat().st_size - AMPLE_BYTES))
        # Beside a leak, even a brief shortage can make a write fail.
        if not is_brief or time.monotonic() - began > 2 * BRIEF_SECONDS or effects.rejects_growth:
            effects.may_lose_history |= set(members)
        for file in files:
            file.unlink()


@kind(has_member=True, weight=2)
def foreign_file(world, event, member):
    fill(world, event, [member])


@kind(applies=is_ensemble, overlaps=False)
def foreign_files_everywhere(world, event, _):
    fill(world, event, world.members)


@kind(applies=is_never_drawn, has_member=True)
def slow_cleanup(world, event, member):
    """The volume has three snapshots, and little more space than a fourth takes. The operator follows the advice to delete znodes."""
    def full_snapshots():
        return [path for path in member.data_dir.glob("version-2/snapshot.*") if path.stat().st_size > world.tree_bytes]

    def delete_slowly(client):
        while world.effects.deleted_bytes < CLEANUP_BYTES:
            # The start may add a fourth snapshot. Once that is purged, the other program takes its space too.
            occupy(member.data_dir, world.tree_bytes * 7 // 5)
            world.effects.deleted_bytes += COLD_VALUE_BYTES
            client.delete(world.application.cold.pop())
            time.sleep(1)

    world.effects.may_lose_history.add(member)
    world.wait(lambda: len(full_snapshots()) >= 3, "three snapshots of the whole tree", seconds=120)
    with world.disturbing(member):
        stop(world, member)
        member.config_path.write_text(re.sub(r"(?m)^snapCount=.*\n", "", member.config_path.read_text()))
        world.succeed(member.machine, "purge", "--config", member.config_path, "-n", 3)
        member.power_on()
    with world.cause():
        world.session(delete_slowly)
        (member.data_dir / promises.FOREIGN_FILE).unlink()


@kind(applies=lambda shape: shape.profile.transport != "plaintext")
def renewal(world, event, _):
    credentials = world.deployment.credentials
    credentials.ca.issue("member", names=NAMES)
    renewed = ssl.PEM_cert_to_DER_cert(credentials.ca.issue("server", names=NAMES).certificate.read_text())

    def presents_renewal(member):
        address = (member.host, member.settings.get("secureClientPort", member.port))
        with socket.create_connection(address, REPLY_SECONDS) as link, tls_context().wrap_socket(link, server_hostname=HOST) as secured:
            return secured.getpeercert(binary_form=True) == renewed

    for member in world.members:
        world.wait(lambda member=member: presents_renewal(member), f"the use of the renewed certificate on {member}")


@kind(overlaps=False)
def reload(world, event, _):
    limit = 1000 + event.variant
    for member in world.members:
        lines = [line for line in member.config_path.read_text().splitlines() if not line.startswith("maxClientCnxns=")]
        member.config_path.write_text("\n".join([*lines, f"maxClientCnxns={limit}", ""]))
        member.process.send_signal(signal.SIGHUP)
        world.wait(lambda member=member: f"maxClientCnxns={limit}\n" in four_letter(member, "conf"), f"the reload of {member}")


@kind(has_member=True)
def wrong_clock(world, event, member):
    # Kerberos rejects clients if the clocks differ by five minutes, and no certificate is valid before the test began.
    error = 2 * MINUTE if world.deployment.credentials.kdc else 9 * HOUR
    direction = -1 if event.variant % 2 and not world.deployment.credentials.ca else 1
    with world.cause(), world.deployment.clocks.wrong(member.sid, direction * error):
        hold(world, event.seconds)


@kind(applies=is_ensemble)
def leader_transfer(world, event, _):
    before = world.wait_for_leader()
    world.declare_synchronization()
    world.succeed(world.deployment.office, "transfer-leader", "--admin-server", world.deployment.urls(8080), **AS_SUPER_USER)
    if not world.is_overlapping and world.wait_for_leader() is before:
        world.violate(f"`transfer-leader` exited with 0, but {before} still leads")


@kind(applies=lambda shape: shape.voters > 2, overlaps=False, has_member=True)
def reconfiguration(world, event, member):
    """Removes a member, and adds it again with an empty disk."""
    deployment = world.deployment

    def reconfigure(*change):
        others = ",".join(address for address in deployment.addresses.split(",") if not address.startswith(f"{member.name}:"))
        world.succeed(deployment.office, "cli", "--server", others, "--auth", f"digest:{SUPER_USER}", "reconfig", *change)
        config = world.session(lambda client: client.get_data("/zookeeper/config")[0].decode())
        if (f"server.{member.sid}=" in config) != (change[0] == "-add"):
            world.violate(f"`reconfig {shlex.join(change)}` exited with 0, but the members are {config}", is_timed=False)

    with world.disturbing(member):
        reconfigure("-remove", str(member.sid))
        stop(world, member)
        member.wipe()
        for path in member.folder.glob("zoo.cfg*"):
            path.unlink()
        time.sleep(event.seconds)
        member.power_on()
        world.wait_serving(member)
        reconfigure("-add", f"server.{member.sid}={member.line}")


def roll(world, prepare):
    for member in leader_last(world):
        with world.disturbing(member):
            stop(world, member)
            prepare(member)
            member.power_on()
        # A client that has just lost its server must get the chance to move before the next one stops.
        now = time.monotonic()
        world.wait(lambda now=now: all(client.progress_at > now for client in world.application.clients), "the application's progress")


@kind(overlaps=False)
def rolling_restart(world, event, _):
    roll(world, lambda member: None)


def use_origin(member, origin):
    if origin == "upgrade":
        member.program = released.program()
    elif origin == "migration":
        member.kind = "java"
        if "sslQuorum" in member.settings:
            member.settings |= dict.fromkeys(("ssl.ciphersuites", "ssl.quorum.ciphersuites"), JAVA_CIPHERS)


@kind(overlaps=False)
def upgrade(world, event, _):
    def install(member):
        world.succeed(member.machine, "config", member.config_path)
        member.program = world.deployment.program

    roll(world, install)


@kind(overlaps=False)
def migration(world, event, _):
    def replace(member):
        member.kind = "paddock"
        with member.config_path.open("a") as config:
            config.writelines(f"{item}\n" for item in member.properties)
        # The guide's start command writes this file.
        (member.data_dir / "paddock.pid").write_text("1\n")

    roll(world, replace)


def take_backup(world, variant, member):
    """Returns the directory of the backups, and the versions that were acknowledged before the newest began."""
    deployment = world.deployment
    acknowledged = world.application.overwriter.versions
    target = deployment.shared / f"backups-of-{member}"
    if variant % 3 == 1 and is_ensemble(deployment.shape):
        world.effects.snapshots += 1
        # A quorum port accepts only a member's certificate.
        certificate = {"PADDOCK_TLS_CERT": str(deployment.member_leaf.pem)} if deployment.member_leaf else {}
        world.succeed(deployment.office, "backup", "--server", deployment.addresses, "--keep", 2, target, **certificate)
    elif variant % 3:
        world.succeed(deployment.office, "backup", "--admin-server", deployment.urls(8080, [member]), "--keep", 2, target, **AS_SUPER_USER)
    else:
        world.succeed(member.machine, "backup", "--config", member.config_path, "--keep", 2, target)
    return target, acknowledged


@kind(has_member=True, weight=2)
def backup(world, event, member):
    acknowledged = world.application.overwriter.seen_zxid
    target, _ = take_backup(world, event.variant, member)
    scratch = world.deployment.office.disk / f"scratch-{member}"
    report = world.succeed(world.deployment.office, "restore", target, "--data-dir", scratch)
    # Only a local backup promises this. A remote one has the state of its source, which may lag.
    if not event.variant % 3 and int(re.search(r"restored up to transaction (\w+)", report)[1], 16) < acknowledged:
        world.violate(f"the backup of {member} lacks the acknowledged transaction {acknowledged:#x}: {report}", is_timed=False)
    shutil.rmtree(scratch)


@kind(overlaps=False, has_member=True)
def restore(world, event, member):
    """All servers return to a backup, which loses the later writes and ends all sessions."""
    deployment = world.deployment
    source, acknowledged = take_backup(world, event.variant, member)
    marker = world.session(lambda client: client.create("/after-the-backup-", flags=zk.SEQUENTIAL))
    order = leader_last(world)
    with world.disturbing(*order):
        world.effects.may_lose_history |= set(order)
        deployment.archiver.stop()
        for server in order:
            stop(world, server)
        world.application.rewind(acknowledged)
        for server in order:
            # The operator moves the old data to another disk.
            for folder in {server.data_dir / "version-2", server.log_dir / "version-2", server.store_dir}:
                shutil.rmtree(folder, ignore_errors=True)
            world.succeed(server.machine, "restore", source, "--config", server.config_path)
        for server in order:
            server.power_on()
    if world.session(lambda client: marker[1:] in client.children("/")):
        world.violate(f"after the restore, the servers still have {marker}", is_timed=False)
    deployment.archiver.take_over()


@kind(overlaps=False, has_member=True)
def undo(world, event, member):
    """Someone deletes a subtree. In the odd variants, a cautious operator takes a snapshot before the undo."""
    deletion = promises.Deletion(world, f"mistake-{time.monotonic_ns()}")
    world.session(lambda client: None, member)
    if event.variant % 2 and world.deployment.shape.profile.store == "disk":
        words = ("snapshot", "take", "--config", member.config_path)
        if world.run(member.machine, *words).returncode:
            # Each refusal advises more space.
            resize(member.data_dir, 4 * shutil.disk_usage(member.data_dir).total)
            time.sleep(2)
            world.succeed(member.machine, *words)
    world.wait(lambda: deletion.offer(member) or member in world.effects.may_lose_history, f"the offer of an undo on {member}")
    deletion.expect_history(member)


@kind()
def switchover(world, event, _):
    agents = world.deployment.agents
    promises.expect_one_master(world)
    standby = world.wait(lambda: next((host for host in agents if host.is_ready()), None), "a standby")
    world.succeed(standby, "agent", "switch", ROLE, "--to", standby.name)
    if not world.is_overlapping:
        world.wait(standby.is_active, f"the promotion of {standby.name}")
