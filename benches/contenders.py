"""The servers that side-by-side compares, behind one interface: Paddock, ZooKeeper, etcd, and a server that only answers sockets."""
import abc
import contextlib
import functools
import json
import os
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import threading
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

import measure

sys.path += [str(measure.HERE.parent / "compat-tests" / name) for name in ("clients", "ensemble")]

import installs
import languages
import servers
import stage
from members import Ensemble, wait_for

ETCD_MODULE = measure.HERE / "etcd_server"
ETCD_PACKAGE = "go.etcd.io/etcd/server/v3"
ETCD_VERSION = re.findall(rf"{ETCD_PACKAGE} v(\S+)", (ETCD_MODULE / "go.mod").read_text())[0]
LIMITS = {"tickTime": "2000", "initLimit": "10", "syncLimit": "5"}
START_SECONDS = 120


class Load(NamedTuple):
    """A workload of `paddock bench`, its connections, and the requests in flight on each."""
    workload: str
    connections: int
    outstanding: int

    def __str__(self) -> str:
        return f"{self.workload} {self.connections}×{self.outstanding}"


class Rates(NamedTuple):
    """The result of one run."""
    per_cpu_second: float
    per_second: float
    p50_us: float


class Target(NamedTuple):
    """What `measure.bench` needs of a server."""
    address: str
    pid: str


class Contender(abc.ABC):
    """One server, or the members of an ensemble."""

    addresses: list[str]

    @abc.abstractmethod
    def pids(self) -> list[int]: ...

    @abc.abstractmethod
    def kill(self, member: int) -> None: ...

    def target(self) -> Target:
        return Target(",".join(self.addresses), ",".join(map(str, self.pids())))

    def run(self, load: Load, seconds: float) -> Rates:
        shape = ("-c", load.connections, "-o", load.outstanding)
        found = measure.figures(measure.bench(self.target(), load.workload, *shape, seconds=seconds, warm="300ms"))
        return Rates(found["cpu"], found["ops"], found["p50"])

    def cpu_seconds(self) -> float:
        stats = (pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in self.pids())
        return sum(int(fields[11]) + int(fields[12]) for fields in stats) / os.sysconf("SC_CLK_TCK")

    def resident_bytes(self) -> int:
        statuses = (pathlib.Path(f"/proc/{pid}/status").read_text() for pid in self.pids())
        return sum(int(re.findall(r"VmRSS:\s*(\d+)", status)[0]) for status in statuses) * 1024

    def settle(self) -> None:
        measure.settle(self.cpu_seconds)


class Store(Contender):
    """A contender that keeps data."""

    @abc.abstractmethod
    def start(self, member: int) -> None:
        """Starts a member, and waits until it serves."""

    @abc.abstractmethod
    def leader(self) -> int: ...

    @abc.abstractmethod
    def fill(self, keys: int) -> None: ...

    @abc.abstractmethod
    def longest_gap_ms(self, addresses: list[str], seconds: float, fault: Callable[[], None]) -> float:
        """Writes through these members, calls `fault` after a second, and returns the longest time without an acknowledgement."""


