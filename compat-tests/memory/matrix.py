"""Floods against three members, each in a control group of its own."""
import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import time
from collections.abc import Callable, Iterable

from testkit import Ensemble, deps, memory_limit, mntr, servers, stage, sync, wait_for, zk
from testkit.script_helpers import curator_jars

from . import floods

MIB = int(os.environ.get("MEMORY_MIB", "192"))
SECONDS = 120
HANDOVERS = 12


def number(server: servers.Server, name: str) -> int:
    """A metric of Paddock; 0 while the server does not serve."""
    return int(mntr(server).get(f"paddock_{name}", 0))


def is_full(server: servers.Server) -> bool:
    """Whether the room that is left is too small for the probe of `passes`."""
    return number(server, "tree_bytes") + 0.95 * len(floods.VALUE) > number(server, "tree_bytes_max") > 0


def passes(client: zk.Client) -> bool:
    """Whether the tree may grow. Both stores keep an ephemeral in memory."""
    try:
        client.delete(client.create("/probe", floods.VALUE, flags=zk.EPHEMERAL))
    except zk.Refused as refused:
        assert refused.code == floods.QUOTA_EXCEEDED, refused
        return False
    return True


class Scene:
    def __init__(self, folder: pathlib.Path, store: str, cleanup: contextlib.ExitStack) -> None:
        settings = {"tickTime": "2000", "paddock.store": store, "paddock.storeCache": None, "snapSizeLimitInKb": "100000"}
        self.folder, self.ensemble = folder, Ensemble("paddock", folder, settings=settings)
        self.members = list(self.ensemble.servers.values())
        self.peak_kib = 0
        for sid, server in self.ensemble.servers.items():
            server.program = stage.disk_store_binary() if store == "disk" else None
            server.prefix = cleanup.enter_context(memory_limit(MIB << 20, f"-{sid}"))
            if not server.prefix:
                raise stage.Missing("this user can make no control group")
        # A group can be removed only when its processes have ended.
        cleanup.callback(servers.kill_all)

    def start_lockers(self) -> None:
        jars, hosts = f"{curator_jars()}/*:{deps.java_server()}/*", ",".join(server.address for server in self.members)
        command = ["java", *deps.SMALL_JVM, f"-Dlogback.configurationFile={deps.HERE / 'logback.xml'}", "-Dcompat.log=OFF", "-cp", jars,
                   str(stage.TESTS / "memory" / "Lockers.java"), hosts]
        self.lockers = servers.launch(command, self.folder, self.folder / "lockers.log", stdout=subprocess.PIPE)
        os.set_blocking(self.lockers.stdout.fileno(), False)
        self.turns = 0

    def handovers(self) -> int:
        self.turns += (self.lockers.stdout.read() or b"").count(b"\n")
        return self.turns

    def wait(self, question: Callable[[], object], what: str) -> None:
        def ask() -> object:
            assert self.lockers.poll() is None, (self.folder / "lockers.log").read_text()
            for server in self.members:
                assert server.running(), f"{server.folder} ended with {server.process.returncode} before {what}\n{server.log_tail()}"
                found = re.search(r"RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{server.pid}/status").read_text())
                self.peak_kib = max(self.peak_kib, int(found[1]) if found else 0)
            with contextlib.suppress(OSError):
                return question()
            return False
        wait_for(ask, what, SECONDS)

    def wait_handovers(self) -> None:
        wanted = self.handovers() + HANDOVERS
        self.wait(lambda: self.handovers() >= wanted, "changes of the lock's hands")

    def wait_serving(self) -> None:
        self.wait(lambda: len(self.ensemble.modes()) == len(self.members), "the service of all members")

    def client(self) -> zk.Client:
        return self.ensemble.client(self.ensemble.leader(), floods.SESSION_MS, seconds=SECONDS)


