"""Three members under the load of the stage chaos, whose history is checked: rounds of disk faults, and changes of program or store."""
import collections
import contextlib
import datetime
import os
import random
import re
import shutil
import signal
import subprocess
import time

import pytest
from testkit import cluster as c
from testkit import disks, languages, released, servers, stage, zk
from testkit.chaos import BOUND_SECONDS, TYPES, Round
from testkit.cluster import Cluster

# A purge at each start, and snapshots within a round.
SETTINGS = {"snapCount": "600", "autopurge.purgeInterval": "1", "paddock.historyAge": "0", **TYPES}
LOAD = ("-families", "16", "-sessions", "4", "-lost", "0", "-visitors", "1", "-pause", "30ms", "-timeout", "6s")
# Of the load, before a round goes on.
TXNS = 15
# Enough for the damaged member and the one that lags to elect a leader, if they do.
ELECTION_SECONDS = 0.6
DUMPS_MAX = 5
# Exit codes of a server that has met a failure of its disk.
DISK_FAILURES = (1, 3)
# Of one member within a round.
RESTARTS_MAX = 3
STORES = ("memory", "disk")
ROUNDS_PER_ENSEMBLE = 10
MIXED_ROUNDS = int(os.environ.get("MIXED_ROUNDS", "50"))
ROUNDS = {"paddock": int(os.environ.get("REPAIR_ROUNDS", "300")), "java": MIXED_ROUNDS, "released": MIXED_ROUNDS}


