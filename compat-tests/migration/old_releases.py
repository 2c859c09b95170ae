"""Moves from other releases of ZooKeeper to Paddock and back, by the printed steps, under the load and the history checker of `chaos`."""
import contextlib
import hashlib
import json
import multiprocessing.pool
import pathlib
import shutil
import subprocess
from collections.abc import Iterator

import deps
import languages
import stage
import zkwire as zk
from operator_page import Operator
from printed_steps import move, until_go
from steps import Members, start
from waiting import wait_for
from writer import Writer

RELEASES = ("3.4.6", "3.4.14", "3.5.9", "3.6.4", "3.7.2", "3.8.0", "3.8.4", "3.9.7", "3.10.0")
WAYS = {"rolling": "", "with a stop": " --stop-all"}
PASSED = stage.WORK / "migration-releases.passed"
SNAP_COUNT = 1000
SETTINGS = {"admin.enableServer": "false", "extendedTypesEnabled": "true", "snapCount": str(SNAP_COUNT), "preAllocSize": "256",
            "tickTime": "2000", "initLimit": "15"}
JVM = ("-Xmx128m", *deps.SMALL_JVM[1:], "-Xshare:auto", "-XX:-UsePerfData")
LOAD = ("-families", "24", "-sessions", "5", "-lost", "1", "-visitors", "1", "-pause", "300ms")
# A server that has lost its leader may serve for syncLimit ticks.
STALE_SECONDS = 10
SECONDS = 240
UNIMPLEMENTED = -6


