"""The waits that Paddock is allowed: whether the reason that a member gives is true, and the command that it names."""
import collections
import re
import shlex

from testkit import cluster

from . import directories

REFUSED = 3
BEGINNING = "this member has no vote:"
ABSENT, DAMAGE, MISSING_LOG, OTHER_HISTORY, UNMOUNTED = "absent", "damage", "missing_log", "other_history", "unmounted"

Wait = collections.namedtuple("Wait", "machine kind awaited line")


def said(machine):
    """Why a member does not serve, in its own words."""
    if machine.running():
        return cluster.waiting_line(machine)
    lines = machine.log_since_start().splitlines()
    errors = [line for line in lines if " ERROR " in line]
    return f"it has ended with code {machine.process.returncode}: {' '.join(errors[-1:] or lines[-2:])}"


def claims(line):
    """The kinds of exception that a waiting line claims, and the ids that it waits for."""
    named = re.search(r"It waits for members? (\d+(?:, \d+)*)", line)
    ids = {int(sid) for sid in named[1].split(", ")} if named else set()
    # The path in the command may have any word.
    words = re.sub("`[^`]*`", "", line)
    kinds = {OTHER_HISTORY: "another history" in words, ABSENT: ids, DAMAGE: "damaged" in words, UNMOUNTED: "not mounted" in words}
    return [kind for kind, is_claimed in kinds.items() if is_claimed and line.startswith(BEGINNING)], ids


def allowed(fleet, machine, line, served):
    """The member's wait if the steps have given it a reason, else None. `served` are the writes of the leader, if there is one."""
    if machine.program_name != "this":
        return None
    if not machine.running():
        # A single voter has nobody to get the data from, like a standalone server.
        kind = UNMOUNTED if machine.is_unmounted else machine.damaged_batch and DAMAGE
        if machine.deleted_log and f"{machine.deleted_log} is missing" in machine.log_since_start() and fleet.layout["force_sync"]:
            kind = MISSING_LOG
        return Wait(machine, kind, [], line) if kind and machine.process.returncode == REFUSED and len(fleet.voters) == 1 else None
    kinds, ids = claims(line)
    awaited = [voter for voter in fleet.voting if voter.sid in ids and not voter.is_up]
    for kind in kinds:
        if kind == OTHER_HISTORY:
            is_true = served is not None and directories.has_any(machine, machine.holds - served)
        elif kind == ABSENT:
            is_true = len(awaited) == len(ids)
        elif kind == UNMOUNTED:
            # The voters that have their log must be too few to have each acknowledged write.
            is_true = served is None and machine.is_unmounted and 2 * sum(voter.is_unmounted for voter in fleet.voting) > len(fleet.voters)
        else:
            is_true = served is None and machine.damaged_batch
        if is_true:
            return Wait(machine, kind, awaited, line)
    return None


def end(fleet, wait):
    """Runs the command that the member names. Returns what was wrong with it."""
    machine, faults = wait.machine, []
    arguments = ["repair", "--config", str(machine.config_path)]
    if machine.running():
        arguments.append("--give-up")
        if ["paddock", *arguments] not in map(shlex.split, re.findall("`(paddock [^`]*)`", wait.line)):
            faults.append(f"{machine} does not name `paddock {shlex.join(arguments)}`: {wait.line}")
        if wait.line not in machine.log_since_start():
            faults.append(f"the log of {machine} lacks its waiting line")
    elif "paddock repair" not in machine.log_since_start():
        faults.append(f"the log of {machine} does not name `paddock repair`: {wait.line}")
    done = cluster.command(machine, *arguments, "--yes", "--accept-loss")
    (machine.folder / "repair.log").write_text(done.stdout)
    if done.returncode != 0:
        faults.append(f"`paddock {shlex.join(arguments)}` ended with {done.returncode}: {done.stdout[-500:]}")
    if not machine.running():
        fleet.start([machine])
    return faults
