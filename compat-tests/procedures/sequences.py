"""Draws sequences of operators' procedures from seeds, as pure data that play.py can play on any server.

A step is a list: the name of a method of play.Player, and its arguments. Members have letters for names, not ids.
Each procedure begins and ends with all members serving.

Two runs of a sequence take their snapshots at different txns. The steps are drawn so that this does not decide which batches survive:
a LARGE batch is sure to end a log, and a SMALL one after a start is sure to lie alone in a new log.
"""
import hashlib
import json
import random

SNAP_COUNT = 30
SMALL, USUAL, LARGE = 6, 16, 75
NAMES = "ABCDEFGH"
TOOLS = ("cp -a", "cp -r", "tar", "rsync")


class Draft:
    """The steps so far, and what they have made of the ensemble."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        count = self.pick(1, 3, 3, 3, 3, 5)
        self.voters = list(NAMES[:count])
        self.observers = [NAMES[count]] if count > 1 and self.chance(0.15) else []
        self.layout = {
            "store": ("memory", "disk")[seed % 2],
            "voters": list(self.voters),
            "observers": list(self.observers),
            "log_dir": self.chance(0.3),
            "force_sync": self.chance(0.7),
            "reconfig": count > 1 and self.chance(0.25),
            "autocreate": self.chance(0.9),
            "program": "this",
        }
        self.has_log_dir = self.layout["log_dir"]
        self.up = set()
        self.steps = []
        self.batches = self.copies = 0

    def pick(self, *choices):
        return self.random.choice(choices)

    def chance(self, share):
        return self.random.random() < share

    def shuffled(self, names):
        return self.random.sample(list(names), len(names))

    def add(self, *step):
        self.steps.append(list(step))

    @property
    def members(self):
        return self.voters + self.observers

    @property
    def quorum(self):
        return len(self.voters) // 2 + 1

    def has_quorum(self):
        return len(self.up.intersection(self.voters)) >= self.quorum

    def can_spare(self, names):
        return len(set(self.voters).difference(names)) >= self.quorum

    def some(self):
        """One member, a quorum, or all."""
        return sorted(self.pick([self.pick(*self.members)], self.shuffled(self.voters)[:self.quorum], self.members))

    def write(self, count=USUAL, compared=True):
        self.batches += 1
        self.add("write", self.batches, count, compared)
        return self.batches

    def copy(self, names):
        """Copies of these members, while they run or not. Returns the label of each."""
        tool = self.pick(*TOOLS)
        labels = {name: f"copy-{self.copies + number}" for number, name in enumerate(names, 1)}
        self.copies += len(names)
        is_stopped = self.chance(0.3)
        if is_stopped:
            self.stop(names)
        for name, label in labels.items():
            if is_stopped:
                self.add("copy", name, tool, label)
            else:
                self.batches += 1
                self.add("copy_under_writes", name, tool, label, self.batches)
        if is_stopped:
            self.start(names, "together")
        return labels

    def stop(self, names, how=None):
        self.add(how or self.pick("stop", "stop", "kill"), list(names))
        self.up -= set(names)

    def start(self, names, way=None):
        """Members that are started together race each other, so that way is only for those whose data is alike."""
        way = way or self.pick("in order", "one at a time")
        if way == "together":
            self.add("start", list(names))
            self.up |= set(names)
        else:
            for number, name in enumerate(self.shuffled(names), 1):
                self.add("start", [name])
                self.up.add(name)
                if way == "one at a time" and self.has_quorum() and number < len(names):
                    self.add("ready")
                    if self.chance(0.3):
                        self.write(SMALL)
        if self.has_quorum():
            self.add("ready")

    def while_stopped(self, names, action):
        """Calls `action` for each of these members while it is stopped. The others may be stopped too."""
        stopped = names if self.can_spare(names) and self.chance(0.6) else self.members
        self.stop(stopped)
        for name in names:
            action(name)
        self.start(stopped)

    def in_turn(self, names, action):
        """The same, but one member after the other."""
        for name in self.shuffled(names):
            self.stop([name], "stop")
            action(name)
            self.start([name])

    def either_way(self, names, action):
        self.pick(self.while_stopped, self.in_turn)(names, action)

    def wipe(self, name, is_new_ensemble=False):
        self.add("wipe", name, self.pick("everything", "version-2"))
        if (is_new_ensemble and not self.layout["autocreate"]) or self.chance(0.1):
            self.add("initialize", name)

    def batch_in_new_log(self):
        self.stop(self.members, "stop")
        self.start(self.members, "together")
        return self.write(SMALL)

    def new_names(self, count):
        return [name for name in NAMES if name not in self.members][:count]

    def declare(self, voters, observers=(), standalone=False):
        self.voters, self.observers = list(voters), list(observers)
        self.add("declare", list(voters), list(observers), standalone)


def restart_all(d):
    d.stop(d.members)
    d.start(d.members, d.pick("together", "in order", "one at a time"))


def rolling_restart(d):
    for name in d.shuffled(d.members):
        d.stop([name])
        if d.has_quorum() and d.chance(0.5):
            d.add("ready")
            d.write()
        d.start([name])


def purge(d):
    d.write(LARGE)
    if d.chance(0.5):
        d.add("purge", d.some())
    else:
        d.either_way(d.some(), lambda name: d.add("purge", [name]))


def restore(d):
    way = d.pick("whole", "whole", "version-2", "files", "files over")
    targets = d.pick(d.some(), d.members)
    labels = d.copy(d.pick(targets, [d.pick(*targets)]))
    last_copied = d.batches
    if way == "files over":
        # What the older log covers of a small batch depends on the time of a snapshot.
        d.write(*d.pick((LARGE, True), (SMALL, False)))
    else:
        d.write()
        if d.chance(0.3):
            d.pick(restart_all, purge)(d)
    if len(targets) == len(d.members) and way != "files over":
        d.add("erased", last_copied + 1, d.batches)
    tool = d.pick(*TOOLS)
    d.while_stopped(targets, lambda name: d.add("put_back", name, labels.get(name) or min(labels.values()), tool, way))


def restore_one_and_empty_the_others(d):
    source, target = d.pick(*d.members), d.pick(*d.voters)
    label = d.copy([source])[source]
    first = d.write()
    d.stop(d.members)
    for name in d.members:
        d.wipe(name, is_new_ensemble=True)
    d.add("put_back", target, label, d.pick(*TOOLS), d.pick("whole", "version-2", "files"))
    d.add("erased", first, first)
    d.start(d.members)


def clone(d):
    source, target = d.shuffled(d.members)[:2]
    label = d.copy([source])[source]
    d.while_stopped([target], lambda name: d.add("put_back", name, label, d.pick(*TOOLS), "whole"))


def wipe(d):
    names, last = d.some(), d.batches
    if len(names) == len(d.members):
        d.add("erased", 1, last)
    d.while_stopped(names, lambda name: d.wipe(name, is_new_ensemble=not d.can_spare(names)))


def replace_disks_in_turn(d):
    d.in_turn(d.members, d.wipe)


def wipe_while_one_is_away(d):
    """The last batch is on a bare quorum. One of it loses its disk, and the rest of it comes back late or never."""
    order = d.shuffled(d.voters)
    wiped, away, behind = order[0], order[1:d.quorum], order[d.quorum:]
    is_bare = d.chance(0.7)
    if is_bare:
        d.stop(behind)
        d.add("ready")
    batch = d.write()
    d.stop(sorted(d.up))
    d.wipe(wiped)
    d.start([wiped, *behind, *d.observers], "in order")
    if d.chance(0.4) and d.has_quorum():
        if is_bare and not d.observers:
            d.add("erased", batch, batch)
        d.add("check")
        for name in away:
            d.add("wipe", name, "everything")
    d.start(away)


def delete_by_age(d):
    names, where = d.pick(d.some(), d.members), d.pick("version-2", "everything")
    d.add("age", names)
    d.write(LARGE)
    d.add("await_snapshot", names)
    if d.chance(0.6):
        for name in names:
            d.add("delete_old", name, where)
        d.add("ready")
        d.write()
        restart_all(d)
    else:
        d.either_way(names, lambda name: d.add("delete_old", name, where))


def move_directories(d):
    tool = d.pick("mv", *TOOLS)
    d.either_way(d.some(), lambda name: d.add("move", name, tool))


def split_or_join_directories(d):
    d.has_log_dir = not d.has_log_dir
    d.either_way(d.members, lambda name: d.add("split_or_join", name))


def change_ids(d):
    d.stop(d.members)
    d.add("change_ids", dict(zip(d.members, d.random.sample(range(1, 10), len(d.members)), strict=True)))
    d.start(d.members)


def change_addresses(d):
    d.stop(d.members)
    d.add("change_addresses", d.some())
    d.start(d.members)


def grow_by_restarts(d):
    old, new = d.members, d.new_names(2)
    is_rolling = len(d.voters) > 1 and d.chance(0.6)
    if not is_rolling:
        d.stop(old)
    d.declare(d.voters + new, d.observers)
    if not d.layout["autocreate"]:
        for name in new:
            d.add("initialize", name)
    if not is_rolling:
        d.start(d.members)
        return
    # Nobody is expected to serve while the members disagree about who they are.
    early = d.pick([], new)
    for name in early:
        d.add("start", [name])
    for name in d.shuffled(old):
        d.add("stop", [name])
        d.add("start", [name])
    d.up |= set(early)
    d.add("ready")
    d.start([name for name in new if name not in early])


def shrink_by_restarts(d):
    staying = sorted(d.shuffled(d.voters)[2:])
    observers = d.observers if len(staying) > 1 else []
    is_rolling = len(staying) > 1 and d.chance(0.6)
    d.stop([name for name in d.members if name not in staying + observers] if is_rolling else d.members)
    d.declare(staying, observers, standalone=len(staying) == 1 and d.chance(0.5))
    if is_rolling:
        d.in_turn(d.members, lambda name: None)
    else:
        d.start(d.members)


def reconfig(d):
    joins, leaves = {3: d.pick((1, 0), (2, 0), (1, 1)), 4: d.pick((1, 0), (0, 1)), 5: d.pick((0, 1), (0, 2), (1, 1))}[len(d.voters)]
    for name in d.new_names(joins):
        d.add("join", name)
        d.voters.append(name)
        d.up.add(name)
        d.add("ready")
    for name in d.shuffled(d.voters)[:leaves]:
        d.add("leave", name)
        d.voters.remove(name)
        d.up.remove(name)
        d.add("ready")


def standalone_and_back(d):
    voters, observers, alone = d.voters, d.observers, d.pick(*d.voters)
    others = [name for name in d.members if name != alone]
    d.stop(d.members)
    d.add("set_aside", others)
    d.declare([alone], standalone=True)
    d.start([alone])
    d.write()
    d.stop([alone])
    d.declare(voters, observers)
    treatment = d.pick("keep", "wipe", "clone")
    if treatment == "clone":
        d.copies += 1
        d.add("copy", alone, d.pick(*TOOLS), f"copy-{d.copies}")
    for name in others:
        if treatment == "wipe":
            d.wipe(name, is_new_ensemble=True)
        elif treatment == "clone":
            d.add("put_back", name, f"copy-{d.copies}", d.pick(*TOOLS), d.pick("whole", "version-2"))
    d.start(d.members)


def delete_last_log(d):
    batch, names = d.batch_in_new_log(), d.some()
    if len(names) == len(d.members):
        d.add("erased", batch, batch)
    d.while_stopped(names, lambda name: d.add("delete_last_log", name))


def delete_epoch_files(d):
    files = d.pick(["currentEpoch"], ["acceptedEpoch"], ["acceptedEpoch", "currentEpoch"])
    d.while_stopped(d.some(), lambda name: d.add("delete_epochs", name, files))


def edit_epoch_files(d):
    d.stop(d.members)
    d.add("raise_epochs", d.members, d.pick(0, 1, 100))
    d.start(d.members)


def clean_a_corrupt_member(d):
    """The remedy of ZooKeeper's guide for administrators."""
    name, batch = d.pick(*d.members), d.batch_in_new_log()
    d.stop([name])
    d.add("rot", name, batch)
    d.add("wipe", name, "version-2")
    d.add("ready")
    d.write()
    d.start([name])


