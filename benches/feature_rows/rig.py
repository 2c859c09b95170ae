"""The servers and commands of one round of a row, and the accounting of their CPU time."""
import contextlib
import functools
import os
import pathlib
import resource
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence

import measure
from testkit import Ensemble, Server, admin_settings, servers, stage, zk
from testkit.archiver import AS_SUPER_USER, SUPER_USER, SUPER_USER_SETTINGS

from . import wire

SECONDS = 120
CHECK_INTERVAL_MS = 100
WARM_UP_SECONDS = 12
# Without fsyncs and snapshots, a row shows the cost of its own feature.
SETTINGS = {"forceSync": "no", "snapCount": "100000000", "maxSessionTimeout": str(SECONDS * 1000), **SUPER_USER_SETTINGS}
PROPERTIES = (
    "zookeeper.extendedTypesEnabled=true", f"znode.container.checkIntervalMs={CHECK_INTERVAL_MS}", "znode.container.maxPerMinute=60000",
)
# A compiler thread that exits would take its CPU time out of reach.
JVM = (*measure.JAVA_OPTIONS["jvm"], "-XX:-UseDynamicNumberOfCompilerThreads")
QUIET_SECONDS = 0.04
QUIET_SHARE = 0.05
QUIET_ATTEMPTS = 25

type Step = Callable[[], object]


def process_seconds(pid: int) -> float:
    """The CPU time of a process, without the JIT compiler of a JVM. Linux derives the ID of a process's clock from its PID."""
    seconds = time.clock_gettime(~pid << 3 | 2)
    if pathlib.Path(f"/proc/{pid}/comm").read_text() == "java\n":
        for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                if "Compiler" in (thread / "comm").read_text():
                    seconds -= int((thread / "schedstat").read_text().split()[0]) / 1e9
    return seconds


def zookeeper(folder: pathlib.Path, settings: Mapping[str, str], properties: Sequence[str]) -> Server:
    return Server("java", folder, {**SETTINGS, **settings}, [*PROPERTIES, *properties], measure.JAVA_VERSION, jvm=JVM).start()


@functools.cache
def warm_zookeeper(folder: pathlib.Path) -> Server:
    """All rows without special settings share one JVM, because its warm-up takes longer than they do."""
    server = zookeeper(folder, {}, ())
    measure.warm_up([server], WARM_UP_SECONDS)
    return server


