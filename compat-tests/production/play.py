"""Plays one seed: `python -m production.play FOLDER SEED NUMBERS`. The process needs its own namespaces, which end with it."""
import concurrent.futures
import json
import os
import pathlib
import sys
import threading
import time
import traceback

from testkit import servers
from testkit.profile_clients import install_sasl
from testkit.stalls import StallMeter

from . import costs, events, plan, promises
from .world import Abandoned, Effects, World

PASSED, FAILED, NOT_JUDGED = 0, 1, 75
# A longer stall of the machine can cause an election.
STALL_SECONDS = 1
# No promise binds ZooKeeper, and several JVMs that start beside other seeds compete for the CPU.
JAVA_START_SECONDS = 240
# One line for each step.
COSTS_FILE = "costs.jsonl"


def choose_members(world, step):
    """Gives each event that needs one its own member, preferably one with the event's role."""
    modes = {member: member.mode() for member in world.members}
    chosen = []
    for event in step:
        free = [member for member in world.members if member not in chosen]
        fitting = [member for member in free if modes[member] == event.role] or free
        chosen.append(fitting[event.variant % len(fitting)] if events.EVENTS[event.name].has_member else None)
    return chosen


def play_event(world, event, member):
    time.sleep(event.delay)
    world.note(f"{event}{f' on {member}' if member else ''}")
    events.EVENTS[event.name].play(world, event, member)


def expect_low_costs(world, before, event_count):
    steps = {member: member.meter.totals() - before[member] for member in world.members}
    for member, step in steps.items():
        costs.expect_cheap_synchronization(world, member, step, event_count)
        costs.expect_cheap_snapshots(world, member, step, event_count)
    record = {
        "logged": steps[world.members[0]].logged,
        "received": sum(steps[member].received for member in world.effects.may_synchronize),
        "snapshot_bytes": sum(step.snapshot_bytes for step in steps.values()),
        "outage_seconds": round(world.outages.longest_seconds, 1),
    }
    world.note(f"costs: {record}")
    with open(world.deployment.folder / COSTS_FILE, "a") as file:
        print(json.dumps(record), file=file)


def play_step(world, step, deletions):
    deployment = world.deployment
    promises.forget_shortened_history(world, deletions)
    world.effects = Effects(has_destroyed_disk=any(events.EVENTS[event.name].destroys for event in step))
    world.effects.may_lack_space |= promises.crowded_members(world)
    world.is_overlapping = len(step) > 1
    snapshots = promises.snapshots_sent(world)
    totals = {member: member.meter.totals() for member in world.members}
    world.outages.longest_seconds = 0
    deletions.append(promises.Deletion(world, f"deleted-{len(deletions)}"))
    members = choose_members(world, step)
    pool = concurrent.futures.ThreadPoolExecutor()
    futures = [pool.submit(play_event, world, *pair) for pair in zip(step, members, strict=True)]
    for future in concurrent.futures.as_completed(futures):
        future.result()
    world.is_overlapping = False
    promises.expect_recovery(world)
    # ZooKeeper has no port for the archiver.
    if not deployment.archiver.process:
        deployment.archiver.start()
    promises.expect_acknowledged_writes(world)
    promises.expect_no_repeated_work(world, promises.snapshots_sent(world) - snapshots, len(step))
    expect_low_costs(world, totals, len(step))
    # Reading the log is the most expensive check. A loss on another member shows at the end.
    promises.expect_history(world, deletions, {world.members[len(deletions) % len(world.members)], *filter(None, members)})
    promises.expect_archiver(world)
    promises.expect_one_master(world)


def set_up(world, origin, deletions):
    deployment = world.deployment
    for member in world.members:
        events.use_origin(member, origin)
        member.power_on()
    seconds = JAVA_START_SECONDS if origin == "migration" else servers.START_SECONDS
    world.wait(lambda: all(member.mode() for member in world.members), "the first start", seconds)
    world.session(world.application.install)
    # The promises about the history do not bind an earlier program.
    if origin not in events.ORIGINS:
        deletions.append(promises.Deletion(world, "deleted-long-ago"))
        world.session(world.application.age)
    for member in world.members:
        world.session(lambda client: None, member)
    deployment.start_agents()
    if origin != "migration":
        deployment.archiver.start()
    deployment.limit_links()
    world.application.start()
    threading.Thread(target=promises.monitor, args=(world,), daemon=True).start()
    if deployment.archiver.process:
        promises.expect_archiver(world)


def play(folder, drawn):
    world = World(folder, drawn.shape)
    steps = [list(step.values()) for step in drawn.steps]
    deletions = []
    phases = [
        lambda: set_up(world, steps and steps[0][0].name, deletions),
        *(lambda step=step: play_step(world, step, deletions) for step in steps),
        lambda: promises.expect_quiet_end(world, deletions),
    ]
    stalls = [0]
    for phase in phases:
        with StallMeter(folder) as meter:
            try:
                phase()
            except Abandoned:
                pass
            except Exception:
                world.violate(traceback.format_exc())
        promises.expect_no_crash(world)
        stalls.append(meter.longest_seconds)
        if world.violations:
            for member in world.members:
                member.record_files()
            # The effect of a stall can reach into the next step.
            if all(world.violations.values()) and max(stalls[-2:]) > STALL_SECONDS:
                world.note(f"not judged: the machine stalled for {max(stalls[-2:]):.1f} s")
                return NOT_JUDGED
            return FAILED
    world.note(f"passed; the longest stall of the machine was {max(stalls):.1f} s")
    return PASSED


def main(folder, seed, numbers):
    drawn = plan.draw(int(seed)).only([int(number) for number in numbers.split(",") if number])
    # In one session, the scheduler stalls the meter together with the servers.
    servers.own_sessions = False
    if drawn.shape.profile.authentication != "none":
        install_sasl()
    status = play(pathlib.Path(folder), drawn)
    sys.stdout.flush()
    # Events and clients may still be running. The kernel ends all processes of the namespace.
    os._exit(status)


if __name__ == "__main__":
    main(*sys.argv[1:])