def bit_rot(d):
    batch = d.batch_in_new_log()
    d.while_stopped(d.some(), lambda name: d.add("rot", name, batch))


def lose_a_log_between_others(d):
    batch = d.batch_in_new_log()
    d.batch_in_new_log()
    d.while_stopped(d.some(), lambda name: d.add("lose_log", name, batch))


def power_cut(d):
    batch, shape = d.batch_in_new_log(), d.pick("hole", "end")
    d.stop(d.members, "kill")
    for name in d.members:
        d.add("unwrite", name, batch, shape)
    d.add("erased", batch, batch, 1)
    d.start(d.members)


def boot_without_the_log_disk(d):
    """Somebody notices it and mounts the disk, or it is gone."""
    names = d.pick(d.some(), d.members)
    d.stop(d.members)
    for name in names:
        d.add("unmount_log", name)
    d.start(d.members, "in order")
    if d.chance(0.5):
        d.stop(names)
        for name in names:
            d.add("mount_log", name)
        d.start(names, "in order")


def use_program(d, names, program):
    d.either_way(names, lambda name: d.add("use_program", name, program))


def change_program_and_back(d):
    names = d.some()
    use_program(d, names, d.pick("zookeeper", "released"))
    d.write(d.pick(USUAL, LARGE))
    d.add("check")
    others = [name for name in d.members if name not in names]
    if others and d.chance(0.5):
        d.in_turn([d.pick(*others)], d.wipe)
    use_program(d, names, "this")