class Keeper(Store):
    """Paddock or ZooKeeper. `kind` is that of `servers.Server`."""

    def __init__(self, kind: str, folder: pathlib.Path, count: int, data_dirs: Sequence[pathlib.Path] = (),
                 settings: dict[str, str] | None = None) -> None:
        if count == 1:
            self.members = [servers.Server(kind, folder, **measure.JAVA_OPTIONS)]
        else:
            self.members = list(Ensemble(kind, folder, count, LIMITS, **measure.JAVA_OPTIONS).servers.values())
        for member, data_dir in zip(self.members, data_dirs, strict=False):
            shutil.copytree(member.data_dir, data_dir, dirs_exist_ok=True)
            member.settings["dataDir"] = str(data_dir)
        for member in self.members:
            member.settings |= settings or {}
            member.launch()
        for member in self.members:
            member.wait_serving()
        self.addresses = [member.address for member in self.members]

    def pids(self) -> list[int]:
        return [member.pid for member in self.members]

    def kill(self, member: int) -> None:
        self.members[member].kill()

    def start(self, member: int) -> None:
        self.members[member].start(START_SECONDS)

    def leader(self) -> int:
        return ["Mode: leader" in servers.four_letter(member, "srvr") for member in self.members].index(True)

    def fill(self, keys: int) -> None:
        measure.keep_znodes(self.members[0], keys)

    def longest_gap_ms(self, addresses: list[str], seconds: float, fault: Callable[[], None]) -> float:
        command = [stage.paddock_binary(), "bench", "failover", ",".join(addresses), "--json", "-d", f"{seconds}s", "--warm-up", "0s"]
        with subprocess.Popen([*command, "--progress"], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as generator:
            # The generator tolerates a fault only after it has created its znodes, which a restarted JVM can delay.
            messages = []
            for line in generator.stderr or ():
                messages.append(line)
                if "ops/s" in line:
                    fault()
                    break
            result, later_messages = generator.communicate()
        if generator.returncode != 0:
            raise measure.BenchFailed(f"failover of {self.members[0].kind}: {''.join(messages)}{later_messages}")
        return float(json.loads(result)["longest_silence_ms"])


@functools.cache
def etcd_programs() -> tuple[pathlib.Path, str]:
    """The server and the load generator. The first build of the server takes minutes."""
    def build(folder: pathlib.Path) -> None:
        installs.install("go", "build", "-C", ETCD_MODULE, "-o", folder / "etcd", ETCD_PACKAGE, **languages.go_environment())

    (generator,), _ = languages.go(measure.HERE / "etcd_load", "etcd_load")
    return installs.cached(f"etcd-server-{ETCD_VERSION}", build) / "etcd", generator


class Etcd(Store):
    """etcd with its defaults, but for a quota that holds all revisions of a run."""

    def __init__(self, folder: pathlib.Path, count: int, data_dirs: Sequence[pathlib.Path] = ()) -> None:
        self.folder = folder
        self.data_dirs = data_dirs or [folder / str(member) for member in range(count)]
        self.addresses = [f"{servers.HOST}:{servers.free_port()}" for _ in range(count)]
        self.peers = [f"http://{servers.HOST}:{servers.free_port()}" for _ in range(count)]
        self.processes = [self.launch(member) for member in range(count)]
        for member in range(count):
            self.wait_serving(member)
        self.fill(1000)

    def launch(self, member: int) -> subprocess.Popen[bytes]:
        client, peer = f"http://{self.addresses[member]}", self.peers[member]
        flags = {
            "name": member, "data-dir": self.data_dirs[member] / "data", "listen-client-urls": client, "advertise-client-urls": client,
            "listen-peer-urls": peer, "initial-advertise-peer-urls": peer, "quota-backend-bytes": 8 << 30,
            "initial-cluster": ",".join(f"{name}={url}" for name, url in enumerate(self.peers)),
        }
        command = [etcd_programs()[0], *(f"--{name}={value}" for name, value in flags.items())]
        process: subprocess.Popen[bytes] = servers.launch(command, self.folder, self.folder / "log")
        return process

    def ask(self, member: int, route: str, body: bytes) -> dict[str, Any]:
        """Returns the answer of the JSON gateway, which is empty if there is none."""
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with without_proxy.open(f"http://{self.addresses[member]}/v3/{route}", body, 5) as answer:
                return dict(json.load(answer))
        except OSError:
            return {}

    def wait_serving(self, member: int) -> None:
        wait_for(lambda: self.ask(member, "kv/range", b'{"key": "Lw=="}'), "etcd", START_SECONDS)

    def pids(self) -> list[int]:
        return [process.pid for process in self.processes]

    def kill(self, member: int) -> None:
        self.processes[member].kill()
        self.processes[member].wait()

    def start(self, member: int) -> None:
        self.processes[member] = self.launch(member)
        self.wait_serving(member)

    def leader(self) -> int:
        statuses = [self.ask(member, "maintenance/status", b"{}") for member in range(len(self.addresses))]
        return [status["leader"] == status["header"]["member_id"] for status in statuses].index(True)

    def generate(self, addresses: list[str], workload: str, *flags: object) -> dict[str, float]:
        command = [etcd_programs()[1], "-server", ",".join(addresses), "-workload", workload, *map(str, flags)]
        return dict(json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout or "{}"))

    def run(self, load: Load, seconds: float) -> Rates:
        before = self.cpu_seconds()
        found = self.generate(self.addresses, load.workload, "-c", load.connections, "-o", load.outstanding, "-d", f"{seconds}s")
        return Rates(found["operations"] / (self.cpu_seconds() - before), found["operations_per_second"], found["p50_us"])

    def fill(self, keys: int) -> None:
        self.generate(self.addresses, "fill", "-k", keys)

    def longest_gap_ms(self, addresses: list[str], seconds: float, fault: Callable[[], None]) -> float:
        timer = threading.Timer(1, fault)
        timer.start()
        result = self.generate(addresses, "failover", "-c", 8, "-o", 1, "-d", f"{seconds}s")
        timer.join()
        return float(result["longest_gap_ms"])


class SocketsOnly(Contender):
    """The limit that the kernel's work for sockets sets."""

    def __init__(self, folder: pathlib.Path) -> None:
        port = servers.free_port()
        subprocess.run(["cc", "-O2", "-o", folder / "sockets_only", measure.HERE / "sockets_only.c"], check=True)
        self.process = servers.launch([folder / "sockets_only", str(port)], folder, folder / "log")
        self.addresses = [f"{servers.HOST}:{port}"]
        with socket.socket() as probe:
            wait_for(lambda: probe.connect_ex((servers.HOST, port)) == 0, "the server of sockets only")

    def pids(self) -> list[int]:
        return [self.process.pid]

    def kill(self, member: int) -> None:
        self.process.kill()
        self.process.wait()


def kill_leader(store: Store) -> list[float]:
    """Kills and restarts the leader. Returns the longest time without an acknowledged write, in ms."""
    leader = store.leader()
    followers = [address for member, address in enumerate(store.addresses) if member != leader]
    gap_ms = store.longest_gap_ms(followers, 4, lambda: store.kill(leader))
    store.start(leader)
    return [gap_ms]


@contextlib.contextmanager
def running(name: str, folder: pathlib.Path, count: int = 1) -> Iterator[Any]:
    """Starts a contender in a new folder, which is removed afterwards. `name` is paddock, released, java, etcd or sockets."""
    folder.mkdir(parents=True)
    contender: Contender
    if name == "sockets":
        contender = SocketsOnly(folder)
    elif name == "etcd":
        contender = Etcd(folder, count)
    else:
        contender = Keeper(name, folder, count)
    try:
        yield contender
    finally:
        for member in range(len(contender.addresses)):
            contender.kill(member)
        shutil.rmtree(folder)
