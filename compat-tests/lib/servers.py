"""Starts, stops and kills servers under test: genuine Java ones and Paddock, both from the same settings.

    with Server("java", folder, settings={"snapCount": "100"}, version="3.9.4") as server:
        client.connect(server.address)
"""
import atexit
import fcntl
import functools
import os
import pathlib
import random
import shutil
import signal
import socket
import subprocess
import time

import deps
import failures
import profiles
import stage

HOST = "127.0.0.1"
JAVA_MAIN = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
START_SECONDS = 60
STOP_SECONDS = 20
POLL_SECONDS = 0.02
# A connection that is made while the server starts may be accepted and never answered.
POLL_ANSWER_SECONDS = 0.5
# Below the range from which the kernel takes the ports of outgoing connections, so that none of those is met.
# The Rust tests have the ports from 10000 to 12999, and the stage go-suite has those from 29000 to 31999.
PORTS = range(13000, 29000)
# What both kinds get unless a test says otherwise; a value of None in `settings` takes a line away.
DEFAULTS = {
    "tickTime": "2000",
    "maxClientCnxns": "0",
    "4lw.commands.whitelist": "*",
    "admin.enableServer": "false",
}
# Every server gets the store of the profile. Only `testkit.testbed` applies the profile's other options.
STORE_SETTINGS = profiles.STORES[profiles.CURRENT.store]
# The same as words before a command, for suites that write zoo.cfg themselves.
STORE_PREFIX = ["env", "JVMFLAGS=" + " ".join(f"-Dzookeeper.{key}={value}" for key, value in STORE_SETTINGS.items())]
# With autogroups the scheduler divides the cores among sessions first, and only then among threads.
own_sessions = True
_launched = []
_given = set()


class ServerError(Exception):
    """A server did not start or stop as it should; the text ends with the last lines of its log."""


@functools.cache
def _port_locks():
    """A file with a lock on byte N for port N, so that no other stage takes the port of a server that restarts."""
    stage.SHARED_WORK.mkdir(parents=True, exist_ok=True)
    return os.open(stage.SHARED_WORK / "ports.lock", os.O_WRONLY | os.O_CREAT, 0o666)