def migrate(d):
    use_program(d, d.members, "this")


def weights(d):
    """How often each procedure is drawn for the ensemble as it is."""
    count, is_dynamic = len(d.voters), d.layout["reconfig"]
    return {
        restart_all: 3, rolling_restart: 2, purge: 3, restore: 10, wipe: 4, delete_by_age: 4, move_directories: 3,
        split_or_join_directories: 2, change_addresses: 1, delete_last_log: 2, bit_rot: 2, lose_a_log_between_others: 1,
        change_program_and_back: 1,
        power_cut: 6 * (not d.layout["force_sync"]),
        reconfig: 16 * is_dynamic,
        grow_by_restarts: (8 if count == 1 else 3) * (count < 5 and not is_dynamic),
        shrink_by_restarts: count * (count > 1 and not is_dynamic),
        standalone_and_back: 3 * (count > 1 and not is_dynamic),
    } | ({} if count == 1 else {
        restore_one_and_empty_the_others: 4, clone: 3, replace_disks_in_turn: 1, wipe_while_one_is_away: 4, change_ids: 2,
        delete_epoch_files: 2, edit_epoch_files: 1, clean_a_corrupt_member: 1,
    })


def perform(d, procedure):
    d.add("procedure", procedure.__name__)
    d.add("call_the_leader", d.pick(*d.voters))
    procedure(d)
    # The check waits as well, and unlike `ready` it ends a wait.
    if d.steps[-1] == ["ready"]:
        d.steps.pop()
    d.add("check")
    d.write()