class Trial:
    """One ensemble of one release, which moves in one way."""

    def __init__(self, folder: pathlib.Path, release: str, way: str) -> None:
        folder.mkdir()
        self.folder = folder
        self.release = release
        self.way = way
        self.is_34 = release.startswith("3.4.")
        self.ensemble = Members(folder, 0, "*", SETTINGS)
        self.operator = Operator(self.ensemble, folder, release, JVM, SECONDS)
        self.addresses = ",".join(server.address for server in self.ensemble.servers.values())
        (self.tool,), _ = languages.go(stage.TESTS / "chaos" / "tool", "chaos-of-migration")
        self.new_kinds: list[str] = []

    def client(self, sid: int) -> zk.Client:
        return self.ensemble.client(sid, 40_000, seconds=SECONDS)

    def play(self, rounds: int) -> None:
        try:
            start(self.ensemble, self.operator, SECONDS)
            self.writer = Writer(self.ensemble)
            self.writer.start()
            try:
                writes = sum(self.round(number) for number in range(1, rounds + 1))
            finally:
                self.writer.ends.set()
            self.writer.join()
            self.trees_are_equal(rounds)
        finally:
            self.operator.kill_all()
        first_snapshots = sum("snapshot.0\n" in printed for printed in self.operator.printed)
        print(f"       {self.release}, {self.way}: {rounds} times there and back, {writes + self.writer.acknowledged} acknowledged writes; "
              f"{first_snapshots} members had no snapshot", flush=True)
        shutil.rmtree(self.folder)

    def round(self, number: int) -> int:
        """Gives the number of acknowledged writes in the history."""
        history = self.folder / f"history-{number}.jsonl"
        # Every second move loses its leader after the first step, so that Paddock may lead ZooKeeper members.
        self.restarts_leader = number % 2 == 0 and self.way == "rolling"
        with self.load(history, number):
            last = move(self.operator, f"paddock migrate check {self.addresses}{WAYS[self.way]}", self.after_step)
            self.check()
            self.write_new_kinds(f"/new-{number}")
            move(self.operator, last.partition("this prints the rollback steps: ")[2], self.after_step)
            self.check()
        command = [self.tool, "check", "-ensemble", f"{STALE_SECONDS}s", "-java", self.addresses, "-old",
                   "-out", str(self.folder), str(history)]
        done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
        assert done.returncode == 0, f"{' '.join(command)}\n{done.stdout}"
        acknowledged: int = json.loads(done.stdout.splitlines()[-1])["acknowledged"]
        assert acknowledged > 0
        return acknowledged

    @contextlib.contextmanager
    def load(self, history: pathlib.Path, number: int) -> Iterator[None]:
        command = [self.tool, "load", "-servers", self.addresses, "-history", str(history), "-root", f"/load-{number}",
                   "-seed", str(number), *LOAD, *(["-plain"] if self.is_34 else [])]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as load:
            try:
                assert load.stdout and load.stdout.readline(), "the load did not begin"
                yield
                load.communicate(timeout=SECONDS)
            finally:
                load.kill()
        assert load.returncode == 0, f"the load ended with {load.returncode}"

    def after_step(self) -> bool:
        """Says whether the steps have to be asked for again."""
        self.writer.wait_progress()
        restarts = self.restarts_leader
        if restarts:
            self.restarts_leader = False
            leader = self.ensemble.leader(SECONDS)
            self.operator.must(leader, "stop Java")
            self.operator.must(leader, "start Java")
            until_go(self.operator, f"paddock migrate check {self.addresses}")
        paddocks = self.ensemble.paddocks()
        if paddocks and not self.is_34:
            # ZooKeeper members get this from the leader, not from their files.
            with self.client(paddocks[0]) as client:
                self.write_container(client, f"/beside-{len(self.new_kinds)}")
        if self.is_34 and len(paddocks) < len(self.ensemble.servers):
            for sid in paddocks:
                with self.client(sid) as client:
                    client.submit(zk.CREATE_CONTAINER, zk.create_body("/too-early", flags=zk.CONTAINER))
                    assert client.receive().error == UNIMPLEMENTED, f"server {sid} takes a container beside ZooKeeper 3.4"
        return restarts

    def write_new_kinds(self, root: str) -> None:
        """Writes what came with 3.5, both before and after a snapshot of every member."""
        folders = [server.data_dir / "version-2" for server in self.ensemble.servers.values()]
        with self.client(1) as client:
            self.write_container(client, f"{root}-in-snapshot")
            zxid = client.set_data("/writer", b"").mzxid

            def all_have_snapshots() -> bool:
                for _ in range(SNAP_COUNT // 10):
                    client.submit(zk.SET_DATA, zk.set_data_body("/writer", b""))
                assert not any(client.receive().error for _ in range(SNAP_COUNT // 10))
                return all(any(int(file.suffix[1:], 16) >= zxid for file in folder.glob("snapshot.*")) for folder in folders)

            wait_for(all_have_snapshots, "a snapshot on every member", SECONDS)
            self.write_container(client, f"{root}-in-log")

    def write_container(self, client: zk.Client, path: str) -> None:
        client.create(path, flags=zk.CONTAINER, code=zk.CREATE_CONTAINER)
        client.create(f"{path}/timed", b"kept", flags=zk.TTL, code=zk.CREATE_TTL, ttl=86_400_000)
        parts = {"second": zk.CREATE2, "plain": zk.CREATE}
        assert not client.multi([(code, zk.create_body(f"{path}/{name}", b"kept")) for name, code in parts.items()])
        self.new_kinds.append(path)

    def check(self) -> None:
        self.writer.check()
        for sid in self.ensemble.servers:
            with self.client(sid) as client:
                for path in self.new_kinds:
                    found = {name: client.get_data(f"{path}/{name}")[0] for name in client.children(path)}
                    assert found == dict.fromkeys(("plain", "second", "timed"), b"kept"), f"{path} on server {sid}: {found}"

    def trees_are_equal(self, rounds: int) -> None:
        """Compares what the loads have left, field by field. Only the end of a session changes it by now."""
        roots = [f"/load-{number}" for number in range(1, rounds + 1)]

        def dump(sid: int) -> dict[str, zk.Entry]:
            with self.client(sid) as client:
                client.set_data("/writer", b"")
                return {path: entry for root in roots + self.new_kinds for path, entry in zk.dump(client, root).items()}

        def without_ephemerals() -> dict[str, zk.Entry]:
            tree = dump(1)
            return {} if any(entry.stat.ephemeralOwner > 0 for entry in tree.values()) else tree

        first = wait_for(without_ephemerals, "the end of the load's sessions", SECONDS, pause=1, errors=(zk.Refused,))
        for sid in self.ensemble.servers:
            assert not (lines := zk.differences(first, dump(sid))), f"server 1 and server {sid}:\n" + "\n".join(lines)


def one(judge: stage.Stage, release: str, way: str, rounds: int) -> bool:
    """Says whether it has passed."""

    def play() -> bool:
        Trial(judge.work / f"{release}-{way.replace(' ', '-')}", release, way).play(rounds)
        return True

    return bool(judge.case(f"from {release} and back, {way}", play))


def every(judge: stage.Stage, releases: list[str], rounds: int, jobs: int) -> None:
    """Both ways for each release, but for those that have passed with this program before."""
    program = hashlib.sha256(stage.paddock_binary().read_bytes()).hexdigest()
    passed = PASSED.read_text().splitlines() if PASSED.exists() else []

    def once(release: str, way: str) -> None:
        line = f"{program} {release} {way} {rounds}"
        if line in passed:
            judge.case(f"from {release} and back, {way}: has passed before", lambda: None)
        elif one(judge, release, way, rounds):
            with PASSED.open("a") as file:
                print(line, file=file)

    # Its threads do not keep an interrupted run alive.
    with multiprocessing.pool.ThreadPool(jobs) as pool:
        pool.starmap(once, [(release, way) for release in releases or RELEASES for way in WAYS], chunksize=1)
