"""The faults of the table on members that are half alive, and how their effect is measured."""
import contextlib
import itertools
import math
import os
import random
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from gray_rig import FAILURES, QUORUM, Member, Packet, Rig, User, background, users_of

import zkwire as zk  # isort: skip

# A fault is watched until it is overcome and for this long afterwards, or until the limit. Seconds.
AFTERMATH = 12
WATCH_LIMIT = 60
IDLE_SECONDS = 15
FLIPS = 1000
Figures = dict[str, float]


def seconds_until(is_done: Callable[[], bool], began: float) -> float:
    while time.monotonic() - began < WATCH_LIMIT:
        if is_done():
            return time.monotonic() - began
        time.sleep(0.1)
    return math.inf


def watch(healthy: list[Member], users: list[User]) -> Figures:
    """From now on: when one of the healthy members leads, and what their clients see."""
    began = time.monotonic()
    moved = seconds_until(lambda: any(member.leads() for member in healthy), began)
    if moved < math.inf:
        time.sleep(AFTERMATH)
    return {"moved": moved} | seen_by(users, began)


def seen_by(users: list[User], began: float) -> Figures:
    pause = max(user.pause(began) for user in users)
    return {
        "pause": pause if pause < WATCH_LIMIT - 1 else math.inf,
        "losses": sum(user.losses for user in users),
        "changes": len(set().union(*(user.epochs for user in users))) - 1,
    }


def large_packets(rig: Rig, writer_at: int) -> Figures:
    members = old, *healthy = rig.start()
    users, writer = users_of(healthy), members[writer_at].client()
    rig.rule = lambda packet: None if old.sid in (packet.source, packet.target) and len(packet.raw) > 1400 else 0
    writer.submit(zk.CREATE, zk.create_body("/large", bytes(3000)))
    return watch(healthy, users)


def filtered_port(rig: Rig) -> Figures:
    old, *healthy = rig.start()
    users = users_of(healthy)
    rig.rule = lambda packet: None if (old.sid, QUORUM) in zip((packet.source, packet.target), packet.ports, strict=True) else 0
    return watch(healthy, users)


def hung_leader(rig: Rig) -> Figures:
    old, *healthy = rig.start()
    users = users_of(healthy)
    old.hung_disk.touch()
    return watch(healthy, users)


def hung_follower(rig: Rig, sign: int) -> Figures:
    old, sick, *healthy = rig.start()
    users = users_of(healthy, writes=False)
    sick.hung_disk.touch()
    time.sleep(random.uniform(0, 2))
    os.kill(old.server.pid, sign)
    return watch(healthy, users)


def idle_links(rig: Rig, has_proxies: bool, idle_seconds: float) -> Figures:
    seen: dict[frozenset[tuple[int, int]], float] = {}
    gone: set[int] = set()

    def firewall(packet: Packet) -> float | None:
        flow, now = frozenset(zip((packet.source, packet.target), packet.ports, strict=True)), time.monotonic()
        if gone & {packet.source, packet.target} or not (packet.is_syn or now - seen.get(flow, -math.inf) <= idle_seconds):
            return None
        seen[flow] = now
        return 0

    rig.rule = firewall
    if has_proxies:
        rig.add_proxies()
    old, *healthy = rig.start()
    users = users_of(healthy)
    time.sleep(IDLE_SECONDS + 3)
    gone.add(old.sid)
    old.server.kill()
    return watch(healthy, users)


def throttled(rig: Rig, stopped: float = 0.09, running: float = 0.01) -> Figures:
    old, *healthy = rig.start()
    users, pid = users_of(healthy), old.server.pid

    def throttle() -> None:
        while old.server.running():
            for sign, seconds in ((signal.SIGSTOP, stopped), (signal.SIGCONT, running)):
                os.kill(pid, sign)
                time.sleep(seconds)

    time.sleep(15)
    background(throttle)
    return watch(healthy, users)


def far_leader(rig: Rig) -> Figures:
    old, *healthy = rig.start()
    users = users_of(healthy)
    rig.rule = lambda packet: 0.1 if old.sid in (packet.source, packet.target) else 0
    return watch(healthy, users)


def sites(rig: Rig) -> Figures:
    rig.rule = lambda packet: 0.075 if 5 in (packet.source, packet.target) else 0.015 * ((packet.source < 3) != (packet.target < 3))
    launched = time.monotonic()
    first, *_ = members = rig.start()
    if first.sid != 5:
        # The far member has started late. It wins the next election.
        launched = time.monotonic()
        first.server.kill()
        seconds_until(rig.members[5].leads, launched)
        first.enter()
        first.server.start()
    assert rig.members[5].leads(), "the far member does not lead"
    main = [member for member in members if member.sid != 5]
    users, start_seconds = users_of(main), time.monotonic() - launched
    figures = watch(main, users)
    return figures | {"moved": start_seconds + figures["moved"]}