def draw(seed):
    d = Draft(seed)
    if d.chance(0.04):
        d.layout["program"] = d.pick("zookeeper", "released")
    d.add("procedure", "first_start")
    if not d.layout["autocreate"]:
        for name in d.members:
            d.add("initialize", name)
    d.start(d.members, "together")
    d.write(LARGE)
    if d.layout["program"] != "this":
        perform(d, migrate)
    for _ in range(d.random.randint(3, 6)):
        choices = weights(d)
        perform(d, d.random.choices(list(choices), list(choices.values()))[0])
    # It comes last, since what it leaves depends on the time of a snapshot.
    if d.has_log_dir and d.chance(0.3):
        perform(d, boot_without_the_log_disk)
    d.add("check", "whole trees")
    return {"seed": seed, "layout": d.layout, "steps": d.steps}


def programs(sequence):
    return {sequence["layout"]["program"], *(step[2] for step in sequence["steps"] if step[0] == "use_program")}


def fingerprint(sequence):
    return hashlib.sha1(json.dumps(sequence, sort_keys=True).encode()).hexdigest()[:12]


def step_text(number, step):
    words = (",".join(word) if isinstance(word, list) else str(word) for word in step)
    return f"{number:4} {'' if step[0] == 'procedure' else '  '}{' '.join(words)}"
