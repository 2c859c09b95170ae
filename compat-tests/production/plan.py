"""What a seed draws: a deployment, and the steps that happen to it. A plan depends only on its seed."""
import dataclasses
import random

import profiles

from .events import EVENTS, ORIGINS

MIB = 1 << 20
STEPS = 5
ROOMY_BYTES = 768 * MIB
# The part of a tight volume that does not depend on the tree: the log's preallocation, and RocksDB's write buffers and own log.
BASE_BYTES = {"memory": 8 * MIB, "disk": 48 * MIB}


@dataclasses.dataclass(frozen=True)
class Shape:
    """A deployment. Of the profile, the transport, the authentication, the store and the limits apply."""

    profile_name: str
    voters: int
    observers: int
    has_observer_master: bool
    has_autopurge: bool
    has_log_volume: bool
    snap_count: int | None
    init_seconds: int
    tree_bytes: int
    tree_limit_bytes: int | None
    volume_bytes: int
    # What a host can receive per second, and the share of it that the application's queue takes.
    link_bytes: int
    load: float

    @property
    def profile(self):
        return profiles.PROFILES[self.profile_name]


@dataclasses.dataclass(frozen=True)
class Event:
    name: str
    # The role that the affected member has when the step begins, if such a member exists.
    role: str
    # The seconds after the start of the step, and the duration of the fault.
    delay: int
    seconds: int
    # Selects among the forms of the event.
    variant: int

    def __str__(self):
        return f"{self.name}({self.role}, at {self.delay} s, for {self.seconds} s, variant {self.variant})"


@dataclasses.dataclass(frozen=True)
class Plan:
    seed: int
    shape: Shape
    # The events of one step overlap. The keys number all events of the seed.
    steps: list[dict[int, Event]]

    @property
    def numbers(self):
        return [number for step in self.steps for number in step]

    def only(self, numbers):
        steps = [{number: event for number, event in step.items() if number in numbers} for step in self.steps]
        return dataclasses.replace(self, steps=[step for step in steps if step])

    def __str__(self):
        steps = ["  " + " with ".join(f"{number}: {event}" for number, event in step.items()) for step in self.steps]
        return "\n".join([f"seed {self.seed}", f"  {self.shape}", *steps])


def write_plan(seed, name, **shape):
    plain = Shape(
        profile_name=profiles.DEFAULT, voters=3, observers=0, has_observer_master=False, has_autopurge=False, has_log_volume=False,
        snap_count=None, init_seconds=10, tree_bytes=12 * MIB, tree_limit_bytes=None, volume_bytes=ROOMY_BYTES, link_bytes=MIB, load=0.05,
    )
    return Plan(seed, dataclasses.replace(plain, **shape), [{0: Event(name, "follower", delay=0, seconds=8, variant=0)}])


# These seeds are written instead of drawn, because their costs show only at certain sizes and moments.
WRITTEN = {plan.seed: plan for plan in (
    write_plan(11, "long_absence", tree_bytes=66 * MIB, link_bytes=16 * MIB, load=0.15),
    write_plan(12, "crash_during_transfer"),
    write_plan(13, "slow_cleanup", voters=1, has_autopurge=True, has_log_volume=True, snap_count=5000, tree_bytes=30 * MIB),
)}


def draw_shape(dice, origin):
    name = dice.choice(list(profiles.PROFILES))
    voters = dice.choice((1, 2, 3, 3, 3, 3, 4, 5))
    observers = dice.choice((0, 0, 1)) if voters > 1 else 0
    tree_bytes = dice.choice((8, 12)) * MIB
    has_autopurge = dice.random() < 0.8
    tight_bytes = BASE_BYTES[profiles.PROFILES[name].store] + dice.choice((8, 12)) * tree_bytes
    # Every volume fills without autopurge. The promises about small volumes do not bind an earlier program.
    is_tight = dice.random() < 0.75 and has_autopurge and not origin
    return Shape(
        profile_name=name,
        voters=voters,
        observers=observers,
        has_observer_master=bool(observers) and dice.random() < 0.5,
        has_autopurge=has_autopurge,
        has_log_volume=dice.random() < 0.25,
        snap_count=dice.choice((None, 5000, 10_000)),
        # An earlier program cannot complete a transfer that takes longer than initLimit.
        init_seconds=20 if origin else dice.choice((4, 10, 20)),
        tree_bytes=tree_bytes,
        tree_limit_bytes=dice.choice((None, None, 2 * tree_bytes)),
        volume_bytes=tight_bytes if is_tight else ROOMY_BYTES,
        link_bytes=tree_bytes // dice.choice((4, 5)),
        load=dice.choice((0.05, 0.15)),
    )


def draw_event(dice, name, delay):
    role = dice.choice(("leader", "leader", "follower", "follower", "observer"))
    return Event(name, role, delay, seconds=dice.choice((2, 5, 8)), variant=dice.randrange(12))


def can_overlap(first, second):
    """Two destroyed disks could lose data legitimately, and an event that is not about a member has only one subject."""
    one, other = EVENTS[first], EVENTS[second]
    return one.overlaps and other.overlaps and not (one.destroys and other.destroys) and (first != second or one.has_member)


def draw(seed):
    if seed in WRITTEN:
        return WRITTEN[seed]
    dice = random.Random(seed)
    origin = dice.choice(ORIGINS) if dice.random() < 0.2 else None
    shape = draw_shape(dice, origin)
    possible = [name for name, kind in EVENTS.items() if name not in ORIGINS and kind.applies(shape)]
    # A small subset repeats and combines its events, which a uniform choice from all would seldom do.
    enabled = dice.sample(possible, dice.randint(3, 6))
    weights = [EVENTS[name].weight for name in enabled]
    steps = [[draw_event(dice, origin, 0)]] if origin else []
    while len(steps) < STEPS:
        first, second = dice.choices(enabled, weights, k=2)
        steps.append([draw_event(dice, first, 0)])
        members = EVENTS[first].has_member + EVENTS[second].has_member
        if dice.random() < 0.6 and can_overlap(first, second) and members <= shape.voters + shape.observers:
            steps[-1].append(draw_event(dice, second, dice.choice((0, 2, 4))))
    numbers = iter(range(2 * STEPS))
    return Plan(seed, shape, [{next(numbers): event for event in step} for step in steps])
