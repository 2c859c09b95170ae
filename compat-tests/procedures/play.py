"""Plays a sequence on one kind of server. Each method of Player is a step."""
import contextlib
import signal
import time

from testkit import cluster, servers, sync, wait_for, zk
from testkit.script_helpers import reconfig

from . import directories, machines, sequences, writes
from .checks import Watcher
from .loss_rule import LossRule


class Player:
    def __init__(self, sequence, folder, programs, log):
        has_java = not programs or "zookeeper" in sequences.programs(sequence)
        self.fleet = machines.Fleet(folder, sequence["layout"], programs, machines.JAVA_LIMITS if has_java else {})
        self.watcher = Watcher(self.fleet, log)
        self.folder, self.log = folder, log
        self.step, self.procedure_name = 0, None
        self.copies = {}
        self.rule = LossRule(self.watcher, is_enforced=bool(programs))

    def named(self, names):
        return [self.fleet[name] for name in names]

    def harmed(self, name):
        self.fleet[name].is_intact = False
        self.rule.note_harm(self.fleet[name])
        return self.fleet[name]

    def procedure(self, name):
        self.procedure_name = name

    def erased(self, first, last, spared=0):
        """Only tells the verdict that the procedure takes these batches from all members, but for so many writes of each."""

    def call_the_leader(self, name):
        """The leader and this member swap their names."""
        named = self.fleet.machines
        if leader := next((other for other in self.fleet.voters if named[other].mode() == "leader"), None):
            named[name], named[leader] = named[leader], named[name]
        self.log(", ".join(f"{other} is {machine}" for other, machine in sorted(named.items())))

    def start(self, names):
        self.rule.note_start(self.named(names))
        self.fleet.start(self.named(names))

    def stop(self, names):
        self.fleet.stop(self.named(names), signal.SIGTERM)

    def kill(self, names):
        self.fleet.stop(self.named(names))

    def ready(self):
        self.watcher.ready(self.step, self.procedure_name)

    def check(self, whole_trees=None):
        self.watcher.check(self.step, self.procedure_name, bool(whole_trees))
        # The last check follows no procedure. It can only add corrupt values that an operator has accepted, which discard no txn.
        if not whole_trees:
            self.rule.check()

    def acknowledge(self, paths):
        self.watcher.acknowledged |= paths
        for machine in self.watcher.serving:
            machine.holds |= paths

    def write(self, batch, count, _is_compared):
        if not self.watcher.serving:
            self.log("nobody serves, so the batch is left out")
            return
        self.rule.hold_lock()
        paths = set()
        try:
            self.rule.note_write(writes.write(self.watcher.serving, batch, count, paths))
            directories.await_write(self.watcher.serving, writes.path(batch, count - 1))
        except AssertionError as error:
            self.watcher.fault("writes fail", str(error))
        self.acknowledge(paths)

    def copy(self, name, tool, label):
        directories.copy(self.fleet[name], tool, self.folder / label)
        self.copies[label] = set(self.fleet[name].holds)

    def copy_under_writes(self, name, tool, label, batch):
        paths = set()
        with writes.meanwhile(self.fleet[name], batch, paths):
            self.copy(name, tool, label)
        self.acknowledge(paths)
        self.copies[label] |= paths

    def put_back(self, name, label, tool, way):
        machine = self.harmed(name)
        directories.put_back(machine, self.folder / label, tool, way)
        machine.holds = self.copies[label] | (machine.holds if way == "files over" else set())

    def wipe(self, name, what):
        machine = self.harmed(name)
        directories.wipe(machine, what)
        machine.holds, machine.damaged_batch = set(), None

    def initialize(self, name):
        (self.fleet[name].data_dir / "initialize").touch()
        self.rule.is_loss_hidden = True

    def purge(self, names):
        for machine in self.named(names):
            directories.purge(machine)

    def age(self, names):
        for machine in self.named(names):
            directories.age(machine)

    def await_snapshot(self, names):
        """A job that deletes by age counts on a snapshot that is younger."""
        with contextlib.suppress(AssertionError):
            wait_for(lambda: all(map(directories.has_young_snapshot, self.named(names))), "a snapshot", writes.SECONDS / 2)

    def delete_old(self, name, where):
        if directories.has_young_snapshot(self.fleet[name]):
            directories.delete_old(self.harmed(name), where)
        else:
            self.log("it has no young snapshot, so nothing is deleted")

    def move(self, name, tool):
        # The files of a killed member cannot be told from those of a running one, so their copy has no vote.
        is_copy = tool != "mv" and self.fleet[name].process.returncode == -signal.SIGKILL
        directories.move(self.harmed(name) if is_copy else self.fleet[name], tool)

    def split_or_join(self, name):
        directories.split_or_join(self.fleet[name])
        self.fleet.has_log_dir = "log" in self.fleet[name].directories

    def unmount_log(self, name):
        machine = self.harmed(name)
        machine.log_dir.rename(machine.folder / "unmounted")
        machine.log_dir.mkdir()
        machine.is_unmounted = True

    def mount_log(self, name):
        machine = self.fleet[name]
        machine.log_dir.rename(machine.folder / "below-the-mount")
        (machine.folder / "unmounted").rename(machine.log_dir)
        machine.is_unmounted = False

    def delete_epochs(self, name, files):
        for file in files:
            (self.harmed(name).data_dir / "version-2" / file).unlink(missing_ok=True)

    def raise_epochs(self, names, margin):
        directories.raise_epochs(self.named(names), margin)

    def delete_last_log(self, name):
        for path in directories.logs(self.harmed(name))[-1:]:
            path.unlink()
            self.fleet[name].deleted_log = path.name

    def rot(self, name, batch):
        if found := directories.find_write(self.harmed(name), batch):
            directories.rot(*found)
            self.fleet[name].damaged_batch = batch

    def lose_log(self, name, batch):
        found = directories.find_write(self.harmed(name), batch)
        if found and found[0] in directories.logs(self.fleet[name])[1:-1]:
            found[0].unlink()
            self.fleet[name].damaged_batch = batch

    def unwrite(self, name, batch, shape):
        if found := directories.find_write(self.harmed(name), batch):
            directories.unwrite(*found, shape)

    def change_ids(self, ids):
        for name, sid in ids.items():
            self.fleet[name].sid = sid
            self.fleet[name].write_id()
        self.fleet.rewrite_configs()

    def change_addresses(self, names):
        for machine in self.named(names):
            machine.ports = (servers.free_port(), servers.free_port())
            machine.port = machine.settings["clientPort"] = servers.free_port()
        self.fleet.rewrite_configs()

    def set_aside(self, names):
        self.fleet.aside = set(names)

    def declare(self, voters, observers, is_standalone):
        self.fleet.declare(voters, observers, is_standalone)

    def join(self, name):
        """A new member starts as an observer that only its own file names, and `reconfig` makes it a voter."""
        machine = self.fleet.build(name)
        self.fleet.observers.append(name)
        self.fleet.start([machine])
        self.reconfigure(machine, joining=f"server.{machine.sid}={machine.line('participant')}")
        self.fleet.observers.remove(name)
        self.fleet.voters.append(name)

    def leave(self, name):
        machine = self.fleet[name]
        self.reconfigure(machine, leaving=str(machine.sid))
        self.stop([name])
        self.fleet.voters.remove(name)
        del self.fleet.machines[name]

    def reconfigure(self, machine, **change):
        """Asks until each other member shows the change, since an answer may be lost with the leader."""
        def shows_change(member):
            with contextlib.suppress(*writes.LOST_CONNECTION, zk.Refused), writes.connect(member) as client:
                sync(client)
                if (f"server.{machine.sid}=" in client.get_data(reconfig.CONFIG)[0].decode()) == ("joining" in change):
                    return True
                if "leaving" in change or machine.mode():
                    reconfig.reconfig(client, **change)
            return False
        others = [member for member in self.fleet.up if member is not machine]
        wait_for(lambda: all(map(shows_change, others)), f"the reconfiguration {change}", cluster.SECONDS / 2)

    def use_program(self, name, program):
        machine = self.fleet[name]
        if program == "zookeeper" and machine.kind == "paddock" and self.fleet.layout["store"] == "disk":
            cluster.succeed(machine, "snapshot", "take", "--config", machine.config_path)
            machine.remove_store()
        self.fleet.use_program(machine, program)


def play(sequence, folder, programs, last_step=None):
    """Plays up to `last_step`. Returns the records of the looks and the faults. Without `programs` all members run ZooKeeper."""
    folder.mkdir(parents=True)
    began = time.monotonic()
    with open(folder / "steps.log", "w", buffering=1) as file:
        def log(text, indent=" " * 9):
            print(f"{time.strftime('%T', time.gmtime())} {time.monotonic() - began:6.2f} {indent}{text}", file=file)
        log(sequence["layout"], "")
        player = Player(sequence, folder, programs, log)
        try:
            for player.step, step in enumerate(sequence["steps"][:last_step and last_step + 1]):
                log(sequences.step_text(player.step, step), "")
                getattr(player, step[0])(*step[1:])
        except (AssertionError, servers.ServerError) as error:
            player.watcher.fault("a step fails", f"step {player.step} of {player.procedure_name}: {error}")
        finally:
            servers.kill_all()
            player.rule.stop_client()
    return {"records": player.watcher.records, "faults": player.watcher.faults}
