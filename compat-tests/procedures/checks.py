"""Watches the members until all serve or it is clear that some will not, and records what they have."""
import collections
import shutil
import time

from testkit import stage, zk

from . import directories, machines, waits, writes

POLL_SECONDS = 0.05
# After this time a member that gives no true reason counts as one that stays down; sooner if it was down at the last look too.
PATIENCE_SECONDS, AGAIN_SECONDS = 20, 6
# A true reason must last this long. Before a command it outlasts the waits that end by themselves, which go by initLimit.
GO_ON_SECONDS = 0.5
GIVE_UP_SECONDS = 1.75 * machines.INIT_LIMIT * machines.TICK_MS / 1000
# ZooKeeper's learner says this at each attempt to join a leader that it will never follow.
HOPELESS, HOPELESS_ATTEMPTS = "is less than accepted epoch", 5
ORDERLY_CODES = (1, 2, 3)

# The leader is the first of `serving`. `out` has what each other member says.
View = collections.namedtuple("View", "serving out waits")


class Watcher:
    """Keeps a record for each look, and the faults that need no control to be faults."""

    def __init__(self, fleet, log):
        self.fleet, self.log = fleet, log
        self.records, self.faults = [], []
        self.acknowledged = set()
        # Writes that a member has waited for, and so must be there when the awaited members are back.
        self.promised = set()
        self.serving = []
        self.was_stuck = False

    def fault(self, kind, text):
        self.log(f"FAULT {kind}: {text}")
        self.faults.append({"kind": kind, "text": text})

    def served(self, serving):
        return writes.present(writes.read(serving[0], is_whole=False)) if serving else None

    def true_waits(self, serving, lines):
        """The waits that explain why these members are out; none if they do not."""
        needs_tree = any(waits.OTHER_HISTORY in waits.claims(line)[0] for line in lines.values())
        try:
            served = self.served(serving) if needs_tree else (set() if serving else None)
        except writes.LOST_CONNECTION:
            return []
        found = {machine: waits.allowed(self.fleet, machine, line, served) for machine, line in lines.items()}
        # Without a leader the members that have a vote are out too, and have nothing to say.
        must_explain = [machine for machine, line in lines.items() if serving or not machine.running() or waits.claims(line)[1]]
        return [wait for wait in found.values() if wait] if all(found[machine] for machine in must_explain) else []

    def is_hopeless(self, serving, out):
        def never_joins(machine):
            return not machine.running() or (machine.kind == "java" and machine.log_since_start().count(HOPELESS) >= HOPELESS_ATTEMPTS)
        return all(map(never_joins, out)) if serving else not self.fleet.can_elect()

    def watch(self, lasting):
        """The members' state, once all serve, a true reason has lasted, or patience is over."""
        changed = time.monotonic()
        deadline = changed + (AGAIN_SECONDS if self.was_stuck else PATIENCE_SECONDS)
        before = None
        while True:
            modes = {machine: machine.mode() for machine in self.fleet.up}
            has_leader = sum(mode in ("leader", "standalone") for mode in modes.values()) == 1
            serving = [machine for machine, mode in modes.items() if mode and has_leader]
            serving.sort(key=lambda machine: modes[machine] != "leader")
            lines = {machine: waits.said(machine) for machine in modes if machine not in serving}
            if not lines:
                return View(serving, {}, [])
            # A line may count down to the end of its wait.
            state = {machine: (machine.running(), waits.claims(line)) for machine, line in lines.items()}
            if state != before:
                before, changed = state, time.monotonic()
            is_over = time.monotonic() > deadline or self.is_hopeless(serving, lines)
            if is_over or time.monotonic() > changed + lasting:
                found = self.true_waits(serving, lines)
                if found or is_over:
                    return View(serving, lines, found)
                time.sleep(GO_ON_SECONDS)
            time.sleep(POLL_SECONDS)

    def note(self, record, view):
        self.serving, self.was_stuck = view.serving, bool(view.out and not view.waits)
        for machine, line in view.out.items():
            self.log(f"{machine} does not serve: {line}")
        record["serving"], record["up"] = len(view.serving), len(self.fleet.up)
        record["stuck"] = self.was_stuck and "; ".join(f"{machine}: {line or 'no reason'}" for machine, line in view.out.items())
        record["others_stuck"] = self.was_stuck and all(machine.program_name != "this" for machine in view.out)
        for machine in view.out:
            if machine.program_name == "this" and not machine.running() and machine.process.returncode not in ORDERLY_CODES:
                self.fault("crash", f"{machine}: {view.out[machine]}")

    def new_record(self, step, procedure):
        self.records.append({"step": step, "procedure": procedure, "waits": [], "lacks": {}, "has": None, "given_up_from": None})
        return self.records[-1]

    def ready(self, step, procedure):
        """Waits as a tool does between two starts. An allowed wait is counted and left alone."""
        record, view = self.new_record(step, procedure), self.watch(GO_ON_SECONDS)
        self.note(record, view)
        record["waits"] = sorted({f"{wait.kind}, left to the next steps" for wait in view.waits})
        for wait in view.waits:
            if wait.kind == waits.ABSENT and not view.serving and all(machine.is_intact for machine in wait.awaited):
                self.promised |= set.intersection(*(machine.holds for machine in wait.awaited))
            elif wait.kind == waits.UNMOUNTED:
                self.promised |= wait.machine.holds

    def end_waits(self, record):
        commanded = []
        while (view := self.watch(GIVE_UP_SECONDS)).waits:
            wait = next((wait for wait in view.waits if wait.machine not in commanded), None)
            if wait is None:
                return view._replace(waits=[])
            if commanded and wait.kind != waits.OTHER_HISTORY:
                self.fault("more than one command", f"{wait.machine} waits after the command on {commanded[-1]}: {wait.line}")
            self.log(f"{wait.machine} waits ({wait.kind}) and gets its command: {wait.line}")
            record["waits"].append(f"{wait.kind}, ended by the command")
            if wait.kind == waits.DAMAGE:
                record["given_up_from"] = wait.machine.damaged_batch
            elif wait.kind == waits.UNMOUNTED and all(voter.is_unmounted for voter in self.fleet.voting):
                record["given_up_from"] = 1
            self.promised.clear()
            commanded.append(wait.machine)
            for text in waits.end(self.fleet, wait):
                self.fault("wrong command", text)
        return view

    def check(self, step, procedure, is_whole):
        """Ends allowed waits by their command, and reads each serving member."""
        record = self.new_record(step, procedure)
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            view = self.end_waits(record)
            try:
                trees = {machine: writes.read(machine, is_whole) for machine in view.serving}
                break
            except writes.LOST_CONNECTION as error:
                # A busy machine may cause an election.
                stage.report_retry(f"a read after step {step} of {procedure} failed: {error}")
                if time.monotonic() > deadline:
                    view, trees = View([], dict.fromkeys(self.fleet.up, f"a read fails: {error}"), []), {}
                    break
        self.note(record, view)
        if view.out and record["waits"]:
            self.fault("the command does not end the wait", record["stuck"])
        differing = self.compare(record, trees) if trees else []
        self.promised.clear()
        if view.out or differing:
            self.rescue(step, view, [*view.out, *differing])
        for machine in self.fleet.up:
            machine.is_intact, machine.damaged_batch, machine.is_unmounted = True, None, False
            machine.deleted_log = None

    def compare(self, record, trees):
        """Returns the members whose tree is not the leader's."""
        (first, tree), *others = trees.items()
        differing = []
        for machine, other in others:
            if lines := zk.differences(tree, other, limit=3):
                self.fault("trees differ", f"{first} and {machine}: {'; '.join(lines)}")
                differing.append(machine)
        for machine, other in trees.items():
            machine.holds = writes.present(other)
        # Where trees differ, the leader's is the one that stays.
        record["has"], record["lacks"] = writes.by_batch(first.holds), writes.by_batch(self.acknowledged - first.holds)
        self.log(f"{len(trees)} serve; lacking writes by batch: {record['lacks']}")
        if broken := (self.promised & self.acknowledged) - first.holds:
            self.fault("a wait saved nothing", f"the awaited members are back, but these batches lack writes: {writes.by_batch(broken)}")
        return differing

    def rescue(self, step, view, out):
        """Empties these members, or all if the rest is no quorum, so that the next procedures are played too."""
        fleet = self.fleet
        is_afresh = sum(machine in fleet.voting and machine not in out for machine in view.serving) <= len(fleet.voters) // 2
        out = fleet.up if is_afresh else out
        self.records[-1]["was_emptied"] = True
        self.log(f"the rig empties {', '.join(map(str, out))}; their files are in stuck-at-{step}")
        fleet.stop(out)
        for machine in fleet.machines.values() if is_afresh else out:
            for directory in machine.directories.values():
                shutil.copytree(directory, machine.folder / f"stuck-at-{step}" / directory.name)
            directories.wipe(machine, "everything")
            machine.holds = set()
            if is_afresh:
                (machine.data_dir / "initialize").touch()
        if is_afresh:
            self.acknowledged.clear()
        fleet.start(out)
        self.was_stuck = False
        view = self.watch(PATIENCE_SECONDS)
        self.serving, self.was_stuck = view.serving, bool(view.out)
