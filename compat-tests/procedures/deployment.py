"""Servers that an operator restores and recovers, with the checks of their data, sessions and findings.

A state is the set of writes in a tree. Only `lose_disks` may destroy the last copy of an acknowledged write.
"""
import collections
import contextlib
import itertools
import json
import re
import time

from testkit import cluster, disconnects, wait_for, zk

from . import copies, directories, machines, sequences, waits, writes

SECONDS = 60
FINDING_SECONDS = 20
SESSION_MS = 600_000
CONSENT = ("--yes", "--accept-loss")
FOREIGN_BATCH = 900
# These limits avoid elections on a busy machine.
SETTINGS = {"tickTime": "200", "initLimit": "50", "syncLimit": "25"}

# A backup or archive, the options of `restore` that select a point in it, and the state at that point.
Source = collections.namedtuple("Source", "path options state")


def describe(state):
    return f"the batches {sorted({writes.batch_of(path) for path in state})}"


def findings(machine, code):
    with contextlib.suppress(FileNotFoundError):
        return [line for line in (machine.data_dir / "paddock.findings").read_text().splitlines() if line.endswith(f"[{code}]")]
    return []


class Deployment:
    """At the end of a `with` block, it reports the missing messages. They do not end a test early, because that could hide wrong data."""

    def __init__(self, folder, voters=3, observers=0, store="memory", has_log_dir=False):
        names = list(sequences.NAMES[:voters + observers])
        layout = {
            "store": store, "voters": names[:voters], "observers": names[voters:], "log_dir": has_log_dir, "force_sync": True,
            "reconfig": False, "autocreate": True, "program": "this",
        }
        self.folder = folder
        self.backups = folder / "backups"
        self.archive = folder / "archive"
        self.program = cluster.program(store)
        self.fleet = machines.Fleet(folder, layout, {"this": self.program}, SETTINGS)
        self.numbers = itertools.count(1)
        self.batch = 0
        self.zxid = 0
        self.session = None
        self.state = set()
        self.written = set()
        # The acknowledged writes of which a copy must exist.
        self.protected = set()
        self.missing_messages = []

    def __enter__(self):
        return self

    def __exit__(self, error_type, *_):
        self.fleet.stop(self.members)
        assert error_type or not self.missing_messages, "\n".join(self.missing_messages)

    @property
    def members(self):
        return list(self.fleet.machines.values())

    def log(self, text, members=()):
        with (self.folder / "steps.log").open("a") as file:
            print(f"{time.strftime('%T', time.gmtime())}.{int(time.time() % 1 * 1000):03}", text, *members, file=file)

    def run(self, *arguments):
        done = cluster.command(self, *arguments)
        self.log(f"$ paddock {' '.join(map(str, arguments))} [{done.returncode}]\n{done.stdout.rstrip()}".replace(f"{self.folder}/", ""))
        assert done.returncode in (0, 1, 2, 3), f"{arguments} has crashed: {done.stdout}"
        return done

    def succeed(self, *arguments):
        done = self.run(*arguments)
        assert done.returncode == 0, f"`paddock {arguments[0]}` fails: {done.stdout}"
        return done.stdout

    def report(self, key, *arguments):
        """A field of the command's JSON result. The output also has the messages on standard error, which are JSON too."""
        rest = self.succeed(*arguments, "--json")
        while True:
            document, end = json.JSONDecoder().raw_decode(rest, rest.index("{"))
            if key in document:
                return document[key]
            rest = rest[end:]

    def expect_message(self, is_present, complaint):
        if not is_present:
            self.log(f"MISSING MESSAGE: {complaint}")
            self.missing_messages.append(complaint)

    def begin(self):
        self.fleet.start(self.members)
        self.await_service()
        self.open_session()
        self.write()

    def start(self, members):
        """Starts the stopped servers among `members`, in this order."""
        for machine in members:
            if not machine.running():
                self.log("start", [machine])
                self.fleet.start([machine])

    def kill(self, members):
        self.log("kill", members)
        self.fleet.stop(members)

    def leader(self):
        return next((machine for machine in self.fleet.up if machine.mode() in ("leader", "standalone")), None)

    def await_service(self, may_diverge=()):
        """Waits until all started servers serve. Those in `may_diverge` get `--give-up` if they ask for it."""
        may_diverge = set(may_diverge)
        deadline = time.monotonic() + SECONDS
        while out := {machine: waits.said(machine) for machine in self.fleet.up if not machine.mode()}:
            reasons = "; ".join(f"{machine}: {line}" for machine, line in out.items())
            assert time.monotonic() < deadline and all(machine.running() for machine in out), f"not all servers serve: {reasons}"
            for machine in may_diverge.intersection(out):
                if waits.OTHER_HISTORY in waits.claims(out[machine])[0] and self.leader():
                    self.repair(machine, "--give-up")
                    may_diverge.remove(machine)
            time.sleep(0.1)

    def await_newer_writes(self, restored):
        """Returns one of the restored voters, once all of them offer to keep another member's newer writes or to roll back."""
        def offers_both(machine):
            line = cluster.waiting_line(machine)
            return "has newer writes" in line and "--rollback" in line and "--give-up" in line
        wait_for(lambda: all(map(offers_both, restored)), "the reason for the wait", SECONDS)
        assert not self.leader(), "a restored majority serves without consent"
        return restored[0]

    def repair(self, machine, option):
        self.succeed("repair", "--config", machine.config_path, option, *CONSENT)

    def write(self, count=2):
        self.batch += 1
        paths = set()
        writes.write(self.fleet.up, self.batch, count, paths)
        directories.await_write(self.fleet.up, max(paths))
        zxid = self.ask(lambda client: client.get_data(max(paths))[1].czxid)
        self.log(f"batch {self.batch} ends at {zxid:#x}")
        assert zxid > self.zxid, f"zxids went backward, from {self.zxid:#x} to {zxid:#x}"
        self.zxid = zxid
        self.state = self.state | paths
        self.written |= paths
        self.protected |= paths
        return paths

    def ask(self, question, **options):
        """Calls `question` with a client, and leaves the session open. A recovery can cause several elections."""
        turn = itertools.cycle(self.fleet.up)

        def attempt():
            machine = next(turn)
            with disconnects.explained(machine):
                client = zk.Client(machine.host, machine.port, timeout_ms=SESSION_MS, seconds=10, **options)
                try:
                    return [question(client)]
                finally:
                    client.abandon()
        return wait_for(attempt, "an answer", SECONDS, errors=writes.LOST_CONNECTION)[0]

    def open_session(self):
        def take_lock(client):
            return client.session, client.create("/lock-", flags=zk.EPHEMERAL | zk.SEQUENTIAL)
        self.session = self.ask(take_lock)

    def has_kept_session(self):
        session, lock = self.session
        try:
            self.ask(lambda client: client.set_data(lock, b""), session=session)
        except zk.Expired:
            self.open_session()
            return False
        return True

    def served(self, machine):
        return writes.present(wait_for(lambda: writes.read(machine, is_whole=True), "a read", SECONDS, errors=writes.LOST_CONNECTION))

    def expect(self, state, keeps_sessions, may_diverge=()):
        """All started servers must serve `state`, and accept writes. With `keeps_sessions=None`, the sessions may end or continue."""
        self.await_service(may_diverge)
        for machine in self.fleet.up:
            served = self.served(machine)
            assert served == state, f"wrong data: {machine} serves {describe(served)} instead of {describe(state)}"
        self.state = state
        is_kept = self.has_kept_session()
        assert keeps_sessions in (None, is_kept), "a session continues after a loss" if is_kept else "a session has ended without a loss"
        self.write()
        self.check_copies()

    def expect_finding(self, code, members, replaced=None):
        """One of `members` must report the finding. If it has `replaced` a state, the finding must name the directories that keep it."""
        def is_reported(machine):
            text = " ".join(findings(machine, code))
            if not text or replaced is None:
                return bool(text)
            names = re.findall(r"(?:version-2\.\w+|\w+-store)(?:\.\w+)*", text)
            parents = [*machine.directories.values(), machine.store_dir]
            named = [parent / name for parent in parents for name in names if (parent / name).exists()]
            return named and copies.find(replaced - self.state, *named) == replaced - self.state

        try:
            machine = wait_for(lambda: next(filter(is_reported, members), None), code, 1 if self.missing_messages else FINDING_SECONDS, 0.2)
        except AssertionError:
            found = {str(machine): findings(machine, code) for machine in members}
            self.expect_message(False, f"no finding {code}{' that names the kept files' if replaced else ''}: {found}")
        else:
            self.expect_message(f"[{code}]" in self.run("status", "--config", machine.config_path).stdout, f"`status` does not show {code}")

    def on_servers(self, paths):
        return copies.find(paths, *(directory for machine in self.members for directory in machine.directories.values()))

    def without_copy(self):
        missing = self.protected - self.on_servers(self.protected)
        return missing - copies.find(missing, self.backups, self.archive)

    def check_copies(self):
        missing = self.without_copy()
        assert not missing, f"the last copy is gone of {describe(missing)}"

    def lose_disks(self, members):
        self.kill(members)
        self.check_copies()
        self.log("disk loss on", members)
        for machine in members:
            directories.wipe(machine, "everything")
        self.protected -= self.without_copy()

    def back_up(self, *options, machine=None):
        machine = machine or wait_for(self.leader, "a leader", SECONDS)
        path = self.report("path", "backup", "--config", machine.config_path, *options, self.backups)
        return Source(self.backups / path, (), self.state)

    def foreign_backup(self):
        """A backup of another ensemble, with higher zxids than this ensemble has."""
        with Deployment(self.folder / f"other-ensemble-{next(self.numbers)}", voters=1) as other:
            other.batch = FOREIGN_BATCH
            other.fleet.declare(other.fleet.voters, [], is_standalone=False)
            other.begin()
            other.kill(other.members)
            directories.raise_epochs(other.members, self.zxid >> 32)
            other.begin()
            self.written |= other.written
            return other.back_up()

    def move_aside(self, machine, parts=("data", "log", "store")):
        name = f"version-2.before-{next(self.numbers)}"
        self.log(f"move {', '.join(parts)} to {name} on", [machine])
        for part, directory in machine.directories.items():
            if part in parts and (directory / "version-2").exists():
                (directory / "version-2").rename(directory / name)
        if "store" in parts and machine.store_dir.exists():
            machine.store_dir.rename(machine.data_dir / f"{name}-store")

    def try_restore(self, machine, source):
        return self.run("restore", source.path, *source.options, "--config", machine.config_path)

    def check_restore(self, done, source, data_dir):
        """The command must have written the requested state, and printed the source and time by which an operator can recognize it."""
        assert done.returncode == 0, f"the restore fails: {done.stdout}"
        found = copies.find(self.written, data_dir / "version-2")
        assert found == source.state, f"wrong data: the restore wrote {describe(found)} instead of {describe(source.state)}"
        is_described = str(source.path) in done.stdout and re.search(r"\d\d:\d\d:\d\d", done.stdout)
        self.expect_message(is_described, "`restore` does not print the source and time of the state")

    def restore(self, members, source):
        self.kill(members)
        for machine in members:
            self.move_aside(machine)
            self.check_restore(self.try_restore(machine, source), source, machine.data_dir)