class Rig(contextlib.ExitStack):
    """`kind` is paddock or java. A row leaves its results in `seconds`, `floor_seconds` and `requests`."""

    def __init__(self, kind: str, folder: pathlib.Path, has_disk_store: bool) -> None:
        super().__init__()
        self.kind = kind
        self.folder = folder
        self.has_disk_store = has_disk_store and kind == "paddock"
        self.seconds = 0.0
        self.floor_seconds = 0.0
        self.requests = 0
        # A command must not find this user's servers or credentials.
        self.variables = {"PATH": os.environ["PATH"], "HOME": str(folder), "TMPDIR": str(folder), **AS_SUPER_USER}
        self.servers: list[Server] = []
        self.processes: list[subprocess.Popen[bytes]] = []

    @property
    def server(self) -> Server:
        return self.servers[0]

    def serve(self, settings: Mapping[str, str] | None = None, properties: Sequence[str] = ()) -> None:
        """Starts a standalone server. If `settings` is given, ZooKeeper gets a new JVM."""
        if self.kind == "java" and settings is None:
            self.servers.append(warm_zookeeper(self.folder.with_name("zookeeper")))
            self.callback(self.shell, "deleteall", wire.ROOT)
        elif self.kind == "java":
            self.servers.append(self.enter_context(zookeeper(self.folder / "server", settings or {}, properties)))
        else:
            own = {**SETTINGS, **admin_settings(), "admin.data.enabled": "true", "admin.changes.enabled": "true", **(settings or {})}
            server = Server("paddock", self.folder / "server", own, [*PROPERTIES, *properties])
            if self.has_disk_store:
                server.program = stage.disk_store_binary()
                server.settings["paddock.store"] = "disk"
            self.servers.append(self.enter_context(server))
        self.variables["PADDOCK_SERVER"] = self.server.address

    def serve_ensemble(self, count: int) -> Ensemble:
        ensemble = Ensemble("paddock", self.folder / "ensemble", count, {**SETTINGS, "reconfigEnabled": "true", "preAllocSize": "1024"})
        self.servers += ensemble.servers.values()
        lines = {key: f"{line};{server.address}" for (key, line), server in zip(ensemble.lines(1).items(), self.servers, strict=True)}
        for server in self.servers:
            self.push(server)
            server.settings |= lines
        self.variables["PADDOCK_SERVER"] = ",".join(server.address for server in self.servers)
        self.variables["PADDOCK_AUTH"] = f"digest:{SUPER_USER}"
        return ensemble.start()

    def connect(self) -> zk.Client:
        client = zk.Client(self.server.host, self.server.port, SECONDS * 1000, seconds=SECONDS)
        self.callback(client.abandon)
        return client

    def serve_znodes(self, paths: Sequence[str]) -> zk.Client:
        self.serve()
        client = self.connect()
        wire.fill(client, wire.creates(paths))
        return client

    def run(self, *command: object) -> bytes:
        """Returns the output of a command, which must succeed."""
        words = list(map(str, command))
        done = subprocess.run(words, cwd=self.folder, env=self.variables, stdin=subprocess.DEVNULL, capture_output=True, timeout=SECONDS)
        if done.returncode != 0:
            raise measure.BenchFailed(f"{' '.join(words)} exited with {done.returncode}: {(done.stderr or done.stdout).decode()[-1000:]}")
        return done.stdout

    def paddock(self, *words: object) -> bytes:
        return self.run(stage.paddock_binary(), *words)

    def shell(self, *words: object) -> bytes:
        return self.paddock("cli", *words)

    def start(self, *words: object, **streams: int) -> subprocess.Popen[bytes]:
        """Starts a Paddock command in the background."""
        command = [str(word) for word in (stage.paddock_binary(), *words)]
        process: subprocess.Popen[bytes] = servers.launch(command, self.folder, self.folder / "commands.log", env=self.variables, **streams)
        self.processes.append(self.enter_context(process))
        self.callback(process.kill)
        return process

    def finish(self, process: subprocess.Popen[bytes]) -> None:
        if process.wait(SECONDS) != 0:
            raise measure.BenchFailed(f"{process.args!r} failed: {(self.folder / 'commands.log').read_text()[-1000:]}")

    def running_seconds(self) -> float:
        processes = [*(server.process for server in self.servers), *self.processes]
        return sum(process_seconds(process.pid) for process in processes if process.poll() is None)

    def total_seconds(self) -> float:
        """When a process exits, its CPU time moves from the first summand to the second."""
        running = self.running_seconds()
        exited = resource.getrusage(resource.RUSAGE_CHILDREN)
        return running + exited.ru_utime + exited.ru_stime

    def settle(self) -> None:
        """Waits for deferred work, such as a flush of the disk store, so that it counts for the step that caused it."""
        for _ in range(QUIET_ATTEMPTS):
            before = self.running_seconds()
            time.sleep(QUIET_SECONDS)
            if self.running_seconds() - before < QUIET_SECONDS * QUIET_SHARE:
                return

    def cost(self, steps: Sequence[Step], times: int, clock: Callable[[], float]) -> float:
        self.settle()
        before = clock()
        for step in [*steps] * times:
            step()
        if self.has_disk_store:
            self.settle()
        return (clock() - before) / times

    def measure(self, *steps: Step, times: int = 1) -> None:
        """Records the CPU time of the servers and the commands for the steps, as the mean of `times` repetitions."""
        self.seconds = self.cost(steps, times, self.total_seconds)

    def measure_server(self, *steps: Step, times: int = 1) -> None:
        self.seconds = self.cost(steps, times, self.running_seconds)

    def floor(self, *steps: Step, times: int = 1) -> None:
        """For steps in which this thread does the work of the command, so that its CPU time counts too."""
        self.floor_seconds = self.cost(steps, times, lambda: self.total_seconds() + time.thread_time())

    def floor_without_client(self, *steps: Step, times: int = 1) -> None:
        self.floor_seconds = self.cost(steps, times, self.total_seconds)

    def floor_of_command(self, requests: Sequence[wire.Request], times: int = 1) -> None:
        """The least that a command can do: start a process, open a session, send the requests, and close the session."""
        pipeline = wire.Pipeline(requests)

        def step() -> None:
            self.run("true")
            with zk.Client(self.server.host, self.server.port) as client:
                pipeline.send(client)

        self.floor(step, times=times)