def far_change(rig: Rig, sign: int) -> Figures:
    rig.rule = lambda _: 0.075
    old, *healthy = rig.start()
    users = users_of(healthy)
    os.kill(old.server.pid, sign)
    return watch(healthy, users)


def lossy(rig: Rig) -> Figures:
    users = users_of(rig.start())
    rig.rule = lambda _: None if random.random() < 0.2 else 0
    return watch([], users)


def value_of(name: str) -> bytes:
    return name.encode().ljust(200, b".")


def flipped_bits(rig: Rig) -> Figures:
    """Each member's client creates znodes whose values follow from their names. Every tenth packet on a quorum link gets a wrong bit."""
    members, flips, names = rig.start(), [0], itertools.count()
    sent: set[str] = set()

    def flip(packet: Packet) -> float:
        bits = 8 * (len(packet.raw) - packet.payload_offset)
        if QUORUM in packet.ports and bits > 800 and flips[0] < FLIPS and random.random() < 0.1:
            packet.flip(random.randrange(bits))
            flips[0] += 1
        return 0

    def create(member: Member) -> None:
        while flips[0] < FLIPS:
            time.sleep(0.1)
            with contextlib.suppress(*FAILURES), member.client() as client:
                while flips[0] < FLIPS:
                    sent.add(name := f"n{next(names)}")
                    client.create(f"/{name}", value_of(name))
                    time.sleep(0.02)

    rig.rule = flip
    for member in members:
        background(partial(create, member))
    deadline = time.monotonic() + 10 * WATCH_LIMIT
    while flips[0] < FLIPS and time.monotonic() < deadline and all(member.server.running() for member in members):
        time.sleep(1)
    count, flips[0] = flips[0], FLIPS
    time.sleep(2 * AFTERMATH)
    wrong: set[str] = set()
    unread = len(members)
    for member in members:
        with contextlib.suppress(*FAILURES), member.client() as client:
            found = set(client.children("/")) - {"zookeeper"}
            wrong |= found - sent | {name for name in found & sent if client.get_data(f"/{name}")[0] != value_of(name)}
            unread -= 1
    return {"flips": count, "wrong": len(wrong), "unread": unread}


@dataclass
class Fault:
    title: str
    strike: Callable[[Rig], Figures]
    # The figures of the table, each with the most that Paddock may have.
    limits: Figures
    counts: tuple[int, ...] = (3, 5)


PAUSE, MOVE = {"pause": 3.0}, {"moved": 45.0, "changes": 1.0}
FAULTS = {
    "large": Fault("the leader's network drops large packets", partial(large_packets, writer_at=0), PAUSE),
    "forwarded": Fault("the same, with a forwarded write", partial(large_packets, writer_at=1), PAUSE),
    "filtered": Fault("the leader's quorum port is blocked", filtered_port, PAUSE),
    "disk": Fault("the leader's disk hangs", hung_leader, {"moved": 5, "pause": 1}),
    "disk-kill": Fault("a follower's disk hangs, then the leader is killed", partial(hung_follower, sign=signal.SIGKILL), PAUSE, (5,)),
    "disk-stop": Fault("the same, and the leader is stopped", partial(hung_follower, sign=signal.SIGTERM), PAUSE, (5,)),
    "lost": Fault("the leader's host fails", partial(idle_links, has_proxies=False, idle_seconds=math.inf), {"pause": 1}),
    "idle": Fault("the same after a firewall has expired idle links", partial(idle_links, has_proxies=False, idle_seconds=IDLE_SECONDS),
                  {"pause": 1}),
    "proxies": Fault("the same behind proxies", partial(idle_links, has_proxies=True, idle_seconds=IDLE_SECONDS), {"pause": 2}),
    "cpu": Fault("the leader gets 10% of a CPU", throttled, MOVE),
    "far": Fault("the leader's link adds 200 ms", far_leader, MOVE),
    "sites": Fault("a tie-breaker 150 ms away is the leader", sites, MOVE, (5,)),
    "far-kill": Fault("the leader is killed; round trips of 150 ms", partial(far_change, sign=signal.SIGKILL), {"losses": 0, "pause": 3}),
    "far-stop": Fault("the same, and the leader is stopped", partial(far_change, sign=signal.SIGTERM), {"losses": 0, "pause": 3}),
    "lossy": Fault("20% of packets are lost for a minute", lossy, {"changes": 0, "losses": 0}, (3,)),
    "bits": Fault("bits flip on the quorum links", flipped_bits, {"flips": FLIPS, "wrong": 0, "unread": 0}),
}