def flood(scene: Scene, names: Iterable[str], on_disk: bool, hold_seconds: float) -> bool:
    """Returns whether the tree is at its ceiling."""
    running = [floods.Running(floods.FLOODS[name], scene.members) for name in names]
    fills = any(one.flood.fills[on_disk] for one in running)
    try:
        if fills:
            scene.wait(lambda: is_full(scene.members[0]), "the ceiling")
        elif any(one.flood.fills[False] for one in running):
            scene.wait(lambda: number(scene.members[0], "tree_bytes_max") and size_in_memory(scene) > MIB << 20, "a tree beyond the memory")
        scene.wait(lambda: all(one.closed or any(one.flood.fills) for one in running), "the limit of each flood")
        end = time.monotonic() + hold_seconds
        scene.wait_handovers()
        scene.wait(lambda: time.monotonic() > end, "the end of the flood")
        # Watches have held the ceiling down, and the tree takes their memory when they end.
        for one in running:
            if not any(one.flood.fills):
                one.stop()
        if fills and not all(any(one.flood.fills) for one in running):
            scene.wait_handovers()
            scene.wait(lambda: is_full(scene.members[0]), "the ceiling without the other floods")
    finally:
        for one in running:
            one.stopped.set()
        for one in running:
            one.stop()
    return fills


def size_in_memory(scene: Scene) -> int:
    numbers = scene.ensemble.numbers(1)
    return int(numbers.get("zk_approximate_data_size", 0)) + 144 * int(numbers.get("zk_znode_count", 0))


def delete_until_writes_pass(client: zk.Client) -> None:
    for parent in floods.PARENTS[::-1]:
        # Decoding a million names at once may take longer than the session lasts.
        names = client.call(zk.GET_CHILDREN, zk.buffer(parent) + b"\0").body
        count = names.integer()
        for start in range(0, count, 5000):
            floods.pipeline(client, [(zk.DELETE, zk.delete_body(f"{parent}/{names.text()}")) for _ in range(min(5000, count - start))])
            if passes(client):
                return
    raise AssertionError("deletes bring no write back")


def survives(folder: pathlib.Path, store: str, names: Iterable[str], hold_seconds: float) -> None:
    with contextlib.ExitStack() as cleanup:
        scene = Scene(folder, store, cleanup)
        scene.ensemble.start()
        with scene.client() as client:
            for path in floods.PARENTS:
                client.create(path)
            client.create(floods.BIG, floods.VALUE)
        scene.start_lockers()
        scene.wait_handovers()
        fills = flood(scene, names, store == "disk", hold_seconds)
        elections = sum("LOOKING:" in line and "quorum lost" in line for server in scene.members for line in server.log_text().splitlines())
        flood_kib, scene.peak_kib = scene.peak_kib, 0
        for server in scene.members:
            server.kill()
        for server in scene.members:
            server.launch()
        scene.wait_serving()
        new = scene.ensemble.servers[scene.ensemble.followers()[0]]
        new.kill()
        shutil.rmtree(new.data_dir / "version-2")
        new.remove_store()
        new.launch()
        scene.wait_serving()
        scene.wait_handovers()
        client = scene.client()
        # A restart frees memory that the allocator had wasted, so the limit can differ from the limit during the flood.
        leader = scene.ensemble.servers[scene.ensemble.leader()]
        assert number(leader, "tree_bytes_max") > 0
        was_full = is_full(leader)
        if passes(client):
            assert not (was_full and is_full(leader)), "a write has exceeded the tree memory limit that the leader reports"
        else:
            assert fills, "a write is rejected although no flood has filled the tree"
        assert client.get_data(floods.BIG)[0] == floods.VALUE
        tree_mib, ceiling_mib = (number(new, name) >> 20 for name in ("tree_bytes", "tree_bytes_max"))
        if fills:
            delete_until_writes_pass(client)
        sync(client)
        scene.wait_handovers()
        assert not any("digest mismatch" in server.log_text() for server in scene.members)
        print(f"       of {MIB} MiB: tree {tree_mib}, ceiling {ceiling_mib}, most memory of a member {flood_kib >> 10} in the flood and "
              f"{scene.peak_kib >> 10} after restarts; {elections} lost quorums, {scene.handovers()} changes of the lock's hands")