def free_port():
    """A port of the loopback address that nobody listens on at this moment, and that was not given before."""
    locks = _port_locks()
    for _ in range(200):
        port = random.SystemRandom().choice(PORTS)
        if port in _given:
            continue
        with socket.socket() as probe:
            try:
                fcntl.lockf(locks, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
                probe.bind((HOST, port))
                _given.add(port)
                return port
            except OSError:
                continue
    raise ServerError("no free port found")


def release_ports() -> None:
    """Makes all ports of this process available again. None of its servers may be started afterwards."""
    fcntl.lockf(_port_locks(), fcntl.LOCK_UN)
    _given.clear()


def four_letter(server, word, seconds=5):
    """The whole answer to a four-letter word, as text; raises OSError when the server cannot be reached.

    `server` is a Server or a pair (host, port).
    """
    address = server if isinstance(server, tuple) else (server.host, server.port)
    with socket.create_connection(address, timeout=seconds) as link:
        link.settimeout(seconds)
        link.sendall(word.encode("ascii"))
        answer = b""
        while chunk := link.recv(65536):
            answer += chunk
    return answer.decode("utf-8", errors="replace")


def launch(command, folder, log_path, **streams):
    """Starts a process that does not outlive this one; what it says goes to its log but for the given `streams`."""
    failures.scan_log(log_path)
    with open(log_path, "ab") as log:
        streams = {"stdin": subprocess.DEVNULL, "stdout": log, **streams}
        process = subprocess.Popen(command, cwd=folder, stderr=log, start_new_session=own_sessions, **streams)
    _launched.append(process)
    # Other programs may abort by design, as a database does on a full disk.
    if any(os.path.basename(word) in ("paddock", stage.paddock_binary().name) for word in command):
        failures.watch_process(process)
    return process


def launched():
    """The processes that `launch` has started so far."""
    return list(_launched)


class Server:
    """One standalone server in a folder of its own: zoo.cfg, data/, server.log.

    kind        "java" or "paddock"
    folder      emptied at construction unless clean=False
    settings    lines of zoo.cfg over DEFAULTS; None removes one. dataDir, clientPort, clientPortAddress may be given too
    properties  ["zookeeper.x=y", …]: -D options of the JVM; for Paddock lines of zoo.cfg (without the prefix)
    version     of the Java server
    jvm         flags of the JVM
    The port is chosen once and kept over restarts.
    """

    def __init__(self, kind, folder, settings=None, properties=(), version=deps.DEFAULT_VERSION, clean=True,
                 jvm=deps.SMALL_JVM):
        if kind not in ("java", "paddock", "released"):
            raise ValueError(f"unknown kind of server: {kind}")
        if kind == "released" and not os.environ.get("RELEASED"):
            raise stage.Missing("the kind `released` needs RELEASED=/path/to/an/earlier/paddock")
        self.kind, self.version = "java" if kind == "java" else "paddock", version
        self.folder = pathlib.Path(folder).resolve()
        self.properties = list(properties)
        self.jvm = tuple(jvm)
        if clean:
            shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir(parents=True, exist_ok=True)
        self.log_path = self.folder / "server.log"
        failures.scan_log(self.log_path)
        self.config_path = self.folder / "zoo.cfg"
        # The server rewrites it: the first one is the last that is written here.
        self.keeps_config = False
        # Words before the command, which must become the server without another process.
        self.prefix = []
        # A Paddock other than the one under test.
        self.program = pathlib.Path(os.environ["RELEASED"]).resolve() if kind == "released" else None
        self.process = None
        self.settings = {"dataDir": str(self.folder / "data"), "clientPortAddress": HOST, **DEFAULTS}
        self.settings.update(settings or {})
        self.settings.setdefault("clientPort", str(free_port()))
        self.host = self.settings["clientPortAddress"]
        self.port = int(self.settings["clientPort"])
        self.data_dir = pathlib.Path(self.settings["dataDir"])

    @property
    def address(self):
        """host:port, as clients take it."""
        return f"{self.host}:{self.port}"

    @property
    def pid(self):
        """Process id while the server runs, else None."""
        return self.process.pid if self.running() else None

    @property
    def store_dir(self):
        return pathlib.Path(self.settings.get("paddock.storeDir") or self.data_dir / "paddock-store")

    def remove_store(self):
        """Removes the disk store of a stopped server, if it has one."""
        shutil.rmtree(self.store_dir, ignore_errors=True)

    def running(self):
        return self.process is not None and self.process.poll() is None

    def config_text(self):
        lines = self.settings | {key: value for key, value in STORE_SETTINGS.items() if key not in self.settings}
        if self.kind == "paddock":
            for item in self.properties:
                name, value = item.split("=", 1)
                lines[name.removeprefix("zookeeper.")] = value
        return "".join(f"{key}={value}\n" for key, value in lines.items() if value is not None)

    def command(self):
        if self.kind == "java":
            properties = ["zookeeper.jmx.log4j.disable=true", *self.properties]
            return deps.java_command(self.version, JAVA_MAIN, str(self.config_path), jvm=self.jvm, properties=properties)
        binary = self.program or stage.paddock_binary()
        if not binary.exists():
            raise FileNotFoundError(f"no server at {binary}: cargo build --release, or set PADDOCK")
        return [str(binary), "server", str(self.config_path)]

    def launch(self):
        """Starts the process without waiting until it serves."""
        if self.running():
            raise ServerError(f"{self.address} runs already")
        command = [*self.prefix, *self.command()]
        self.data_dir.mkdir(parents=True, exist_ok=True)
        if not (self.keeps_config and self.config_path.exists()):
            self.config_path.write_text(self.config_text())
        self.process = launch(command, self.folder, self.log_path)

    def start(self, seconds=START_SECONDS):
        """Starts the process and waits until it serves; returns self."""
        self.launch()
        self.wait_serving(seconds)
        return self

    def wait_serving(self, seconds=START_SECONDS):
        deadline = time.monotonic() + seconds
        while not self.serves(POLL_ANSWER_SECONDS):
            if self.process is None or self.process.poll() is not None:
                raise ServerError(f"{self.kind} server ended with {self.process and self.process.returncode}\n{self.log_tail()}")
            if time.monotonic() > deadline:
                raise ServerError(f"{self.kind} server does not serve after {seconds} s\n{self.log_tail()}")
            time.sleep(POLL_SECONDS)

    def serves(self, seconds=5):
        """True when the server answers `srvr` with its mode."""
        try:
            return "Mode: " in four_letter(self, "srvr", seconds)
        except OSError:
            return False

    def stop(self, seconds=STOP_SECONDS):
        """Ends the server with SIGTERM and waits until it has ended; returns its exit code."""
        return self._end(signal.SIGTERM, seconds)

    def kill(self):
        """Ends the server with SIGKILL, as a crash does."""
        return self._end(signal.SIGKILL, STOP_SECONDS)

    def restart(self, kill=False, seconds=START_SECONDS):
        """Ends the server (when it runs) and starts it again on the same data and port; returns self."""
        self.kill() if kill else self.stop()
        return self.start(seconds)

    def wait_end(self, seconds=STOP_SECONDS):
        """Waits until the process ends by itself; returns its exit code."""
        try:
            return self.process.wait(seconds)
        except subprocess.TimeoutExpired:
            raise ServerError(f"{self.kind} server still runs after {seconds} s\n{self.log_tail()}") from None
        finally:
            failures.scan_log(self.log_path)

    def _end(self, sign, seconds):
        if self.process is None:
            return None
        if self.running():
            os.kill(self.process.pid, sign)
        return self.wait_end(seconds)

    def log_text(self):
        return self.log_path.read_text(errors="replace") if self.log_path.exists() else ""

    def log_tail(self, lines=15):
        return f"--- end of {self.log_path}\n" + "\n".join(self.log_text().splitlines()[-lines:])

    def __enter__(self):
        return self if self.running() else self.start()

    def __exit__(self, *_):
        if self.running():
            self.kill()
        failures.scan_log(self.log_path)


@atexit.register
def kill_all(spare=()):
    """Kills every server of this process that still runs, except for the processes in `spare`."""
    for process in list(_launched):
        if process not in spare and process.poll() is None:
            process.kill()
            process.wait(STOP_SECONDS)
    failures.scan_logs()