class Load(Round):
    """Only the clients of the Go tool, which take little CPU time."""

    def __init__(self, cluster, folder, seed):
        (tool,), environment = languages.go(stage.TESTS / "chaos/tool", "chaos")
        super().__init__(cluster, {"tool": (tool, environment), "kazoo": None}, folder, seed)
        self.java = [server.address for server in cluster.all if server.kind == "java"]
        # The longest pause of each server that had one.
        self.slept = collections.Counter()

    def begin(self):
        addresses = ",".join(server.address for server in self.server.all)
        command = [self.tool, "load", "-servers", addresses, "-history", self.history, "-root", self.root, "-seed", str(self.seed), *LOAD]
        self.load = servers.launch(command, self.folder, self.folder / "load.log", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.load.stdout.readline(), f"the load did not begin; see {self.folder / 'load.log'}"

    @property
    def check_flags(self):
        slept = {address: seconds for address, seconds in self.slept.items() if address in self.java}
        return ("-ensemble", f"{BOUND_SECONDS}s", "-java", ",".join(self.java), "-slept", ",".join(slept),
                "-asleep", f"{max(slept.values(), default=0):.3f}s")

    @contextlib.contextmanager
    def paused(self):
        self.load.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.load.send_signal(signal.SIGCONT)


class Loaded(Cluster):
    """`run` starts members and load, plays a script, and checks the history. A member that ends by itself is started again."""

    def __init__(self, folder, store, seed, kinds=("paddock",) * 3):
        super().__init__(folder, store, kinds, SETTINGS)
        self.folder, self.seed, self.dice = folder, seed, random.Random(seed)
        self.down, self.written, self.counts, self.restarts = set(), {}, collections.Counter(), collections.Counter()
        self.load = Load(self, folder / "load", seed)

    def run(self, script):
        """Returns the counts of operations, faults and restarts."""
        with self:
            self.written |= c.create(self.started()[0], c.values("cold", 200))
            self.load.begin()
            try:
                script(self)
                self.load.end("load", self.load.load)
            finally:
                self.load.load.kill()
                self.load.load.wait()
            summary = self.load.check()
        assert summary["acknowledged"], summary
        return self.counts + collections.Counter({name: summary[name] for name in ("operations", "acknowledged")})

    def note(self, text):
        with open(self.folder / "steps.log", "a") as log:
            log.write(f"{datetime.datetime.now(datetime.UTC):%T.%f} {text}\n")

    def take_down(self, server, how):
        self.note(f"{how} {server.sid}")
        self.down.add(server)
        server.kill() if how == "kill" else server.stop()

    def bring_up(self, server):
        self.note(f"start {server.sid}")
        self.down.discard(server)
        server.launch()

    def supervise(self):
        for server in self.all:
            if server not in self.down and not server.running():
                self.note(f"member {server.sid} has ended with {server.process.returncode}")
                assert server.process.returncode in DISK_FAILURES and "panicked" not in server.log_text(), server.log_tail()
                self.counts["restarts by the supervisor"] += 1
                self.restarts[server] += 1
                assert self.restarts[server] <= RESTARTS_MAX, f"member {server.sid} ends again and again"
                server.launch()

    def wait(self, question, what):
        def answer():
            self.supervise()
            with contextlib.suppress(OSError, zk.Closed):
                return question()
        try:
            return c.wait_for(answer, what, c.SECONDS)
        except AssertionError as error:
            raise AssertionError("\n".join([str(error), *(server.log_tail(8) for server in self.all)])) from None

    def go_on(self, *members):
        """These members serve, and apply txns of the load."""
        def zxids():
            found = [re.search(r"Zxid: (\w+)", servers.four_letter(server, "srvr", 1)) for server in members]
            return all(found) and [int(match[1], 16) for match in found]
        what = f"the service of {[server.sid for server in members]}"
        first = max(self.wait(zxids, what))
        self.wait(lambda: min(zxids() or [0]) >= first + TXNS, f"progress in {what}")

    def write(self, server):
        """A write that is known to be acknowledged at this point of a script."""
        def attempt():
            with self.client(server.sid) as client:
                return client.create("/step-", b"acknowledged", flags=zk.SEQUENTIAL)
        self.written[self.wait(attempt, f"a write through member {server.sid}")] = b"acknowledged"

    def trees(self):
        with contextlib.ExitStack() as stack, contextlib.suppress(zk.Refused):
            clients = [stack.enter_context(self.client(sid)) for sid in self.servers]
            for client in clients:
                c.sync(client)
            # Java members write the list of members in their own way.
            return [{path: entry for path, entry in zk.dump(client).items() if path != "/zookeeper/config"} for client in clients]

    def expect_equal_trees(self):
        """Writes in flight and sessions that expire change the tree also while the load is paused, so a difference must last."""
        self.wait(lambda: all(server.serves(1) for server in self.all), "the service of all members")
        with self.load.paused():
            for _ in range(DUMPS_MAX):
                first, *others = self.wait(self.trees, "the trees")
                if not (lines := [line for tree in others for line in zk.differences(first, tree)]):
                    break
        assert not lines, "the trees differ:\n" + "\n".join(lines)
        lost = [path for path, data in self.written.items() if path not in first or first[path].data != data]
        assert not lost, f"acknowledged writes are lost: {lost}"

    def roll(self, change):
        """Takes each member down in turn, the leader last, and starts it after `change`."""
        for server in reversed(self.leader_first(self.all)):
            self.take_down(server, self.dice.choice(["stop", "kill"]))
            change(server)
            self.bring_up(server)
            self.go_on(*self.all)
            self.write(server)
        self.expect_equal_trees()

    def fault_round(self, victims):
        """One of `victims` loses writes that only one other member has too. That one is often down when the other two meet."""
        dice, victim = self.dice, self.dice.choice(victims)
        behind, holder = dice.sample([server for server in self.all if server is not victim], 2)
        fault = dice.choice([fault for fault in FAULTS if fault is not damage_table or victim.settings["paddock.store"] == "disk"])
        lag, end = dice.choice(["stop", "kill", "pause"]), dice.choice(["stop", "kill"])
        is_running, is_holder_down = fault is not copy_short and dice.random() < 0.4, dice.random() < 0.6
        # The files differ from run to run, and must not change the draws of later rounds.
        place = random.Random(dice.random())
        self.note(f"round: {fault.__name__} of {victim.sid}, {'running' if is_running else 'stopped'}; modes {self.modes()}")
        self.restarts.clear()
        began = time.monotonic()
        if lag == "pause":
            self.note(f"pause {behind.sid}")
            behind.process.send_signal(signal.SIGSTOP)
        else:
            self.take_down(behind, lag)
        self.write(victim)
        self.go_on(victim, holder)
        if not is_running:
            self.take_down(victim, end)
        undo = self.befall(fault, victim, place)
        if is_running:
            time.sleep(place.uniform(0, 0.3))
            self.take_down(victim, end)
        if is_holder_down:
            self.take_down(holder, "kill")
        self.bring_up(victim)
        if lag == "pause":
            behind.process.send_signal(signal.SIGCONT)
            self.load.slept[behind.address] = max(self.load.slept[behind.address], time.monotonic() - began)
        else:
            self.bring_up(behind)
        if is_holder_down:
            time.sleep(ELECTION_SECONDS * (3 if behind.kind == "java" else 1))
            self.bring_up(holder)
        self.expect_equal_trees()
        if undo and undo():
            self.counts["damaged tables that nothing read"] += 1
        self.counts["rounds"] += 1

    def befall(self, fault, victim, place):
        """A member may not have the file yet, or may just have removed it: then it is wiped."""
        try:
            undo = fault(victim, place, self.note)
        except (FileNotFoundError, IndexError):
            fault, undo = wipe, wipe(victim, place, self.note)
        self.counts[fault.__name__] += 1
        return undo


def wipe(server, _, note):
    note(f"wipe {server.sid}")
    disks.wipe(server)


def cut_log(server, dice, note):
    log = disks.newest_log(server)
    size = dice.choice([None, dice.randrange(disks.used(log)), max(0, disks.used(log) - dice.randrange(1, 2000))])
    note(f"cut {log} from {disks.used(log)} bytes to {size}")
    log.unlink() if size is None else os.truncate(log, size)


def copy_short(server, dice, note):
    note(f"move {server.sid}")
    disks.move(server)
    cut_log(server, dice, note)


def flip(path, dice, note):
    offset, bit = dice.choice(range(disks.used(path))), dice.randrange(8)
    note(f"flip bit {bit} of byte {offset} of {disks.used(path)} in {path}")
    disks.flip(path, offset, bit)
    return offset, bit


def damage_log(server, dice, note):
    flip(disks.newest_log(server), dice, note)


def damage_snapshot(server, dice, note):
    flip(disks.files(server, "snapshot")[-1], dice, note)


def damage_epoch(server, dice, note):
    flip(server.data_dir / "version-2" / dice.choice(["currentEpoch", "acceptedEpoch"]), dice, note)


def damage_table(server, dice, note):
    """Returns what takes the damage back if it is still there. In a block of old values it would be a second fault of a later round."""
    table = dice.choice(sorted(server.store_dir.glob("*/*.sst")))
    offset, bit = flip(table, dice, note)
    damaged = table.read_bytes()

    def undo():
        with contextlib.suppress(FileNotFoundError):
            if table.read_bytes() == damaged:
                disks.flip(table, offset, bit)
                return True
        return False
    return undo


FAULTS = (wipe, wipe, cut_log, copy_short, damage_log, damage_snapshot, damage_epoch, damage_table, damage_table)


def fault_rounds(folder, store, count, seed, others=0, other=None):
    """`others` members are Java servers if `other` is "java", else they run that program. Faults befall only the rest."""
    foreign = random.Random(f"members {seed}").sample(range(3), others)
    cluster = Loaded(folder, store, seed, ["java" if number in foreign and other == "java" else "paddock" for number in range(3)])
    for number in foreign:
        cluster.all[number].program = other

    def script(_):
        for _ in range(count):
            cluster.fault_round([server for number, server in enumerate(cluster.all) if number not in foreign])
    return cluster.run(script)


@pytest.mark.parametrize(("store", "seed"), [("memory", 1), pytest.param("disk", 2, marks=pytest.mark.slow)])
def test_disk_faults_under_load_lose_no_write(tmp_path, store, seed):
    fault_rounds(tmp_path, store, 4, seed)


@pytest.mark.long
@pytest.mark.parametrize(("peer", "done"), [(peer, done) for peer in ROUNDS for done in range(0, ROUNDS[peer], ROUNDS_PER_ENSEMBLE)])
def test_many_disk_faults_under_load_lose_no_write(tmp_path, seed, peer, done):
    """The same SEED and test ID draw the same faults again. steps.log records them."""
    seed += done // ROUNDS_PER_ENSEMBLE
    others = 0 if peer == "paddock" else 1 + (seed + seed // 2) % 2
    other = released.program() if peer == "released" else peer
    print(dict(fault_rounds(tmp_path, STORES[seed % 2], min(ROUNDS_PER_ENSEMBLE, ROUNDS[peer] - done), seed, others, other)))


@pytest.mark.long
@pytest.mark.parametrize("store", STORES)
def test_the_release_runs_on_repaired_files(tmp_path, store, seed):
    """In between each member repairs itself, so the released program gets files that a repair has left."""
    cluster = Loaded(tmp_path, store, seed)
    for server in cluster.all:
        server.program = released.program()

    def script(_):
        cluster.roll(lambda server: setattr(server, "program", c.program(store)))
        for server in cluster.all:
            cluster.fault_round([server])
        cluster.roll(lambda server: setattr(server, "program", released.program()))
    cluster.run(script)


def test_a_change_of_stores_is_not_taken_for_corruption(tmp_path):
    """On the way the cache changes, the log is purged, and the store moves. None of that may pass for damage."""
    def purge_and_move(server):
        c.succeed(server, "purge", "--config", server.config_path, "-n", "3")
        server.settings.update({"paddock.storeDir": shutil.move(server.store_dir, server.folder / "store"), "paddock.storeCache": "16MiB"})

    def back(server):
        c.succeed(server, "snapshot", "take", "--config", server.config_path)
        c.use_store(server, "memory")
        server.settings["paddock.storeDir"] = None

    def script(cluster):
        for change in (lambda server: c.use_store(server, "disk"), purge_and_move, back):
            cluster.roll(change)
        for server in cluster.all:
            assert "digest mismatch" not in server.log_text() and not (server.data_dir / "paddock.repairs").exists(), server.log_path
    stage.disk_store_binary()
    assert not Loaded(tmp_path, "memory", seed=1).run(script)["restarts by the supervisor"]
